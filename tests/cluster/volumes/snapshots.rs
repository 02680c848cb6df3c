//! Backs up volumes with restic into a folder that all hosts share, and restores them.

use std::path::{Path, PathBuf};
use std::thread;

use muster::api::{ClusterBackups, Liveness};
use muster::model::Phase;

use crate::apps::databases::{self, await_value, members, write};
use crate::support::{
    Cluster, HOSTS, LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, assert_paused_together, example, now,
    repository_file, wait_for,
};
use crate::volumes::moves::{DATABASE, WRITER, confirmed, sql};

pub(crate) const RESTIC: &str = "restic/restic:0.18.1";

/// Runs a shell command on the first host, in the app's folder.
#[track_caller]
pub(crate) fn run(cluster: &Cluster, folder: &Path, line: &str) -> String {
    cluster.shell("h1", folder, line).success()
}

/// Lowers the scrypt cost of a repository's key. Runs on `outside`, and reads the password from `pass`.
#[track_caller]
pub(crate) fn weaken_key(cluster: &Cluster, folder: &Path, repository: &str) {
    let script = repository_file("tests/cluster/support/restic_key.py");
    let line = format!("python3 '{}' {repository} pass", script.display());
    cluster.shell("outside", folder, &line).success();
}

/// Starts an app, and sets up its backups without a schedule.
fn setup(cluster: &Cluster, file: &str) -> PathBuf {
    let folder = cluster.compose("shop", file);
    run(cluster, &folder, "mkdir nas && echo 'a b c' >pass && MUSTER up");
    run(cluster, &folder, "MUSTER backup set \"$PWD/nas\" --password-file pass --no-schedule");
    weaken_key(cluster, &folder, "nas");
    folder
}

/// Restores the cluster on new disks and engines with these images, at the addresses of the old ones.
fn lose_all_hosts(cluster: &Cluster, folder: &Path, images: &[&str]) {
    run(cluster, folder, "MUSTER cluster backup save.age --passphrase-file pass");
    cluster.control(&["down"]);
    cluster.control(&["up", &cluster.n_hosts.to_string()]);
    cluster.hosts().iter().for_each(|host| cluster.start_agent(host));
    cluster.load_everywhere(images);
    run(cluster, folder, "MUSTER cluster restore save.age -y --passphrase-file pass");
    // Two hosts are called h1 now, so a hint cannot use that name.
    let refused = cluster.shell("h1", folder, "MUSTER restore --dry-run");
    refused.assert_exit(1, "muster host forget --force");
    assert!(!refused.stderr.contains("--force h1`"), "{refused:?}");
    let lost = cluster.nodes("h1").into_iter().filter(|node| node.liveness == Liveness::Dead);
    for node in lost {
        cluster.muster("h1", &["host", "forget", "--yes", node.id.as_str(), "--force"]).success();
    }
}

#[test]
fn new_cluster_restores_data_from_a_lost_one() {
    let cluster = Cluster::with_images(2, &["postgres:15"]);
    cluster.load("h1", &[RESTIC]);
    let folder = setup(&cluster, DATABASE);
    sql(&cluster, &folder, "CREATE TABLE log (n integer)");
    let writer = WRITER.replace("MUSTER", MUSTER);
    cluster.spawn_in("h1", "writer", &folder, &["sh", "-c", &writer]);
    wait_for("some writes", LONG_TIMEOUT, || confirmed(&folder).len() > 10);

    let before = confirmed(&folder);
    let table = cluster.muster("h2", &["backup", "run"]).success();
    assert!(table.contains("shop   data "), "{table}");
    let after = confirmed(&folder).len();
    wait_for("more writes", LONG_TIMEOUT, || confirmed(&folder).len() > after + 5);
    run(&cluster, &folder, "touch stop");
    wait_for("the writer ends", SHORT_TIMEOUT, || !cluster.is_running("h1", "writer"));
    lose_all_hosts(&cluster, &folder, &["postgres:15", RESTIC]);
    cluster.await_settled("h1", "shop");
    let unasked = cluster.shell("h1", &folder, "MUSTER restore");
    assert!(unasked.stderr.contains("kept as a local copy for 7 days"), "{unasked:?}");
    run(&cluster, &folder, "MUSTER restore -y");
    cluster.await_settled("h1", "shop");
    let rows = sql(&cluster, &folder, "SELECT n FROM log");
    let rows: Vec<u32> = rows.lines().map(|line| line.parse().expect("a number")).collect();
    let lost: Vec<_> = before.iter().filter(|n| !rows.contains(n)).collect();
    assert!(lost.is_empty(), "{lost:?} of {} are lost", before.len());
    run(&cluster, &folder, "MUSTER backup check");
}

