//! Protocol between agents, besides the core's messages: requests with one response, and long-lived streams. Uses JSON,
//! so that different versions can communicate.

pub(crate) mod client;
pub(crate) mod inbox;
pub(crate) mod large_requests;
pub(crate) mod server;
pub(crate) mod streams;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use crate::monitoring::trends::history::Window;
use muster_api::{
    ApiError, BackUp, CopyStep, CopyVolume, EventsQuery, FillVolume, Finding, HostBackedUp,
    HostStats, ImageView, LogsQuery, PathResults, RemoveImages, RemoveVolumes, RemovedImage,
    RemovedVolume, Series, SubmitRequest, Submitted, TokenView, VolumeCopied, VolumeView,
};
use muster_docker::BuildImage;
use muster_logic::Delta;
use muster_logic::volumes::backups::together::Step;
use muster_model::{
    AppName, Challenge, DataCopies, Hook, HostId, PublishedPort, Receiver, ReplicaId, ServiceName,
    Snapshot, StoredName, TerminalSize, WallSeconds,
};
use muster_swarm::{Actor, IssuedToken, Succession};

/// A request with one response.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    /// Makes this the app's revision. Sent to the app's coordinator.
    Submit(Box<SubmitRequest>),
    /// Like `Submit`, on behalf of a remote operator of the requesting host.
    SubmitFor(Actor, Box<SubmitRequest>),
    /// Stores these records and revisions on disk before responding.
    Store(Box<Delta>),
    /// Returns which of these ports are unavailable.
    CheckPorts(Vec<PublishedPort>),
    /// Returns whether a program outside of muster listens on port 80 or 443, after updating the host's facts.
    CheckProxy,
    /// Returns which of these addresses the host has.
    CheckAddresses(BTreeSet<IpAddr>),
    /// Returns whether the host has this image. Checks the engine, as the image may be new.
    CheckImage(String),
    /// Copies an image that only the requester has. The response is [`Response::ImageHere`].
    KeepImage(String),
    /// Returns the host's clock.
    Clock,
    /// Sends a new authority, which the host adopts unless its own takes precedence.
    Authority(Box<Succession>),
    /// Returns the resource usage of an app on the host.
    Stats(AppName),
    /// Returns the history of the host's resource usage.
    Trends {
        /// The app whose services to return; `None` for the host as a whole.
        app: Option<AppName>,
        /// The period.
        window: Window,
    },
    /// Tests the host's network paths to the others.
    Paths,
    /// Returns which of these volumes and paths the host has.
    FindData(BTreeSet<String>),
    /// Returns the host's images.
    Images,
    /// Removes images from the host.
    RemoveImages(RemoveImages),
    /// Returns the host's volumes.
    Volumes,
    /// Removes volumes from the host.
    RemoveVolumes(RemoveVolumes),
    /// Copies a volume to the host while containers use it.
    CopyVolume(Box<CopyVolume>),
    /// Backs up the host's volumes.
    BackUp(BackUp),
    /// Checks that the host can use the repository for backups.
    TryRepository,
    /// Reports a step in the backup of a service, or a failure, and asks whether other hosts have completed it. Sent to
    /// the app's coordinator.
    BackingUp {
        /// The app.
        app: AppName,
        /// The service.
        service: ServiceName,
        /// The step; `None` after a failure.
        step: Option<Step>,
        /// The hosts with replicas of the service.
        hosts: BTreeSet<HostId>,
    },
    /// Replaces the content of volumes on the host.
    RestoreVolumes(Box<HostRestore>),
    /// Reports a step of a restore, and asks whether all hosts have completed it. Sent to the host that started the
    /// restore.
    Restoring {
        /// Its number.
        restore: u64,
        /// The step.
        step: Step,
    },
    /// Lets a volume of a failed host continue from the copy on this host. Sent to the app's coordinator.
    Promote {
        /// The app.
        app: AppName,
        /// The volume by its name in Docker.
        volume: String,
        /// The host with the copy.
        host: HostId,
    },
    /// Puts data that was set aside back into its volume on the receiver.
    RecoverVolume {
        /// Docker name of the volume with the data.
        name: String,
        /// The host that has it.
        from: HostId,
    },
    /// Answers a challenge of a certificate authority.
    Challenge {
        /// The challenge.
        challenge: Challenge,
        /// Whether it is over, so that nobody has to answer it any more.
        is_over: bool,
    },
    /// Sends a test message for alerts.
    TestChannel(Box<Receiver>),
    /// Returns why the host cannot deliver alerts or logs.
    Failures,
    /// Returns when the host last checked the Git repository of each app.
    GitChecks,
    /// Lets the host check itself.
    Check,
    /// Lets the host repair what is safe to repair.
    Fix,
    /// Reboots the host, if this is the id of its current boot.
    Reboot(String),
    /// Returns the host's tokens that can still be used.
    Tokens,
    /// Revokes the token with this id, if the host has issued it.
    RevokeToken(String),
    /// Returns whether a token of the requesting host has ended because somebody was removed.
    CheckToken(Box<IssuedToken>),
}

