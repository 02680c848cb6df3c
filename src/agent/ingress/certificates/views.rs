//! What users see of sites and their certificates.

use std::collections::{BTreeMap, BTreeSet};

use super::local::Subjects;
use super::stored::StoredCertificates;
use super::{account, custom, dashboard};
use crate::cluster::Cluster;
use crate::errors::not_found;
use crate::ingress::with_reasons;
use muster_api::{
    ApiError, CertificateOrigin, LocalAuthorityView, PermittedNames, SiteView, WebAddressesView,
};
use muster_certificates::constraints;
use muster_logic::core::Core;
use muster_logic::ingress::certificates::{
    Problem, Scope, Visibility, chosen, needed_with, problem, relies_on_local,
};
use muster_logic::ingress::middlewares::older_hosts;
use muster_model::{
    Certificate, HostFacts, LocalAuthority, RouteTls, SiteRoute, Sites, WallSeconds,
};

/// Returns all sites with their certificates.
pub(crate) async fn view(cluster: &Cluster) -> Result<WebAddressesView, ApiError> {
    let stored = StoredCertificates::load(cluster).await?;
    let sites = cluster.certificates.sites(Sites::clone).unwrap_or_default();
    let (local, now) = (cluster.certificates.local(), cluster.core.now().wall);
    let has_provider =
        stored.account.as_ref().is_some_and(|account| account.dns_provider.is_some());
    let problems = move |core: &Core| {
        let hosts = core.state().hosts().map(|(_, facts)| facts);
        let problems_of = |facts: &HostFacts| (facts.name.clone(), facts.ingress_problems.clone());
        let mut all: BTreeMap<_, _> =
            hosts.filter(|facts| !facts.ingress_problems.is_empty()).map(problems_of).collect();
        for host in older_hosts(core.state()).into_iter().filter(|_| has_provider) {
            let problem =
                "it cannot renew certificates through the DNS provider; upgrade muster there";
            all.entry(host).or_default().push(problem.to_owned());
        }
        all
    };
    let mut needed = needed_with(&sites, stored.account.as_ref());
    let views = site_views(&sites, &needed, &stored, &local, now);
    let read = |core: &Core| (dashboard::sites(core.state()), dashboard::older_hosts(core.state()));
    let (names, older) = cluster.core.query(read).await?;
    needed.extend(dashboard::needed(&names, stored.account.as_ref()));
    let withheld = (!older.is_empty()).then(|| {
        format!(
            "the agent on `{}` is too old to order or present certificates for the dashboard, so \
             links use an address; run `muster cluster upgrade`",
            older.join("`, `")
        )
    });
    let names = site_views(&names, &needed, &stored, &BTreeMap::new(), now).into_iter();
    Ok(WebAddressesView {
        problems: cluster.core.query(problems).await?,
        acme: stored.account.as_ref().map(account::view),
        sites: cluster.core.query(move |core| with_reasons(views, &sites, &core.view())).await?,
        certificates: custom::all(&stored),
        dashboard: names.map(|name| SiteView { withheld: withheld.clone(), ..name }).collect(),
    })
}

/// Returns the certificate of the cluster's CA.
pub(super) async fn authority(cluster: &Cluster) -> Result<LocalAuthorityView, ApiError> {
    let authority = StoredCertificates::load(cluster).await?.authority.ok_or_else(|| {
        let hint = "it is created with the first site that needs a certificate";
        not_found("the cluster has no ingress CA yet", hint)
    })?;
    authority_view(cluster, authority).await
}

