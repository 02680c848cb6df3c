//! After any kind of failure, all confirmed data is present, and nothing else.

use super::super::fake::FakeFiles;
use super::super::format::PLAIN;
use super::*;
use crate::store::encryption::StateKey;
use muster_model::Rng;

const TABLE: u8 = 7;

/// Returns all keys and values.
fn read_all(journal: &Journal<FakeFiles>) -> BTreeMap<String, Vec<u8>> {
    let entries = journal.scan(TABLE).map(|entry| entry.unwrap());
    entries.map(|(key, value)| (key.to_owned(), value)).collect()
}

fn open(files: &FakeFiles) -> (Journal<FakeFiles>, bool) {
    Journal::open(files.clone(), Encryption::default()).unwrap()
}

/// Returns the `n`th change of the tests: sets one of a few keys, and sometimes deletes another one.
fn change(n: u64) -> Batch {
    let mut batch = Batch::default();
    batch.put(TABLE, &format!("key{}", n % 7), format!("value {n} ").repeat(9).into_bytes());
    if n % 5 == 4 {
        batch.forget(TABLE, &format!("key{}", (n + 3) % 7));
    }
    batch
}

/// Returns the expected state after the first `n` changes.
fn expected_after(n: u64) -> BTreeMap<String, Vec<u8>> {
    let mut state = BTreeMap::new();
    for ((_, key), value) in (0..n).flat_map(|n| change(n).changes) {
        match value {
            Some(value) => state.insert(key, value),
            None => state.remove(&key),
        };
    }
    state
}

/// Returns a new journal with the first `n_changes` changes on disk.
fn journal_after(n_changes: u64) -> (FakeFiles, Journal<FakeFiles>) {
    let files = FakeFiles::default();
    let (mut journal, _) = open(&files);
    for n in 0..n_changes {
        journal.commit(&change(n), true).unwrap();
    }
    (files, journal)
}

/// Creates two generations of files. Returns the number of changes before the second one.
fn write_two_generations() -> (BTreeMap<u64, Vec<u8>>, u64, u64) {
    let (files, mut journal) = journal_after(20);
    journal.rotate().unwrap();
    for n in 20..40 {
        journal.commit(&change(n), true).unwrap();
    }
    assert_eq!(read_all(&journal), expected_after(40));
    let contents = files.contents();
    assert_eq!(contents.len(), 2);
    (contents, 20, 40)
}

#[test]
fn row_25_truncation_at_any_byte_recovers_earlier_changes() {
    let (contents, first, all_changes) = write_two_generations();
    let (newest, whole) = contents.last_key_value().unwrap();
    let mut n_seen = 0;
    for length in 0..=whole.len() {
        let mut cut = contents.clone();
        cut.get_mut(newest).unwrap().truncate(length);
        let files = FakeFiles::of(cut);
        let (mut journal, _) = open(&files);
        let state = read_all(&journal);
        // After each truncation, the state is that after some number of changes, which increases with the length.
        let n = (n_seen.max(first)..=all_changes).find(|n| expected_after(*n) == state);
        n_seen = n.unwrap_or_else(|| panic!("cut at {length}: no state that ever was: {state:?}"));
        journal.commit(&change(n_seen), true).unwrap();
        drop(journal);
        let (journal, damaged) = open(&files);
        assert!(!damaged, "cut at {length}: it was repaired");
        assert_eq!(read_all(&journal), expected_after(n_seen + 1), "cut at {length}");
    }
    assert_eq!(n_seen, all_changes);
}

#[test]
fn row_25_flipped_bit_loses_at_most_one_change() {
    let (contents, _, all_changes) = write_two_generations();
    let known: Vec<BTreeMap<String, Vec<u8>>> = (0..=all_changes).map(expected_after).collect();
    let ever = |key: &String, value: &Vec<u8>| known.iter().any(|s| s.get(key) == Some(value));
    let newest = *contents.last_key_value().unwrap().0;
    let mut n_noticed = 0;
    for at in 0..contents[&newest].len() {
        let mut flipped = contents.clone();
        flipped.get_mut(&newest).unwrap()[at] ^= 1 << (at % 8);
        let (journal, damaged) = open(&FakeFiles::of(flipped));
        let state = read_all(&journal);
        n_noticed += usize::from(damaged);
        for (key, value) in &state {
            assert!(ever(key, value), "flipped at {at}: `{key}` has a value that never was");
        }
        let wanted = expected_after(all_changes);
        let differ = wanted.iter().filter(|(key, value)| state.get(*key) != Some(*value)).count();
        // A change sets one key and deletes at most one.
        assert!(differ <= 1, "flipped at {at}: {differ} keys differ");
        assert!(
            damaged || state == wanted || state == expected_after(all_changes - 1),
            "flipped at {at}"
        );
    }
    // Damage in the last change looks like a power failure.
    assert!(n_noticed * 10 > contents[&newest].len() * 9, "only {n_noticed} flips were noticed");
}

