//! Stores the records that result from each event, then executes the event's effects, in order. While the disk is slow,
//! the core continues, and pending records are written together. [`Effect::wait`] says which effects may overtake a
//! write.
//!
//! If writing fails, records are kept and written again every second. Effects that depend on them wait: other hosts do
//! not learn about decisions of this host (see [`Unwritten`]), and no machines are ordered. Running containers
//! continue, and their status is still sent to other hosts.

use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{sleep, timeout};

use muster_logic::core::{Effect, SLOW_WRITE_THRESHOLD, Wait};
use muster_logic::state::unwritten::Unwritten;
use muster_model::{HostId, StoreWrite};
use muster_runtime::supervisor::Supervisor;
use muster_swarm::Durability;

/// Maximum number of events whose effects wait for the disk. Beyond that, the core waits too.
const QUEUE_SIZE: usize = 256;
/// Interval between writes to a disk that refused the last one.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which a disk that does not answer counts as failing. A busy disk can take many seconds for a sync, but the
/// watchdog allows the core only a minute.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The error of writes from then on.
const STALLED: &str = "the disk does not answer";

/// Notifies the requester whether the results of an event were stored.
pub(crate) type CommitAck = oneshot::Sender<Result<(), String>>;

/// Results of one event.
#[derive(Debug)]
struct Entry {
    writes: Vec<StoreWrite>,
    durability: Durability,
    effects: Vec<Effect>,
    ack: Option<CommitAck>,
    _slot: OwnedSemaphorePermit,
}

/// Storage for records.
pub(crate) trait Disk: Send + Sync + 'static {
    /// Writes records atomically, including those of earlier failed calls. Blocks.
    ///
    /// # Errors
    ///
    /// The error message.
    fn write(&self, writes: &[StoreWrite], durability: Durability) -> Result<(), String>;
}

/// Executes effects.
pub(crate) trait EffectSink: Send + Sync + 'static {
    /// Starts an effect without waiting for its result.
    fn carry_out(&self, effect: Effect);

    /// Reports to the core whether the disk accepts writes.
    fn set_writable(&self, writable: bool);
}

/// Stores and executes effects in order.
pub(crate) struct EffectQueue {
    queue: mpsc::Sender<Entry>,
    /// Limits the entries in the channel and in the writer together. So the core stops answering probes at the moment
    /// at which its messages stop too.
    slots: Arc<Semaphore>,
    gate: Arc<Gate>,
}

impl EffectQueue {
    /// Starts the task that writes the records of `host`.
    pub(crate) fn start(
        host: HostId,
        unwritten: Unwritten,
        disk: Arc<impl Disk>,
        sink: Arc<dyn EffectSink>,
        supervisor: &Supervisor,
    ) -> Self {
        let (queue, inbox) = mpsc::channel(QUEUE_SIZE);
        let gate = Arc::new(Gate { host, sink, unwritten: Mutex::new(unwritten) });
        let writer = Writer {
            disk,
            gate: Arc::clone(&gate),
            inbox,
            current: Vec::new(),
            next: Vec::new(),
            is_failing: false,
            deferred: Vec::new(),
        };
        supervisor.spawn_essential("ledger", writer.run());
        Self { queue, slots: Arc::new(Semaphore::new(QUEUE_SIZE)), gate }
    }

    /// Adds the results of an event. `ack` is notified once they are stored.
    pub(crate) async fn push(&self, all: Vec<Effect>, ack: Option<CommitAck>) {
        let (mut writes, mut durability, mut effects) = (Vec::new(), Durability::Lazy, Vec::new());
        for effect in all {
            match effect {
                Effect::Persist { write, durable } => {
                    writes.push(write);
                    if durable {
                        durability = Durability::Synced;
                    }
                }
                effect if effect.wait() == Wait::Never => self.gate.pass(effect),
                effect => effects.push(effect),
            }
        }
        let is_idle = self.slots.available_permits() == QUEUE_SIZE;
        let may_pass = |effect: &Effect| is_idle && effect.wait() != Wait::UntilStored;
        if writes.is_empty() && ack.is_none() && effects.iter().all(may_pass) {
            effects.into_iter().for_each(|effect| self.gate.pass(effect));
            return;
        }
        let slot = Arc::clone(&self.slots).acquire_owned().await.expect("it is never closed");
        // The writer only stops with the agent, when effects no longer matter.
        let _ = self.queue.send(Entry { writes, durability, effects, ack, _slot: slot }).await;
    }
}

