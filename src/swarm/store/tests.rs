//! Stored data can be read again, and unreadable data is reported without a panic.

use std::collections::BTreeMap;

use super::*;
use muster_model::{Intent, Origin, RecordBody, Revision, Version, WallSeconds};

fn path(dir: &tempfile::TempDir) -> PathBuf {
    dir.path().join("store")
}

#[track_caller]
fn open(dir: &tempfile::TempDir) -> (Store, Saved) {
    Store::open(&path(dir), &Encryption::default()).unwrap()
}

fn store_with_samples(durability: Durability) -> (tempfile::TempDir, Store) {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(&dir);
    store.write(&samples(), durability).unwrap();
    (dir, store)
}

fn record(owner: &str, key: RecordKey, counter: u64) -> Record {
    let version = Version { epoch: 1, counter };
    let body = serde_json::json!({ "counter": counter, "of a newer agent": "x".repeat(200) });
    Record { owner: owner.into(), key, version, body: RecordBody::of(&body) }
}

fn revision(app: &str, sequence: u64) -> SealedRevision {
    SealedRevision::new(Revision {
        data: Default::default(),
        app: app.into(),
        sequence,
        parents: Vec::new(),
        intent: Intent::Run,
        deployments: BTreeMap::new(),
        jobs: BTreeMap::new(),
        networks: BTreeMap::new(),
        volumes: BTreeMap::new(),
        origin: Origin {
            host: "0011223344556677".into(),
            command: "up".to_owned(),
            at: WallSeconds(5),
            by: None,
            asked: None,
            snapshot: None,
        },
    })
}

fn block() -> NetworkBlock {
    let subnet = "10.208.3.0/28".parse().unwrap();
    NetworkBlock { app: "blog".into(), network: "default".into(), subnet }
}

fn samples() -> Vec<StoreWrite> {
    vec![
        StoreWrite::Record(record("a", RecordKey::Host, 1)),
        StoreWrite::Record(record("a", RecordKey::Replicas("blog".into()), 2)),
        StoreWrite::Record(record("a", RecordKey::Plan("blog".into()), 3)),
        StoreWrite::Record(record("b", RecordKey::Plan("blog".into()), 4)),
        StoreWrite::Revision(Box::new(revision("blog", 1))),
        StoreWrite::Revision(Box::new(revision("blog", 2))),
        StoreWrite::Block(block()),
        StoreWrite::Peer { host: "b".into(), address: "10.0.0.2:7400".parse().unwrap() },
    ]
}

#[track_caller]
fn check_samples(saved: &Saved) {
    assert_eq!(saved.records.len(), 4);
    assert!(saved.records.contains(&record("a", RecordKey::Replicas("blog".into()), 2)));
    assert_eq!(saved.revisions.len(), 2);
    assert!(saved.revisions.contains(&revision("blog", 2)));
    assert_eq!(saved.blocks, [block()]);
    assert_eq!(saved.peers, [("b".into(), "10.0.0.2:7400".parse().unwrap())]);
}

#[test]
fn writes_survive_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let (store, saved) = open(&dir);
    let nothing = Saved {
        epoch: 1,
        records: Vec::new(),
        revisions: Vec::new(),
        blocks: Vec::new(),
        peers: Vec::new(),
        damaged: false,
        unreadable: BTreeMap::new(),
    };
    assert_eq!(saved, nothing);
    store.write(&samples(), Durability::Synced).unwrap();
    drop(store);
    let (_, saved) = open(&dir);
    check_samples(&saved);
}

#[test]
fn epoch_increments_on_each_open() {
    let dir = tempfile::tempdir().unwrap();
    for epoch in 1..5 {
        let (_, saved) = open(&dir);
        assert_eq!(saved.epoch, epoch);
    }
}

