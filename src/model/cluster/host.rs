//! What a host reports about itself, and what users want of it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    AnonymousVolume, AppName, FloatingStatuses, ImageVersion, ImageVersions, Inventory, Location,
    NetworkBlock,
};

/// Desired state of a host, as set by users. A register that any member may write in a record of its own, so that it
/// can be changed while the host is offline. The highest number applies, then the highest writer.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HostWanted {
    /// One more than the number of the previous value.
    pub number: u64,
    /// Whether the host accepts replicas.
    #[serde(default)]
    pub availability: Availability,
    /// All labels of the host; `None` means the labels from `init` or `join`.
    #[serde(default)]
    pub labels: Option<BTreeMap<String, String>>,
}

/// Properties of a host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct HostFacts {
    /// Name of the host. Normally unique.
    pub name: String,
    /// Current UDP address of the host's agent.
    pub address: SocketAddr,
    /// The host's subnet of the pool, which contains the addresses of its containers and resolver.
    #[serde(rename = "slice")]
    pub subnet: Ipv4Net,
    /// Labels for `node.labels.X`, unless [`HostWanted`] overrides them.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Whether the host accepts new replicas, unless [`HostWanted`] overrides it.
    #[serde(default)]
    pub availability: Availability,
    /// The host's CPU and memory.
    pub capacity: Capacity,
    /// Platform such as `linux/amd64`.
    pub platform: String,
    /// Docker's version; empty if Docker does not respond.
    #[serde(default)]
    pub engine_version: String,
    /// Version of the host's agent.
    #[serde(default)]
    pub agent_version: String,
    /// Git commit that the host's agent was built from. Empty if the agent is older, or was built without Git.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub agent_commit: String,
    /// Whether Docker's disk has no space for another image.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disk_full: bool,
    /// Whether the agent cannot write to its disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub store_failing: bool,
    /// Whether the host coordinates no apps as long as another host can, because its disk rejects its decisions. Older
    /// agents never set this, and coordinate apps anyway.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub steps_aside: bool,
    /// While the host steps aside: its [`HostStandbys::overdue`](crate::HostStandbys::overdue), which it cannot store, and
    /// so cannot publish there.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub overdue_copies: BTreeMap<String, crate::WallSeconds>,
    /// Parts of the state that the host's agent cannot read or process. Each completes a sentence that starts with the
    /// agent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub state_problems: Vec<String>,
    /// Whether the host moves to another subnet if a host with a higher id has the same subnet. Older agents never do.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "yields_slice")]
    pub yields_subnet: bool,
    /// Whether the host can update the files of running containers (`x-reload`). Older agents replace the containers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reloads: bool,
    /// Whether the host can stop, pause and restart containers for users. Older agents ignore such requests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holds: bool,
    /// Whether the host supports all settings of [`Extras`](crate::Extras). Older agents ignore some of them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub runs_extras: bool,
    /// Whether the host fills in templates such as `{{.Task.Slot}}`. Older agents use the text as it is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub templates: bool,
    /// Whether the host knows the metric `concurrency`. Older agents cannot read a revision with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scales_on_concurrency: bool,
    /// Whether the host resolves [secret variables](crate::SecretVariables). Older agents leave the references as they
    /// are.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub secret_variables: bool,
    /// Whether the host can keep standby copies of volumes (`x-standby`), and continue from them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standbys: bool,
    /// Whether the host completes the move of a volume that no container mounts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub completes_moves: bool,
    /// Whether the host takes part in [synchronous replication](crate::HostSync).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub syncs: bool,
    /// Whether the host sets aside the data that a restore replaces. Older agents delete it, and do not back up images.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sets_aside: bool,
    /// Whether the host serves Docker sockets that show the cluster (`x-docker-api`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub docker_api: bool,
    /// Whether the host connects containers to `macvlan` and `ipvlan` networks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lan_networks: bool,
    /// Whether the host runs the image that a tag is [pinned](crate::ImagePin) to. Older agents run whichever has the
    /// tag.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pins_images: bool,
    /// Whether the host fetches images for [`Assignment::pulls`](crate::Assignment::pulls). Older agents ignore that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pulls_first: bool,
    /// Whether the host keeps [automatically updated](crate::ImageSource) images when a Compose file is deployed again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub updates_images: bool,
    /// Whether the host treats folders and anonymous volumes like named volumes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub manages_folders: bool,
    /// Whether the host copies all data of an app on one host together, and knows [anchors](crate::AppData::anchors).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub merges_data: bool,
    /// Whether the host moves data by the protocol in [`HostMoves`](crate::HostMoves).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub commits_moves: bool,
    /// Whether the host saves the definitions of apps in backups, and restores apps from them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub saves_apps: bool,
    /// Whether the host supports snapshots and rehearsals.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub takes_snapshots: bool,
    /// Whether the host enforces [`Egress`](crate::Egress). The containers of older agents reach everything.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restricts_egress: bool,
    /// Whether the host knows [preferred hosts](crate::PreferredHost), and fetches data that has failed over.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fails_back: bool,
    /// Whether the host knows the accounts of single sign-on. Older agents do not block the accounts of a person who is
    /// removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub signs_in: bool,
    /// Whether the host serves sites (`x-ingress`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ingress: bool,
    /// Whether the host's ingress applies named middlewares and rate limits.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub middlewares: bool,
    /// Why the host's ingress does not serve sites completely.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ingress_problems: Vec<String>,
    /// Whether the host can send alerts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub alerts: bool,
    /// Whether the host reports the usage of its machine, and supports the thresholds and heartbeats of channels.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reports_usage: bool,
    /// Whether the host's kernel supports SCTP.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sctp: bool,
    /// The host's IPv4 addresses outside the pool, if it accepts packets from clients outside the cluster with their
    /// own source address. `None` if other hosts have to translate the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_addresses: Option<BTreeSet<Ipv4Addr>>,
    /// The host's status for each floating address. Older agents report none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub floating: FloatingStatuses,
    /// The host's place in the network.
    #[serde(default, skip_serializing_if = "Location::is_empty")]
    pub location: Location,
    /// Whether the host's containers get IPv6 addresses on networks with `enable_ipv6`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ipv6: bool,
    /// The host's devices and generic resources.
    #[serde(default, skip_serializing_if = "Inventory::is_empty")]
    pub inventory: Inventory,
    /// The CA that the host uses; `None` for older agents that only know the first CA.
    #[serde(default)]
    pub authority: Option<AuthorityId>,
    /// muster's volumes on this host by Docker name, and its managed folders by path.
    #[serde(default)]
    pub volumes: BTreeSet<String>,
    /// Anonymous volumes of first replicas, by Docker name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub anonymous_volumes: BTreeMap<String, AnonymousVolume>,
    /// Managed paths that the host can neither send nor receive, each with a reason such as `already exists`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub blocked_paths: BTreeMap<String, String>,
    /// Volumes and paths that the host's replicas need and its disks lack. The host still owns them, so `volumes` keeps
    /// listing them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub missing_data: BTreeMap<String, DataLoss>,
    /// All references of the images on this host. Other hosts can fetch them from here.
    #[serde(default)]
    pub images: BTreeSet<String>,
    /// The host's images by version, including those whose tag has moved on.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub image_versions: ImageVersions,
    /// The address block of each network, by app and network.
    #[serde(default)]
    pub blocks: Vec<NetworkBlock>,
    /// Networks of removed apps that Docker refuses to delete, by Docker name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stuck_networks: BTreeMap<String, AppName>,
    /// The host's boot state.
    #[serde(default, skip_serializing_if = "BootState::is_unknown")]
    pub boot: BootState,
}

