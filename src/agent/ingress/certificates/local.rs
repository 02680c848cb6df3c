//! Creates and rotates the cluster's own CA, and signs certificates with it for servers other than the ingress.

use super::dashboard;
use super::stored::{self, StoredCertificates};
use crate::access::dashboard::stored::Settings;
use crate::apps::stored::managed::decode;
use crate::cluster::Cluster;
use muster_api::{ApiError, RotateLocalAuthority, StoredChanged};
use muster_certificates::ca;
use muster_logic::core::Core;
use muster_logic::ingress::certificates::{Scope, needed_with, relies_on_local};
use muster_logic::state::State;
use muster_model::{KeyPair, LocalAuthority};

/// The names and addresses that the CA is for.
pub(super) struct Subjects {
    /// Of sites that get no certificate elsewhere.
    pub(super) sites: Vec<String>,
    /// The dashboard's names on all hosts, unless these names get a certificate elsewhere.
    pub(super) dashboard: Vec<String>,
    /// Whether the hosts serve the dashboard.
    pub(super) has_dashboard: bool,
}

impl Subjects {
    pub(super) async fn of(
        cluster: &Cluster,
        stored: &StoredCertificates,
    ) -> Result<Self, ApiError> {
        let (account, now) = (stored.account.as_ref(), cluster.core.now().wall);
        let mut sites =
            cluster.certificates.sites(|all| needed_with(all, account)).unwrap_or_default();
        sites.retain(|host, seen| relies_on_local(account, &stored.entries, host, *seen, now));
        let query = |core: &Core| {
            let settings = Settings::of(core.state());
            let view = core.view();
            let hosts = view.hosts.values().map(|host| host.facts);
            let hosts = hosts.flat_map(|host| [host.address.ip().to_string(), host.name.clone()]);
            let names = settings.iter().flat_map(|settings| settings.served.names.clone());
            let all: Vec<String> = names.chain(hosts).collect();
            (all, dashboard::sites(core.state()), settings.is_some())
        };
        let (mut dashboard, named, has_dashboard) = cluster.core.query(query).await?;
        let named = dashboard::needed(&named, account);
        dashboard.retain(|host| {
            let is_local = |seen| relies_on_local(account, &stored.entries, host, seen, now);
            named.get(host).copied().is_none_or(is_local)
        });
        Ok(Self { sites: sites.into_keys().collect(), dashboard, has_dashboard })
    }

    /// Adds the subjects to a scope. Hosts are always included, so that enabling the dashboard needs no new CA.
    fn added_to(&self, mut scope: Scope) -> Scope {
        scope.include(self.sites.iter().chain(&self.dashboard));
        scope
    }
}

/// Creates the cluster's CA if there is none, or if it expires soon. It covers `names` and those in use.
pub(crate) async fn ensure_authority(cluster: &Cluster, names: &[String]) -> Result<(), ApiError> {
    let (stored, now) = (StoredCertificates::load(cluster).await?, cluster.core.now().wall);
    if stored.needs_authority(now) {
        let mut scope = Scope::local();
        scope.include(names);
        let scope = Subjects::of(cluster, &stored).await?.added_to(scope);
        // Never overwrite one that a user has created in the meantime.
        let is_unchanged = move |state: &State| current(state) == stored.authority;
        create(cluster, &scope, is_unchanged).await?;
    }
    Ok(())
}

/// Replaces the cluster's CA. Every host reissues its certificates when it receives the new CA.
pub(super) async fn rotate(
    cluster: &Cluster,
    request: RotateLocalAuthority,
) -> Result<(LocalAuthority, StoredChanged), ApiError> {
    let RotateLocalAuthority { names, only } = request;
    let mut scope = if only { Scope::loopback() } else { Scope::local() };
    for name in &names {
        scope.permit(name).map_err(|error| {
            ApiError::user(error.to_string())
                .hint("use domains such as `example.org`, and networks such as `192.0.2.0/24`")
        })?;
    }
    if !only {
        if cluster.certificates.sites(|_| ()).is_none() {
            let message = "this host has just started and does not know the sites yet";
            return Err(ApiError::cluster(message).hint("try again in a few seconds"));
        }
        scope =
            Subjects::of(cluster, &StoredCertificates::load(cluster).await?).await?.added_to(scope);
    }
    create(cluster, &scope, |_| true).await
}

async fn create(
    cluster: &Cluster,
    scope: &Scope,
    is_wanted: impl FnOnce(&State) -> bool + Send + 'static,
) -> Result<(LocalAuthority, StoredChanged), ApiError> {
    let created = ca::create(cluster.identity.cluster(), scope, cluster.core.now().wall);
    let created =
        created.map_err(|error| ApiError::cluster(format!("cannot create a CA: {error}")))?;
    let stored = cluster.write_stored(stored::authority(), Some(&created), is_wanted).await?;
    if stored.changed {
        tracing::info!(subject = created.subject, "created an ingress CA");
    }
    Ok((created, stored))
}

/// Returns the cluster's CA, once this host knows it.
pub(crate) fn current(state: &State) -> Option<LocalAuthority> {
    decode(&state.stored_text(&stored::authority())?)
}

/// Returns a new certificate for host names and addresses. It is valid for a few days.
pub(crate) fn sign(
    cluster: &Cluster,
    authority: Option<&LocalAuthority>,
    names: &[String],
) -> Result<KeyPair, ApiError> {
    let authority =
        authority.ok_or_else(|| ApiError::cluster("the cluster's CA is not known yet"))?;
    ca::sign_pair(authority, names, cluster.core.now().wall)
        .map_err(|error| ApiError::user(format!("cannot sign a certificate: {error}")))
}
