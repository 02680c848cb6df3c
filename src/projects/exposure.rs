//! Decides which labels of a shared project the Docker sockets of other projects show. Proxies and other tools act on
//! labels with their own privileges, so they only get the labels that muster has understood and checked.
//!
//! If one label for a proxy fails, the whole app shows none: that label may be the one that protects a site.

use std::collections::BTreeMap;

use crate::labels::{Labels, caddy, claimed, hosts, is_for_proxy, traefik};
use crate::locks::Locks;
use crate::owners::{Owner, Owners, live_revisions};
use crate::sharing::shared_apps;
use muster_api::Advice;
use muster_logic::state::State;
use muster_logic::view::ClusterView;
use muster_model::catalog::{Catalog, Entry};
use muster_model::{AppName, DockerSocket, REHEARSAL_SUFFIX, Revision, ServiceName};

const SERVICE_LABEL: &str = "com.docker.compose.service";
const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
/// The labels that the catalog sets itself.
const OWN_LABELS: [&str; 4] = [
    "com.docker.compose.project",
    SERVICE_LABEL,
    "com.docker.compose.container-number",
    ONE_OFF_LABEL,
];

/// Returns why the open services of a revision show no labels to proxies.
fn problem(owners: &Owners<'_>, revision: &Revision, locks: &Locks<'_>) -> Option<String> {
    let (app, scope) = (&revision.app, traefik::Scope::of(revision));
    let mut services = locks.open().filter(|(name, _)| revision.deployments.contains_key(name));
    services.find_map(|(service, deployment)| {
        let labels = &deployment.container.labels;
        let unknown = traefik::unchecked(labels, &scope).or_else(|| caddy::unchecked(labels));
        let unknown = unknown.map(|key| format!("muster cannot check the label `{key}`"));
        let host = || {
            let host =
                hosts(labels).into_iter().find(|it| owners.site(app, it) != Owner::Project)?;
            Some(format!("another app serves the host name `{host}`"))
        };
        let name = || {
            let mut names = claimed(app, service, labels).into_iter();
            let name = names.find(|name| owners.proxy_name(app, name) != Owner::Project)?;
            Some(format!("another app uses {name}"))
        };
        unknown.or_else(host).or_else(name).map(|reason| format!("{reason} of service `{service}`"))
    })
}

/// What the sockets of other projects show of one shared app.
struct Verdict<'s> {
    revisions: Vec<(&'s Revision, Locks<'s>)>,
    is_checked: bool,
}

impl<'s> Verdict<'s> {
    fn of(state: &'s State, owners: &Owners<'_>, app: &AppName) -> Self {
        let revisions = live_revisions(state, app).into_iter().map(|it| (it, Locks::of(it)));
        let revisions: Vec<_> = revisions.collect();
        let is_checked = revisions.iter().all(|(it, locks)| problem(owners, it, locks).is_none());
        Self { revisions, is_checked }
    }

    /// Returns `None` for a locked service, since all its labels are an operator's.
    fn public_labels(&self, entry: &Entry) -> Option<Labels> {
        let label = |key| entry.labels.get(key).map_or("", String::as_str);
        let service = ServiceName::new(label(SERVICE_LABEL));
        let with_service =
            || self.revisions.iter().filter(|(it, _)| it.deployments.contains_key(&service));
        let is_service = label(ONE_OFF_LABEL) == "False" && with_service().next().is_some();
        if is_service && with_service().all(|(_, locks)| !locks.reasons(&service).is_empty()) {
            return None;
        }
        let mut labels = entry.labels.clone();
        let shows_sites = is_service && self.is_checked;
        labels.retain(|key, _| {
            OWN_LABELS.contains(&key.as_str()) || shows_sites && is_for_proxy(key)
        });
        traefik::disable_default_router(&mut labels);
        Some(labels)
    }
}

/// Returns the catalog of a host, with the public labels of all containers that members control.
pub fn catalog(view: &ClusterView<'_>) -> Catalog {
    let (state, mut catalog) = (view.state, muster_logic::catalog::catalog(view));
    let (owners, mut shared) = (Owners::of(state), shared_apps(state));
    // A rehearsal runs the member's images.
    shared
        .extend(shared.clone().iter().map(|app| AppName::new(format!("{app}{REHEARSAL_SUFFIX}"))));
    let verdicts =
        BTreeMap::from_iter(shared.iter().map(|app| (app, Verdict::of(state, &owners, app))));
    for entry in catalog.replicas.values_mut() {
        entry.public_labels =
            verdicts.get(&entry.app).and_then(|verdict| verdict.public_labels(entry));
    }
    catalog
}

/// Warns if the proxies in a cluster would ignore a revision of a shared project.
pub fn advice(state: &State, revision: &Revision) -> Option<Advice> {
    let running = state.apps().filter_map(|app| state.winner(app));
    let mut sockets = running.flat_map(|it| {
        it.deployments.values().filter_map(|deployment| deployment.container.docker_socket(&it.app))
    });
    sockets.find(|socket| !matches!(socket, DockerSocket::Project(_)))?;
    let reason = problem(&Owners::of(state), revision, &Locks::of(revision))?;
    Some(Advice {
        message: format!(
            "proxies outside of app `{}` see none of its labels, because it has members: {reason}",
            revision.app
        ),
        hint: Some(
            "change or remove that label; the guide to access lists the allowed ones".to_owned(),
        ),
    })
}
