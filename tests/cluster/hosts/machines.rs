//! `muster host add` and `rm`: machines become hosts over real SSH, from outside the cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use crate::hosts::packages::{RELEASE_URL, serve};
use crate::hosts::systemd;
use crate::support::{
    Cluster, CommandOutput, LoadGenerator, MUSTER, PAGE, PORT, SHORT_TIMEOUT, released, wait_for,
};

const STATEFUL_APP: &str = "services:
  db:
    image: busybox:1
    command: sleep 1d
    stop_signal: SIGKILL
    volumes: ['data:/data']
    deploy: { placement: { constraints: [node.hostname == h1] } }
volumes:
  data:
";

/// Removes Docker from a host.
const REMOVE_DOCKER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/undocker.sh");

/// Machines with systemd and an SSH server, and a person outside who can log in.
struct Machines {
    cluster: Cluster,
    home: PathBuf,
}

impl Machines {
    fn boot(n: usize) -> Self {
        let cluster = Cluster::bare(n);
        let home = cluster.folder("laptop");
        let path = home.display().to_string();
        for key in ["id", "host"] {
            let key = format!("{path}/{key}");
            cluster
                .exec("outside", &["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", &key])
                .success();
        }
        // Symbols make up half of the binary, which is copied many times.
        let mut strip = Command::new("strip");
        let stripped = strip.args(["--strip-all", "-o"]).arg(home.join("muster")).arg(MUSTER);
        assert!(stripped.status().expect("it comes with the compiler").success());
        // `ssh` ignores HOME, so this stands in for the user's configuration.
        let program = format!(
            "#!/bin/sh\nexec /usr/bin/ssh -o Compression=no -o UserKnownHostsFile={path}/known -o StrictHostKeyChecking=accept-new \"$@\"\n"
        );
        fs::create_dir(home.join("bin")).expect("the folder is ours");
        fs::write(home.join("bin/ssh"), program).expect("the folder is ours");
        let executable = fs::Permissions::from_mode(0o755);
        fs::set_permissions(home.join("bin/ssh"), executable).expect("the file is ours");
        for host in cluster.hosts() {
            let units = cluster.folder(&format!("units-{host}"));
            systemd::start(&cluster, &host, &units);
            // With `SHLVL`, bash skips the `.bashrc` of whoever runs the tests.
            let server = format!(
                "mkdir -p /run/sshd && exec /usr/sbin/sshd -D -e -f /dev/null -h {path}/host -o UsePAM=no \
                 -o SetEnv=SHLVL=1 -o PermitRootLogin=yes -o StrictModes=no -o AuthorizedKeysFile={path}/id.pub"
            );
            cluster.spawn_in(&host, "sshd", &home, &[systemd::SCRIPT, "run", "sh", "-c", &server]);
            let address = cluster.address(&host);
            wait_for("the SSH server answers", SHORT_TIMEOUT, || {
                !cluster.exec("outside", &["ssh-keyscan", "-T", "1", &address]).stdout.is_empty()
            });
        }
        Self { cluster, home }
    }

    /// Runs a command as the external user. `H1` stands for the first machine's `ssh` destination.
    fn run(&self, line: &str) -> CommandOutput {
        self.cluster.operator(&self.home, &self.with_ssh(line))
    }

    /// The same line for another shell.
    fn with_ssh(&self, line: &str) -> String {
        let mut line = line.replace("MUSTER", &self.home.join("muster").display().to_string());
        for host in self.cluster.hosts() {
            // Match the leading space, since a temporary path may also contain `H1`.
            let placeholder = format!(" {}", host.to_uppercase());
            line = line.replace(&placeholder, &format!(" root@{}", self.cluster.address(&host)));
        }
        format!("export PATH={}/bin:$PATH; {line}", self.home.display())
    }
}

#[test]
fn machine_with_a_public_address_gets_a_warning() {
    let machines = Machines::boot(1);
    let plan = || {
        let shown = machines.run("MUSTER host add --identity id --dry-run H1");
        assert_eq!(shown.code, 0, "{}", shown.stderr);
        shown.stderr
    };
    assert!(!plan().contains("public address"));
    machines.cluster.exec("h1", &["ip", "address", "add", "203.0.113.7/32", "dev", "lo"]).success();
    assert!(plan().contains("has the public address 203.0.113.7"));
}

