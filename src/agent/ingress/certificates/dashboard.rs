//! The host names of the dashboard get their certificates like sites. The ingress only answers the challenges for them:
//! the dashboard stays on its own port, where no app shares its origin and a forwarded port 443 does not expose it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::stored::StoredCertificates;
use crate::access::dashboard::stored::Settings;
use crate::cluster::Cluster;
use muster_api::ApiError;
use muster_logic::ingress::certificates::{Visibility, chosen, needed_with};
use muster_logic::state::State;
use muster_model::{AcmeAccount, KeyPair, Route, RouteTls, SiteRoute, Sites};

/// Returns the names as sites without replicas. Addresses are left out, because clients do not send them in the
/// handshake.
pub(super) fn sites(state: &State) -> Sites {
    let names = Settings::of(state).into_iter().flat_map(|settings| settings.served.names);
    let site = |name: String| SiteRoute {
        app: "muster".into(),
        service: "dashboard".into(),
        route: Route { hosts: [name].into(), tls: RouteTls::Https, ..Route::default() },
        replicas: BTreeMap::new(),
        sleeps: false,
        requests_max: None,
        others: BTreeMap::new(),
    };
    Sites { routes: names.filter(|name| name.parse::<IpAddr>().is_err()).map(site).collect() }
}

/// Returns the hosts whose agents neither get certificates for the names, nor pass on the codes of links.
pub(crate) fn older_hosts(state: &State) -> Vec<String> {
    // Both features were added together with single sign-on.
    let older = state.hosts().filter(|(_, facts)| !facts.signs_in);
    older.map(|(_, facts)| facts.name.clone()).collect()
}

/// Returns who knows each name of these [`sites`], without the wildcards of the account.
pub(super) fn needed(sites: &Sites, account: Option<&AcmeAccount>) -> BTreeMap<String, Visibility> {
    let mut all = needed_with(sites, account);
    all.retain(|name, _| !name.starts_with('*'));
    all
}

/// Returns the certificate of each name that does not rely on the cluster's own CA.
pub(crate) async fn certificates(cluster: &Cluster) -> Result<BTreeMap<String, KeyPair>, ApiError> {
    let sites = cluster.core.query(|core| sites(core.state())).await?;
    if sites.routes.is_empty() {
        return Ok(BTreeMap::new());
    }
    let (stored, now) = (StoredCertificates::load(cluster).await?, cluster.core.now().wall);
    let names = needed(&sites, stored.account.as_ref()).into_iter();
    let found = names.filter_map(|(name, visibility)| {
        let pair = chosen(&stored.entries, &name, visibility, now)?.pair.clone();
        Some((name, pair))
    });
    Ok(found.collect())
}
