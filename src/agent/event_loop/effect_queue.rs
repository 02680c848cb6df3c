//! Stores the records that result from each event, then executes the event's effects, in order. While the disk is slow,
//! the core continues, and pending records are written together. Probes do not wait, since they do not depend on
//! writes.
//!
//! If writing fails, records are kept and written again every second. Effects that depend on them wait: other hosts do
//! not learn about decisions of this host (see [`Unwritten`]), and no machines are ordered. Running containers
//! continue, and their status is still sent to other hosts.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use muster_logic::core::Effect;
use muster_logic::state::unwritten::Unwritten;
use muster_model::{HostId, StoreWrite};
use muster_runtime::supervisor::Supervisor;
use muster_swarm::Durability;

/// Maximum number of events whose effects wait for the disk. Beyond that, the core waits too.
const QUEUE_SIZE: usize = 256;
/// Interval between writes to a disk that refused the last one.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Notifies the requester whether the results of an event were stored.
pub(crate) type CommitAck = oneshot::Sender<Result<(), String>>;

/// Results of one event.
#[derive(Debug)]
struct Entry {
    writes: Vec<StoreWrite>,
    durability: Durability,
    effects: Vec<Effect>,
    ack: Option<CommitAck>,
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
    /// Number of entries whose effects are pending.
    n_waiting: Arc<AtomicUsize>,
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
        let n_waiting = Arc::new(AtomicUsize::new(0));
        let gate = Arc::new(Gate { host, sink, unwritten: Mutex::new(unwritten) });
        let writer = Writer {
            disk,
            gate: Arc::clone(&gate),
            n_waiting: Arc::clone(&n_waiting),
            is_failing: false,
            provider_requests: Vec::new(),
        };
        supervisor.spawn_essential("ledger", writer.run(inbox));
        Self { queue, n_waiting, gate }
    }

    /// Adds the results of an event. `ack` is notified once they are stored.
    pub(crate) async fn push(&self, effects: Vec<Effect>, ack: Option<CommitAck>) {
        let mut entry =
            Entry { writes: Vec::new(), durability: Durability::Lazy, effects: Vec::new(), ack };
        for effect in effects {
            match effect {
                Effect::Persist { write, durable } => {
                    entry.writes.push(write);
                    if durable {
                        entry.durability = Durability::Synced;
                    }
                }
                Effect::Send { ref message, .. } if message.is_probe() => self.gate.pass(effect),
                Effect::Knock { .. } | Effect::Probe(_) => self.gate.pass(effect),
                Effect::Send { .. }
                | Effect::Execute(..)
                | Effect::Network(_)
                | Effect::Names(_)
                | Effect::Know(_)
                | Effect::Provide(_)
                | Effect::Refuse(_) => entry.effects.push(effect),
            }
        }
        let idle = self.n_waiting.load(Ordering::Acquire) == 0;
        if entry.writes.is_empty() && entry.ack.is_none() && (idle || entry.effects.is_empty()) {
            entry.effects.into_iter().for_each(|effect| self.gate.pass(effect));
            return;
        }
        self.n_waiting.fetch_add(1, Ordering::AcqRel);
        // The writer only stops with the agent, when effects no longer matter.
        let _ = self.queue.send(entry).await;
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

    fn with<T>(&self, change: impl FnOnce(&mut Unwritten) -> T) -> T {
        change(&mut self.unwritten.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The task that writes to disk.
struct Writer<D> {
    disk: Arc<D>,
    gate: Arc<Gate>,
    n_waiting: Arc<AtomicUsize>,
    is_failing: bool,
    /// Machines to order once the decision is on disk. The core decides on one at a time.
    provider_requests: Vec<Effect>,
}

impl<D: Disk> Writer<D> {
    async fn run(mut self, mut inbox: mpsc::Receiver<Entry>) {
        let mut entries = Vec::with_capacity(QUEUE_SIZE);
        loop {
            // Cancel-safe: unreceived entries stay in the channel.
            let received = inbox.recv_many(&mut entries, QUEUE_SIZE);
            let received = match self.is_failing {
                true => tokio::time::timeout(RETRY_INTERVAL, received).await.ok(),
                false => Some(received.await),
            };
            if received == Some(0) {
                return;
            }
            let writes: Vec<StoreWrite> =
                entries.iter_mut().flat_map(|entry| entry.writes.drain(..)).collect();
            let synced = entries.iter().any(|entry| entry.durability == Durability::Synced);
            let result = self.write(writes, synced).await;
            for Entry { effects, ack, .. } in entries.drain(..) {
                effects.into_iter().for_each(|effect| self.execute(effect));
                if let Some(ack) = ack {
                    // The requester may be gone.
                    let _ = ack.send(result.clone());
                }
                self.n_waiting.fetch_sub(1, Ordering::AcqRel);
            }
        }
    }

    fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::Provide(_) if self.is_failing => self.provider_requests.push(effect),
            effect => self.gate.pass(effect),
        }
    }

    async fn write(&mut self, writes: Vec<StoreWrite>, synced: bool) -> Result<(), String> {
        if writes.is_empty() && !self.is_failing {
            return Ok(());
        }
        // Records of failed writes are written with these, and some of them have to be synced.
        let synced = synced || self.is_failing;
        let durability = if synced { Durability::Synced } else { Durability::Lazy };
        let disk = Arc::clone(&self.disk);
        let write = tokio::task::spawn_blocking(move || {
            let result = disk.write(&writes, durability);
            (writes, result)
        });
        let (writes, result) = write.await.map_err(|error| error.to_string())?;
        self.gate.with(|unwritten| {
            unwritten.add(&self.gate.host, &writes);
            if result.is_ok() {
                unwritten.clear();
            }
        });
        match &result {
            Ok(()) if self.is_failing => {
                tracing::info!("the store is writable again");
                self.is_failing = false;
                self.gate.sink.set_writable(true);
                self.provider_requests.drain(..).for_each(|order| self.gate.pass(order));
            }
            Err(error) if !self.is_failing => {
                tracing::error!(error, "cannot write to the store; retrying every second");
                self.is_failing = true;
                self.gate.sink.set_writable(false);
            }
            Ok(()) | Err(_) => {}
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::Condvar;

    use super::*;
    use muster_logic::autoscale::hosts::{ProviderRequest, Verb};
    use muster_logic::{Delta, Message, Probe, ProbeKind};
    use muster_model::{Record, RecordBody, RecordKey, Version};

    /// A disk whose writes only complete when the test allows it.
    #[derive(Default)]
    struct SlowDisk {
        state: Mutex<(usize, Vec<usize>)>,
        changed: Condvar,
        begun: tokio::sync::Notify,
    }

    impl SlowDisk {
        /// Completes one write.
        fn allow(&self) {
            self.state.lock().unwrap().0 += 1;
            self.changed.notify_all();
        }
    }

    impl Disk for SlowDisk {
        fn write(&self, writes: &[StoreWrite], _: Durability) -> Result<(), String> {
            self.begun.notify_one();
            let mut state = self.state.lock().unwrap();
            while state.0 == 0 {
                state = self.changed.wait(state).unwrap();
            }
            state.0 -= 1;
            state.1.push(writes.len());
            Ok(())
        }
    }

    /// A disk that is full until the test changes it.
    #[derive(Default)]
    struct FullDisk {
        has_room: std::sync::atomic::AtomicBool,
    }

    impl Disk for FullDisk {
        fn write(&self, _: &[StoreWrite], _: Durability) -> Result<(), String> {
            match self.has_room.load(Ordering::Relaxed) {
                true => Ok(()),
                false => Err("no space left".to_owned()),
            }
        }
    }

    /// Records the names of executed effects.
    struct RecordingSink(mpsc::UnboundedSender<String>);

    impl EffectSink for RecordingSink {
        fn carry_out(&self, effect: Effect) {
            let name = match effect {
                Effect::Send { message: Message::Probe(_), .. } => "probe".to_owned(),
                Effect::Send { message: Message::Delta(delta), .. } => {
                    let keys = delta.records.iter().map(|record| format!(" {:?}", record.key));
                    format!("news{}", keys.collect::<String>())
                }
                Effect::Provide(_) => "order".to_owned(),
                other => format!("{other:?}"),
            };
            self.0.send(name).unwrap();
        }

        fn set_writable(&self, writable: bool) {
            self.0.send(format!("writable: {writable}")).unwrap();
        }
    }

    fn start(disk: &Arc<impl Disk>) -> (EffectQueue, mpsc::UnboundedReceiver<String>, Supervisor) {
        let supervisor = Supervisor::new();
        let (done, seen) = mpsc::unbounded_channel();
        let sink = Arc::new(RecordingSink(done));
        let queue = EffectQueue::start(
            "me".into(),
            Unwritten::default(),
            Arc::clone(disk),
            sink,
            &supervisor,
        );
        (queue, seen, supervisor)
    }

    fn persist() -> Effect {
        Effect::Persist { write: StoreWrite::ForgetPeer { host: "a".into() }, durable: true }
    }

    fn send(message: Message) -> Effect {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        Effect::Send { to: HostId::from("b"), address, message }
    }

    fn gossip() -> Effect {
        // An empty message is not sent while records are withheld.
        send_record(RecordKey::Host)
    }

    fn record(key: RecordKey) -> Record {
        Record { owner: "me".into(), key, version: Version::default(), body: RecordBody::null() }
    }

    fn send_record(key: RecordKey) -> Effect {
        send(Message::Delta(Delta { records: vec![record(key)], revisions: Vec::new() }))
    }

    fn probe() -> Effect {
        send(Message::Probe(Probe { kind: ProbeKind::Ping, sequence: 1, news: Vec::new() }))
    }

    #[tokio::test]
    async fn row_24_slow_disk_delays_durable_effects_but_not_probes() {
        let disk = Arc::new(SlowDisk::default());
        let (queue, mut seen, supervisor) = start(&disk);
        let (ack, stored) = oneshot::channel();
        queue.push(vec![persist(), gossip()], Some(ack)).await;
        disk.begun.notified().await;
        // Events continue while the disk has not responded.
        for _ in 0..20 {
            queue.push(vec![persist(), probe(), gossip()], None).await;
            assert_eq!(seen.recv().await.unwrap(), "probe");
        }
        assert!(seen.try_recv().is_err(), "something was sent before it was stored");
        disk.allow();
        stored.await.unwrap().unwrap();
        assert_eq!(seen.recv().await.unwrap(), "news Host");
        disk.allow();
        for _ in 0..20 {
            assert_eq!(seen.recv().await.unwrap(), "news Host");
        }
        // Records that arrived while the disk was busy are written together.
        let writes = disk.state.lock().unwrap().1.clone();
        assert_eq!((writes.len(), writes.iter().sum::<usize>()), (2, 21), "{writes:?}");
        // Without pending writes, effects that need no disk are executed immediately.
        queue.push(vec![gossip()], None).await;
        assert_eq!(seen.try_recv().unwrap(), "news Host");
        supervisor.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn row_20_decisions_wait_while_the_disk_is_full() {
        let disk = Arc::new(FullDisk::default());
        let (queue, mut seen, supervisor) = start(&disk);
        let plan = || RecordKey::Plan("shop".into());
        let decided = Effect::Persist { write: StoreWrite::Record(record(plan())), durable: true };
        let (ack, stored) = oneshot::channel();
        let order = Effect::Provide(Box::new(ProviderRequest {
            verb: Verb::List,
            machine: None,
            host: None,
            need: None,
            reason: String::new(),
            command: String::new(),
            limit: RETRY_INTERVAL,
            join_within: RETRY_INTERVAL,
        }));
        let effects = vec![decided, probe(), send_record(plan()), order, gossip()];
        queue.push(effects, Some(ack)).await;
        assert_eq!(stored.await.unwrap(), Err("no space left".to_owned()));
        // Later messages do not contain it either.
        queue.push(vec![send_record(plan()), gossip()], None).await;
        for expected in ["probe", "writable: false", "news Host", "news Host"] {
            assert_eq!(seen.recv().await.unwrap(), expected);
        }
        assert!(seen.try_recv().is_err(), "a decision left before it was on disk");
        // Without further events, the writer retries by itself.
        disk.has_room.store(true, Ordering::Relaxed);
        for expected in ["writable: true", "order"] {
            assert_eq!(seen.recv().await.unwrap(), expected);
        }
        queue.push(vec![send_record(plan())], None).await;
        assert_eq!(seen.recv().await.unwrap(), "news Plan(AppName(\"shop\"))");
        supervisor.stop().await;
    }
}