/// Volumes of an app to restore on a host.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct HostRestore {
    /// The app.
    pub(super) app: AppName,
    /// Name of the host.
    pub(super) host: String,
    /// The snapshots by the volume's name in Docker, each with its key in the Compose file.
    pub(super) volumes: BTreeMap<String, (String, Snapshot)>,
    /// If other hosts also restore volumes of the app: the host that has started this, and the number of the restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) together: Option<(HostId, u64)>,
}

impl Request {
    /// Returns the name for the audit log.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Submit(_) | Self::SubmitFor(..) => "submit",
            Self::Store(_) => "store",
            Self::CheckPorts(_) => "check ports",
            Self::Reboot(_) => "reboot",
            Self::CheckProxy => "check proxy",
            Self::CheckAddresses(_) => "check addresses",
            Self::CheckImage(_) => "check image",
            Self::KeepImage(_) => "keep image",
            Self::Clock => "clock",
            Self::Authority(_) => "authority",
            Self::Stats(_) => "stats",
            Self::Trends { .. } => "trends",
            Self::Paths => "paths",
            Self::FindData(_) => "find data",
            Self::Images => "images",
            Self::RemoveImages(_) => "remove images",
            Self::Volumes => "volumes",
            Self::RemoveVolumes(_) => "remove volumes",
            Self::CopyVolume(_) => "copy volume",
            Self::BackUp(_) => "back up",
            Self::TryRepository => "try repository",
            Self::BackingUp { .. } => "backing up",
            Self::RestoreVolumes(_) => "restore volumes",
            Self::Restoring { .. } => "restoring",
            Self::Promote { .. } => "promote volume",
            Self::RecoverVolume { .. } => "recover volume",
            Self::Challenge { .. } => "challenge",
            Self::TestChannel(_) => "test channel",
            Self::Failures => "failures",
            Self::GitChecks => "git checks",
            Self::Check => "check",
            Self::Fix => "fix",
            Self::Tokens => "tokens",
            Self::RevokeToken(_) => "revoke token",
            Self::CheckToken(_) => "check token",
        }
    }
}

/// The response to a [`Request`].
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Response {
    /// To [`Request::Submit`] and [`Request::SubmitFor`].
    Submitted(Submitted),
    /// To [`Request::Store`] and [`Request::Authority`].
    Stored,
    /// To [`Request::CheckPorts`]: the ports, each with a description of the program that uses it.
    PortsTaken(Vec<(PublishedPort, String)>),
    /// To [`Request::CheckProxy`].
    HasProxy(bool),
    /// To [`Request::CheckAddresses`]: the addresses that the host has.
    AddressesHeld(BTreeSet<IpAddr>),
    /// To [`Request::CheckImage`].
    ImageHere(bool),
    /// To [`Request::Clock`]: milliseconds since 1970.
    Clock(u64),
    /// To [`Request::Stats`].
    Stats(Box<HostStats>),
    /// To [`Request::Trends`].
    Trends(Vec<Series>),
    /// To [`Request::Paths`].
    Paths(Box<PathResults>),
    /// To [`Request::FindData`].
    Data(DataCopies),
    /// To [`Request::Images`].
    Images(Vec<ImageView>),
    /// To [`Request::RemoveImages`].
    ImagesRemoved(Vec<RemovedImage>),
    /// To [`Request::Volumes`].
    Volumes(Vec<VolumeView>),
    /// To [`Request::RemoveVolumes`].
    VolumesRemoved(Vec<RemovedVolume>),
    /// To [`Request::CopyVolume`].
    VolumeCopied(VolumeCopied),
    /// To [`Request::BackUp`].
    BackedUp(HostBackedUp),
    /// To [`Request::RestoreVolumes`].
    Restored,
    /// To [`Request::TryRepository`], [`Request::BackingUp`] and [`Request::Restoring`]: whether the host may go on.
    GoOn(bool),
    /// To [`Request::Promote`] and [`Request::RecoverVolume`].
    Promoted,
    /// To [`Request::Challenge`], once the ingress applies it.
    Challenged,
    /// To [`Request::TestChannel`].
    Sent,
    /// To [`Request::Failures`]: channels and sinks, each with the reason.
    Failures(Vec<(StoredName, String)>),
    /// To [`Request::GitChecks`].
    GitChecks(BTreeMap<AppName, WallSeconds>),
    /// To [`Request::Check`] and [`Request::Fix`].
    Findings(Vec<Finding>),
    /// To [`Request::Reboot`].
    Rebooting,
    /// To [`Request::Tokens`] and [`Request::RevokeToken`].
    Tokens(Vec<TokenView>),
    /// To [`Request::CheckToken`]: the reason, if it has ended.
    TokenEnded(Option<ApiError>),
    /// The request was rejected.
    Refused(ApiError),
}

