//! Detects reverse proxies that have only just started or stopped. The first plan of an app with labels, and that of a
//! run of `ingress serve`, decide whether the ingress serves them, so they cannot rely on the periodic reports of the
//! hosts.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::fan_out::query_all;
use crate::cluster::Cluster;
use crate::rpc::calls;
use crate::rpc::client::{RPC_TIMEOUT, live_members};
use muster_api::ApiError;
use muster_logic::core::Core;
use muster_logic::ingress::proxies::has_label_routes;
use muster_model::{CommandKind, HostFacts, HostId, Intent, Protocol, Revision, WEB_PORTS};

/// Polling interval while the facts of a host are on their way.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Cluster {
    /// If a revision brings an app's first labels or hands them over, waits until this host knows which proxies are
    /// running. Skips hosts that do not respond or are too old.
    pub(super) async fn detect_proxies(&self, revision: &Revision) -> Result<(), ApiError> {
        if !runs_labels(revision) {
            return Ok(());
        }
        let (app, is_serve) = (revision.app.clone(), revision.origin.kind() == CommandKind::Serve);
        let hosts = self.core.query(move |core| match core.state().winner(&app) {
            Some(current) if runs_labels(current) && !is_serve => Vec::new(),
            Some(_) | None => live_members(core),
        });
        let has_proxy = async |host: HostId| {
            let found = match host == self.host {
                true => self.has_proxy().await,
                false => self.call(&host, &calls::CheckProxy, RPC_TIMEOUT).await.ok()?,
            };
            Some((host, found))
        };
        let answers = query_all(hosts.await?, RPC_TIMEOUT, has_proxy).await;
        for (host, has_proxy) in answers.into_iter().flatten().flatten() {
            self.await_report(&host, has_proxy).await?;
        }
        Ok(())
    }
}

impl Cluster {
    /// Updates the facts of this host, and returns true if another program listens on a port of the ingress.
    pub(crate) async fn has_proxy(&self) -> bool {
        self.observer.observe_host().await;
        self.core.query(|core| reports_proxy(core.facts())).await.unwrap_or_default()
    }

    /// Waits until the facts of a host agree with its answer.
    async fn await_report(&self, host: &HostId, has_proxy: bool) -> Result<(), ApiError> {
        let deadline = Instant::now() + RPC_TIMEOUT;
        loop {
            let host = host.clone();
            let unreported = move |core: &Core| {
                let facts = core.view().hosts.get(&host)?.facts;
                (reports_proxy(facts) != has_proxy).then(|| facts.name.clone())
            };
            let Some(name) = self.core.query(unreported).await? else { return Ok(()) };
            if Instant::now() > deadline {
                let message =
                    format!("a program has just opened or closed port 80 or 443 on host `{name}`");
                return Err(ApiError::cluster(message).hint("try again in a moment"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn runs_labels(revision: &Revision) -> bool {
    revision.intent == Intent::Run && has_label_routes(revision)
}

fn reports_proxy(facts: &HostFacts) -> bool {
    WEB_PORTS.iter().any(|port| facts.inventory.taken_ports.contains(&(*port, Protocol::Tcp)))
}
