//! Swaps of plain folders, which take the same steps as swaps of mount points.

use tempfile::TempDir;

use super::*;

struct Fixture {
    top: TempDir,
    mount: PathBuf,
    other: PathBuf,
}

impl Fixture {
    /// The mount point has the file `old`, and the other folder has `new`.
    fn new() -> Self {
        let top = tempfile::tempdir().unwrap();
        let [mount, other] =
            [("disks/mount", "old"), ("disks/other", "new")].map(|(name, file)| {
                let folder = top.path().join(name);
                fs::create_dir_all(&folder).unwrap();
                fs::write(folder.join(file), file).unwrap();
                Mark::advance(&folder).unwrap();
                folder
            });
        Self { top, mount, other }
    }

    fn load(&self) -> Swaps {
        Swaps::load(self.top.path())
    }

    /// Leaves a record, with these files in the spare folder, the mount point and the other folder.
    fn crash(&self, stage: Stage, files: [Option<&str>; 3]) {
        let swaps = self.load();
        let swap = Swap { stage, ..swaps.begin(&self.mount, &self.other).unwrap() };
        swaps.store(&self.mount, Some(&swap)).unwrap();
        for (folder, files) in [&swap.spare(), &self.mount, &self.other].into_iter().zip(files) {
            fs::create_dir_all(folder).unwrap();
            empty_folder(folder).unwrap();
            match files {
                Some("") => {}
                Some(file) => fs::write(folder.join(file), file).unwrap(),
                None => fs::remove_dir(folder).unwrap(),
            }
        }
    }

    #[track_caller]
    fn assert_settled(&self, expected: [&str; 2]) {
        assert_eq!([list(&self.mount), list(&self.other)], expected);
        assert_eq!(list(&self.top.path().join("disks")), "mount other");
        assert!(self.load().is_idle());
    }
}

fn list(folder: &Path) -> String {
    let names = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name());
    let names: BTreeSet<_> = names.map(|name| name.into_string().unwrap()).collect();
    Vec::from_iter(names).join(" ")
}

#[test]
fn files_are_exchanged_and_the_mount_point_stays() {
    let fixture = Fixture::new();
    let before = Mark::read(&fixture.mount).unwrap();
    fixture.load().exchange(&fixture.mount, &fixture.other).unwrap();
    fixture.assert_settled(["new", "old"]);
    assert_eq!(Mark::read(&fixture.mount).unwrap(), before);
}

#[test]
fn interrupted_swap_is_undone_unless_it_was_committed() {
    let (undone, done) = (["old", "new"], ["new", "old"]);
    for (stage, files, expected) in [
        (Stage::Saving, [None, Some("old"), Some("new")], undone),
        (Stage::Saving, [Some("half"), Some("old"), Some("new")], undone),
        (Stage::Filling, [Some("old"), Some(""), Some("new")], undone),
        (Stage::Filling, [Some("old"), Some("half"), Some("new")], undone),
        (Stage::Committed, [Some("old"), Some("new"), Some("half")], done),
        (Stage::Committed, [Some("old"), Some("new"), None], done),
        (Stage::Committed, [None, Some("new"), Some("old")], done),
    ] {
        let fixture = Fixture::new();
        fixture.crash(stage, files);
        let swaps = fixture.load();
        swaps.check(&fixture.mount.join("inner")).unwrap_err();
        swaps.check(&fixture.other).unwrap_err();
        swaps.exchange(&fixture.mount, &fixture.other).unwrap_err();
        swaps.recover().unwrap();
        swaps.check(&fixture.mount).unwrap();
        fixture.assert_settled(expected);
    }
}

#[test]
fn recovery_waits_for_a_missing_disk() {
    let fixture = Fixture::new();
    fixture.crash(Stage::Filling, [Some("old"), Some("half"), Some("new")]);
    let (swaps, unplugged) = (fixture.load(), fixture.top.path().join("unplugged"));
    fs::rename(&fixture.mount, &unplugged).unwrap();
    fs::create_dir_all(fixture.mount.join("foreign")).unwrap();
    assert!(swaps.recover().unwrap_err().to_string().contains("is missing"));
    assert_eq!(list(&fixture.mount), "foreign");

    fs::remove_dir_all(&fixture.mount).unwrap();
    fs::rename(&unplugged, &fixture.mount).unwrap();
    swaps.recover().unwrap();
    fixture.assert_settled(["old", "new"]);
}

#[test]
fn damaged_record_blocks_every_folder() {
    let fixture = Fixture::new();
    fs::write(fixture.top.path().join(FILE), "{").unwrap();
    assert!(fixture.load().check(Path::new("/srv")).unwrap_err().to_string().contains(FILE));
}
