//! Backups to real SFTP, S3 and REST servers outside the cluster. Each test recovers a volume whose host is lost, and
//! checks the error messages.

use std::path::{Path, PathBuf};

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, fetch, wait_for};
use crate::volumes::snapshots::{RESTIC, run, weaken_key};

/// Provides `rclone serve s3`, which the distribution's version lacks.
const RCLONE: &str = "rclone=1.73.3";
const FILE: &str = "services:
  store:
    image: busybox:1
    command: [sleep, '1000000']
    stop_signal: SIGKILL
    volumes: ['data:/data']
volumes:
  data:
";
/// Options of each new repository.
const INIT_OPTIONS: &str = "--password-file pass --no-schedule --keep-last 1";

/// Starts the app on a cluster of two hosts.
fn setup() -> (Cluster, PathBuf) {
    let cluster = Cluster::with_images(2, &["busybox:1", RESTIC]);
    let folder = cluster.compose("shop", FILE);
    run(&cluster, &folder, "echo 'a b c' >pass && echo other >wrong && MUSTER up");
    (cluster, folder)
}

/// Runs a command that must fail with this message.
#[track_caller]
fn assert_fails(cluster: &Cluster, folder: &Path, line: &str, message: &str) {
    let output = cluster.shell("h1", folder, line);
    assert!(output.code != 0 && output.stderr.contains(message), "{line}: {output:?}");
}

/// Backs up a volume, changes it, and restores it on another host after it was deleted.
#[track_caller]
fn check_backup_and_restore(cluster: &Cluster, folder: &Path) {
    let muster = |line: &str| run(cluster, folder, &format!("MUSTER {line}"));
    let in_volume = |line: &str| muster(&format!("exec -T store sh -c 'cd /data; {line}'"));
    in_volume("head -c 3000000 /dev/urandom >bytes; echo one >file; chown 12:34 file");
    muster("backup run");
    let first = muster("backup ls -q");
    in_volume("echo two >file; mkdir -p new; ln -sf ../file new/link");
    let content = in_volume("md5sum bytes file new/link; stat -c %u:%g file");
    muster("backup run");
    let second = muster("backup ls -q");
    assert!(second.lines().count() == 1 && second != first, "the newest alone: {second}");
    muster("backup check");

    let lost = cluster.host_of("store");
    muster("down -v");
    muster(&format!("host drain {lost}"));
    muster("up");
    assert_ne!(cluster.host_of("store"), lost);
    assert_eq!(in_volume("ls"), "");
    muster("restore -y");
    cluster.await_settled("h1", "shop");
    assert_eq!(in_volume("md5sum bytes file new/link; stat -c %u:%g file"), content);
    muster(&format!("host activate {lost}"));
}

/// Waits until a server outside the cluster listens on a port.
fn await_port(cluster: &Cluster, port: u16) {
    let probe = format!("ss -Hltn 'sport = :{port}' | grep -q .");
    wait_for("the server listens", SHORT_TIMEOUT, || {
        cluster.exec("outside", &["sh", "-c", &probe]).code == 0
    });
}

/// An SSH server with disk space for one backup. It stores nothing in the machine's folders.
const SSHD: &str = "set -e
    mount -t tmpfs tmpfs /run
    mkdir /run/sshd disk
    mount -t tmpfs -o size=16m tmpfs disk
    echo 'root:*:19000::::::' >shadow
    mount --bind shadow /etc/shadow
    echo /proc/$$/root >server.root
    exec /usr/sbin/sshd -D -e -f /dev/null -p 2222 -o HostKey=$PWD/server -o PidFile=none \
      -o AuthorizedKeysFile=$PWD/key.pub -o StrictModes=no -o UsePAM=no \
      -o 'Subsystem=sftp internal-sftp'";

