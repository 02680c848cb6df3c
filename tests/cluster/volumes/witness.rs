//! Automatic failover between two hosts, with a witness in a shared folder or on a real S3 server.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::support::{Cluster, LONG_TIMEOUT, fetch, holds_for, wait_for};
use crate::volumes::moves::DATABASE;
use crate::volumes::snapshots::run;

const MINIO: &str = "minio-server=2025.01.20.14.49.07";
/// Its S3 server ignores conditions.
const RCLONE: &str = "rclone=1.73.3";
const SHARE: &str = "/var/lib/muster/nas";
const SECRET: &str = "the-secret-key-of-it";
const SET: &str = "MUSTER volume witness -y";
/// Longer than a takeover.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(26);

const STORE: &str = "services:
  db:
    image: busybox:1
    command: sleep 1d
    volumes: ['data:/data']
volumes:
  data:
    x-standby: {every: 10s, failover: auto}
";

/// Waits until the output of a command contains a text.
#[track_caller]
fn await_output(cluster: &Cluster, host: &str, line: &str, text: &str) {
    wait_for(&format!("`{line}` prints: {text}"), LONG_TIMEOUT, || {
        let output = cluster.shell(host, Path::new("/"), line);
        (output.stdout + &output.stderr).contains(text)
    });
}

/// Waits until a host could take over with everything that was written before this call.
fn await_standby(cluster: &Cluster, from: &str, to: &str) {
    let n_updates = || cluster.output_of(to, "agent").matches("updated a standby copy").count();
    let before = n_updates();
    wait_for("two updates of the copy", LONG_TIMEOUT, || n_updates() >= before + 2);
    await_output(cluster, to, &format!("MUSTER host whatif {from}"), "after 20 s");
}

fn mount(cluster: &Cluster, host: &str, server: &Path) {
    cluster.spawn_in(host, "nas", server, &["bindfs", "-f", &server.to_string_lossy(), SHARE]);
    await_output(cluster, host, "cat /proc/mounts", SHARE);
}

#[test]
fn database_answers_on_the_floating_address_after_each_host_loses_power() {
    let cluster = Cluster::with_images(2, &["postgres:15"]);
    let text = DATABASE
        .replace("  data:\n", "  data:\n    x-standby: {every: 10s, failover: auto}\n")
        .replace("    volumes:", "    ports: ['5432:5432']\n    volumes:");
    let folder = cluster.up("h1", "shop", &text, &[]);
    let address = format!("{}00", cluster.address("outside"));
    run(&cluster, &folder, &format!("MUSTER network address add {address}"));
    run(&cluster, &folder, &format!("{SET} {}", cluster.folder("nas").display()));
    // Any PostgreSQL server answers a request for TLS with one letter.
    let ask = format!(
        r"exec 3<>/dev/tcp/{address}/5432 && printf '\0\0\0\10\4\322\26\57' >&3 && head -c1 <&3"
    );
    let answers = || {
        !cluster
            .exec("outside", &["timeout", "--preserve-status", "1", "bash", "-c", &ask])
            .stdout
            .is_empty()
    };
    let sql = |host: &str, text: &str| {
        cluster.docker_exec(host, "db", &format!("psql -AtqU postgres -c '{text}'"))
    };
    let [first, second] = cluster.host_and_other("db");
    sql(&first, "CREATE TABLE log (n integer)");
    for (from, to, n_rows) in [(&first, &second, "1"), (&second, &first, "2")] {
        if *to == first {
            cluster.boot(to);
        }
        sql(from, "INSERT INTO log VALUES (1)");
        await_standby(&cluster, from, to);
        let start = Instant::now();
        cluster.control(&["kill", from]);
        await_output(&cluster, to, "MUSTER ps -p shop", "failing over in");
        wait_for("the database answers", LONG_TIMEOUT, answers);
        println!("witness_takeover_ms {}", start.elapsed().as_millis());
        assert_eq!(sql(to, "SELECT count(*) FROM log"), n_rows);
    }

    cluster.control(&["kill", &first]);
    cluster.boot(&second);
    await_output(&cluster, &second, "MUSTER ps -p shop", "may have taken over");
    holds_for(OBSERVATION_PERIOD, || assert!(cluster.containers(&second, "db").is_empty()));
    cluster.control(&["kill", &second]);
    cluster.boot(&first);
    wait_for("the survivor starts alone", LONG_TIMEOUT, answers);
    assert_eq!(sql(&first, "SELECT count(*) FROM log"), "2");
}

