//! Adds, lists and removes floating addresses. [`task`] holds them.

pub(crate) mod task;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::apps::stored::managed::read_all;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::monitoring::destinations::check_local;
use crate::rpc::calls::CheckFloating;
use crate::rpc::client::RPC_TIMEOUT;
use muster_api::{ApiError, FloatingAddressView, Principal, StoredChanged};
use muster_logic::core::Core;
use muster_logic::network::floating::{
    ADDRESS_HINT, addresses, is_allowed, is_held, link_problem, validate,
};
use muster_model::{FloatingAddress, FloatingLink, Liveness, StoredKind, StoredName};
use muster_network::floating::COMMAND_TIMEOUT;
use muster_runtime::subprocess::check_executable;
use muster_runtime::telemetry::chain;
use muster_views::networks::{floating_address, host_reasons};

/// Maximum delay of the agent's stop, within the 15 s that systemd allows.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time for all hosts to follow a change, without the user's program.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(8);
/// Time for all hosts to report on a new address, so that the response does not list them as unavailable.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Moves the addresses of a stopping agent to other hosts, and gives their connections time to end.
pub(crate) async fn release(agent: &Agent) {
    if let Ok(cluster) = agent.cluster() {
        // The remaining connections continue if the agent comes back.
        _ = timeout(RELEASE_TIMEOUT, cluster.floating.stop()).await;
    }
}

fn settings(core: &Core) -> impl Iterator<Item = FloatingAddress> + use<> {
    read_all(core.state(), StoredKind::Address).into_values()
}

pub(crate) fn list(core: &Core) -> Vec<FloatingAddressView> {
    settings(core).map(|one| floating_address(&core.view(), one)).collect()
}

fn stored_name(address: IpAddr) -> StoredName {
    StoredName::new(StoredKind::Address, &address.to_string())
}

pub(crate) async fn check_here(request: &CheckFloating) -> Result<FloatingLink, ApiError> {
    let link = muster_network::floating::check(request.address, request.probe).await;
    link.map_err(|error| ApiError::cluster(chain(&error)))
}

fn refused(address: IpAddr, reason: impl std::fmt::Display) -> ApiError {
    ApiError::user(format!("cannot add the floating address `{address}`: {reason}"))
}

impl Agent {
    pub(crate) async fn add_address(
        &self,
        principal: &Principal,
        mut wanted: FloatingAddress,
    ) -> Result<FloatingAddressView, ApiError> {
        wanted.address = wanted.address.to_canonical();
        let (cluster, address) = (self.cluster()?, wanted.address);
        let add = async {
            if let Some(program) = &wanted.command {
                check_local(principal, "a command")?;
                let checked = match program.starts_with('/') {
                    true => check_executable(program),
                    false => Err(format!("`{program}` is not an absolute path")),
                };
                let hint =
                    "install the program at the same path on every host, writable only by root";
                checked.map_err(|reason| refused(address, reason).hint(hint))?;
            }
            let previous = self.check_address(&cluster, &wanted).await?;
            cluster.write_stored(stored_name(address), Some(&wanted), |_| true).await?;
            let held = await_holder(&cluster, &wanted).await;
            if held.is_err() {
                cluster.write_stored(stored_name(address), previous.as_ref(), |_| true).await?;
                await_release(&cluster, address).await?;
            }
            held
        };
        self.audited(principal, format!("network address add {address}"), add.await).await
    }

