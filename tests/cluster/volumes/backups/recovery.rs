//! All hosts are lost. A new cluster gets everything back with only the repository and its password.

use std::time::Duration;

use data_encoding::BASE64;
use muster::api::{AppsRestored, RestoreState};

use super::*;
use crate::support::{LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, holds_for, start_times, wait_for};

/// Has every kind of data. Each container notes in `/srv/seen`, which is not backed up, what it finds at its start.
const SHOP: &str = r#"services:
  store:
    build: { context: ., dockerfile_inline: "FROM busybox:1\nRUN echo built >/image" }
    command: [sh, -c, 'echo store $$(cat /data/v /files/v /anonymous/v) >>/seen/log; exec sleep 1d']
    stop_signal: SIGKILL
    environment: { STORED: '${PASSWORD}', LOCAL: '${COLOUR}' }
    secrets: [key]
    volumes: ['data:/data', './files:/files', /anonymous, './app.conf:/app.conf:ro', '/srv/seen:/seen']
    deploy: { placement: { constraints: [node.hostname == h1] } }
jobs:
  report:
    image: busybox:1
    command: [sh, -c, 'echo report $$(cat /data/v) >>/seen/log']
    volumes: ['data:/data:ro', '/srv/seen:/seen']
    triggers: { schedule: ['*/3 * * * * *'] }
secrets:
  key: { external: true }
volumes:
  data:
"#;
const PREPARE: &str = "mkdir shop && echo COLOUR=blue >shop/.env && echo setting >shop/app.conf \
                       && printf xyzzy-1873 | MUSTER secret create key \
                       && echo plugh | MUSTER secret create --variable -p shop PASSWORD";
/// A site on the other host.
const BLOG: &str = "services:
  store:
    image: busybox:1
    command: [httpd, -f, -h, /data]
    stop_signal: SIGKILL
    x-ingress: [{ host: blog.example, port: 80 }]
    volumes: ['data:/data']
    deploy: { placement: { constraints: [node.hostname == h2] } }
volumes:
  data:
";
const PHOTOS: &str = "services:
  store: { image: 'busybox:1', command: [sleep, 1d], stop_signal: SIGKILL, volumes: ['./data:/data'] }
";

#[test]
fn new_cluster_gets_all_apps_back_despite_an_interruption() {
    let cluster = &Cluster::bare(2);
    // Without a state key, the test can read the key of the CA.
    cluster.start_agent_with("h1", &["--state-key", "none"]);
    cluster.start_agent("h2");
    cluster.init_and_join(&[]);
    cluster.load_everywhere(&IMAGES);
    deploy_and_back_up(cluster);
    assert_repository_lacks_the_ca_key(cluster);

    cluster.control(&["down"]);
    cluster.control(&["up", "1"]);
    cluster.start_agent("h1");
    cluster.load("h1", &IMAGES);
    sh(cluster, "MUSTER cluster init --name new").success();
    set_backups(cluster, "--no-schedule");
    restore_at_another_path(cluster);
    let plan = ["shop", "blog", "node.hostname == h2"];
    assert_prints(cluster, "MUSTER restore --all --dry-run", 0, &plan);
    assert!(cluster.ps("h1", "shop").is_none());

    interrupt_restore(cluster);
    assert_prints(cluster, "MUSTER restore --all", 0, &["shop", "blog", "AGE", "hosts"]);
    assert_recovered(cluster);

    let running = start_times(cluster, "h1", &["store"]);
    let again: AppsRestored = sh(cluster, "MUSTER restore --all --json").json();
    let states: Vec<_> = again.apps.iter().map(|app| app.state).collect();
    assert_eq!(states, [RestoreState::Present; 3]);
    assert_eq!(start_times(cluster, "h1", &["store"]), running);
    // This fails if the choice about `/srv/seen` is lost.
    back_up(cluster);
    sh(cluster, "MUSTER restore --dry-run shop").success();
}

fn deploy_and_back_up(cluster: &Cluster) {
    sh(cluster, PREPARE).success();
    for (app, text) in [("shop", SHOP), ("blog", BLOG), ("photos", PHOTOS)] {
        up(cluster, app, text);
    }
    sh(cluster, "MUSTER volume protect -y --off --exclude /srv/seen").success();
    let fill = "for d in data files anonymous; do echo $d >/$d/v; done";
    inside(cluster, "shop", &format!("{fill}; head -c 3000000 /dev/urandom >/data/large"));
    inside(cluster, "blog", "echo post >/data/index.html");
    inside(cluster, "photos", "echo photo >/data/v");
    wait_for("the sites have a CA", SHORT_TIMEOUT, || {
        cluster.shell("h1", &share(cluster), "MUSTER ingress ca >ca.pem").code == 0
    });
    create_repository(cluster, "");
    back_up(cluster);
}

fn assert_repository_lacks_the_ca_key(cluster: &Cluster) {
    let identity: serde_json::Value = sh(cluster, "cat /var/lib/muster/identity.json").json();
    let key = identity["authority_key"].as_str().expect("the identity is not encrypted");
    let dump = format!(
        "docker run --rm --network none -v $PWD:/share -e RESTIC_REPOSITORY=/share/nas \
         -e RESTIC_PASSWORD_FILE=/share/pass --entrypoint sh {RESTIC} \
         -ec 'for id in $(restic list snapshots); do restic dump $id /; done'"
    );
    let dump = cluster.shell("h1", &share(cluster), &dump).success();
    // These texts show that the search reaches into definitions and settings. The key is that of the sites' CA.
    for expected in ["xyzzy-1873", "PRIVATE KEY"] {
        assert!(reveals(&dump, expected), "`{expected}` is not in the repository");
    }
    assert!(!reveals(&dump, key) && !reveals(&dump, "authority_key"));
}

