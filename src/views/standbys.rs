//! What standby copies mean for replicas: which one a waiting replica could use, and how old the data was from which
//! another one continued. Pure.

use crate::format_age;
use muster_api::ReplicaView;
use muster_logic::view::ClusterView;
use muster_logic::volumes::aside::{Reason, SetAsideVolume};
use muster_logic::volumes::shares::{
    fails_over, is_only_agent_down, is_only_cut_off, time_until_fenced,
};
use muster_logic::volumes::standby::{automatic_successor, groups, successor};
use muster_logic::volumes::witness::report_of;
use muster_model::{AppName, Plan, SealedRevision, Takeover, Waiting, WallSeconds};

/// Seconds for which a takeover is mentioned.
const RECENT_SECONDS: u64 = 24 * 3600;

/// Seconds for which a takeover raises an alert.
const ALERT_SECONDS: u64 = 3600;

/// Describes the recent takeovers of each app: what was lost, and where that is.
pub fn failovers(view: &ClusterView<'_>, wall: WallSeconds) -> Vec<(AppName, String)> {
    let describe = |plan: &&Plan| {
        let all = plan.takeovers.iter().filter(|(_, takeover)| {
            !takeover.moved && wall.0.saturating_sub(takeover.at.0) < ALERT_SECONDS
        });
        let lost = |takeover: &Takeover| takeover.at.0.saturating_sub(takeover.copied.0);
        let (volume, takeover) = all.max_by_key(|(_, takeover)| (takeover.at, lost(takeover)))?;
        let (app, age) = (plan.app.clone(), format_age(lost(takeover)));
        let (from, to) = (view.host_name(&takeover.from), view.host_name(&takeover.host));
        let original = volume.clone();
        let old = SetAsideVolume { original, reason: Reason::Superseded, at: takeover.at }.name();
        let message = format!(
            "app `{app}` failed over from `{from}` to `{to}`, losing the last {age}; once the old data is back, \
             `{from}` keeps it as `{old}`"
        );
        Some((app, message))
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
    for group in groups(revision) {
        let takeover = group.volumes.keys().find_map(|volume| plan.takeovers.get(volume));
        let from = group.host(&plan.pins);
        let takeover = takeover.filter(|takeover| {
            let is_current = !takeover.moved && from == Some(&takeover.host);
            is_current && wall.0.saturating_sub(takeover.at.0) < RECENT_SECONDS
        });
        let number = group.last_takeover(view);
        let source = group.source(view, &plan.pins);
        let (is_interrupted, from) = (source.as_ref() != from, source.as_ref());
        let copy = from.and_then(|from| successor(view, (revision, &group), (from, number), None));
        let matching =
            replicas.iter_mut().filter(|replica| group.services.contains(&replica.replica.service));
        for replica in matching {
            let waits = plan.waiting.get(&replica.replica.to_string());
            let name = group.name();
            let is_waiting =
                is_interrupted || matches!(waits, Some(Waiting::DataOnDeadHost { .. }));
            if let Some((host, copy)) = copy.filter(|_| is_waiting) {
                let age = format_age(wall.0.saturating_sub(copy.at.0));
                let host = view.host_name(host);
                let copy = format!("the copy on `{host}`, which is {age} old");
                let countdown = from
                    .filter(|from| fails_over(view, &group, from))
                    .filter(|from| {
                        automatic_successor(view, (revision, &group), (from, number)).is_some()
                    })
                    .and_then(|from| time_until_fenced(view, from));
                let advice = match countdown {
                    _ if from.is_some_and(|from| is_only_agent_down(view, from)) => {
                        "; the host is up and may still run it, so restart its agent".to_owned()
                    }
                    _ if from.is_some_and(|from| is_only_cut_off(view, from)) => {
                        "; the host still reaches the witness, so repair the network".to_owned()
                    }
                    Some(left) => format!("; failing over in {} s to {copy}", left.as_secs()),
                    None if report_of(view.state, view.me)
                        .is_some_and(|own| own.problem.is_some()) =>
                    {
                        "; a failover needs the witness, so check `muster doctor`".to_owned()
                    }
                    None => format!("; `muster volume promote {name}` fails over to {copy}"),
                };
                replica.reason.get_or_insert_default().push_str(&advice);
            } else if let Some(takeover) = takeover {
                let age = format_age(takeover.at.0.saturating_sub(takeover.copied.0));
                let from = view.host_name(&takeover.from);
                // The reason why it is not running is more important.
                replica.reason.get_or_insert_with(|| {
                    // Commands that follow a replica print each change of this text.
                    let when = match wall.0.saturating_sub(takeover.at.0) {
                        0..120 => "just now".to_owned(),
                        seconds => format!("{} ago", format_age(seconds)),
                    };
                    format!("failed over from `{from}`, losing the last {age} ({when})")
                });
            }
        }
    }
}
