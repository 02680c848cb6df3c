//! Copies files that are easy to miss or expensive to copy: to a standby copy, in a move, and from a laptop.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use rustix::fs::{XattrFlags, setxattr};

use crate::support::{Cluster, LONG_TIMEOUT, wait_for};

const FILES: &str = "services:
  files:
    image: busybox:1
    command: sleep 1d
    stop_signal: SIGKILL
    volumes: ['data:/data']
volumes:
  data:
    x-standby: {every: 10s}
";

/// Sets `p` to half of a path of more than 4096 bytes, and enters the volume.
const PRELUDE: &str =
    "set -e; d=$(printf %0200d 0); p=$d; for n in $(seq 10); do p=$p/$d; done; cd /data";

/// Creates a long path, a sparse file, and two files with the same size and time.
const CREATE: &str = "mkdir -p a/$p b/$p; echo deep >b/$p/file; mv b a/$p
    truncate -s 200G disk; echo end >>disk
    mkdir new next; echo 1.2.3 >new/version; echo 1.2.4 >next/version
    touch -d '1985-10-26 08:15:00' */version; mv new current";

#[test]
fn standby_and_move_copy_long_paths_sparse_and_replaced_files() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    cluster.up("h1", "shop", FILES, &[]);
    let [first, second] = cluster.host_and_other("files");
    let run =
        |host: &str, line: &str| cluster.docker_exec(host, "files", &format!("{PRELUDE}; {line}"));
    let await_version = |version: &str| {
        let path = "/var/lib/docker/volumes/shop_data.standby/_data/shop_data/current/version";
        let found = || cluster.exec(&second, &["cat", path]).stdout;
        wait_for("the version in the standby copy", LONG_TIMEOUT, || found().trim() == version);
    };
    run(&first, CREATE);
    await_version("1.2.3");
    run(&first, "rm -r current; mv next current");
    await_version("1.2.4");

    cluster.muster("h1", &["volume", "mv", "shop_data", &second]).success();
    wait_for("the service has moved", LONG_TIMEOUT, || {
        cluster.spread(&[&second], "files").len() == 1
    });
    let check = "mv a/$p/b .; cat b/$p/file current/version; tail -c 4 disk; stat -c %s disk
        [ $(stat -c %b disk) -lt 1000 ]";
    assert_eq!(run(&second, check).trim(), "deep\n1.2.4\nend\n214748364804");
}

#[test]
fn upload_keeps_files_sparse_and_warns_about_attributes() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let service = FILES.split("\nvolumes:").next().expect("there is a first part");
    let folder = cluster.compose("shop", &service.replace("'data:", "'./data:"));
    fs::create_dir(folder.join("data")).unwrap();
    let disk = folder.join("data/disk");
    File::create(&disk).unwrap().write_all_at(b"end", 20_000_000_000).unwrap();
    setxattr(&disk, "user.key", b"value", XattrFlags::empty()).unwrap();
    let token = cluster.muster("h1", &["access", "invite", "anna"]).success();
    let laptop = |line: &str| cluster.operator(&folder, line);
    laptop(&format!("MUSTER context add lab {}", token.trim())).success();
    for command in ["plan", "up"] {
        let output = laptop(&format!("MUSTER --context lab {command}"));
        assert!(output.stderr.contains("data/disk` are not copied"), "{output:?}");
    }
    let check = "cd /data; tail -c 3 disk; stat -c %s disk; [ $(stat -c %b disk) -lt 1000 ]";
    let found = laptop(&format!("MUSTER --context lab exec -T files sh -c '{check}'")).success();
    assert_eq!(found.trim(), "end20000000003");
}
