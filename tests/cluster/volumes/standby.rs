//! Volume failover to standby copies on other hosts.

use std::path::Path;

use crate::support::{Cluster, LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, wait_for};
use crate::volumes::moves::{DATABASE, WRITER, confirmed, sql};

/// A service with large files.
const FILES: &str = "services:
  files:
    image: busybox:1
    command: sleep 1d
    stop_signal: SIGKILL
    healthcheck: {test: [CMD, 'true'], interval: 4s}
    volumes: ['data:/data']
volumes:
  data:
    x-standby: {every: 10s, failover: auto}
";

/// Stalls a transfer after 20 MB. Probes between the agents are small, and still arrive.
const STALL: &str = "table netdev stall { chain arriving {
    type filter hook ingress device eth0 priority 0; meta length > 1000 quota over 20 mbytes drop; }; }";

/// What a host logged about an update of a copy.
#[derive(Debug)]
struct SyncRound {
    /// Received bytes.
    sent: u64,
    /// Time for which services were paused, in milliseconds.
    paused: u64,
}

/// Returns all updates of copies on these hosts.
fn rounds(cluster: &Cluster, hosts: &[&str]) -> Vec<SyncRound> {
    let logs = hosts.iter().map(|host| cluster.output_of(host, "agent"));
    let lines: Vec<String> =
        logs.flat_map(|log| log.lines().map(str::to_owned).collect::<Vec<_>>()).collect();
    let updates = lines.iter().filter(|line| line.contains("updated a standby copy"));
    let number = |line: &str, name: &str| {
        let value = line.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        value.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("no `{name}`: {line}"))
    };
    updates
        .map(|line| SyncRound { sent: number(line, "sent"), paused: number(line, "paused_ms") })
        .collect()
}

/// Waits for a standby sync that started after this call to finish.
#[track_caller]
fn await_round(cluster: &Cluster, hosts: &[&str]) {
    let before = rounds(cluster, hosts).len();
    // An update may already be running.
    wait_for("two updates of the copy", LONG_TIMEOUT, || {
        rounds(cluster, hosts).len() >= before + 2
    });
}

/// Returns the numbers in the database that runs in a container.
fn rows(text: &str) -> Vec<u32> {
    text.lines().map(|line| line.parse().expect("a number")).collect()
}

#[track_caller]
fn assert_has_all(found: &[u32], expected: &[u32]) {
    let lost: Vec<_> = expected.iter().filter(|n| !found.contains(n)).collect();
    assert!(lost.is_empty(), "{lost:?} of {} are lost", expected.len());
}

