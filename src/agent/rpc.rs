//! Protocol between agents, besides the core's messages: requests with one response, and long-lived streams. Uses JSON,
//! so that different versions can communicate.

pub(crate) mod calls;
pub(crate) mod client;
pub(crate) mod inbox;
pub(crate) mod large_requests;
pub(crate) mod peer_call;
pub(crate) mod server;
pub(crate) mod streams;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use muster_api::{CopyStep, EventsQuery, FillVolume, LogsQuery};
use muster_docker::BuildImage;
use muster_model::{Hook, ReplicaId, TerminalSize, WallSeconds};
use muster_swarm::Actor;

/// Purpose of a long-lived stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum StreamHeader {
    /// Requests an image.
    Image {
        reference: String,
        /// Whether the receiver chooses the layers. Older versions always send the whole image.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        by_layer: bool,
    },
    /// Requests the content of a volume, for `muster_sync`.
    Volume {
        /// The volume's name in Docker.
        name: String,
        /// Whether this is the final copy, for which no container may be using the volume.
        last: bool,
    },
    /// Opens a `muster_sync` session for the volumes of a standby copy. Older versions close the stream.
    Changes { volumes: BTreeSet<String> },
    /// Pauses the services that write to volumes until the requesting host closes its half of the stream. The responses
    /// are [`PauseStatus`]s as JSON lines.
    Pause {
        /// The volumes by their name in Docker.
        volumes: BTreeSet<String>,
        /// Whether the requesting host understands [`PauseStatus::Ids`].
        #[serde(default)]
        with_ids: bool,
    },
    /// Connects a receiver of the write-ahead log to the PostgreSQL server of a session.
    Wal { session: u64 },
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
    /// Reads a replica's details, logs or statistics in Docker's HTTP API.
    DockerApi,
}

/// What a host says about services that it pauses.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PauseStatus {
    /// The ids of the volumes. Comes first, unless the host is older.
    Ids(BTreeMap<String, u64>),
    /// The services are paused since this time.
    Since(WallSeconds),
    /// The services have resumed, and nothing wrote to the volumes during the pause.
    Over {
        /// How long the services were paused in milliseconds.
        millis: u64,
    },
    /// The services could not be paused, or not until the end.
    Failed(String),
}

/// A request for an interactive session on another host.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct RemoteExec {
    /// The remote operator; `None` for a local user of the requesting host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) by: Option<Actor>,
    pub(super) replica: ReplicaId,
    /// The operation.
    pub(super) wish: ExecOperation,
}

/// An operation in a replica.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ExecOperation {
    /// Runs a command in the replica's container.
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
    /// Attaches to the container's main process.
    Attach,
    /// Copies files.
    Copy(CopyStep),
    /// Creates one of the replica's volumes, and fills it with the user's files.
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
