//! The task that owns the core: processes one event at a time, and passes its effects on in order.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, Span};

use super::clock::Clock;
use super::core_handle::{Command, CoreHandle};
use super::counters::GossipCounters;
use super::effect_queue::{CommitAck, Disk, EffectQueue, EffectSink};
use super::exit_reason::ExitReason;
use super::heartbeats::Heartbeats;
use super::parker::Parker;
use super::progress::Progress;
use crate::containers::executor::Executor;
use crate::containers::observer::ObserverHandle;
use crate::containers::probes;
use crate::rpc::encode;
use muster_logic::autoscale::hosts::{ProviderRequest, Reply};
use muster_logic::core::{Core, Effect, Event};
use muster_logic::host::operation::{Failure, Operation, OperationId};
use muster_logic::state::quarantine::{self, Suspect, attempt};
use muster_logic::state::unwritten::Unwritten;
use muster_model::{HostId, NameTable, NetworkIntent, StoreWrite};
use muster_monitoring::events::Reporter;
use muster_monitoring::spans;
use muster_runtime::supervisor::Supervisor;
use muster_swarm::{Durability, Store, Transport, tcp_probe};

/// Maximum time that the start of a container waits for the first firewall rules.
const FIREWALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The components that execute the core's effects.
#[derive(Debug)]
pub(crate) struct EffectHandlers {
    pub(crate) executor: Arc<Executor>,
    pub(crate) observer: ObserverHandle,
    /// Sends messages.
    pub(crate) transport: Transport,
    /// Receives the desired network configuration.
    pub(crate) network: watch::Sender<Option<NetworkIntent>>,
    /// Whether the firewall rules were applied since the agent started.
    pub(crate) has_firewall: watch::Receiver<bool>,
    /// Receives the names for the DNS resolver.
    pub(crate) names: watch::Sender<Arc<NameTable>>,
    /// Id of this host.
    pub(crate) host: HostId,
    /// Counts sent messages.
    pub(crate) counters: Arc<GossipCounters>,
    /// Runs the provider.
    pub(crate) provider: mpsc::Sender<ProviderRequest>,
    /// Set when this host was removed from the cluster.
    pub(crate) removed: watch::Sender<bool>,
    pub(crate) supervisor: Supervisor,
}

/// Starts the task that owns the core. Records are written to `store`, `reporter` records events, and `end` is set if
/// the core panics. After a panic, the next core [is more cautious](quarantine::handle).
pub(crate) fn start(
    core: Core,
    clock: Clock,
    store: Store,
    reporter: Reporter,
    handlers: EffectHandlers,
    (end, has_panicked): (watch::Sender<Option<ExitReason>>, bool),
) -> CoreHandle {
    let (handle, inbox) = CoreHandle::new(clock);
    let supervisor = handlers.supervisor.clone();
    let host = handlers.host.clone();
    let heartbeats = Heartbeats::new(handlers.transport.clone(), Arc::clone(&handlers.counters));
    let (writable, disk) = watch::channel(true);
    supervisor.spawn_until_stop("disk state", report_writable(disk, handle.clone()));
    let sink = Arc::new(EffectDispatcher { handlers, core: handle.clone(), writable });
    let unwritten = Unwritten::after_load(&host, core.state());
    let queue = EffectQueue::start(host, unwritten, Arc::new(store), sink, &supervisor);
    let driver = Driver {
        core,
        has_panicked,
        clock,
        reporter,
        queue,
        heartbeats,
        changed: handle.changed.clone(),
        changed_at: handle.changed_at.clone(),
    };
    let stop = supervisor.stop_token().child_token();
    supervisor.spawn("core", async move {
        // Also stops the thread if the runtime drops this task.
        let (_guard, span) = (stop.clone().drop_guard(), Span::current());
        let run = move || {
            let parker = Parker::default();
            span.in_scope(|| parker.block_on(driver.run(inbox, &parker, &stop)))
        };
        let result = tokio::task::spawn_blocking(run).await;
        // A panic elsewhere in this task also leaves the host without a core.
        if let Err(quarantine) = result.unwrap_or_else(|_| Err(BTreeSet::new())) {
            end.send_replace(Some(ExitReason::Panicked(quarantine)));
        }
    });
    handle
}

