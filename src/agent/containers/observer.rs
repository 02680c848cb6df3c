//! Observes the engine: after each hint about a change, after each operation, and periodically. Runs one observation at
//! a time, so that an older result never overwrites a newer one.

mod handle;
mod hardware;
mod ports;
mod resync;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

pub(crate) use self::handle::{ObserverHandle, channel};
use self::handle::{RefreshScope, Request, Requests};
use self::hardware::LanRouter;
use self::resync::Resync;
use super::adoption::Adoptions;
use super::devices;
use super::processes::Processes;
use super::requests::owner;
use crate::event_loop::core_handle::CoreHandle;
use crate::hosts::boot;
use crate::monitoring::logs::mask_checks;
use muster_docker::dynamic::Engine;
use muster_docker::{EngineError, EngineInfo, Labelled};
use muster_logic::core::Event;
use muster_logic::host::disk_pressure::DiskPressure;
use muster_logic::host::load::LoadAverage;
use muster_logic::host::operation::Observation;
use muster_model::{
    AnonymousVolume, AppName, Capacity, Container, HostFacts, Inventory, ReplicaId, Subnets,
    is_path_name,
};
use muster_monitoring::machine::LoadSampler;
use muster_runtime::supervisor::Supervisor;
use muster_runtime::timers::next_tick;
use muster_storage::pauses::PausedContainers;
use muster_storage::{Storage, space_of};
use muster_swarm::{Store, Transport};

/// Interval of periodic observations, as the event stream may lose events.
const RESYNC_INTERVAL: Duration = Duration::from_secs(5);
/// Time for which to collect events, as engine changes occur in bursts. Short enough to remove the endpoint of a
/// stopped container on every host within a quarter of a second.
const DEBOUNCE_WINDOW: Duration = Duration::from_millis(50);

/// Interval between checks of the containers' processes while the engine does not respond.
const PROCESS_CHECK_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(crate) struct ObserverDeps {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) storage: Storage,
    /// Provides the CA that this host uses.
    pub(crate) transport: Transport,
    /// Knows whether writes fail.
    pub(crate) store: Store,
    pub(crate) subnets: Subnets,
    /// Knows ports that muster takes over.
    pub(crate) adoptions: Arc<Adoptions>,
    /// Containers that are paused briefly.
    pub(crate) pauses: Arc<PausedContainers>,
}

pub(crate) fn start(
    deps: ObserverDeps,
    core: CoreHandle,
    facts: watch::Sender<HostFacts>,
    requests: Requests,
    supervisor: &Supervisor,
) {
    let observer = Observer {
        deps,
        core,
        facts,
        observed: Observation::default(),
        disk_pressure: DiskPressure::default(),
        load_sampler: LoadSampler::default(),
        lan_router: LanRouter::default(),
        processes: Processes::default(),
        load: LoadAverage::default(),
        folder: PathBuf::new(),
        is_engine_down: false,
        is_adapted: false,
    };
    supervisor.spawn_essential("observer", observer.run(requests.0));
}

struct Observer {
    deps: ObserverDeps,
    core: CoreHandle,
    facts: watch::Sender<HostFacts>,
    /// The last observed state.
    observed: Observation,
    disk_pressure: DiskPressure,
    load_sampler: LoadSampler,
    lan_router: LanRouter,
    processes: Processes,
    load: LoadAverage,
    /// Folder with the engine's images; empty while unknown.
    folder: PathBuf,
    /// The engine did not respond to the last request. It may return with another version.
    is_engine_down: bool,
    /// Whether our networks match the current version of the engine.
    is_adapted: bool,
}

enum Trigger {
    Request(Request),
    Hint,
    Resync,
    ProcessPoll,
}