/// Returns true if a text contains a secret, even inside base64.
fn reveals(text: &str, secret: &str) -> bool {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"+/=".contains(c));
    let long = words.filter(|word| word.len() > secret.len());
    let mut decoded = long.filter_map(|word| BASE64.decode(word.as_bytes()).ok());
    text.contains(secret) || decoded.any(|bytes| reveals(&String::from_utf8_lossy(&bytes), secret))
}

/// Deploys `photos` by hand from another folder, restores its data, and removes it again.
fn restore_at_another_path(cluster: &Cluster) {
    up(cluster, "elsewhere/photos", PHOTOS);
    assert_prints(cluster, "MUSTER restore --all --dry-run", 1, &["`photos`", "without the data"]);
    sh(cluster, "MUSTER restore -y photos").success();
    assert_eq!(sh(cluster, "cat elsewhere/photos/data/v").success(), "photo");
    sh(cluster, "MUSTER down -p photos").success();
}

/// Kills the agent while it downloads the data of `shop`, and checks that the app keeps waiting.
fn interrupt_restore(cluster: &Cluster) {
    // restic blocks on a pipe, as it does on a file server that hangs.
    let pack = largest_pack(cluster);
    sh(cluster, &format!("mv {pack} pack && mkfifo {pack}")).success();
    cluster.spawn_in("h1", "restore", Path::new("/srv"), &[MUSTER, "restore", "--all"]);
    wait_for("restic opens the pack", LONG_TIMEOUT, || {
        let is_running = cluster.is_running("h1", "restore");
        assert!(is_running, "{}", cluster.output_of("h1", "restore"));
        let waits =
            "for p in $(grep -lsx restic /proc/[0-9]*/comm); do cat ${p%comm}task/*/wchan; done";
        sh(cluster, waits).stdout.contains("wait_for_partner")
    });
    cluster.restart_agent("h1", "KILL");
    wait_for("the command fails", LONG_TIMEOUT, || !cluster.is_running("h1", "restore"));
    sh(cluster, &format!("mv pack {pack}")).success();

    assert_prints(cluster, "MUSTER backup ls", 0, &["muster restore"]);
    assert_prints(
        cluster,
        "MUSTER backup run",
        0,
        &["app `shop`: it is waiting for `muster restore"],
    );
    sh(cluster, "MUSTER start -p shop").assert_exit(1, "muster restore");
    // Longer than the interval of the job.
    holds_for(Duration::from_secs(4), || assert_eq!(sh(cluster, "cat seen/log").stdout, ""));
}

fn assert_recovered(cluster: &Cluster) {
    let seen = || sh(cluster, "sort -u seen/log").success();
    wait_for("the job runs", SHORT_TIMEOUT, || seen().contains("report"));
    assert_eq!(seen(), "report data\nstore data files anonymous");
    let rest = "echo $(cat /image /app.conf /run/secrets/key) $STORED $LOCAL $(wc -c </data/large)";
    assert_eq!(inside(cluster, "shop", rest), "built setting xyzzy-1873 plugh blue 3000000");
    assert_eq!(inside(cluster, "photos", "cat /data/v"), "photo");

    // Visitors still trust the site.
    let address = cluster.address("h1");
    let visit = format!(
        "curl -fsS -m 5 --cacert ca.pem --resolve blog.example:443:{address} https://blog.example"
    );
    wait_for("the site is back", SHORT_TIMEOUT, || {
        cluster.shell("outside", &share(cluster), &visit).stdout == "post\n"
    });

    assert_prints(cluster, "MUSTER history shop", 0, &["restore"]);
    assert_prints(
        cluster,
        "MUSTER secret ls && MUSTER secret ls --variable",
        0,
        &["key", "PASSWORD"],
    );
    let source = sh(cluster, "MUSTER config -p shop --source -o source && cat source/compose.yaml");
    assert_eq!(source.success(), SHOP.trim_end());
}

#[test]
fn app_comes_back_stopped_and_only_on_a_mounted_disk() {
    let cluster = &Cluster::with_images(1, &IMAGES);
    let add_disk = || cluster.control(&["disk", "h1", "/srv/pool", "add"]);
    add_disk();
    up(cluster, "pool/photos", PHOTOS);
    inside(cluster, "photos", "echo photo >/data/v");
    sh(cluster, "MUSTER stop -p photos").success();
    create_repository(cluster, "");
    back_up(cluster);

    cluster.control(&["down"]);
    cluster.control(&["up", "1"]);
    cluster.start_agent("h1");
    cluster.load("h1", &IMAGES);
    sh(cluster, "MUSTER cluster init --name new").success();
    set_backups(cluster, "--no-schedule");
    let problem = "was on the disk `/srv/pool`, which is not mounted on host `new`";
    assert_prints(cluster, "MUSTER restore --all", 1, &[problem]);
    sh(cluster, "test ! -e pool/photos").success();

    add_disk();
    assert_prints(cluster, "MUSTER restore --all", 0, &["app `photos` is stopped"]);
    assert_eq!(sh(cluster, "cat pool/photos/data/v").success(), "photo");
}
