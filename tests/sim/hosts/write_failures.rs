//! Transient write failures. A host does not publish decisions that it cannot persist, and nothing acknowledged is
//! lost.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_logic::core::Event;
use muster_logic::state::unwritten::Unwritten;
use muster_logic::{Delta, Message};
use muster_model::{Availability, HostId, HostWanted, Record, RecordKey, StoreWrite, Version};

use crate::simulator::apps::{shop, shop_name};
use crate::simulator::faults::kill_all;
use crate::simulator::invariants::settled;
use crate::simulator::run::{Run, SETTLE_TIMEOUT};
use crate::simulator::stall::Stall;
use crate::simulator::world::World;

/// Tracks which of an agent's decisions are withheld and which are on disk.
#[derive(Debug, Default)]
pub(crate) struct WriteTracker {
    pub(crate) unwritten: Unwritten,
    is_refused: bool,
    /// Like `is_refused`, but includes abandoned writes.
    pub(crate) is_failing: bool,
    /// Decisions that go to disk with the next write that succeeds.
    pending: BTreeMap<RecordKey, Version>,
    /// Decisions on disk.
    written: BTreeMap<RecordKey, Version>,
    /// The last barrier that waits for a write to succeed.
    barrier: Option<u64>,
    /// Set while the disk does not answer.
    pub(crate) stall: Option<Stall>,
}

/// Returns true for a host's decisions, which it does not republish after a restart.
fn is_decision(record: &Record, owner: &HostId) -> bool {
    let decides = match record.key {
        RecordKey::Plan(_)
        | RecordKey::Removed(_)
        | RecordKey::Wanted(_)
        | RecordKey::Operator(_)
        | RecordKey::Asked(_)
        | RecordKey::Provider
        | RecordKey::Fleet
        | RecordKey::Stored(_)
        | RecordKey::Backups
        | RecordKey::Standbys
        | RecordKey::Other(_) => true,
        RecordKey::Host | RecordKey::Replicas(_) | RecordKey::Measured(_) => false,
    };
    decides && record.owner == *owner
}

impl WriteTracker {
    /// Returns true if the last write failed.
    pub(crate) fn is_refused(&self) -> bool {
        self.is_refused
    }

    /// Returns the initial state of an agent that loads these records from disk.
    pub(crate) fn from_records(records: &[Record], me: &HostId) -> Self {
        let own = records.iter().filter(|record| is_decision(record, me));
        Self {
            written: own.map(|record| (record.key.clone(), record.version)).collect(),
            ..Self::default()
        }
    }
}

impl World {
    /// Records whether a write succeeded, as the agent's effect queue does.
    pub(crate) fn track_write(&mut self, index: usize, write: Option<&StoreWrite>, taken: bool) {
        let host = &mut self.hosts[index];
        let held = &mut host.writes;
        if let Some(StoreWrite::Record(record)) = write
            && is_decision(record, &host.id)
        {
            held.pending.insert(record.key.clone(), record.version);
            // It follows a plan that nobody else knows, as in a partition.
            self.diverged |= !taken && record.key.is_plan();
        }
        held.is_failing = !taken;
        held.unwritten.add(&host.id, write.map(std::slice::from_ref).unwrap_or_default());
        if taken {
            held.written.append(&mut held.pending);
            held.unwritten.clear();
        }
        if held.is_refused == taken {
            held.is_refused = !taken;
            self.event_after(index, Duration::ZERO, Event::Writable(taken));
        }
        if let Some(number) = self.hosts[index].writes.barrier.take() {
            self.pass_barrier(index, number);
        }
    }

    /// Tells the core that its earlier writes are on disk, as soon as they are.
    pub(crate) fn pass_barrier(&mut self, index: usize, number: u64) {
        match self.hosts[index].writes.is_refused {
            true => self.hosts[index].writes.barrier = Some(number),
            false => self.event_after(index, Duration::ZERO, Event::Persisted(number)),
        }
    }