/// Why a host lacks a volume or path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataLoss {
    /// Completes a sentence that begins with the name, such as `has disappeared`.
    pub reason: String,
    /// Whether a person has deleted or replaced the data, so that no standby copy may take over by itself.
    pub is_deliberate: bool,
}

impl DataLoss {
    /// Returns one that may be a fault of the disk.
    pub fn new(reason: &str) -> Self {
        Self { reason: reason.to_owned(), is_deliberate: false }
    }
}

impl HostFacts {
    /// Returns true if the host has a volume or a managed folder.
    pub fn has_volume(&self, name: &str) -> bool {
        self.volumes.contains(name) || self.anonymous_volumes.contains_key(name)
    }

    /// Returns true if the host has the image with a normalized reference.
    pub fn has_image(&self, reference: &str) -> bool {
        match ImageVersion::split(reference) {
            Some((_, version)) => self.image_versions.contains_key(&version),
            None => self.images.contains(reference),
        }
    }

    /// Creates the facts of a host with this version of muster, before its engine was inspected.
    pub fn new(name: String, address: SocketAddr, subnet: Ipv4Net) -> Self {
        Self {
            name,
            address,
            subnet,
            labels: BTreeMap::new(),
            availability: Availability::Active,
            capacity: Capacity::default(),
            platform: String::new(),
            engine_version: String::new(),
            agent_version: String::new(),
            agent_commit: String::new(),
            disk_full: false,
            store_failing: false,
            steps_aside: false,
            overdue_copies: BTreeMap::new(),
            state_problems: Vec::new(),
            yields_subnet: true,
            reloads: true,
            holds: true,
            runs_extras: true,
            templates: true,
            scales_on_concurrency: true,
            secret_variables: true,
            standbys: true,
            completes_moves: true,
            syncs: true,
            sets_aside: true,
            docker_api: true,
            lan_networks: true,
            pins_images: true,
            pulls_first: true,
            updates_images: true,
            manages_folders: true,
            merges_data: true,
            commits_moves: true,
            saves_apps: true,
            takes_snapshots: true,
            restricts_egress: true,
            fails_back: true,
            signs_in: true,
            anonymous_volumes: BTreeMap::new(),
            blocked_paths: BTreeMap::new(),
            missing_data: BTreeMap::new(),
            ingress: true,
            middlewares: true,
            ingress_problems: Vec::new(),
            alerts: true,
            reports_usage: true,
            sctp: false,
            own_addresses: None,
            floating: BTreeMap::new(),
            location: Location::default(),
            ipv6: false,
            inventory: Inventory::default(),
            authority: None,
            volumes: BTreeSet::new(),
            images: BTreeSet::new(),
            image_versions: BTreeMap::new(),
            blocks: Vec::new(),
            stuck_networks: BTreeMap::new(),
            boot: BootState::default(),
        }
    }
}

