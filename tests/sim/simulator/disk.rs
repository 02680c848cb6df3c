//! A host's disk: the real store on in-memory files that can lose power mid-write. Unsynced data is lost, wholly or
//! partly, when the agent or its machine dies.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use muster_logic::Rng;
use muster_model::{HostId, StoreWrite};
use muster_swarm::store::fake::FakeFiles;
use muster_swarm::store::journal::{Batch, Journal};
use muster_swarm::store::{Saved, put_write};
use muster_swarm::{Encryption, StateKey};

/// The disk of one host.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    pub(crate) files: FakeFiles,
    /// Open while the agent runs.
    journal: Option<Journal<FakeFiles>>,
    /// Records written since the last one that was synced.
    unsynced: u64,
    /// Records that may have been lost in crashes.
    pub(crate) lost: u64,
    /// Number of starts at which the store reported data loss.
    pub(crate) damaged: u64,
}

impl Disk {
    /// Creates a disk with these peers stored.
    pub(crate) fn with_peers(peers: &[(HostId, SocketAddr)]) -> Self {
        let mut disk = Self::default();
        let (mut journal, _) =
            Journal::open(disk.files.clone(), Encryption::default()).expect("it is empty");
        let mut batch = Batch::default();
        for (host, address) in peers {
            put_write(&mut batch, &StoreWrite::Peer { host: host.clone(), address: *address });
        }
        journal.commit(&batch, true).expect("nothing fails");
        disk.journal = Some(journal);
        disk
    }

    /// Returns the state that a starting agent loads.
    pub(crate) fn start(&mut self) -> Saved {
        let (mut journal, damaged) =
            Journal::open(self.files.clone(), Encryption::default()).expect("it opens");
        let saved = Saved::begin(&mut journal, damaged).expect("all of it can be read");
        self.damaged += u64::from(damaged);
        self.journal = Some(journal);
        saved
    }

    /// Writes a record, and returns true on success. A durable write also syncs all earlier ones.
    pub(crate) fn write(&mut self, write: &StoreWrite, durable: bool) -> bool {
        let Some(journal) = &mut self.journal else { return false };
        let mut batch = Batch::default();
        put_write(&mut batch, write);
        let taken = journal.write(batch, durable).is_ok();
        self.unsynced = if durable && taken { 0 } else { self.unsynced + 1 };
        taken
    }

    /// Retries failed writes. Returns true on success.
    pub(crate) fn retry_writes(&mut self) -> bool {
        self.journal.as_mut().is_some_and(|journal| journal.write(Batch::default(), true).is_ok())
    }

    /// Writes a record, and discards it if the write fails. Returns true on success.
    pub(crate) fn write_or_refuse(&mut self, write: &StoreWrite) -> bool {
        let Some(journal) = &mut self.journal else { return false };
        let mut batch = Batch::default();
        put_write(&mut batch, write);
        journal.commit(&batch, true).is_ok()
    }

    /// Simulates an agent crash, which may lose unsynced writes.
    pub(crate) fn crash(&mut self, rng: &mut Rng) {
        self.journal = None;
        self.lost += std::mem::take(&mut self.unsynced);
        self.files.restart(|most| rng.below(most + 1));
    }
}

/// A table that no record uses.
const TABLE: u8 = 200;

/// A value's length depends on `n`, which determines when a new generation starts.
fn value(n: u64) -> Vec<u8> {
    n.to_string().repeat(if n.is_multiple_of(40) { 60_000 } else { 40 }).into_bytes()
}

fn expected(state: &BTreeMap<String, u64>) -> BTreeMap<String, Vec<u8>> {
    state.iter().map(|(key, n)| (key.clone(), value(*n))).collect()
}

fn contents(journal: &Journal<FakeFiles>) -> BTreeMap<String, Vec<u8>> {
    let entries = journal.scan(TABLE).map(|entry| entry.expect("it can be read"));
    entries.map(|(key, value)| (key.to_owned(), value)).collect()
}

/// Repeatedly modifies a store and cuts the power at a random call. Each time, the store must recover to the state
/// after one of the changes, with no acknowledged change missing. Encryption is toggled along the way, so that power
/// cuts also hit the file conversion.
pub(crate) fn cut_power(seed: u64, cuts: u64) {
    let mut rng = Rng::new(seed);
    let files = FakeFiles::default();
    let key = StateKey::new(&[7; 32], "state.key".into());
    let either = [Encryption::on(key.clone()), Encryption::off(Some(key))];
    let mut state: BTreeMap<String, u64> = BTreeMap::new();
    let mut n = 0;
    for cut in 0..cuts {
        // The power fails either while the store opens or during a change.
        files.power_for(1 + rng.below(60));
        let encryption = &either[rng.below(2) as usize];
        let Ok((mut journal, damaged)) = Journal::open(files.clone(), encryption.clone()) else {
            assert!(files.is_off(), "seed {seed}: cut {cut}: it does not open");
            files.restart(|most| rng.below(most + 1));
            continue;
        };
        assert!(!damaged, "seed {seed}: cut {cut} is taken for damage");
        assert!(
            contents(&journal) == expected(&state),
            "seed {seed}: before cut {cut} it was another state"
        );
        // Valid states after recovery: the last synced one, or any later one.
        let mut possible = vec![state.clone()];
        loop {
            n += 1;
            let mut batch = Batch::default();
            for _ in 0..1 + rng.below(3) {
                let key = rng.below(6).to_string();
                if rng.below(5) == 0 {
                    batch.forget(TABLE, &key);
                    state.remove(&key);
                } else {
                    batch.put(TABLE, &key, value(n));
                    state.insert(key, n);
                }
            }
            let sync = rng.below(2) == 0;
            let done = journal.commit(&batch, sync).is_ok();
            if done && sync {
                possible.clear();
            }
            possible.push(state.clone());
            if !done {
                break;
            }
        }
        drop(journal);
        files.restart(|most| rng.below(most + 1));
        let (journal, _) = Journal::open(files.clone(), encryption.clone()).expect("it opens");
        let found = contents(&journal);
        let one = possible.iter().find(|state| expected(state) == found);
        state = one.unwrap_or_else(|| panic!("seed {seed}: cut {cut} lost a change")).clone();
    }
}
