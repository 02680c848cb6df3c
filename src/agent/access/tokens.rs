//! Creates, lists and revokes join tokens and invitations, and checks them when they are used. Only the host that
//! issued a token stores it. `validity` decides whether its creator still has access. `deploy` has the tokens for
//! CI jobs, which all hosts accept.

pub(crate) mod deploy;
pub(crate) mod validity;

use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;

use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use crate::rpc::client::{RPC_TIMEOUT, RpcError, live_members};
use crate::rpc::peer_call::PeerCall;
use muster_api::{
    ApiError, ClusterTokens, DeployTokenRequest, ErrorKind, IssuedDeployToken, IssuedTokens,
    Principal, TokenKind, TokenView,
};
use muster_logic::core::Core;
use muster_model::HostId;
use muster_runtime::telemetry::chain;
use muster_swarm::{
    Actor, Dependencies, IssuedToken, JoinRefused, Purpose, StoreError, Token, Tokens,
};

/// Number of other hosts that are asked before a token is accepted. Removals reach all connected hosts within seconds.
const N_WITNESSES: usize = 3;

#[async_trait]
impl IssuedTokens for Agent {
    async fn tokens(&self) -> Result<ClusterTokens, ApiError> {
        let cluster = self.cluster()?;
        cluster.await_members().await;
        let mut all = self.collect_tokens(&cluster, list_local(&cluster), &calls::Tokens).await?;
        all.tokens.extend(cluster.core.query(deploy::views).await?);
        Ok(all)
    }

    async fn create_deploy_token(
        &self,
        principal: &Principal,
        request: DeployTokenRequest,
    ) -> Result<IssuedDeployToken, ApiError> {
        let what = format!("token create {} for project {}", request.name, request.app);
        let result = deploy::create(self, &*self.cluster()?, principal, request).await;
        self.audited(principal, what, result).await
    }

    async fn remove_token(&self, principal: &Principal, id: &str) -> Result<TokenView, ApiError> {
        let cluster = self.cluster()?;
        let mut deploy_tokens = cluster.core.query(deploy::views).await?.into_iter();
        if let Some(token) = deploy_tokens.find(|it| it.id == id || it.name.as_deref() == Some(id))
        {
            return self
                .handle_remove_operator(&cluster, principal, &token.id)
                .await
                .map(|_| token);
        }
        // Checked first, so that a secret that was sent by mistake stays out of the audit log.
        if !Token::is_id(id) {
            return Err(ApiError::user("invalid token id")
                .hint("use an id from `muster access token ls`, or pass the token to `muster access token rm`"));
        }
        cluster.await_members().await;
        let request = calls::RevokeToken(id.to_owned());
        let revoked = self.collect_tokens(&cluster, revoke_local(&cluster, id), &request).await;
        let result = revoked.and_then(|revoked| revoked_token(revoked, id));
        self.audited(principal, format!("token rm {id}"), result).await
    }
}

/// Issues a token that becomes invalid when `principal` loses access.
///
/// # Errors
///
/// If it cannot be written to disk.
pub(crate) async fn create(
    cluster: &Cluster,
    principal: &Principal,
    lifetime: Duration,
    purpose: Purpose,
    uses: u32,
) -> Result<String, ApiError> {
    let (creator, token_purpose, now) =
        (principal.clone(), purpose.clone(), cluster.core.now().wall);
    let query =
        move |core: &Core| validity::dependencies(core.state(), &creator, &token_purpose, now);
    let dependencies = cluster.core.query(query).await??;
    cluster.create_token(lifetime, purpose, uses, principal.by(), dependencies).await
}

impl Agent {
    /// Sends a request to all hosts and collects the tokens in their responses.
    async fn collect_tokens(
        &self,
        cluster: &Cluster,
        local: impl Future<Output = Result<Vec<TokenView>, ApiError>>,
        request: &impl PeerCall<Response = Vec<TokenView>>,
    ) -> Result<ClusterTokens, ApiError> {
        let (hosts, silent) = cluster.call_all(local, request, RPC_TIMEOUT).await?;
        let tokens = hosts.into_iter().flat_map(|(_, tokens)| tokens).collect();
        Ok(ClusterTokens { tokens, silent })
    }

    /// Checks the token that the key `user` has just presented.
    ///
    /// # Errors
    ///
    /// If the token's creator has lost access, or this host cannot verify the token.
    pub(crate) async fn check_token(
        &self,
        cluster: &Cluster,
        user: &HostId,
    ) -> Result<(), JoinRefused> {
        let key = user.clone();
        let checked = async {
            for token in run_blocking(cluster, move |tokens| tokens.used_by(&key)).await? {
                let confirmed = self.confirm(cluster, token.clone()).await;
                // Only now: this host may have just learned of its own removal, and then knows no other hosts.
                let now = cluster.core.now().wall;
                cluster.core.query(move |core| validity::check(core, &token, now)).await??;
                confirmed?;
            }
            Ok(())
        };
        let Err(error) = checked.await else { return Ok(()) };
        self.audit_denial(&Actor::host(user), "token redeem", &error).await;
        let ApiError { kind: _, message, hint } = error;
        Err(JoinRefused { message, hint })
    }

