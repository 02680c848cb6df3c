//! Rotates the cluster's CA: creates a new one, sends it to all known members, and adopts one
//! received from another member. Its private key is only sent over connections between members, and never stored in a
//! record.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::access::audit::AuditChange;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use crate::rpc::client::RPC_TIMEOUT;
use muster_api::{ApiError, Authority, AuthorityHost};
use muster_logic::core::Core;
use muster_model::{AuthorityId, HostId, Liveness};
use muster_swarm::{Actor, Succession, WallClock};

/// Interval between checks for members with an older CA.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Returns all known keys that were not removed: members including this host, and operators.
fn known_keys(core: &Core) -> BTreeSet<HostId> {
    let members = core.membership().members().keys().cloned();
    let operators = core.state().operators().into_keys().cloned();
    let all = members.chain(operators).chain([core.me().clone()]);
    all.filter(|id| !core.state().is_removed(id)).collect()
}

/// Returns the CA that each member reports; `None` if it has not reported any.
fn host_authorities(core: &Core) -> Vec<(HostId, String, Liveness, Option<AuthorityId>)> {
    let view = core.view();
    let hosts = view.hosts.iter().map(|(id, host)| {
        let name = host.facts.name.clone();
        ((*id).clone(), name, host.liveness, host.facts.authority.clone())
    });
    hosts.collect()
}

impl Agent {
    /// Creates a new CA, starts to use it on this host, and sends it to all reachable members.
    ///
    /// # Errors
    ///
    /// If it cannot be created or stored; then nothing has changed.
    pub(crate) async fn rotate(
        &self,
        cluster: &Arc<Cluster>,
        by: &Actor,
    ) -> Result<Authority, ApiError> {
        let known = cluster.core.query(known_keys).await?;
        let now = WallClock::system().now();
        let old = cluster.transport.identity().authority_id();
        let result = cluster.keys.update(move |identity| identity.rotated(known, now).map(Some));
        let result = result.await;
        let new = result.as_ref().map(|(identity, _)| identity.authority_id());
        let changed = AuditChange {
            operation: "ca rotate".to_owned(),
            old: old.fingerprint,
            new: new.map(|new| new.fingerprint).unwrap_or_default(),
        };
        self.audit_change(by, changed, &result).await;
        result?;
        tracing::warn!("using a new CA; sending it to the other members");
        let handed = self.distribute(cluster).await?;
        self.authority_status(cluster, &handed).await
    }

    /// Returns the CA and which hosts use it. Those in `handed` have just confirmed it.
    ///
    /// # Errors
    ///
    /// When the agent is stopping.
    pub(crate) async fn authority_status(
        &self,
        cluster: &Cluster,
        handed: &BTreeSet<HostId>,
    ) -> Result<Authority, ApiError> {
        let identity = cluster.transport.identity();
        let own_id = identity.authority_id();
        let hosts = cluster.core.query(host_authorities).await?.into_iter();
        let hosts = hosts.map(|(id, name, liveness, says)| {
            let has_it =
                id == cluster.host || handed.contains(&id) || says.as_ref() == Some(&own_id);
            AuthorityHost { id, name, liveness, has_it }
        });
        let mut hosts: Vec<AuthorityHost> = hosts.collect();
        hosts.sort_by(|a, b| a.name.cmp(&b.name));
        let (begins, ends) = identity.authority_dates().unwrap_or_default();
        let AuthorityId { number, fingerprint } = own_id;
        Ok(Authority { number, fingerprint, begins, ends, hosts })
    }

    /// Sends this host's CA to every live member that reports an older one. Returns the members that adopted it.
    pub(crate) async fn distribute(&self, cluster: &Cluster) -> Result<BTreeSet<HostId>, ApiError> {
        let identity = cluster.transport.identity();
        let own_id = identity.authority_id();
        if own_id.number == 1 {
            // Every host has the first CA.
            return Ok(BTreeSet::new());
        }
        let hosts = cluster.core.query(host_authorities).await?.into_iter();
        let behind = hosts.filter(|(id, _, liveness, says)| {
            *id != cluster.host && *liveness == Liveness::Alive && says.as_ref() < Some(&own_id)
        });
        let request = calls::Authority(Box::new(identity.succession()));
        let calls = behind.map(|(id, name, ..)| {
            let request = &request;
            async move {
                match cluster.call(&id, request, RPC_TIMEOUT).await {
                    Ok(_) => Some(id),
                    Err(error) => {
                        tracing::warn!(
                            host = name, %error,
                            "could not send the CA to a member"
                        );
                        None
                    }
                }
            }
        });
        let handed = futures_util::future::join_all(calls).await;
        Ok(handed.into_iter().flatten().collect())
    }

    /// Adopts a CA from another member, unless this host's takes precedence.
    pub(crate) async fn adopt(
        &self,
        cluster: &Cluster,
        from: &HostId,
        succession: Succession,
    ) -> Result<(), ApiError> {
        let known = cluster.core.query(known_keys).await?;
        let now = WallClock::system().now();
        let old = cluster.transport.identity().authority_id();
        let change =
            move |identity: &muster_swarm::Identity| identity.adopting(&succession, known, now);
        let adopted = cluster.keys.update(change).await;
        if !matches!(&adopted, Ok((_, false))) {
            let new = adopted.as_ref().map(|(identity, _)| identity.authority_id().fingerprint);
            let (operation, new) = ("ca adopt".to_owned(), new.unwrap_or_default());
            let changed = AuditChange { operation, old: old.fingerprint, new };
            self.audit_change(&Actor::host(from), changed, &adopted).await;
        }
        let (_, is_new) = adopted?;
        if is_new {
            tracing::warn!(%from, "adopted a new CA");
        }
        Ok(())
    }
}

/// Sends this host's CA to members that come back with an older one, until the agent stops.
pub(crate) async fn keep_distributing(agent: Agent, cluster: Arc<Cluster>) {
    loop {
        cluster.core.pause(POLL_INTERVAL).await;
        match agent.distribute(&cluster).await {
            Ok(handed) if handed.is_empty() => {}
            Ok(handed) => {
                tracing::info!(hosts = handed.len(), "sent the CA to members that had an older one")
            }
            // The agent is stopping.
            Err(_) => return,
        }
    }
}
