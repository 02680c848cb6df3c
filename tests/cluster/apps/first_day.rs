//! Programs with the habits of real ones, and the mistakes of a first day: each case ends no worse than with Docker
//! Compose. Cases share a cluster and run side by side, because most of their time is spent waiting.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use crate::support::{
    Cluster, CommandOutput, LONG_TIMEOUT, SHORT_TIMEOUT, repository_file, wait_for,
};

/// A project on a cluster.
struct Project<'c> {
    cluster: &'c Cluster,
    folder: PathBuf,
}

impl<'c> Project<'c> {
    fn new(cluster: &'c Cluster, name: &str, file: &str) -> Self {
        Self { cluster, folder: cluster.compose(name, file) }
    }

    /// Runs a shell command in the project folder on the first host.
    fn run(&self, line: &str) -> CommandOutput {
        self.cluster.shell("h1", &self.folder, line)
    }
}

fn side_by_side(cluster: &Cluster, cases: &[fn(&Cluster)]) {
    thread::scope(|scope| cases.iter().for_each(|case| drop(scope.spawn(move || case(cluster)))));
}

#[track_caller]
fn assert_says(output: &CommandOutput, texts: &[&str]) {
    assert!(texts.iter().all(|text| output.stderr.contains(text)), "{texts:?}: {output:?}");
}

#[test]
fn up_tells_slow_programs_from_broken_ones() {
    let cases = [
        slow_crash,
        late_crash,
        never_working,
        slow_start,
        slow_stop,
        default_check,
        missing_tool,
        closed_port,
        setup_service,
    ];
    side_by_side(&Cluster::with_images(1, &["busybox:1"]), &cases);
}

/// Like a server with a wrong database host, the new version retries for a while and exits.
fn slow_crash(cluster: &Cluster) {
    let file = r#"services:
  app:
    image: busybox:1
    command: sh -c 'if [ -n "${BROKEN:-}" ]; then echo no database; sleep 12; exit 1; fi; echo ok >index.html; exec httpd -f -p 80'
    stop_signal: SIGKILL
    ports: ["8080:80"]
    volumes: [data:/data]
volumes: { data: }
"#;
    let project = Project::new(cluster, "slow", file);
    project.run("MUSTER up").success();
    let update = project.run("BROKEN=1 MUSTER up");
    update.assert_exit(
        1,
        "was rolled back to revision 1: replica `app/1` keeps crashing (it exited 2 times)",
    );
    let hint = "`muster logs --previous -p slow app`";
    assert_says(
        &update,
        &["| no database", "the previous version listened there", "still waiting for `app`", hint],
    );
    assert_eq!(cluster.page("h1", 8080).as_deref(), Some("ok\n"));
    assert_says(&project.run("MUSTER ps"), &["| no database"]);
}

/// The new version serves for longer than `up` watches it.
fn late_crash(cluster: &Cluster) {
    let file = "services:
  app:
    image: busybox:1
    command: sh -c 'echo $LIFE >index.html; httpd -p 80; sleep $LIFE; echo out of handles; exit 1'
    stop_signal: SIGKILL
    ports: ['8083:80']
";
    let project = Project::new(cluster, "late", file);
    project.run("LIFE=1d MUSTER up && LIFE=25 MUSTER up").success();
    wait_for("the old version is back", LONG_TIMEOUT, || {
        cluster.page("h1", 8083).as_deref() == Some("1d\n")
    });
    assert_says(&project.run("LIFE=1d MUSTER ps"), &["keeps crashing", "| out of handles"]);
}

fn never_working(cluster: &Cluster) {
    let file = "services: { app: { image: 'busybox:1', init: true, command: 'sh -c \"echo $MISTAKE; exit 1\"' } }";
    let project = Project::new(cluster, "never", file);
    project.run("MISTAKE=first MUSTER up").assert_exit(1, "| first");
    let second = project.run("MISTAKE=second MUSTER up");
    second.assert_exit(1, "| second");
    assert!(!second.stderr.contains("roll"), "{second:?}");
    assert!(!project.run("MUSTER logs").success().contains("first"));
    project.run("MISTAKE='; exec sleep 1d' MUSTER up").success();
    project.run("MUSTER rollback").assert_exit(1, "service `app` never became ready");
    project.run("MUSTER down").success();
}