struct Driver {
    core: Core,
    /// See [`quarantine::handle`].
    has_panicked: bool,
    clock: Clock,
    reporter: Reporter,
    queue: EffectQueue,
    heartbeats: Heartbeats,
    changed: watch::Sender<()>,
    changed_at: watch::Sender<Instant>,
}

/// Tells the core whether the disk accepts writes.
async fn report_writable(mut writable: watch::Receiver<bool>, core: CoreHandle) {
    while writable.changed().await.is_ok() {
        let now = *writable.borrow_and_update();
        core.event(Event::Writable(now)).await;
    }
}

struct EffectDispatcher {
    handlers: EffectHandlers,
    core: CoreHandle,
    writable: watch::Sender<bool>,
}

impl EffectSink for EffectDispatcher {
    fn carry_out(&self, effect: Effect) {
        self.handlers.dispatch(effect, &self.core);
    }

    fn set_writable(&self, writable: bool) {
        self.writable.send_replace(writable);
    }
}

impl Driver {
    /// Runs until cancelled or all handles are dropped. If the core panics, returns the inputs to quarantine.
    async fn run(
        mut self,
        mut inbox: mpsc::Receiver<Command>,
        parker: &Parker,
        stop: &CancellationToken,
    ) -> Result<(), BTreeSet<Suspect>> {
        let mut stopped = pin!(stop.cancelled());
        loop {
            let deadline = self.clock.instant(self.core.next_deadline());
            // All branches are cancel-safe: commands stay in the channel until they are received.
            let command = tokio::select! {
                command = inbox.recv() => match command {
                    Some(command) => command,
                    None => return Ok(()),
                },
                ack = self.heartbeats.next_ack() => Command::Event(ack),
                () = parker.sleep_until(deadline) => Command::Event(Event::Timer),
                () = &mut stopped => return Ok(()),
            };
            match command {
                Command::Event(event) => self.handle_event(event, None).await?,
                Command::Query(query) => {
                    // Reading changes nothing. The requester is notified when the reply is dropped.
                    let _ = attempt(|| query(&self.core));
                }
                Command::Commit(event, reply) => self.handle_event(event, Some(reply)).await?,
            }
        }
    }

    /// Processes an event. Its effects are executed in order, starting with writes to disk.
    async fn handle_event(
        &mut self,
        event: Event,
        ack: Option<CommitAck>,
    ) -> Result<(), BTreeSet<Suspect>> {
        let (now, mut effects) = (self.clock.now(), Vec::new());
        let known = self.core.state().quarantine().clone();
        let version = |core: &Core| (core.state().changes(), core.membership().changes());
        let before = version(&self.core);
        let core = &mut self.core;
        quarantine::handle(core, now, event, &mut effects, Core::handle, self.has_panicked)?;
        let membership = self.core.membership();
        self.heartbeats.update_lease(membership, self.clock);
        if membership.is_stable() {
            effects.retain(|effect| !self.heartbeats.try_send(effect));
        }
        for suspect in self.core.state().quarantine().difference(&known) {
            tracing::error!("this agent {suspect}");
        }
        self.reporter.record(&self.core, now.wall);
        self.queue.push(effects, ack).await;
        self.changed.send_replace(());
        if version(&self.core) != before {
            self.changed_at.send_replace(Instant::now());
        }
        Ok(())
    }
}

impl Disk for Store {
    fn write(&self, writes: &[StoreWrite], durability: Durability) -> Result<(), String> {
        Store::write(self, writes, durability)
            .map_err(|error| muster_runtime::telemetry::chain(&error))
    }
}