#[test]
fn bare_machines_become_a_cluster_with_one_command() {
    let machines = Machines::boot(3);
    let cluster = &machines.cluster;
    let packages = cluster.folder("packages");
    let packages = packages.to_str().expect("the path is text");
    let fetched = Command::new(REMOVE_DOCKER).args(["fetch", packages]).status();
    assert!(fetched.expect("it is there").success(), "the packages can be downloaded");
    systemd::run(cluster, "h3", &[REMOVE_DOCKER, "remove", packages]).success();

    let shown = machines.run("MUSTER host add --identity id --dry-run H1 H2");
    assert!(shown.stderr.contains("create a cluster"), "{}", shown.stderr);
    let installed = ["test", "-e", "/usr/local/bin/muster"];
    let has_muster = |host: &str| systemd::run(cluster, host, &installed).code == 0;
    assert!(!has_muster("h1"), "nothing was changed");

    machines.run("MUSTER host add --identity id H1 H2").success();
    let refused = machines.run("MUSTER host add --identity id H3");
    assert!(refused.code == 1 && refused.stderr.contains("--install-docker"), "{}", refused.stderr);
    // Again, and one more machine: only that one is changed.
    let again = machines.run("MUSTER host add --identity id --install-docker H1 H3");
    let did = |what| again.stderr.contains(what);
    assert!(did("is already a host") && did("install the packages docker.io"), "{}", again.stderr);
    again.success();
    let nodes = machines.run("MUSTER host ls --quiet").success();
    assert_eq!(nodes.lines().collect::<Vec<_>>(), ["h1", "h2", "h3"]);
    let context = machines.run("MUSTER context show default").success();
    assert_eq!(context.matches(":7400").count(), 3, "any host can fail: {context}");

    cluster.load("h3", &["busybox:1"]);
    let folder = cluster.compose("page", PAGE);
    let page = format!("cd {} && MUSTER up", folder.display());
    machines.run(&page).success();
    assert!(cluster.page("h1", PORT).is_some(), "the page answers");

    for fault in [&["rm", "/run/muster.sock"][..], &["systemctl", "stop", "muster"]] {
        systemd::run(cluster, "h3", fault).success();
        machines.run("MUSTER host rm --identity id H3").assert_exit(1, "does not respond");
        assert!(has_muster("h3"), "nothing was changed");
    }
    systemd::run(cluster, "h3", &["systemctl", "start", "muster"]).success();
    machines.run("MUSTER host rm --identity id H3").success();
    assert!(!has_muster("h3"), "the program is gone");
    assert_eq!(machines.run("MUSTER host ls --quiet").success().lines().count(), 2);
    assert!(cluster.page("h1", PORT).is_some(), "the page answers from another host");
    machines.run("MUSTER host add --identity id H3").success();

    remove_host_with_data(&machines);
    assert!(!has_muster("h1"), "the program is gone");
    assert_eq!(machines.run("MUSTER host ls --quiet").success().lines().count(), 2);
    assert!(cluster.page("h2", PORT).is_some(), "the page answers from another host");

    check_context_skips_removed_host(&machines);
}

fn check_context_skips_removed_host(machines: &Machines) {
    let cluster = &machines.cluster;
    let context = machines.run("MUSTER context show default").success();
    assert_eq!(context.matches(":7400").count(), 2, "{context}");
    let mut hosts = ["h2", "h3"];
    hosts.sort_by_key(|host| context.find(&cluster.address(host)));
    let [first, other] = hosts;
    systemd::run(
        cluster,
        other,
        &["/usr/local/bin/muster", "host", "forget", "--yes", "--force", first],
    )
    .success();
    wait_for("the other host answers", SHORT_TIMEOUT, || {
        machines.run("MUSTER host ls --quiet").stdout.trim() == other
    });
}

