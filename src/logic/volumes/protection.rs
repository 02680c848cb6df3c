//! Decides which folders and anonymous volumes muster treats like named volumes, what has to stay together across apps,
//! and which rules for standby copies apply.
//!
//! The result is written into each revision ([`Survey::annotate`]), so plans and hosts only follow revisions. If apps
//! share data, each of them lists all of it. One app is the leader, which plans moves and takeovers; the others follow
//! the handovers. The data of an app that is `down` stays part of what it shares.

pub mod change;
mod down;
mod merge;
pub mod movable;
mod paths;
mod sets;
#[cfg(test)]
mod tests;
mod units;

use std::collections::{BTreeMap, BTreeSet};

use self::merge::Merger;
pub(crate) use self::paths::choice;
pub use self::paths::{is_disposable, is_host_path};
use self::sets::Draft;
pub use self::sets::{Blocker, DataSet, EXTERNAL_OWNER};
pub use super::running;
use super::standby::default_anchor;
use super::{down_apps, last_run, moves};
use crate::state::State;
use crate::view::ClusterView;
use muster_model::{
    AppName, DataCopies, HostId, Liveness, ManagedData, Protection, ReplicaId, Revision,
    SealedRevision, Stage, StoredKind, StoredName, VolumeSpec, foreign_key, is_path_name,
    is_within,
};

/// Returns the name under which the settings are stored.
pub fn stored_name() -> StoredName {
    StoredName { kind: StoredKind::Backup, name: "protection".to_owned() }
}

/// Returns the cluster's settings.
pub fn settings(state: &State) -> Protection {
    state.stored_json(&stored_name()).unwrap_or_default()
}

/// Returns the name of a host that could not read an annotated revision.
pub fn outdated_host<'a>(view: &ClusterView<'a>) -> Option<&'a str> {
    view.hosts
        .values()
        .find(|host| !host.facts.manages_folders)
        .map(|host| host.facts.name.as_str())
}

/// What a survey assumes instead of the current state.
#[derive(Debug, Clone, Copy, Default)]
pub struct Proposal<'a> {
    /// New settings.
    pub settings: Option<&'a Protection>,
    /// A new revision of an app.
    pub revision: Option<&'a SealedRevision>,
    /// What hosts have found at the proposal's paths.
    pub found: Option<&'a BTreeMap<HostId, DataCopies>>,
    /// Data that is about to move.
    pub moving: Option<&'a str>,
}

/// The local data of all running apps.
#[derive(Debug, Clone, Default)]
pub struct Survey {
    /// Data that has to stay together.
    pub sets: Vec<DataSet>,
}

impl Survey {
    /// Surveys the cluster.
    pub fn of(view: &ClusterView<'_>, proposal: Proposal<'_>) -> Self {
        let settings = proposal.settings.cloned().unwrap_or_else(|| settings(view.state));
        let mut apps: BTreeMap<&AppName, &SealedRevision> =
            running(view).map(|revision| (&revision.app, revision)).collect();
        apps.extend(proposal.revision.map(|revision| (&revision.app, revision)));
        let moves = moves::in_progress(view);
        let moving =
            moves.iter().map(|one| one.spec.name.as_str()).chain(proposal.moving).collect();
        let mut units: Vec<_> =
            apps.values().flat_map(|revision| units::of(view, revision, proposal.found)).collect();
        let transfers = units::Transfers::of(view, &moves);
        paths::classify(view, &settings, &transfers, &mut units);
        let down = down_apps(view).filter(|last| !apps.contains_key(&last.app));
        let down = down.take_while(|_| !units.is_empty()).collect();
        down::join(view, (&settings, &transfers), down, &mut units);
        let mut drafts = sets::draft(view, &settings, &transfers, &units);
        let merger = Merger::new(view, &transfers, proposal.found, &drafts);
        drafts = sets::merge(view, &settings, drafts, |one, other| merger.merges(one, other));
        let moved = view.relocated();
        let sets = drafts.into_iter().map(|Draft { mut set, .. }| {
            set.anchor = merger.anchor(&set);
            set.activate(view, &moving, &moved);
            set
        });
        Self { sets: sets.collect() }
    }

    /// Returns the sets in which an app takes part.
    pub fn of_app<'s>(&'s self, app: &'s AppName) -> impl Iterator<Item = &'s DataSet> {
        self.sets.iter().filter(move |set| set.members.iter().any(|share| share.app == *app))
    }

    /// Returns the set with a volume or path.
    pub fn with_data(&self, name: &str) -> Option<&DataSet> {
        self.sets.iter().find(|set| set.data.contains_key(name) || set.undecided.contains(name))
    }

    /// Returns a volume or folder whose move would take a replica along.
    pub fn movable<'s>(&'s self, replica: &'s ReplicaId) -> Option<&'s String> {
        let set = self.sets.iter().find(|set| set.has_member(&replica.app, &replica.service))?;
        set.data.keys().next().filter(|_| set.blocker.is_none())
    }

