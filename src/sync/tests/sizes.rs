//! Huge holes, deep folders and many files.

use std::io;
use std::os::unix::fs::FileExt;
use std::time::Instant;

use rustix::process::{Resource, Rlimit, setrlimit};

use super::harness::{Fixture, UpdateMode, run_isolated};
use super::*;
use crate::blocks::{Hashes, zero_fill};
use crate::files::{entry_path, open_folder};

/// Returns a number in a file of `/proc/self`.
fn read_proc_value(file: &str, key: &str) -> u64 {
    let text = fs::read_to_string(Path::new("/proc/self").join(file)).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix(key)).unwrap();
    line.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn holes_are_not_read_sent_written_or_counted() {
    const SIZE: u64 = 200_000_000_001;
    if !run_isolated(false) {
        return;
    }
    for bench in Fixture::both() {
        let file = File::create(bench.from.join("disk")).unwrap();
        file.set_len(SIZE).unwrap();
        let check = |expected: &[(u64, &[u8; 3])]| {
            let cost = bench.update();
            let copy = File::open(bench.to.join("disk")).unwrap();
            let [original, found] = [&file, &copy].map(|file| file.metadata().unwrap());
            assert_eq!(found.size(), SIZE);
            assert!(found.blocks() <= original.blocks() + 16, "{found:?}");
            assert!(cost.request_bytes < 1000 && cost.total < 100_000, "{cost:?}");
            for (offset, bytes) in expected {
                let mut found = [9; 3];
                copy.read_exact_at(&mut found, *offset).unwrap();
                assert_eq!(&found, *bytes);
            }
            cost.received
        };
        assert_eq!(check(&[(0, &[0; 3])]), 0);
        let data = [(5, b"one"), (SIZE / 2, b"two"), (SIZE - 3, b"end")];
        data.iter().for_each(|(offset, bytes)| file.write_all_at(*bytes, *offset).unwrap());
        check(&data);
        crate::blocks::punch_hole(&file, 10, SIZE - 20).unwrap();
        assert_eq!(check(&[data[0], (SIZE / 2, &[0; 3]), data[2]]), 0);
    }
    assert!(read_proc_value("io", "rchar:") < 20_000_000);
}

#[test]
fn zeros_are_written_if_hole_punching_is_unsupported() {
    let file = tempfile::tempfile().unwrap();
    file.write_all_at(&[1; 10_000], 0).unwrap();
    zero_fill(&file, 5, 9_000).unwrap();
    let expected = [vec![1; 5], vec![0; 8_995], vec![1; 1_000]].concat();
    assert_eq!(fs::read(path_of(&file)).unwrap(), expected);
}

#[test]
fn hashes_round_trip_in_both_encodings() {
    let mut hashes = Hashes::default();
    [3, 1, 2, 9, 3].into_iter().zip(1..).for_each(|(index, n)| hashes.set(index, [n; 16]));
    for as_runs in [false, true] {
        let decoded = Hashes::decode(&hashes.encode(as_runs), as_runs).unwrap();
        let found = (0..11).map(|index| decoded.get(index).map_or(0, |hash| hash[0]));
        assert_eq!(found.collect::<Vec<_>>(), [0, 2, 3, 5, 0, 0, 0, 0, 0, 4, 0]);
    }
    hashes.set(1 << 40, [6; 16]);
    assert_eq!(hashes.encode(false).len(), 10 * 16, "what does not fit is left out");
}

#[test]
fn very_deep_path_is_copied_and_deleted_with_few_descriptors() {
    if !run_isolated(false) {
        return;
    }
    setrlimit(Resource::Nofile, Rlimit { current: Some(32), maximum: Some(32) }).unwrap();
    let name = "d".repeat(199);
    let deep: PathBuf = std::iter::repeat_n(&name, 100).collect();
    for bench in Fixture::both() {
        let mut folder = File::open(&bench.from).unwrap();
        for name in &deep {
            fs::create_dir(entry_path(&folder, name)).unwrap();
            folder = File::open(entry_path(&folder, name)).unwrap();
        }
        for text in ["deep", "changed"] {
            write(&entry_path(&folder, "file"), text.as_bytes());
            fs::hard_link(entry_path(&folder, "file"), entry_path(&folder, text)).unwrap();
            symlink("file", entry_path(&folder, format!("{text}-link"))).unwrap();
            bench.update();
            let copy = open_folder(&File::open(&bench.to).unwrap(), &deep).unwrap();
            assert_eq!(content(&path_of(&copy)), content(&path_of(&folder)));
        }
        crate::files::remove_path(&bench.from.join(&name)).unwrap();
        bench.update();
        assert_eq!(fs::read_dir(&bench.to).unwrap().count(), 0);
    }
}

/// Copies `MUSTER_TEST_FILES` new files in one folder, and then again without changes. Sender and receiver share the
/// process, so each of them needs less than the peak.
#[expect(clippy::print_stderr, reason = "it is also a benchmark")]
fn check_memory(mode: UpdateMode) {
    if !run_isolated(false) {
        return;
    }
    let n_files: u64 = std::env::var("MUSTER_TEST_FILES").map_or(5_000, |n| n.parse().unwrap());
    let bench = Fixture::new(mode);
    // Code and buffers do not count as growth.
    write(&bench.from.join("photo-0000000.jpg"), b"first");
    bench.update();
    for n in 0..n_files {
        fs::write(bench.from.join(format!("photo-{n:07}.jpg")), [1; 100]).unwrap();
    }
    let before = read_proc_value("status", "VmHWM:");
    for (pass, expected) in [("new", n_files * 100), ("unchanged", 0)] {
        let (progress, start) = (Progress::default(), Instant::now());
        bench.run(&progress, io::sink()).unwrap();
        assert_eq!(progress.received.into_inner(), expected);
        let (time, peak) =
            (start.elapsed(), read_proc_value("status", "VmHWM:") * 1024 / 1_000_000);
        eprintln!("{mode:?}, {n_files} {pass} files: {time:.1?}, peak memory {peak} MB");
    }
    assert_eq!(fs::read_dir(&bench.to).unwrap().count() as u64, n_files);
    let used = (read_proc_value("status", "VmHWM:") - before) * 1024;
    assert!(used < 2_000_000 + 100 * n_files, "{used} bytes");
}

#[test]
fn many_files_need_little_memory() {
    check_memory(UpdateMode::Direct);
}

#[test]
fn many_files_need_little_memory_in_a_journal() {
    check_memory(UpdateMode::Journal);
}