#[test]
fn writer_only_stops_without_both_its_peer_and_the_folder() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let (folder, server) = (cluster.up("h1", "shop", STORE, &[]), cluster.folder("server"));
    let [from, to] = cluster.host_and_other("db");
    let set = || cluster.shell("h1", &folder, &format!("{SET} {SHARE}"));
    set().assert_exit(1, "does not exist");
    for host in [&from, &to] {
        cluster.exec(host, &["mkdir", SHARE]).success();
    }
    set().assert_exit(1, "do not see the same files");
    assert_eq!(cluster.exec("h1", &["ls", SHARE]).success(), "");
    mount(&cluster, &from, &server);
    mount(&cluster, &to, &server);
    set().success();

    cluster.exec(&from, &["umount", "-l", SHARE]).success();
    await_output(
        &cluster,
        &to,
        "MUSTER doctor",
        "cannot use the witness: the folder does not exist",
    );
    await_output(&cluster, &to, &format!("MUSTER host whatif {to}"), "cannot use the witness");
    let runs = |host: &str| !cluster.containers(host, "db").is_empty();
    holds_for(OBSERVATION_PERIOD / 2, || assert!(runs(&from)));
    mount(&cluster, &from, &server);
    await_standby(&cluster, &from, &to);

    cluster.control(&["partition", &from, &to]);
    holds_for(OBSERVATION_PERIOD, || assert!(runs(&from) && !runs(&to)));
    await_output(&cluster, &to, "MUSTER ps -p shop", "still reaches the witness");
    await_output(
        &cluster,
        &to,
        "MUSTER volume promote --dry-run shop_data",
        "still reaches the witness",
    );
    await_output(&cluster, &to, &format!("{SET} none"), "cannot change the witness");

    cluster.docker_exec(&from, "db", "touch /data/late");
    cluster.control(&["stop", &from, "nas", "STOP"]);
    wait_for("the other host takes over", LONG_TIMEOUT, || runs(&to));
    assert!(!runs(&from));
    cluster.control(&["stop", &from, "nas", "CONT"]);
    holds_for(OBSERVATION_PERIOD / 2, || assert!(runs(&to) && !runs(&from)));
    cluster.control(&["rejoin", &from, &to]);
    await_output(&cluster, &from, "docker volume ls", "shop_data.old-");
    run(&cluster, &folder, &format!("{SET} none"));
}

#[test]
fn bucket_with_conditional_writes_decides_a_takeover() {
    let Some((minio, rclone)) = fetch(MINIO).zip(fetch(RCLONE)) else { return };
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let (folder, address) = (cluster.up("h1", "shop", STORE, &[]), cluster.address("outside"));
    let prepare = format!(
        "mkdir -p minio/bucket rclone/bucket certs && openssl req -x509 -newkey rsa:2048 -nodes -subj \
         /CN=s3 -addext subjectAltName=IP:{address} -addext basicConstraints=CA:FALSE -keyout \
         certs/private.key -out certs/public.crt && printf \
         'AWS_ACCESS_KEY_ID=muster\nAWS_SECRET_ACCESS_KEY={SECRET}\n' >keys && sed s/-it/-us/ keys >wrong"
    );
    run(&cluster, &folder, &prepare);
    let minio = format!(
        "MINIO_ROOT_USER=muster MINIO_ROOT_PASSWORD={SECRET} MINIO_BROWSER=off MINIO_UPDATE=off exec {} \
         server minio --certs-dir certs --address {address}:9000",
        minio.trim_end_matches("-server")
    );
    let rclone =
        format!("exec {rclone} serve s3 rclone --addr {address}:9001 --auth-key muster,{SECRET}");
    cluster.spawn_in("outside", "minio", &folder, &["sh", "-c", &minio]);
    cluster.spawn_in("outside", "rclone", &folder, &["sh", "-c", &rclone]);
    await_output(&cluster, "outside", "ss -Hltn", ":9001");
    await_output(
        &cluster,
        "outside",
        &format!("curl -sk https://{address}:9000/bucket"),
        "AccessDenied",
    );

    let set = |options: &str| cluster.shell("h1", &folder, &format!("{SET} {options}"));
    let (bucket, ca) = (format!("s3:https://{address}:9000/bucket"), "--cacert certs/public.crt");
    set(&format!("s3:http://{address}:9001/bucket --env-file keys"))
        .assert_exit(1, "ignores conditional writes");
    set(&format!("s3:https://muster:{SECRET}@{address}:9000/bucket"))
        .assert_exit(1, "must not contain credentials");
    set(&format!("{bucket} --env-file keys")).assert_exit(1, "certificate");
    set(&format!("{bucket} {ca} --env-file wrong")).assert_exit(1, "SignatureDoesNotMatch");
    set(&format!("{bucket}2 {ca} --env-file keys")).assert_exit(1, "NoSuchBucket");
    set(&format!("{bucket} {ca} --env-file keys")).success();
    let shown = set(&format!("{bucket} --json")).success()
        + &run(&cluster, &folder, "MUSTER access audit --json");
    assert!(shown.contains(&bucket) && !shown.contains(SECRET), "{shown}");

    let [from, to] = cluster.host_and_other("db");
    cluster.docker_exec(&from, "db", "echo kept >/data/file");
    await_standby(&cluster, &from, &to);
    cluster.control(&["cut", &from]);
    wait_for("the other host takes over", LONG_TIMEOUT, || {
        !cluster.containers(&to, "db").is_empty()
    });
    assert!(cluster.containers(&from, "db").is_empty());
    assert_eq!(cluster.docker_exec(&to, "db", "cat /data/file"), "kept");
    assert!([from, to].iter().all(|host| !cluster.output_of(host, "agent").contains(SECRET)));
}