    /// Retries a host's failed writes, if any.
    pub(crate) fn retry_writes(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        if host.writes.is_refused && host.writes.stall.is_none() && host.disk.retry_writes() {
            self.track_write(index, None, true);
        }
    }

    /// Returns the part of a message that may be sent. Decisions are withheld until their author has persisted them.
    pub(crate) fn filter_outgoing(&self, index: usize, message: Message) -> Option<Message> {
        let host = &self.hosts[index];
        let message = host.writes.unwritten.strip(&host.id, message)?;
        let records: &[Record] = match &message {
            Message::Delta(Delta { records, .. }) => records.as_slice(),
            Message::Page(page) => &page.delta.records,
            _ => &[],
        };
        for record in records.iter().filter(|record| is_decision(record, &host.id)) {
            let written = host.writes.written.get(&record.key);
            let is_written = written.is_some_and(|version| *version >= record.version);
            assert!(is_written, "{} tells of {:?} before it is on disk", host.name, record.key);
        }
        Some(message)
    }

    /// Persists a change before passing it to the core, as an agent does. Returns true if it was accepted.
    pub(crate) fn change(&mut self, index: usize, change: Event) -> bool {
        let host = &mut self.hosts[index];
        let Some(core) = &host.core else { return false };
        let writes = core.draft(&change);
        let [write] = writes.as_slice() else { panic!("{writes:?}") };
        let taken = host.disk.write_or_refuse(write);
        self.handle_write_result(index, taken);
        if taken {
            self.event(index, change);
        }
        taken
    }
}

/// Some disks repeatedly reject writes while users make changes and hosts lose power.
pub(crate) fn transient_write_failures(run: &mut Run) {
    for round in 0..6 {
        let (refusing, _) = run.random_split();
        let full = run.rng.below(2) == 0;
        refuse(run, &refusing, full, true);
        for step in 0..4 {
            let at = run.random_host();
            run.world.submit(at, shop(2 + step, &format!("{round}.{step}")), "up");
            set_availability(run, step == 3);
            run.wait_millis(0, 2_000);
        }
        let victim = run.random_host();
        kill_all(run, victim);
        run.world.run_for(Duration::from_secs(5));
        // A host with a working disk plans, so the last change is applied everywhere.
        run.up(&shop(3, &format!("{round}")), "up");
        let app = shop_name();
        run.expect_within(SETTLE_TIMEOUT, "not settled while some disks refuse writes", |world| {
            settled(world, &app)
        });
        if run.rng.below(2) == 0 {
            let victim = refusing[0];
            run.world.power_off(victim);
            run.wait_millis(0, 20_000);
            refuse(run, &refusing, full, false);
            run.world.power_on(victim);
        }
        refuse(run, &refusing, full, false);
        run.expect_settled("after the disks could be written again");
    }
}

fn refuse(run: &Run, hosts: &[usize], full: bool, refuse: bool) {
    for host in hosts {
        let files = &run.world.hosts[*host].disk.files;
        if full {
            files.set_room(refuse.then_some(0));
        } else {
            files.set_read_only(refuse);
        }
    }
}

/// Drains a host or reactivates all hosts. A rejected change leaves no trace.
fn set_availability(run: &mut Run, active: bool) {
    let at = run.random_host();
    for subject in 0..run.n_hosts() {
        let Some(core) = &run.world.hosts[at].core else { return };
        let (id, view) = (run.world.hosts[subject].id.clone(), core.view());
        let before = view.hosts[&id].wanted.cloned();
        let drains = !active && subject == 0;
        let availability = if drains { Availability::Drain } else { Availability::Active };
        let number = before.as_ref().map_or(0, |wanted| wanted.number) + 1;
        let wanted = HostWanted { number, availability, labels: None };
        if !run.world.change(at, Event::Wanted(id.clone(), wanted)) {
            let view = run.world.hosts[at].core().view();
            let now = view.hosts[&id].wanted.map_or(0, |wanted| wanted.number);
            assert!(now < number, "a host knows of a change that its disk refused");
        }
    }
}
