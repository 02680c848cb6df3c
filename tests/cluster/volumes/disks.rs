//! Disks that are missing, late, full, wiped or rolled back. No service starts on other data than its own, and no good
//! copy is lost.

mod damage;
mod layouts;
mod sets;
mod state;

use std::path::Path;

use crate::support::{Cluster, CommandOutput, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};
use crate::volumes::snapshots::{RESTIC, weaken_key};

const POOL: &str = "/srv/pool";
const EVERY: &str = "x-standby: {every: 10s}";
const AUTO: &str = "x-standby: {every: 10s, failover: auto}";

/// An app with a single service of the same name.
struct App<'c> {
    cluster: &'c Cluster,
    name: &'static str,
}

impl<'c> App<'c> {
    /// Starts an app on h1 that mounts `./data` with further `options`, and writes the file `one`.
    fn with_folder(cluster: &'c Cluster, name: &'static str, options: &str, more: &str) -> Self {
        Self::start(
            cluster,
            name,
            &format!(
                "{{type: bind, source: ./data, target: /data, bind: {{create_host_path: true}}, {options}}}"
            ),
            more,
        )
    }

    /// `more` is appended to the service.
    fn start(cluster: &'c Cluster, name: &'static str, mount: &str, more: &str) -> Self {
        let app = Self { cluster, name };
        let file = format!(
            "services:\n  {name}:\n    image: busybox:1\n    command: sleep 1d\n    stop_signal: SIGKILL\n    \
             volumes: [{mount}]\n{more}"
        );
        let source = cluster.compose(name, &file);
        let up = format!("cp -r {} {POOL} && cd {POOL}/{name} && MUSTER up", source.display());
        sh(cluster, "h1", &up).success();
        app.write("h1", "one");
        app
    }

    fn write(&self, host: &str, file: &str) {
        self.cluster.docker_exec(
            host,
            self.name,
            &format!("echo {file} >/data/{file} && sync -f /data"),
        );
    }

    /// Checks the files of the first container that runs on a host.
    #[track_caller]
    fn assert_runs(&self, host: &str, files: &str) {
        wait_for(&format!("`{}` runs on {host}", self.name), LONG_TIMEOUT, || {
            !self.cluster.containers(host, self.name).is_empty()
        });
        assert_eq!(self.cluster.docker_exec(host, self.name, "ls /data | xargs"), files);
    }

    /// Waits until `ps` gives a reason, and no container runs on h1.
    #[track_caller]
    fn await_waiting(&self, reason: &str) {
        wait_for(&format!("`{}` waits: {reason}", self.name), SHORT_TIMEOUT, || {
            self.reason("h1").contains(reason)
                && self.cluster.containers("h1", self.name).is_empty()
        });
    }

    fn reason(&self, host: &str) -> String {
        let replicas = self.cluster.ps(host, self.name).into_iter().flat_map(|app| app.replicas);
        replicas.filter_map(|replica| replica.reason).collect()
    }

    /// Waits until a host has a complete copy with a file.
    #[track_caller]
    fn await_copy(&self, host: &str, file: &str) {
        let (name, volumes) = (self.name, "/var/lib/docker/volumes");
        let find = format!(
            "ls {POOL}/{name}/.data.standby-*/{file} || ls {volumes}/{name}_data.standby/_data/*/{file}"
        );
        wait_for(&format!("{host} has `{file}` of `{name}`"), LONG_TIMEOUT, || {
            sh(self.cluster, host, &find).code == 0
        });
        // The file may be there before the update is complete.
        let n_updates = || {
            let log = self.cluster.output_of(host, "agent");
            log.lines().filter(|line| line.contains("updated a") && line.contains(name)).count()
        };
        let before = n_updates();
        wait_for("the update is complete", LONG_TIMEOUT, || n_updates() > before);
    }
}

fn sh(cluster: &Cluster, host: &str, line: &str) -> CommandOutput {
    cluster.shell(host, Path::new("/srv"), line)
}

fn disk(cluster: &Cluster, host: &str, action: &str) {
    cluster.control(&["disk", host, POOL, action]);
}

/// Returns a cluster whose hosts each have a disk at [`POOL`].
fn with_disks(n_hosts: usize, images: &[&str]) -> Cluster {
    let cluster = Cluster::with_images(n_hosts, images);
    cluster.hosts().iter().for_each(|host| disk(&cluster, host, "add"));
    cluster
}

/// Cuts the power of a host, and boots it after something has happened to its disk.
fn reboot(cluster: &Cluster, host: &str, action: &str) {
    cluster.control(&["kill", host]);
    disk(cluster, host, action);
    cluster.boot(host);
}

