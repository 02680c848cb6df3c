//! Files of the project folder reach every host that runs a service.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

const FILE: &str = "services:
  site:
    image: busybox:1
    command: [/start.sh]
    user: '1000'
    stop_signal: SIGKILL
    ports: ['8091:8080']
    volumes: ['./start.sh:/start.sh:ro', './www:/www:ro']
    deploy: { replicas: 2, placement: { max_replicas_per_node: 1 } }
";
const START: &str = "#!/bin/sh\nexec httpd -f -p 8080 -h /www\n";
/// Each lab host has its own folder at this path. Most other folders are shared.
const HOST_LOCAL_DIR: &str = "/var/lib/muster/site";

/// Writes the project to a folder.
fn write(folder: &Path, page: &str) {
    let at = |name: &str| folder.join(name);
    std::fs::create_dir_all(at("www")).expect("the folder is ours");
    for (name, text) in [("compose.yaml", FILE), ("start.sh", START), ("www/index.html", page)] {
        std::fs::write(at(name), text).expect("the folder is ours");
    }
    let mode = Permissions::from_mode(0o755);
    std::fs::set_permissions(at("start.sh"), mode).expect("the file is ours");
}

fn expect_page(cluster: &Cluster, text: &str) {
    wait_for(&format!("all replicas serve `{text}`"), LONG_TIMEOUT, || {
        ["h1", "h2"].iter().all(|host| {
            let [container] = &cluster.containers(host, "site")[..] else { return false };
            let read = ["docker", "exec", container, "cat", "/www/index.html"];
            cluster.exec(host, &read).stdout.trim() == text
                && cluster.page(host, 8091).is_some_and(|page| page.trim() == text)
        })
    });
}

#[test]
fn project_files_reach_every_host() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.folder("site");
    let in_own_folder = |line: &str| {
        let line = format!("mkdir -p {HOST_LOCAL_DIR} && cd {HOST_LOCAL_DIR} && {line}");
        cluster.shell("h1", Path::new("/"), &line)
    };
    let copy = format!("cp -a {}/. .", folder.display());
    write(&folder, "first");
    in_own_folder(&copy).success();
    in_own_folder("MUSTER up").success();
    expect_page(&cluster, "first");
    let container = &cluster.containers("h2", "site")[0];
    let change = cluster.exec("h2", &["docker", "exec", container, "touch", "/www/index.html"]);
    assert!(change.stderr.contains("Read-only file system"), "{change:?}");

    write(&folder, "second");
    in_own_folder(&copy).success();
    let plan = in_own_folder("MUSTER plan");
    assert_eq!(plan.code, 2, "a changed file is a change: {plan:?}");
    in_own_folder("MUSTER up").success();
    expect_page(&cluster, "second");
    in_own_folder("MUSTER rollback").success();
    expect_page(&cluster, "first");

    cluster.control(&["kill", "h2"]);
    cluster.boot("h2");
    expect_page(&cluster, "first");
    in_own_folder("MUSTER down").success();
    let left = "find /run/muster/secrets /var/lib/muster/programs -type f";
    wait_for("no files are left", SHORT_TIMEOUT, || {
        ["h1", "h2"].iter().all(|host| cluster.shell(host, Path::new("/"), left).stdout.is_empty())
    });
    check_remote_up(&cluster, &folder);
}

/// Runs the project from a machine that is not a host.
fn check_remote_up(cluster: &Cluster, folder: &Path) {
    write(folder, "third");
    let token = cluster.muster("h1", &["access", "invite", "anna"]).success();
    let operator = |line: &str| cluster.operator(folder, line);
    operator(&format!("MUSTER context add lab {}", token.trim())).success();
    operator("MUSTER --context lab up").success();
    expect_page(cluster, "third");
    check_remote_data(cluster, folder);
}

/// A service that writes to a folder of the project.
const NOTES: &str = "services:
  notes:
    image: busybox:1
    command: [sleep, '3600']
    stop_signal: SIGKILL
    volumes: ['./data:/data', './new:/new']
";

fn check_remote_data(cluster: &Cluster, folder: &Path) {
    let folder = folder.join("notes");
    std::fs::create_dir_all(folder.join("data/deep")).expect("the folder is ours");
    let write = |name: &str, text: &str| {
        std::fs::write(folder.join(name), text).expect("the folder is ours");
    };
    write("compose.yaml", NOTES);
    write("data/deep/note", "first");
    // The context is in the home directory of the other project.
    let home = folder.parent().expect("it is in the project").join("home");
    let operator = |line: &str| {
        let line = format!("export HOME={}; {line}", home.display());
        cluster.shell("outside", &folder, &line)
    };
    let plan = operator("MUSTER --context lab plan");
    assert!(plan.stderr.contains("is copied once"), "{plan:?}");
    operator("MUSTER --context lab up").success();
    let inside = |line: &str| {
        operator(&format!("MUSTER --context lab exec -T notes sh -c '{line}'")).success()
    };
    assert_eq!(inside("cat /data/deep/note; ls /new"), "first");
    inside("echo changed >/data/deep/note; touch /new/file");
    write("data/deep/note", "second");
    let again = operator("MUSTER --context lab up --force-recreate");
    assert!(again.stderr.contains("is not copied again"), "{again:?}");
    assert_eq!(inside("cat /data/deep/note; ls /new"), "changed\nfile");
}