    /// Replaces what earlier surveys have written into a revision.
    pub fn annotate(&self, revision: &mut Revision) {
        clear(revision);
        let app = revision.app.clone();
        for set in self.of_app(&app) {
            let members = || set.members.iter().filter(|share| share.app == app);
            let is_own = |name: &String| members().any(|share| share.mounted.contains(name));
            let together: BTreeSet<&String> =
                set.data.keys().filter(|name| set.is_active || is_own(name)).collect();
            let leader = Some(set.leader.clone()).filter(|leader| set.is_active && *leader != app);
            for (name, item) in set.data.iter().filter(|(name, _)| together.contains(name)) {
                let spec = VolumeSpec {
                    standby: set.rules.filter(|_| set.is_active),
                    ..item.spec.clone()
                };
                let key = match is_path_name(name) || item.owner == app.as_str() {
                    true => item.key.clone(),
                    false => foreign_key(&item.owner, &item.key),
                };
                let is_declared = leader.is_none() && revision.volumes.get(&key) == Some(&spec);
                if is_path_name(name) || set.is_active && !is_declared {
                    revision
                        .data
                        .managed
                        .insert(name.clone(), ManagedData { key, spec, leader: leader.clone() });
                }
            }
            if !set.is_active && !set.has_moved {
                continue;
            }
            let anchor = set.anchor.as_ref().filter(|_| set.is_active && set.rules.is_some());
            let anchor = anchor.filter(|name| Some(*name) != default_anchor(set.data.keys()));
            revision.data.anchors.extend(anchor.cloned());
            // Otherwise, the mounts keep services together.
            let needs_links = set.is_merged
                || set.apps().len() + set.down.len() > 1
                || !set.per_host().is_empty();
            for (service, deployment) in revision.all_deployments_mut() {
                let Some(share) = members().find(|share| share.services.contains(service)) else {
                    continue;
                };
                let linked = together.iter().filter(|name| {
                    !share.mounted.contains(**name)
                        && (needs_links || share.anonymous.contains(**name))
                });
                deployment.placement.linked = linked.map(|name| (*name).clone()).collect();
                if !together.is_empty() {
                    deployment.placement.per_host.clone_from(&share.per_host);
                }
            }
        }
    }

    /// Returns an annotated copy of a revision.
    pub fn annotated(&self, revision: &Revision) -> Revision {
        let mut copy = revision.clone();
        self.annotate(&mut copy);
        copy
    }

    /// Returns true if the current revision of an app agrees with this survey.
    pub fn is_applied(&self, view: &ClusterView<'_>, app: &AppName) -> bool {
        view.state.winner(app).is_none_or(|winner| {
            // A released version would repeat a follower's completed move after the leader's next move.
            let follows = winner.data.managed.values().any(|data| data.leader.is_some());
            self.annotated(winner) == **winner && (!follows || moves::ordered(winner).is_empty())
        })
    }

    /// Returns true if an app can get a new revision without disturbing an update, a move or a failover.
    pub fn is_settled(&self, view: &ClusterView<'_>, app: &AppName) -> bool {
        let Some((plan, winner)) = view.plans.get(app).zip(view.state.winner(app)) else {
            return false;
        };
        let is_updating = plan
            .rollouts
            .values()
            .any(|rollout| matches!(rollout.stage, Stage::Rolling | Stage::RollingBack));
        let is_steady = |set: &DataSet| {
            !set.is_moving
                && set.members.iter().all(|share| share.host == set.host)
                && set.host.as_ref().is_none_or(|host| view.liveness(host) == Liveness::Alive)
        };
        plan.revision == *winner.id()
            && view.state.conflicts(app).is_empty()
            && !is_updating
            && plan.active_snapshot().is_none()
            && winner.unfinished_restore().is_none()
            && self.of_app(app).all(is_steady)
    }
}

/// Returns the revisions that have to be submitted again, because their data or its rules have changed.
pub fn outdated<'a>(view: &ClusterView<'a>) -> Vec<&'a SealedRevision> {
    // On the smaller side of a partition, a new revision could win over a revision that a user submits on the other
    // side.
    let n_alive = view.hosts.values().filter(|host| host.liveness == Liveness::Alive).count();
    if 2 * n_alive <= view.hosts.len() || outdated_host(view).is_some() {
        return Vec::new();
    }
    let survey = Survey::of(view, Proposal::default());
    let is_due = |revision: &&SealedRevision| {
        survey.is_settled(view, &revision.app) && !survey.is_applied(view, &revision.app)
    };
    running(view).filter(is_due).collect()
}

/// Annotates a submitted revision. `folder` is its project folder, if the client has named one.
pub(super) fn prepare(
    view: &ClusterView<'_>,
    revision: &mut Revision,
    folder: Option<&str>,
    proposal: Proposal<'_>,
) -> Survey {
    let before = last_run(view, &revision.app);
    let known = revision.data.folder.take().or_else(|| before?.data.folder.clone());
    clear(revision);
    if outdated_host(view).is_some() && !before.is_some_and(SealedRevision::manages_data) {
        return Survey::default();
    }
    let is_used = |folder: &String| {
        let mounts = revision.all_deployments().flat_map(|(_, deployment)| deployment.mounts());
        folder != "/"
            && mounts
                .filter_map(|mount| revision.mounted_path(&mount.source))
                .any(|path| is_within(&path, folder))
    };
    revision.data.folder = folder.map(str::to_owned).into_iter().chain(known).find(is_used);
    let sealed = SealedRevision::new(revision.clone());
    if units::of(view, &sealed, None).is_empty() {
        return Survey::default();
    }
    let survey = Survey::of(view, Proposal { revision: Some(&sealed), ..proposal });
    survey.annotate(revision);
    survey
}

fn clear(revision: &mut Revision) {
    revision.data.managed.clear();
    revision.data.anchors.clear();
    for (_, deployment) in revision.all_deployments_mut() {
        deployment.placement.linked.clear();
        deployment.placement.per_host.clear();
    }
}
