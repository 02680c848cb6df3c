//! Updates with a snapshot, rollbacks with data and rehearsals, for an app with PostgreSQL and a folder.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::support::{
    Cluster, CommandOutput, LONG_TIMEOUT, SHORT_TIMEOUT, repository_file, wait_for,
};
use crate::volumes::moves::{DATABASE, confirmed, exec_in_db, sql};

/// Has no `depends_on`, like many real files.
const WEB: &str = "services:
  web:
    image: postgres:15
    entrypoint: [sh, /app.sh]
    environment: [MIGRATION, CRASH]
    stop_signal: SIGKILL
    ports: ['8000:8000']
    volumes: ['./app.sh:/app.sh:ro', './files:/files', '${PHOTOS:-./files}:/photos', './busybox:/busybox:ro']
";
const BROKEN: &str = "MIGRATION='DELETE FROM log' CRASH=1";
/// Adds rows until the file `stop` exists, and records those that the app has confirmed.
const CLIENT: &str = "for n in $(seq 20000); do [ ! -e stop ] || break; \
    [ \"$(curl -fsm 2 \"10.77.0.11:8000/cgi-bin/add?$n\")\" != ok ] || echo $n >>confirmed; sleep 0.1; done";

struct Shop {
    cluster: Cluster,
    folder: PathBuf,
}

impl Shop {
    /// Runs the app with its database on `h2`, and its folder on `h1`.
    fn start() -> Self {
        let cluster = Cluster::with_images(2, &["postgres:15", "busybox:1"]);
        let pinned = "    deploy: {placement: {constraints: [node.hostname == h2]}}\n    volumes:";
        let text = DATABASE.replace("    volumes:", pinned).replace("services:\n", WEB);
        let folder = cluster.compose("shop", &text);
        std::fs::copy(repository_file("tests/cluster/support/notes_app.sh"), folder.join("app.sh"))
            .expect("the script can be copied");
        let shop = Self { cluster, folder };
        shop.run("docker run --rm busybox:1 cat /bin/busybox >busybox && chmod +x busybox")
            .success();
        shop.run("MUSTER up db && MUSTER up").success();
        shop.cluster.spawn_in("outside", "client", &shop.folder, &["sh", "-c", CLIENT]);
        shop.await_writes();
        shop
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.cluster.shell("h1", &self.folder, line)
    }

    fn await_writes(&self) {
        let before = confirmed(&self.folder).len();
        wait_for("the app confirms rows", SHORT_TIMEOUT, || {
            confirmed(&self.folder).len() > before + 2
        });
    }

    /// Returns the confirmed numbers that the database or the folder lacks.
    fn missing(&self) -> BTreeSet<u32> {
        let promised = confirmed(&self.folder);
        let rows = sql(&self.cluster, &self.folder, "SELECT n FROM log");
        let rows: BTreeSet<u32> =
            rows.lines().map(|line| line.parse().expect("it is a number")).collect();
        let has_file = |n: &u32| self.folder.join(format!("files/{n}")).exists();
        promised.into_iter().filter(|n| !rows.contains(n) || !has_file(n)).collect()
    }
}

