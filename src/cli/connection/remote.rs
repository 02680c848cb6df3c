//! Connects to a remote cluster through a context or a deploy token, and selects the context.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use async_trait::async_trait;

use super::contexts::{ContextStore, StoredContext};
use crate::args;
use crate::errors::{CliError, Kind};
use muster_api::RenewRequest;
use muster_api::client::{Client, ClientError, Connect, Duplex};
use muster_model::HostId;
use muster_runtime::config::DEFAULT_SOCKET;
use muster_runtime::subprocess::Secret;
use muster_runtime::telemetry::chain;
use muster_swarm::{DeployToken, Remote, RemoteError};

/// The variable with a deploy token.
pub(crate) const TOKEN_VARIABLE: &str = "MUSTER_DEPLOY_TOKEN";
const NEW_TOKEN_HINT: &str =
    "ask an operator for a new one from `muster access token create -p APP`";
/// Age at which the list of members is updated.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum time that a finished command waits for the update.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);

/// The agent to use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AgentTarget {
    /// The local agent at this socket.
    Socket(PathBuf),
    /// A member of the cluster of this context.
    Context(String),
}

/// Socket and context from options or the environment.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConnectionOptions {
    pub(crate) socket: Option<PathBuf>,
    pub(crate) context: Option<String>,
}

impl ConnectionOptions {
    /// Reads the environment.
    pub(crate) fn from_env() -> Self {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let socket = variable("MUSTER_SOCKET").map(PathBuf::from);
        Self { socket, context: variable("MUSTER_CONTEXT") }
    }
}

impl AgentTarget {
    /// Options take precedence over the environment, and the environment over the current context.
    /// Within each, a socket takes precedence.
    pub(crate) fn resolve(
        options: ConnectionOptions,
        environment: ConnectionOptions,
        in_use: Option<String>,
    ) -> Option<Self> {
        [options, environment, ConnectionOptions { socket: None, context: in_use }]
            .into_iter()
            .find_map(|options| {
                let socket = options.socket.map(Self::Socket);
                socket.or(options.context.map(Self::Context))
            })
    }
}

/// Selects the local agent or a context.
///
/// # Errors
///
/// If the file with the current context cannot be read.
pub(crate) fn select_agent(
    options: ConnectionOptions,
) -> Result<(PathBuf, Option<Arc<RemoteCluster>>), CliError> {
    let environment = ConnectionOptions::from_env();
    let socket = environment.socket.clone().unwrap_or_else(|| DEFAULT_SOCKET.into());
    // Even an empty token counts. A CI job whose secret is missing must not deploy somewhere else.
    if let Some(token) = std::env::var_os(TOKEN_VARIABLE)
        && AgentTarget::resolve(options.clone(), environment.clone(), None).is_none()
    {
        return Ok((socket, Some(RemoteCluster::with_token(token.to_string_lossy().into_owned()))));
    }
    let contexts = ContextStore::for_user();
    let in_use = contexts.as_ref().map_or(Ok(None), ContextStore::current)?;
    Ok(match AgentTarget::resolve(options, environment, in_use) {
        None => (socket, None),
        Some(AgentTarget::Socket(socket)) => (socket, None),
        Some(AgentTarget::Context(name)) => (socket, Some(RemoteCluster::new(contexts, name))),
    })
}

/// The context of this command. It is read and connected when needed.
#[derive(Debug)]
pub(crate) struct RemoteCluster {
    contexts: Option<ContextStore>,
    name: String,
    /// Replaces the stored context.
    token: Option<Secret>,
    stored: OnceLock<StoredContext>,
    remote: Mutex<Option<Remote>>,
}

impl RemoteCluster {
    pub(crate) fn new(contexts: Option<ContextStore>, name: String) -> Arc<Self> {
        Self::open(contexts, name, None)
    }

    fn with_token(token: String) -> Arc<Self> {
        Self::open(None, TOKEN_VARIABLE.to_owned(), Some(Secret(token)))
    }