#[test]
fn records_can_be_replaced_and_deleted() {
    let (dir, store) = store_with_samples(Durability::Lazy);
    let newer = record("a", RecordKey::Host, 9);
    let changes = [
        StoreWrite::Record(newer.clone()),
        StoreWrite::ForgetRecord { owner: "a".into(), key: RecordKey::Replicas("blog".into()) },
        StoreWrite::ForgetRecord { owner: "a".into(), key: RecordKey::Plan("blog".into()) },
        StoreWrite::ForgetRecord { owner: "b".into(), key: RecordKey::Plan("blog".into()) },
        StoreWrite::ForgetRevision { app: "blog".into(), id: revision("blog", 1).id().clone() },
        StoreWrite::ForgetBlock { app: "blog".into(), network: "default".into() },
        StoreWrite::ForgetPeer { host: "b".into() },
    ];
    store.write(&changes, Durability::Lazy).unwrap();
    drop(store);
    let (_, saved) = open(&dir);
    assert_eq!(saved.records, [newer]);
    assert_eq!(saved.revisions, [revision("blog", 2)]);
    assert_eq!(saved.blocks, []);
    assert_eq!(saved.peers, []);
}

#[test]
fn settings_are_persisted() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = open(&dir);
    assert_eq!(store.load_settings().unwrap(), None);
    store.save_settings(b"{}").unwrap();
    store.save_settings(b"{\"pool\":1}").unwrap();
    drop(store);
    let (store, _) = open(&dir);
    assert_eq!(store.load_settings().unwrap().as_deref(), Some(&b"{\"pool\":1}"[..]));
}

#[test]
fn store_is_readable_only_by_its_owner() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let (_store, _) = open(&dir);
    let mut n_files = 0;
    for file in std::fs::read_dir(path(&dir)).unwrap() {
        let file = file.unwrap();
        let mode = file.metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{:?}", file.file_name());
        n_files += 1;
    }
    assert_eq!(n_files, 2, "a lock and a journal");
}

#[test]
fn second_agent_gets_a_lock_error() {
    let dir = tempfile::tempdir().unwrap();
    let (_store, _) = open(&dir);
    let error = Store::open(&path(&dir), &Encryption::default()).unwrap_err();
    assert!(matches!(error, StoreError::InUse { .. }), "{error:?}");
}

#[test]
fn row_51_unreadable_entry_is_reported_kept_and_skipped() {
    let (dir, store) = store_with_samples(Durability::Synced);
    let strange = |change: &mut Transaction<'_>| {
        change.batch.put(ROWS, "x", b"[1]".to_vec());
        change.batch.put(REVISIONS, "x", b"{\"app\":7}".to_vec());
        Ok(())
    };
    store.transact(Durability::Synced, strange).unwrap();
    drop(store);
    for _ in 0..2 {
        let (_, saved) = open(&dir);
        check_samples(&saved);
        assert_eq!(saved.unreadable, BTreeMap::from([("revisions", 1), ("rows", 1)]));
        assert_eq!(saved.problems().len(), 2);
    }
}

#[test]
fn non_store_path_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(path(&dir)).unwrap();
    let file = path(&dir).join("0000000001.journal");
    std::fs::write(&file, b"hello").unwrap();
    let error = Store::open(&path(&dir), &Encryption::default()).unwrap_err();
    assert!(matches!(error, StoreError::Damaged { .. }), "{error:?}");
    assert!(error.hint().contains("store"), "{}", error.hint());
    assert_eq!(std::fs::read(&file).unwrap(), b"hello", "it was changed");
    std::fs::remove_dir_all(path(&dir)).unwrap();
    std::fs::write(path(&dir), b"a file").unwrap();
    let error = Store::open(&path(&dir), &Encryption::default()).unwrap_err();
    assert!(matches!(error, StoreError::Disk { .. }), "{error:?}");
}

