//! Decides whether a periodic observation has to query the engine. That costs the daemon even more than the agent.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::event_loop::core_handle::{BUSY_PERIOD, CoreHandle, IDLE_INTERVAL};
use muster_docker::dynamic::Engine;
use muster_runtime::procfs;
use muster_runtime::timers::next_tick;

/// Maximum time between full resyncs.
const FULL_RESYNC_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct Resync {
    /// Completes with the engine's next event. Only exists while the cluster is idle.
    event: Option<BoxFuture<'static, ()>>,
    machine: (Vec<String>, Option<SystemTime>),
    /// Deadline for the next resync if no event triggers one.
    deadline: Option<Instant>,
    next_listing: Option<Instant>,
}

impl Resync {
    pub(super) fn is_due(&mut self, core: &CoreHandle, engine: &Arc<dyn Engine>) -> bool {
        if core.changed_at.borrow().elapsed() < BUSY_PERIOD {
            *self = Self::default();
            return true;
        }
        let machine = machine_state();
        let is_due = machine != self.machine || self.deadline.is_none_or(|at| at <= Instant::now());
        // Resync once more after subscribing, to catch missed events.
        (self.machine, self.deadline) =
            (machine, self.event.is_some().then(|| next_tick(FULL_RESYNC_INTERVAL)));
        let engine = Arc::clone(engine);
        self.event
            .get_or_insert_with(|| async move { _ = engine.await_object_change().await }.boxed());
        is_due
    }

    /// Returns true if the containers should be listed between full resyncs, to catch a lost event or a hung engine.
    pub(super) fn is_listing_due(&mut self) -> bool {
        self.next_listing.replace(next_tick(IDLE_INTERVAL)).is_some_and(|at| at <= Instant::now())
    }

    /// Follows the engine's events. Never completes, and is cancel-safe.
    pub(super) async fn watch(&mut self) -> ! {
        if let Some(event) = &mut self.event {
            event.await;
            *self = Self::default();
        }
        std::future::pending().await
    }
}

/// Returns a value that changes when a device or a socket appears or disappears.
fn machine_state() -> (Vec<String>, Option<SystemTime>) {
    let read = |path| procfs::read(path).unwrap_or_default();
    let sockets = read("/proc/net/sockstat") + &read("/proc/net/sockstat6");
    let counts = sockets.split("inuse").skip(1).filter_map(|rest| rest.split_whitespace().next());
    let counts = counts.map(str::to_owned).chain([read("/sys/kernel/uevent_seqnum")]);
    (counts.collect(), fs::metadata("/dev").and_then(|folder| folder.modified()).ok())
}