const BUILT: &str = r#"services:
  site:
    build: { context: ., dockerfile_inline: "FROM busybox:1\nRUN echo built >/page" }
    command: [sleep, 1d]
    stop_signal: SIGKILL
    volumes: ['data:/data']
volumes:
  data:
"#;

#[test]
fn new_cluster_restores_built_images_from_a_lost_one() {
    let cluster = Cluster::with_images(1, &["busybox:1", RESTIC]);
    let folder = setup(&cluster, BUILT);
    run(&cluster, &folder, "MUSTER exec -T site sh -c 'echo written >/data/page'");
    let table = run(&cluster, &folder, "MUSTER backup run");
    assert!(table.contains("shop/images-"), "{table}");

    lose_all_hosts(&cluster, &folder, &[RESTIC]);
    wait_for("the service has a host", SHORT_TIMEOUT, || {
        cluster.shell("h1", &folder, "MUSTER restore --dry-run").code == 0
    });
    run(&cluster, &folder, "MUSTER restore -y");
    assert_eq!(
        run(&cluster, &folder, "MUSTER exec -T site cat /page /data/page"),
        "built\nwritten"
    );
}

const DUMPED: &str = "services:
  store:
    image: busybox:1
    command: [sleep, '1000000']
    stop_signal: SIGKILL
    volumes: ['data:/data']
    x-backup: { before: 'echo dumped >/data/dump', after: 'rm /data/dump', exclude: /cache }
volumes:
  data:
";

/// Makes a folder whose path is too long for restic.
const CREATE_LONG_PATH: &str = "d=$(printf %0200d 0); p=deep; for n in $(seq 11); do p=$p/$d; done; mkdir -p $p \
                    && mv deep half && mkdir -p $p && mv half $p";

#[test]
fn scheduled_backups_run_commands_and_replace_old_ones() {
    let cluster = Cluster::with_images(1, &["busybox:1", RESTIC]);
    let folder = setup(&cluster, DUMPED);
    run(
        &cluster,
        &folder,
        "MUSTER backup set \"$PWD/nas\" --keep-last 1 --keep-daily 0 --keep-weekly 0 --keep-monthly 0 --schedule '*/5 * * * * *'",
    );
    let in_volume = |line: &str| {
        run(&cluster, &folder, &format!("MUSTER exec -T store sh -c 'cd /data; {line}'"))
    };
    in_volume("mkdir cache; touch cache/a b");
    let list = || cluster.muster("h1", &["backup", "ls", "-q"]).stdout;
    wait_for("the first backup", LONG_TIMEOUT, || !list().is_empty());
    let first = list();
    wait_for("a newer one alone", LONG_TIMEOUT, || {
        let now = list();
        now.lines().count() == 1 && !first.contains(&now)
    });
    wait_for("a test restore passes without a command", LONG_TIMEOUT, || {
        let backups: ClusterBackups = cluster.muster("h1", &["backup", "ls", "--json"]).json();
        backups.apps.iter().any(|app| app.tested.is_some())
    });
    run(&cluster, &folder, "MUSTER backup set \"$PWD/nas\" --no-schedule && MUSTER backup run");
    let complete = list();
    in_volume(&format!("rm b; touch c; {CREATE_LONG_PATH}"));
    let failed = cluster.muster("h1", &["backup", "run"]);
    let expected = ["cannot read `/shop_data/deep/000", "file name too long"];
    assert!(
        failed.code != 0 && expected.iter().all(|phrase| failed.stderr.contains(phrase)),
        "{failed:?}"
    );
    assert_eq!(list(), complete, "an incomplete snapshot is removed");
    run(&cluster, &folder, "MUSTER restore -y");
    cluster.await_settled("h1", "shop");
    assert_eq!(in_volume("ls"), "b\ndump");
}

