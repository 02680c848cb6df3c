//! Everything except data that is needed to run an app again.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::settings::SavedObject;
use muster_logic::state::State;
use muster_logic::view::ClusterView;
use muster_logic::volumes::backups::coverage::{describe, unmanaged_paths};
use muster_logic::volumes::backups::restore::locations;
use muster_logic::volumes::protection::is_host_path;
use muster_model::{
    AppName, AppSource, ContainerSpec, DataCopies, HostId, Liveness, Middleware, ProjectEntry,
    Revision, SealedRevision, StoredKind, StoredName, Waiting, is_path_name, registry_of_image,
};
use muster_updates::lineage::{failure, history};

/// An app as a backup has it.
#[derive(Clone, Serialize, Deserialize)]
pub struct Definition {
    /// What ran, with the values of its secrets.
    pub revision: SealedRevision,
    /// The files that the app was deployed from.
    pub source: Option<AppSource>,
    /// The data that the backup should have.
    pub parts: Vec<Part>,
    /// Describes the data that users chose to leave out, or that is only read.
    pub excluded: BTreeSet<String>,
    /// The paths that the app writes to and that nobody has decided about.
    pub uncovered: BTreeSet<String>,
    /// The configs, secrets and other stored objects that it uses.
    pub objects: Vec<SavedObject>,
}

impl fmt::Debug for Definition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep secrets out of logs.
        f.debug_struct("Definition").field("app", &self.revision.app).finish_non_exhaustive()
    }
}

/// A volume or managed folder of an app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The volume's key in the Compose file or in its labels, or the folder's path.
    pub key: String,
    /// The volume's name in Docker, or the folder's path.
    pub name: String,
    /// The name of the host, if each host has its own volume with this name.
    pub host: Option<String>,
    /// Whether the data existed. Data that did not is only restored if it has a backup.
    pub is_expected: bool,
    /// The mount point of the disk that had a folder, if it is known.
    #[serde(default)]
    pub disk: Option<String>,
}

impl Definition {
    /// Returns the definition of a running app. `found` has its folders on each host.
    ///
    /// # Errors
    ///
    /// If the app has not fully replicated to this host, needs a newer version, or has data on a lost host.
    pub fn of(
        view: &ClusterView<'_>,
        winner: &SealedRevision,
        found: &BTreeMap<HostId, DataCopies>,
    ) -> Result<Self, String> {
        let state = view.state;
        let plan = view.plans.get(&winner.app).ok_or("the app has no plan yet")?;
        // No host would report this data as failed, and a restore needs the last definition that lists all of it.
        if let Some(data) = lost_data(view, winner) {
            return Err(format!(
                "{} is not backed up, because its host is down or was removed",
                describe(&data)
            ));
        }
        let (mut parts, mut excluded, mut uncovered) =
            (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for location in locations(view, (winner, plan)) {
            if location.is_excluded {
                excluded.insert(describe(&location.name));
                continue;
            }
            let copy = location.host.as_ref().and_then(|host| found.get(host)?.get(&location.name));
            let disk = copy.filter(|_| is_path_name(&location.name)).and_then(|it| it.disk.clone());
            let host =
                location.host.filter(|_| location.is_per_host).map(|host| view.host_name(&host));
            parts.push(Part {
                key: location.key,
                name: location.name,
                host,
                is_expected: location.is_expected,
                disk,
            });
        }
        for (path, gap) in unmanaged_paths(view, winner) {
            match gap.remedy {
                Some(_) => uncovered.insert(path),
                None => excluded.insert(describe(&path)),
            };
        }
        let mounts = containers(winner).flat_map(|container| &container.mounts);
        let read = mounts
            .filter(|mount| mount.read_only)
            .filter_map(|mount| winner.mounted_path(&mount.source));
        let read = read.filter(|path| !is_host_path(path) && winner.data.folder_of(path).is_none());
        excluded.extend(read.map(|path| describe(&path)));
        let source = state.source_of(winner).and_then(|(_, source)| source.with_contents(winner));
        let revision = working_revision(state, winner)?;
        let objects = SavedObject::all(state, |name| is_used(state, &revision, name))?;
        Ok(Self { revision, source, parts, excluded, uncovered, objects })
    }
}

/// Returns a volume or folder of a running app whose host is dead or was removed.
pub fn lost_data(view: &ClusterView<'_>, winner: &SealedRevision) -> Option<String> {
    let plan = view.plans.get(&winner.app)?;
    let awaited = plan.waiting.values().find_map(|waiting| match waiting {
        Waiting::DataOnDeadHost { data, .. } => Some(data.clone()),
        _ => None,
    });
    let is_gone =
        |host: &HostId| view.hosts.get(host).is_none_or(|host| host.liveness == Liveness::Dead);
    let mut all = locations(view, (winner, plan)).into_iter();
    awaited.or_else(|| {
        Some(all.find(|it| !it.is_excluded && it.host.as_ref().is_some_and(is_gone))?.name)
    })
}

/// Returns the JSON of a definition or of the settings.
pub fn encode(content: &impl Serialize) -> Result<String, String> {
    serde_json::to_string(content).map_err(|error| format!("bug: cannot encode it: {error}"))
}

/// Reverses [`encode`].
pub fn decode<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    // The error could quote a secret.
    serde_json::from_str(json)
        .map_err(|_| "it is damaged, or from a newer version of muster".to_owned())
}