#[track_caller]
fn await_output(cluster: &Cluster, host: &str, line: &str, text: &str) {
    wait_for(&format!("`{line}` says `{text}`"), LONG_TIMEOUT, || {
        sh(cluster, host, line).stdout.contains(text)
    });
}

#[test]
fn lab_disks_lose_unsynced_writes_in_a_power_cut() {
    let cluster = &with_disks(1, &["busybox:1"]);
    // A `sync` anywhere on this machine saves the write, and needs another attempt.
    wait_for("only the synced file survives", LONG_TIMEOUT, || {
        sh(
            cluster,
            "h1",
            "cd pool && rm -f unsynced && touch synced && sync -f . && echo >unsynced",
        )
        .success();
        reboot(cluster, "h1", "plug");
        sh(cluster, "h1", "cd pool && ls *synced").success() == "synced"
    });
}

#[test]
fn services_wait_for_their_disk_and_backups_fail_without_it() {
    let cluster = &with_disks(1, &["busybox:1", RESTIC]);
    let photos = App::start(cluster, "photos", "./data:/data", "");
    let other = App::start(cluster, "other", "data:/data", "volumes: {data: }");
    let nas = cluster.folder("backups");
    let set = "mkdir nas && echo 'a b c' >pass && MUSTER backup set $PWD/nas --password-file pass --no-schedule";
    cluster.shell("h1", &nas, set).success();
    weaken_key(cluster, &nas, "nas");
    sh(cluster, "h1", "MUSTER backup run").success();

    reboot(cluster, "h1", "unplug");
    other.assert_runs("h1", "one");
    photos.await_waiting("its disk `/srv/pool` is not mounted");
    sh(cluster, "h1", "MUSTER backup run").assert_exit(3, "has disappeared");
    sh(cluster, "h1", "MUSTER restore -y photos").assert_exit(3, "is not mounted");
    assert!(sh(cluster, "h1", "MUSTER doctor").stdout.contains("/srv/pool/photos/data"));
    let second = "services: {new: {image: 'busybox:1', volumes: ['/srv/pool/new:/data']}}";
    let up = cluster.shell("h1", &cluster.compose("new", second), "MUSTER up");
    up.assert_exit(3, "belongs on the disk `/srv/pool`");
    assert_eq!(sh(cluster, "h1", "MUSTER down -p new && ls pool").success(), "");
    disk(cluster, "h1", "plug");
    photos.assert_runs("h1", "one");

    disk(cluster, "h1", "fill");
    assert!(sh(cluster, "h1", "MUSTER doctor").stdout.contains("free for data on `/srv/pool`"));
    disk(cluster, "h1", "read-only");
    photos.await_waiting("has become read-only");
    disk(cluster, "h1", "unplug");
    photos.await_waiting("is not mounted");
    disk(cluster, "h1", "wipe");
    disk(cluster, "h1", "plug");
    // `./data` is the same data at another path.
    let moved = format!("cp -r {} . && cd photos && MUSTER up", cluster.folder("photos").display());
    sh(cluster, "h1", "MUSTER restore -y photos").success();
    photos.assert_runs("h1", "one");
    sh(cluster, "h1", &moved).assert_exit(1, "would get the folder `/srv/photos/data`");
    sh(cluster, "h1", &format!("{moved} --yes && MUSTER restore -y")).success();
    assert_eq!(sh(cluster, "h1", "ls photos/data").success(), "one");

    sh(cluster, "h1", "cd photos && mv data old && cp -a old data && touch data/two").success();
    photos.await_waiting("has been replaced");
    sh(cluster, "h1", "MUSTER volume forget -y photos/data").success();
    photos.assert_runs("h1", "one two");
    sh(cluster, "h1", "mv photos renamed && cd renamed && MUSTER up -p photos").success();
    photos.assert_runs("h1", "one two");
    sh(cluster, "h1", "MUSTER down -p photos && mv renamed photos && cd photos && MUSTER up")
        .success();

    let deleted = sh(cluster, "h1", "cd photos && MUSTER down && rm -r data && MUSTER up");
    deleted.assert_exit(3, "`muster volume forget /srv/photos/data`");
    sh(cluster, "h1", "cd photos && MUSTER volume forget -y ./data && MUSTER up").success();
    photos.assert_runs("h1", "");
    sh(cluster, "h1", "MUSTER volume forget -y photos/data").assert_exit(1, "no host is missing");
    sh(cluster, "h1", "cd photos && MUSTER down -v && rm -r data && MUSTER up").success();
    sh(cluster, "h1", "cd photos && MUSTER down && rm -r data && MUSTER down -v && MUSTER up")
        .success();
}

