//! Lets a standby copy take over data that stays missing on this host.
//!
//! The host is alive, so no timeout on other hosts can tell that it has stopped writing. So the host stops all services
//! of the group at once, since the copy would lack their writes, and reports the volumes as given up after a grace period.
//! If the data returns before the host has voted for a takeover, it withdraws the report and resumes.

use std::collections::{BTreeMap, BTreeSet};

use crate::host::{Desired, HostMachine};
use crate::view::ClusterView;
use crate::volumes::missing::{lacks, local_needs, uses};
use crate::volumes::standby::{Group, automatic_successor, local_groups, votes};
use crate::volumes::witness::FAST_TAKEOVER_DELAY;
use muster_model::{ContainerState, Moment, ReplicaId};

/// Timers for missing data.
#[derive(Debug, Clone, Default)]
pub(super) struct MissingData {
    /// When each failover candidate went missing, by group name.
    since: BTreeMap<String, Moment>,
}

impl MissingData {
    /// Returns the groups whose services have to stop, and the volumes to report as given up.
    pub(super) fn update(
        &mut self,
        now: Moment,
        view: &ClusterView<'_>,
        machine: &HostMachine,
        desired: &[Desired<'_>],
    ) -> (Vec<Group>, BTreeSet<String>) {
        let leaving = self.leaving_groups(now, view);
        let active = || {
            let seen = machine.seen();
            let running = seen.containers.iter().chain(&seen.steps).filter(|container| {
                !matches!(container.state, ContainerState::Created | ContainerState::Exited { .. })
            });
            let starting = machine.all_starting().map(|(replica, _)| replica);
            running.map(|container| &container.replica).chain(starting)
        };
        let may_write = |replica: &ReplicaId, volume: &String| {
            match desired.iter().find(|item| item.assignment.replica == *replica) {
                Some(item) => uses(view, item.assignment, volume),
                // The replica is being removed.
                None => view.plans.get(&replica.app).is_none_or(|it| it.pins.contains_key(volume)),
            }
        };
        let is_idle = |group: &&Group| {
            !group.volumes.keys().any(|volume| active().any(|one| may_write(one, volume)))
        };
        let is_due = |group: &&Group| now.since(self.since[group.name()]) >= FAST_TAKEOVER_DELAY;
        let given_up =
            leaving.iter().filter(is_due).filter(is_idle).flat_map(|group| group.volumes.keys());
        let given_up = given_up.cloned().collect();
        (leaving, given_up)
    }

    /// Returns when a timer expires.
    pub(super) fn next_deadline(&self, now: Moment) -> Option<Moment> {
        let due = self.since.values().map(|since| *since + FAST_TAKEOVER_DELAY);
        due.filter(|at| *at > now).min()
    }

    /// Returns the groups that will fail over unless their data returns in time.
    fn leaving_groups(&mut self, now: Moment, view: &ClusterView<'_>) -> Vec<Group> {
        let own = view.hosts.get(view.me).filter(|own| !own.facts.missing_data.is_empty());
        let Some(own) = own else {
            self.since.clear();
            return Vec::new();
        };
        // A user who has stopped the services may be working on the disk.
        let mut awaited = local_needs(view);
        awaited.retain(|name, need| need.is_active && own.facts.missing_data.contains_key(name));
        let groups = local_groups(view).filter(|(_, group)| {
            group.rules.auto
                && votes::all_can_vote(view)
                && lacks(view, view.me, group)
                && awaited.keys().any(|name| group.contains(name))
        });
        let (before, mut leaving) = (std::mem::take(&mut self.since), Vec::new());
        for (revision, group) in groups {
            let since = before.get(group.name()).copied().unwrap_or(now);
            self.since.insert(group.name().to_owned(), since);
            let source = (view.me, group.last_takeover(view));
            if automatic_successor(view, (revision, &group), source).is_some() {
                leaving.push(group);
            }
        }
        leaving
    }
}
