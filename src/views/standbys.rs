//! What standby copies mean for replicas: which one a waiting replica could use, and how old the data was from which
//! another one continued. Pure.

use crate::format_age;
use muster_api::ReplicaView;
use muster_logic::view::ClusterView;
use muster_logic::volumes::shares::{
    fails_over, is_only_agent_down, is_only_cut_off, time_until_fenced,
};
use muster_logic::volumes::standby::{groups, successor};
use muster_logic::volumes::witness::report_of;
use muster_model::{Plan, SealedRevision, Waiting, WallSeconds};

/// Seconds for which a takeover is mentioned.
const RECENT_SECONDS: u64 = 24 * 3600;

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
        let copy = from.and_then(|from| successor(view, (revision, &group), (from, number), None));
        let matching =
            replicas.iter_mut().filter(|replica| group.services.contains(&replica.replica.service));
        for replica in matching {
            let waits = plan.waiting.get(&replica.replica.to_string());
            let (name, is_waiting) =
                (group.name(), matches!(waits, Some(Waiting::DataOnDeadHost { .. })));
            if let Some((host, copy)) = copy.filter(|_| is_waiting) {
                let age = format_age(wall.0.saturating_sub(copy.at.0));
                let host = view.host_name(host);
                let copy = format!("the copy on `{host}`, which is {age} old");
                let countdown = from
                    .filter(|from| fails_over(view, &group, from))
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
                    let ago = format_age(wall.0.saturating_sub(takeover.at.0));
                    format!("failed over from `{from}`, losing the last {age} ({ago} ago)")
                });
            }
        }
    }
}
