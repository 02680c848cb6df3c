//! What standby copies mean for replicas: which one a waiting replica could use, and how old the data was from which
//! another one continued. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::format_age;
use crate::sync::outcomes::Outcomes;
use muster_api::{ReplicaView, StrandedSet};
use muster_logic::alerts::failover_subject;
use muster_logic::view::ClusterView;
use muster_logic::volumes::aside::{Reason, SetAsideVolume};
use muster_logic::volumes::handover::{awaits_takeover, pending_takeovers};
use muster_logic::volumes::last_run;
use muster_logic::volumes::shares::{
    fails_over, is_only_agent_down, is_only_cut_off, time_until_fenced,
};
use muster_logic::volumes::snapshots::sources::mounts;
use muster_logic::volumes::standby::damage::PendingSet;
use muster_logic::volumes::standby::leaders::{self, AppGroup};
use muster_logic::volumes::standby::sync::in_sync;
use muster_logic::volumes::standby::sync_gaps::database_ahead_of;
use muster_logic::volumes::standby::{
    Group, automatic_successor, drained_keeper, groups, manual_successor, votes,
};
use muster_logic::volumes::witness::report_of;
use muster_model::{
    AppName, HostId, Liveness, Plan, SealedRevision, ServiceName, StandbyCopy, Takeover, Waiting,
    WallSeconds, database_name, is_within,
};

/// Seconds for which a takeover is mentioned.
const RECENT_SECONDS: u64 = 24 * 3600;

/// Seconds for which a takeover raises an alert.
const ALERT_SECONDS: u64 = 3600;

/// Seconds after which an incomplete takeover raises an alert, unless its copy is known to be damaged.
const STALL_THRESHOLD_SECONDS: u64 = 60;

/// Returns the quoted name of the source of a takeover, or "a removed host".
pub fn former_host(view: &ClusterView<'_>, takeover: &Takeover) -> String {
    match view.state.is_removed(&takeover.from) {
        true => "a removed host".to_owned(),
        false => format!("`{}`", view.host_name(&takeover.from)),
    }
}

/// Returns the data sets of down apps on a failed host or disk.
pub fn stranded(view: &ClusterView<'_>) -> Vec<StrandedSet> {
    let describe = |one: AppGroup<'_>| {
        let from = one.source(view).filter(|from| one.group.has_failed_on(view, from))?;
        let apps = apps_using(view, &one.group).cloned().collect();
        let volumes = Vec::from_iter(one.group.volumes.into_keys());
        Some(StrandedSet { apps, volumes, host: view.host_name(&from) })
    };
    leaders::down_app_groups(view).into_iter().filter_map(describe).collect()
}

/// Returns the apps that mount some data of a group, including those that are down.
pub fn apps_using<'a>(view: &ClusterView<'a>, group: &Group) -> impl Iterator<Item = &'a AppName> {
    view.state.apps().filter(|app| {
        last_run(view, app).is_some_and(|last| group.volumes.keys().any(|name| mounts(last, name)))
    })
}

/// Returns the data whose takeover is planned, but not complete.
pub fn failing_over(view: &ClusterView<'_>) -> BTreeSet<String> {
    let pending = pending_takeovers(view).filter(|(_, it)| !view.state.is_removed(&it.host));
    pending.map(|(name, _)| name.clone()).collect()
}

/// Returns the subject and message of an alert for each app whose takeover does not complete.
pub fn stalled_failovers(view: &ClusterView<'_>, wall: WallSeconds) -> Vec<(String, String)> {
    let describe = |Plan { app, takeovers, .. }: &Plan| {
        let (_, takeover) = takeovers.iter().find(|(volume, takeover)| {
            let mut copies = view
                .state
                .standbys_of(&takeover.host)
                .into_iter()
                .flat_map(|it| it.copies.values());
            (wall.0.saturating_sub(takeover.at.0) > STALL_THRESHOLD_SECONDS
                || copies.any(|copy| copy.is_damaged() && copy.volumes.contains(*volume)))
                && awaits_takeover(view, volume, &takeover.host).is_some()
        })?;
        let (from, to) = (former_host(view, takeover), view.host_name(&takeover.host));
        let message = format!(
            "app `{app}` has not completed its failover from {from} to `{to}`; \
             `muster ps -p {app}` says why"
        );
        Some((format!("{app}.stalled"), message))
    };
    view.plans.values().copied().filter_map(describe).collect()
}