#[test]
fn failed_migration_loses_no_confirmed_row() {
    let shop = Shop::start();
    shop.run("mkdir photos && PHOTOS=./photos MUSTER up --snapshot --yes")
        .assert_exit(1, "only the new version writes to it");
    let rehearsal = shop.run(&format!("{BROKEN} MUSTER up --rehearse"));
    rehearsal.assert_exit(1, "app `shop` was not changed");
    assert!(rehearsal.stderr.contains("the migration has failed"), "{rehearsal:?}");
    assert_eq!(shop.missing(), BTreeSet::new());

    shop.run(&format!("{BROKEN} MUSTER up --snapshot")).assert_exit(1, "rolled back with its data");
    shop.await_writes();
    assert_eq!(shop.missing(), BTreeSet::new());

    shop.run("MIGRATION='DELETE FROM log; COMMIT; SELECT pg_sleep(600)' MUSTER up -d --snapshot")
        .success();
    shop.run("MUSTER restart").assert_exit(1, "in the middle of an update with `--snapshot`");
    wait_for("the new version has started", LONG_TIMEOUT, || {
        shop.run(
            "MUSTER exec -T db psql -U postgres -c 'TABLE pg_stat_activity' | grep 'pg_sleep(600'",
        )
        .code
            == 0
    });
    shop.run("MUSTER rollback --with-data -y").success();
    shop.await_writes();
    assert_eq!(shop.missing(), BTreeSet::new());

    // The migration only passes on the real rows, and takes effect once.
    let checked = "MIGRATION='SELECT 1 / count(*) FROM log; CREATE TABLE tags ()'";
    shop.run(&format!("{checked} MUSTER up --rehearse --snapshot"))
        .assert_exit(0, "the rehearsal passed");
    let before_update = confirmed(&shop.folder).len();
    shop.await_writes();
    assert_eq!(shop.missing(), BTreeSet::new());
    wait_for("the clones are removed", SHORT_TIMEOUT, || {
        !shop.run("MUSTER volume ls").success().contains("rehearsal")
    });

    shop.run("touch stop && MUSTER rollback --with-data </dev/null").assert_exit(1, "--yes");
    wait_for("the client has ended", SHORT_TIMEOUT, || {
        !shop.cluster.is_running("outside", "client")
    });
    shop.run("MUSTER rollback --dry-run").assert_exit(0, "to restore its local copy too");
    shop.run("MUSTER down && MUSTER rollback --with-data -y").success();
    assert_eq!(sql(&shop.cluster, &shop.folder, "SELECT to_regclass('tags') IS NULL").trim(), "t");
    let (lost, all) = (shop.missing(), confirmed(&shop.folder));
    assert!(
        all[before_update..].iter().all(|n| lost.contains(n)) && !lost.contains(&all[0]),
        "{lost:?}"
    );
    shop.run(&format!("ls files.old-*/{}", all[all.len() - 1])).success();
    shop.run("MUSTER rollback --with-data -y").assert_exit(1, "no longer exists");
    exec_in_db(
        &shop.cluster,
        &shop.folder,
        &["pg_amcheck", "-U", "postgres", "--install-missing", "postgres"],
    );
}

#[test]
fn rehearsal_resolves_its_services_but_cannot_reach_the_real_app() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let text = "services:
  db: {image: 'busybox:1', command: httpd -f, stop_signal: SIGKILL, ports: ['8000:80']}
  web:
    image: busybox:1
    command: [sh, -c, 'until nc -w 3 db 80 -e true; do sleep 0.1; done;
      nc -w 3 10.77.0.11 8000 -e true || { echo no way to the real app; exit 1; }; touch /ok; sleep 1d']
    healthcheck: {test: 'test -e /ok', interval: 1s, retries: 120}
    environment: ['VERSION=${VERSION:-1}']
    depends_on: [db]
    stop_signal: SIGKILL
";
    let folder = cluster.up("h1", "shop", text, &[]);
    cluster
        .shell("h1", &folder, "VERSION=2 MUSTER up --rehearse")
        .assert_exit(1, "| no way to the real app");
}

#[test]
fn new_image_reaches_its_host_before_a_snapshot_stops_the_app() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let text = "services:
  store:
    image: ${IMAGE:-busybox:1}
    command: sleep 1d
    stop_signal: SIGKILL
    volumes: [data:/data]
    deploy: {placement: {constraints: [node.hostname == h2]}}
volumes: {data: {}}
";
    let folder = cluster.up("h1", "shop", text, &[]);
    let settings =
        "{version: 0.1, storage: {filesystem: {rootdirectory: .}}, http: {addr: ':5600'}}";
    std::fs::write(folder.join("registry.yml"), settings).expect("the folder is ours");
    cluster.spawn_in("h1", "registry", &folder, &["docker-registry", "serve", "registry.yml"]);
    let run = |line: &str| {
        cluster.shell("h1", &folder, &format!("export IMAGE=127.0.0.1:5600/store:2; {line}"))
    };
    run("docker commit $(docker create busybox:1) $IMAGE").success();
    wait_for("the registry has it", SHORT_TIMEOUT, || run("docker push $IMAGE").code == 0);
    let began = cluster.shell("h2", &folder, "date +%s.%N").success();
    run("docker rmi $IMAGE && MUSTER up --snapshot").success();
    let filters = "--filter event=load --filter event=die --format {{.Action}}";
    let events = format!("docker events --since {began} --until $(date +%s) {filters} | uniq");
    assert_eq!(cluster.shell("h2", &folder, &events).success(), "load\ndie");
}