#[test]
fn row_25_journal_opens_with_both_files_corrupt() {
    let (contents, ..) = write_two_generations();
    let mut rng = Rng::new(25);
    for _ in 0..300 {
        let mut damaged = contents.clone();
        for bytes in damaged.values_mut() {
            for _ in 0..1 + rng.below(4) {
                let at = rng.below(bytes.len() as u64) as usize;
                bytes[at] ^= 1 << rng.below(8);
            }
        }
        let files = FakeFiles::of(damaged);
        let (mut journal, _) = open(&files);
        journal.commit(&change(99), true).unwrap();
        let state = read_all(&journal);
        assert_eq!(read_all(&open(&files).0), state);
    }
}

#[test]
fn unreadable_files_are_reported_and_kept() {
    for content in [&b""[..], b"hello", &[0; 8192], &[0xf5; 4096]] {
        let contents = BTreeMap::from([(1, content.to_vec())]);
        let files = FakeFiles::of(contents.clone());
        let error = Journal::open(files.clone(), Encryption::default()).unwrap_err();
        assert!(matches!(error, OpenError::Unreadable), "{error:?}");
        assert_eq!(files.contents(), contents, "it was changed");
    }
}

#[test]
fn newer_format_is_rejected() {
    let mut head = FrameWriter::new(Kind::Header);
    head.push(INTERNAL_KEY.0, INTERNAL_KEY.1, Some(&7_u32.to_le_bytes()));
    let files = FakeFiles::of(BTreeMap::from([(1, head.finish(0))]));
    let error = Journal::open(files, Encryption::default()).unwrap_err();
    assert!(matches!(error, OpenError::Newer(7)), "{error:?}");
}

#[test]
fn file_full_of_frame_markers_is_read_in_bounded_time() {
    // Each looks like a frame that is nearly as long as the file.
    let mut bytes = Vec::new();
    for _ in 0..50_000 {
        bytes.extend([0xf5, b'm', b'j', b'1']);
        bytes.extend(900_000_u32.to_le_bytes());
        bytes.extend([0; 12]);
    }
    let start = std::time::Instant::now();
    assert!(frame::read(&bytes).frames.is_empty());
    // Without a limit, it would take minutes.
    assert!(start.elapsed().as_secs() < 30);
}

#[test]
fn row_20_writes_fail_on_a_full_disk_then_recover() {
    let (files, mut journal) = journal_after(10);
    let used: usize = files.contents().values().map(Vec::len).sum();
    files.set_room(Some(used + 50));
    for _ in 0..5 {
        assert!(journal.commit(&change(10), true).is_err());
        assert_eq!(read_all(&journal), expected_after(10));
    }
    // An agent that starts with a full disk finds all of its data.
    assert_eq!(read_all(&open(&files).0), expected_after(10));
    files.set_room(None);
    journal.commit(&change(10), true).unwrap();
    assert_eq!(read_all(&open(&files).0), expected_after(11));
}

#[test]
fn row_22_writes_fail_on_a_read_only_disk_then_recover() {
    let (files, mut journal) = journal_after(1);
    files.set_read_only(true);
    assert!(journal.commit(&change(1), true).is_err());
    assert_eq!(read_all(&journal), expected_after(1));
    files.set_read_only(false);
    journal.commit(&change(1), true).unwrap();
    assert_eq!(read_all(&open(&files).0), expected_after(2));
}

#[test]
fn row_23_failed_sync_is_not_treated_as_durable_on_retry() {
    let (files, mut journal) = journal_after(1);
    // The data is not on disk yet, and the failed sync loses it.
    journal.commit(&change(1), false).unwrap();
    files.fail_next_sync();
    assert!(journal.commit(&change(2), true).is_err());
    // The kernel would now report success for the old file.
    journal.commit(&change(2), true).unwrap();
    files.restart(|_| 0);
    let (journal, damaged) = open(&files);
    assert_eq!((read_all(&journal), damaged), (expected_after(3), false));
}

#[test]
fn row_23_failed_publish_does_not_hide_later_changes() {
    let (files, mut journal) = journal_after(1);
    files.fail_next_publish();
    assert!(journal.rotate().is_err());
    journal.commit(&change(1), true).unwrap();
    assert_eq!(read_all(&open(&files).0), expected_after(2));
}

