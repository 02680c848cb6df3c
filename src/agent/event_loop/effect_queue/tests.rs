//! Which effects wait for a disk that is slow, stalled or full.

use std::net::SocketAddr;
use std::sync::Condvar;
use std::sync::atomic::Ordering;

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
    let queue =
        EffectQueue::start("me".into(), Unwritten::default(), Arc::clone(disk), sink, &supervisor);
    (queue, seen, supervisor)
}

fn persist() -> Effect {
    Effect::Persist { write: StoreWrite::ForgetPeer { host: "a".into() }, durable: true }
}

fn decide(key: RecordKey) -> Effect {
    Effect::Persist { write: StoreWrite::Record(record(key)), durable: true }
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

// The paused clock stands still while a write blocks, so the write never counts as slow.
#[tokio::test(start_paused = true)]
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
async fn slow_write_delays_decisions_but_no_other_messages() {
    let disk = Arc::new(SlowDisk::default());
    let (queue, mut seen, supervisor) = start(&disk);
    queue
        .push(vec![decide(RecordKey::Standbys), send_record(RecordKey::Standbys), gossip()], None)
        .await;
    disk.begun.notified().await;
    tokio::time::advance(SLOW_WRITE_THRESHOLD).await;
    assert_eq!(seen.recv().await.unwrap(), "news Host");
    disk.allow();
    assert_eq!(seen.recv().await.unwrap(), "news Standbys");
    supervisor.stop().await;
}

#[tokio::test(start_paused = true)]
async fn stalled_disk_counts_as_failing_and_never_blocks_the_core() {
    let disk = Arc::new(SlowDisk::default());
    let (queue, mut seen, supervisor) = start(&disk);
    let votes = vec![
        decide(RecordKey::Standbys),
        Effect::Barrier(1),
        send_record(RecordKey::Standbys),
        gossip(),
    ];
    queue.push(votes, None).await;
    disk.begun.notified().await;
    tokio::time::advance(SLOW_WRITE_THRESHOLD).await;
    assert_eq!(seen.recv().await.unwrap(), "news Host");

    let (ack, stored) = oneshot::channel();
    queue.push(vec![decide(RecordKey::Backups), send_record(RecordKey::Backups)], Some(ack)).await;
    // The queue never fills up, so the core keeps running.
    for _ in 0..=QUEUE_SIZE {
        queue.push(vec![persist(), gossip()], None).await;
        assert_eq!(seen.recv().await.unwrap(), "news Host");
    }
    tokio::time::advance(STALL_TIMEOUT).await;
    assert_eq!(seen.recv().await.unwrap(), "writable: false");
    assert_eq!(stored.await.unwrap(), Err(STALLED.to_owned()));
    for _ in 0..=QUEUE_SIZE {
        queue
            .push(vec![decide(RecordKey::Backups), send_record(RecordKey::Backups), gossip()], None)
            .await;
        assert_eq!(seen.recv().await.unwrap(), "news Host");
    }

    disk.allow();
    disk.begun.notified().await;
    assert!(seen.try_recv().is_err(), "the first write did not store the later decisions");
    disk.allow();
    for expected in ["writable: true", "Barrier(1)"] {
        assert_eq!(seen.recv().await.unwrap(), expected);
    }
    assert_eq!(disk.state.lock().unwrap().1, [1, 2], "each key is written once");
    queue.push(vec![send_record(RecordKey::Backups)], None).await;
    assert_eq!(seen.recv().await.unwrap(), "news Backups");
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
