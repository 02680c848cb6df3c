//! A backup has all data of an app from one moment, and fails if it lacks any.

use super::*;
use crate::support::{SHORT_TIMEOUT, assert_paused_together, now, start_times, wait_for};

/// `store` writes each number, and waits until `mirror` on the other host has written it too. So at any moment, it is
/// at most one number ahead.
const MIRRORED: &str = r#"services:
  store:
    image: busybox:1
    command:
      - sh
      - -c
      - |
        while n=$$((n + 1)); do
          echo $$n >>/data/log
          until wget -qO- http://mirror/cgi-bin/write?$$n; do sleep 0.1; done
          sleep 0.02
        done
    stop_signal: SIGKILL
    volumes: ['first:/data', 'cache:/cache', '/srv/uploads:/uploads', '/srv/scratch:/scratch']
    deploy: { placement: { constraints: [node.hostname == h1] } }
  mirror:
    image: busybox:1
    command:
      - sh
      - -c
      - |
        mkdir -p /www/cgi-bin && cd /www/cgi-bin
        printf '#!/bin/sh\necho $$QUERY_STRING >>/data/log; echo\n' >write && chmod +x write
        exec httpd -f -h /www
    stop_signal: SIGKILL
    volumes: ['second:/data']
    deploy: { placement: { constraints: [node.hostname == h2] } }
volumes:
  first:
  second:
  cache: { x-backup: false }
"#;

const NOTES: &str = "services:
  store:
    image: busybox:1
    command: sh -c 'echo one >>/data/log; echo two >>/db/log; exec sleep 1d'
    stop_signal: SIGKILL
    volumes: ['./data:/data', 'db:/db']
volumes: { db: }
";

/// Takes an app from nothing to standby copies and a backup. On the way, each command says where its data is, and what a
/// power cut would cost. Leaves the repository behind, and nothing else.
fn protect_first_app(cluster: &Cluster) {
    let run = |line: &str, texts: &[&str]| {
        assert_prints(cluster, &format!("cd notes && MUSTER {line}"), 0, texts);
    };
    let assert_rows = |pattern: &str| {
        let rows = ["./data", "db"]
            .map(|name| format!("grep -E '^notes +{name} +h1 +[0-9.]+k?B +{pattern}$' list"));
        let line = format!(
            "MUSTER volume ls >list; cat list && {} && ! grep OTHER list",
            rows.join(" && ")
        );
        sh(cluster, &line).success();
    };
    let source = cluster.compose("notes", NOTES);
    sh(cluster, &format!("mkdir notes && cp {}/compose.yaml notes", source.display())).success();
    run(
        "up",
        &[
            "`./data` is on host `h1`, at `/srv/notes/data`",
            "`db` is on host `h1`, in the Docker volume `notes_db`",
            "if `h1` loses power, `notes` waits until it is back; a dead disk loses all data on it",
        ],
    );
    assert_rows("none +none");
    run("volume protect -y", &["`muster volume failover h1` instead loses up to the last 5m"]);
    create_repository(cluster, "");
    run("backup run", &["./data"]);
    assert_rows("h2, .* old +.* ago");
    for name in ["db", "./data"] {
        let preview = format!("MUSTER volume mv --dry-run {name} h2");
        assert_prints(cluster, &preview, 0, &["`/srv/notes/data`", "`notes_db`", "would move"]);
    }
    run("volume protect -y --off && MUSTER down -v", &[]);
}

#[test]
fn backup_is_complete_and_from_one_moment_without_restarts() {
    let cluster = &Cluster::with_images(2, &IMAGES);
    protect_first_app(cluster);
    up(cluster, "shop", MIRRORED);
    let containers = || ["h1", "h2"].map(|host| start_times(cluster, host, &["store", "mirror"]));
    let before = containers();
    let number = |text: String| text.lines().last().map_or(0, |n| n.parse().expect("a number"));
    let await_writes_after = |n: u32| {
        wait_for("the app writes", SHORT_TIMEOUT, || {
            number(inside(cluster, "shop", "tail -n 1 /data/log")) > n + 5
        })
    };
    await_writes_after(0);

    assert_prints(
        cluster,
        "MUSTER backup run",
        3,
        &["volume exclude /srv/uploads", "/srv/scratch"],
    );
    assert_prints(cluster, "MUSTER backup ls", 0, &["volume exclude /srv/uploads"]);
    inside(cluster, "shop", "echo photo >/uploads/photo");
    let choose = "MUSTER volume include -y /srv/uploads && MUSTER volume exclude -y /srv/scratch";
    sh(cluster, choose).success();
    cluster.await_settled("h1", "shop");

    let start = now();
    let backup = back_up(cluster);
    assert_paused_together(cluster, &["h1", "h2"], "shop", &start);
    assert_eq!(containers(), before);
    let left_out = backup.hosts.iter().flat_map(|host| &host.left_out);
    let left_out: Vec<&str> = left_out.map(|one| one.data.as_str()).collect();
    assert_eq!(left_out, ["`/srv/scratch`", "volume `shop_cache`"]);

    let saved = |path: &str| sh(cluster, &format!("MUSTER restore shop --volume {path} -o -"));
    assert_eq!(saved("/srv/uploads/photo").success(), "photo");
    let [first, second] = ["first/log", "second/log"].map(|path| number(saved(path).success()));
    assert!(second > 0 && (second..=second + 1).contains(&first), "{first} and {second}");
    await_writes_after(first);
}