fn containers(revision: &Revision) -> impl Iterator<Item = &ContainerSpec> {
    revision.all_deployments().flat_map(|(_, deployment)| deployment.containers())
}

/// Replaces the services whose update was rolled back with what runs instead.
fn working_revision(state: &State, winner: &SealedRevision) -> Result<SealedRevision, String> {
    let failed =
        winner.deployments.keys().filter(|service| failure(state, winner, service).is_some());
    let mut working = None;
    for service in failed {
        let earlier = history(state, &winner.app).into_iter();
        let mut good = earlier.filter(|revision| failure(state, revision, service).is_none());
        let Some((from, deployment)) = good.find_map(|it| Some((it, it.deployments.get(service)?)))
        else {
            continue;
        };
        let mut revision =
            working.map_or_else(|| winner.open(), Ok).map_err(|error| error.to_string())?;
        revision.copy_objects(from, deployment);
        revision.deployments.entry(service.clone()).and_modify(|own| {
            own.container.clone_from(&deployment.container);
            own.networks.clone_from(&deployment.networks);
        });
        working = Some(revision);
    }
    Ok(working.map_or_else(|| winner.clone(), SealedRevision::new))
}

fn is_used(state: &State, revision: &Revision, name: &StoredName) -> bool {
    let app = &revision.app;
    match name.kind {
        StoredKind::Config | StoredKind::Secret => {
            revision.files().any(|file| file.stored_name().as_ref() == Some(name))
        }
        StoredKind::Variable => match name.as_variable() {
            (Some(project), _) => project == *app,
            (None, name) => {
                containers(revision).any(|it| it.secret_variables.of_cluster.contains(name))
            }
        },
        StoredKind::Login => {
            containers(revision).any(|it| registry_of_image(&it.image) == name.name)
        }
        StoredKind::Ingress => {
            Middleware::name_of(name).is_some()
                && revision.deployments.values().any(|it| !it.routes.is_empty())
        }
        // The setting for egress parses as limits.
        StoredKind::Project => match state.stored_json(name) {
            Some(ProjectEntry::Role { app: own, .. } | ProjectEntry::Limits { app: own, .. }) => {
                own == *app
            }
            Some(ProjectEntry::Volumes { .. }) | None => false,
        },
        StoredKind::Git => git_owner(name) == *app,
        StoredKind::Token
        | StoredKind::Image
        | StoredKind::Backup
        | StoredKind::Certificate
        | StoredKind::Channel
        | StoredKind::Alert
        | StoredKind::Sink
        | StoredKind::Dashboard
        | StoredKind::Address
        | StoredKind::Source => false,
    }
}

/// Returns the app that an object about Git belongs to. For a monorepo or a webhook, that is a hash.
pub(crate) fn git_owner(name: &StoredName) -> AppName {
    AppName::new(name.name.split('.').next().unwrap_or_default())
}

/// Groups parts by their key.
pub(crate) fn by_key<'p, T>(
    all: impl Iterator<Item = (&'p Part, T)>,
) -> BTreeMap<&'p str, Vec<(&'p Part, T)>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (part, value) in all {
        groups.entry(part.key.as_str()).or_default().push((part, value));
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::{Cluster, deployment, revision};
    use muster_model::{Egress, ProjectEgress};

    #[test]
    fn egress_of_a_project_is_saved_with_its_app() {
        let shop = revision(1, &[("web", deployment("a", 1))]);
        let mut cluster = Cluster::new(1);
        for (app, is_saved) in [("shop", true), ("blog", false)] {
            let name = ProjectEgress::stored_name(&app.into());
            let json = serde_json::to_vec(&ProjectEgress::new(app.into(), Egress::Internet));
            cluster.store(name.clone(), &json.unwrap());
            assert_eq!(is_used(&cluster.state, &shop, &name), is_saved, "{app}");
        }
    }
}