#[test]
fn database_fails_over_to_its_standby() {
    let cluster = Cluster::with_images(3, &["postgres:15"]);
    let text =
        DATABASE.replace("  data:\n", "  data:\n    x-standby: {every: 10s, failover: auto}\n");
    let folder = cluster.up("h1", "shop", &text, &[]);
    if cluster.host_of("db") == "h1" {
        // Commands run on the first host.
        cluster.muster_in("h1", &folder, &["volume", "mv", "shop_data", "h2"]).success();
    }
    let lost = cluster.host_of("db");
    let others: Vec<&str> = ["h1", "h2", "h3"].into_iter().filter(|host| *host != lost).collect();
    sql(&cluster, &folder, "CREATE TABLE log (n integer)");
    let writer = WRITER.replace("MUSTER", MUSTER);
    cluster.spawn_in("h1", "writer", &folder, &["env", "PAUSE=0.3", "sh", "-c", &writer]);
    wait_for("some writes", LONG_TIMEOUT, || confirmed(&folder).len() > 10);

    let copied = confirmed(&folder);
    await_round(&cluster, &others);
    let paused = rounds(&cluster, &others).iter().map(|round| round.paused).max();
    println!("standby_database_paused_ms {}", paused.expect("there are some"));
    cluster.control(&["kill", &lost]);
    let written = confirmed(&folder);
    wait_for("the database runs on another host", 2 * LONG_TIMEOUT, || {
        cluster.spread(&others, "db").len() == 1
    });
    wait_for("more writes", LONG_TIMEOUT, || confirmed(&folder).len() > written.len() + 5);
    std::fs::write(folder.join("stop"), "").expect("the folder is ours");
    wait_for("the writer ends", SHORT_TIMEOUT, || !cluster.is_running("h1", "writer"));
    assert_has_all(&rows(&sql(&cluster, &folder, "SELECT n FROM log")), &copied);
    let events = cluster.muster("h1", &["events"]).success();
    assert!(events.contains("volume `shop_data` failed over to"), "{events}");

    cluster.boot(&lost);
    let mut aside = String::new();
    wait_for("the old data is put aside", LONG_TIMEOUT, || {
        let all = cluster.docker(&lost, &["volume", "ls", "-q"]);
        aside =
            all.lines().find(|name| name.starts_with("shop_data.old-")).unwrap_or("").to_owned();
        !aside.is_empty()
    });
    assert_eq!(cluster.spread(&[&lost], "db").len(), 0);
    let list = cluster.muster("h1", &["volume", "ls"]).success();
    assert!(list.contains("left by a failover"), "{list}");
    let mount = format!("{aside}:/var/lib/postgresql/data");
    cluster.docker(&lost, &["run", "-d", "--name", "old", "-v", &mount, "postgres:15"]);
    let select = ["docker", "exec", "old", "psql", "-AtqU", "postgres", "-c", "SELECT n FROM log"];
    wait_for("the old data can be read", LONG_TIMEOUT, || cluster.exec(&lost, &select).code == 0);
    assert_has_all(&rows(&cluster.exec(&lost, &select).success()), &written);
}

#[test]
fn standby_is_updated_immediately_after_a_move() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    let text = "services: {db: {image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL, \
                volumes: ['data:/data']}}\nvolumes: {data: {x-standby: {every: 1h}}}\n";
    let folder = cluster.up("h1", "shop", text, &[]);
    let (old, all) = (cluster.host_of("db"), ["h1", "h2", "h3"]);
    let await_copy_from = |host: &str| {
        wait_for(&format!("there is a copy from {host}"), LONG_TIMEOUT, || {
            let list = cluster.muster("h1", &["volume", "ls", "--json"]).success();
            list.contains(&format!("standby copy from `{host}`"))
        });
    };
    await_copy_from(&old);
    let is_spare = |host: &&str| cluster.docker(host, &["volume", "ls", "-q"]).trim().is_empty();
    let new = all.into_iter().find(is_spare).expect("one host has neither data nor a copy");
    cluster.muster_in("h1", &folder, &["volume", "mv", "shop_data", new]).success();
    await_copy_from(new);
}

#[test]
fn stopped_container_on_an_old_copy_does_not_block_a_takeover() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let text = "services: {db: {image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL, \
                volumes: ['data:/data']}}\nvolumes: {data: {x-standby: {every: 10s}}}\n";
    let folder = cluster.up("h1", "shop", text, &[]);
    let [old, new] = cluster.host_and_other("db");
    let run = |line: &str| cluster.shell(&old, &folder, line);
    run("docker run -v shop_data:/data busybox:1 sh -c 'echo old >/data/log'").success();
    run(&format!(
        "MUSTER volume mv shop_data {new} && MUSTER exec -T db sh -c 'echo new >>/data/log'"
    ))
    .success();
    // The files of a first copy appear before it is complete, and an incomplete one cannot take over.
    await_round(&cluster, &[&old]);
    cluster.control(&["kill", &new]);
    wait_for("the copy is promoted", LONG_TIMEOUT, || {
        run("MUSTER volume promote -y shop_data").code == 0
    });
    wait_for("the service has all data", LONG_TIMEOUT, || {
        run("MUSTER exec -T db cat /data/log").stdout == "old\nnew\n"
    });
}

