//! The files of a release: its packages and `install.sh`, used as a user does.

use std::path::Path;
use std::process::Command;

use crate::support::{Cluster, MUSTER, SHORT_TIMEOUT, wait_for};

const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/package/package.sh");
const IMAGE: &str = "debian:bookworm-slim";
/// Where [`serve`] publishes a folder.
pub(super) const RELEASE_URL: &str = "http://127.0.0.1:8600";

/// Serves a folder on the loopback interface of the machine outside the cluster.
pub(super) fn serve(cluster: &Cluster, folder: &Path) {
    let server = ["python3", "-m", "http.server", "--bind", "127.0.0.1", "8600"];
    cluster.spawn_in("outside", "release", folder, &server);
    wait_for("the release is served", SHORT_TIMEOUT, || {
        cluster.exec("outside", &["curl", "-fs", RELEASE_URL]).code == 0
    });
}

#[test]
fn release_installs_with_its_script_and_its_packages() {
    let cluster = Cluster::bare(1);
    let folder = cluster.folder("packages");
    // A script stands in for the client for macOS.
    let prebuilt = format!("strip -o linux-x86_64 {MUSTER} && echo 'echo macOS' >macos-aarch64");
    cluster.shell("outside", &folder, &prebuilt).success();
    let mut build = Command::new(PACKAGE);
    build.args(["release", "linux-x86_64", "macos-aarch64"]);
    build.env("OUT", &folder).env("PREBUILT", &folder);
    build.env("COMPRESSION", "none").env("RELEASE_URL", RELEASE_URL);
    assert!(build.status().expect("it is there").success(), "the release is built");
    let release = folder.join("release");
    let run = |line: &str| cluster.shell("outside", &release, line).success();

    assert_eq!(run("sha256sum --check SHA256SUMS | grep -c OK"), run("ls | grep -vc SHA256SUMS"));
    let sbom = run("cat *linux-x86_64.cdx.json");
    assert!(sbom.contains("pkg:cargo/rustls@") && sbom.contains("pkg:npm/preact@"), "{sbom}");
    assert!(!sbom.contains("proptest"), "it lists only what the binary contains");
    let rpm = format!("rpm --root {}/root --nodeps --noscripts", folder.display());
    run(&format!("{rpm} -i *.rpm && cmp ../root/usr/bin/muster ../linux-x86_64"));
    assert_eq!(run(&format!("{rpm} -e muster && find ../root -name '*muster*'")), "");
    check_deb_leaves_nothing_behind(&cluster, &release);
    serve(&cluster, &release);
    check_install_script(&cluster, &folder);
}

fn check_install_script(cluster: &Cluster, folder: &Path) {
    // Not `Cluster::shell`, which would replace `MUSTER` in the names of the variables.
    let folder = folder.to_str().expect("the path is text");
    let run = |line: &str| cluster.exec("outside", &["env", "-C", folder, "sh", "-c", line]);
    let install = |variables: &str| {
        run(&format!(
            "curl -fs {RELEASE_URL}/install.sh | MUSTER_INSTALL_DIR='my bin' {variables} sh"
        ))
    };
    let install_on = |system: &str| {
        run(&format!("echo 'echo {system}' | install -D /dev/stdin fake/uname")).success();
        install("PATH=fake:$PATH")
    };
    install_on("Darwin arm64").success();
    assert_eq!(run("'my bin/muster'").success(), "macOS");
    install("").success();

    install_on("Linux armv7l").assert_exit(1, "no binary for linux-armv7l");
    install(&format!("MUSTER_RELEASE={RELEASE_URL}/missing")).assert_exit(1, "cannot get");
    run("truncate --size +1 release/*-linux-x86_64").success();
    install("").assert_exit(1, "does not match its checksum");
    assert_eq!(run("cmp 'my bin/muster' linux-x86_64 && ls -A 'my bin'").success(), "muster");
}

fn check_deb_leaves_nothing_behind(cluster: &Cluster, folder: &Path) {
    cluster.load("h1", &[IMAGE]);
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
