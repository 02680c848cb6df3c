//! Adds, lists and removes alert channels and log sinks.

use serde::Serialize;

use crate::apps::stored::{check_name, not_found};
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use crate::rpc::client::RPC_TIMEOUT;
use muster_api::{ApiError, DeliveryFailure, Principal, StoredChanged};
use muster_logic::core::Core;
use muster_model::StoredName;

impl Agent {
    /// Stores the destination that `checked` returns, and records that in the audit log.
    pub(crate) async fn add_destination<T: Serialize + Sync>(
        &self,
        principal: &Principal,
        name: StoredName,
        checked: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<StoredChanged, ApiError> {
        let cluster = self.cluster()?;
        let what = format!("{} add {}", command(&name), name.name);
        let add = async {
            check_name(&name)?;
            cluster.write_stored(name, Some(&checked.await?), |_| true).await
        };
        self.audited(principal, what, add.await).await
    }

    /// Removes a destination, and records that in the audit log.
    pub(crate) async fn remove_destination(
        &self,
        principal: &Principal,
        name: StoredName,
    ) -> Result<StoredChanged, ApiError> {
        let cluster = self.cluster()?;
        let what = format!("{} rm {}", command(&name), name.name);
        let key = name.clone();
        let exists = move |core: &Core| match core.state().stored_info(&key) {
            Some(_) => Ok(()),
            None => Err(not_found(core.state(), &key)),
        };
        let remove = async {
            cluster.core.query(exists).await??;
            cluster.write_stored::<()>(name, None, |_| true).await
        };
        self.audited(principal, what, remove.await).await
    }

    /// Returns a function that finds the failures of a destination on all hosts that respond.
    pub(crate) async fn delivery_failures(
        &self,
        cluster: &Cluster,
    ) -> Result<impl Fn(&StoredName) -> Vec<DeliveryFailure> + use<>, ApiError> {
        let local = async { Ok(cluster.failures.all()) };
        // Hosts that do not respond deliver nothing, which `muster host ls` shows.
        let (hosts, _) = cluster.call_all(local, &calls::Failures, RPC_TIMEOUT).await?;
        Ok(move |name: &StoredName| {
            let of_hosts = hosts.iter().filter_map(|(host, failures)| {
                let (_, reason) = failures.iter().find(|(one, _)| one == name)?;
                Some(DeliveryFailure { host: host.clone(), reason: reason.clone() })
            });
            of_hosts.collect()
        })
    }
}

fn command(name: &StoredName) -> &'static str {
    name.kind.command().trim_start_matches("muster ")
}

/// Rejects operators, for settings that would give them root on every host.
pub(crate) fn check_local(principal: &Principal, what: &str) -> Result<(), ApiError> {
    principal.require_local().map_err(|error| ApiError {
        message: format!("{what} can only be chosen on a host of the cluster"),
        ..error
    })
}
