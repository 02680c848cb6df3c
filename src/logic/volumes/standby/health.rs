//! Finds volumes whose standby copies are too old or missing, or cannot take over.

use std::cmp::Reverse;

use super::{Group, groups, keepers};
use crate::view::ClusterView;
use crate::volumes::missing::lacks;
use crate::volumes::snapshots::is_on_trial;
use muster_model::{HostId, Intent, Liveness, Plan, SealedRevision, WallSeconds};

/// Volumes with fewer up-to-date standby copies than they should have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overdue {
    /// The first of the volumes that are copied together.
    pub volume: String,
    /// Names of the hosts that should have an up-to-date copy but do not. Empty if no host can keep a copy.
    pub hosts: Vec<String>,
    /// Age of the newest copy on these hosts in seconds, if they have any.
    pub age: Option<u64>,
    /// Why updates of the copies fail, if one of their hosts reports a reason.
    pub cause: Option<String>,
}

/// Returns the volumes of running apps whose copies are overdue.
pub fn overdue(view: &ClusterView<'_>, now: WallSeconds) -> Vec<Overdue> {
    all_groups(view).filter_map(|(app, group)| check_group(view, app, &group, now)).collect()
}

/// Volumes that ask for more standby copies than there are hosts to keep them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("volume `{volume}` should have {n_wanted} standby copies, but can only have {n_possible}")]
pub struct TooFewHosts {
    /// The first of the volumes that are copied together.
    pub volume: String,
    /// The number of copies in the rules.
    pub n_wanted: u32,
    /// The number of hosts that can keep one.
    pub n_possible: usize,
    /// What a user can do.
    pub remedy: String,
}

impl TooFewHosts {
    /// Checks one group. `owner` is `None` before its first deployment. No eligible host at all counts as [`Overdue`].
    pub fn of(
        view: &ClusterView<'_>,
        group: &Group,
        owner: Option<&HostId>,
        n_possible: usize,
    ) -> Option<Self> {
        let (volume, n_wanted) = (group.name().to_owned(), group.rules.copies);
        u32::try_from(n_possible).ok().filter(|n| (1..n_wanted).contains(n))?;
        let mut others = view.hosts.iter().filter(|(id, _)| Some(**id) != owner);
        let blocked = others.find_map(|(_, host)| {
            let mut paths = host.facts.blocked_paths.iter();
            let (path, reason) = paths.find(|(path, _)| group.volumes.contains_key(*path))?;
            Some(format!("`{path}` {reason} on host `{}`; free that path", host.facts.name))
        });
        let remedy = blocked.unwrap_or_else(|| "add a host that can run its services".to_owned());
        Some(Self { volume, n_wanted, n_possible, remedy: remedy + ", or ask for fewer copies" })
    }
}

/// Returns the volumes of running apps that cannot get all their copies.
pub fn with_too_few_hosts(view: &ClusterView<'_>, now: WallSeconds) -> Vec<TooFewHosts> {
    let check = |((revision, plan), group): ((&SealedRevision, &Plan), Group)| {
        let owner = group.host(&plan.pins)?;
        let n_keepers = keepers(view, (revision, &group), owner, now).len();
        TooFewHosts::of(view, &group, Some(owner), n_keepers)
    };
    all_groups(view).filter_map(check).collect()
}

/// Returns the volumes with `failover: auto` that no host could take over.
pub fn without_failover(view: &ClusterView<'_>) -> Vec<String> {
    let stuck = all_groups(view).filter(|((revision, plan), group)| {
        let from = group.host(&plan.pins).filter(|_| group.rules.auto);
        from.is_some_and(|from| !group.can_fail_over(view, revision, from))
    });
    stuck.map(|(_, group)| group.name().to_owned()).collect()
}

/// Returns the running apps that have data on a host.
pub fn running_apps<'v>(
    view: &'v ClusterView<'_>,
) -> impl Iterator<Item = (&'v SealedRevision, &'v Plan)> {
    let plans = view.plans.values().filter(|plan| !plan.pins.is_empty());
    let apps = plans.filter_map(|plan| Some((view.state.winner(&plan.app)?, *plan)));
    apps.filter(|(revision, _)| revision.intent == Intent::Run)
}