/// Describes the volumes that have yet to fail over to this host, although their old host is back with the originals. No
/// host has them under their own names.
pub fn awaiting_recovery(view: &ClusterView<'_>) -> BTreeMap<String, String> {
    let describe = |volume: &String| {
        let set = PendingSet::of(view, volume).filter(|set| set.to == *view.me)?;
        let (original, from) = (set.originals.get(volume)?, view.host_name(&set.from));
        let text = format!("has not failed over yet; `{from}` has the original as `{original}`");
        Some((volume.clone(), text))
    };
    view.plans.values().flat_map(|plan| plan.takeovers.keys()).filter_map(describe).collect()
}

/// Returns the subject and message of an alert for the recent takeovers of each app: what was lost, and where that is.
pub fn failovers(view: &ClusterView<'_>, wall: WallSeconds) -> Vec<(String, String)> {
    let describe = |plan: &&Plan| {
        let all = plan.takeovers.iter().filter(|(_, takeover)| {
            !takeover.moved && wall.0.saturating_sub(takeover.at.0) < ALERT_SECONDS
        });
        let lost = |takeover: &Takeover| takeover.at.0.saturating_sub(takeover.copied.0);
        let (_, takeover) = all.clone().max_by_key(|(_, it)| (it.at, lost(it)))?;
        let (app, outcomes) = (plan.app.clone(), Outcomes::of(view, &plan.app, all.clone()));
        if outcomes.is_pending() {
            return None;
        }
        let loss = match outcomes.describe(all.clone().map(|(_, it)| lost(it)).max()?) {
            Some(losses) => format!(": {losses}"),
            None => format!(", losing the last {} at most", format_age(lost(takeover))),
        };
        let (mut from, mut to, mut old) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for (volume, takeover) in all {
            from.insert(former_host(view, takeover));
            to.insert(view.host_name(&takeover.host));
            let (original, at) = (volume.clone(), takeover.at);
            old.insert(SetAsideVolume { original, reason: Reason::Superseded, at }.name());
        }
        let keeps = if from.len() == 1 { "keeps" } else { "keep" };
        let [to, old] = [to, old].map(|names| Vec::from_iter(names).join("`, `"));
        let from = Vec::from_iter(from).join(", ");
        let mut message = format!("app `{app}` failed over from {from} to `{to}`{loss}");
        if !outcomes.is_recovered && !view.state.is_removed(&takeover.from) {
            message += &format!("; once the old data is back, {from} {keeps} it as `{old}`");
        }
        Some((failover_subject(&app, takeover.at), message))
    };
    view.plans.values().filter_map(describe).collect()
}

