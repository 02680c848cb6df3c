//! State of a host that is a member of a cluster: the core and everything connected to it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, watch};

use super::images::ImageFetcher;
use super::images::cleanup::ManagedImages;
use super::ingress::Ingress;
use super::volumes::Mover;
use crate::containers::adoption::Adoptions;
use crate::containers::observer::ObserverHandle;
use crate::containers::usage::UsageMonitor;
use crate::dns::Resolver;
use crate::event_loop::changes::ChangeWriter;
use crate::event_loop::core_handle::CoreHandle;
use crate::event_loop::counters::GossipCounters;
use crate::hosts::admission::reserved_subnets::ReservedSubnets;
use crate::hosts::renewal::Keys;
use crate::images::rate_limit::RateLimit;
use crate::ingress::certificates::cache::CertificateCache;
use crate::volumes::backups::coordinator::Backups;
use crate::volumes::local_host::LocalHost;
use muster_api::ApiError;
use muster_docker::dynamic::Engine;
use muster_logic::core::Core;
use muster_logic::membership::location::Addresses;
use muster_model::{HostId, Liveness, Overlay, PublishedPort, Subnets};
use muster_monitoring::delivery_failures::Failures;
use muster_monitoring::events::Events;
use muster_monitoring::logs::archive::Archive;
use muster_monitoring::trends::shared::SharedTrends;
use muster_network::overlay::Tunnels;
use muster_runtime::supervisor::Supervisor;
use muster_runtime::telemetry::chain;
use muster_storage::Storage;
use muster_storage::pauses::PausedContainers;
use muster_swarm::{Actor, Dependencies, Identity, Purpose, Store, TokenLimits, Tokens, Transport};

/// Maximum time that other members get to respond after this host has joined or its agent has started.
pub(super) const PEER_DISCOVERY_TIMEOUT: Duration = Duration::from_secs(3);
/// Polling interval while waiting for a peer.
pub(super) const PEER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Settings chosen by `init` or `join`, stored on disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settings {
    /// The host's name.
    pub(super) name: String,
    /// The host's address for other agents when it became a member.
    pub(super) advertise: SocketAddr,
    /// Addresses and DNS names given with `--advertise`, each with a port.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) advertised: Vec<String>,
    /// The cluster's address pool.
    pub(super) pool: Ipv4Net,
    #[serde(rename = "slice")]
    pub(super) subnet: Ipv4Net,
    /// Former subnets of this host, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "former_slices")]
    pub(super) former_subnets: Vec<Ipv4Net>,
    /// How packets between containers on different hosts are transported.
    #[serde(default, skip_serializing_if = "Overlay::is_direct")]
    pub(super) overlay: Overlay,
    /// Labels for placement.
    #[serde(default)]
    pub(super) labels: BTreeMap<String, String>,
    /// Members known when the host joined. Further members are learned from these.
    #[serde(default)]
    pub(super) members: Vec<(HostId, SocketAddr)>,
}

impl Settings {
    /// Returns the current and former subnets of this host.
    pub(super) fn subnets(&self) -> Subnets {
        Subnets { now: self.subnet, former: self.former_subnets.clone() }
    }
}

