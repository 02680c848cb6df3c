//! `muster cp` on real hosts: from the container's host, another host and outside the cluster, with tar streams, large
//! files and error messages.

use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;

use crate::support::{Cluster, LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, wait_for};

const HOSTS: [&str; 2] = ["h1", "h2"];

const FILE: &str = "services:
  page:
    image: debian:bookworm-slim
    command: sleep 100000
    stop_signal: SIGKILL
    volumes: [data:/data]
  closed:
    image: debian:bookworm-slim
    command: sleep 100000
    stop_signal: SIGKILL
    read_only: true
  ended:
    image: debian:bookworm-slim
    command: sh -c 'echo left >/tmp/behind; exit 3'
    restart: \"no\"
  idle:
    image: debian:bookworm-slim
    deploy: { replicas: 0 }
volumes:
  data:
";

/// Size of the large file in bytes.
const LARGE_FILE_SIZE: usize = 64 << 20;

#[test]
fn cp_works_across_hosts() {
    let cluster = Cluster::with_images(2, &["debian:bookworm-slim"]);
    let folder = cluster.up("h1", "copies", FILE, &["--detach"]);
    let runs = |host: &str, service: &str| !cluster.containers(host, service).is_empty();
    wait_for("they run", LONG_TIMEOUT, || {
        ["page", "closed"].iter().all(|one| HOSTS.iter().any(|host| runs(host, one)))
    });
    let [there, here] = cluster.host_and_other("page");
    create_fixtures(&folder);
    for (n, host) in [&here, &there].into_iter().enumerate() {
        wait_for("it can be reached", SHORT_TIMEOUT, || {
            cluster.muster_in(host, &folder, &["exec", "page", "true"]).code == 0
        });
        check_folder_round_trip(&cluster, host, &folder, n);
        check_large_round_trip(&cluster, host, &folder, n);
        check_tar_streams(&cluster, host, &folder, n);
    }
    check_exited_container(&cluster, &here, &folder);
    check_errors(&cluster, &here, &folder);
    check_audit_log(&cluster, &here, &there);
    check_remote_operator(&cluster, &folder);
    check_interrupted_copy(&cluster, &here, &there, &folder);
}

fn bytes(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at ^ (at >> 11) ^ (at >> 19)) as u8).collect()
}

/// Creates `tree`, with files, links and permissions, and the large file `much`.
fn create_fixtures(folder: &Path) {
    let tree = folder.join("tree");
    let mode = |path: &Path, mode| {
        let mode = std::fs::Permissions::from_mode(mode);
        std::fs::set_permissions(path, mode).expect("the folder is ours");
    };
    for (path, permissions) in [("", 0o750), ("deep", 0o711), ("deep/empty", 0o700)] {
        std::fs::create_dir(tree.join(path)).expect("the folder is ours");
        mode(&tree.join(path), permissions);
    }
    let long = "n".repeat(150);
    for (path, permissions) in [("one", 0o640), ("deep/two", 0o755), (&*long, 0o604)] {
        std::fs::write(tree.join(path), bytes(100_001)).expect("the folder is ours");
        mode(&tree.join(path), permissions);
    }
    symlink("deep/two", tree.join("link")).expect("the folder is ours");
    symlink("/nowhere", tree.join("deep/lost")).expect("the folder is ours");
    std::fs::hard_link(tree.join("one"), tree.join("deep/same")).expect("the folder is ours");
    std::fs::write(folder.join("much"), bytes(LARGE_FILE_SIZE)).expect("the folder is ours");
}

/// Lists a folder recursively: type, permissions, and link target or content summary.
fn list_tree(folder: &Path) -> Vec<String> {
    let (mut shown, mut waiting) = (Vec::new(), vec![folder.to_owned()]);
    while let Some(path) = waiting.pop() {
        let found = std::fs::symlink_metadata(&path).expect("it is there");
        let name = path.strip_prefix(folder).expect("it is below").display().to_string();
        let (mode, at) = (found.mode() & 0o7777, found.mtime());
        if found.is_symlink() {
            let target = std::fs::read_link(&path).expect("it is a link");
            shown.push(format!("{name} -> {}", target.display()));
        } else if found.is_dir() {
            shown.push(format!("{name}/ {mode:o} {at}"));
            let inner = std::fs::read_dir(&path).expect("it is a folder");
            waiting.extend(inner.map(|result| result.expect("it can be read").path()));
        } else {
            let same = std::fs::read(&path).expect("it can be read") == bytes(100_001);
            shown.push(format!("{name} {mode:o} {at} {same}"));
        }
    }
    shown.sort();
    shown
}