#[test]
fn new_binary_reaches_all_hosts_and_a_bad_one_is_rolled_back() {
    let machines = Machines::boot(2);
    let cluster = &machines.cluster;
    machines.run("MUSTER host add --identity id H1 H2").success();
    let sizes = || {
        let size = ["stat", "-c", "%s", "/usr/local/bin/muster"];
        ["h1", "h2"].map(|host| {
            let size = systemd::run(cluster, host, &size).success();
            size.parse::<u64>().expect("a number")
        })
    };
    let [old, _] = sizes();
    // A different binary that works just as well.
    machines.run("cp MUSTER new && echo >>new").success();
    let upgrade = "MUSTER cluster upgrade --identity id --program new";
    // Listing a machine twice must not overwrite its rollback binary.
    assert!(machines.run(&format!("{upgrade} H1 H2 H2")).success().is_empty());
    assert_eq!(sizes(), [old + 1; 2]);
    let again = machines.run(upgrade);
    assert!(again.stderr.contains("0 hosts changed"), "{}", again.stderr);
    let broken =
        "head -c 4096 MUSTER >broken; MUSTER cluster upgrade --identity id --program broken";
    let broken = machines.run(broken);
    assert!(broken.stderr.contains("does not run there"), "{}", broken.stderr);
    assert_eq!(sizes(), [old + 1; 2], "nothing was changed");
    machines.run("MUSTER cluster upgrade --identity id --back").success();
    assert_eq!(sizes(), [old; 2]);

    // The service only starts with the old program.
    let condition = format!(
        "mkdir -p /etc/systemd/system/muster.service.d && printf '[Service]\nExecStartPre=/bin/sh -c \
         \"test $(stat -c %%%%s /usr/local/bin/muster) = {old}\"\n' \
         >/etc/systemd/system/muster.service.d/test.conf"
    );
    systemd::run(cluster, "h2", &["sh", "-c", &condition]).success();
    let failed = machines.run(upgrade);
    assert!(
        failed.code != 0 && failed.stderr.contains("is running its previous binary again"),
        "{}",
        failed.stderr
    );
    assert_eq!(sizes(), [old + 1, old]);
    let find = "grep --files-with-matches --no-messages 'Control[P]ersist' /proc/[0-9]*/cmdline";
    let connections = cluster.exec("outside", &["sh", "-c", find]);
    assert!(connections.stdout.is_empty(), "all connections are closed");
    cluster.await_alive("h1", 2);
}

#[test]
fn hosts_get_verified_binaries_for_their_processors_from_a_release() {
    let machines = Machines::boot(2);
    let run = |line: &str| machines.run(line);
    let on =
        |host, line: &str| systemd::run(&machines.cluster, host, &["sh", "-c", line]).success();
    let installed = || ["h1", "h2"].map(|host| on(host, "cat /usr/local/bin/muster* | wc -c"));
    let pretend = |arch: &str| {
        let uname = format!("/bin/uname $1 | sed s/x86_64/{arch}/");
        on("h2", &format!("echo '{uname}' | install /dev/stdin /usr/local/bin/uname"));
    };
    let [amd, arm] = ["x86_64", "aarch64"]
        .map(|arch| format!("muster-{}-linux-{arch}", env!("CARGO_PKG_VERSION")));
    let publish = |line: &str| run(&format!("{line} && sha256sum muster-* >SHA256SUMS")).success();
    serve(&machines.cluster, &machines.home);
    let add = format!("MUSTER host add -i id --release {RELEASE_URL} H1 H2");

    pretend("armv7l");
    run("MUSTER host add -i id H2").assert_exit(1, "hosts need x86_64 or aarch64");
    pretend("aarch64");
    run("MUSTER host add -i id H1 H2").assert_exit(1, "this muster is built for x86_64");
    run(&add).assert_exit(1, "404");
    publish(&format!("cp MUSTER {amd}"));
    run(&add).assert_exit(1, &format!("does not list `{arm}`"));
    publish(&format!("head -c 64 MUSTER >{arm}"));
    run(&add).assert_exit(1, "aarch64` is built for x86_64");
    // The processor in the ELF header.
    publish(&format!(r"printf '\267' | dd of={arm} bs=1 seek=18 conv=notrunc"));
    run(&format!("{add} --dry-run")).assert_exit(0, &arm);
    run(&format!("echo >>{arm}; {add}")).assert_exit(1, "aarch64` does not match its checksum");
    assert_eq!(installed(), ["0", "0"]);

    pretend("x86_64");
    // Without `mktemp`, there are no shared connections, as on Windows.
    let added = run(&format!("ln -s /bin/false bin/mktemp && {add} && rm bin/mktemp"));
    added.assert_exit(0, "2 hosts ready");
    assert_eq!(added.stderr.matches("getting").count(), 1, "{}", added.stderr);

    let before = installed();
    publish(&format!("echo >>{amd}"));
    pretend("aarch64");
    let upgrade = "MUSTER cluster upgrade -i id --release .";
    run(&format!("echo >>{arm}; {upgrade} H1 H2")).assert_exit(1, "does not match its checksum");
    assert_eq!(installed(), before);
    run(&format!("{upgrade} H1")).assert_exit(0, "1 host changed");
    on("h1", &format!("cmp /usr/local/bin/muster {}/{amd}", machines.home.display()));
}

