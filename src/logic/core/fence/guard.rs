//! Finds the replicas that have to be fenced, because another host could take their data over.

use std::collections::BTreeSet;

use crate::core::shares::writer;
use crate::host::Desired;
use crate::host::operation::Observation;
use crate::view::ClusterView;
use crate::volumes::standby::{groups, takeover_host, written_groups};
use crate::volumes::{last_run, planned_data};
use muster_model::Intent;

/// What is known about a volume that a replica writes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Guard {
    /// Whether another host may take over by itself.
    pub(super) is_auto: bool,
    /// Whether the volume continues on another host.
    pub(super) is_elsewhere: bool,
    /// Whether the volume is on a file server, and has no copies.
    pub(super) is_shared: bool,
}

/// The verdict for a replica without a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::core) struct Fenced {
    /// What the replica waits for.
    pub(in crate::core) reason: &'static str,
    /// Seconds for its container to stop.
    pub(in crate::core) stop_secs: u32,
    /// Whether the replica has to stop even while two plans disagree about it.
    pub(in crate::core) overrides_plans: bool,
    /// Whether its container has to be killed, because a takeover is near.
    pub(in crate::core) is_overdue: bool,
}

/// Returns the data on this host for which apps that are down have standby rules.
pub(super) fn down_app_data(view: &ClusterView<'_>) -> BTreeSet<String> {
    let down = view.plans.values().filter(|plan| {
        plan.intent == Intent::Remove && plan.pins.values().any(|host| host == view.me)
    });
    let all = down.filter_map(|plan| last_run(view, &plan.app)).flat_map(groups);
    all.flat_map(|group| group.volumes.into_keys()).collect()
}

/// Returns true if a replica mounts local data with a matching name.
pub(super) fn mounts(
    view: &ClusterView<'_>,
    item: &Desired<'_>,
    matches: impl Fn(&String) -> bool,
) -> bool {
    let revision = view.state.revision(&item.assignment.replica.app, &item.assignment.revision);
    revision.is_some_and(|own| {
        planned_data(view, (own, &item.deployment), &item.assignment.replica.service)
            .iter()
            .any(|data| matches(&data.name))
    })
}

/// Returns what is known about the data that a replica writes to, if another host could take it over. `fenced` is the
/// data that may fail over by itself, and `dormant` is from [`down_app_data`].
pub(super) fn guard(
    view: &ClusterView<'_>,
    seen: &Observation,
    item: &Desired<'_>,
    (fenced, dormant): (&BTreeSet<String>, &BTreeSet<String>),
) -> Option<Guard> {
    if writer(view, seen, item).is_some_and(|writer| writer.is_movable) {
        return Some(Guard { is_auto: true, is_elsewhere: false, is_shared: true });
    }
    let app = &item.assignment.replica.app;
    let written = written_groups(view, item.assignment, &item.deployment);
    // Also fence replicas whose app has no standby rules for this data, or has just dropped its rules.
    let is_unlisted = |name: &String| {
        let own = view.state.revision(app, &item.assignment.revision).into_iter();
        fenced.contains(name) && !own.flat_map(groups).any(|group| group.volumes.contains_key(name))
    };
    let unlisted = (!fenced.is_empty() && mounts(view, item, is_unlisted)).then_some(Guard {
        is_auto: true,
        is_elsewhere: false,
        is_shared: false,
    });
    // An app that joins the data of a down app only gets its standby rules with a later revision.
    let is_dormant = !dormant.is_empty() && mounts(view, item, |name| dormant.contains(name));
    let joined = is_dormant.then(Guard::default);
    written.into_iter().fold(unlisted.or(joined), |known: Option<Guard>, group| {
        let mut places = group.volumes.keys().filter_map(|volume| takeover_host(view, app, volume));
        let is_elsewhere = places.any(|host| host != view.me);
        Some(Guard {
            is_auto: group.rules.auto
                || group.volumes.keys().any(|volume| fenced.contains(volume))
                || known.is_some_and(|known| known.is_auto),
            is_elsewhere: is_elsewhere || known.is_some_and(|known| known.is_elsewhere),
            is_shared: false,
        })
    })
}
