//! Chooses the app that plans the takeover of each group, so that apps with shared data never plan two.

use std::cmp::Reverse;

use super::{Group, groups, manual_successor};
use crate::view::ClusterView;
use crate::volumes::{down_apps, running};
use muster_model::{HostId, Plan, SealedRevision};

/// A group, with the app that plans its takeover.
#[derive(Debug, Clone)]
pub struct AppGroup<'a> {
    /// The last revision in which the app ran.
    pub revision: &'a SealedRevision,
    /// The app's plan.
    pub plan: &'a Plan,
    /// The group.
    pub group: Group,
}

impl AppGroup<'_> {
    /// See [`Group::source`].
    pub fn source(&self, view: &ClusterView<'_>) -> Option<HostId> {
        self.group.source(view, &self.plan.pins)
    }

    fn has_successor(&self, view: &ClusterView<'_>) -> bool {
        let (subject, number) = ((&**self.revision, &self.group), self.group.last_takeover(view));
        self.source(view)
            .is_some_and(|from| manual_successor(view, subject, (&from, number), None).is_some())
    }
}

/// Returns each group in the cluster once.
pub fn all<'a>(view: &ClusterView<'a>) -> Vec<AppGroup<'a>> {
    let led = groups_of(view, running(view)).filter(|one| one.group.plans_takeover(view));
    led.chain(down_app_groups(view)).collect()
}

/// Returns the groups that no running app uses. Their data only fails over on request, since nothing waits for it.
///
/// Apps that went down at different times may disagree about a shared group. The largest one that a copy matches wins.
pub fn down_app_groups<'a>(view: &ClusterView<'a>) -> Vec<AppGroup<'a>> {
    let is_used = |name: &String| running(view).any(|app| app.data_spec(name).is_some());
    let unused =
        groups_of(view, down_apps(view)).filter(|one| !one.group.volumes.keys().any(is_used));
    let mut unused = Vec::from_iter(unused);
    unused.sort_by_cached_key(|one| {
        Reverse((one.has_successor(view), one.group.volumes.len(), one.group.leader.is_none()))
    });
    let mut chosen: Vec<AppGroup<'a>> = Vec::new();
    for one in unused {
        let mut taken = chosen.iter().flat_map(|other| other.group.volumes.keys());
        if !taken.any(|name| one.group.volumes.contains_key(name)) {
            chosen.push(one);
        }
    }
    chosen
}

fn groups_of<'a>(
    view: &ClusterView<'a>,
    revisions: impl Iterator<Item = &'a SealedRevision>,
) -> impl Iterator<Item = AppGroup<'a>> {
    let planned =
        revisions.filter_map(|revision| Some((revision, *view.plans.get(&revision.app)?)));
    planned.filter(|(_, plan)| !plan.pins.is_empty()).flat_map(|(revision, plan)| {
        groups(revision).into_iter().map(move |group| AppGroup { revision, plan, group })
    })
}