impl EffectHandlers {
    fn dispatch(&self, effect: Effect, core: &CoreHandle) {
        match effect {
            Effect::Send { to, address, message } => {
                let bytes = encode(&message);
                if message.is_probe() {
                    self.counters.probes_sent.add(bytes.len());
                    self.transport.send_datagram(&to, address, bytes);
                } else {
                    self.counters.messages_sent.add(bytes.len());
                    self.transport.send(&to, address, bytes);
                }
            }
            Effect::Knock { to, address } => self.tcp_probe(to, address, core.clone()),
            Effect::Execute(id, operation) => self.execute(id, operation, core.clone()),
            Effect::Probe(probe) => {
                let engine = Arc::clone(&self.executor.engine);
                probes::start(engine, probe, core.clone(), &self.supervisor);
            }
            Effect::Network(intent) => {
                self.network.send_replace(Some(intent));
            }
            Effect::Names(names) => {
                self.names.send_replace(names);
            }
            Effect::Know(hosts) => self.transport.set_known(hosts),
            Effect::Provide(ask) => self.call_provider(*ask, core.clone()),
            Effect::Barrier(number) => {
                let core = core.clone();
                let report = async move { core.event(Event::Persisted(number)).await };
                self.supervisor.spawn_until_stop("barrier", report);
            }
            Effect::Refuse(hosts) => {
                if hosts.contains(&self.host) && !self.removed.send_replace(true) {
                    tracing::warn!(
                        "this host was removed from its cluster: its containers are being removed, \
                         but volumes are kept; to join again as a new host, run `muster cluster join TOKEN`"
                    );
                }
                self.transport.set_refused(hosts);
            }
            Effect::Persist { .. } => {
                debug_assert!(false, "bug: records are written before this point");
            }
        }
    }

    fn call_provider(&self, request: ProviderRequest, core: CoreHandle) {
        // The core waits for a response, even if the queue is full.
        if let Err(refused) = self.provider.try_send(request) {
            let request = Box::new(refused.into_inner());
            let reply =
                Reply::Refused { reason: "the agent is busy".to_owned(), retry_after: None };
            self.supervisor.spawn_until_stop("provider", async move {
                core.event(Event::Provided(request, reply)).await;
            });
        }
    }

    fn tcp_probe(&self, host: HostId, address: SocketAddr, core: CoreHandle) {
        self.supervisor.spawn_until_stop("knock", async move {
            let answered = tcp_probe(address).await;
            core.event(Event::Knocked { host, answered }).await;
        });
    }

    fn execute(&self, id: OperationId, operation: Operation, core: CoreHandle) {
        let executor = Arc::clone(&self.executor);
        let observer = self.observer.clone();
        let has_firewall = self.has_firewall.clone();
        tracing::debug!(?operation, "operation");
        self.supervisor.spawn_until_stop("operation", async move {
            let progress = Progress { id, core: core.clone() };
            let span = if let Operation::Run(run) = &operation {
                let span = spans::rollout(&run.replica.app, &run.revision);
                span.in_scope(|| tracing::info!(replica = %run.replica, "starting a container"));
                span
            } else {
                Span::none()
            };
            let result = match await_firewall(has_firewall, &operation).await {
                Ok(()) => executor.execute(operation, &progress).instrument(span.clone()).await,
                Err(failure) => Err(failure),
            };
            if let Err(failure) = &result {
                span.in_scope(|| tracing::warn!(reason = failure.reason, "operation failed"));
            }
            // Report the engine's current state first; otherwise the core would repeat the operation.
            match &result {
                Err(failure) if failure.no_room => observer.report_disk_full().await,
                Ok(()) | Err(_) => observer.observe().await,
            }
            core.event(Event::Finished(id, result)).await;
        });
    }
}

/// Delays the start of a container until the firewall rules exist. After a reboot there are none, and Docker
/// does not protect our bridges.
async fn await_firewall(
    mut has_firewall: watch::Receiver<bool>,
    operation: &Operation,
) -> Result<(), Failure> {
    if !matches!(operation, Operation::Run(_) | Operation::Start { .. }) {
        return Ok(());
    }
    let applied =
        tokio::time::timeout(FIREWALL_TIMEOUT, has_firewall.wait_for(|is_applied| *is_applied))
            .await;
    if applied.is_ok_and(|applied| applied.is_ok()) {
        return Ok(());
    }
    let reason = "the firewall rules of this host could not be applied; see its agent log";
    Err(Failure::from(reason.to_owned()))
}
