//! Real folders that are deleted, replaced and put back. Disks that are not mounted need root, and are cluster tests.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use super::*;
use muster_docker::fake::FakeEngine;

/// A folder with a file, on which a container has been started.
struct Fixture {
    storage: Storage,
    data: String,
    need: Need,
    top: TempDir,
}

impl Fixture {
    async fn new(writes: bool) -> Self {
        // `/tmp` may be in memory.
        let top = tempfile::tempdir_in("/var/tmp").unwrap();
        let data = top.path().join("data").display().to_string();
        let need = Need { users: [("shop".into(), 1)].into(), writes, is_active: true };
        let fixture = Self { storage: load(top.path()), data, need, top };
        fixture.fill();
        assert_eq!(fixture.start().await, None);
        fixture
    }

    fn fill(&self) {
        fs::create_dir_all(&self.data).unwrap();
        fs::write(format!("{}/photo", self.data), "x").unwrap();
    }

    /// Moves the folder away, so that no new one gets its inode.
    fn move_away(&self) -> PathBuf {
        let away = self.top.path().join("away");
        fs::rename(&self.data, &away).unwrap();
        away
    }

    /// Returns the first words of the reason why a container cannot start.
    async fn start(&self) -> Option<String> {
        let reason = self.storage.review(&self.data, &self.need, Occasion::Start).await.unwrap()?;
        Some(reason.split(' ').take(3).collect::<Vec<_>>().join(" "))
    }
}

/// Copies a folder, retrying until the creation times differ: timestamps only advance once per kernel tick.
fn copy_with_attributes(from: &Path, to: &Path) {
    let created = |path: &Path| fs::metadata(path).unwrap().created().unwrap();
    while !to.exists() || created(to) == created(from) {
        _ = fs::remove_dir_all(to);
        copy_into(from, to);
    }
}

fn copy_into(from: &Path, to: &Path) {
    let copy = std::process::Command::new("cp").arg("-aT").arg(from).arg(to).status();
    assert!(copy.unwrap().success());
}

fn load(data_dir: &Path) -> Storage {
    Storage::load(Arc::new(FakeEngine::default()), data_dir)
}

#[tokio::test]
async fn folder_is_missing_until_it_is_back_even_after_a_restart() {
    let mut fixture = Fixture::new(true).await;
    let away = fixture.move_away();
    fixture.storage = load(fixture.top.path());
    assert_eq!(fixture.start().await.as_deref(), Some("has disappeared from"));
    fs::create_dir_all(format!("{}/inner", fixture.data)).unwrap();
    fs::write(format!("{}/.gitkeep", fixture.data), "").unwrap();
    assert_eq!(fixture.start().await.as_deref(), Some("has disappeared from"));
    assert!(fixture.storage.verify(&fixture.data).await.unwrap_err().contains("volume forget"));

    fs::remove_dir_all(&fixture.data).unwrap();
    fs::rename(away, &fixture.data).unwrap();
    assert_eq!(fixture.start().await, None);
    assert!(fixture.storage.missing().is_empty());
}

#[tokio::test]
async fn app_may_empty_its_own_folder() {
    let fixture = Fixture::new(true).await;
    fs::remove_file(format!("{}/photo", fixture.data)).unwrap();
    assert_eq!(fixture.start().await, None);
}

#[tokio::test]
async fn other_files_are_accepted_unless_a_writer_has_been_waiting() {
    let cases = [(true, false, None), (false, true, None), (true, true, Some("has been replaced"))];
    for (writes, has_waited, expected) in cases {
        let fixture = Fixture::new(writes).await;
        fixture.move_away();
        assert!(!has_waited || fixture.start().await.is_some());
        fixture.fill();
        assert_eq!(fixture.start().await.as_deref(), expected, "{writes} {has_waited}");
    }
}

#[tokio::test]
async fn copy_only_counts_if_no_writer_was_running() {
    for (occasion, expected) in
        [(Occasion::InUse, None), (Occasion::Written, Some("has been replaced"))]
    {
        let fixture = Fixture::new(true).await;
        let (storage, data) = (&fixture.storage, &fixture.data);
        copy_with_attributes(&fixture.move_away(), data.as_ref());
        let reason = storage.review(data, &fixture.need, occasion).await.unwrap();
        assert_eq!(
            storage.missing().get(data).map(|loss| loss.is_deliberate),
            reason.map(|_| true)
        );
        assert_eq!(fixture.start().await.as_deref(), expected, "{occasion:?}");
    }
}

#[tokio::test]
async fn only_giving_data_up_changes_its_id() {
    let fixture = Fixture::new(true).await;
    let (storage, data) = (&fixture.storage, &fixture.data);
    let id = storage.id_of(data);
    fixture.move_away();
    fs::create_dir(data).unwrap();
    storage.adopt(data).await.unwrap();
    assert_eq!((fixture.start().await, storage.id_of(data)), (None, id), "after a restore");

    fs::remove_dir(data).unwrap();
    assert!(fixture.start().await.is_some());
    storage.forget(data).await.unwrap();
    assert_eq!(fixture.start().await, None);
    assert_ne!(storage.id_of(data), id);
}

#[tokio::test]
async fn earlier_state_is_refused_unless_a_person_has_put_a_copy_there() {
    let fixture = Fixture::new(true).await;
    let (data, saved) = (Path::new(&fixture.data), fixture.top.path().join("saved"));
    copy_with_attributes(data, &saved);
    fixture.storage.advance(&fixture.data).await.unwrap();
    copy_into(&saved, data);
    let absence = fixture.storage.absence(&fixture.data).await.unwrap();
    assert!(matches!(absence, Some(Absence::Older(_))), "{absence:?}");

    fixture.move_away();
    fs::rename(saved, data).unwrap();
    assert_eq!(fixture.start().await, None);
}

#[tokio::test]
async fn folder_of_a_one_off_container_is_not_recorded() {
    let mut fixture = Fixture::new(true).await;
    (fixture.data, fixture.need) = (format!("{}-dump", fixture.data), Need::default());
    fixture.fill();
    assert_eq!(fixture.start().await, None);
    fixture.move_away();
    assert_eq!(fixture.start().await, None);
}

#[tokio::test]
async fn damaged_list_blocks_starts_until_it_is_deleted() {
    let mut fixture = Fixture::new(true).await;
    let list = fixture.top.path().join("data.json");
    fs::write(&list, "{").unwrap();
    fixture.storage = load(fixture.top.path());
    fixture.storage.save_known().await;
    let refused = fixture.storage.review(&fixture.data, &fixture.need, Occasion::Start).await;
    assert!(refused.unwrap_err().sentence().contains("then delete that file"));

    fs::remove_file(&list).unwrap();
    assert_eq!(fixture.start().await, None);
    assert!(list.exists());
}
