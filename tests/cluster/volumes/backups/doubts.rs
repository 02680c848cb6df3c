//! Backups that must not be trusted: of data that was lost, of only some data, and in a damaged repository.

use jiff::Timestamp;
use muster::api::VolumesRestored;

use super::*;
use crate::support::{SHORT_TIMEOUT, wait_for};

const SHOP: &str = "services:
  store:
    image: busybox:1
    command: [sleep, 1d]
    stop_signal: SIGKILL
    volumes: ['data:/data']
volumes:
  data:
";
const FILL: &str = "cd /data && seq 20 | xargs touch && echo good >v";

fn setup() -> Cluster {
    let cluster = Cluster::with_images(1, &IMAGES);
    up(&cluster, "shop", SHOP);
    create_repository(&cluster, "--keep-last 1 --test-every 0");
    cluster
}

#[test]
fn good_backup_outlives_lost_data_and_restore_does_not_guess() {
    let cluster = &setup();
    inside(cluster, "shop", FILL);
    let good = &snapshot_of(&back_up(cluster), "shop_data");

    // The data starts over with as many files, so only its identity shows the loss.
    sh(cluster, "cd shop && MUSTER down -v && MUSTER up").success();
    inside(cluster, "shop", &FILL.replace("good", "anew"));
    let replaced = snapshot_of(&back_up(cluster), "shop_data");
    let doubtful = &snapshot_of(&back_up(cluster), "shop_data");
    let kept = sh(cluster, "MUSTER backup ls -q").success();
    assert!(kept.lines().count() == 2 && !kept.contains(&replaced), "{kept}");
    assert_mentions(&kept, &[good, doubtful]);
    for option in ["--dry-run", "-y"] {
        assert_prints(cluster, &format!("MUSTER restore shop {option}"), 1, &[good, "--at"]);
    }
    assert_eq!(inside(cluster, "shop", "cat /data/v"), "anew");
    let restored: VolumesRestored =
        sh(cluster, &format!("MUSTER restore shop -y --json --at {good}")).json();
    assert_eq!(restored.volumes[0].snapshot.files, Some(21));
    assert_eq!(inside(cluster, "shop", "cat /data/v"), "good");

    // Restored data is no loss, but a volume that has lost most of its files is.
    let good = &snapshot_of(&back_up(cluster), "shop_data");
    sh(cluster, "MUSTER restore shop --dry-run").success();
    inside(cluster, "shop", "cd /data && seq 20 | xargs rm && echo wiped >v");
    back_up(cluster);
    assert_prints(cluster, "MUSTER restore shop -y", 1, &[good, "--at"]);
    // Nor is that backup chosen for an app that has to be created.
    assert_prints(cluster, "MUSTER restore shop --as trial", 1, &[good, "--at"]);
    assert!(cluster.ps("h1", "trial").is_none());
    assert_eq!(
        sh(cluster, &format!("MUSTER restore shop --volume data/v --at {good} -o -")).success(),
        "good"
    );
}

#[test]
fn incomplete_and_damaged_backups_are_reported() {
    let cluster = &setup();
    inside(cluster, "shop", "head -c 1000000 /dev/urandom >/data/photo && echo saved >/data/v");
    back_up(cluster);
    let last_test = || {
        let listed = sh(cluster, "MUSTER backup ls shop").stderr;
        let row = listed.lines().find(|line| line.starts_with("shop ")).expect("the app has a row");
        row.split_whitespace().last().unwrap_or_default().to_owned()
    };
    assert_eq!(last_test(), "never");
    let start = Timestamp::now().as_second();
    assert_prints(cluster, "MUSTER backup check shop", 0, &["shop_data", "shop/definition"]);
    assert!(last_test().parse::<Timestamp>().expect("a time").as_second() >= start);

    up(cluster, "shop", &format!("{}  added:\n", SHOP.replace("/data'", "/data', 'added:/added'")));
    inside(cluster, "shop", "echo newer | tee /data/v /added/v");
    let both = || inside(cluster, "shop", "cat /data/v /added/v");
    assert_prints(cluster, "MUSTER restore shop -y", 1, &["shop_added", "--force"]);
    assert_eq!(both(), "newer\nnewer");
    sh(cluster, "MUSTER restore shop -y --force").success();
    assert_eq!(both(), "saved\nnewer");

    // The size stays the same, so only reading the data shows the damage.
    let pack = largest_pack(cluster);
    sh(cluster, &format!("dd if=/dev/zero of={pack} bs=1k seek=100 count=1 conv=notrunc"))
        .success();
    assert_prints(cluster, "MUSTER backup check shop", 3, &["shop_data"]);
    assert_eq!(last_test(), "failed");
    assert_ne!(sh(cluster, "MUSTER restore shop --volume data/photo -o photo").code, 0);
    assert_eq!(sh(cluster, "ls -A").success(), "shop");
    assert_eq!(both(), "saved\nnewer");
}

#[test]
fn failed_backup_is_forgotten_with_its_volume() {
    let cluster = &setup();
    let hook = "labels: {docker-volume-backup.archive-pre: 'false'}\n    volumes: [";
    up(cluster, "shop", &SHOP.replace("volumes: [", hook));
    assert_prints(cluster, "MUSTER backup run", 3, &["shop_data"]);
    let is_reported = || sh(cluster, "MUSTER doctor").stdout.contains("`shop_data` failed");
    assert!(is_reported());
    sh(cluster, "cd shop && MUSTER down -v").success();
    wait_for("doctor forgets the failure", SHORT_TIMEOUT, || !is_reported());
}
