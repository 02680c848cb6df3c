//! `muster apply`: a folder of apps on real hosts.

use std::fs;

use muster::api::AppSummary;

use crate::support::{Cluster, LONG_TIMEOUT, MUSTER, wait_for};

const PROXY: &str = "services:
  proxy: { image: busybox:1, command: sleep 1h, stop_signal: SIGKILL }
networks:
  default: { name: web }
";
const PHOTOS: &str = "services:
  photos:
    image: busybox:1
    command: sh -c \"nslookup proxy && sleep 1h\"
    stop_signal: SIGKILL
networks:
  default: { name: web, external: true }
";

#[test]
fn apply_deploys_a_folder_and_prunes_missing_apps() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let stacks = cluster.folder("stacks");
    let write = |app: &str, text: &str| {
        fs::create_dir_all(stacks.join(app)).expect("the folder is ours");
        fs::write(stacks.join(app).join("compose.yaml"), text).expect("the folder is ours");
    };
    let apply = |options: &str| {
        cluster.shell("h1", &stacks, &format!("COMPOSE_FILE=none.yaml MUSTER apply . {options}"))
    };
    let running = || {
        let apps: Vec<AppSummary> = cluster.muster("h1", &["ls", "--json"]).json();
        let running = apps.into_iter().filter(|app| app.ready > 0);
        running.map(|app| app.app.to_string()).collect::<Vec<_>>()
    };
    write("photos", PHOTOS);
    write("proxy", PROXY);
    write("broken", "services: [");
    apply("--dry-run");
    assert!(running().is_empty(), "nothing was changed");

    let first = apply("--prune");
    assert_eq!(first.code, 1, "one file is broken: {}", first.stderr);
    assert!(first.stderr.contains("/stacks/broken`:"), "{}", first.stderr);
    assert_eq!(running(), ["photos", "proxy"], "{}", first.stderr);

    cluster.muster_in("h1", &stacks.join("photos"), &["-p", "by-hand", "up"]).success();
    for app in ["broken", "photos"] {
        fs::remove_dir_all(stacks.join(app)).expect("the folder is ours");
    }
    let again = apply("--prune");
    assert!(again.stderr.contains("1 removed, 1 unchanged, 0 failed"), "{}", again.stderr);
    assert_eq!(running(), ["by-hand", "proxy"], "only what it has started is removed");

    cluster.spawn_in("h1", "watch", &stacks, &[MUSTER, "apply", ".", "--watch"]);
    wait_for("it watches", LONG_TIMEOUT, || cluster.output_of("h1", "watch").contains("watching"));
    write("photos", PHOTOS);
    wait_for("the new app runs", LONG_TIMEOUT, || running() == ["by-hand", "photos", "proxy"]);
}
