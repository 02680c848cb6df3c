//! Moves volumes to another host while a client writes to the database in them.

use std::path::Path;

use crate::support::{Cluster, LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, wait_for};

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
    cluster.muster("h1", &["node", "drain", &to]).success();
    let refused = cluster.muster_in("h1", &folder, &["volume", "mv", "shop_data", &to]);
    assert!(refused.stderr.contains("`db` cannot run on host"), "{refused:?}");
    assert_eq!(cluster.host_of("db"), from);
    cluster.muster("h1", &["node", "activate", &to]).success();
    cluster.muster_in("h1", &folder, &["volume", "mv", "shop_data", &to]).success();
    assert_eq!(cluster.host_of("db"), to);
    let list = cluster.muster("h1", &["volume", "ls"]).success();
    assert!(list.contains(&format!("old copy; `{to}` has the current one")), "{list}");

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

    cluster.muster("h1", &["node", "drain", "--with-volumes", &from]).success();
    assert_eq!(cluster.host_of("db"), to);
    assert_eq!(sql(&cluster, &folder, "SELECT count(*) FROM ballast"), "200000");
}

/// Kills the target's agent after it has installed `arrived`, but before it has installed `blocked`. The container
/// `reader` on the source has to be using `blocked`, and holds up the move again afterwards.
pub(crate) fn interrupt_install(
    cluster: &Cluster,
    [from, to]: [&str; 2],
    [arrived, blocked]: [&str; 2],
) {
    let (volumes, root) = ("/var/lib/docker/volumes", Path::new("/"));
    let copy = format!("{volumes}/{blocked}.incoming/_data");
    // A mount point cannot be renamed.
    cluster.exec(to, &["mount", "--bind", &copy, &copy]).success();
    assert_ne!(cluster.exec(to, &["docker", "volume", "inspect", arrived]).code, 0);
    cluster.docker(from, &["kill", "reader"]);
    wait_for("the second install has begun", LONG_TIMEOUT, || {
        cluster.exec(to, &["docker", "volume", "inspect", arrived, blocked]).code == 0
    });
    cluster.control(&["stop", to, "agent", "KILL"]);
    cluster.docker(from, &["start", "reader"]);
    cluster.shell(to, root, &format!("umount {copy} && docker volume rm {blocked}")).success();
    cluster.start_agent(to);
    for host in [from, to] {
        cluster.await_alive(host, 2);
    }
}

#[test]
fn partial_move_can_be_reversed_or_resumed_after_down() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let text = "services: {db: {image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL, \
                volumes: ['first:/a', 'second:/b']}}\nvolumes: {first: , second: }\n";
    let folder = cluster.up("h1", "shop", text, &[]);
    let run = |line: &str| cluster.shell("h1", &folder, &format!("MUSTER {line}"));
    let append = |word: &str| {
        let line =
            format!("echo {word} | tee -a /a/log /b/log >/dev/null; echo $(cat /a/log /b/log)");
        exec_in_db(&cluster, &folder, &["sh", "-c", &line])
    };
    append("one");
    let [from, to] = cluster.host_and_other("db");
    // A volume cannot leave its host while a container uses it.
    cluster.docker(
        &from,
        &["run", "-d", "--name=reader", "-v", "shop_second:/b", "busybox:1", "sleep", "1d"],
    );
    let move_half = || {
        let moved = run(&format!("volume mv --replace --timeout 1s shop_first {to}"));
        assert!(moved.stderr.contains("copied"), "{moved:?}");
        interrupt_install(&cluster, [&from, &to], ["shop_first", "shop_second"]);
        wait_for("only the first volume has arrived", LONG_TIMEOUT, || {
            let list = run("volume ls").success();
            list.contains(&format!("old copy; `{to}` has the current one"))
                && !list.contains("shop_first.incoming")
        });
    };

    move_half();
    let way_back = format!("muster volume mv --replace shop_first {from}");
    run("restart").assert_exit(1, &way_back);
    let (findings, prediction) = (run("doctor").stdout, run(&format!("node whatif {from}")).stdout);
    assert!(findings.contains("`shop_second` is still moving"), "{findings}");
    assert!(prediction.contains("`shop_second` is moving"), "{prediction}");
    run(&format!("volume mv shop_second {from}"))
        .assert_exit(1, &format!("`shop_first`, which is on `{to}`"));
    run(&format!("volume mv --replace shop_first {from}")).success();
    assert_eq!(
        (append("two"), cluster.host_of("db")),
        ("one two one two".to_owned(), from.clone())
    );

    wait_for("the move is cancelled", LONG_TIMEOUT, || {
        !cluster.docker(&to, &["volume", "ls", "-q"]).contains("shop_second.incoming")
    });

    move_half();
    run("down").success();
    run("up --detach").success();
    cluster.docker(&from, &["rm", "-f", "reader"]);
    wait_for("the app runs", LONG_TIMEOUT, || cluster.docker(&to, &["ps"]).contains("shop-db-1"));
    assert_eq!(append("three"), "one two three one two three");
}