fn check_folder_round_trip(cluster: &Cluster, host: &str, folder: &Path, n: usize) {
    let copy = |from: &str, to: &str| cluster.muster_in(host, folder, &["cp", from, to]);
    let to = format!("page:/srv/new-{n}");
    let output = copy("tree", &to);
    assert_eq!((output.code, output.stdout.as_str()), (0, ""), "{output:?}");
    assert!(output.stderr.starts_with("copied 6 files, "), "{output:?}");
    let script = format!(
        "cd /srv/new-{n} && stat -c '%u:%g %a' . one deep && readlink link deep/lost \
         && test one -ef deep/same && md5sum <deep/two"
    );
    let seen = cluster.muster_in(host, folder, &["exec", "page", "sh", "-c", &script]).success();
    let sum = cluster.shell(host, folder, "md5sum <tree/one").success();
    let expected = format!("0:0 750\n0:0 640\n0:0 711\ndeep/two\n/nowhere\n{sum}");
    assert_eq!(seen, expected);
    let back = format!("back-{n}");
    copy(&to, &back).success();
    assert_eq!(list_tree(&folder.join(&back)), list_tree(&folder.join("tree")));
    // Copy the folder into an existing one, then only its contents into a volume.
    copy("tree", &to).success();
    copy("tree/.", "page:/data").success();
    let script = format!("ls /srv/new-{n}/tree/deep && ls -A /data");
    let seen = cluster.muster_in(host, folder, &["exec", "page", "sh", "-c", &script]).success();
    assert!(seen.starts_with("empty\nlost\nsame\ntwo\ndeep\nlink\nn"), "{seen}");
    copy("page:/data/.", &back).success();
    assert_eq!(list_tree(&folder.join(&back)).len(), list_tree(&folder.join("tree")).len());
    // Ownership, in both directions.
    std::fs::write(folder.join("owned"), "x").expect("the folder is ours");
    std::os::unix::fs::chown(folder.join("owned"), Some(12), Some(34)).expect("this is root");
    cluster.muster_in(host, folder, &["cp", "-a", "owned", "page:/tmp/owned"]).success();
    let stat = ["exec", "page", "stat", "-c", "%u:%g", "/tmp/owned"];
    assert_eq!(cluster.muster_in(host, folder, &stat).success(), "12:34");
    for (option, expected) in [("--quiet", (0, 0)), ("--archive", (12, 34))] {
        cluster.muster_in(host, folder, &["cp", option, "page:/tmp/owned", "again"]).success();
        let found = std::fs::metadata(folder.join("again")).expect("it came");
        assert_eq!((found.uid(), found.gid()), expected);
    }
}

fn check_large_round_trip(cluster: &Cluster, host: &str, folder: &Path, n: usize) {
    let line = "MUSTER cp much page:/tmp && MUSTER cp page:/tmp/much came";
    cluster.shell(host, folder, line).success();
    let received = std::fs::read(folder.join("came")).expect("it came");
    assert!(
        received == bytes(LARGE_FILE_SIZE),
        "{n}: {} bytes of {LARGE_FILE_SIZE} came back",
        received.len()
    );
}

fn check_tar_streams(cluster: &Cluster, host: &str, folder: &Path, n: usize) {
    let line = format!(
        "mkdir -p streamed-{n} && tar -c tree | MUSTER cp - page:/var/tmp \
         && MUSTER cp page:/var/tmp/tree - | tar -x -C streamed-{n}"
    );
    cluster.shell(host, folder, &line).success();
    let received = folder.join(format!("streamed-{n}/tree"));
    assert_eq!(list_tree(&received), list_tree(&folder.join("tree")));
    let json = cluster.muster_in(host, folder, &["cp", "--json", "page:/etc/hostname", "name"]);
    let said: serde_json::Value = json.json();
    assert_eq!((&said["replicas"][0]["index"], &said["files"]), (&1.into(), &1.into()));
    let name = std::fs::read_to_string(folder.join("name")).expect("it came");
    assert_eq!(name, "page-1\n");
}

