//! Copies real folders, which change between the passes.

mod changes;
mod errors;
mod harness;
mod sizes;

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{BufRead, BufReader, Seek, SeekFrom, Write};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering;

use proptest::prelude::*;
use rustix::fs::{XattrFlags, getxattr, setxattr};
use tempfile::TempDir;

use super::*;
use crate::attributes::set_time;
use crate::wire::BLOCK_SIZE;

/// A time long before the test, so that files do not count as recently changed.
const OLD_MTIME: (i64, i64) = (1_000_000_000, 5);

fn folders() -> (TempDir, TempDir) {
    (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap())
}

/// Copies a folder, and returns the number of bytes that were sent.
#[track_caller]
fn copy(from: &Path, to: &Path, pass: Pass) -> u64 {
    let progress = Progress::default();
    super::copy(from, to, pass, &progress, UnixStream::pair().unwrap()).unwrap();
    let [total, done] = [&progress.total, &progress.done].map(|size| size.load(Ordering::Relaxed));
    assert_eq!(total, done);
    progress.received.load(Ordering::Relaxed)
}

/// Describes everything below a folder by path.
pub(crate) fn content(folder: &Path) -> BTreeMap<PathBuf, String> {
    let mut found = BTreeMap::new();
    let mut inodes: BTreeMap<u64, PathBuf> = BTreeMap::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(path) = folders.pop() {
        let mut paths: Vec<_> =
            fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        for path in paths {
            let metadata = fs::symlink_metadata(&path).unwrap();
            let name = path.strip_prefix(folder).unwrap().to_owned();
            let mut message =
                format!("{:o} {}.{}", metadata.mode(), metadata.mtime(), metadata.mtime_nsec());
            if metadata.is_dir() {
                folders.push(path);
            } else if metadata.is_symlink() {
                message += &format!(" -> {}", fs::read_link(&path).unwrap().display());
            } else if metadata.is_file() {
                let first = inodes.entry(metadata.ino()).or_insert_with(|| name.clone());
                message += &format!(" {} {:?}", first.display(), fs::read(&path).unwrap());
            }
            found.insert(name, message);
        }
    }
    found
}

pub(crate) fn write(path: &Path, content: &[u8]) {
    fs::write(path, content).unwrap();
    set_time(path, OLD_MTIME).unwrap();
}

#[test]
fn only_changed_blocks_are_sent_again() {
    let (from, to) = folders();
    let blocks: Vec<u8> = (0..8u8).flat_map(|block| vec![block + 1; BLOCK_SIZE]).collect();
    write(&from.path().join("large"), &blocks);
    write(&from.path().join("small"), b"small");
    assert_eq!(copy(from.path(), to.path(), Pass::Early), blocks.len() as u64 + 5);
    assert_eq!(copy(from.path(), to.path(), Pass::Early), 0);
    let mut file = File::options().write(true).open(from.path().join("large")).unwrap();
    file.seek(SeekFrom::Start(3 * BLOCK_SIZE as u64)).unwrap();
    file.write_all(b"changed").unwrap();
    assert_eq!(copy(from.path(), to.path(), Pass::Last), BLOCK_SIZE as u64);
    assert_eq!(content(to.path()), content(from.path()));
}

#[test]
fn recently_written_file_is_compared_again() {
    let (from, to) = folders();
    let path = from.path().join("file");
    fs::write(&path, "before").unwrap();
    copy(from.path(), to.path(), Pass::Early);
    let time = fs::metadata(&path).unwrap();
    fs::write(&path, "after!").unwrap();
    set_time(&path, (time.mtime(), time.mtime_nsec())).unwrap();
    copy(from.path(), to.path(), Pass::Last);
    assert_eq!(content(to.path()), content(from.path()));
}

/// Writes each letter that it reads to the first byte of a file, through mapped memory.
pub(crate) const WRITE_MAPPED: &str = "
import mmap, sys
with open(sys.argv[1], 'r+b') as file:
    memory = mmap.mmap(file.fileno(), 0)
    for letter in sys.stdin:
        memory[0:1] = letter[0:1].encode()
        print('written', flush=True)
";

#[test]
fn file_modified_through_mmap_is_compared_again() {
    // Only file systems on a disk note the time of such changes.
    let [from, to] = [(); 2].map(|()| tempfile::tempdir_in("/var/tmp").unwrap());
    let path = from.path().join("file");
    write(&path, &[b'a'; 10_000]);
    let mut program = Command::new("python3");
    program.args(["-c", WRITE_MAPPED]).arg(&path).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut writer = program.spawn().unwrap();
    let mut answers = BufReader::new(writer.stdout.take().unwrap()).lines();
    let mut letters = writer.stdin.take().unwrap();
    let mut change = |letter: &str| {
        writeln!(letters, "{letter}").unwrap();
        assert_eq!(answers.next().unwrap().unwrap(), "written");
    };
    change("b");
    // As if it had happened a while ago. The kernel does not note the time of another change until the next sync.
    set_time(&path, OLD_MTIME).unwrap();
    copy(from.path(), to.path(), Pass::Early);
    change("c");
    copy(from.path(), to.path(), Pass::Last);
    assert_eq!(content(to.path()), content(from.path()));
    drop(letters);
    assert!(writer.wait().unwrap().success());
}