pub(super) fn annotate_standbys(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    plan: Option<&Plan>,
    wall: WallSeconds,
    replicas: &mut [ReplicaView],
) {
    let Some(plan) = plan.filter(|plan| !plan.pins.is_empty()) else { return };
    let contested = votes::contested(view);
    for group in groups(revision) {
        let from = group.host(&plan.pins);
        let is_recent = |takeover: &&Takeover| {
            let is_current = !takeover.moved && from == Some(&takeover.host);
            is_current && wall.0.saturating_sub(takeover.at.0) < RECENT_SECONDS
        };
        // Another app that uses the data may have planned the takeover.
        let last_takeover = |name: &String| {
            let all = view.plans.values().filter_map(|it| it.takeovers.get_key_value(name));
            all.chain(plan.takeovers.get_key_value(name)).max_by_key(|(_, it)| it.number)
        };
        let takeovers = group.volumes.keys().filter_map(last_takeover);
        let takeovers = BTreeMap::from_iter(takeovers.filter(|(_, takeover)| is_recent(takeover)));
        let number = group.last_takeover(view);
        let source = group.source(view, &plan.pins);
        let (is_interrupted, from) = (source.as_ref() != from, source.as_ref());
        let copy =
            from.and_then(|from| manual_successor(view, (revision, &group), (from, number), None));
        let matching =
            replicas.iter_mut().filter(|replica| group.services.contains(&replica.replica.service));
        for replica in matching {
            let waits = plan.waiting.get(&replica.replica.to_string());
            let name = group.name();
            let database = database_name(&revision.app, &replica.replica.service);
            // Nothing fails over from a removed host, and the replica's reason has the remedy for that.
            let is_waiting = (is_interrupted
                || matches!(waits, Some(Waiting::DataOnDeadHost { .. })))
                && from.is_none_or(|from| !view.state.is_removed(from));
            let claimant = group.volumes.keys().find_map(|volume| contested.get(volume));
            if let Some(host) = claimant.filter(|host| view.liveness(host) == Liveness::Dead)
                && let Some(reason) = &mut replica.reason
            {
                let host = view.host_name(host);
                reason.push_str(&format!(
                    "; bring `{host}` back to complete its failover, or cancel that with \
                     `muster host forget --force {host}`"
                ));
            } else if let Some(host) =
                claimant.filter(|host| view.state.stepped_aside().contains(host))
                && let Some(reason) = &mut replica.reason
            {
                let host = view.host_name(host);
                reason.push_str(&format!(
                    "; `{host}` cannot store the result of its failover, so repair or clear the disk with its state"
                ));
            } else if let Some((host, copy)) = copy.filter(|_| is_waiting) {
                let age = format_age(wall.0.saturating_sub(copy.at.0));
                let countdown = from
                    .filter(|from| fails_over(view, &group, from))
                    .filter(|from| {
                        automatic_successor(view, (revision, &group), (from, number)).is_some()
                    })
                    .and_then(|from| time_until_fenced(view, from));
                // Only an automatic failover is sure to keep every commit.
                let has_log =
                    copy.number == number && in_sync(view, host, copy).contains(&database);
                let state = match has_log {
                    _ if copy.is_damaged() => format!("{age} old and damaged"),
                    true if countdown.is_some() => "in sync".to_owned(),
                    true => format!("{age} old and has a log of later commits"),
                    false => format!("{age} old"),
                };
                let gap = database_ahead_of(view, (revision, &group), copy)
                    .map(|name| {
                        let from = view.host_name(&copy.from);
                        format!(
                            " and may lack the last commits of `{name}`; to keep them, bring \
                             `{from}` back instead"
                        )
                    })
                    .unwrap_or_default();
                let copy = format!("the copy on `{}`, which is {state}", view.host_name(host));
                let advice = match countdown {
                    _ if from.is_some_and(|from| is_only_agent_down(view, from)) => {
                        "; the host is up and may still run it, so restart its agent".to_owned()
                    }
                    _ if from.is_some_and(|from| is_only_cut_off(view, from)) => {
                        "; the host still reaches the witness, so repair the network".to_owned()
                    }
                    Some(Duration::ZERO) if let Some(full) = host_with_full_disk(view) => format!(
                        "; `{full}` cannot vote for a failover, so free space on its disk, or run \
                         `muster volume failover {name}` to use {copy}"
                    ),
                    Some(left) => format!("; failing over in {} s to {copy}", left.as_secs()),
                    None if report_of(view.state, view.me)
                        .is_some_and(|own| own.problem.is_some()) =>
                    {
                        "; a failover needs the witness, so check `muster doctor`".to_owned()
                    }
                    None if is_in_minority(view) => format!(
                        "; this host may be the one that is cut off, so switch the other one off \
                         before `muster volume failover {name}` fails over to {copy}{gap}"
                    ),
                    None => format!("; `muster volume failover {name}` fails over to {copy}{gap}"),
                };
                replica.reason.get_or_insert_default().push_str(&advice);
            } else if let Some(from) =
                from.filter(|it| is_waiting && view.liveness(it) == Liveness::Dead)
            {
                let advice = advice_without_successor(view, &group, from);
                replica.reason.get_or_insert_default().push_str(&advice);
            } else if let Some(takeover) =
                takeover_of(revision, &group, &replica.replica.service, &takeovers)
            {
                let age = takeover.at.0.saturating_sub(takeover.copied.0);
                let all = takeovers.iter().map(|(volume, takeover)| (*volume, *takeover));
                let loss = Outcomes::of(view, &revision.app, all).describe_one(&database, age);
                let from = former_host(view, takeover);
                // The reason why the replica is not running is more important.
                replica.reason.get_or_insert_with(|| {
                    // Commands that follow a replica print each change of this text.
                    let when = match wall.0.saturating_sub(takeover.at.0) {
                        0..120 => "just now".to_owned(),
                        seconds => format!("{} ago", format_age(seconds)),
                    };
                    format!("failed over from {from}{loss} ({when})")
                });
            }
        }
    }
}