    /// Asks other hosts about a token. The token's creator, or this host, may have been removed while this host was
    /// offline.
    async fn confirm(&self, cluster: &Cluster, token: IssuedToken) -> Result<(), ApiError> {
        let is_of_the_host =
            token.purpose == Purpose::Host && token.dependencies == Dependencies::default();
        if is_of_the_host && token.is_since_start == Some(true) {
            return Ok(());
        }
        // New tokens work without other hosts, so that the last host of a cluster can admit replacements. So do the
        // join tokens that an older version issued on its socket, as they did before the upgrade.
        let works_offline = token.is_since_start.unwrap_or(is_of_the_host);
        cluster.await_members().await;
        let query = |core: &Core| (live_members(core), core.membership().members().is_empty());
        let (alive, is_alone) = cluster.core.query(query).await?;
        let request = calls::CheckToken(Box::new(token));
        let others = alive.iter().filter(|host| **host != cluster.host).take(N_WITNESSES);
        let answers = join_all(others.map(|host| cluster.call(host, &request, RPC_TIMEOUT))).await;
        let mut is_connected = false;
        for answer in answers {
            match answer {
                Ok(Some(error)) => return Err(error),
                // An older version rejects the request, but it would not respond to a removed host at all.
                Ok(None) | Err(RpcError::Rejected(_)) => is_connected = true,
                Err(RpcError::Unreachable(_)) => {}
            }
        }
        if is_connected || is_alone || works_offline {
            return Ok(());
        }
        let host = &cluster.settings.name;
        Err(ApiError::cluster(format!(
            "host `{host}` has restarted and cannot reach any other host, so it cannot check that this \
             token is still valid"
        ))
        .hint(format!("try again when another host is back, or create a new token on `{host}`")))
    }
}

/// Returns the valid tokens that this host has issued.
pub(crate) async fn list_local(cluster: &Cluster) -> Result<Vec<TokenView>, ApiError> {
    let (pin, now) = (cluster.transport.identity().pin(), cluster.core.now().wall);
    let mut all = run_blocking(cluster, move |tokens| tokens.usable(pin, now)).await?;
    all.sort_by_key(|token| token.expires);
    let valid = cluster.core.query(move |core| {
        all.retain(|token| validity::check(core, token, now).is_ok());
        all
    });
    Ok(valid.await?.into_iter().map(|token| view(token, &cluster.settings.name)).collect())
}

/// Revokes a token if this host has issued it, and returns it.
pub(crate) async fn revoke_local(cluster: &Cluster, id: &str) -> Result<Vec<TokenView>, ApiError> {
    let id = id.to_owned();
    let revoked = run_blocking(cluster, move |tokens| tokens.revoke(&id)).await?;
    Ok(revoked.into_iter().map(|token| view(token, &cluster.settings.name)).collect())
}

/// Returns the token that was revoked, or why there is none.
fn revoked_token(revoked: ClusterTokens, id: &str) -> Result<TokenView, ApiError> {
    let ClusterTokens { mut tokens, silent } = revoked;
    if let Some(token) = tokens.pop() {
        return Ok(token);
    }
    if silent.is_empty() {
        return Err(ApiError {
            kind: ErrorKind::NotFound,
            message: format!("no token `{id}` in this cluster"),
            hint: Some("run `muster access token ls` to list the valid tokens".to_owned()),
        });
    }
    let hosts: Vec<_> =
        silent.iter().map(|host| format!("`{}` ({})", host.host, host.reason)).collect();
    let message = format!("token `{id}` was not revoked; it may be on {}", hosts.join(" or "));
    Err(ApiError::cluster(message).hint(
        "start or upgrade that host and try again, or invalidate all tokens with `muster cluster ca rotate`",
    ))
}

async fn run_blocking(
    cluster: &Cluster,
    work: impl FnOnce(&Tokens) -> Result<Vec<IssuedToken>, StoreError> + Send + 'static,
) -> Result<Vec<IssuedToken>, ApiError> {
    let tokens = cluster.tokens.clone();
    let done = tokio::task::spawn_blocking(move || work(&tokens)).await;
    done.map_err(|error| ApiError::cluster(error.to_string()))?.map_err(|error| {
        ApiError::cluster(format!("cannot access the tokens: {}", chain(&error))).hint(error.hint())
    })
}

fn view(token: IssuedToken, host: &str) -> TokenView {
    let IssuedToken { id, purpose, expires, uses_left, created_by, .. } = token;
    let (kind, name, role) = match purpose {
        Purpose::Host => (TokenKind::Host, None, None),
        Purpose::Operator(person) => (TokenKind::Person, Some(person.name), Some(person.role)),
    };
    let (expires, host) = (expires.0, host.to_owned());
    TokenView { id, kind, name, role, project: None, uses_left, expires, created_by, host }
}
