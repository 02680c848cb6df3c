//! `muster git add` on real hosts, with builds and a repository behind an SSH server.

use std::fs;

use crate::support::{Cluster, LONG_TIMEOUT, wait_for};

/// Creates keys and a repository.
const PREPARE: &str = "set -e
    for key in server client other; do ssh-keygen -q -t ed25519 -N '' -f $key; done
    git init -q -b main shop";

/// An SSH server that accepts the key `client`.
const SSHD: &str = "set -e
    mount -t tmpfs tmpfs /run
    mkdir /run/sshd
    echo 'root:*:19000::::::' >shadow
    mount --bind shadow /etc/shadow
    exec /usr/sbin/sshd -D -e -f /dev/null -p 2222 -o HostKey=$PWD/server -o PidFile=none \
        -o AuthorizedKeysFile=$PWD/client.pub -o StrictModes=no -o UsePAM=no";

const SHOP: &str = "services:
  web:
    build: .
    command: sleep 1d
    stop_signal: SIGKILL
    volumes: [./mounted:/mounted:ro]
    deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname == h2]}}
";

#[test]
fn commits_are_built_and_deployed_even_after_a_power_cut() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.folder("git");
    let shell = |host: &str, line: &str| cluster.shell(host, &folder, line);
    shell("outside", PREPARE).success();
    let commit = |text: &str, step: &str| {
        let dockerfile = format!("FROM busybox:1\nRUN {step} >/built\n");
        for (name, text) in [("compose.yaml", SHOP), ("Dockerfile", &dockerfile), ("mounted", text)]
        {
            fs::write(folder.join("shop").join(name), text).expect("the folder is ours");
        }
        let line = "cd shop && git add -A && git -c user.name=T -c user.email=t@example.org commit -qm Change";
        shell("outside", line).success();
    };
    let content = || shell("h2", "MUSTER exec -T -p shop web cat /built /mounted").stdout;
    commit("one", "echo 1");
    cluster.spawn_in("outside", "sshd", &folder, &["unshare", "--mount", "sh", "-c", SSHD]);
    wait_for("the server", LONG_TIMEOUT, || {
        cluster.output_of("outside", "sshd").contains("listening")
    });

    let url = format!("ssh://root@{}:2222{}/shop", cluster.address("outside"), folder.display());
    let add = format!("MUSTER git add {url} --every 5s --ssh-key");
    let wrong_key = shell("h1", &format!("{add} other")).stderr;
    assert!(wrong_key.contains("Permission denied"), "{wrong_key}");
    let added = shell("h1", &format!("{add} client")).stderr;
    let fingerprint = shell("outside", "ssh-keygen -l -f server.pub | cut -d' ' -f2").success();
    assert!(added.contains(&fingerprint) && added.contains("is running commit"), "{added}");
    assert_eq!(content().trim(), "1\none");
    let line = format!("sed 's/^/* /' other.pub >hosts; {add} client --known-hosts hosts");
    let wrong_server = shell("h1", &line).stderr;
    assert!(wrong_server.contains("Host key verification failed"), "{wrong_server}");

    commit("two", "echo broken >&2; false");
    let failed = shell("h2", "MUSTER git sync shop").stderr;
    assert!(failed.contains("cannot build service `web`") && failed.contains("broken"), "{failed}");
    assert_eq!(content().trim(), "1\none");

    cluster.control(&["kill", "h1"]);
    commit("three", "echo 3");
    wait_for("the other host deploys", LONG_TIMEOUT, || content().trim() == "3\nthree");
}