/// Describes a CA, with the names in use that it is not valid for.
pub(super) async fn authority_view(
    cluster: &Cluster,
    authority: LocalAuthority,
) -> Result<LocalAuthorityView, ApiError> {
    let scope = constraints::decode(&authority);
    let Subjects { sites, dashboard, has_dashboard } =
        Subjects::of(cluster, &StoredCertificates::load(cluster).await?).await?;
    let used = sites.into_iter().chain(dashboard.into_iter().filter(|_| has_dashboard));
    let uncovered = used.filter(|name| scope.as_ref().is_some_and(|scope| !scope.covers(name)));
    let uncovered = Vec::from_iter(uncovered.collect::<BTreeSet<_>>());
    let permitted = scope.map(|Scope { domains, names, networks }| PermittedNames {
        domains: domains.into_iter().collect(),
        names: names.into_iter().collect(),
        networks: networks.iter().map(ToString::to_string).collect(),
    });
    let (certificate, expires) = (authority.pair.chain, authority.ends.0);
    Ok(LocalAuthorityView { certificate, expires, permitted, uncovered })
}

/// Returns a line for each host name and service.
fn site_views(
    sites: &Sites,
    needed: &BTreeMap<String, Visibility>,
    stored: &StoredCertificates,
    local: &BTreeMap<String, Certificate>,
    now: WallSeconds,
) -> Vec<SiteView> {
    let scope = stored.authority.as_ref().and_then(constraints::decode);
    let mut seen = BTreeSet::new();
    let mut views = Vec::new();
    for SiteRoute { app, service, route, .. } in &sites.routes {
        for host in &route.hosts {
            if !seen.insert((host, app, service)) {
                continue;
            }
            let view = SiteView {
                host: host.clone(),
                app: app.clone(),
                service: service.clone(),
                certificate: CertificateOrigin::None,
                issuer: None,
                expires: None,
                problem: None,
                retry: None,
                withheld: None,
            };
            views.push(match needed.get(host) {
                Some(visibility) => with_certificate(
                    view,
                    *visibility,
                    (stored, local, scope.as_ref()),
                    needed,
                    now,
                ),
                None if route.tls == RouteTls::Passthrough => {
                    SiteView { certificate: CertificateOrigin::Service, ..view }
                }
                None => view,
            });
        }
    }
    views.sort_by(|a, b| (&a.host, &a.app, &a.service).cmp(&(&b.host, &b.app, &b.service)));
    views
}

fn with_certificate(
    view: SiteView,
    visibility: Visibility,
    (stored, local, scope): (&StoredCertificates, &BTreeMap<String, Certificate>, Option<&Scope>),
    needed: &BTreeMap<String, Visibility>,
    now: WallSeconds,
) -> SiteView {
    let host = &view.host;
    let (origin, used) = match chosen(&stored.entries, host, visibility, now) {
        Some(cert) if cert.ordered.is_some() => (CertificateOrigin::Acme, Some(cert)),
        Some(cert) => (CertificateOrigin::Own, Some(cert)),
        None => (CertificateOrigin::Local, local.get(host)),
    };
    let account = stored.account.as_ref();
    let is_out_of_scope = scope.is_some_and(|scope| !scope.covers(host))
        && relies_on_local(account, &stored.entries, host, visibility, now);
    let problem = problem(account, needed, &stored.entries, host, now)
        .or(is_out_of_scope.then_some(Problem::OutOfScope));
    let retry = match &problem {
        Some(Problem::Failed { retry, .. }) => Some(retry.0),
        Some(Problem::NeedsProgram | Problem::Expires | Problem::Expired | Problem::OutOfScope)
        | None => None,
    };
    SiteView {
        certificate: origin,
        issuer: used.map(|cert| cert.issuer.clone()),
        expires: used.map(|cert| cert.ends.0),
        problem: problem.map(|problem| problem.to_string()),
        retry,
        ..view
    }
}

/// Returns when the certificate of each host name expires, in seconds since 1970.
pub(crate) async fn expiries(cluster: &Cluster) -> Result<BTreeMap<String, u64>, ApiError> {
    let WebAddressesView { sites, dashboard, .. } = view(cluster).await?;
    Ok(sites
        .into_iter()
        .chain(dashboard)
        .filter_map(|site| Some((site.host, site.expires?)))
        .collect())
}