#[test]
fn standby_stays_usable_after_an_interrupted_sync() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.compose("shop", FILES);
    cluster.muster_in("h1", &folder, &["up"]).assert_exit(0, "muster volume failover");
    let [lost, here] = cluster.host_and_other("files");
    let run = |host: &str, line: &str| cluster.docker_exec(host, "files", line);
    let start_time = || run(&lost, "cut -d ' ' -f 22 /proc/1/stat");
    let started = start_time();
    run(&lost, "dd if=/dev/urandom of=/data/all bs=1M count=60");
    await_round(&cluster, &[&here]);
    measure(&cluster, &here, || {
        run(&lost, "dd if=/dev/urandom of=/data/all bs=1M count=10 seek=20 conv=notrunc");
    });
    assert_eq!(start_time(), started, "Docker calls a paused container unhealthy");
    let sum = run(&lost, "md5sum /data/all");
    let promote = ["volume", "promote", "-y", "shop_data"];
    let refused = cluster.muster(&here, &promote);
    assert!(refused.stderr.contains("and is still responding"), "{refused:?}");

    await_round(&cluster, &[&here]);
    let before = rounds(&cluster, &[&here]).len();
    cluster.exec(&here, &["nft", STALL]).success();
    run(&lost, "dd if=/dev/urandom of=/data/all bs=1M count=50 conv=notrunc");
    let path = ["volume", "inspect", "-f", "{{.Mountpoint}}", "shop_data.standby"];
    let path = cluster.docker(&here, &path);
    let journal = Path::new(path.trim()).with_file_name("muster-journal");
    let size =
        format!("until [ $(du -sm {} | cut -f1) -gt 5 ]; do sleep .2; done", journal.display());
    cluster.exec(&here, &["timeout", "60", "sh", "-c", &size]).success();
    cluster.control(&["kill", &lost]);
    assert_eq!(rounds(&cluster, &[&here]).len(), before, "the update was not interrupted");

    wait_for("the other host is missed", LONG_TIMEOUT, || {
        cluster.muster(&here, &["volume", "promote", "--dry-run", "shop_data"]).code == 0
    });
    cluster.muster(&here, &promote).success();
    wait_for("the service runs here", LONG_TIMEOUT, || {
        cluster.spread(&[&here], "files").len() == 1
    });
    assert_eq!(run(&here, "md5sum /data/all"), sum);

    // The old host starts its copy from its own data, of which 50 of 60 MiB differ.
    cluster.exec(&here, &["nft", "delete table netdev stall"]).success();
    // An update that cannot pause the service fails, and does not log what it has sent.
    wait_for("Docker's first health check", LONG_TIMEOUT, || {
        !cluster.docker(&here, &["ps", "--quiet", "--filter", "health=healthy"]).trim().is_empty()
    });
    cluster.boot(&lost);
    wait_for("an update without a pause", LONG_TIMEOUT, || {
        rounds(&cluster, &[&lost]).last().is_some_and(|round| round.paused == 0)
    });
    assert_eq!(rounds(&cluster, &[&lost]).iter().map(|round| round.sent).sum::<u64>(), 50 << 20);

    cluster.control(&["kill", &here]);
    let can_promote =
        || cluster.muster(&lost, &["volume", "promote", "--dry-run", "shop_data"]).code == 0;
    wait_for("the new copy could take over", LONG_TIMEOUT, can_promote);
    cluster.exec(&lost, &["rm", &format!("{}/shop_data/all", path.trim())]).success();
    wait_for("an emptied copy does not count", SHORT_TIMEOUT, || !can_promote());
}

/// Prints what updates of a copy cost after some changes of 10 MB.
fn measure(cluster: &Cluster, host: &str, change: impl FnOnce()) {
    let before = rounds(cluster, &[host]).len();
    change();
    await_round(cluster, &[host]);
    let rounds = rounds(cluster, &[host]);
    let sent: u64 = rounds[before..].iter().map(|round| round.sent).sum();
    let paused = rounds[before..].iter().map(|round| round.paused).max().unwrap_or_default();
    println!("standby_round_sent_bytes {sent}\nstandby_round_paused_ms {paused}");
    assert!((10_000_000..12_000_000).contains(&sent), "{rounds:?}");
}