    /// Checks an address on all live hosts. Returns its current settings.
    async fn check_address(
        &self,
        cluster: &Cluster,
        wanted: &FloatingAddress,
    ) -> Result<Option<FloatingAddress>, ApiError> {
        let (address, copy) = (wanted.address, wanted.clone());
        cluster.await_members().await;
        let read = move |core: &Core| {
            validate(&core.view(), &copy)
                .map(|()| settings(core).find(|one| one.address == address))
        };
        let previous = cluster
            .core
            .query(read)
            .await?
            .map_err(|error| refused(address, &error).hint(error.hint()))?;
        let request =
            CheckFloating { address, probe: previous.is_none() && wanted.command.is_none() };
        let (links, silent) = cluster.call_all(check_here(&request), &request, RPC_TIMEOUT).await?;
        let mut reasons = BTreeMap::from_iter(silent.into_iter().map(|one| (one.host, one.reason)));
        for (host, link) in links.iter().filter(|(host, _)| is_allowed(wanted, host)) {
            if let FloatingLink::Reserved(reason) = link {
                return Err(refused(address, format!("{reason} (`{host}`)")).hint(ADDRESS_HINT));
            }
            reasons.extend(link_problem(wanted, link).map(|reason| (host.clone(), reason)));
        }
        if !links.iter().any(|(host, _)| is_allowed(wanted, host) && !reasons.contains_key(host)) {
            let hint = format!("{ADDRESS_HINT}; in a cloud, use `--command`");
            return Err(refused(address, format!("no host can hold it{}", host_reasons(&reasons)))
                .hint(hint));
        }
        Ok(previous)
    }

    pub(crate) async fn remove_address(
        &self,
        principal: &Principal,
        address: IpAddr,
    ) -> Result<StoredChanged, ApiError> {
        let (cluster, address) = (self.cluster()?, address.to_canonical());
        let find_user = move |core: &Core| {
            let mut revisions = core.state().apps().filter_map(|app| core.state().winner(app));
            let user = revisions.find(|revision| {
                revision
                    .deployments
                    .values()
                    .flat_map(|one| &one.ports)
                    .any(|port| port.host_ip == Some(address))
            });
            user.filter(|_| addresses(core.state()).contains(&address))
                .map(|revision| revision.app.clone())
        };
        if let Some(app) = cluster.core.query(find_user).await? {
            let message = format!("cannot remove `{address}`: app `{app}` publishes a port on it");
            return Err(ApiError::user(message)
                .hint("remove the address from its `ports`, and run `muster up`"));
        }
        let removed = self.remove_destination(principal, stored_name(address)).await?;
        await_release(&cluster, address).await.map(|()| removed)
    }
}

/// Waits until an allowed host holds the address, or all have failed.
async fn await_holder(
    cluster: &Cluster,
    wanted: &FloatingAddress,
) -> Result<FloatingAddressView, ApiError> {
    let start = Instant::now();
    loop {
        let copy = wanted.clone();
        let read =
            |core: &Core| (is_held(&core.view(), &copy), floating_address(&core.view(), copy));
        let (is_held, view) = cluster.core.query(read).await?;
        if is_held && (view.unavailable.is_empty() || start.elapsed() > REPORT_TIMEOUT) {
            return Ok(view);
        }
        let has_failed =
            view.problem.is_some() && (view.holder.is_some() || view.standbys.is_empty());
        let extra = if has_failed { Duration::ZERO } else { COMMAND_TIMEOUT };
        if start.elapsed() > SETTLE_TIMEOUT + extra {
            let reason = view
                .problem
                .unwrap_or_else(|| format!("it did not move{}", host_reasons(&view.unavailable)));
            return Err(
                refused(wanted.address, reason).hint("fix the cause, and add the address again")
            );
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits until no live host has an address that the cluster no longer has.
async fn await_release(cluster: &Cluster, address: IpAddr) -> Result<(), ApiError> {
    let is_pending = move |core: &Core| {
        let view = core.view();
        let mut live = view.hosts.values().filter(|host| host.liveness == Liveness::Alive);
        live.any(|host| host.facts.floating.contains_key(&address))
            && !addresses(core.state()).contains(&address)
    };
    let start = Instant::now();
    while cluster.core.query(is_pending).await? {
        if start.elapsed() > SETTLE_TIMEOUT {
            let message = format!("`{address}` was removed, but not every host has confirmed that");
            return Err(ApiError::cluster(message).hint("check the hosts with `muster doctor`"));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