    fn open(contexts: Option<ContextStore>, name: String, token: Option<Secret>) -> Arc<Self> {
        Arc::new(Self { contexts, name, token, stored: OnceLock::new(), remote: Mutex::new(None) })
    }

    /// Returns the name of the context.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn client(self: &Arc<Self>) -> Client {
        Client::elsewhere(Arc::clone(self) as Arc<dyn Connect>)
    }

    /// Closes the connection.
    pub(crate) async fn close(&self) {
        let remote = self.remote().take();
        if let Some(remote) = remote {
            remote.close().await;
        }
    }

    /// Connects to another member if this command is connected to `host`.
    pub(crate) async fn switch_away_from(self: &Arc<Self>, host: &HostId) -> Result<(), CliError> {
        let client = self.client();
        let mut members = client.renew(&RenewRequest { certificate: false }).await?.members;
        if self.remote().as_ref().is_some_and(|remote| remote.host() != host) {
            return Ok(());
        }
        members.retain(|(member, _)| member != host);
        let reached = Remote::reach(&self.stored()?.credentials, &members).await;
        let other = reached.map_err(|error| self.connect_error(&error))?;
        self.close().await;
        *self.remote() = Some(other);
        Ok(())
    }

    fn contexts(&self) -> Result<&ContextStore, CliError> {
        self.contexts
            .as_ref()
            .ok_or_else(|| CliError::user("cannot store contexts without a home directory"))
    }

    fn stored(&self) -> Result<&StoredContext, CliError> {
        if let Some(kept) = self.stored.get() {
            return Ok(kept);
        }
        let kept = match &self.token {
            Some(Secret(token)) => parse_token(token)?,
            None => self.contexts()?.read(&self.name)?,
        };
        Ok(self.stored.get_or_init(|| kept))
    }

    fn remote(&self) -> MutexGuard<'_, Option<Remote>> {
        // No code that can panic runs under the lock.
        self.remote.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn connect_error(&self, error: &RemoteError) -> ClientError {
        let name = &self.name;
        let again = format!(
            "ask for a new invitation from `muster access invite NAME`, then run `muster \
             context rm {name}` and `muster context add {name} TOKEN`"
        );
        let (hint, is_ours) = match error {
            RemoteError::Unreachable(_) if self.token.is_some() => {
                let message =
                    "check that the UDP port is open; if all hosts have moved, create a new token";
                (Some(message.to_owned()), false)
            }
            RemoteError::Expired | RemoteError::Removed if self.token.is_some() => {
                let is_expired = matches!(error, RemoteError::Expired);
                let detail =
                    format!("the token {}", if is_expired { "has expired" } else { "was revoked" });
                let hint = Some(NEW_TOKEN_HINT.to_owned());
                return ClientError::Away { way: self.describe(), detail, hint, is_ours: true };
            }
            RemoteError::Unreachable(_) => {
                let message = format!(
                    "check that agents are running there, and that the UDP port is open; list the \
                     members with `muster context show {name}`"
                );
                (Some(message), false)
            }
            RemoteError::Expired | RemoteError::Removed => (Some(again), true),
            RemoteError::Refused { .. } => {
                (Some("check that both sides run the same version of muster".to_owned()), false)
            }
            RemoteError::Busy(_) => (Some("try again".to_owned()), false),
            RemoteError::Lost { .. } | RemoteError::Own(_) => (None, false),
        };
        ClientError::Away { way: self.describe(), detail: chain(error), hint, is_ours }
    }

    /// Returns the error of a context that cannot be used.
    fn context_error(&self, error: &CliError) -> ClientError {
        let hint = error.complaints.first().and_then(|message| message.hint.clone());
        let is_ours = error.kind == Kind::User;
        ClientError::Away { way: self.describe(), detail: error.to_string(), hint, is_ours }
    }

    fn describe(&self) -> String {
        format!("{}`{}`", if self.token.is_some() { "" } else { "context " }, self.name)
    }

    /// Updates the certificate and the list of members if they are due and a member has responded.
    /// Errors are harmless, because the next command tries again.
    pub(crate) async fn refresh(self: &Arc<Self>) -> Result<(), CliError> {
        self.refresh_after(REFRESH_INTERVAL).await
    }

    /// Like `refresh`, with another maximum age of the list.
    pub(crate) async fn refresh_after(self: &Arc<Self>, age: Duration) -> Result<(), CliError> {
        let Some(remote) = self.remote().clone().filter(|_| self.token.is_none()) else {
            return Ok(());
        };
        let kept = self.stored()?;
        let now = args::now();
        let certificate =
            kept.credentials.is_due(now) || remote.has_other_authority(&kept.credentials);
        if !certificate && now.0.abs_diff(kept.asked) < age.as_secs() {
            return Ok(());
        }
        let client = self.client();
        let request = RenewRequest { certificate };
        let renewal = tokio::time::timeout(REFRESH_TIMEOUT, client.renew(&request)).await;
        let late = |_| CliError::cluster("the members did not respond in time");
        let renewal = renewal.map_err(late)??;
        let credentials = match renewal.grant {
            Some(grant) => kept
                .credentials
                .renewed(grant)
                .map_err(|error| CliError::cluster(format!("invalid new certificate: {error}")))?,
            None => kept.credentials.clone(),
        };
        self.contexts()?.write(&self.name, &StoredContext::new(credentials, renewal.members, now.0))
    }
}