#[test]
fn doctor_reports_the_missing_disk_of_an_app_that_is_down() {
    let cluster = &with_disks(1, &["busybox:1"]);
    App::start(cluster, "photos", "./data:/data", "");
    sh(cluster, "h1", "MUSTER down -p photos").success();
    let warning = "`/srv/pool` is not mounted";
    let warns = || sh(cluster, "h1", "MUSTER doctor").stdout.contains(warning);
    assert!(!warns());
    reboot(cluster, "h1", "unplug");
    assert!(warns());
    sh(cluster, "h1", "MUSTER down -v -p photos").success();
    wait_for("the data is given up", SHORT_TIMEOUT, || !warns());
}

#[test]
fn volume_without_a_reachable_copy_is_still_listed() {
    let cluster = &with_disks(2, &["busybox:1"]);
    let more =
        "    deploy: {placement: {constraints: [node.hostname == h1]}}\nvolumes: {pictures: }";
    App::start(cluster, "photos", "pictures:/data", more);
    cluster.control(&["kill", "h1"]);
    wait_for("the host is dead", LONG_TIMEOUT, || {
        sh(cluster, "h2", "MUSTER host ls").stdout.contains("dead")
    });
    let listing = sh(cluster, "h2", "MUSTER volume ls").success();
    assert!(listing.contains("pictures"), "{listing}");
}

#[test]
fn existing_container_waits_for_its_anonymous_volume() {
    let cluster = &with_disks(1, &["busybox:1"]);
    let app = App::start(cluster, "unnamed", "/data", "");
    let volume = "/var/lib/docker/volumes/unnamed_unnamed-1_*";
    let empty = format!("MUSTER stop -p unnamed && cd {volume} && mv _data away && mkdir _data");
    sh(cluster, "h1", &empty).success();
    sh(cluster, "h1", "MUSTER start -p unnamed").assert_exit(3, "muster volume forget unnamed_");
    assert!(cluster.containers("h1", "unnamed").is_empty());

    sh(cluster, "h1", &format!("cd {volume} && rmdir _data && mv away _data")).success();
    app.assert_runs("h1", "one");

    let first_mount = "cd pool/unnamed && sed -i 's|/data|./data:/data|' compose.yaml && MUSTER up";
    sh(cluster, "h1", first_mount).assert_exit(1, "in the anonymous volume `unnamed_unnamed-1_");
}

#[test]
fn late_volume_disk_reports_that_docker_needs_a_restart() {
    let cluster = &with_disks(1, &["busybox:1"]);
    let app = App::start(cluster, "late", "'data:/data'", "volumes: {data: }\n");
    let in_docker =
        |line: &str| sh(cluster, "h1", &format!("cd /var/lib/docker && {line} && sync"));
    let restart = || {
        cluster.control(&["kill", "h1"]);
        cluster.boot("h1");
    };
    in_docker("mv volumes away").success();
    restart();
    app.await_waiting("has disappeared");

    in_docker("mv volumes empty && mv away volumes").success();
    app.await_waiting("restart docker");
    restart();
    app.assert_runs("h1", "one");
}

#[test]
fn new_volume_waits_for_the_disk_of_the_others() {
    let cluster = &with_disks(1, &["busybox:1"]);
    let restart = |action| {
        cluster.control(&["kill", "h1"]);
        cluster.control(&["disk", "h1", "/var/lib/docker/volumes", action]);
        cluster.boot("h1");
    };
    cluster.control(&["disk", "h1", "/var/lib/docker/volumes", "add"]);
    restart("plug");
    App::start(cluster, "old", "'data:/data'", "volumes: {data: }\n");
    sh(cluster, "h1", "sync -f pool/old").success();
    restart("unplug");
    sh(cluster, "h1", "cd pool/old && MUSTER -p new up").assert_exit(3, "is not mounted");
    assert!(cluster.containers("h1", "old").is_empty());

    restart("plug");
    await_output(cluster, "h1", "MUSTER exec -T -p new old echo started", "started");
}

