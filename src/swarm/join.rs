//! Joining a cluster: a host with a token requests a certificate from the token's issuer.
//!
//! Uses one QUIC connection with one stream, one request and one response. The token's pin authenticates the issuer,
//! and its secret authenticates the invitation. The host proves possession of its key by signing a value derived from
//! the TLS session. The data that the agent adds to the response (pool, subnet, members) is opaque here.

mod enrol;
mod error;
mod issuer;

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quinn::{Connection, ConnectionError, VarInt};
use serde::{Deserialize, Serialize};

use super::codes::{BUSY, MESSAGE_MAX, is_rejection};
use super::identity::{Admission, Grant, HostKey, Identity};
use super::tls::{self, JOIN_NAME, PinVerifier};
use super::token::Token;
use crate::transport::endpoint;
use muster_model::HostId;

pub use enrol::{Enrolled, enrol};
use error::ConnectionFailure;
pub use error::JoinError;
pub(super) use issuer::Issuer;

/// Protocol version of requests and responses.
const VERSION: u32 = 1;
/// Timeout for connecting to the issuer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the response. The issuer has to write to its disk and consult its agent.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Label of the TLS exporter (RFC 5705) from which the proof is derived.
const EXPORTER_LABEL: &[u8] = b"EXPORTER-muster-join-1";

/// What a host reports about itself when it joins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinParams {
    /// Requested host name, if any.
    pub name: Option<String>,
    /// UDP port its agent will listen on.
    pub port: u16,
    /// Address for other hosts, if it differs from the one the issuer sees.
    pub advertise: Option<SocketAddr>,
    /// Version of the host's agent, for display.
    pub agent_version: String,
}

/// A host that requests to join, as reported to the issuer's agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinHello {
    /// Its id, derived from the key that it proved to hold.
    pub host: HostId,
    /// Requested host name, if any. Not validated.
    pub name: Option<String>,
    /// Version of its agent. Not validated.
    pub agent_version: String,
}

/// Why the issuer's agent rejected a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRefused {
    /// Error message.
    pub message: String,
    /// Hint for users.
    #[serde(default)]
    pub hint: Option<String>,
}

/// A host that was admitted. It becomes a member when [`Identity::save`] returns.
#[derive(Debug, Clone)]
pub struct Joined {
    /// Its identity. Not written to disk yet.
    pub identity: Identity,
    /// Address on which other hosts reach it.
    pub address: SocketAddr,
    /// Id of the host that admitted it.
    pub issuer: HostId,
    /// Address of the issuer.
    pub issuer_address: SocketAddr,
    /// Data from the issuer's agent.
    pub welcome: Bytes,
}

/// The request.
#[derive(Serialize, Deserialize)]
struct JoinRequest {
    version: u32,
    #[serde(flatten)]
    proof: Proof,
    #[serde(default)]
    name: Option<String>,
    port: u16,
    #[serde(default)]
    advertise: Option<SocketAddr>,
    #[serde(default)]
    agent_version: String,
}

/// Common part of every request.
#[derive(Serialize, Deserialize)]
struct Proof {
    secret: String,
    public_key: String,
    /// Signature over a value derived from this TLS session.
    proof: String,
}