#[test]
fn all_file_metadata_is_preserved() {
    let (from, to) = folders();
    let at = |name: &str| from.path().join(name);
    write(&at("first"), b"shared");
    fs::hard_link(at("first"), at("second")).unwrap();
    write(&at("private"), b"key");
    fs::set_permissions(at("private"), Permissions::from_mode(0o4750)).unwrap();
    setxattr(at("private"), "user.note", b"a\0b", XattrFlags::empty()).unwrap();
    symlink("missing", at("link")).unwrap();
    write(&from.path().join(std::ffi::OsString::from_vec(b"\xff\n".to_vec())), b"name");
    let sparse = File::create(at("sparse")).unwrap();
    sparse.set_len(1 << 30).unwrap();
    rustix::fs::mkfifoat(rustix::fs::CWD, at("pipe"), rustix::fs::Mode::RUSR).unwrap();
    fs::create_dir(at("empty")).unwrap();
    set_time(&at("empty"), OLD_MTIME).unwrap();
    for _ in 0..2 {
        copy(from.path(), to.path(), Pass::Last);
        assert_eq!(content_except(to.path(), "sparse"), content_except(from.path(), "sparse"));
        let copied = fs::metadata(to.path().join("sparse")).unwrap();
        assert_eq!(copied.size(), 1 << 30);
        assert!(copied.blocks() < 1000, "{} blocks", copied.blocks());
        let mut value = [0; 10];
        let length = getxattr(to.path().join("private"), "user.note", &mut value[..]).unwrap();
        assert_eq!(&value[..length], b"a\0b");
    }
}

/// Like [`content`], without a file that is too large.
fn content_except(folder: &Path, name: &str) -> BTreeMap<PathBuf, String> {
    let hidden = tempfile::tempdir_in(folder.parent().unwrap()).unwrap();
    let (path, aside) = (folder.join(name), hidden.path().join(name));
    fs::rename(&path, &aside).unwrap();
    let found = content(folder);
    fs::rename(&aside, &path).unwrap();
    found
}

#[test]
fn unreadable_folder_fails_on_both_sides() {
    let (from, to) = folders();
    let (here, there) = UnixStream::pair().unwrap();
    let missing = from.path().join("missing");
    std::thread::scope(|scope| {
        let sender = scope.spawn(move || send(&missing, Pass::Early, &here, &here));
        let received = receive(to.path(), Pass::Last, (&there, &there), &Progress::default());
        assert!(received.unwrap_err().to_string().contains("No such file"));
        assert!(sender.join().unwrap().is_err());
    });
}

/// A random change in a folder with a few names.
#[derive(Debug, Clone)]
pub(crate) enum Change {
    Write(u8, u8, u16),
    Extend(u8, u8),
    Remove(u8),
    Folder(u8),
    Symlink(u8, u8),
    HardLink(u8, u8),
    Rename(u8, u8),
    Mode(u8, u8),
}

/// Applies a change. Impossible changes have no effect.
pub(crate) fn change(folder: &Path, change: &Change) {
    let at = |name: u8| {
        let names = ["a", "b", "c", "d", "a/x", "a/y", "b/x", "b/y/z"];
        folder.join(names[usize::from(name) % names.len()])
    };
    let _ = match change {
        Change::Write(name, byte, length) => {
            fs::write(at(*name), vec![*byte; usize::from(*length)])
        }
        Change::Extend(name, byte) => File::options()
            .append(true)
            .open(at(*name))
            .and_then(|mut file| file.write_all(&vec![*byte; BLOCK_SIZE + 1])),
        Change::Remove(name) => {
            fs::remove_file(at(*name)).or_else(|_| fs::remove_dir_all(at(*name)))
        }
        Change::Folder(name) => fs::create_dir(at(*name)),
        Change::Symlink(name, target) => symlink(at(*target), at(*name)),
        Change::HardLink(name, target) => fs::hard_link(at(*target), at(*name)),
        Change::Rename(name, target) => fs::rename(at(*name), at(*target)),
        Change::Mode(name, mode) => {
            fs::set_permissions(at(*name), Permissions::from_mode(0o700 | u32::from(*mode)))
        }
    };
}

pub(crate) fn changes() -> impl Strategy<Value = Vec<Change>> {
    let change = prop_oneof![
        (any::<u8>(), any::<u8>(), any::<u16>()).prop_map(|(a, b, c)| Change::Write(a, b, c)),
        any::<(u8, u8)>().prop_map(|(a, b)| Change::Extend(a, b)),
        any::<u8>().prop_map(Change::Remove),
        any::<u8>().prop_map(Change::Folder),
        any::<(u8, u8)>().prop_map(|(a, b)| Change::Symlink(a, b)),
        any::<(u8, u8)>().prop_map(|(a, b)| Change::HardLink(a, b)),
        any::<(u8, u8)>().prop_map(|(a, b)| Change::Rename(a, b)),
        any::<(u8, u8)>().prop_map(|(a, b)| Change::Mode(a, b)),
    ];
    prop::collection::vec(change, 0..20)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn folders_are_identical_after_the_final_pass(passes in prop::collection::vec(changes(), 1..4)) {
        let (from, to) = folders();
        for (index, changes) in passes.iter().enumerate() {
            changes.iter().for_each(|one| change(from.path(), one));
            let pass = if index + 1 == passes.len() { Pass::Last } else { Pass::Early };
            copy(from.path(), to.path(), pass);
        }
        prop_assert_eq!(content(to.path()), content(from.path()));
    }
}
