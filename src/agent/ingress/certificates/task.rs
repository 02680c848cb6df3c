//! Follows the routes of all apps: gives the ingress of this host its certificates, and starts orders if this host does
//! that for the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinHandle;

use super::orders::OrderWorker;
use super::stored::{self, EncodedObjects, StoredCertificates, encoded_objects};
use super::{dashboard, lego, local};
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::ApiError;
use muster_certificates::ca;
use muster_logic::core::Core;
use muster_logic::ingress::certificates::{
    Visibility, chosen, is_local_due, needed_with, obsolete, orderer, steps,
};
use muster_model::{Certificate, KeyPair, LocalAuthority, Sites, WallSeconds};

/// Interval between checks for new routes and certificates.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between checks for what is due, in seconds.
const DUE_CHECK_SECONDS: u64 = 10;
/// Maximum number of simultaneous orders, as CAs limit requests.
const ORDERS_MAX: usize = 4;
/// How long a host must have been responsible for orders before it places any: it may have just joined, and not know
/// all certificates yet.
const SETTLE_DELAY: Duration = Duration::from_secs(10);

/// Gives the ingress its certificates until the agent stops.
pub(crate) async fn run(agent: Agent, cluster: Arc<Cluster>) {
    let (owner, started) = (agent.clone(), cluster.core.now().wall);
    // Certificates must not wait for the engine.
    cluster.supervisor.spawn("lego cleanup", async move {
        if let Err(error) = lego::TOOL.remove_leftovers(&*owner.engine, started).await {
            tracing::debug!(%error, "cannot remove old lego containers");
        }
    });
    // All other hosts count as dead until then, and this host would order certificates as well.
    cluster.await_members().await;
    let mut rounds = Reconciler::new(cluster);
    let mut last_problem = None;
    loop {
        let problem = rounds.reconcile().await.err().map(|error| error.to_string());
        if let Some(problem) = problem.as_ref().filter(|_| problem != last_problem) {
            tracing::warn!(problem, "site certificates are not up to date");
        }
        last_problem = problem;
        rounds
            .cluster
            .core
            .pause_up_to(POLL_INTERVAL, Duration::from_secs(DUE_CHECK_SECONDS))
            .await;
    }
}

/// What decides about certificates. Nothing is done while it stays the same.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Input {
    needed: BTreeMap<String, Visibility>,
    /// Like `needed`, with the names of the dashboard. A site with `tls: local` does not stop their orders.
    ordered: BTreeMap<String, Visibility>,
    /// Number of changes of what the cluster stores.
    version: u64,
    should_order: bool,
    /// Changes every few seconds.
    time: u64,
}

struct Reconciler {
    cluster: Arc<Cluster>,
    /// Number of changes of the core's state and membership that were seen.
    last_versions: Option<(u64, u64)>,
    encoded: EncodedObjects,
    stored: StoredCertificates,
    /// The names of the dashboard.
    dashboard: Sites,
    version: u64,
    /// Since when this host orders certificates, and whether it is alone in the cluster.
    ordering_since: Option<(Instant, bool)>,
    last_input: Option<Input>,
    /// The CA that was current when this host last signed.
    signer: Option<LocalAuthority>,
    /// The certificates of the ingress.
    served: Vec<KeyPair>,
    /// Orders that have not ended, by host name without `*.`: a wildcard uses the same DNS record as the name above it.
    tasks: BTreeMap<String, JoinHandle<()>>,
}

impl Reconciler {
    fn new(cluster: Arc<Cluster>) -> Self {
        Self {
            cluster,
            last_versions: None,
            encoded: EncodedObjects::new(),
            stored: StoredCertificates::default(),
            dashboard: Sites::default(),
            version: 0,
            ordering_since: None,
            last_input: None,
            signer: None,
            served: Vec::new(),
            tasks: BTreeMap::new(),
        }
    }

    async fn reconcile(&mut self) -> Result<(), ApiError> {
        // Drops finished tasks before reading the state, so that the state includes what they have stored.
        self.tasks.retain(|_, task| !task.is_finished());
        self.refresh().await?;
        let account = self.stored.account.as_ref();
        let needed = self.cluster.certificates.sites(|sites| needed_with(sites, account));
        let Some(needed) = needed else { return Ok(()) };
        let mut ordered = needed.clone();
        ordered.extend(dashboard::needed(&self.dashboard, account));
        let now = self.cluster.core.now().wall;
        let should_order = self
            .ordering_since
            .is_some_and(|(since, is_alone)| is_alone || since.elapsed() >= SETTLE_DELAY);
        let time = now.0 / DUE_CHECK_SECONDS;
        let input = Input { needed, ordered, version: self.version, should_order, time };
        if self.last_input.as_ref() == Some(&input) {
            return Ok(());
        }
        if should_order {
            self.start_orders(&input.ordered, now);
        }
        self.update_ingress(&input.needed, should_order, now).await?;
        if should_order {
            self.prune(&input.ordered, now).await?;
        }
        self.last_input = Some(input);
        Ok(())
    }