fn parse_token(text: &str) -> Result<StoredContext, CliError> {
    let DeployToken { credentials, members } = DeployToken::parse(text).ok_or_else(|| {
        let (message, hint) = match text.trim() {
            "" => (
                "the variable is empty",
                "give the job access to the secret, or unset the variable",
            ),
            text if DeployToken::has_prefix(text) => {
                ("the token is damaged", "copy the whole line again")
            }
            _ => ("this is not a deploy token", NEW_TOKEN_HINT),
        };
        CliError::user(message).hint(hint)
    })?;
    Ok(StoredContext::new(credentials, members, 0))
}

#[async_trait]
impl Connect for RemoteCluster {
    fn agent(&self) -> String {
        match &*self.remote() {
            Some(remote) => format!("host `{}` of {}", remote.host(), self.describe()),
            None => format!("the cluster of {}", self.describe()),
        }
    }

    async fn connect(&self) -> Result<Box<dyn Duplex>, ClientError> {
        let live = self.remote().clone().filter(Remote::is_live);
        let remote = match live {
            Some(remote) => remote,
            None => {
                let kept = self.stored().map_err(|error| self.context_error(&error))?;
                let reached = Remote::reach(&kept.credentials, &kept.members).await;
                let remote = reached.map_err(|error| self.connect_error(&error))?;
                *self.remote() = Some(remote.clone());
                remote
            }
        };
        let stream = remote.open().await.map_err(|error| self.connect_error(&error))?;
        Ok(Box::new(stream))
    }

    fn end(&self) -> Option<ClientError> {
        let error = self.remote().as_ref()?.end()?;
        match error {
            // The HTTP response contains the error.
            RemoteError::Lost { .. } => None,
            error => Some(self.connect_error(&error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(options: [&str; 2], environment: [&str; 2], in_use: &str, expected: &str) {
        let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let connection = |[socket, context]: [&str; 2]| ConnectionOptions {
            socket: some(socket).map(PathBuf::from),
            context: some(context),
        };
        let choice =
            AgentTarget::resolve(connection(options), connection(environment), some(in_use));
        let message = choice.map(|choice| match choice {
            AgentTarget::Socket(socket) => socket.display().to_string(),
            AgentTarget::Context(name) => name,
        });
        assert_eq!(message.unwrap_or_default(), expected);
    }

    #[test]
    fn options_override_environment_and_socket_overrides_context() {
        check(["", ""], ["", ""], "", "");
        check(["", ""], ["", ""], "used", "used");
        check(["", ""], ["", "env"], "used", "env");
        check(["", ""], ["/env", "env"], "used", "/env");
        check(["", "option"], ["/env", "env"], "used", "option");
        check(["/option", "option"], ["/env", "env"], "used", "/option");
        check(["/option", ""], ["", "env"], "used", "/option");
    }
}
