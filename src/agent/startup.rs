//! Starts a member: creates and connects its components, and starts their tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::{Semaphore, mpsc, watch};

use super::cluster::{Cluster, Settings};
use super::handle::Agent;
use super::images::ImageFetcher;
use super::images::cleanup::{self, ManagedImages};
use super::ingress::Ingress;
use super::volumes::{Mover, expiry, folders, missing, protection};
use crate::access::dashboard;
use crate::containers::adoption::Adoptions;
use crate::containers::docker_api::{self, DockerSockets};
use crate::containers::executor::Executor;
use crate::containers::observer;
use crate::containers::observer::ObserverDeps;
use crate::containers::usage::UsageMonitor;
use crate::diagnostics::paths;
use crate::event_loop::changes::ChangeWriter;
use crate::event_loop::clock::Clock;
use crate::event_loop::core_handle::CoreHandle;
use crate::event_loop::counters::GossipCounters;
use crate::event_loop::driver::{self, EffectHandlers};
use crate::hosts::admission::reserved_subnets::ReservedSubnets;
use crate::hosts::renewal::Keys;
use crate::hosts::{boot, ca_rotation, location, provider, removal, renewal, renumber};
use crate::images::rate_limit::RateLimit;
use crate::images::{replication, updates};
use crate::ingress::certificates;
use crate::ingress::certificates::cache::CertificateCache;
use crate::monitoring::trends::sampler;
use crate::monitoring::{alerts, log_sinks};
use crate::rpc::inbox::Inbox;
use crate::volumes::backups::coordinator::Backups;
use crate::volumes::moves;
use crate::volumes::{backups, standby};
use crate::{autoscale, dns, git};
use muster_api::ApiError;
use muster_logic::core::{Core, Event, Start};
use muster_logic::membership::Timing;
use muster_logic::state::quarantine;
use muster_model::addresses::resolver_address;
use muster_model::{Fact, HostFacts, HostId, NameTable, Overlay, stable_hash};
use muster_monitoring::delivery_failures::Failures;
use muster_monitoring::events::Events;
use muster_monitoring::logs::archive::Archive;
use muster_monitoring::trends::shared::SharedTrends;
use muster_network::{Applied, overlay};
use muster_runtime::telemetry::chain;
use muster_runtime::version::Version;
use muster_storage::pauses::PausedContainers;
use muster_swarm::{Identity, Saved, Store, Tokens, Transport, TransportStart, WallClock};

const TUNNEL_QUEUE_SIZE: usize = 64;

/// The data from which a member starts.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) identity: Identity,
    pub(super) settings: Settings,
    pub(super) store: Store,
    /// The state read from the store.
    pub(super) saved: Saved,
}

