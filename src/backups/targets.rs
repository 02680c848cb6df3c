//! Says which host gets each part of an app that has been placed and waits for its data.

use crate::definition::{Part, by_key};
use muster_engine_requests::anonymous_name;
use muster_logic::view::ClusterView;
use muster_logic::volumes::backups::coverage::describe;
use muster_logic::volumes::backups::restore::{Location, locations};
use muster_model::{
    ANONYMOUS_PREFIX, Deployment, HostId, Plan, ReplicaId, Replicas, Revision, SealedRevision,
    Snapshot, is_path_name, placeholders,
};

/// A snapshot and where it goes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// Key of the volume in the Compose file or in its labels, or the folder's path.
    pub key: String,
    /// The volume's name in Docker, or the folder's path.
    pub name: String,
    /// The host that receives the data.
    pub host: HostId,
    /// The snapshot.
    pub snapshot: Snapshot,
}

/// Returns the replica and the mount point of an anonymous volume.
fn anonymous<'k>(revision: &Revision, key: &'k str) -> Option<(ReplicaId, &'k str)> {
    let (service, rest) = key.strip_prefix(ANONYMOUS_PREFIX)?.split_once('/')?;
    let (index, path) = rest.split_once(':')?;
    Some((
        ReplicaId {
            app: revision.app.clone(),
            service: service.into(),
            index: index.parse().ok()?,
        },
        path,
    ))
}

/// Returns the name that a part gets, as far as it is known before the app is placed.
pub(crate) fn name_of(revision: &Revision, part: &Part) -> String {
    match (anonymous(revision, &part.key), revision.volumes.get(&part.key)) {
        (Some((replica, path)), _) => anonymous_name(&replica, path),
        (None, Some(spec)) if placeholders(&spec.name).is_empty() => spec.name.clone(),
        (None, Some(spec)) if spec.name.starts_with(&format!("{}_", revision.app)) => {
            spec.name.clone()
        }
        (None, None) if is_path_name(&part.key) => part.key.clone(),
        (None, _) => part.name.clone(),
    }
}

/// Matches the parts with the volumes of the placed app. If each host has its own volume and there are fewer hosts now,
/// some parts get no target.
///
/// # Errors
///
/// If a service with data has no host.
pub fn targets(
    view: &ClusterView<'_>,
    (revision, plan): (&SealedRevision, &Plan),
    parts: &[(Part, Snapshot)],
) -> Result<Vec<Target>, String> {
    let (all, mut targets) = (locations(view, (revision, plan)), Vec::new());
    for (key, mut parts) in by_key(parts.iter().map(|(part, snapshot)| (part, snapshot))) {
        let mut free = places(&all, (revision, plan), key);
        let is_same = |part: &Part, (name, host): &(String, HostId)| {
            *name == part.name && part.host.as_ref().is_none_or(|was| *was == view.host_name(host))
        };
        // Parts that keep their name choose first.
        parts.sort_by_key(|(part, _)| !free.iter().any(|place| is_same(part, place)));
        for (part, snapshot) in parts {
            if free.is_empty()
                && part.host.is_some()
                && targets.iter().any(|it: &Target| it.key == key)
            {
                continue;
            }
            if free.is_empty() {
                let waiting = plan
                    .waiting
                    .iter()
                    .next()
                    .map(|(replica, why)| format!(": `{replica}`: {why}"));
                return Err(format!(
                    "{} has no host{}",
                    describe(&part.name),
                    waiting.unwrap_or_default()
                ));
            }
            let (name, host) =
                free.remove(free.iter().position(|place| is_same(part, place)).unwrap_or(0));
            targets.push(Target { key: key.to_owned(), name, host, snapshot: snapshot.clone() });
        }
    }
    Ok(targets)
}

/// Returns the volumes under a key, with their hosts.
fn places(
    all: &[Location],
    (revision, plan): (&SealedRevision, &Plan),
    key: &str,
) -> Vec<(String, HostId)> {
    if let Some((replica, path)) = anonymous(revision, key) {
        let own = plan.assignments.iter().filter(|it| it.replica == replica && !it.outgoing);
        return own
            .map(|assignment| (anonymous_name(&replica, path), assignment.host.clone()))
            .collect();
    }
    // The volumes of jobs, and of services without replicas, get their host from their data.
    let needs_host =
        |it: &Deployment| it.replicas != Replicas::Count(0) && it.volumes().contains(key);
    let spare = (!revision.deployments.values().any(needs_host)).then_some(&revision.origin.host);
    let own = all.iter().filter(|location| location.key == key);
    own.filter_map(|it| Some((it.name.clone(), it.host.as_ref().or(spare)?.clone()))).collect()
}
