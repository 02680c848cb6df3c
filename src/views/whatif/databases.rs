//! What a host's failure means for PostgreSQL services whose data has `sync`.

use super::outage::{Outage, minor};
use crate::format_age;
use muster_api::{DatabaseSync, Impact, ImpactKind};
use muster_logic::volumes::standby::sync::{SyncState, in_sync, states};
use muster_logic::volumes::standby::{Group, groups};
use muster_model::{HostId, StandbyCopy, database_name};

/// Adds the fate of commits to the loss of a volume that has a standby copy.
pub(super) fn with_commits(
    outage: &Outage<'_>,
    group: &Group,
    (keeper, copy): (&HostId, &StandbyCopy),
    mut loss: Impact,
) -> Impact {
    let mut safe = in_sync(outage.view, keeper, copy);
    safe.retain(|_| !copy.is_damaged());
    let is_here = |name: &&String| copy.logs.get(*name).is_some_and(|it| it.volume == loss.subject);
    loss.in_sync = safe.iter().filter(is_here).cloned().collect();
    let age = format_age(loss.lost_seconds.unwrap_or_default());
    if !loss.in_sync.is_empty() {
        let (names, keeper) = (loss.in_sync.join("`, `"), outage.view.host_name(keeper));
        loss.detail = format!(
            "`{names}` is in sync on `{keeper}` and loses no commit; any other files lose the last {age}"
        );
    } else if !safe.is_empty() {
        loss.detail += &format!("; it can be {age} older than the database");
    }
    for (service, state) in states(outage.view, (outage.revision, group), outage.host) {
        let name = database_name(&group.app, &service);
        let mounted = outage.revision.deployment(&service).map(|it| outage.revision.local_data(it));
        let is_mounted = mounted.iter().flatten().any(|data| data.name == loss.subject);
        let why = match state {
            _ if safe.contains(&name) || !is_mounted => continue,
            SyncState::Unknown | SyncState::NotPostgres => continue,
            SyncState::InSync(_) => "the host with its log cannot take over".to_owned(),
            SyncState::CatchingUp(_) => "its copy is catching up".to_owned(),
            SyncState::Behind(reason) => format!("its copy is behind: {reason}"),
            SyncState::Declined(reason) => format!("`sync` is declined: {reason}"),
        };
        loss.detail += &format!("; this includes commits of `{name}`, because {why}");
    }
    loss
}

/// Returns the databases whose commits wait for the host.
pub(super) fn stalls(outage: &Outage<'_>) -> Vec<Impact> {
    let Outage { view, host, revision, before, .. } = *outage;
    let all = groups(revision)
        .into_iter()
        .filter_map(|group| Some(states(view, (revision, &group), group.host(&before.pins)?)));
    let waiting = all.flatten().filter(|(_, state)| {
        matches!(state, SyncState::InSync(standby) | SyncState::CatchingUp(standby) if standby == host)
    });
    let detail = format!(
        "commits stall for up to {} s, and the protection is reduced until a copy has caught up",
        DatabaseSync::STALL_SECONDS_MAX
    );
    let impact =
        |(service, _)| minor(ImpactKind::Wait, database_name(&revision.app, &service), &detail);
    waiting.map(impact).collect()
}