#[test]
fn lost_originals_never_empty_their_copies() {
    let cluster = &Cluster::with_images(2, &["busybox:1"]);
    // As Docker leaves it after a boot without the disk.
    sh(cluster, "h1", "mkdir -p pool/below/data && MUSTER host drain h2").success();
    disk(cluster, "h1", "add");
    let below = App::with_folder(cluster, "below", EVERY, "");
    let named =
        App::start(cluster, "named", "data:/data", &format!("volumes: {{data: {{{EVERY}}}}}"));
    sh(cluster, "h1", "MUSTER host activate h2").success();
    below.await_copy("h2", "one");
    disk(cluster, "h1", "save");
    below.write("h1", "two");
    below.await_copy("h2", "two");
    named.await_copy("h2", "one");

    cluster.control(&["kill", "h1"]);
    disk(cluster, "h1", "unplug");
    cluster.control(&["disk", "h1", "/var/lib/docker", "add"]);
    cluster.boot("h1");
    below.await_waiting("is not mounted");
    sh(cluster, "h1", "MUSTER -p below run -d below true").assert_exit(3, "run 1 was cancelled");
    named.await_waiting("`muster volume failover named_data` fails over to the copy on `h2`");
    sh(cluster, "h1", "MUSTER volume promote -y named_data").success();
    named.assert_runs("h2", "one");
    disk(cluster, "h1", "revert");
    disk(cluster, "h1", "plug");
    below.await_waiting("has been rolled back to an older state");

    sh(cluster, "h1", "MUSTER volume forget -y pool/below/data").success();
    below.assert_runs("h1", "one");
    await_output(cluster, "h2", "cat pool/below/data.old-*/two", "two");
    named.await_copy("h1", "one");
    cluster.docker_exec("h2", "named", "rm /data/one");
    await_output(cluster, "h1", "cat /var/lib/docker/volumes/named_data.old-*/_data/one", "one");

    below.write("h1", "last");
    below.await_copy("h2", "last");
    disk(cluster, "h1", "unplug");
    sh(cluster, "h1", "MUSTER down -v -p below").success();
    await_output(cluster, "h2", "cat pool/below/data.old-*/last", "last");
}

#[test]
fn copy_follows_its_disk_and_takes_over_from_a_missing_one() {
    let cluster = &with_disks(3, &["busybox:1"]);
    let not_h3 = "    deploy: {placement: {constraints: [node.hostname != h3]}}";
    let late = App::with_folder(cluster, "late", AUTO, not_h3);
    late.await_copy("h2", "one");
    disk(cluster, "h2", "save");

    reboot(cluster, "h2", "unplug");
    late.write("h1", "two");
    await_output(cluster, "h1", "MUSTER host whatif h1", "no usable copy");
    assert_eq!(sh(cluster, "h2", "ls -A pool").success(), "");
    disk(cluster, "h2", "plug");
    late.await_copy("h2", "two");
    // The copy's journal is on another disk, and knows nothing of this.
    disk(cluster, "h2", "unplug");
    disk(cluster, "h2", "revert");
    disk(cluster, "h2", "plug");
    late.write("h1", "three");
    late.await_copy("h2", "three");

    disk(cluster, "h1", "unplug");
    late.assert_runs("h2", "one three two");
    disk(cluster, "h1", "plug");
    await_output(cluster, "h1", "cat pool/late/data.old-*/three", "three");
    late.await_copy("h1", "three");
    assert!(cluster.containers("h1", "late").is_empty());
}

#[test]
fn copy_leaves_a_full_disk_and_survives_a_move_whose_source_dies() {
    let cluster = &with_disks(3, &["busybox:1"]);
    let stop_slowly = "    stop_grace_period: 5m\n    pre_stop: [{command: sleep 5m}]";
    let full = App::with_folder(cluster, "full", AUTO, stop_slowly);
    let has_copy = |host: &&str| sh(cluster, host, "ls pool/full/.data.standby-*/one").code == 0;
    wait_for("there is a copy", LONG_TIMEOUT, || ["h2", "h3"].iter().any(has_copy));
    let [first, second] = if has_copy(&"h2") { ["h2", "h3"] } else { ["h3", "h2"] };
    full.await_copy(first, "one");
    disk(cluster, first, "fill");
    cluster.docker_exec("h1", "full", "head -c 3000000 /dev/urandom >/data/two");
    full.await_copy(second, "two");
    wait_for("the old copy is removed", LONG_TIMEOUT, || !has_copy(&first));

    disk(cluster, first, "free");
    sh(cluster, "h1", &format!("MUSTER volume mv --timeout 1s pool/full/data {first}"));
    await_output(cluster, second, "MUSTER ps -p full", "stopping");
    cluster.control(&["kill", "h1"]);
    full.assert_runs(second, "one two");
    cluster.boot("h1");
    await_output(cluster, "h1", "readlink pool/full/data", &format!("moved-to-{second}"));
    sh(cluster, second, "MUSTER volume protect -y --timeout 2m").success();
}