/// Identifies a CA of the cluster. The higher number takes precedence, then the higher fingerprint.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AuthorityId {
    /// The CA's number, starting at 1.
    pub number: u64,
    /// SHA-256 of the CA's certificate, in hexadecimal.
    pub fingerprint: String,
}

/// Whether a host accepts new replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Availability {
    /// The host accepts replicas.
    #[default]
    Active,
    /// The host accepts no replicas, and its replicas move to other hosts.
    Drain,
}

/// Liveness of a host as seen by another host.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Liveness {
    /// The host responds.
    Alive,
    /// The host has not responded recently, and its replicas receive no new traffic.
    Suspect,
    /// The host is considered dead, and its replicas move to other hosts.
    Dead,
}

/// Resources of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Capacity {
    /// Thousandths of a CPU.
    pub cpu_millis: u64,
    /// Bytes of memory.
    pub memory: u64,
}

/// A machine's boot state.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct BootState {
    /// The kernel's boot id. `None` if the agent cannot reboot its machine: it is older, or systemd does not run it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Whether installed updates need a reboot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reboot_required: bool,
    /// Whether the machine is shutting down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shutting_down: bool,
}

impl BootState {
    /// Returns true if the agent has reported nothing.
    pub fn is_unknown(&self) -> bool {
        *self == Self::default()
    }
}
