//! Input and output of a core. Plain data.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use super::freeze::Freeze;
use super::standby::StandbyEvent;
use crate::autoscale::hosts::{ProviderRequest, Reply};
use crate::host::health::{Probe, ProbeId, ProbeResult};
use crate::host::operation::{Failure, Observation, Operation, OperationId};
use crate::{Delta, Message};
use muster_model::{
    AppName, HostBackups, HostFacts, HostId, HostWanted, Location, Measured, Moment, NameTable,
    NetworkIntent, Operator, Phase, Provider, RunRequest, SealedRevision, StoreWrite, StoredChange,
    WallSeconds,
};

/// Duration after which a write only delays the effects that depend on it. Well below the time in which a returning
/// owner has to learn of votes, and in which a fenced service has to stop.
pub const SLOW_WRITE_THRESHOLD: Duration = Duration::from_millis(500);

/// An event.
#[derive(Debug, Clone)]
pub enum Event {
    /// The time of [`super::Core::next_deadline`] was reached.
    Timer,
    /// A message arrived from an authenticated host.
    Received {
        /// The sender.
        from: HostId,
        /// Address of the sender.
        address: SocketAddr,
        /// The message.
        message: Message,
    },
    /// A TCP connection attempt showed whether a host's kernel responds.
    Knocked {
        /// The host.
        host: HostId,
        /// Whether it responded.
        answered: bool,
    },
    /// Properties of this host have changed.
    Facts(Box<HostFacts>),
    /// This host's address or place in the network has changed.
    Located(SocketAddr, Box<Location>),
    /// Current state of the engine.
    Observed(Observation),
    /// Progress of an operation, with optional details for users.
    Progress(OperationId, Phase, Option<String>),
    /// An operation ended. The [`Event::Observed`] with its results came before.
    Finished(OperationId, Result<(), Failure>),
    /// Result of a health check.
    Answered(ProbeId, ProbeResult),
    /// A host joined through this one.
    Joined(HostId, SocketAddr),
    /// A host was permanently removed through this one, or a member reported that this host itself was removed.
    Removed(HostId),
    /// A user changed the desired state of a host.
    Wanted(HostId, HostWanted),
    /// A user requested a run.
    Asked(AppName, RunRequest),
    /// A remote operator with this key id was admitted through this host.
    LetIn(HostId, Operator),
    /// A user changed an app that this host coordinates.
    Submitted(Box<SealedRevision>),
    /// Records and revisions arrived other than through a message.
    Learned(Box<Delta>),
    /// Complete set of measurements for autoscaling.
    Measured(BTreeMap<AppName, Measured>),
    /// The configuration of [`Effect::Network`] was applied.
    InPlace(Box<NetworkIntent>),
    /// This host's addresses outside the pool; see [`HostFacts::own_addresses`].
    OwnAddresses(Option<BTreeSet<Ipv4Addr>>),
    /// See [`HostFacts::floating`].
    Floating(muster_model::FloatingStatuses),
    /// See [`HostFacts::ingress_problems`].
    Ingress(Vec<String>),
    /// Whether the disk accepts the decisions of this host.
    Writable(bool),
    /// Everything before the [`Effect::Barrier`] with this number is on disk.
    Persisted(u64),
    /// A user changed the provider's settings.
    Provider(Provider),
    /// A user stored or removed a config or secret.
    Stored(Box<StoredChange>),
    /// Complete set of volumes, by Docker name, that services may not use at the moment.
    Frozen(BTreeMap<String, Freeze>),
    /// Complete set of volumes, by Docker name, whose services are paused at the moment.
    Paused(BTreeSet<String>),
    /// This host has done something for standby copies.
    Standby(Box<StandbyEvent>),
    /// A user wants a volume of a failed host to continue from the copy on another one.
    Promoted(String, HostId),
    /// The backups of this host's volumes have made progress.
    BackedUp(Box<HostBackups>),
    /// The provider's program was installed on or removed from this host.
    Provides(Option<String>),
    /// The provider responded.
    Provided(Box<ProviderRequest>, Reply),
}

/// An action to execute.
#[derive(Debug, Clone)]
pub enum Effect {
    /// Write to disk. [`Effect::wait`] says which later effects wait for that.
    Persist {
        /// The data.
        write: StoreWrite,
        /// Whether it must survive a power failure.
        durable: bool,
    },
    /// Report with [`Event::Persisted`] once all earlier writes have succeeded.
    Barrier(u64),
    /// Send a message.
    Send {
        /// The recipient.
        to: HostId,
        /// Address of the recipient.
        address: SocketAddr,
        /// The message.
        message: Message,
    },
    /// Test whether a host's kernel responds, and report with [`Event::Knocked`].
    Knock {
        /// The host.
        to: HostId,
        /// Address of its agent.
        address: SocketAddr,
    },
    /// Execute an operation, and report with [`Event::Finished`].
    Execute(OperationId, Operation),
    /// Run a health check.
    Probe(Probe),
    /// Apply this network configuration, and report with [`Event::InPlace`].
    Network(NetworkIntent),
    /// Serve these DNS names.
    Names(Arc<NameTable>),
    /// Set the known members.
    Know(BTreeSet<HostId>),
    /// Run the provider's program, and report with [`Event::Provided`].
    Provide(Box<ProviderRequest>),
    /// Reject these hosts, and close their connections.
    Refuse(BTreeSet<HostId>),
}

/// How long an effect waits for the writes before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// Not at all, so that a slow disk does not look like a dead host.
    Never,
    /// At most for [`SLOW_WRITE_THRESHOLD`]. A host that answers probes counts toward majorities, so it has to share
    /// what it has stored, and has to stop services that lose their lease.
    Briefly,
    /// Until the writes have succeeded or failed.
    UntilAttempted,
    /// Until the writes have succeeded.
    UntilStored,
}

impl Effect {
    /// Returns how long this effect waits for the writes before it.
    pub fn wait(&self) -> Wait {
        match self {
            Self::Send { message, .. } if message.is_probe() => Wait::Never,
            Self::Knock { .. } | Self::Probe(_) => Wait::Never,
            Self::Persist { .. }
            | Self::Execute(
                _,
                Operation::Run(_)
                | Operation::Start { .. }
                | Operation::RemoveVolume { .. }
                | Operation::SetVolumeAside { .. },
            ) => Wait::UntilAttempted,
            Self::Send { .. }
            | Self::Execute(..)
            | Self::Network(_)
            | Self::Names(_)
            | Self::Know(_)
            | Self::Refuse(_) => Wait::Briefly,
            Self::Barrier(_) | Self::Provide(_) => Wait::UntilStored,
        }
    }
}

/// The current time on both clocks.
#[derive(Debug, Clone, Copy, Default)]
pub struct Now {
    /// Monotonic time, used for decisions.
    pub moment: Moment,
    /// Wall-clock time, used only for display and job schedules.
    pub wall: WallSeconds,
}