#[test]
#[ignore = "a measurement: `make bench FIGURES=install` runs it"]
fn measure_three_machines_to_a_running_app() {
    let program = std::env::var("MUSTER_MEASURED").expect("`make bench` names the program");
    let machines = Machines::boot(3);
    fs::copy(program, machines.home.join("muster")).expect("the program exists");
    machines.cluster.load("h1", &["busybox:1"]);
    let folder = machines.cluster.compose("page", PAGE);
    let start = Instant::now();
    machines.run("MUSTER host add --identity id H1 H2 H3").success();
    machines.run(&format!("cd {} && MUSTER up", folder.display())).success();
    assert!(machines.cluster.page("h3", PORT).is_some(), "the page answers");
    println!("install_seconds {:.1}", start.elapsed().as_secs_f64());
}

#[test]
fn upgrade_from_08e459d_takes_one_command_and_drops_no_requests() {
    upgrade_from("08e459d", 0);
}

#[test]
fn upgrade_from_1daf47a_takes_one_command_and_keeps_serving() {
    upgrade_from("1daf47a", super::upgrade::RESETS_OF_1DAF47A);
}

#[test]
fn upgrade_from_3e3677f_takes_one_command_and_drops_no_requests() {
    upgrade_from("3e3677f", 0);
}

fn upgrade_from(release: &str, n_resets_max: usize) {
    let released = released(release);
    let machines = Machines::boot(3);
    let cluster = &machines.cluster;
    let hosts = ["h1", "h2", "h3"];
    let run = |host: &str, line: &str| systemd::run(cluster, host, &["sh", "-c", line]).success();
    for host in hosts {
        run(host, &format!("install {released} /usr/local/bin/muster && muster agent install"));
        cluster.load(host, &["busybox:1"]);
    }
    // The released program only knows these spellings.
    run("h1", "muster init");
    for host in &hosts[1..] {
        let token = run("h1", "muster token create");
        run(host, &format!("muster join {token}"));
    }
    let folder = cluster.compose("page", PAGE);
    run("h1", &format!("cd {} && muster up", folder.display()));
    // `up` can return before the other hosts have applied their rules.
    wait_for("every host serves the page", SHORT_TIMEOUT, || {
        hosts.iter().all(|host| cluster.page(host, PORT).is_some())
    });
    let visitors = LoadGenerator::start(cluster, &hosts, PORT);
    let upgrade = machines.with_ssh("MUSTER cluster upgrade --identity id");
    cluster.shell("h1", &machines.home, &upgrade).success();
    let visits = visitors.finish();
    assert!(
        visits.has_only_resets(hosts.len() * n_resets_max) && visits.served > 100,
        "{visits:?}"
    );
    let new = fs::metadata(machines.home.join("muster")).expect("it is there").len().to_string();
    for host in hosts {
        assert_eq!(run(host, "stat -c %s /usr/local/bin/muster"), new);
    }
}

/// Removes h1, which the context connects to. That takes `--force`, and the plan says what becomes of the data.
fn remove_host_with_data(machines: &Machines) {
    let up = |file: &str| {
        let folder = machines.cluster.compose("store", file);
        machines.run(&format!("cd {} && MUSTER up", folder.display())).success();
    };
    let remove = |options: &str| machines.run(&format!("MUSTER host rm -i id {options} H1"));
    let assert_refused = |reason: &str| {
        for refused in ["--dry-run", ""].map(remove) {
            refused.assert_exit(1, reason);
        }
        assert!(!machines.run("MUSTER host ls").success().contains("drain"), "nothing was changed");
    };
    // Without the volume, the service's constraint still ties it to h1.
    up(&STATEFUL_APP.replace("'data:/data'", ""));
    assert_refused("`store/db/1` cannot leave");

    up(STATEFUL_APP);
    let plan = remove("--force --dry-run").stderr;
    assert!(plan.contains("starts with an empty volume") && !plan.contains("stay "), "{plan}");
    machines.run("MUSTER -p store down").success();
    assert_refused("`store_data`");
    remove("--force").assert_exit(0, "volume store_data");
}