/// This host as a member of its cluster.
#[derive(Debug)]
pub(super) struct Cluster {
    /// Id of this host.
    pub(super) host: HostId,
    /// The host's identity when the agent started.
    pub(super) identity: Identity,
    /// Renews and replaces the host's identity.
    pub(super) keys: Keys,
    pub(super) settings: Settings,
    /// The core, which has the cluster's state and makes all decisions.
    pub(super) core: CoreHandle,
    /// Applies changes requested by users.
    pub(super) changes: ChangeWriter,
    pub(super) observer: ObserverHandle,
    /// Limits the rate at which images are sent to other hosts.
    pub(super) image_uploads: RateLimit,
    pub(super) images: ImageFetcher,
    /// Images that muster pulled, copied or built on this host.
    pub(super) managed_images: Arc<ManagedImages>,
    /// Copies volumes to this host.
    pub(super) mover: Arc<Mover>,
    /// Containers that are paused while another host copies their volumes.
    pub(super) pauses: Arc<PausedContainers>,
    /// Synchronous replication of PostgreSQL.
    pub(super) sync: crate::volumes::standby::sync::shared::Replication,
    /// Takes over projects of Docker Compose on this host.
    pub(super) adoptions: Arc<Adoptions>,
    /// Recent events.
    pub(super) events: Events,
    /// Output of removed containers.
    pub(super) archive: Archive,
    /// Why alerts or logs cannot be delivered.
    pub(super) failures: Failures,
    /// Resource usage of containers.
    pub(super) usage: UsageMonitor,
    /// Resource usage over the last day.
    pub(super) trends: SharedTrends,
    /// Statistics of the agent.
    pub(super) counters: Arc<GossipCounters>,
    pub(super) store: Store,
    /// The DNS resolver for containers.
    pub(super) resolver: Resolver,
    /// Serves sites.
    pub(super) ingress: Ingress,
    /// Controls the task for floating addresses.
    pub(super) floating: muster_network::floating::Lifecycle,
    /// Certificates of sites.
    pub(super) certificates: CertificateCache,
    pub(super) backups: Backups,
    /// Allows one check for newer images at a time, so that no registry is asked twice.
    pub(super) image_checks: Semaphore,
    /// Limits concurrent tests of the network paths to other hosts.
    pub(super) path_test_permits: Semaphore,
    /// Connections to other hosts.
    pub(super) transport: Transport,
    /// What this host knows about its addresses.
    pub(super) addresses: watch::Sender<Addresses>,
    /// The join tokens issued here.
    pub(super) tokens: Tokens,
    /// Tunnels to other hosts, or `None` with the direct overlay.
    pub(super) tunnels: Option<Tunnels>,
    /// Subnets reserved for hosts that joined here.
    pub(super) reserved_subnets: ReservedSubnets,
    /// Whether this host was removed from the cluster.
    pub(super) removed: watch::Receiver<bool>,
    pub(super) supervisor: Supervisor,
    pub(super) engine: Arc<dyn Engine>,
    pub(super) storage: Storage,
    /// When the agent started or joined.
    pub(super) started: Instant,
}

impl Cluster {
    /// Returns this host for the steps of moves and failovers.
    pub(crate) fn local_host(&self) -> LocalHost<'_> {
        LocalHost { mover: &self.mover, core: &self.core, observer: &self.observer }
    }

    /// Waits briefly after startup for known hosts to respond and for the initial sync. Until then, those hosts appear
    /// dead and their replicas appear stopped.
    pub(super) async fn await_members(&self) {
        let are_silent = |core: &Core| {
            let mut members = core.membership().members().values();
            members.any(|member| member.liveness == Liveness::Dead && !member.gone)
                || !core.has_caught_up()
        };
        while self.started.elapsed() < PEER_DISCOVERY_TIMEOUT
            && self.core.query(are_silent).await.unwrap_or(false)
        {
            tokio::time::sleep(PEER_POLL_INTERVAL).await;
        }
    }

    /// Returns the `ports` that are unavailable here, each with a description of the program that uses it. Ignores
    /// containers that muster replaces.
    pub(super) fn ports_in_use(&self, ports: &[PublishedPort]) -> Vec<(PublishedPort, String)> {
        let mut taken = muster_network::ports_taken(ports);
        taken.retain(|(port, _)| !self.adoptions.publishes((port.published, port.protocol)));
        taken
    }

    /// Issues a token that is valid for `lifetime`. A token for hosts also has a maximum number of uses.
    ///
    /// # Errors
    ///
    /// If the token cannot be written to disk.
    pub(super) async fn create_token(
        &self,
        lifetime: Duration,
        purpose: Purpose,
        uses: u32,
        by: Actor,
        dependencies: Dependencies,
    ) -> Result<String, ApiError> {
        let (tokens, identity) =
            (self.tokens.with_dependencies(dependencies), self.transport.identity());
        let terms = TokenLimits { now: self.core.now().wall, lifetime, uses };
        let main = self.core.query(|core| core.facts().address).await?;
        let advertised = self.addresses.borrow().advertised.clone();
        let others = advertised.into_iter().filter(|address| *address != main);
        let issuer: Vec<SocketAddr> = std::iter::once(main).chain(others).collect();
        let issue = move || match purpose {
            Purpose::Host => tokens.issue(&identity, issuer, terms, &by),
            Purpose::Operator(who) => tokens.invite(&identity, issuer, terms, who, &by),
        };
        let token = tokio::task::spawn_blocking(issue).await;
        let token = token.map_err(|error| ApiError::cluster(error.to_string()))?;
        token.map(|token| token.to_string()).map_err(|error| {
            ApiError::cluster(format!("cannot issue a token: {}", chain(&error))).hint(error.hint())
        })
    }
}
