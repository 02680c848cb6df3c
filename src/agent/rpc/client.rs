//! Sends a request to another member and waits for the response.

use std::time::Duration;

use futures_util::future::join_all;
use tracing::Instrument;

use super::large_requests;
use super::peer_call::PeerCall;
use crate::cluster::Cluster;
use muster_api::{ApiError, SilentHost};
use muster_logic::core::Core;
use muster_logic::membership::Member;
use muster_model::{HostId, Liveness};
use muster_monitoring::spans;
use muster_swarm::TransportError;

/// Timeout for storing a revision or checking ports.
pub(crate) const RPC_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between liveness checks of a host that has not responded yet.
const LIVENESS_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RpcError {
    /// No response. Another host or a retry may succeed.
    #[error("{0}")]
    Unreachable(ApiError),
    /// The other host or this one rejected the request.
    #[error(transparent)]
    Rejected(#[from] ApiError),
}

impl From<RpcError> for ApiError {
    fn from(error: RpcError) -> Self {
        match error {
            RpcError::Unreachable(error) | RpcError::Rejected(error) => error,
        }
    }
}

impl Cluster {
    /// Sends a request to a member. Returns an error if the member rejects it.
    pub(crate) async fn call<C: PeerCall>(
        &self,
        to: &HostId,
        request: &C,
        limit: Duration,
    ) -> Result<C::Response, RpcError> {
        let host = to.clone();
        let found = self
            .core
            .query(move |core| (core.membership().address(&host), core.view().host_name(&host)));
        let (address, name) = found.await?;
        let address = address
            .ok_or_else(|| ApiError::cluster(format!("host `{name}` is not a known member")))?;
        let unreachable = |error: TransportError| {
            let silent = ApiError::cluster(format!("no response from host `{name}`: {error}"));
            RpcError::Unreachable(silent.hint(
                "run `muster host ls` to see its state, and try again once it is back or considered \
                 dead",
            ))
        };
        let span = spans::rpc(C::TAG, C::LEVEL, &self.host, to);
        let sent = large_requests::request(&self.transport, to, address, request.encode(), limit);
        let response = Box::pin(sent).instrument(span).await.map_err(unreachable)?;
        let response = C::decode_response(&response).map_err(|error| {
            ApiError::cluster(format!(
                "host `{name}` sent a response that this version does not support: {error}"
            ))
        })?;
        Ok(response?)
    }

    /// Sends a request to all other members. Returns their responses and this host's response, `local`, sorted by host
    /// name, and the hosts that failed or did not respond.
    ///
    /// # Errors
    ///
    /// If `local` fails, or the agent is stopping.
    pub(crate) async fn call_all<C: PeerCall>(
        &self,
        local: impl Future<Output = Result<C::Response, ApiError>>,
        request: &C,
        limit: Duration,
    ) -> Result<(Vec<(String, C::Response)>, Vec<SilentHost>), ApiError> {
        let remote = self.call_others(request, limit);
        let (local, (mut responses, silent)) = tokio::try_join!(local, remote)?;
        responses.push((self.settings.name.clone(), local));
        responses.sort_by(|(a, _), (b, _)| a.cmp(b));
        Ok((responses, silent))
    }

    async fn call_others<C: PeerCall>(
        &self,
        request: &C,
        limit: Duration,
    ) -> Result<(Vec<(String, C::Response)>, Vec<SilentHost>), ApiError> {
        let others = self.core.query(|core| {
            let (view, members) = (core.view(), core.membership().members().iter());
            let other = |(host, member): (&HostId, &Member)| {
                (view.host_name(host), host.clone(), member.liveness)
            };
            members.map(other).collect::<Vec<_>>()
        });
        let calls = others.await?.into_iter().map(|(name, host, liveness)| async move {
            let dead = || Err("it is considered dead".to_owned());
            if liveness == Liveness::Dead {
                return (name, dead());
            }
            let answer = tokio::select! {
                biased;
                answer = self.call(&host, request, limit) => answer,
                () = await_death(self, &host) => return (name, dead()),
            };
            (name, answer.map_err(|error| ApiError::from(error).message))
        });
        let (mut responses, mut silent) = (Vec::new(), Vec::new());
        for (host, answer) in join_all(calls).await {
            match answer {
                Ok(answer) => responses.push((host, answer)),
                Err(reason) => silent.push(SilentHost { host, reason }),
            }
        }
        silent.sort_by(|a, b| a.host.cmp(&b.host));
        Ok((responses, silent))
    }
}

/// Returns once a host is declared dead, so that a pending request to it can fail early.
async fn await_death(cluster: &Cluster, host: &HostId) {
    loop {
        tokio::time::sleep(LIVENESS_POLL_INTERVAL).await;
        let host = host.clone();
        let is_dead = move |core: &Core| core.membership().liveness(&host) == Liveness::Dead;
        if cluster.core.query(is_dead).await == Ok(true) {
            return;
        }
    }
}

/// Returns the live members, with this host first.
pub(crate) fn live_members(core: &Core) -> Vec<HostId> {
    let members = core.membership().members().iter();
    let others = members.filter(|(_, m)| m.liveness == Liveness::Alive).map(|(host, _)| host);
    std::iter::once(core.me()).chain(others).cloned().collect()
}