/// The service migrates for much longer than its check tolerates.
fn slow_start(cluster: &Cluster) {
    let file = r#"services:
  web:
    image: busybox:1
    command: sh -c 'echo $V >>/data/starts; sleep 8; until [ -e /data/go ]; do sleep 1; done; exec httpd -f -h /data'
    stop_signal: SIGKILL
    volumes: [data:/data]
    healthcheck: { test: "wget -qO- 127.0.0.1/starts", interval: 1s, retries: 2 }
volumes: { data: }
"#;
    let project = Project::new(cluster, "migrating", file);
    thread::scope(|scope| {
        scope.spawn(|| project.run("V=1 MUSTER up 2>up.log").success());
        wait_for("`up` shows the output of the check", LONG_TIMEOUT, || {
            project.run("grep -q 'its health check is failing: wget: ' up.log").code == 0
        });
        project.run("touch /var/lib/docker/volumes/migrating_data/_data/go").success();
    });
    project.run("V=2 MUSTER up").success();
    assert_eq!(project.run("V=2 MUSTER exec -T web cat /data/starts").success(), "1\n2");
}

/// The service serves until it has finished its work, and has to stop before its successor starts.
fn slow_stop(cluster: &Cluster) {
    let file = r#"services:
  web:
    image: busybox:1
    command:
      - sh
      - -c
      - echo $V >index.html; httpd -p 80; trap 'echo stopping >index.html' TERM; until rm /data/done; do sleep 1; done
    stop_grace_period: 5m
    ports: ["8084:80"]
    volumes: [./data:/data]
"#;
    let project = Project::new(cluster, "lingering", file);
    project.run("V=1 MUSTER up").success();
    for command in ["up", "restart"] {
        project.run(&format!("V=2 MUSTER {command} --detach")).success();
        for (page, then) in [("stopping\n", "touch data/done"), ("2\n", "true")] {
            wait_for(page, LONG_TIMEOUT, || cluster.page("h1", 8084).as_deref() == Some(page));
            project.run(then).success();
        }
    }
}

/// Docker would not run this check before the test is over.
fn default_check(cluster: &Cluster) {
    let file = "services:
  web:
    image: busybox:1
    command: sh -c 'touch index.html; exec httpd -f -p 80'
    stop_signal: SIGKILL
    expose: [80]
    healthcheck: { test: 'wget -qO- 127.0.0.1', interval: 1h }
";
    Project::new(cluster, "rare", file).run("MUSTER up && MUSTER restart").success();
}

fn missing_tool(cluster: &Cluster) {
    let file = "services:
  web: &web
    image: busybox:1
    command: sleep 1d
    stop_signal: SIGKILL
    healthcheck: { test: [CMD, curl, localhost], interval: 1s }
  shell: { <<: *web, healthcheck: { test: 'curl localhost || exit 1', interval: 1s } }
";
    let project = Project::new(cluster, "tool", file);
    project.run("MUSTER up").assert_exit(1, "its health check cannot run");
    wait_for("`ps` has the output of both checks", SHORT_TIMEOUT, || {
        let seen = project.run("MUSTER ps").success();
        seen.contains("\"curl\": executable file not found") && seen.contains("curl: not found")
    });
    project.run("MUSTER down").success();
}

fn closed_port(cluster: &Cluster) {
    let file = "services:
  web: { image: 'busybox:1', command: 'httpd -f -p 127.0.0.1:80', stop_signal: SIGKILL, ports: ['8081:80'] }
";
    let project = Project::new(cluster, "closed", file);
    project.run("MUSTER up --detach").success();
    cluster.await_settled("h1", "closed");
    let up = project.run("MUSTER up --timeout 5s");
    up.assert_exit(3, "is running, but accepts no connections on port 80");

    let file = "services:
  web:
    image: busybox:1
    command: httpd -f -p 80
    stop_signal: SIGKILL
    healthcheck: { test: 'true' }
    ports: ['8082:$PORT']
";
    let project = Project::new(cluster, "mapped", file);
    project.run("PORT=80 MUSTER up").success();
    // A busy host may need more than one attempt's time to apply the change.
    wait_for("`up` names the closed port", LONG_TIMEOUT, || {
        let up = project.run("PORT=8000 MUSTER up --timeout 15s");
        assert_eq!(up.code, 3, "{up:?}");
        up.stderr.contains("no connections on port 8000")
    });
}

