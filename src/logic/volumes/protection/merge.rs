//! Merges the sets that an app has on one host, so that its copies are from one moment. Otherwise, a database could fail
//! over with rows whose files are missing.
//!
//! A merge never costs data its protection: sets stay apart unless both are copied, fail over in the same way, and have
//! a standby host in common.

use std::collections::{BTreeMap, BTreeSet};

use super::sets::{DataSet, Draft};
use super::units::{Transfers, Unit};
use crate::placement::peers::are_peers;
use crate::placement::schedule::reject_static;
use crate::view::ClusterView;
use crate::volumes::standby::{Group, groups};
use crate::volumes::{has_container, last_run, may_mount};
use muster_model::{AppName, DataCopies, Filter, HostId, Liveness, Phase, StandbyCopy};

type Hosts<'a> = BTreeSet<&'a HostId>;

/// Decides which sets to merge.
pub(super) struct Merger<'a> {
    view: &'a ClusterView<'a>,
    transfers: &'a Transfers,
    /// What hosts have found at the paths of a submitted revision.
    found: Option<&'a BTreeMap<HostId, DataCopies>>,
    /// The data that each app has had copied together so far.
    previous: BTreeMap<AppName, Vec<Group>>,
    /// An older coordinator would split the sets again, and look for their copies under other names.
    is_enabled: bool,
}

impl<'a> Merger<'a> {
    pub(super) fn new(
        view: &'a ClusterView<'a>,
        transfers: &'a Transfers,
        found: Option<&'a BTreeMap<HostId, DataCopies>>,
        drafts: &[Draft<'_>],
    ) -> Self {
        let copied = drafts.iter().filter(|draft| is_copied(&draft.set));
        let apps: BTreeSet<&AppName> = copied.flat_map(|draft| draft.set.apps()).collect();
        let previous =
            apps.into_iter().filter_map(|app| Some((app.clone(), groups(last_run(view, app)?))));
        let is_enabled = view.hosts.values().all(|host| host.facts.merges_data);
        Self { view, transfers, found, previous: previous.collect(), is_enabled }
    }

    /// Returns true if two sets become one.
    pub(super) fn merges(&self, one: &Draft<'_>, other: &Draft<'_>) -> bool {
        let sets = [&one.set, &other.set];
        let [auto, other_auto] = sets.map(|set| set.rules.map(|rules| rules.auto));
        if !sets.into_iter().all(is_copied) || auto != other_auto {
            return false;
        }
        let apps = &one.set.apps() & &other.set.apps();
        if apps.is_empty() || have_peers(one, other) {
            return false;
        }
        let has_both =
            |has: &dyn Fn(&String) -> bool| sets.iter().all(|set| set.data.keys().any(has));
        let mut previous = apps.iter().filter_map(|app| self.previous.get(*app)).flatten();
        let was_merged = previous.any(|group| has_both(&|name| group.volumes.contains_key(name)));
        let hosts: Hosts<'_> = sets.iter().filter_map(|set| set.host.as_ref()).collect();
        if hosts.iter().any(|host| !hosts.is_subset(&self.transfers.peers(host))) {
            return false;
        }
        // A takeover needs a copy of exactly its set.
        if hosts.iter().any(|host| self.has_failed(host)) {
            let has_own_copy =
                |set: &&DataSet| self.copies().any(|copy| copy.volumes.iter().eq(set.data.keys()));
            return was_merged
                && (self.copies().any(|copy| has_both(&|name| copy.volumes.contains(name)))
                    || !sets.iter().any(has_own_copy));
        }
        if hosts.iter().any(|host| self.transfers.peers(host).len() > 1) {
            return was_merged;
        }
        let is_new = apps.iter().all(|app| !self.previous.contains_key(*app));
        let is_ready = |draft| if is_new { starts_anywhere(draft) } else { self.exists(draft) };
        self.is_enabled
            && (was_merged || is_ready(one) && is_ready(other))
            && self.have_common_hosts([one, other])
    }

    /// Returns the member that the copy of a set has been named after. After a merge, the largest copy is reused.
    pub(super) fn anchor(&self, set: &DataSet) -> Option<String> {
        let size = |group: &&Group| {
            let (name, reports) = (group.copy_name(), self.view.state.standbys());
            reports.filter_map(|(_, report)| Some(report.copies.get(&name)?.size)).max()
        };
        let previous = self.previous.get(&set.leader).filter(|_| self.is_enabled)?.iter();
        let largest =
            previous.filter(|group| set.data.contains_key(&group.anchor)).max_by_key(size)?;
        Some(largest.anchor.clone())
    }

    fn copies(&self) -> impl Iterator<Item = &StandbyCopy> {
        let all = self.view.state.standbys().flat_map(|(_, report)| report.copies_and_fallbacks());
        all.map(|(_, copy)| copy)
    }

    fn has_failed(&self, host: &HostId) -> bool {
        self.view.hosts.get(host).is_none_or(|host| {
            host.liveness != Liveness::Alive || !host.facts.missing_data.is_empty()
        })
    }

    /// Returns true if all data of a set has been created. Otherwise, the merged copy would fail.
    fn exists(&self, Draft { set, units }: &Draft<'_>) -> bool {
        let (view, Some(host)) = (self.view, &set.host) else { return false };
        // Hosts do not report the volumes that Docker Compose or a user has created.
        let is_mounted = |name: &String, unit: &Unit<'_>| {
            let plan = view.plans.get(&unit.revision.app).filter(|_| unit.data.contains_key(name));
            plan.into_iter().flat_map(|plan| plan.of_service(unit.name)).any(|one| {
                view.status(one).is_some_and(|status| status.phase == Phase::Running)
                    && may_mount(view, one, name)
            })
        };
        set.data.keys().all(|name| {
            view.has_volume(host, name) || units.iter().any(|unit| is_mounted(name, unit))
        })
    }

