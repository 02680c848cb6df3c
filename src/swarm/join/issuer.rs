//! The issuer's side of joining, for hosts and operators. Marks the token as used on disk before it asks the agent.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER};
use quinn::{Connection, VarInt};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use super::enrol::{Enrolment, OPERATOR_VERSION};
use super::{
    Admitted, Granted, JoinHello, JoinRefused, JoinRequest, JoinResponse, Proof, RESPONSE_TIMEOUT,
    VERSION, proof_message,
};
use crate::clock::WallClock;
use crate::codes::BUSY;
use crate::identity::{Identity, host_id_from_key};
use crate::incoming::Incoming;
use crate::tls;
use crate::token::Secret;
use crate::tokens::{Invitation, Purpose, RedeemError, TokenClaim, Tokens};

/// Maximum number of concurrent joins; others are told to retry. Unauthenticated clients can exhaust this limit, but
/// not the resources of members.
const CONCURRENT_JOINS_MAX: usize = 16;
/// Maximum size of a request in bytes.
const REQUEST_SIZE_MAX: usize = 64 * 1024;
/// Timeout for reading a complete request.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the agent's decision. Shorter than the client's timeout.
const DECISION_TIMEOUT: Duration = Duration::from_secs(20);

/// Admits hosts and operators.
pub(crate) struct Issuer {
    identity: watch::Receiver<Identity>,
    tokens: Tokens,
    clock: WallClock,
    incoming: mpsc::Sender<Incoming>,
    joining: Semaphore,
}

/// A valid request from a client that has proved possession of its key.
struct VerifiedRequest {
    secret: Secret,
    public_key: [u8; 32],
    /// Address of the client; for a host, with the port on which it will listen.
    observed_address: SocketAddr,
    kind: RequestKind,
}

/// What the client requests.
enum RequestKind {
    Host {
        /// Address on which the host will listen.
        address: SocketAddr,
        hello: JoinHello,
    },
    Operator,
}

impl RequestKind {
    fn claim(&self) -> TokenClaim {
        match self {
            Self::Host { .. } => TokenClaim::Host,
            Self::Operator => TokenClaim::Operator,
        }
    }
}

impl Issuer {
    pub(crate) fn new(
        identity: watch::Receiver<Identity>,
        tokens: Tokens,
        clock: WallClock,
        incoming: mpsc::Sender<Incoming>,
    ) -> Self {
        Self { identity, tokens, clock, incoming, joining: Semaphore::new(CONCURRENT_JOINS_MAX) }
    }

    /// Serves one client.
    pub(crate) async fn serve(&self, connection: Connection) {
        let Ok(_place) = self.joining.try_acquire() else {
            connection.close(BUSY, b"too many hosts are joining at the same time");
            return;
        };
        // A client that disconnects or sends no request in time gets no response.
        let served = tokio::time::timeout(RESPONSE_TIMEOUT, self.exchange(&connection)).await;
        if served.is_err() {
            tracing::info!(address = %connection.remote_address(), "a join request timed out");
        }
        connection.close(VarInt::from_u32(0), b"done");
    }

    async fn exchange(&self, connection: &Connection) {
        let verified = tokio::time::timeout(READ_TIMEOUT, async {
            let (send, mut receive) = connection.accept_bi().await.ok()?;
            let bytes = receive.read_to_end(REQUEST_SIZE_MAX).await.ok()?;
            Some((send, bytes))
        });
        let Ok(Some((mut send, question))) = verified.await else { return };
        let answer = match check(connection, &question) {
            Ok(asked) => self.respond(asked).await,
            Err(answer) => answer,
        };
        let answer = serde_json::to_vec(&answer).expect("strings and numbers");
        if send.write_all(&answer).await.is_ok() && send.finish().is_ok() {
            // Wait until the client has the whole response before closing the connection.
            let _ = send.stopped().await;
        }
    }

    async fn respond(&self, asked: VerifiedRequest) -> JoinResponse {
        let host = host_id_from_key(asked.public_key);
        let unable = |error: &dyn std::fmt::Display| JoinResponse::Unable(error.to_string());
        let (tokens, secret, joining) = (self.tokens.clone(), asked.secret.clone(), host.clone());
        let (claim, from, now) = (asked.kind.claim(), asked.observed_address, self.clock.now());
        let redeem = move || tokens.redeem(&secret, claim, &joining, from, now);
        let redeemed = tokio::task::spawn_blocking(redeem).await;
        let purpose = match redeemed {
            Ok(Ok(purpose)) => purpose,
            Ok(Err(error)) => {
                tracing::warn!(%host, address = %asked.observed_address, %error, "token refused");
                return match error {
                    RedeemError::Unknown => JoinResponse::Unknown,
                    RedeemError::Used => JoinResponse::Used,
                    RedeemError::Expired => JoinResponse::Expired,
                    // Older clients can show this answer.
                    RedeemError::Revoked => JoinResponse::Refused(JoinRefused {
                        message: error.to_string(),
                        hint: Some("ask an operator for a new one".to_owned()),
                    }),
                    RedeemError::OtherPurpose(message) => {
                        JoinResponse::OtherPurpose(message.to_owned())
                    }
                    RedeemError::Store(error) => unable(&error),
                };
            }
            Err(error) => return unable(&error),
        };
        tracing::info!(%host, address = %asked.observed_address, "token redeemed");
        let VerifiedRequest { secret, public_key, observed_address, kind } = asked;
        let answer = match (kind, purpose) {
            (RequestKind::Host { address, hello }, Purpose::Host) => {
                let admitted = self.admit_host(public_key, address, hello).await;
                admitted.map(|admitted| JoinResponse::Admitted(Box::new(admitted)))
            }
            (RequestKind::Operator, Purpose::Operator(invitation)) => {
                let granted = self.admit_operator(public_key, observed_address, invitation).await;
                granted.map(|granted| JoinResponse::Granted(Box::new(granted)))
            }
            (RequestKind::Host { .. }, Purpose::Operator(_))
            | (RequestKind::Operator, Purpose::Host) => {
                Err(JoinResponse::Unable("bug: the token is for another purpose".to_owned()))
            }
        };
        match answer {
            Ok(answer) => answer,
            Err(answer) => {
                let tokens = self.tokens.clone();
                let back = tokio::task::spawn_blocking(move || tokens.refund(&secret, &host)).await;
                if let Ok(Err(error)) = back {
                    tracing::warn!(
                        %error,
                        "cannot restore a token after a failed join: it stays used"
                    );
                }
                answer
            }
        }
    }