/// Says how to use a standby copy that is on a drained host, if there is one.
pub fn activation_hint(view: &ClusterView<'_>, group: &Group, from: &HostId) -> Option<String> {
    let host = view.host_name(drained_keeper(view, group, from)?);
    Some(format!(
        "to let the standby copy on `{host}` take over, run `muster host activate {host}` first"
    ))
}

/// Says how to continue if no live host can take a group over from a dead one.
fn advice_without_successor(view: &ClusterView<'_>, group: &Group, from: &HostId) -> String {
    if let Some(hint) = activation_hint(view, group, from) {
        return format!("; {hint}");
    }
    let is_usable =
        |copy: &StandbyCopy| copy.from == *from && copy.number == group.last_takeover(view);
    let keeper = view.hosts.keys().find(|host| {
        view.liveness(host) == Liveness::Dead && group.copy_on(view, host).is_some_and(is_usable)
    });
    let from = view.host_name(from);
    match keeper.map(|host| view.host_name(host)) {
        Some(keeper) => {
            format!("; its standby copy is on `{keeper}`, which is down too, so bring either back")
        }
        None => format!(
            "; no copy can take over, so bring `{from}` back, or give up its data with \
             `muster host forget --force {from}`"
        ),
    }
}

/// Returns true if the hosts that this host does not reach could be a majority.
fn is_in_minority(view: &ClusterView<'_>) -> bool {
    2 * view.hosts.values().filter(|host| host.liveness == Liveness::Dead).count()
        > view.hosts.len()
}

/// Returns the name of a live host that cannot store its state.
fn host_with_full_disk(view: &ClusterView<'_>) -> Option<String> {
    let mut hosts = view.state.stepped_aside().iter();
    hosts.find(|host| view.liveness(host) == Liveness::Alive).map(|host| view.host_name(host))
}

/// Returns the takeover that affected a service. The service's set may also have data that joined the set later.
fn takeover_of<'p>(
    revision: &SealedRevision,
    group: &Group,
    service: &ServiceName,
    takeovers: &BTreeMap<&String, &'p Takeover>,
) -> Option<&'p Takeover> {
    let first = *takeovers.values().next()?;
    let mounted = revision.mounted_data(revision.deployment(service)?);
    let is_mounted = |volume: &&String| {
        mounted.iter().any(|data| is_within(data.path.as_ref().unwrap_or(&data.name), volume))
    };
    let own = Vec::from_iter(group.volumes.keys().filter(is_mounted));
    // The Compose file does not name anonymous volumes.
    if own.is_empty() {
        Some(first)
    } else {
        own.iter().find_map(|name| takeovers.get(name).copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::{Cluster, host, mounting, revision, volume};
    use muster_model::StandbyRules;

    #[test]
    fn service_that_joined_a_set_after_its_takeover_has_lost_nothing() {
        let services = [
            ("db", mounting(&[volume("data")])),
            ("files", mounting(&[volume("files")])),
            ("backup", mounting(&[volume("data"), volume("files")])),
        ];
        let mut shop = revision(1, &services);
        shop.volumes.values_mut().for_each(|spec| spec.standby = Some(StandbyRules::default()));
        let cluster = Cluster::running(1, shop);
        let takeover = serde_json::json!({
            "number": 1, "host": host(1), "from": host(2), "copied": 70, "at": 100, "sequence": 1,
        });
        let takeovers =
            [("shop_data".to_owned(), serde_json::from_value(takeover).unwrap())].into();
        let plan = Plan { takeovers, ..cluster.current() };
        let noted = cluster.look(|view| {
            let (shop, now) = (view.state.winner(&plan.app).unwrap(), WallSeconds(110));
            let mut replicas = crate::replicas(view, shop, Some(&plan), now);
            annotate_standbys(view, shop, Some(&plan), now, &mut replicas);
            replicas.retain(|replica| replica.reason.iter().any(|it| it.contains("failed over")));
            Vec::from_iter(replicas.iter().map(|replica| replica.replica.service.to_string()))
        });
        assert_eq!(noted, ["backup", "db"]);
    }
}