fn setup_service(cluster: &Cluster) {
    let file = "services:
  store: { image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL }
  buckets: { image: 'busybox:1', command: echo created, depends_on: [store] }
";
    let project = Project::new(cluster, "setup", file);
    assert!(project.run("MUSTER check 2>&1").success().contains("add `restart: \"no\"`"));
    project.run("MUSTER up").assert_exit(1, "add `restart: \"no\"` to it");
    project.run("MUSTER down").success();
}

#[test]
fn commands_use_the_files_as_they_are_now() {
    let cases = [
        laptop_folders,
        new_migration,
        edited_file,
        run_before_up,
        profiles_and_dependencies,
        pruned_image,
        slow_registry,
    ];
    side_by_side(&Cluster::with_images(1, &["busybox:1"]), &cases);
}

fn laptop_folders(cluster: &Cluster) {
    let file = "services:
  app:
    image: busybox:1
    user: '1000:1000'
    command: sh -c 'echo start >>/data/only-copy && exec sleep 1d'
    stop_signal: SIGKILL
    volumes: [./data:/data, cache:/cache]
volumes: { cache: }
";
    let folder = cluster.compose("laptop", file);
    let laptop = |line: &str| cluster.operator(&folder, line);
    let token = cluster.muster("h1", &["access", "invite", "anna"]).success();
    let prepare = "MUSTER context use lab && install -d -o 1000 -g 1000 -m 750 data";
    laptop(&format!("MUSTER context add lab {token} && {prepare}")).success();
    assert_says(&laptop("MUSTER up"), &["folder ./data", "copied from this machine"]);
    assert_eq!(laptop("MUSTER exec -T app stat -c %u:%g:%a /data").success(), "1000:1000:750");

    for _ in 0..2 {
        laptop("MUSTER down -v").assert_exit(0, "`./data` is kept");
    }
    laptop("MUSTER volume prune --dry-run | grep laptop_").assert_exit(1, "");
    let listed = laptop("MUSTER volume ls").success();
    assert!(listed.contains("./data") && !listed.contains("laptop_"), "{listed}");
    let variants = "sed s/data:/typo:/ compose.yaml >typo.yaml && sed s,:/data,:/data:ro, compose.yaml >ro.yaml";
    laptop(&format!("touch data/seed && {variants} && mkdir -p other/laptop")).success();
    let assert_guarded = |other_data: &str| {
        cluster.shell("h1", &folder, "MUSTER up").assert_exit(1, other_data);
        cluster.shell("h1", &folder, "MUSTER run --rm app true").assert_exit(1, other_data);
        laptop("MUSTER -f typo.yaml up").assert_exit(1, other_data);
        laptop("MUSTER -f ro.yaml up").assert_exit(1, other_data);
        laptop("cp compose.yaml other/laptop && cd other/laptop && MUSTER up")
            .assert_exit(1, "has the data of the project in");
        laptop("cd other/laptop && MUSTER volume rm --yes ./data")
            .assert_exit(1, "belongs to the project in");
    };
    assert_guarded("has data in the cluster's `./data`, but would get");
    laptop("MUSTER up").success();
    assert_eq!(laptop("MUSTER exec -T app cat /data/only-copy").success(), "start\nstart");
    let other_data = "has its data for `/data` in the cluster's `./data`, but would get";
    assert_guarded(other_data);
    laptop("cd other/laptop && MUSTER up --yes").assert_exit(0, "has the data of the project in");
    laptop("mv other/laptop other/renamed && cd other/renamed && MUSTER up")
        .assert_exit(1, "if you renamed that folder, add `name: laptop`");
    laptop("MUSTER up").assert_exit(1, "would take it over");
    laptop("MUSTER run --rm --volume ./dumps:/dumps app true").assert_exit(1, "`muster cp`");
    laptop("MUSTER down -v").success();
    for other_app in [
        "MUSTER -p staging",
        "cd / && MUSTER -p staging",
        "cd / && COMPOSE_PROJECT_NAME=staging MUSTER",
    ] {
        laptop(&format!("{other_app} volume rm --yes ./data")).assert_exit(1, "no host has volume");
    }
    laptop("MUSTER volume rm --yes ./data").success();
    assert!(!laptop("MUSTER volume ls -q").success().contains("laptop_"));
}