#[test]
fn writes_survive_an_agent_kill() {
    let (dir, store) = store_with_samples(Durability::Synced);
    store.save_settings(b"{}").unwrap();
    let lazy =
        |n: u64| StoreWrite::Record(record("c", RecordKey::Plan(n.to_string().as_str().into()), n));
    store.write(&(0..50).map(lazy).collect::<Vec<_>>(), Durability::Lazy).unwrap();
    // The state of the files at this moment, before anything is closed.
    let copy = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(path(&copy)).unwrap();
    for file in std::fs::read_dir(path(&dir)).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), path(&copy).join(file.file_name())).unwrap();
    }
    let (_, mut saved) = open(&copy);
    assert_eq!(saved.records.len(), 54);
    saved.records.retain(|record| record.owner != "c".into());
    check_samples(&saved);
}

#[test]
fn truncated_file_is_loaded_and_repaired() {
    let (dir, store) = store_with_samples(Durability::Synced);
    store.save_settings(b"{\"the last\":1}").unwrap();
    drop(store);
    let file = path(&dir).join("0000000001.journal");
    let whole = std::fs::read(&file).unwrap();
    std::fs::write(&file, &whole[..whole.len() - 5]).unwrap();
    let (store, saved) = open(&dir);
    check_samples(&saved);
    assert_eq!(store.load_settings().unwrap(), None);
    store.save_settings(b"{}").unwrap();
    drop(store);
    let (store, saved) = open(&dir);
    check_samples(&saved);
    assert!(store.load_settings().unwrap().is_some());
}

/// Runs itself again in a separate mount namespace with a file system of 24 MiB.
#[test]
fn row_20_writes_resume_once_disk_space_is_freed() {
    const SMALL_DISK: &str = "MUSTER_SMALL_DISK";
    if let Some(disk) = std::env::var_os(SMALL_DISK) {
        return fill(&PathBuf::from(disk));
    }
    let root = rustix::process::geteuid().is_root();
    assert!(root, "only root can mount a small disk");
    let dir = tempfile::tempdir().unwrap();
    let test = std::thread::current().name().unwrap().to_owned();
    let status = std::process::Command::new("unshare")
        .args(["--mount", "--propagation", "private", "sh", "-c"])
        .arg("mount -t tmpfs -o size=24m tmpfs \"$1\" && exec \"$2\" --exact \"$3\"")
        .arg("sh")
        .arg(dir.path())
        .arg(std::env::current_exe().unwrap())
        .arg(test)
        .env(SMALL_DISK, dir.path())
        .status();
    assert!(status.unwrap().success());
}

fn fill(disk: &Path) {
    let folder = disk.join("store");
    let (store, _) = Store::open(&folder, &Encryption::default()).unwrap();
    store.write(&samples(), Durability::Synced).unwrap();
    let mut n_ballast = 0;
    let ballast = |n: usize| disk.join(format!("ballast-{n}"));
    while std::fs::write(ballast(n_ballast), vec![0; 64 * 1024]).is_ok() {
        n_ballast += 1;
    }
    assert!(n_ballast > 50, "the disk is larger than the reserve");
    // Because of the preallocated space, small writes and starts succeed on a full disk.
    drop(store);
    let (store, saved) = Store::open(&folder, &Encryption::default()).unwrap();
    check_samples(&saved);
    let large = |n: u64| {
        let record = record("d", RecordKey::Plan(n.to_string().as_str().into()), n);
        let body = RecordBody::of(&"x".repeat(100_000));
        StoreWrite::Record(Record { body, ..record })
    };
    let failure = (0..1000).find_map(|n| store.write(&[large(n)], Durability::Synced).err());
    let failure = failure.unwrap();
    assert!(matches!(failure, StoreError::Disk { .. }), "{failure:?}");
    for n in 0..=n_ballast {
        std::fs::remove_file(ballast(n)).unwrap();
    }
    store.save_settings(b"room again").unwrap();
    drop(store);
    let (store, mut saved) = Store::open(&folder, &Encryption::default()).unwrap();
    saved.records.retain(|record| record.owner != "d".into());
    check_samples(&saved);
    assert_eq!(store.load_settings().unwrap().as_deref(), Some(&b"room again"[..]));
}