    /// Asks the agent, then signs the certificate.
    async fn admit_host(
        &self,
        public_key: [u8; 32],
        address: SocketAddr,
        hello: JoinHello,
    ) -> Result<Admitted, JoinResponse> {
        let host = hello.host.clone();
        let (reply, answer) = oneshot::channel();
        let welcome =
            self.request_approval(Incoming::Join { address, hello, reply }, answer).await?;
        let identity = self.identity.borrow().clone();
        let admission = identity.admit(public_key, self.clock.now());
        let admission = admission.map_err(|error| JoinResponse::Unable(error.to_string()))?;
        tracing::info!(%host, %address, "host admitted");
        let issuer = identity.host().clone();
        Ok(Admitted { admission, issuer, address, welcome: BASE64.encode(&welcome) })
    }

    /// Asks the agent, then signs the certificate. The invitation defines name and role.
    async fn admit_operator(
        &self,
        public_key: [u8; 32],
        address: SocketAddr,
        invitation: Invitation,
    ) -> Result<Granted, JoinResponse> {
        let id = host_id_from_key(public_key);
        let (reply, answer) = oneshot::channel();
        let Invitation { name, role, .. } = invitation.clone();
        let enrol = Incoming::Enrol { id: id.clone(), address, invitation, reply };
        let welcome = self.request_approval(enrol, answer).await?;
        let identity = self.identity.borrow().clone();
        let grant = identity.grant(public_key, &name, role, self.clock.now());
        let grant = grant.map_err(|error| JoinResponse::Unable(error.to_string()))?;
        tracing::info!(%id, name, %role, %address, "admitted a person");
        Ok(Granted { grant, issuer: identity.host().clone(), welcome: BASE64.encode(&welcome) })
    }

    /// Returns the agent's decision about a client with a valid token.
    async fn request_approval(
        &self,
        incoming: Incoming,
        answer: oneshot::Receiver<Result<Bytes, JoinRefused>>,
    ) -> Result<Bytes, JoinResponse> {
        let stopping = || JoinResponse::Unable("its agent is stopping or overloaded".to_owned());
        self.incoming.send(incoming).await.map_err(|_| stopping())?;
        let answer =
            tokio::time::timeout(DECISION_TIMEOUT, answer).await.map_err(|_| stopping())?;
        answer.map_err(|_| stopping())?.map_err(JoinResponse::Refused)
    }
}

fn check(connection: &Connection, bytes: &[u8]) -> Result<VerifiedRequest, JoinResponse> {
    let unable = |reason: &str| JoinResponse::Unable(reason.to_owned());
    #[derive(serde::Deserialize)]
    struct Version {
        version: u32,
    }
    // The version is parsed first, so that requests of other versions can have another format.
    let version: Version =
        serde_json::from_slice(bytes).map_err(|_| unable("the issuer cannot parse the request"))?;
    let unread = |_| unable("the issuer cannot parse the request");
    let address = connection.remote_address();
    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
    match version.version {
        VERSION => {
            let request: JoinRequest = serde_json::from_slice(bytes).map_err(unread)?;
            let (secret, public_key) = verify_proof(connection, &request.proof)?;
            let observed_address = SocketAddr::new(address.ip(), request.port);
            let hello = JoinHello {
                host: host_id_from_key(public_key),
                name: request.name,
                agent_version: request.agent_version,
            };
            let kind =
                RequestKind::Host { address: request.advertise.unwrap_or(observed_address), hello };
            Ok(VerifiedRequest { secret, public_key, observed_address, kind })
        }
        OPERATOR_VERSION => {
            let Enrolment { version: _, proof } = serde_json::from_slice(bytes).map_err(unread)?;
            let (secret, public_key) = verify_proof(connection, &proof)?;
            Ok(VerifiedRequest {
                secret,
                public_key,
                observed_address: address,
                kind: RequestKind::Operator,
            })
        }
        _ => Err(JoinResponse::Version(VERSION)),
    }
}

/// Returns the token's secret, and the key that the client of this session has proved to hold.
fn verify_proof(
    connection: &Connection,
    proof: &Proof,
) -> Result<(Secret, [u8; 32]), JoinResponse> {
    let secret = HEXLOWER.decode(proof.secret.as_bytes()).ok();
    let secret = secret.and_then(|bytes| bytes.try_into().ok()).ok_or(JoinResponse::Unknown)?;
    let proven = || {
        let public_key = BASE64.decode(proof.public_key.as_bytes()).ok()?;
        let public_key: [u8; 32] = public_key.try_into().ok()?;
        let signature = BASE64.decode(proof.proof.as_bytes()).ok()?;
        let message = proof_message(connection, &public_key)?;
        tls::verify_signature(&public_key, &message, &signature).then_some(public_key)
    };
    let public_key = proven().ok_or_else(|| {
        JoinResponse::Unable("the client did not prove possession of its key".to_owned())
    })?;
    Ok((Secret(secret), public_key))
}
