//! Which copies are too old to take over by themselves.
//!
//! The host with the data decides, because it knows whether it has been running, and because copies are dated by its
//! clock. After its failure, its last report applies.

use std::collections::BTreeMap;
use std::time::Duration;

use super::sync_gaps::database_ahead_of;
use super::{Group, groups, local_groups, successor};
use crate::view::ClusterView;
use crate::volumes::missing::{is_deliberate, lacks};
use crate::volumes::snapshots::is_on_trial;
use crate::volumes::snapshots::sources::mounts;
use muster_model::{HostId, Revision, StandbyCopy, WallSeconds};

/// Like [`successor`], but only returns a copy that is not overdue, and that would undo neither a deliberate change nor
/// the commits of a database that is catching up. It must not split the data of another app either.
pub fn automatic_successor<'a>(
    view: &ClusterView<'a>,
    (revision, group): (&Revision, &Group),
    (from, number): (&HostId, u64),
) -> Option<(&'a HostId, &'a StandbyCopy)> {
    let stored = view.state.standbys_of(from).and_then(|own| own.overdue.get(group.name()));
    let limit =
        stored.max(view.hosts.get(from).and_then(|it| it.facts.overdue_copies.get(group.name())));
    let newest = successor(view, (revision, group), (from, number), None);
    let newest =
        newest.filter(|_| !is_deliberate(view, from, group) && !is_part_of_larger_set(view, group));
    let newest =
        newest.filter(|(_, copy)| database_ahead_of(view, (revision, group), copy).is_none());
    newest.filter(|(_, copy)| limit.is_none_or(|limit| copy.at > *limit))
}

/// Returns true if another app has added data to a group, and the group's own revision does not list it yet.
fn is_part_of_larger_set(view: &ClusterView<'_>, group: &Group) -> bool {
    group.followers(view).any(|other| {
        let theirs = groups(other).into_iter().filter(|it| it.volumes.contains_key(group.name()));
        let mut names = theirs.flat_map(|it| it.volumes.into_keys());
        names.any(|name| !group.volumes.contains_key(&name) && mounts(other, &name))
    })
}

/// Returns this host's [`HostStandbys::overdue`](muster_model::HostStandbys::overdue), and the time until another copy
/// will be overdue. `uptime` is the agent's uptime.
pub fn overdue_report(
    view: &ClusterView<'_>,
    now: WallSeconds,
    uptime: Duration,
) -> (BTreeMap<String, WallSeconds>, Option<Duration>) {
    let copies = view.state.standbys().flat_map(|(_, report)| report.copies_and_fallbacks());
    let copies: Vec<&StandbyCopy> =
        copies.map(|(_, copy)| copy).filter(|copy| copy.from == *view.me).collect();
    let (mut report, mut waits) = (BTreeMap::new(), Vec::new());
    for (_, group) in local_groups(view) {
        let known = view.state.standbys_of(view.me).and_then(|own| own.overdue.get(group.name()));
        // Updates are suspended on purpose while data is missing or on trial.
        let is_suspended = lacks(view, view.me, &group) || is_on_trial(view, group.volumes.keys());
        let own = copies.iter().filter(|copy| copy.volumes.contains(group.name()));
        let overdue = own.map(|copy| copy.at).filter(|at| {
            // A copy does not fall behind while this host is off.
            let age = now.0.saturating_sub(at.0).min(uptime.as_secs());
            let left = group.rules.age_max().checked_sub(age).filter(|_| !is_suspended);
            waits.extend(left.map(|left| Duration::from_secs(left.saturating_add(1))));
            known.is_some_and(|known| at <= known) || left.is_none() && !is_suspended
        });
        report.extend(overdue.max().map(|at| (group.name().to_owned(), at)));
    }
    (report, waits.into_iter().min())
}
