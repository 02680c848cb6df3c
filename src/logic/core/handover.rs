//! Finds the replicas whose volumes this host has handed over or is still receiving, and forgets old handovers.

use super::{Core, Effect};
use crate::host::Desired;
use crate::view::ClusterView;
use crate::volumes::handover::{
    Handover, awaits_takeover, handover, is_arriving, may_be_outdated, valid,
};
use crate::volumes::moves::ordering_revision;
use crate::volumes::standby::fallback;
use crate::volumes::uses::uses;
use crate::volumes::{may_mount, planned_data, planned_revision};
use muster_model::{Plan, SealedRevision};

/// Returns false if [`stale_reason`] would find nothing for any replica. Much cheaper than asking for each one.
pub(super) fn may_have_stale_data(view: &ClusterView<'_>) -> bool {
    // Only these apps share data, or get it by other means than the start of a container.
    let is_exposed = |plan: &&Plan| {
        planned_revision(view, &plan.app).is_some_and(SealedRevision::manages_data)
            || ordering_revision(view, plan).is_some()
    };
    view.plans.values().any(is_exposed) || may_be_outdated(view, view.me)
}

/// Returns why a replica would use a stale or incomplete copy of a volume.
pub(super) fn stale_reason(view: &ClusterView<'_>, item: &Desired<'_>) -> Option<&'static str> {
    let replica = &item.assignment.replica;
    let revision = view.state.revision(&replica.app, &item.assignment.revision)?;
    let own = revision.replica_data(&item.deployment, replica.index);
    let planned = planned_data(view, (revision, &item.deployment), &replica.service);
    planned.into_iter().chain(own).find_map(|data| {
        if is_arriving(view, &data.name) {
            return Some("waiting for its data to move");
        }
        if awaits_takeover(view, &data.name, view.me).is_some_and(|app| *app != replica.app) {
            return Some("waiting for another app to switch to the standby copy of its volume");
        }
        handover(view, &data.name, view.me).map(|found| match found {
            Handover::Done(_) => "its volume has moved to another host",
            Handover::Pending(_) => {
                "its volume may have moved; waiting for the host that was receiving it"
            }
        })
    })
}

impl Core {
    /// Returns true if an operation may be about to start a container on a volume. A handover does not stop it.
    pub fn is_starting_on(&self, volume: &str) -> bool {
        let view = self.view();
        let apps = uses(&view).remove(volume).unwrap_or_default().apps;
        self.machine.all_starting().filter(|(replica, _)| apps.contains(&replica.app)).any(
            |(replica, _)| {
                let plan = view.plans.get(&replica.app);
                let mut assigned = plan.into_iter().flat_map(|plan| plan.of_replica(replica));
                assigned.next().is_none_or(|assignment| may_mount(&view, assignment, volume))
            },
        )
    }

    /// Ends takeovers from this host whose volume is in use here again, for example after `down -v` and `up`.
    /// Otherwise, the next move would set the current data aside.
    pub(super) fn close_takeovers(&mut self, out: &mut Vec<Effect>) {
        let own = self.state.standbys_of(&self.me);
        let back = self.state.plans().flat_map(|plan| {
            let all = plan.takeovers.iter();
            all.filter(|(volume, takeover)| {
                takeover.supersedes(&self.me) && plan.pins.get(*volume) == Some(&self.me)
            })
        });
        let open = back.filter(|(volume, takeover)| {
            own.and_then(|own| own.done.get(*volume)).is_none_or(|done| *done < takeover.number)
        });
        let open: Vec<(String, u64)> =
            open.map(|(volume, takeover)| (volume.clone(), takeover.number)).collect();
        self.update_standbys(out, |report| report.done.extend(open));
    }

    /// Forgets handovers and fallbacks that no longer apply, and all of them if an older version has run since: older
    /// versions move volumes without updating handovers.
    pub(super) fn prune_handovers(&mut self, out: &mut Vec<Effect>) {
        let follows_older = std::mem::take(&mut self.follows_older_version);
        if self.state.standbys_of(&self.me).is_some_and(|own| !own.handed_over.is_empty()) {
            let mut valid = valid(&self.view());
            valid.retain(|_, _| !follows_older);
            self.update_standbys(out, |report| report.handed_over = valid);
        }
        if let Some(own) = self.state.standbys_of(&self.me).filter(|it| !it.fallbacks.is_empty()) {
            let valid = fallback::valid(&self.view(), own);
            self.update_standbys(out, |report| report.fallbacks = valid);
        }
    }
}