/// Executes effects, but withholds data that other hosts must not receive yet.
struct Gate {
    host: HostId,
    sink: Arc<dyn EffectSink>,
    unwritten: Mutex<Unwritten>,
}

impl Gate {
    fn pass(&self, effect: Effect) {
        let effect = match effect {
            Effect::Send { to, address, message } if !message.is_probe() => {
                let message = self.with(|unwritten| unwritten.strip(&self.host, message));
                message.map(|message| Effect::Send { to, address, message })
            }
            effect => Some(effect),
        };
        effect.into_iter().for_each(|effect| self.sink.carry_out(effect));
    }

    /// Executes the effects of an entry that do not wait for a slow write. A message with a decision that is in
    /// `unwritten` stays in the entry, to be sent again in full.
    fn pass_early(&self, entry: &mut Entry, unwritten: &Unwritten) {
        for effect in std::mem::take(&mut entry.effects) {
            match &effect {
                Effect::Send { to, address, message } => {
                    let stripped = unwritten.strip(&self.host, message.clone());
                    let is_complete = stripped.as_ref() == Some(message);
                    if let Some(message) = stripped {
                        self.sink.carry_out(Effect::Send {
                            to: to.clone(),
                            address: *address,
                            message,
                        });
                    }
                    entry.effects.extend((!is_complete).then_some(effect));
                }
                _ if effect.wait() == Wait::Briefly => self.sink.carry_out(effect),
                _ => entry.effects.push(effect),
            }
        }
    }