impl Proof {
    fn new(connection: &Connection, token: &Token, key: &HostKey) -> Result<Self, String> {
        let message =
            proof_message(connection, key.public_key()).ok_or("there is no TLS session")?;
        let proof = key.sign(&message).map_err(|error| error.to_string())?;
        Ok(Self {
            secret: HEXLOWER.encode(&token.secret.0),
            public_key: BASE64.encode(key.public_key()),
            proof: BASE64.encode(&proof),
        })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum JoinResponse {
    Admitted(Box<Admitted>),
    Granted(Box<Granted>),
    Unknown,
    Used,
    Expired,
    /// Describes what the token is for.
    OtherPurpose(String),
    Version(u32),
    Unable(String),
    Refused(JoinRefused),
}

impl JoinResponse {
    /// Converts an unexpected response into an error.
    fn into_error(self, address: SocketAddr) -> JoinError {
        match self {
            Self::Unknown => JoinError::Unknown { address },
            Self::Used => JoinError::Used,
            Self::Expired => JoinError::Expired,
            Self::OtherPurpose(message) => JoinError::OtherPurpose(message),
            Self::Version(theirs) => JoinError::Version { address, theirs },
            Self::Unable(reason) => JoinError::Unable { address, reason },
            Self::Refused(refused) => JoinError::Refused(refused),
            Self::Admitted(_) | Self::Granted(_) => {
                let reason = "unexpected type of response".to_owned();
                JoinError::Broken { address, reason }
            }
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Admitted {
    admission: Admission,
    issuer: HostId,
    address: SocketAddr,
    welcome: String,
}

/// What an operator receives.
#[derive(Serialize, Deserialize)]
struct Granted {
    grant: Grant,
    issuer: HostId,
    welcome: String,
}

/// Returns the message to sign, which is different in every TLS session.
fn proof_message(connection: &Connection, public_key: &[u8]) -> Option<Vec<u8>> {
    let mut message = vec![0; 32];
    connection.export_keying_material(&mut message, EXPORTER_LABEL, public_key).ok()?;
    Some(message)
}

/// Joins the cluster of `token`. Does not write to disk.
///
/// # Errors
///
/// See [`JoinError`].
pub async fn join(token: &Token, params: JoinParams) -> Result<Joined, JoinError> {
    let key = HostKey::generate()?;
    let (connection, address) = connect(token).await?;
    let request = Proof::new(&connection, token, &key).map(|proof| {
        let JoinParams { name, port, advertise, agent_version } = params;
        let request = JoinRequest { version: VERSION, proof, name, port, advertise, agent_version };
        serde_json::to_vec(&request).expect("strings and numbers")
    });
    let answer = exchange(&connection, address, request).await;
    answer.and_then(|answer| handle_response(token, key, address, answer))
}

/// Sends the request, reads the response, and closes the connection.
async fn exchange(
    connection: &Connection,
    address: SocketAddr,
    request: Result<Vec<u8>, String>,
) -> Result<JoinResponse, JoinError> {
    let round_trip = async {
        let request = request?;
        let (mut send, mut receive) = connection.open_bi().await.map_err(|e| e.to_string())?;
        send.write_all(&request).await.map_err(|error| error.to_string())?;
        send.finish().map_err(|error| error.to_string())?;
        let answer = receive.read_to_end(MESSAGE_MAX).await.map_err(|error| error.to_string())?;
        serde_json::from_slice(&answer).map_err(|error| error.to_string())
    };
    let answer = tokio::time::timeout(RESPONSE_TIMEOUT, round_trip);
    let answer = answer.await.unwrap_or_else(|_| Err("timed out".to_owned()));
    let result = match answer {
        Ok(answer) => Ok(answer),
        Err(_) if is_busy(connection) => Err(JoinError::Unable {
            address,
            reason: "too many hosts are joining at the same time".to_owned(),
        }),
        Err(reason) => Err(JoinError::Broken { address, reason }),
    };
    connection.close(VarInt::from_u32(0), b"done");
    result
}

/// Returns true if the issuer closed the connection without reading the request because it is busy.
fn is_busy(connection: &Connection) -> bool {
    matches!(
        connection.close_reason(),
        Some(ConnectionError::ApplicationClosed(close)) if close.error_code == BUSY
    )
}

fn handle_response(
    token: &Token,
    key: HostKey,
    address: SocketAddr,
    answer: JoinResponse,
) -> Result<Joined, JoinError> {
    let broken = |reason: String| JoinError::Broken { address, reason };
    let admitted = match answer {
        JoinResponse::Admitted(admitted) => admitted,
        other => return Err(other.into_error(address)),
    };
    let identity = Identity::from_admission(key, &admitted.admission)
        .map_err(|error| broken(error.to_string()))?;
    if identity.pin() != token.pin {
        return Err(broken("its CA does not match the token".to_owned()));
    }
    let welcome = BASE64.decode(admitted.welcome.as_bytes()).map_err(|e| broken(e.to_string()))?;
    Ok(Joined {
        identity,
        address: admitted.address,
        issuer: admitted.issuer,
        issuer_address: address,
        welcome: Bytes::from(welcome),
    })
}

/// Dials all addresses of the token in parallel and returns the first connection to the token's cluster.
async fn connect(token: &Token) -> Result<(Connection, SocketAddr), JoinError> {
    let mut attempts = FuturesUnordered::new();
    for address in &token.addresses {
        attempts.push(try_connect(*address, token.pin));
    }
    let mut failure = None;
    while let Some(attempt) = attempts.next().await {
        match attempt {
            Ok(connected) => return Ok(connected),
            Err(error @ JoinError::Unreachable { .. }) => {
                failure.get_or_insert(error);
            }
            // An error from a host that answered is more helpful than a timeout of another address.
            Err(error) => failure = Some(error),
        }
    }
    let unreachable = || JoinError::Unreachable { addresses: token.addresses.clone() };
    Err(match failure {
        None | Some(JoinError::Unreachable { .. }) => unreachable(),
        Some(error) => error,
    })
}

async fn try_connect(
    address: SocketAddr,
    pin: [u8; 32],
) -> Result<(Connection, SocketAddr), JoinError> {
    let unreachable = || JoinError::Unreachable { addresses: vec![address] };
    let verifier = Arc::new(PinVerifier::new(pin));
    let config = tls::join_client(Arc::clone(&verifier)).map_err(|error| error.to_string());
    let config = config.and_then(|c| endpoint::client_config(c).map_err(|e| e.to_string()));
    let untrusted =
        |reason: String| JoinError::Untrusted { address, cause: ConnectionFailure(reason) };
    let config = config.map_err(untrusted)?;
    let local: SocketAddr = match address {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let from = quinn::Endpoint::client(local).map_err(JoinError::Socket)?;
    let connecting = from.connect_with(config, address, JOIN_NAME).map_err(|error| {
        tracing::debug!(%address, %error, "cannot dial");
        unreachable()
    })?;
    match tokio::time::timeout(CONNECT_TIMEOUT, connecting).await {
        Ok(Ok(connection)) => Ok((connection, address)),
        Ok(Err(_)) if verifier.saw_other_cluster() => Err(JoinError::OtherCluster { address }),
        Ok(Err(error)) if is_rejection(&error) => Err(untrusted(error.to_string())),
        Ok(Err(ConnectionError::TimedOut)) | Err(_) => Err(unreachable()),
        Ok(Err(error)) => Err(JoinError::Broken { address, reason: error.to_string() }),
    }
}

#[cfg(test)]
mod tests;
