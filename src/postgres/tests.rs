//! Logs that are written here by PostgreSQL's rules. `tests/cluster` has real servers.

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

use crate::server::Server;
use crate::wal::{Layout, PAGE_SIZE};
use crate::{Confirmations, Received, check, check_live, install, stream};

const SIZE: usize = 1 << 20;
const LAYOUT: Layout = Layout { system: 7, timeline: 1, segment_size: SIZE as u64 };
const CONTROL: &str = "data/global/pg_control";
const RUNNING: u64 = 6;
const SHUT_DOWN: u64 = 1;

/// A log from position 0, with the end of each record. The first segment is not used.
struct Log {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Log {
    /// Returns four segments of records with many lengths, and a switch in the second.
    fn new(fill: u8) -> Self {
        let (mut log, mut previous) = (Self { bytes: vec![0; SIZE], ends: Vec::new() }, 0);
        while log.bytes.len() < 4 * SIZE + SIZE / 2 {
            let is_switch = log.ends.len() == 150;
            let body = vec![fill; if is_switch { 0 } else { log.ends.len() * 977 % 20_000 }];
            let length = (24 + body.len() as u32).to_le_bytes();
            let kind = [if is_switch { 0x40 } else { 0 }, 0, 0, 0];
            let header = [&length[..], &[0; 4], &(previous as u64).to_le_bytes(), &kind].concat();
            let checksum = crc32c::crc32c_append(crc32c::crc32c(&body), &header).to_le_bytes();
            log.bytes.resize(log.bytes.len().next_multiple_of(8), 0);
            log.begin_page(0);
            previous = log.bytes.len();
            let record = [&header[..], &checksum, &body].concat();
            for (n, byte) in record.iter().enumerate() {
                log.begin_page(record.len() - n);
                log.bytes.push(*byte);
            }
            log.ends.push(log.bytes.len());
            if is_switch {
                log.bytes.resize(log.bytes.len().next_multiple_of(SIZE), 0);
            }
        }
        log
    }

    fn begin_page(&mut self, rest: usize) {
        let address = self.bytes.len() as u64;
        if address.is_multiple_of(PAGE_SIZE) {
            self.bytes.extend([0x10, 0xD1, u8::from(rest > 0), 0, 1, 0, 0, 0]);
            let long =
                [LAYOUT.system, 0].into_iter().filter(|_| address.is_multiple_of(SIZE as u64));
            self.bytes
                .extend([address, rest as u64].into_iter().chain(long).flat_map(u64::to_le_bytes));
        }
    }