#[test]
fn backups_work_over_sftp() {
    let (cluster, folder) = setup();
    let keys = "for key in server key other; do ssh-keygen -q -t ed25519 -N '' -f $key; done";
    run(&cluster, &folder, keys);
    cluster.spawn_in("outside", "sshd", &folder, &["unshare", "--mount", "sh", "-c", SSHD]);
    await_port(&cluster, 2222);
    let address = cluster.address("outside");
    let set = format!("MUSTER backup set sftp://root@{address}:2222/$PWD/disk/repository");
    let fails = |line: &str, message: &str| assert_fails(&cluster, &folder, line, message);
    fails(&format!("{set} {INIT_OPTIONS}"), "the repository server denied access");
    fails(&format!("{set} {INIT_OPTIONS} --ssh-key other"), "the repository server denied access");
    run(&cluster, &folder, &format!("{set} {INIT_OPTIONS} --ssh-key key"));
    weaken_key(&cluster, &folder, "$(cat server.root)$PWD/disk/repository");
    check_backup_and_restore(&cluster, &folder);

    fails(&format!("{set} --password-file wrong"), "wrong password for the repository");
    run(&cluster, &folder, &format!("echo \"[{address}]:2222 $(cat other.pub)\" >known"));
    fails(&format!("{set} --known-hosts known"), "has an unexpected SSH host key");
    run(&cluster, &folder, &format!("ssh-keyscan -p 2222 {address} >known 2>/dev/null"));
    run(&cluster, &folder, &format!("{set} --known-hosts known"));

    let write = "MUSTER exec -T store sh -c 'head -c 30000000 /dev/urandom >/data/much'";
    run(&cluster, &folder, write);
    fails("MUSTER backup run", "the repository's disk is full");
    run(&cluster, &folder, "MUSTER exec -T store rm /data/much && MUSTER backup run");
    cluster.control(&["stop", "outside", "sshd"]);
    fails("MUSTER backup run", "cannot reach the repository server");
    fails("MUSTER restore -y", "cannot reach the repository server");
    wait_for("the service still runs", LONG_TIMEOUT, || {
        !cluster.containers(&cluster.host_of("store"), "store").is_empty()
    });
}

#[test]
fn backups_work_over_s3_and_rest() {
    let Some(rclone) = fetch(RCLONE) else { return };
    let (cluster, folder) = setup();
    let address = cluster.address("outside");
    // Certificates for the server and the client.
    let make = |name: &str| {
        let line = format!(
            "openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN={name} -addext \
             subjectAltName=IP:{address} -keyout {name}.key -out {name}.pem 2>/dev/null && cat \
             {name}.pem {name}.key >{name}.both"
        );
        run(&cluster, &folder, &line);
    };
    make("server");
    make("client");
    let serve = |name: &str, port: u16, options: &str| {
        let line = format!(
            "mkdir -p {name} && exec {rclone} serve {name} {name} --addr {address}:{port} --cert \
             server.pem --key server.key {options}"
        );
        cluster.spawn_in("outside", name, &folder, &["sh", "-c", &line]);
        await_port(&cluster, port);
    };
    let fails = |line: &str, message: &str| assert_fails(&cluster, &folder, line, message);
    let denied = "the repository server denied access";

    let keys_of_server = "--auth-key the-access-key,the-secret-key-of-it";
    serve("s3", 9000, keys_of_server);
    let set = format!("MUSTER backup set s3:https://{address}:9000/bucket --cacert server.pem");
    let keys = |secret: &str, file: &str| {
        let line = format!(
            "printf 'AWS_ACCESS_KEY_ID=the-access-key\nAWS_SECRET_ACCESS_KEY={secret}\n' >{file}"
        );
        run(&cluster, &folder, &line);
    };
    keys("the-secret-key-of-it", "keys");
    keys("another-secret-key", "guessed");
    fails(&format!("{set} {INIT_OPTIONS} --env-file guessed"), denied);
    run(&cluster, &folder, &format!("{set} {INIT_OPTIONS} --env-file keys"));
    // The server caches listings, and with `--dir-cache-time 0` it spins on its timers.
    cluster.control(&["stop", "outside", "s3"]);
    weaken_key(&cluster, &folder, "s3/bucket");
    serve("s3", 9000, keys_of_server);
    check_backup_and_restore(&cluster, &folder);
    fails(&format!("{set} --password-file wrong"), "wrong password for the repository");
    cluster.control(&["stop", "outside", "s3"]);
    run(&cluster, &folder, "rm -r s3/bucket");
    serve("s3", 9000, keys_of_server);
    fails("MUSTER backup run", "there is no repository at this location");
    cluster.control(&["stop", "outside", "s3"]);
    fails("MUSTER backup ls", "cannot reach the repository server");

    serve("restic", 8000, "--user me --pass word --client-ca client.pem --cache-objects=false");
    let set =
        format!("MUSTER backup set rest:https://{address}:8000/ {INIT_OPTIONS} --env-file user");
    run(&cluster, &folder, "printf 'RESTIC_REST_USERNAME=me\nRESTIC_REST_PASSWORD=no\n' >user");
    fails(&set, "the repository server's certificate is not trusted");
    let set = format!("{set} --cacert server.pem");
    fails(&set, "the repository server requires a certificate");
    let set = format!("{set} --tls-client-cert client.both");
    fails(&set, denied);
    run(&cluster, &folder, "sed -i s/=no/=word/ user");
    run(&cluster, &folder, &set);
    weaken_key(&cluster, &folder, "restic");
    check_backup_and_restore(&cluster, &folder);
}
