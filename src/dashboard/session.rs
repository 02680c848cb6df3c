//! What the server needs to know about sessions.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use muster_api::client::{Client, ClientError};
use muster_api::{ApiError, FinishLogin, LoginProvider, LoginStarted, SignedIn, forbidden};

/// Interval at which open streams and shells check their session.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The sessions of a server. `from` is the address of the browser.
#[async_trait]
pub trait Sessions: Send + Sync + 'static {
    /// Exchanges the code of a link for a session. A code works once.
    async fn sign_in(&self, code: &str, from: SocketAddr) -> Result<SignedIn, ApiError>;
    /// Returns a client with the permissions of a session, or `None` if there is no such session.
    async fn client(&self, token: &str, from: SocketAddr) -> Result<Option<Client>, ApiError>;
    /// Ends a session, if it exists.
    async fn sign_out(&self, token: &str, from: SocketAddr) -> Result<(), ApiError>;
    /// Returns the provider for single sign-on.
    async fn provider(&self) -> Result<Option<LoginProvider>, ApiError> {
        Ok(None)
    }
    /// Begins a login at the provider, which returns to `redirect`.
    async fn start_login(&self, _redirect: &str) -> Result<LoginStarted, ApiError> {
        Err(no_provider())
    }
    /// Exchanges the code from the provider for a session.
    async fn finish_login(
        &self,
        _request: FinishLogin,
        _redirect: &str,
        _from: SocketAddr,
    ) -> Result<SignedIn, ApiError> {
        Err(no_provider())
    }
}

/// Returns the error for a login without a provider.
pub fn no_provider() -> ApiError {
    ApiError::user("single sign-on is off")
        .hint("set it up with `muster dashboard enable --oidc ISSUER --client-id ID`")
}

/// Returns the error for a code that is wrong, used or expired.
pub fn invalid_link() -> ApiError {
    forbidden("this link has expired or was already used").hint("ask for a new link")
}

/// Returns the error for a request without a valid session.
pub(super) fn no_session() -> ApiError {
    forbidden("the session has ended").hint("sign in with a new link from `muster dashboard`")
}

/// Completes when a session has ended, or can no longer be checked.
pub(super) async fn ended(sessions: Arc<dyn Sessions>, token: String, from: SocketAddr) {
    loop {
        tokio::time::sleep(RECHECK_INTERVAL).await;
        if !matches!(sessions.client(&token, from).await, Ok(Some(_))) {
            return;
        }
    }
}

/// Converts the error of a forwarded request.
pub(super) fn api_error(error: ClientError) -> ApiError {
    match error {
        ClientError::Refused(error) => error,
        ClientError::Away { ref hint, .. } => {
            ApiError::cluster(error.to_string()).hint_if(hint.clone())
        }
        ClientError::NoAgent { .. }
        | ClientError::Denied { .. }
        | ClientError::TimedOut { .. }
        | ClientError::Broken { .. } => ApiError::cluster(error.to_string()),
    }
}