fn new_migration(cluster: &Cluster) {
    let file = "services:
  migrate: { image: 'busybox:1', command: ls /sql, volumes: [./sql:/sql] }
  seed: { image: 'busybox:1', command: 'true', restart: 'no' }
  web:
    image: busybox:1
    command: sleep 1d
    stop_signal: SIGKILL
    depends_on: { migrate: { condition: service_completed_successfully } }
";
    let project = Project::new(cluster, "schema", file);
    project.run("mkdir sql && touch sql/001.sql && MUSTER up").success();
    project
        .run("touch sql/002.sql && MUSTER up")
        .assert_exit(0, "run it again with `muster start seed`");
    assert!(project.run("MUSTER logs migrate").success().contains("002.sql"));
}

fn edited_file(cluster: &Cluster) {
    let file = "services:
  web: { image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL, volumes: ['./site.conf:/site.conf:ro'] }
  tool: { image: 'busybox:1', command: 'true', profiles: [tools] }
";
    let project = Project::new(cluster, "edited", file);
    let unchanged = project.run("echo 1 >site.conf && MUSTER up && MUSTER restart");
    assert!(unchanged.code == 0 && !unchanged.stderr.contains("has changed"), "{unchanged:?}");
    project.run("MUSTER run --rm tool").success();
    project.run("echo 2 >site.conf && MUSTER restart").assert_exit(0, "`./site.conf` has changed");
    assert_eq!(project.run("MUSTER up && MUSTER exec -T web cat /site.conf").success(), "2");
}

fn run_before_up(cluster: &Cluster) {
    let file = "services:
  web: { image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL, environment: [V=$V] }
  db: { image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL }
  tool: { image: 'busybox:1', profiles: [tools], command: nslookup -type=a -timeout=10 db, depends_on: [db] }
";
    let project = Project::new(cluster, "once", file);
    let version = |command: &str| project.run(&format!("{command} web sh -c 'echo $V'")).success();
    assert!(project.run("V=1 MUSTER run --rm tool").success().contains("Name:"));
    project.run("V=1 MUSTER up && V=2 MUSTER up").success();
    assert_eq!(version("V=3 MUSTER run --rm"), "3");
    assert_eq!(version("V=3 MUSTER exec -T"), "2");
    // Runs do not count as a version to go back to, and survive an update.
    project.run("V=3 MUSTER run -d web sleep 1d && V=3 MUSTER rollback").success();
    assert_eq!(version("V=3 MUSTER exec -T"), "1");
    assert_eq!(cluster.containers("h1", "web-run").len(), 1);
    assert_eq!(version("cd / && MUSTER run --rm -p once"), "1");
}

fn profiles_and_dependencies(cluster: &Cluster) {
    let file = r#"x-idle: &idle { image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL }
services:
  db:
    <<: *idle
    command: sh -c 'sleep 2; echo $V >index.html; exec httpd -f -p 80'
    deploy: { update_config: { order: stop-first } }
    healthcheck: { test: 'wget -qO- 127.0.0.1', interval: 1s }
  web:
    <<: *idle
    command: sh -c 'wget -qO- db >/seen; exec sleep 1d'
    environment: [V=$V]
    depends_on: { db: { condition: service_healthy } }
  debug: { <<: *idle, profiles: [debug] }
  broken: { <<: *idle, command: sh -c 'echo no schema; exit 1', profiles: [tools] }
  tool: { <<: *idle, profiles: [tools], depends_on: { broken: { condition: service_completed_successfully } } }
"#;
    let project = Project::new(cluster, "profiles", file);
    project.run("V=1 MUSTER --profile debug up && V=2 MUSTER up").success();
    assert_eq!(project.run("V=2 MUSTER exec -T web cat /seen").success(), "2");
    assert_eq!(cluster.containers("h1", "debug").len(), 1);
    project.run("V=2 MUSTER run --rm tool true").assert_exit(1, "| no schema");
}