#[test]
fn rotation_keeps_two_generations() {
    let (files, mut journal) = journal_after(0);
    let large = vec![b'x'; 100_000];
    for n in 0..100 {
        let mut batch = Batch::default();
        batch.put(TABLE, &format!("key{}", n % 3), large.clone());
        journal.commit(&batch, false).unwrap();
    }
    let contents = files.contents();
    assert_eq!(contents.len(), 2);
    let longest = contents.values().map(Vec::len).max().unwrap() as u64;
    assert!(longest < GARBAGE_BYTES_MIN + 5 * 100_100, "{longest} bytes");
    assert_eq!(read_all(&open(&files).0).len(), 3);
}

fn encrypted(byte: u8) -> Encryption {
    Encryption::on(StateKey::new(&[byte; 32], "state.key".into()))
}

fn decrypted(byte: u8) -> Encryption {
    Encryption::off(encrypted(byte).key().cloned())
}

/// Returns true if a key or value of the tests is in the files as plaintext.
fn contains_plaintext(files: &FakeFiles) -> bool {
    let has = |bytes: &Vec<u8>, word: &[u8]| bytes.windows(word.len()).any(|found| found == word);
    files.contents().values().any(|bytes| has(bytes, b"value") || has(bytes, b"key1"))
}

fn formats(files: &FakeFiles) -> Vec<Option<u32>> {
    let contents = files.contents();
    contents.values().map(|bytes| format::format_of(bytes, &frame::read(bytes))).collect()
}

#[test]
fn row_55_encrypted_files_contain_no_plaintext() {
    let files = FakeFiles::default();
    let (mut journal, _) = Journal::open(files.clone(), encrypted(1)).unwrap();
    for n in 0..20 {
        journal.commit(&change(n), n % 2 == 0).unwrap();
        if n == 10 {
            journal.rotate().unwrap();
        }
    }
    assert_eq!(read_all(&journal), expected_after(20));
    assert!(!contains_plaintext(&files));
    let (journal, damaged) = Journal::open(files.clone(), encrypted(1)).unwrap();
    assert_eq!((read_all(&journal), damaged), (expected_after(20), false));
    assert!(contains_plaintext(&FakeFiles::of(write_two_generations().0)), "it would be found");
}

/// Converts the files repeatedly, with a power failure one call later each time, until the conversion completes.
fn convert(contents: &BTreeMap<u64, Vec<u8>>, encryption: &Encryption, wanted: u32) {
    let mut n_cuts = 0;
    for calls in 1.. {
        let files = FakeFiles::of(contents.clone());
        files.power_for(calls);
        // The files are usable at any time.
        let (journal, damaged) = Journal::open(files.clone(), encryption.clone()).unwrap();
        assert_eq!((read_all(&journal), damaged), (expected_after(40), false), "{calls} calls");
        let was_cut = files.is_off();
        n_cuts += usize::from(was_cut);
        files.restart(|_| 0);
        let (journal, damaged) = Journal::open(files.clone(), encryption.clone()).unwrap();
        assert_eq!(
            (read_all(&journal), damaged),
            (expected_after(40), false),
            "{calls} calls, then a start"
        );
        assert_eq!(formats(&files), [Some(wanted); 2], "{calls} calls");
        assert_eq!(contains_plaintext(&files), wanted == PLAIN, "{calls} calls");
        if !was_cut {
            break;
        }
    }
    assert!(n_cuts > 10, "only {n_cuts} cuts");
}

#[test]
fn row_26_power_failure_during_conversion_loses_no_data() {
    let (contents, ..) = write_two_generations();
    convert(&contents, &encrypted(1), ENCRYPTED);
    let files = FakeFiles::of(contents);
    Journal::open(files.clone(), encrypted(1)).unwrap();
    convert(&files.contents(), &decrypted(1), PLAIN);
}

#[test]
fn open_without_the_right_key_fails_without_changes() {
    let files = FakeFiles::of(write_two_generations().0);
    Journal::open(files.clone(), encrypted(1)).unwrap();
    let contents = files.contents();
    for other in [encrypted(2), decrypted(2), Encryption::default()] {
        let error = Journal::open(files.clone(), other).unwrap_err();
        assert!(matches!(error, OpenError::Locked), "{error:?}");
        assert_eq!(files.contents(), contents, "it was changed");
    }
}

#[test]
fn full_disk_delays_the_conversion() {
    let files = FakeFiles::of(write_two_generations().0);
    let used: usize = files.contents().values().map(Vec::len).sum();
    files.set_room(Some(used + 300));
    let (mut journal, _) = Journal::open(files.clone(), encrypted(1)).unwrap();
    journal.commit(&change(40), true).unwrap();
    // The released version can read the file as well.
    assert_eq!(read_all(&open(&files).0), expected_after(41));
    files.set_room(None);
    let (journal, _) = Journal::open(files.clone(), encrypted(1)).unwrap();
    assert_eq!(read_all(&journal), expected_after(41));
    assert!(!contains_plaintext(&files));
}