/// Starts all tasks of a member.
///
/// # Errors
///
/// If the UDP port cannot be bound.
pub(super) fn start(agent: &Agent, member: Member) -> Result<Arc<Cluster>, ApiError> {
    let Member { identity, settings, store, saved } = member;
    let supervisor = &agent.supervisor.part();
    let listen = agent.config.listen;
    let tokens = Tokens::new(store.clone(), agent.audit.clone());
    let identity = renewal::renew_at_start(identity, &agent.config.data_dir, agent.encryption());
    let start = TransportStart {
        identity: identity.clone(),
        listen,
        tokens: tokens.clone(),
        clock: WallClock::system(),
    };
    let resume = || overlay::Datapath::resume(&agent.config.data_dir, listen);
    let (datapath, socket) = agent.is_standalone.then(resume).unwrap_or_default();
    // Take the DNS sockets first, or network setup would detect a conflict on port 53.
    let interim = dns::interim::InterimResolver::connect(&agent.config.data_dir);
    let (transport, incoming) = Transport::with_socket(start, socket, supervisor)
        .map_err(|error| ApiError::user(chain(&error)).hint_if(error.hint()))?;
    let known = settings.members.iter().chain(&saved.peers).map(|(host, _)| host.clone());
    transport.set_known(known.collect());
    let mut facts = location::restore(&transport, &settings, &saved.records, facts(&settings));
    facts.authority = Some(identity.authority_id());
    facts.state_problems = saved.problems().into_iter().chain(agent.panics.problem()).collect();
    let clock = Clock::new();
    let start = core_start(&identity, &settings, facts.clone(), saved);
    let quarantine = agent.panics.quarantine().clone();
    let core = quarantine::begin(clock.now(), Start { quarantine, ..start }, Core::new);
    for problem in core.state_problems() {
        tracing::error!("this agent {problem}");
    }
    let (observer, requests) = observer::channel();
    let (network, intents) = watch::channel(None);
    let (firewall, has_firewall) = watch::channel(false);
    let (names, tables) = watch::channel(Arc::<NameTable>::default());
    let (gone, removed) = watch::channel(false);
    let (provide, request_rx) = mpsc::channel(provider::QUEUE_SIZE);
    let managed_images = ManagedImages::load(&agent.config.data_dir);
    let images = ImageFetcher::start(
        Arc::clone(&agent.engine),
        transport.clone(),
        Arc::clone(&managed_images),
        RateLimit::new(agent.config.image_rate),
        supervisor,
    );
    let mover = Arc::new(Mover::new(agent.storage.clone(), transport.clone()));
    let pauses = PausedContainers::load(&agent.config.socket, &agent.config.data_dir);
    let adoptions = Adoptions::load(Arc::clone(&agent.engine), &agent.config.data_dir);
    let archive = Archive::start(&agent.config.data_dir, agent.config.keep_logs, supervisor);
    let paths = muster_docker_api::Paths::new(&agent.config.data_dir, &agent.config.docker);
    let (docker_sockets, socket_requests) = DockerSockets::new(paths.clone());
    let executor = Executor {
        storage: agent.storage.clone(),
        docker_sockets,
        archive: archive.clone(),
        engine: Arc::clone(&agent.engine),
        images: images.clone(),
        mover: Arc::clone(&mover),
        observer: observer.clone(),
        adoptions: Arc::clone(&adoptions),
        cluster: identity.cluster().to_owned(),
    };
    let events = Events::default();
    let counters = Arc::new(GossipCounters::default());
    let handlers = EffectHandlers {
        executor: Arc::new(executor),
        observer: observer.clone(),
        transport: transport.clone(),
        network,
        has_firewall,
        names,
        host: identity.host().clone(),
        counters: Arc::clone(&counters),
        provider: provide,
        removed: gone,
        supervisor: supervisor.clone(),
    };
    let lifecycle = (agent.exit.clone(), agent.panics.has_panicked());
    let core = driver::start(core, clock, store.clone(), events.reporter(), handlers, lifecycle);
    if let Some(frozen) = backups::swap::interrupted(&agent.config.data_dir) {
        core.first_event(frozen);
    }
    let (facts_tx, _) = watch::channel(facts.clone());
    let deps = ObserverDeps {
        storage: agent.storage.clone(),
        engine: Arc::clone(&agent.engine),
        transport: transport.clone(),
        store: store.clone(),
        subnets: settings.subnets(),
        adoptions: Arc::clone(&adoptions),
        pauses: Arc::clone(&pauses),
    };
    observer::start(deps, core.clone(), facts_tx, requests, supervisor);
    let ingress = Ingress::start(&agent.config.data_dir, supervisor);
    let usage = UsageMonitor::start(Arc::clone(&agent.engine), core.clone(), supervisor);
    autoscale::start(
        Arc::clone(&agent.engine),
        core.clone(),
        usage.clone(),
        ingress.clone(),
        supervisor,
    );
    let encryption = agent.encryption().clone();
    let keys = Keys::new(agent.config.data_dir.clone(), encryption, transport.clone());
    let (tunnel, opened) = mpsc::channel(TUNNEL_QUEUE_SIZE);
    let tunnels = (settings.overlay == Overlay::Quic).then(|| {
        let me = (identity.host().clone(), settings.pool);
        datapath.run(me, transport.clone(), intents.clone(), opened, supervisor)
    });
    let port = tunnels.is_some().then(|| transport.local_address()).transpose();
    let port = port.map_err(|error| ApiError::user(chain(&error)))?;
    let certificates = CertificateCache::new(intents.clone());
    let applied = muster_network::start(
        intents.clone(),
        adoptions.reclaimed_ports(),
        port.map(|address| address.port()),
        supervisor,
    );
    let reporting = ingress.clone().report_problems(core.clone());
    supervisor.spawn_essential("ingress problems", reporting);
    let floating = muster_network::floating::Lifecycle::new(firewall.subscribe());
    let reporting = report_applied(applied.clone(), firewall, ingress.clone(), core.clone());
    supervisor.spawn_essential("in place", reporting);
    let (address, data_dir) = (resolver_address(settings.subnet), agent.config.data_dir.clone());
    let task = dns::ResolverTask { pool: settings.pool, address, names: tables, data_dir, interim };
    let resolver = dns::start(task, intents.clone(), applied, supervisor);
    let trends = SharedTrends::load(&agent.config.data_dir, identity.host());
    let cluster = Arc::new(Cluster {
        host: identity.host().clone(),
        identity,
        keys,
        addresses: watch::channel(location::unchecked(&settings, &facts)).0,
        settings,
        changes: ChangeWriter::new(core.clone(), store.clone(), supervisor.clone()),
        core,
        observer,
        image_uploads: RateLimit::new(agent.config.image_rate),
        images,
        managed_images,
        mover,
        pauses,
        sync: standby::sync::shared::Replication::new(),
        adoptions,
        events,
        archive,
        failures: Failures::default(),
        usage,
        trends,
        counters,
        store,
        resolver,
        ingress,
        certificates,
        floating,
        backups: Backups::default(),
        image_checks: Semaphore::new(1),
        path_test_permits: Semaphore::new(paths::REQUESTS_MAX),
        transport,
        tokens,
        tunnels,
        reserved_subnets: ReservedSubnets::default(),
        removed,
        supervisor: supervisor.clone(),
        engine: Arc::clone(&agent.engine),
        started: Instant::now(),
        storage: agent.storage.clone(),
    });
    let feeding = docker_api::run(Arc::clone(&cluster), paths, socket_requests, intents.clone());
    supervisor.spawn_essential("docker sockets", feeding);
    location::start(&cluster, &agent.config, intents, &facts);
    let inbox = Inbox { agent: agent.clone(), cluster: Arc::clone(&cluster), tunnel };
    supervisor.spawn_essential("incoming", inbox.run(incoming));
    supervisor.spawn_essential("provider", provider::serve(Arc::clone(&cluster), request_rx));
    start_background_tasks(agent, &cluster);
    Ok(cluster)
}