    /// Returns true if one host can run both sets, and another one can keep their copy, unless none could before.
    fn have_common_hosts(&self, drafts: [&Draft<'_>; 2]) -> bool {
        let [one, other] = drafts.map(|draft| self.eligible_hosts(draft));
        let common = &one & &other;
        (common.len() > 1 || one == other)
            && common.iter().any(|host| drafts.iter().all(|draft| self.may_be_on(draft, host)))
    }

    /// Returns the hosts that can run the services of a set, and take its paths.
    fn eligible_hosts(&self, Draft { set, units }: &Draft<'_>) -> Hosts<'a> {
        let hosts = self.view.hosts.iter().filter(|(id, host)| {
            // After a disk has failed, splitting the set would drop the only copy of its path.
            let is_blocked = |name: &String| {
                host.facts.blocked_paths.contains_key(name)
                    && !self.copies().any(|copy| copy.volumes.contains(name))
            };
            let fits = |unit: &&Unit<'_>| {
                unit.is_down
                    || matches!(
                        reject_static(&unit.deployment(), id, host),
                        None | Some(Filter::Engine)
                    )
            };
            !set.data.keys().any(is_blocked) && units.iter().all(fits)
        });
        hosts.map(|(id, _)| *id).collect()
    }

    /// Returns true if a set is on a host, or is unplaced and that host has all of its existing mounts.
    fn may_be_on(&self, Draft { set, units }: &Draft<'_>, host: &HostId) -> bool {
        if let Some(own) = &set.host {
            return own == host;
        }
        let Some(found) = self.found else { return true };
        let mut mounted =
            units.iter().flat_map(|unit| unit.revision.mounted_data(&unit.deployment()));
        mounted.all(|data| {
            let name = data.path.unwrap_or(data.name);
            let has_files = |all: &DataCopies| all.get(&name).is_some_and(|copy| !copy.empty);
            let exists = |all: &DataCopies| all.contains_key(&name);
            let matches: &dyn Fn(&DataCopies) -> bool =
                if found.values().any(has_files) { &has_files } else { &exists };
            !found.values().any(matches) || found.get(host).is_some_and(matches)
        })
    }
}

fn is_copied(set: &DataSet) -> bool {
    set.rules.is_some() && set.blocker.is_none() && !set.data.is_empty()
}

/// Members of a clustered database have to be free to move apart.
fn have_peers(one: &Draft<'_>, other: &Draft<'_>) -> bool {
    one.units.iter().any(|ours| {
        let mut theirs = other.units.iter().filter(|it| it.revision.app == ours.revision.app);
        theirs.any(|theirs| are_peers(ours.revision, ours.name, theirs.name))
    })
}

/// Returns true if a set of a new app will be created at once, and fits on a host whatever else runs there. Other sets
/// are only merged once the planner has put them on the same host.
fn starts_anywhere(Draft { set, units }: &Draft<'_>) -> bool {
    let is_created = |name: &String| {
        units.iter().any(|unit| {
            unit.data.contains_key(name)
                && unit.revision.deployments.contains_key(unit.name)
                && has_container(unit.revision, &unit.services)
        })
    };
    let reserves = |unit: &&Unit<'_>| {
        let deployment = unit.deployment();
        let resources = &deployment.container.resources;
        resources.cpu_reserved_millis > 0
            || resources.memory_reserved > 0
            || !deployment.placement.resources.is_empty()
            || !deployment.container.device_requests.is_empty()
    };
    set.data.keys().all(is_created) && !units.iter().any(reserves)
}