/// Returns the groups of volumes of all running apps.
fn all_groups<'v>(
    view: &'v ClusterView<'_>,
) -> impl Iterator<Item = ((&'v SealedRevision, &'v Plan), Group)> {
    running_apps(view).flat_map(|app| {
        groups(app.0)
            .into_iter()
            .filter(|group| group.leader.is_none())
            .map(move |group| (app, group))
    })
}

fn check_group(
    view: &ClusterView<'_>,
    (revision, plan): (&SealedRevision, &Plan),
    group: &Group,
    now: WallSeconds,
) -> Option<Overdue> {
    let from = group.host(&plan.pins).filter(|_| !is_on_trial(view, group.volumes.keys()))?;
    // A dead host and missing data have alerts of their own, and Docker only creates a volume for its first container.
    let source = view.hosts.get(from).filter(|source| source.liveness != Liveness::Dead);
    let source = source.filter(|_| !lacks(view, from, group))?;
    group.volumes.keys().find(|volume| {
        source.facts.has_volume(volume) || source.facts.blocked_paths.contains_key(*volume)
    })?;
    let age = |host| group.copy_on(view, host).map(|copy| now.0.saturating_sub(copy.at.0));
    let is_fresh = |host| age(host).is_some_and(|age| age <= group.rules.age_max());
    let mut hosts = keepers(view, (revision, group), from, now);
    // A host that no longer keeps the copy still has it until its successor does.
    let n_fresh = view.hosts.keys().filter(|host| **host != from && is_fresh(**host)).count();
    if n_fresh >= hosts.len().max(1)
        || now.0.saturating_sub(wanted_since(view, plan, group).0) <= group.rules.tolerance()
    {
        return None;
    }
    hosts.retain(|host| !is_fresh(*host));
    Some(Overdue {
        volume: group.name().to_owned(),
        age: hosts.iter().filter_map(|host| age(*host)).min(),
        cause: hosts.iter().find_map(|host| group.stall_on(view, host)).cloned(),
        hosts: hosts.into_iter().map(|host| view.host_name(host)).collect(),
    })
}