/// Purpose of a long-lived stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum StreamHeader {
    /// Requests an image.
    Image {
        /// Its reference.
        reference: String,
        /// Whether the receiver chooses the layers. Older versions always send the whole image.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        by_layer: bool,
    },
    /// Requests the content of a volume, for `muster_sync`.
    Volume {
        /// Its name in Docker.
        name: String,
        /// Whether this is the final copy, for which no container may be using the volume.
        last: bool,
    },
    /// Pauses the services that write to volumes until the requesting host closes its half of the stream. The responses
    /// are [`PauseStatus`]s as JSON lines.
    Pause {
        /// The volumes by their name in Docker.
        volumes: BTreeSet<String>,
    },
    /// Requests container logs as JSON lines.
    Logs(LogsQuery),
    /// Requests events as JSON lines.
    Events(EventsQuery),
    /// Sends a request that exceeds the message size.
    Request,
    /// Opens an interactive session: frames in both directions.
    Console(Box<RemoteExec>),
    /// Builds an image. The requesting host sends frames and receives JSON lines.
    Build(Box<BuildImage>),
}

/// What a host says about services that it pauses.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PauseStatus {
    /// They are paused since this time.
    Since(WallSeconds),
    /// They have continued, and nobody has written to the volumes before.
    Over {
        /// How long they were paused in milliseconds.
        millis: u64,
    },
    /// They could not be paused, or not until the end.
    Failed(String),
}

/// A request for an interactive session on another host.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct RemoteExec {
    /// The remote operator; `None` for a local user of the requesting host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) by: Option<Actor>,
    /// Id of the replica.
    pub(super) replica: ReplicaId,
    /// The operation.
    pub(super) wish: ExecOperation,
}

/// An operation in a replica.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ExecOperation {
    /// Runs a command in its container.
    Exec {
        /// The command.
        hook: Hook,
        /// Size of the terminal, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        terminal: Option<TerminalSize>,
        /// Whether to start the command without waiting for it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        detach: bool,
    },
    /// Attaches to its main process.
    Attach,
    /// Copies files.
    Copy(CopyStep),
    /// Creates a volume of it with files of the user.
    Fill(FillVolume),
    /// Forwards connections.
    Forward {
        /// Whether new connections need a ready replica, not just a running one.
        ready: bool,
    },
}

/// The result of a byte stream, sent in its last bytes, because QUIC does not distinguish an aborted transfer from a
/// complete one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// All data was sent.
    Complete,
    /// The sender failed.
    Failed,
}

impl Outcome {
    /// Length of the trailer in bytes.
    pub(super) const LENGTH: usize = 8;

    /// Returns the last bytes of a stream.
    pub(super) fn trailer(self) -> [u8; Self::LENGTH] {
        match self {
            Self::Complete => *b"complete",
            Self::Failed => *b"failed!!",
        }
    }

    /// Parses the last bytes of a stream. `None` if the transfer was interrupted.
    pub(super) fn from_trailer(bytes: &[u8]) -> Option<Self> {
        [Self::Complete, Self::Failed].into_iter().find(|outcome| outcome.trailer() == bytes)
    }
}

/// Encodes a message.
pub(super) fn encode<T: Serialize>(value: &T) -> Bytes {
    Bytes::from(serde_json::to_vec(value).expect("messages contain only strings, numbers and maps"))
}

/// Writes a value as a line of JSON.
///
/// # Errors
///
/// If the reader has disconnected.
pub(super) async fn write_line<T: Serialize>(
    to: &mut (impl AsyncWrite + Unpin),
    value: &T,
) -> std::io::Result<()> {
    let mut json = Vec::from(encode(value));
    json.push(b'\n');
    to.write_all(&json).await
}

/// Decodes a message.
///
/// # Errors
///
/// If the data is invalid, for example because it comes from a newer version.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, serde_json::Error> {
    serde_json::from_slice(bytes)
}