fn pruned_image(cluster: &Cluster) {
    let file = r#"services:
  built: { build: { dockerfile_inline: "FROM busybox:1\nLABEL pruned=1" }, command: sleep 1d, stop_signal: SIGKILL }
"#;
    let project = Project::new(cluster, "pruned", file);
    let prune = "docker rm pruned-built-1 && docker rmi $(docker images -qf label=pruned)";
    project.run(&format!("MUSTER up && MUSTER stop && {prune}")).success();
    project.run("MUSTER start").assert_exit(1, "`muster up`");
    project.run("MUSTER up").success();
}

const REGISTRY: &str = "version: 0.1
storage: { filesystem: { rootdirectory: registry } }
http: { addr: '127.0.0.1:5600' }
";
/// Pushes `db:2`, and `db:riscv` for another processor.
const PUSH: &str = r#"set -e
    export DOCKER_CONFIG=$PWD/docker
    push() { docker push -q 127.0.0.1:5600/db:$1 && docker rmi 127.0.0.1:5600/db:$1; }
    docker export $(docker create busybox:1 true) >root.tar
    $FOREIGN root.tar 127.0.0.1:5600/db:riscv && push riscv
    echo 2 >version && tar -rf root.tar version
    docker import --change 'ENV PATH=/bin' root.tar 127.0.0.1:5600/db:2 && push 2"#;

fn slow_registry(cluster: &Cluster) {
    let file = "services:
  store:
    image: ${IMAGE:-busybox:1}
    command: sleep 1d
    stop_signal: SIGKILL
    volumes: [data:/data]
volumes: { data: }
";
    let project = Project::new(cluster, "pulled", file);
    let spawn =
        |name: &str, command: &[&str]| cluster.spawn_in("h1", name, &project.folder, command);
    fs::write(project.folder.join("registry.yml"), REGISTRY).expect("the folder is ours");
    spawn("registry", &["docker-registry", "serve", "registry.yml"]);
    let proxy = repository_file("tests/lab/slow_proxy.py");
    let proxy = Path::to_str(&proxy).expect("the path is text");
    spawn(
        "proxy",
        &["python3", proxy, "5601", "127.0.0.1:5600", "100000000", "--hold-while", "hold"],
    );
    wait_for("the registry answers", SHORT_TIMEOUT, || {
        project.run("curl -fs http://127.0.0.1:5601/v2/").code == 0
    });
    let foreign = repository_file("tests/lab/foreign.sh");
    project.run(&format!("FOREIGN={}; {PUSH}", foreign.display())).success();
    project.run("MUSTER up").success();
    let containers = || cluster.labelled("h1", "muster.app=pulled");
    let before = containers();

    // The second time, the host already has the image.
    for _ in 0..2 {
        let foreign = project.run("IMAGE=127.0.0.1:5601/db:riscv MUSTER up");
        foreign.assert_exit(1, ", but this host is");
        assert_eq!(containers(), before);
    }

    project.run("touch hold && IMAGE=127.0.0.1:5601/db:2 MUSTER up --detach").success();
    wait_for("the pull stalls", SHORT_TIMEOUT, || {
        cluster.output_of("h1", "proxy").contains("holding")
    });
    let replicas = cluster.ps("h1", "pulled").expect("it runs").replicas;
    assert!(replicas.iter().any(|replica| replica.ready) && containers() == before, "{replicas:?}");
    project.run("rm hold && IMAGE=127.0.0.1:5601/db:2 MUSTER up").success();
    assert_eq!(project.run("MUSTER exec -T store cat /version").success(), "2");
}