/// Records at each start which data it has.
const TWO_VOLUMES: &str = "services:
  store:
    image: busybox:1
    command: [sh, -c, 'echo $$(cat /a/v /b/v) >>/a/starts; exec sleep 1000000']
    stop_signal: SIGKILL
    volumes: ['db:/a', 'db.backup:/b']
volumes:
  db:
    x-backup: { exclude: /huge }
  db.backup:
";

/// Leaves what an agent leaves if it dies between the volumes of a restore, and a temporary volume of an older version.
const INTERRUPT: &str = r#"set -e
    cd /var/lib/docker/volumes
    for name in first second shop_gone.backup; do
        docker volume create --label muster.app=muster.backup --label muster.key=muster:temporary $name
        echo third >$name/_data/v
    done
    printf '{"at": %s, "volumes": [
        {"volume": "shop_db", "temporary": "first", "inode": %s},
        {"volume": "shop_db.backup", "temporary": "second", "inode": %s}
    ]}' $(($(date +%s) + 1)) $(stat -c %i first/_data second/_data) >/var/lib/muster/restore.json
    mv first/_data new; mv shop_db/_data first/_data; mv new shop_db/_data"#;

#[test]
fn backups_and_restores_preserve_data_and_locks() {
    let cluster = Cluster::with_images(1, &["busybox:1", RESTIC]);
    let folder = setup(&cluster, TWO_VOLUMES);
    let inside =
        |line: &str| run(&cluster, &folder, &format!("MUSTER exec -T store sh -c '{line}'"));
    inside("echo first | tee /a/v >/b/v; truncate -s 8T /a/huge; truncate -s 32M /a/sparse");

    // The user's restic on this host holds a lock until its input ends.
    let options = "--network host -v $PWD:/shop -e RESTIC_REPOSITORY=/shop/nas -e \
                   RESTIC_PASSWORD_FILE=/shop/pass";
    let restic =
        |line: &str| run(&cluster, &folder, &format!("docker run --rm {options} {RESTIC} {line}"));
    let hold = format!(
        "docker run -d --pid host {options} {RESTIC} backup --stdin-from-command -- sh -c 'until [ \
         -e /shop/end ]; do sleep 0.1; done; echo end'"
    );
    run(&cluster, &folder, &hold);
    let locks = || run(&cluster, &folder, "ls nas/locks | grep -v tmp; true");
    wait_for("the repository is locked", LONG_TIMEOUT, || !locks().is_empty());
    let (held, start) = (locks(), now());
    cluster.spawn_in("h1", "backup", &folder, &[MUSTER, "backup", "run"]);
    wait_for("the second attempt to remove old backups", LONG_TIMEOUT, || {
        let events = ["events", "--since", &start, "--until", &now(), "--filter", "event=die"];
        cluster.docker("h1", &events).matches("exitCode=11").count() > 1 || locks().is_empty()
    });
    assert_eq!(locks(), held);
    run(&cluster, &folder, "touch end");
    wait_for("the backup ends", LONG_TIMEOUT, || !cluster.is_running("h1", "backup"));
    assert!(restic("key list").contains("muster-restic-"), "it has a host name of its own");
    assert_eq!(restic("snapshots --json --tag muster").matches(r#""hostname":"h1""#).count(), 2);
    cluster.await_settled("h1", "shop");
    assert_eq!(inside("cat /a/v /b/v"), "first\nfirst");

    inside("echo second | tee /a/v >/b/v");
    run(&cluster, &folder, "MUSTER restore -y");
    assert_eq!(inside("cat /a/v /b/v; stat -c %s/%b /a/sparse"), "first\nfirst\n33554432/0");
    let aside = || run(&cluster, &folder, "cat /var/lib/docker/volumes/*.old-*/_data/v");
    assert_eq!(aside(), "second\nsecond");

    cluster.control(&["stop", "h1", "agent"]);
    cluster.docker("h1", &["kill", &cluster.containers("h1", "store")[0]]);
    run(&cluster, &folder, INTERRUPT);
    cluster.start_agent("h1");
    let temporary = ["volume", "ls", "-q", "--filter", "label=muster.app=muster.backup"];
    wait_for("the restore is complete", LONG_TIMEOUT, || {
        cluster.docker("h1", &temporary).is_empty() && cluster.containers("h1", "store").len() == 1
    });
    wait_for("the service has started", LONG_TIMEOUT, || !inside("cat /a/starts; true").is_empty());
    assert_eq!(inside("cat /a/starts"), "third third");
    assert_eq!(aside(), "second\nfirst\nsecond\nfirst");
}

/// An app whose backup hook blocks while `/tmp/hold` exists.
const SLOW_BACKUP: &str = "services:
  store:
    image: busybox:1
    command: [sleep, 1d]
    stop_signal: SIGKILL
    volumes: ['data:/data']
    x-backup: { before: 'touch /tmp/began; while [ -e /tmp/hold ]; do sleep 0.1; done' }
volumes:
  data:
";

#[test]
fn restore_and_promote_wait_for_a_running_backup() {
    let cluster = Cluster::with_images(1, &["busybox:1", RESTIC]);
    let folder = setup(&cluster, SLOW_BACKUP);
    let inside =
        |line: &str| run(&cluster, &folder, &format!("MUSTER exec -T store sh -c '{line}'"));
    let during_backup = |command: &str, log_line: &str| {
        inside("rm -f /tmp/began; touch /tmp/hold");
        thread::scope(|scope| {
            scope.spawn(|| run(&cluster, &folder, "MUSTER backup run"));
            wait_for("the backup begins", LONG_TIMEOUT, || inside("ls /tmp").contains("began"));
            scope.spawn(|| run(&cluster, &folder, command));
            wait_for("the agent gets the request", LONG_TIMEOUT, || {
                cluster.output_of("h1", "agent").contains(log_line)
            });
            // The container may stop before `exec` returns.
            cluster.shell("h1", &folder, "MUSTER exec -T store rm /tmp/hold");
        });
    };
    inside("echo first >/data/v");
    run(&cluster, &folder, "MUSTER backup run");
    cluster.await_settled("h1", "shop");
    inside("echo second >/data/v");

    during_backup("MUSTER restore -y", "restoring volumes");
    assert_eq!(inside("cat /data/v"), "first");
    let promote = "MUSTER volume promote -y $(docker volume ls -q --filter name=.old-)";
    during_backup(promote, "recovering data that was set aside");
    assert_eq!(inside("cat /data/v"), "second");
}

const STUBBORN: &str = "services:
  store:
    image: busybox:1
    command: [sh, -c, 'echo started >>/data/log; exec sleep 1000000']
    volumes: ['data:/data']
    x-backup: { stop: true }
volumes:
  data:
";

#[test]
fn service_restarts_after_a_power_cut_during_backup() {
    let cluster = Cluster::with_images(1, &["busybox:1", RESTIC]);
    let folder = setup(&cluster, STUBBORN);
    cluster.spawn_in("h1", "backup", &folder, &[MUSTER, "backup", "run"]);
    // The service ignores the signal, so Docker waits for ten seconds.
    wait_for("the service is being stopped", LONG_TIMEOUT, || {
        let replicas = cluster.ps("h1", "shop").map(|app| app.replicas).unwrap_or_default();
        replicas.iter().any(|replica| replica.phase == Some(Phase::Stopping))
    });
    let volumes = || cluster.docker("h1", &["volume", "ls", "-q"]);
    assert!(volumes().contains("shop_data.backup"), "{}", volumes());
    cluster.control(&["kill", "h1"]);
    cluster.boot("h1");
    wait_for("it runs again", LONG_TIMEOUT, || cluster.containers("h1", "store").len() == 1);
    wait_for("the copy is gone", LONG_TIMEOUT, || volumes() == "shop_data");
    assert_eq!(run(&cluster, &folder, "MUSTER exec -T store cat /data/log"), "started\nstarted");
    run(&cluster, &folder, "MUSTER backup run");
}

#[test]
fn clustered_database_backup_is_consistent_and_restores_on_new_hosts() {
    let cluster = Cluster::form(3);
    let images = [databases::IMAGE, RESTIC];
    cluster.load_everywhere(&images);
    let folder = cluster.folder("backups");
    run(&cluster, &folder, "mkdir nas && echo 'a b c' >pass");
    let set = "MUSTER backup set \"$PWD/nas\" --password-file pass --no-schedule";
    run(&cluster, &folder, set);
    weaken_key(&cluster, &folder, "nas");
    let up = || {
        cluster.muster_in("h1", &example(databases::APP), &["up"]).success();
        members(&cluster, databases::APP, 3)
    };
    let first = up();
    write(&cluster, &first[&1], "colour", "blue");
    let start = now();
    let saved = run(&cluster, &folder, "MUSTER backup run");
    for n in 1..=3 {
        assert!(saved.contains(&format!("etcd-data-{n} ")), "{saved}");
    }
    assert_paused_together(&cluster, &HOSTS, databases::APP, &start);

    write(&cluster, &members(&cluster, databases::APP, 3)[&1], "colour", "red");
    let restore = format!("MUSTER restore -y {}", databases::APP);
    run(&cluster, &folder, &restore);
    members(&cluster, databases::APP, 3)
        .values()
        .for_each(|member| await_value(&cluster, member, "colour", "blue"));

    // New disks and engines, and a new cluster.
    cluster.control(&["down"]);
    cluster.control(&["up", "3"]);
    HOSTS.iter().for_each(|host| cluster.start_agent(host));
    cluster.init_and_join(&[]);
    cluster.load_everywhere(&images);
    run(&cluster, &folder, set);
    up();
    run(&cluster, &folder, &restore);
    members(&cluster, databases::APP, 3)
        .values()
        .for_each(|member| await_value(&cluster, member, "colour", "blue"));
}

#[test]
fn clusters_that_share_a_repository_keep_their_own_backups() {
    let cluster = Cluster::agents(2);
    let folder = cluster.compose("shop", STUBBORN);
    run(&cluster, &folder, "mkdir nas && echo 'a b c' >pass");
    let on = |host: &str, line: &str| cluster.shell(host, &folder, line).success();
    for host in ["h1", "h2"] {
        cluster.load(host, &["busybox:1", RESTIC]);
        let set = "MUSTER backup set \"$PWD/nas\" --password-file pass --no-schedule --keep-last 1";
        on(host, &format!("MUSTER cluster init && {set} && MUSTER up"));
        on(host, &format!("MUSTER exec -T store sh -c 'echo {host} >/data/host'"));
    }
    weaken_key(&cluster, &folder, "nas");
    // The second backup replaces the first one of the same cluster.
    for host in ["h1", "h2", "h1", "h2"] {
        on(host, "MUSTER backup run");
    }
    assert_eq!(on("h1", "MUSTER backup ls -q").lines().count(), 2);
    on("h1", "MUSTER restore -y");
    cluster.await_settled("h1", "shop");
    assert_eq!(on("h1", "MUSTER exec -T store cat /data/host"), "h1", "that of h2 is newer");
}
