//! The only session of `muster dashboard`. It has the command's permissions and cannot outlive it.

use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use tokio::time::Instant;

use super::secret;
use super::session::{Sessions, invalid_link};
pub use crate::deprecated::local::*;
use muster_api::client::Client;
use muster_api::{ApiError, SignedIn};

/// Lifetime of the link.
pub const LINK_TTL: Duration = Duration::from_secs(15 * 60);
/// Lifetime of the session.
pub const SESSION_TTL: Duration = Duration::from_secs(12 * 3600);

/// A link that becomes a session.
#[derive(Debug)]
pub struct LocalSession {
    client: Client,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    is_signed_in: bool,
    /// Hash of the code, and later of the token.
    hash: String,
    expires: Instant,
}

impl LocalSession {
    /// Returns a session that acts through `client`, and the code of its link.
    pub fn new(client: Client) -> (Self, String) {
        let code = secret::create();
        let expires = Instant::now() + LINK_TTL;
        let state = State { is_signed_in: false, hash: secret::hash(&code), expires };
        (Self { client, state: Mutex::new(state) }, code)
    }

    /// Returns true if the link has expired or the session has ended.
    pub fn has_ended(&self) -> bool {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).expires <= Instant::now()
    }

    /// Returns the state if `secret` is the valid code, or with `is_token` the valid token.
    fn unlock(&self, secret: &str, is_token: bool) -> Option<MutexGuard<'_, State>> {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let is_right = state.is_signed_in == is_token && state.hash == secret::hash(secret);
        (is_right && Instant::now() < state.expires).then_some(state)
    }
}

#[async_trait]
impl Sessions for LocalSession {
    async fn sign_in(&self, code: &str, _: SocketAddr) -> Result<SignedIn, ApiError> {
        let mut state = self.unlock(code, false).ok_or_else(invalid_link)?;
        let token = secret::create();
        let ends = Instant::now() + SESSION_TTL;
        *state = State { is_signed_in: true, hash: secret::hash(&token), expires: ends };
        let expires = jiff::Timestamp::now().as_second().unsigned_abs() + SESSION_TTL.as_secs();
        Ok(SignedIn { token, expires })
    }

    async fn client(&self, token: &str, _: SocketAddr) -> Result<Option<Client>, ApiError> {
        Ok(self.unlock(token, true).map(|_| self.client.clone()))
    }

    async fn sign_out(&self, token: &str, _: SocketAddr) -> Result<(), ApiError> {
        if let Some(mut state) = self.unlock(token, true) {
            state.expires = Instant::now();
        }
        Ok(())
    }
}
