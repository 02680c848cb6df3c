//! Data that hosts cannot find, and what users can do about it. Pure.

use muster_api::{Finding, MissingData, ReplicaView};
use muster_logic::view::ClusterView;
use muster_logic::volumes::missing::{blocker, describe, is_deliberate, remedy};
use muster_logic::volumes::standby::sync_gaps::database_ahead_of;
use muster_logic::volumes::standby::{automatic_successor, groups, manual_successor, votes};
use muster_model::{Assignment, Liveness, SealedRevision, is_within};

/// Returns what the live hosts are missing.
pub fn all(view: &ClusterView<'_>) -> Vec<MissingData> {
    let live = view.hosts.values().filter(|host| host.liveness != Liveness::Dead);
    let all = live.flat_map(|host| {
        host.facts.missing_data.iter().map(|(name, loss)| MissingData {
            host: host.facts.name.clone(),
            name: name.clone(),
            reason: loss.reason.clone(),
        })
    });
    all.collect()
}

/// Returns the missing data as findings for `doctor`.
pub fn findings(view: &ClusterView<'_>) -> Vec<Finding> {
    let finding = |MissingData { host, name, reason }: MissingData| {
        Finding::problem("data", format!("`{name}` {reason}"), remedy(&name)).on(&host)
    };
    all(view).into_iter().map(finding).collect()
}

/// Explains why a replica does not run, if its data is missing.
pub(super) fn annotate(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    assignment: &Assignment,
    shown: &mut ReplicaView,
) {
    let from = &assignment.host;
    let found = blocker(view, assignment).filter(|_| view.liveness(from) != Liveness::Dead);
    let Some((name, loss)) = found else { return };
    let group = groups(revision).into_iter().find(|group| group.contains(name));
    let failover = group.and_then(|group| {
        let (subject, source) = ((&**revision, &group), (from, group.last_takeover(view)));
        let (host, copy) = manual_successor(view, subject, source, None)?;
        let volume = group.volumes.keys().find(|volume| is_within(name, volume))?;
        let host = view.host_name(host);
        let promote =
            format!("`muster volume failover {volume}` fails over to the copy on `{host}`");
        let is_auto = group.rules.auto && votes::all_can_vote(view);
        Some(match automatic_successor(view, subject, source) {
            _ if !is_auto || is_deliberate(view, from, &group) => promote,
            Some(_) => format!("unless it is back soon, the copy on `{host}` takes over"),
            None => match database_ahead_of(view, subject, copy) {
                Some(name) => format!(
                    "muster waits for it; {promote}, which may lack the last commits of `{name}`"
                ),
                None => format!("{promote}, which is overdue"),
            },
        })
    });
    let reason = failover.map(|failover| format!("{}; {failover}", loss.reason));
    shown.reason = Some(describe(name, reason.as_ref().unwrap_or(&loss.reason)));
    shown.missing_data = Some(name.clone());
    shown.stuck = revision.hold(&assignment.replica.service).is_none();
}