    /// Returns the segments of the log up to a position.
    fn segments(&self, end: usize) -> Vec<(String, Vec<u8>)> {
        let mut bytes = self.bytes[..end].to_vec();
        bytes.resize(end.next_multiple_of(SIZE), 0);
        let numbered = (0..).zip(bytes.chunks(SIZE)).skip(1);
        numbered.map(|(n, bytes)| (LAYOUT.file_name(n), bytes.to_vec())).collect()
    }
}

/// Returns a `pg_control` with this `state`.
fn control_file(state: u64) -> Vec<u8> {
    let fields = [LAYOUT.system, 0, state, 0, 0, SIZE as u64 + 40, 1, 0];
    let content = fields.map(u64::to_le_bytes).concat();
    [&content[..], &crc32c::crc32c(&content).to_le_bytes(), &[0; 1000]].concat()
}

/// A copy of a running server, and a stream.
struct Standby(TempDir);

impl Standby {
    fn new(copy: (&Log, usize), stream: (&Log, usize)) -> Self {
        let this = Self(tempfile::tempdir().unwrap());
        for folder in ["data/global", "data/pg_wal", "stream"] {
            fs::create_dir_all(this.path(folder)).unwrap();
        }
        fs::write(this.path(CONTROL), control_file(RUNNING)).unwrap();
        for (name, bytes) in copy.0.segments(copy.1) {
            fs::write(this.path("data/pg_wal").join(name), bytes).unwrap();
        }
        for (n, (name, bytes)) in stream.0.segments(stream.1).into_iter().rev().enumerate() {
            let name = if n == 0 { name + ".partial" } else { name };
            fs::write(this.path("stream").join(name), bytes).unwrap();
        }
        this
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    fn segment(&self, n: u64) -> PathBuf {
        self.path("stream").join(LAYOUT.file_name(n))
    }

    fn install(&self) -> Option<String> {
        self.install_after(0)
    }

    fn install_after(&self, confirmed: usize) -> Option<String> {
        let log = Received { folder: &self.path("stream"), confirmed: confirmed as u64 };
        let [checked, installed] =
            [check, install].map(|run| run(self.0.path(), "data", log).unwrap());
        assert_eq!(checked, installed);
        installed
    }

    fn check_live(&self, confirmed: usize) -> Option<String> {
        let confirmed = confirmed.next_multiple_of(8) as u64;
        check_live(self.0.path(), "data", Received { folder: &self.path("stream"), confirmed })
            .unwrap()
    }

    fn has(&self, log: &Log, end: usize) -> bool {
        let (folder, expected) = (self.path("data/pg_wal"), log.segments(end));
        fs::read_dir(&folder).unwrap().count() == expected.len()
            && expected.iter().all(|(name, bytes)| fs::read(folder.join(name)).unwrap() == *bytes)
    }
}

#[test]
fn longer_of_copy_and_stream_counts() {
    let log = Log::new(1);
    let ends = [3, 140, 150, 151, log.ends.len() - 1].map(|n| log.ends[n]);
    for (copied, streamed) in ends.iter().flat_map(|one| ends.map(|other| (*one, other))) {
        let standby = Standby::new((&log, copied), (&log, streamed));
        assert_eq!(standby.check_live(streamed), None, "{copied} {streamed}");
        let results = [standby.install_after(streamed.next_multiple_of(8)), standby.install()];
        assert_eq!(results, [None, None], "{copied} {streamed}");
        assert!(standby.has(&log, copied.max(streamed)), "{copied} {streamed}");
    }
}

#[test]
fn record_that_was_cut_off_is_no_damage() {
    let log = Log::new(1);
    for cut in [2 * SIZE, 4 * SIZE + 3 * PAGE_SIZE as usize] {
        let standby = Standby::new((&log, log.ends[3]), (&log, cut));
        assert_eq!([standby.check_live(cut), standby.install_after(cut)], [None, None]);
        assert!(standby.has(&log, *log.ends.iter().rfind(|end| **end <= cut).unwrap()));
    }
}

#[test]
fn gap_or_damage_is_reported_and_what_precedes_it_is_kept() {
    let log = Log::new(1);
    let (all, before) = (log.bytes.len(), |at| *log.ends.iter().rfind(|end| **end <= at).unwrap());
    let standby = Standby::new((&log, log.ends[3]), (&log, all));
    fs::remove_file(standby.segment(3)).unwrap();
    assert!(standby.check_live(all).unwrap().contains("has a gap"));
    assert!(standby.install().unwrap().contains("has a gap"));
    assert!(standby.has(&log, before(3 * SIZE)));

    for flipped in [log.ends[200] - 1, all - 1] {
        let mut damaged = Log::new(1);
        damaged.bytes[flipped] ^= 4;
        let standby = Standby::new((&log, log.ends[3]), (&damaged, all));
        assert!(standby.install().unwrap().contains("is damaged"));
        assert!(standby.has(&log, before(flipped)));
    }
}

#[test]
fn damage_to_a_live_log_counts_up_to_the_confirmed_position() {
    let log = Log::new(1);
    for n in [4, 200, log.ends.len() - 1] {
        let mut damaged = Log::new(1);
        damaged.bytes[log.ends[n] - 1] ^= 4;
        let standby = Standby::new((&log, log.ends[3]), (&damaged, log.bytes.len()));
        assert_eq!(standby.check_live(log.ends[n - 1]), None, "{n}");
        for confirmed in [log.ends[n], log.bytes.len()] {
            assert!(standby.check_live(confirmed).unwrap().contains("is damaged"), "{n}");
        }
    }
}

#[test]
fn confirmation_of_a_switch_covers_the_rest_of_its_segment() {
    let log = Log::new(1);
    let end = log.ends[150].next_multiple_of(SIZE);
    assert_eq!(Standby::new((&log, log.ends[3]), (&log, end)).install_after(end), None);
}

#[test]
fn only_status_updates_confirm_a_position() {
    let message =
        |kind: &[u8], body: &[u8]| [kind, &(body.len() as u32 + 4).to_be_bytes(), body].concat();
    let update = |flushed: u64| {
        let positions = [flushed + 8, flushed, 0, 0].map(u64::to_be_bytes).concat();
        message(b"d", &[b"r", &positions[..], &[0]].concat())
    };
    let decoy = [&[b'x'; 17][..], &update(9 << 40)].concat();
    let start = [message(b"", &decoy), message(b"Q", &decoy), message(b"c", b"")].concat();
    let bytes = [start, update(1), update(3 << 32), update(0)].concat();
    for size in 1..=bytes.len() {
        let mut all = Confirmations::default();
        assert_eq!(
            bytes.chunks(size).map(|chunk| all.feed(chunk)).collect::<Vec<_>>().pop(),
            Some(3 << 32)
        );
    }
}

#[test]
fn loss_of_the_end_is_reported() {
    let (log, missing) = (Log::new(1), Some("the end of the log is missing"));
    let [all, earlier] = [1, 2].map(|n| log.ends[log.ends.len() - n]);
    let losses: [fn(PathBuf); 2] =
        [|path| fs::remove_file(path).unwrap(), |path| fs::write(path, "").unwrap()];
    for lose in losses {
        let standby = Standby::new((&log, log.ends[3]), (&log, all));
        let received = Received { folder: &standby.path("stream"), confirmed: all as u64 };
        assert_eq!(check(standby.0.path(), "data", received).unwrap(), None);
        assert!(standby.has(&log, log.ends[3]), "the check has changed the copy");
        lose(standby.segment(4).with_extension("partial"));
        assert_eq!(standby.check_live(all).as_deref(), missing);
        assert_eq!(standby.install_after(all).as_deref(), missing);
    }
    // The stream is rolled back by one record, which only a newer copy makes up for.
    for (copied, expected) in [(log.ends[3], missing), (all, None)] {
        let standby = Standby::new((&log, copied), (&log, earlier));
        assert_eq!(standby.install_after(all).as_deref(), expected);
    }
}

#[test]
fn stream_that_does_not_continue_the_copy_is_left_out() {
    let (log, other) = (Log::new(1), Log::new(2));
    let (copied, all) = (log.ends[3], log.bytes.len());
    let changes: [fn(&Standby); 5] = [
        |it| stream::prune(&it.path("stream"), &LAYOUT.file_name(2)).unwrap(),
        |it| stream::prune(&it.path("stream"), &LAYOUT.file_name(9)).unwrap(),
        |it| fs::remove_dir_all(it.path("stream")).unwrap(),
        |it| {
            let mut control = control_file(RUNNING);
            control[60] ^= 1;
            fs::write(it.path(CONTROL), control).unwrap();
        },
        |it| fs::write(it.path(CONTROL), control_file(SHUT_DOWN)).unwrap(),
    ];
    for (n, change) in changes.into_iter().enumerate() {
        let standby = Standby::new((&log, copied), (&log, all));
        change(&standby);
        assert!(standby.install().is_some() && standby.has(&log, copied), "{n}");
    }
    let standby = Standby::new((&log, copied), (&other, all));
    assert!(standby.install().is_some() && standby.has(&log, copied));
}

#[test]
fn links_lead_nowhere() {
    let log = Log::new(1);
    let standby = Standby::new((&log, log.ends[3]), (&log, log.bytes.len()));
    fs::rename(standby.path("data/pg_wal"), standby.path("outside")).unwrap();
    std::os::unix::fs::symlink(standby.path("outside"), standby.path("data/pg_wal")).unwrap();
    assert!(standby.install().is_some());
    assert_eq!(fs::read_dir(standby.path("outside")).unwrap().count(), 1);
}

#[test]
fn settings_that_could_lose_a_commit_are_obstacles() {
    let usual = "server_version_num=150018\nwal_level=replica\nfsync=on\nsynchronous_commit=on\n\
                 max_wal_senders=10\nwal_block_size=8192\nrecovery=false\noverridden=false\n";
    let parse = |line: &str| Server::parse(&format!("{usual}{line}"));
    let own = parse("synchronous_standby_names=muster_12");
    assert_eq!((own.session, own.obstacle), (Some(12), None));
    assert!(Server::parse("").obstacle.is_some());
    for line in "server_version_num=120022 server_version_num=190000 wal_level=minimal fsync=off \
                 synchronous_commit=remote_write max_wal_senders=0 wal_block_size=4096 recovery=true \
                 overridden=true linked=true synchronous_standby_names=*"
        .split(' ')
    {
        assert!(parse(line).obstacle.is_some(), "{line}");
    }
}