fn check_exited_container(cluster: &Cluster, host: &str, folder: &Path) {
    wait_for("it has ended", LONG_TIMEOUT, || {
        cluster.muster_in(host, folder, &["cp", "ended:/tmp/behind", "behind"]).code == 0
    });
    assert_eq!(std::fs::read_to_string(folder.join("behind")).expect("it came"), "left\n");
    cluster.muster_in(host, folder, &["cp", "behind", "ended:/tmp/more"]).success();
    cluster.muster_in(host, folder, &["cp", "ended:/tmp/more", "more"]).success();
    assert_eq!(std::fs::read_to_string(folder.join("more")).expect("it came"), "left\n");
}

fn check_errors(cluster: &Cluster, host: &str, folder: &Path) {
    for (from, to, expected) in [
        ("nothing:/etc/hosts", ".", "no service `nothing`"),
        ("idle:/etc/hosts", ".", "no replica of `idle` has a container"),
        ("page:/etc/none", ".", "`/etc/none` does not exist in replica 1 of `page`"),
        ("page:/etc", "much", "which is not a folder"),
        ("much", "page:/none/", "folder `/none` does not exist"),
        ("much", "page:/no/where", "/no"),
        ("much", "closed:/srv/x", "read-only"),
    ] {
        let output = cluster.muster_in(host, folder, &["cp", from, to]);
        assert_eq!((output.code, output.stdout.as_str()), (1, ""), "{from} {to}: {output:?}");
        assert!(output.stderr.contains(expected), "{from} {to}: {output:?}");
    }
}

fn check_audit_log(cluster: &Cluster, local: &str, remote: &str) {
    for host in [local, remote] {
        let log = cluster.muster(host, &["access", "audit"]).success();
        assert!(log.contains("copy from copies page/1:/tmp/much"), "{log}");
        assert!(log.contains("copy to copies page/1:/srv"), "{log}");
    }
}

fn check_remote_operator(cluster: &Cluster, folder: &Path) {
    let operator = |line: &str| cluster.operator(folder, line);
    let token = cluster.muster("h1", &["access", "invite", "anna"]).success();
    operator(&format!("MUSTER context add lab {token}")).success();
    operator("MUSTER --context lab cp tree page:/srv/elsewhere").success();
    operator("MUSTER --context lab cp page:/srv/elsewhere elsewhere").success();
    assert_eq!(list_tree(&folder.join("elsewhere")), list_tree(&folder.join("tree")));
    operator("MUSTER --context lab cp page:/tmp/much elsewhere/much").success();
    let received = std::fs::read(folder.join("elsewhere/much")).expect("it came");
    assert!(
        received == bytes(LARGE_FILE_SIZE),
        "{} bytes of {LARGE_FILE_SIZE} came",
        received.len()
    );
    let token = cluster.muster("h1", &["access", "invite", "ben", "--role", "viewer"]).success();
    operator(&format!("MUSTER context add looks {token}")).success();
    let refused = operator("MUSTER --context looks cp page:/etc/hosts hosts");
    refused.assert_exit(1, "which may not change anything");
}

fn check_interrupted_copy(cluster: &Cluster, local: &str, remote: &str, folder: &Path) {
    // An archive that stops in the middle, on a pipe that stays open.
    let line = format!(
        "tar -cf half.tar much; mkfifo half; exec 3<>half; head -c 1000000 half.tar >&3 & \
         exec {MUSTER} cp - page:/opt <&3"
    );
    cluster.spawn_in(local, "half", folder, &["sh", "-c", &line]);
    wait_for("it is on its way", SHORT_TIMEOUT, || {
        cluster.muster(local, &["access", "audit"]).success().contains("copy to copies page/1:/opt")
    });
    cluster.control(&["kill", remote]);
    wait_for("it is over", LONG_TIMEOUT, || !cluster.is_running(local, "half"));
    let output = cluster.output_of(local, "half");
    assert!(output.contains("error: the copy was interrupted and may be incomplete: "), "{output}");
}
