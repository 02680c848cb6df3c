//! What viewers and members read on real hosts.

use crate::support::{Cluster, SHORT_TIMEOUT, wait_for};

/// Docker quotes the options of a volume that it cannot mount.
const FILE: &str = r#"services:
  web:
    image: busybox:1
    command: [sh, -c, "echo key $$(cat /run/secrets/key); sleep 100000"]
    stop_signal: SIGKILL
    secrets: [key]
  broken:
    image: busybox:1
    volumes: ["data:/data"]
volumes:
  data: {driver_opts: {type: tmpfs, device: tmpfs, o: "size=1m,token=private-option"}}
secrets: {key: {file: key}}
"#;

#[test]
fn viewer_reads_no_credentials_in_logs_or_errors_of_docker() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.compose("shop", FILE);
    std::fs::write(folder.join("key"), "private-file\n").expect("the folder is ours");
    cluster.shell("h1", &folder, "MUSTER up -d").success();
    let token = cluster.muster("h2", &["access", "invite", "ben", "--role", "viewer"]).success();
    cluster.operator(&folder, &format!("MUSTER context add lab {token}")).success();
    let ben = |line: &str| {
        let ended = cluster.operator(&folder, &format!("MUSTER --context lab {line}"));
        assert!(!format!("{ended:?}").contains("private-"), "{ended:?}");
        ended.stdout
    };
    wait_for("the error", SHORT_TIMEOUT, || ben("ps -a --json").contains("size=1m,(secret)"));
    wait_for("the output", SHORT_TIMEOUT, || ben("logs web").contains("key (secret)"));
    assert!(ben("events --json").contains("broken"));
    let setting = cluster.muster("h2", &["access", "viewers"]).success();
    assert!(
        setting.contains("only see the names"),
        "a host that joins gets the setting: {setting}"
    );
}