fn start_background_tasks(agent: &Agent, cluster: &Arc<Cluster>) {
    agent.keep_running(cluster, "subnet", renumber::watch);
    agent.keep_running(cluster, "authority", ca_rotation::keep_distributing);
    agent.keep_running(cluster, "renewal", |_, cluster| cluster.keys.clone().renew());
    agent.keep_running(cluster, "backups", backups::task::run);
    agent.keep_running(cluster, "witness", |_, cluster| crate::hosts::witness::run(cluster));
    agent.keep_running(cluster, "spare images", replication::run);
    agent.keep_running(cluster, "image prefetch", replication::prefetch);
    agent.keep_running(cluster, "image updates", updates::task::run);
    agent.keep_running(cluster, "certificates", certificates::task::run);
    agent.keep_running(cluster, "volume moves", |_, cluster| moves::run(cluster));
    agent.keep_running(cluster, "failback", crate::volumes::failback::run);
    agent.keep_running(cluster, "sync", |_, cluster| standby::sync::task::run(cluster));
    agent.keep_running(cluster, "old data", |_, cluster| expiry::run(cluster));
    agent.keep_running(cluster, "folders", |_, cluster| folders::run(cluster));
    agent.keep_running(cluster, "missing data", |_, cluster| missing::run(cluster));
    agent.keep_running(cluster, "snapshots", crate::volumes::snapshots::run);
    agent.keep_running(cluster, "rehearsals", crate::apps::submit::rehearsal::expire);
    agent.keep_running(cluster, "protection", protection::run);
    agent.keep_running(cluster, "floating addresses", crate::floating::task::run);
    agent.keep_running(cluster, "alerts", alerts::task::run);
    agent.keep_running(cluster, "volume sizes", crate::access::projects::volumes::run);
    agent.keep_running(cluster, "adoptions", |_, cluster| {
        Arc::clone(&cluster.adoptions).watch(cluster.core.clone(), cluster.observer.clone())
    });
    if let Some(keep) = agent.config.keep_images {
        agent.keep_running(cluster, "old images", move |_, cluster| {
            let (engine, managed) =
                (Arc::clone(&cluster.engine), Arc::clone(&cluster.managed_images));
            cleanup::run(engine, cluster.core.clone(), managed, keep)
        });
    }
    let (supervisor, folder) = (&cluster.supervisor, &agent.config.data_dir);
    // The task starts by resuming all paused containers, which is only safe while no other host is copying.
    supervisor.spawn_essential("standby copies", standby::task::run(Arc::clone(cluster)));
    let forwarding = log_sinks::forward::run(Arc::clone(cluster), folder.clone());
    supervisor.spawn_essential("log sinks", forwarding);
    sampler::start(agent, cluster);
    git::start(agent, cluster);
    dashboard::start(agent, cluster);
    if cluster.identity.is_restored() {
        supervisor.spawn_until_stop("removals", removal::notify_removed(Arc::clone(cluster)));
    }
}