    /// Reads what has changed since the last round.
    async fn refresh(&mut self) -> Result<(), ApiError> {
        let seen = self.last_versions;
        let query = move |core: &Core| {
            let now = (core.state().changes(), core.membership().changes());
            let orders = || orderer(&core.view()) == Some(core.me());
            let is_alone = core.membership().members().is_empty();
            let stored = || (encoded_objects(core.state()), dashboard::sites(core.state()));
            (seen != Some(now)).then(|| (now, stored(), orders(), is_alone))
        };
        let Some((seen, (texts, names), orders, is_alone)) = self.cluster.core.query(query).await?
        else {
            return Ok(());
        };
        (self.last_versions, self.dashboard) = (Some(seen), names);
        let since = self.ordering_since.map_or_else(Instant::now, |(since, _)| since);
        self.ordering_since = orders.then_some((since, is_alone));
        if texts != self.encoded {
            (self.stored, self.encoded) = (StoredCertificates::read(&texts), texts);
            self.version += 1;
        }
        Ok(())
    }

    /// Starts orders that are due.
    fn start_orders(&mut self, needed: &BTreeMap<String, Visibility>, now: WallSeconds) {
        let Some(account) = &self.stored.account else { return };
        let (entries, windows) = (&self.stored.entries, self.cluster.certificates.windows());
        for step in steps(account, needed, entries, &windows, now) {
            let host = step.host().to_owned();
            if self.tasks.len() >= ORDERS_MAX {
                return;
            }
            let name = host.strip_prefix("*.").unwrap_or(&host).to_owned();
            let is_missing = self.stored.missing.contains(&stored::certificate(&host));
            if is_missing || self.tasks.contains_key(&name) {
                continue;
            }
            let orders = OrderWorker {
                cluster: Arc::clone(&self.cluster),
                account: account.clone(),
                entry: entries.get(&host).cloned().unwrap_or_default(),
            };
            let stop = self.cluster.supervisor.stop_token();
            let task = self.cluster.supervisor.spawn("certificate", async move {
                // The next agent starts again from the beginning.
                tokio::select! {
                    () = stop.cancelled() => {}
                    () = orders.execute(step) => {}
                }
            });
            self.tasks.insert(name, task);
        }
    }

    /// Deletes what nobody needs any more.
    async fn prune(
        &self,
        needed: &BTreeMap<String, Visibility>,
        now: WallSeconds,
    ) -> Result<(), ApiError> {
        for host in obsolete(needed, &self.stored.entries, now) {
            let name = stored::certificate(&host);
            self.cluster.write_stored(name, None::<&()>, |_| true).await?;
        }
        Ok(())
    }

    /// Gives the ingress one certificate for each name.
    async fn update_ingress(
        &mut self,
        needed: &BTreeMap<String, Visibility>,
        orders: bool,
        now: WallSeconds,
    ) -> Result<(), ApiError> {
        let entries = &self.stored.entries;
        let used = |host: &String, visibility| chosen(entries, host, visibility, now);
        let missing = needed.iter().filter(|(host, visibility)| used(host, **visibility).is_none());
        let missing: Vec<&String> = missing.map(|(host, _)| host).collect();
        if orders && !missing.is_empty() && self.stored.needs_authority(now) {
            local::ensure_authority(&self.cluster, &[]).await?;
        }
        if self.signer != self.stored.authority {
            // After a rotation, all certificates are reissued.
            self.cluster.certificates.set_local(BTreeMap::new());
            self.signer.clone_from(&self.stored.authority);
        }
        let local = self.sign(&missing, now);
        let all = needed.iter().filter_map(|(host, visibility)| {
            used(host, *visibility).or_else(|| local.get(host)).map(|cert| &cert.pair)
        });
        let mut known = BTreeSet::new();
        let all: Vec<KeyPair> = all.filter(|pair| known.insert(&pair.chain)).cloned().collect();
        self.cluster.certificates.set_local(local);
        if all != self.served {
            self.cluster.ingress.set_certificates(all.clone()).await.map_err(ApiError::cluster)?;
            self.served = all;
        }
        Ok(())
    }

    /// Returns certificates of the cluster's CA for these names. Keeps the certificates that are still good.
    fn sign(&self, hosts: &[&String], now: WallSeconds) -> BTreeMap<String, Certificate> {
        let Some(authority) = &self.stored.authority else { return BTreeMap::new() };
        let mut known = self.cluster.certificates.local();
        let sign = |host: &&String| {
            let kept = known.remove(*host).filter(|cert| !is_local_due(cert, now));
            let signed = match kept {
                Some(kept) => Ok(kept),
                None => ca::sign(authority, host, now),
            };
            let signed = signed.inspect_err(|reason| {
                tracing::warn!(host, reason, "cannot sign a certificate");
            });
            Some(((*host).clone(), signed.ok()?))
        };
        hosts.iter().filter_map(sign).collect()
    }
}
