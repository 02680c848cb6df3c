//! Moves volumes to another host while a client writes to the database in them.

use std::path::{Path, PathBuf};

use crate::support::{Cluster, CommandOutput, LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, wait_for};

/// The health check uses TCP, because the temporary server that initializes the database only listens on the socket.
pub(crate) const DATABASE: &str = "services:
  db:
    image: postgres:15
    environment: { POSTGRES_PASSWORD: secret }
    volumes: ['data:/var/lib/postgresql/data']
    healthcheck: { test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, retries: 30 }
volumes:
  data:
";
/// Inserts numbers until the file `stop` exists, and records those that the database has confirmed. `PAUSE` is the
/// number of seconds between two inserts.
pub(crate) const WRITER: &str = "i=0; while [ ! -e stop ] && [ $i -lt 100000 ]; do i=$((i + 1)); \
    if MUSTER exec -T db psql -qU postgres -c \"INSERT INTO log VALUES ($i)\" >/dev/null 2>&1; \
    then echo $i >>confirmed; sleep ${PAUSE:-0}; else sleep 0.3; fi; done";

/// Runs SQL in the database and returns the result.
pub(crate) fn sql(cluster: &Cluster, folder: &Path, text: &str) -> String {
    exec_in_db(cluster, folder, &["psql", "-AtqU", "postgres", "-c", text])
}

/// Runs a program in the service `db`, once that has started.
#[track_caller]
pub(crate) fn exec_in_db(cluster: &Cluster, folder: &Path, command: &[&str]) -> String {
    let mut last = None;
    wait_for("the service has started", SHORT_TIMEOUT, || {
        let output = cluster.muster_in("h1", folder, &[&["exec", "-T", "db"], command].concat());
        !last.insert(output).stderr.contains("is starting")
    });
    last.expect("it was awaited").success()
}

/// Returns the numbers that the database has confirmed to [`WRITER`].
pub(crate) fn confirmed(folder: &Path) -> Vec<u32> {
    let text = std::fs::read_to_string(folder.join("confirmed")).unwrap_or_default();
    // The last line may be incomplete.
    let lines = text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
    lines.map(|line| line.parse().expect("a number")).collect()
}

#[test]
fn database_move_keeps_all_acknowledged_writes() {
    let cluster = Cluster::form(2);
    cluster.load("h1", &["postgres:15"]);
    let folder = cluster.up("h1", "shop", DATABASE, &[]);
    sql(&cluster, &folder, "CREATE TABLE log (n integer)");
    sql(&cluster, &folder, "CREATE TABLE ballast AS SELECT generate_series(1, 200000) AS n");
    let writer = WRITER.replace("MUSTER", MUSTER);
    cluster.spawn_in("h1", "writer", &folder, &["sh", "-c", &writer]);
    wait_for("the first write", SHORT_TIMEOUT, || folder.join("confirmed").exists());

    let [from, to] = cluster.host_and_other("db");
    cluster.muster("h1", &["host", "drain", &to]).success();
    let refused = cluster.muster_in("h1", &folder, &["volume", "mv", "shop_data", &to]);
    assert!(refused.stderr.contains("`db` cannot run on host"), "{refused:?}");
    assert_eq!(cluster.host_of("db"), from);
    cluster.muster("h1", &["host", "activate", &to]).success();
    cluster.muster_in("h1", &folder, &["volume", "mv", "shop_data", &to]).success();
    assert_eq!(cluster.host_of("db"), to);
    let list = cluster.muster("h1", &["volume", "ls"]).success();
    assert!(list.contains(&format!("data moved to `{to}`")), "{list}");
    // Without its host, the name of that local copy would stand for the current data too.
    let copy = format!("{from}:shop_data");
    assert!(list.contains(&copy), "{list}");
    cluster.muster("h1", &["volume", "rm", "--yes", "shop_data"]).assert_exit(1, &copy);
    let planned = cluster.muster("h1", &["volume", "rm", "--dry-run", &copy]).success();
    assert!(
        planned.starts_with(&format!("{from}: shop_data")) && !planned.contains(&to),
        "{planned}"
    );

    let before = confirmed(&folder).len();
    wait_for("more writes", LONG_TIMEOUT, || confirmed(&folder).len() > before + 5);
    let refused = cluster.muster_in("h1", &folder, &["volume", "mv", "shop_data", &from]);
    assert!(refused.stderr.contains("already has a volume"), "{refused:?}");
    let back = ["volume", "mv", "--replace", "shop_data", &from];
    cluster.muster_in("h1", &folder, &back).success();
    assert_eq!(cluster.host_of("db"), from);

    std::fs::write(folder.join("stop"), "").expect("the folder is ours");
    wait_for("the writer ends", SHORT_TIMEOUT, || !cluster.is_running("h1", "writer"));
    let confirmed = confirmed(&folder);
    assert!(confirmed.len() > 10, "{confirmed:?}");
    let rows = sql(&cluster, &folder, "SELECT n FROM log");
    let rows: Vec<u32> = rows.lines().map(|line| line.parse().expect("a number")).collect();
    let lost: Vec<_> = confirmed.iter().filter(|n| !rows.contains(n)).collect();
    assert!(lost.is_empty(), "{lost:?} of {} are lost", confirmed.len());
    assert_eq!(sql(&cluster, &folder, "SELECT count(*) FROM ballast"), "200000");

    let remove = ["volume", "rm", "-y", "--host", &to, "shop_data"];
    cluster.muster("h1", &remove).success();
    let left = cluster.docker(&to, &["volume", "ls", "-q"]);
    assert!(!left.contains("shop_data"), "{left}");
    let refused = cluster.muster("h1", &["volume", "rm", "-y", "shop_data"]);
    assert!(refused.stderr.contains("uses it"), "{refused:?}");

    cluster.muster("h1", &["host", "drain", "--with-volumes", &from]).success();
    assert_eq!(cluster.host_of("db"), to);
    assert_eq!(sql(&cluster, &folder, "SELECT count(*) FROM ballast"), "200000");

    cluster.muster("h1", &["host", "activate", &from]).success();
    let drain = |option| cluster.muster("h1", &["host", "drain", "--with-volumes", option, &to]);
    drain("--dry-run").assert_exit(1, "has an unused copy of `shop_data`");
    drain("--replace").success();
    assert_eq!(cluster.host_of("db"), from);
}

