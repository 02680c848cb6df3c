//! Client side of an operator invitation: requests an operator certificate from the token's issuer. Uses the join
//! protocol with a request type of its own, which older issuers reject.

use std::net::SocketAddr;

use bytes::Bytes;
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use super::{Granted, JoinError, JoinResponse, Proof, connect, exchange};
use crate::identity::{Credentials, HostKey};
use crate::token::Token;
use muster_model::HostId;

/// Protocol version of this request. [`super::VERSION`] is the one for hosts, and the only one that older issuers know.
pub(super) const OPERATOR_VERSION: u32 = 2;

/// The request. It contains neither name nor role, as the invitation defines them.
#[derive(Serialize, Deserialize)]
pub(super) struct Enrolment {
    pub(super) version: u32,
    #[serde(flatten)]
    pub(super) proof: Proof,
}

/// An operator who received credentials.
#[derive(Debug, Clone)]
pub struct Enrolled {
    /// Key and certificates. Not written to disk yet.
    pub credentials: Credentials,
    /// Id of the host that issued them.
    pub issuer: HostId,
    /// Address of the issuer.
    pub issuer_address: SocketAddr,
    /// Data from the issuer's agent.
    pub welcome: Bytes,
}

/// Creates a key and has it certified by the issuer of `token`. Does not write to disk.
///
/// # Errors
///
/// See [`JoinError`].
pub async fn enrol(token: &Token) -> Result<Enrolled, JoinError> {
    let key = HostKey::generate()?;
    let (connection, address) = connect(token).await?;
    let request = Proof::new(&connection, token, &key).map(|proof| {
        let request = Enrolment { version: OPERATOR_VERSION, proof };
        serde_json::to_vec(&request).expect("strings and numbers")
    });
    match exchange(&connection, address, request).await? {
        JoinResponse::Granted(granted) => handle_response(token, key, address, *granted),
        JoinResponse::Version(_) => {
            let reason = "its muster version is too old to accept invitations".to_owned();
            Err(JoinError::Unable { address, reason })
        }
        other => Err(other.into_error(address)),
    }
}

fn handle_response(
    token: &Token,
    key: HostKey,
    address: SocketAddr,
    granted: Granted,
) -> Result<Enrolled, JoinError> {
    use sha2::Digest as _;
    let broken = |reason: String| JoinError::Broken { address, reason };
    let Granted { grant, issuer, welcome } = granted;
    let credentials = Credentials::new(key, grant).map_err(|error| broken(error.to_string()))?;
    if sha2::Sha256::digest(credentials.authority())[..] != token.pin {
        return Err(broken("its CA does not match the token".to_owned()));
    }
    let welcome = BASE64.decode(welcome.as_bytes()).map_err(|e| broken(e.to_string()))?;
    Ok(Enrolled { credentials, issuer, issuer_address: address, welcome: Bytes::from(welcome) })
}