impl Observer {
    async fn run(mut self, mut inbox: mpsc::Receiver<Request>) {
        let mut hints = self.deps.engine.changes();
        self.observe_load().await;
        // Observe first, so that the response to the first request is based on complete data.
        self.observe_host().await;
        self.observe().await;
        // Docker may stop before the next look at the host.
        self.processes.detect_visibility(&self.observed).await;
        let (mut resync, mut next) = (Resync::default(), Instant::now() + RESYNC_INTERVAL);
        let mut pulse = tokio::time::interval(PROCESS_CHECK_INTERVAL);
        pulse.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            // All branches are cancel-safe.
            let cause = tokio::select! {
                request = inbox.recv() => match request {
                    Some(request) => Trigger::Request(request),
                    None => return,
                },
                Some(()) = hints.next() => Trigger::Hint,
                () = tokio::time::sleep_until(next) => Trigger::Resync,
                never = resync.watch() => never,
                _ = pulse.tick(), if self.is_engine_down => Trigger::ProcessPoll,
            };
            let mut requests = Vec::new();
            let is_hint = matches!(cause, Trigger::Hint);
            let is_host_due = matches!(cause, Trigger::Resync) || self.is_engine_down;
            match cause {
                Trigger::Request(request) => requests.push(request),
                Trigger::Hint => tokio::time::sleep(DEBOUNCE_WINDOW).await,
                Trigger::Resync => {
                    next = next_tick(RESYNC_INTERVAL);
                    self.observe_load().await;
                    let is_healthy = !self.is_engine_down && self.is_adapted;
                    if is_healthy && !resync.is_due(&self.core, &self.deps.engine) {
                        if resync.is_listing_due() {
                            self.observe_containers().await;
                        }
                        self.observe_disk_space(false).await;
                        continue;
                    }
                }
                Trigger::ProcessPoll => {
                    self.observe_processes().await;
                    continue;
                }
            }
            if is_host_due {
                self.observe_host().await;
            }
            while let Ok(request) = inbox.try_recv() {
                requests.push(request);
            }
            if requests.iter().any(|request| request.scope == RefreshScope::Shutdown) {
                self.set_facts(|facts| facts.boot.shutting_down = true).await;
            }
            // The following observation covers all pending hints.
            while hints.next().now_or_never().flatten().is_some() {}
            // If the engine hangs, each request times out.
            if !self.is_engine_down {
                self.refresh(is_hint, &requests).await;
                if self.is_engine_down {
                    // Other hosts stop placing replicas here.
                    self.observe_host().await;
                }
            }
            if requests.iter().any(|request| request.scope == RefreshScope::DiskSpace) {
                self.observe_disk_space(true).await;
            }
            for request in requests {
                // The requester may be gone.
                let _ = request.reply.send(());
            }
        }
    }

    /// Refreshes what a caller requested or what an event may have changed.
    async fn refresh(&mut self, is_hint: bool, requests: &[Request]) {
        let wants = |scope: RefreshScope| requests.iter().any(|request| request.scope == scope);
        if is_hint && requests.is_empty() {
            self.observe_containers().await;
        } else {
            self.observe().await;
        }
        if !self.is_engine_down && wants(RefreshScope::Images) {
            self.observe_images().await;
        }
        if !self.is_engine_down && wants(RefreshScope::Host) {
            self.observe_host().await;
        }
    }

    /// Detects exited containers while the engine does not respond. Containers keep running with `live-restore`, or if
    /// the daemon was killed.
    async fn observe_processes(&mut self) {
        if self.processes.mark_exited(&mut self.observed).await {
            self.core.event(Event::Observed(self.observed.clone())).await;
        }
    }

    /// Observes containers, networks and volumes.
    async fn observe(&mut self) {
        let (engine, storage) = (&self.deps.engine, &self.deps.storage);
        let all = tokio::try_join!(engine.containers(), engine.networks(), storage.owned_volumes());
        let app = |name: &str| AppName::from(name);
        match all {
            Ok((mut containers, networks, volumes)) => {
                self.process(&mut containers).await;
                let own = volumes.iter().filter_map(|one| Some((one.name.clone(), owner(one)?)));
                let own_volumes = own.collect();
                let anonymous = volumes.iter().filter_map(|volume| {
                    let ReplicaId { app, service, .. } =
                        owner(volume).filter(|replica| replica.index == 1)?;
                    Some((
                        volume.name.clone(),
                        AnonymousVolume { app, service, key: volume.key.clone() },
                    ))
                });
                let anonymous = anonymous.collect();
                let volumes = volumes.into_iter().filter(|volume| owner(volume).is_none());
                let mut volumes: Vec<Labelled> = volumes.collect();
                let names = volumes.iter().map(|volume| volume.name.clone()).collect();
                let folders = self.deps.storage.folders();
                self.set_facts(|facts| {
                    (facts.volumes, facts.anonymous_volumes) = (names, anonymous);
                    facts.blocked_paths = folders.blocked();
                    facts.missing_data = self.deps.storage.missing();
                })
                .await;
                // `down -v` leaves folders alone.
                volumes.retain(|volume| !is_path_name(&volume.name) || volume.key != volume.name);
                self.observed = Observation {
                    networks: networks.into_iter().map(|n| (n.name, app(&n.app))).collect(),
                    volumes: volumes.into_iter().map(|v| (v.name, app(&v.app))).collect(),
                    own_volumes,
                    ..Observation::default()
                };
                self.observed.set_containers(containers);
                self.core.event(Event::Observed(self.observed.clone())).await;
            }
            Err(error) => self.mark_unreachable(&error),
        }
    }

    /// Observes only containers. Networks and volumes do not change by themselves.
    async fn observe_containers(&mut self) {
        match self.deps.engine.containers().await {
            Ok(mut containers) => {
                self.process(&mut containers).await;
                self.observed.set_containers(containers);
                self.core.event(Event::Observed(self.observed.clone())).await;
            }
            Err(error) => self.mark_unreachable(&error),
        }
    }

    /// Hides brief pauses and secrets from the core, and sets the routes of containers on a LAN.
    async fn process(&mut self, containers: &mut [Container]) {
        self.deps.pauses.hide(containers);
        self.lan_router.update(containers, &self.core).await;
        mask_checks(&self.core, containers).await;
    }

    fn mark_unreachable(&mut self, error: &EngineError) {
        self.is_engine_down = true;
        self.is_adapted = false;
        tracing::warn!(%error, "cannot query the engine");
    }

    /// Adapts our networks to the engine's current version and to this host's subnet. Runs before the core receives the
    /// containers, because the core would start them on the old networks.
    async fn adapt_networks(&mut self, version: &str) {
        self.is_adapted &= self.facts.borrow().engine_version == version;
        if self.is_adapted {
            return;
        }
        match self.deps.engine.adapt_networks(&self.deps.subnets).await {
            Ok(()) => self.is_adapted = true,
            Err(error) => tracing::warn!(%error, "cannot adapt the networks to this engine"),
        }
    }

    async fn observe_load(&mut self) {
        let busy = self.load_sampler.utilization().map(|part| self.load.measured(part));
        if let Some(busy) = busy.filter(|busy| *busy != self.facts.borrow().inventory.busy) {
            self.set_facts(|facts| facts.inventory.busy = busy).await;
        }
    }

    /// Observes the engine itself and its images.
    async fn observe_host(&mut self) {
        let info = match self.query_engine().await {
            Ok(info) => {
                self.is_engine_down = false;
                self.adapt_networks(&info.version).await;
                info
            }
            Err(error) => {
                self.is_engine_down = true;
                self.is_adapted = false;
                tracing::warn!(%error, "Docker does not respond");
                EngineInfo::default()
            }
        };
        let offers = info.offers;
        let (resources, labels) = (offers.resources.clone(), offers.labels.clone());
        let (no_pids_limit, root) = (offers.no_pids_limit, PathBuf::from("/"));
        let taken_ports = ports::in_use(&self.core, &self.deps.adoptions).await;
        // Reading files of a hanging device may block.
        let devices = tokio::task::spawn_blocking(move || devices::find(&root, &offers)).await;
        let hardware =
            hardware::inventory((!self.is_engine_down).then_some(&*self.deps.engine)).await;
        let store_failing = self.deps.store.is_failing();
        self.set_facts(|facts| {
            facts.store_failing = store_failing;
            facts.boot.reboot_required = boot::is_reboot_required();
            facts.engine_version.clone_from(&info.version);
            if !info.version.is_empty() {
                facts.platform.clone_from(&info.platform);
                facts.capacity = Capacity { cpu_millis: info.cpu_millis, memory: info.memory };
                facts.inventory = Inventory {
                    devices: devices.unwrap_or_default(),
                    resources,
                    engine_labels: labels,
                    no_pids_limit,
                    busy: facts.inventory.busy,
                    taken_ports,
                    ..hardware
                };
            }
        })
        .await;
        if !info.folder.as_os_str().is_empty() {
            self.folder = info.folder;
        }
        self.observe_disk_space(false).await;
        if !self.is_engine_down {
            self.processes.detect_visibility(&self.observed).await;
            self.observe_images().await;
        }
    }

    /// Queries the engine's own state. Keeps checking for exited containers if the engine is slow to respond after an
    /// outage.
    async fn query_engine(&mut self) -> Result<EngineInfo, EngineError> {
        let engine = Arc::clone(&self.deps.engine);
        let mut answer = pin!(engine.info());
        loop {
            tokio::select! {
                info = &mut answer => return info,
                () = tokio::time::sleep(PROCESS_CHECK_INTERVAL), if self.is_engine_down => self.observe_processes().await,
            }
        }
    }

    /// Measures free space in Docker's data folder, if the agent can access it.
    async fn observe_disk_space(&mut self, refused: bool) {
        let folder = self.folder.clone();
        // A network file system may be slow.
        let measured = tokio::task::spawn_blocking(move || space_of(&folder)).await;
        let Ok(Some(space)) = measured else { return };
        let full = if refused {
            self.disk_pressure.refused(space)
        } else {
            self.disk_pressure.measured(space)
        };
        if full != self.facts.borrow().disk_full {
            tracing::warn!(full, free = space.free, "measured the free space on Docker's disk");
            self.set_facts(|facts| facts.disk_full = full).await;
        }
    }

    async fn observe_images(&self) {
        let list = async {
            let versions = self.deps.engine.image_versions().await?;
            let references = match versions.is_empty() {
                true => self.deps.engine.images().await?,
                false => versions.values().flatten().cloned().collect(),
            };
            Ok::<_, EngineError>((references, versions))
        };
        match list.await {
            Ok(images) => {
                self.set_facts(|facts| (facts.images, facts.image_versions) = images).await
            }
            Err(error) => tracing::debug!(%error, "cannot list images"),
        }
    }

    async fn set_facts(&self, change: impl FnOnce(&mut HostFacts)) {
        let changed = self.facts.send_if_modified(|facts| {
            let before = facts.clone();
            facts.authority = Some(self.deps.transport.identity().authority_id());
            change(facts);
            *facts != before
        });
        if changed {
            let facts = self.facts.borrow().clone();
            self.core.event(Event::Facts(Box::new(facts))).await;
        }
    }
}