    fn with<T>(&self, change: impl FnOnce(&mut Unwritten) -> T) -> T {
        change(&mut self.unwritten.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The task that writes to disk.
struct Writer<D> {
    disk: Arc<D>,
    gate: Arc<Gate>,
    inbox: mpsc::Receiver<Entry>,
    /// The entries that are being written.
    current: Vec<Entry>,
    /// The entries that have arrived during a slow write.
    next: Vec<Entry>,
    is_failing: bool,
    /// Effects that wait for the disk to work again. The core orders one machine at a time, and stops voting.
    deferred: Vec<Effect>,
}

impl<D: Disk> Writer<D> {
    async fn run(mut self) {
        loop {
            self.current = std::mem::take(&mut self.next);
            if self.current.is_empty() {
                // Cancel-safe: unreceived entries stay in the channel.
                let received = self.inbox.recv_many(&mut self.current, QUEUE_SIZE);
                let received = match self.is_failing {
                    true => timeout(RETRY_INTERVAL, received).await.ok(),
                    false => Some(received.await),
                };
                if received == Some(0) {
                    return;
                }
            }
            let result = self.write().await;
            for Entry { effects, ack, _slot, .. } in std::mem::take(&mut self.current) {
                effects.into_iter().for_each(|effect| self.execute(effect));
                if let Some(ack) = ack {
                    // The requester may be gone.
                    let _ = ack.send(result.clone());
                }
            }
        }
    }

    fn execute(&mut self, effect: Effect) {
        match self.is_failing && effect.wait() == Wait::UntilStored {
            true => self.deferred.push(effect),
            false => self.gate.pass(effect),
        }
    }

    /// Writes the records of the current entries.
    async fn write(&mut self) -> Result<(), String> {
        let writes = Vec::from_iter(self.current.iter_mut().flat_map(|it| it.writes.drain(..)));
        if writes.is_empty() && !self.is_failing {
            return Ok(());
        }
        // Records of failed writes are written with these, and some of them have to be synced.
        let is_synced = |entry: &Entry| entry.durability == Durability::Synced;
        let synced = self.is_failing || self.current.iter().any(is_synced);
        let durability = if synced { Durability::Synced } else { Durability::Lazy };
        self.gate.with(|unwritten| unwritten.add(&self.gate.host, &writes));
        let disk = Arc::clone(&self.disk);
        let mut write = tokio::task::spawn_blocking(move || disk.write(&writes, durability));
        let (result, has_stalled) = match timeout(SLOW_WRITE_THRESHOLD, &mut write).await {
            Ok(result) => (result, false),
            Err(_) => self.await_slow(write).await,
        };
        let result = result.unwrap_or_else(|panic| Err(panic.to_string()));
        match &result {
            Ok(()) => self.gate.with(Unwritten::clear),
            Err(error) => self.fail(error),
        }
        // After a stall, deferred effects may depend on the next write.
        if self.is_failing && result.is_ok() && !has_stalled {
            tracing::info!("the store is writable again");
            self.is_failing = false;
            self.gate.sink.set_writable(true);
            self.deferred.drain(..).for_each(|effect| self.gate.pass(effect));
        }
        result
    }

    /// Waits for a slow write, and meanwhile executes the effects that do not depend on it. Also returns whether it took
    /// so long that all entries were treated as failed.
    async fn await_slow<T>(&mut self, write: impl Future<Output = T>) -> (T, bool) {
        let mut unwritten = self.gate.with(|unwritten| unwritten.clone());
        self.current.iter_mut().for_each(|entry| self.gate.pass_early(entry, &unwritten));
        let (mut write, mut stall) = (pin!(write), pin!(sleep(STALL_TIMEOUT)));
        let mut has_stalled = false;
        loop {
            // All branches are cancel-safe.
            let arrived = tokio::select! {
                result = &mut write => return (result, has_stalled),
                Some(entry) = self.inbox.recv() => Some(entry),
                () = &mut stall, if !has_stalled => None,
            };
            let entries = match arrived {
                Some(mut entry) => {
                    unwritten.add(&self.gate.host, &entry.writes);
                    self.gate.pass_early(&mut entry, &unwritten);
                    vec![entry]
                }
                None => {
                    has_stalled = true;
                    self.fail(STALLED);
                    self.current.drain(..).chain(self.next.drain(..)).collect()
                }
            };
            for mut entry in entries {
                if has_stalled {
                    self.give_up(&mut entry);
                }
                self.postpone(entry);
            }
        }
    }

    /// Treats an entry as if its write had failed. Its records are still written later.
    fn give_up(&mut self, entry: &mut Entry) {
        // The remaining messages have unwritten decisions, which other hosts request later.
        let effects = entry.effects.drain(..).filter(|it| !matches!(it, Effect::Send { .. }));
        effects.for_each(|effect| self.execute(effect));
        if let Some(ack) = entry.ack.take() {
            let _ = ack.send(Err(STALLED.to_owned()));
        }
    }

    /// Keeps an entry for the next write. If nothing waits for it, it is merged into the last one, so that the backlog
    /// never outgrows the state. The first entry always stays, and its slot keeps the queue from looking idle.
    fn postpone(&mut self, entry: Entry) {
        let is_awaited = entry.ack.is_some() || !entry.effects.is_empty();
        let Some(last) = self.next.last_mut().filter(|_| !is_awaited) else {
            return self.next.push(entry);
        };
        last.writes.retain(|old| !entry.writes.iter().any(|new| new.replaces(old)));
        last.writes.extend(entry.writes);
        if entry.durability == Durability::Synced {
            last.durability = Durability::Synced;
        }
    }

    fn fail(&mut self, error: &str) {
        if !std::mem::replace(&mut self.is_failing, true) {
            tracing::error!(error, "cannot write to the store; retrying every second");
            self.gate.sink.set_writable(false);
        }
    }
}

#[cfg(test)]
mod tests;
