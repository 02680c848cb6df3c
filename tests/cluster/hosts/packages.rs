//! The Debian package: installed, used and removed in a clean root.

use std::process::Command;

use crate::support::{Cluster, MUSTER};

const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/package/package.sh");
const IMAGE: &str = "debian:bookworm-slim";

#[test]
fn package_leaves_nothing_behind() {
    let cluster = Cluster::bare(1);
    cluster.load("h1", &[IMAGE]);
    let folder = cluster.folder("packages");
    let mut pack = Command::new(PACKAGE);
    pack.args(["pack", MUSTER, "amd64"]).env("OUT", &folder).env("COMPRESSION", "none");
    assert!(pack.status().expect("it is there").success(), "the package is built");
    // The image has no `nft`, which the package depends on.
    let script = "set -e
        find / -xdev | sort >/tmp/before
        dpkg --force-depends -i /packages/*.deb
        muster version
        grep -q 'ExecStart=/usr/bin/muster agent' /usr/lib/systemd/system/muster.service
        mkdir -p /var/lib/muster
        dpkg --purge muster
        find / -xdev | sort >/tmp/after
        diff /tmp/before /tmp/after | grep -v '/tmp/\\|/var/lib/dpkg\\|/var/log' | grep '^[<>]' && exit 1
        echo clean";
    let volume = format!("{}:/packages:ro", folder.display());
    let run = ["docker", "run", "--rm", "--network=none", "-v", &volume, IMAGE, "sh", "-c", script];
    let output = cluster.exec("h1", &run).success();
    assert!(output.contains("muster 0.") && output.ends_with("clean"), "{output}");
}
