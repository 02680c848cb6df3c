//! Data on a file server: one writer at a time, and none while the share is not mounted.

use std::path::Path;
use std::time::Duration;

use crate::support::{Cluster, LONG_TIMEOUT, holds_for, wait_for};

const SHARE: &str = "/var/lib/muster/nas";

/// A service that notes when it starts and stops. It takes a moment to stop, as a database does.
const WRITER: &str = "services:
  writer:
    image: busybox:1
    command:
      - sh
      - -c
      - trap 'sleep 7; echo stop >>/data/log; exit' TERM; echo start >>/data/log; sleep 100000 & wait
    volumes: ['/var/lib/muster/nas:/data']
";

const PHOTOS: &str = "services:
  photos:
    image: busybox:1
    command: sh -c \"echo TAG >>/media/starts; exec sleep 100000\"
    volumes: ['/var/lib/muster/nas/media:/media']
    stop_signal: SIGKILL
";

fn mount(cluster: &Cluster, host: &str, server: &Path) {
    // The lab's kernel may lack NFS, but FUSE can report any file system type.
    let line = format!("mkdir -p {SHARE} && bindfs -o subtype=sshfs {} {SHARE}", server.display());
    cluster.exec(host, &["sh", "-c", &line]).success();
}

fn await_reason(cluster: &Cluster, host: &str, app: &str, message: &str) {
    wait_for(&format!("`ps` says: {message}"), LONG_TIMEOUT, || {
        let replicas = cluster.ps(host, app).map(|app| app.replicas).unwrap_or_default();
        replicas
            .iter()
            .any(|replica| replica.reason.as_ref().is_some_and(|reason| reason.contains(message)))
    });
}

#[track_caller]
fn await_text(file: &Path, expected: &str) {
    let read = || std::fs::read_to_string(file).unwrap_or_default();
    wait_for(expected, LONG_TIMEOUT, || read().lines().count() >= expected.lines().count());
    assert_eq!(read(), expected);
}

#[test]
fn single_writer_never_runs_on_two_hosts() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let server = cluster.folder("server");
    let log = server.join("log");
    mount(&cluster, "h1", &server);
    mount(&cluster, "h2", &server);
    cluster.up("h1", "notes", WRITER, &[]);
    let [first, second] = cluster.host_and_other("writer");
    cluster
        .muster(&second, &["host", "forget", "--yes", "--force", &first])
        .assert_exit(1, "is still writing");

    cluster.control(&["stop", &first, "agent", "STOP"]);
    await_reason(&cluster, &second, "notes", "but its agent is not responding");
    cluster
        .muster(&second, &["host", "forget", "--yes", &first])
        .assert_exit(1, "may still be writing");
    assert_eq!(cluster.ps(&second, "notes").expect("it exists").replicas[0].host, first);
    cluster.control(&["stop", &first, "agent", "CONT"]);
    cluster.await_alive(&second, 2);

    cluster.muster(&second, &["host", "drain", &first]).success();
    await_text(&log, "start\nstop\nstart\n");
    cluster.muster(&second, &["host", "activate", &first]).success();

    cluster.control(&["kill", &second]);
    await_reason(&cluster, &first, "notes", &format!("`muster host forget --force {second}`"));
    cluster.muster(&first, &["host", "forget", "--yes", "--force", &second]).success();
    await_text(&log, "start\nstop\nstart\nstart\n");
}

#[test]
fn service_waits_for_its_share_to_be_mounted() {
    const WAITS: &str = "waiting for the file server with `/var/lib/muster/nas/media`";
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let server = cluster.folder("server");
    let starts = server.join("media/starts");
    let muster = |tag: &str, arguments: &[&str]| {
        let folder = cluster.compose("photos", &PHOTOS.replace("TAG", tag));
        cluster.muster_in("h1", &folder, arguments)
    };
    let shell = |line: &str| cluster.exec("h1", &["sh", "-c", line]).success();
    let waits = || {
        await_reason(&cluster, "h1", "photos", WAITS);
        holds_for(Duration::from_secs(1), || assert_eq!(shell(&format!("ls {SHARE}")), ""));
    };
    mount(&cluster, "h1", &server);
    muster("one", &["up"]).success();

    // The container exists.
    cluster.control(&["kill", "h1"]);
    cluster.boot("h1");
    waits();
    mount(&cluster, "h1", &server);
    await_text(&starts, "one\none\n");

    shell(&format!("umount -l {SHARE}"));
    muster("one", &["restart", "--detach"]).success();
    waits();
    muster("two", &["up", "--detach"]).success();
    waits();
    muster("two", &["rollback", "--detach"]).success();
    waits();
    muster("two", &["down"]).success();
    muster("three", &["up", "--detach"]).success();
    waits();
    mount(&cluster, "h1", &server);
    await_text(&starts, "one\none\nthree\n");

    // The files move to the local disk on purpose.
    muster("three", &["down"]).success();
    shell(&format!("umount -l {SHARE} && cp -a {}/media {SHARE}/", server.display()));
    muster("four", &["up"]).success();
    assert_eq!(shell(&format!("cat {SHARE}/media/starts")).trim(), "one\none\nthree\nfour");
}