/// Reports to the core which network configuration is applied.
async fn report_applied(
    mut applied: watch::Receiver<Option<Applied>>,
    firewall: watch::Sender<bool>,
    ingress: Ingress,
    core: CoreHandle,
) {
    while applied.changed().await.is_ok() {
        let now = applied.borrow_and_update().clone();
        if let Some(Applied { intent, own_addresses, yields_dns_port: _ }) = now {
            firewall.send_replace(true);
            let agent = core.query(|core| {
                let view = core.view();
                view.hosts.get(view.me).map(|host| host.facts.address)
            });
            let own = crate::ingress::source_addresses(
                agent.await.ok().flatten(),
                own_addresses.as_ref(),
            );
            // A container that stops must have disappeared from here, too.
            if let Err(reason) = ingress.set_routes(&intent, own).await {
                tracing::warn!(reason, "sites are not up to date");
            }
            core.event(Event::InPlace(Box::new(intent))).await;
            core.event(Event::OwnAddresses(own_addresses)).await;
        }
    }
}

fn facts(settings: &Settings) -> HostFacts {
    let Version { version, commit } = Version::own();
    HostFacts {
        labels: settings.labels.clone(),
        agent_version: version,
        agent_commit: commit.unwrap_or_default(),
        boot: boot::current(),
        sctp: muster_network::has_sctp(),
        ipv6: settings.overlay == Overlay::Quic && muster_network::has_ipv6(),
        ..HostFacts::new(settings.name.clone(), settings.advertise, settings.subnet)
    }
}

fn core_start(identity: &Identity, settings: &Settings, facts: HostFacts, saved: Saved) -> Start {
    // Members may have moved since this host joined, so the last known address takes precedence.
    let mut peers: BTreeMap<HostId, SocketAddr> = settings.members.iter().cloned().collect();
    peers.extend(saved.peers);
    for record in &saved.records {
        let announced = record.fact().and_then(Fact::as_host).map(|facts| facts.address);
        if let (Some(known), Some(announced)) = (peers.get_mut(&record.owner), announced) {
            *known = announced;
        }
    }
    Start {
        me: identity.host().clone(),
        pool: settings.pool,
        subnets: settings.subnets(),
        facts,
        epoch: saved.epoch,
        records: saved.records,
        revisions: saved.revisions,
        quarantine: BTreeSet::new(),
        blocks: saved.blocks,
        peers: peers.into_iter().collect(),
        // Differs between hosts and restarts, so that they do not act at the same time.
        seed: stable_hash(&[identity.host().as_str(), &saved.epoch.to_string()]),
        timing: Timing::default(),
    }
}