/// Returns since when the copies have been wanted without interruption. A takeover uses one up.
fn wanted_since(view: &ClusterView<'_>, plan: &Plan, group: &Group) -> WallSeconds {
    let mut history: Vec<_> =
        view.state.revisions(&group.app).map(|(_, revision)| revision).collect();
    history.sort_by_key(|revision| Reverse(revision.sequence()));
    let same = history
        .into_iter()
        .take_while(|revision| revision.intent == Intent::Run && groups(revision).contains(group));
    let takeovers = group.volumes.keys().filter_map(|volume| plan.takeovers.get(volume));
    let first = same.last().map(|revision| revision.origin.at);
    takeovers.map(|takeover| takeover.at).chain(first).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Cluster, deployment, host, revision, volume};
    use muster_model::{HostStandbys, Revision, StandbyCopy, StandbyRules};

    /// Returns a revision from this time whose volume is copied every five minutes.
    fn shop(sequence: u64, at: u64) -> Revision {
        let mut db = deployment("db", 1);
        db.container.mounts = vec![volume("data")];
        let mut shop = revision(sequence, &[("db", db)]);
        shop.volumes.get_mut("data").unwrap().standby = Some(StandbyRules::default());
        shop.origin.at = WallSeconds(at);
        shop
    }

    /// Returns a cluster whose last host has the volume.
    fn cluster(n_hosts: usize) -> Cluster {
        let mut cluster = Cluster::new(n_hosts);
        cluster.change(n_hosts, |facts| facts.volumes = ["shop_data".to_owned()].into());
        cluster.submit(shop(1, 1_000));
        assert_eq!(cluster.settle().pins["shop_data"], host(n_hosts));
        cluster
    }

    /// Returns the hosts and the age of each overdue copy.
    fn overdue_copies(cluster: &Cluster, now: u64) -> Vec<(String, Option<u64>)> {
        let all = cluster.look(|view| overdue(view, WallSeconds(now)));
        all.into_iter().map(|overdue| (overdue.hosts.join(" "), overdue.age)).collect()
    }

    #[test]
    fn first_copy_becomes_overdue_despite_app_updates() {
        let mut cluster = cluster(2);
        assert_eq!(overdue_copies(&cluster, 1_600), []);
        assert_eq!(overdue_copies(&cluster, 1_601), [("name1".to_owned(), None)]);
        cluster.submit(shop(2, 1_590));
        assert_eq!(overdue_copies(&cluster, 1_601), [("name1".to_owned(), None)]);
        cluster.change(2, |facts| facts.volumes.clear());
        assert_eq!(overdue_copies(&cluster, 1_601), [], "there is nothing to copy");
    }

    #[test]
    fn stale_copy_is_overdue_while_its_source_is_alive() {
        let mut cluster = cluster(2);
        let copy: StandbyCopy = serde_json::from_value(
            serde_json::json!({"volumes": ["shop_data"], "from": host(2), "at": 2_000}),
        )
        .unwrap();
        let copies = [("shop_data".to_owned(), copy)].into();
        cluster.report_standbys(1, &HostStandbys { copies, ..HostStandbys::default() });
        assert_eq!(overdue_copies(&cluster, 2_900), []);
        assert_eq!(overdue_copies(&cluster, 2_901), [("name1".to_owned(), Some(901))]);
        cluster.kill(2);
        assert_eq!(overdue_copies(&cluster, 2_901), []);
    }

    #[test]
    fn copy_without_an_eligible_host_is_overdue() {
        assert_eq!(overdue_copies(&cluster(1), 1_601), [(String::new(), None)]);
    }

    #[test]
    fn second_copy_needs_a_third_host() {
        for (n_hosts, expected) in [(1, None), (2, Some(1)), (3, None)] {
            let (mut cluster, mut twice) = (cluster(n_hosts), shop(2, 1_000));
            twice.volumes.get_mut("data").unwrap().standby.as_mut().unwrap().copies = 2;
            cluster.submit(twice);
            let found = cluster.look(|view| with_too_few_hosts(view, WallSeconds(1_000))).pop();
            assert_eq!(found.map(|it| it.n_possible), expected, "{n_hosts} hosts");
        }
    }

    #[test]
    fn remedy_names_a_blocked_path_unless_it_is_the_original() {
        let (mut cluster, mut twice) = (cluster(3), shop(2, 1_000));
        twice.volumes.get_mut("data").unwrap().standby.as_mut().unwrap().copies = 2;
        cluster.submit(twice);
        let blocked = [("shop_data".to_owned(), "already exists".to_owned())];
        cluster.change(1, |facts| facts.blocked_paths = blocked.clone().into());
        let found =
            cluster.look(|view| with_too_few_hosts(view, WallSeconds(1_000))).pop().unwrap();
        assert!(
            found.remedy.starts_with("`shop_data` already exists on host `name1`"),
            "{found:?}"
        );
        cluster.change(1, |facts| facts.blocked_paths.clear());
        cluster.change(3, |facts| facts.blocked_paths = blocked.into());
        cluster.drain(2);
        let found =
            cluster.look(|view| with_too_few_hosts(view, WallSeconds(1_000))).pop().unwrap();
        assert!(found.remedy.starts_with("add a host"), "{found:?}");
    }

    #[test]
    fn auto_failover_needs_three_hosts_and_an_undrained_target() {
        for (n_hosts, n_drained, is_stuck) in [(3, 1, false), (3, 2, true), (2, 0, true)] {
            let mut cluster = cluster(n_hosts);
            assert!(cluster.look(without_failover).is_empty(), "failover is manual");
            let mut auto = shop(2, 1_000);
            auto.volumes.get_mut("data").unwrap().standby.as_mut().unwrap().auto = true;
            cluster.submit(auto);
            for index in 1..=n_drained {
                cluster.drain(index);
            }
            assert_eq!(cluster.look(without_failover) == ["shop_data"], is_stuck);
        }
    }
}