/// An app whose service has two volumes.
struct Shop<'c> {
    cluster: &'c Cluster,
    folder: PathBuf,
}

impl<'c> Shop<'c> {
    fn start(cluster: &'c Cluster) -> Self {
        let text = "services: {db: {image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL, \
                    volumes: ['first:/a', 'second:/b']}}\nvolumes: {first: , second: }\n";
        Self { cluster, folder: cluster.up("h1", "shop", text, &[]) }
    }

    fn run(&self, host: &str, line: &str) -> CommandOutput {
        self.cluster.shell(host, &self.folder, &format!("MUSTER {line}"))
    }

    /// Waits until the service runs on a host, appends a word to both volumes, and returns their content.
    fn append(&self, host: &str, word: &str) -> String {
        wait_for("the service runs", LONG_TIMEOUT, || {
            self.cluster.docker(host, &["ps"]).contains("shop-db-1")
        });
        let line =
            format!("echo {word} | tee -a /a/log /b/log >/dev/null; echo $(cat /a/log /b/log)");
        self.cluster.docker_exec(host, "db", &line).trim().to_owned()
    }

    /// Starts a move that cannot get past the stop until the container `reader` on the source is gone.
    fn start_blocked_move(&self, from: &str, to: &str) {
        let reader =
            ["run", "-d", "--name=reader", "-v", "shop_second:/b", "busybox:1", "sleep", "1d"];
        self.cluster.docker(from, &reader);
        let moved = self.run(from, &format!("volume mv --replace --timeout 1s shop_first {to}"));
        assert!(moved.stderr.contains("copied"), "{moved:?}");
        wait_for("the service has stopped", LONG_TIMEOUT, || {
            self.run(from, "ps").stdout.contains("its data is moving")
        });
    }
}

#[test]
fn failed_install_leaves_the_whole_set_on_its_source() {
    let cluster = &Cluster::with_images(2, &["busybox:1"]);
    let shop = Shop::start(cluster);
    let [from, to] = &cluster.host_and_other("db");
    shop.append(from, "one");

    shop.start_blocked_move(from, to);
    shop.run("h1", "restart").assert_exit(1, &format!("muster volume mv shop_first {from}"));
    assert!(shop.run("h1", "doctor").stdout.contains("`shop_second` is still moving"));
    // A mount point cannot be renamed, so only the first volume gets into place.
    let copy = "/var/lib/docker/volumes/shop_second.incoming/_data";
    cluster.exec(to, &["mount", "--bind", copy, copy]).success();
    cluster.docker(from, &["rm", "-f", "reader"]);
    assert_eq!(shop.append(from, "two"), "one two one two");
    wait_for("the target has set the first volume aside", LONG_TIMEOUT, || {
        let volumes = cluster.docker(to, &["volume", "ls", "-q"]);
        volumes.lines().all(|name| name.contains('.')) && volumes.contains("shop_first.old-")
    });
    assert!(
        shop.run("h1", "doctor").stdout.contains(&format!("`shop_second` has stayed on `{from}`"))
    );

    let mv = format!("volume mv shop_first {to}");
    shop.run("h1", &mv).assert_exit(3, &format!("`shop_first` stays on host `{from}`"));
    cluster.exec(to, &["umount", copy]).success();
    wait_for("the move succeeds", LONG_TIMEOUT, || shop.run("h1", &mv).code == 0);
    assert_eq!(shop.append(to, "three"), "one two three one two three");
}

#[test]
fn move_survives_agent_restarts_and_is_cancelled_if_its_target_dies() {
    let cluster = &Cluster::with_images(2, &["busybox:1"]);
    let shop = Shop::start(cluster);
    let [first, second] = &cluster.host_and_other("db");
    shop.append(first, "one");

    shop.start_blocked_move(first, second);
    for host in [first, second] {
        cluster.control(&["stop", host, "agent", "KILL"]);
    }
    for host in [second, first] {
        cluster.start_agent(host);
    }
    cluster.docker(first, &["rm", "-f", "reader"]);
    assert_eq!(shop.append(second, "two"), "one two one two");
    cluster.await_settled(second, "shop");

    shop.start_blocked_move(second, first);
    cluster.control(&["kill", first]);
    assert_eq!(shop.append(second, "three"), "one two three one two three");
    let findings = shop.run(second, "doctor").stdout;
    assert!(findings.contains("stopped responding"), "{findings}");
}
