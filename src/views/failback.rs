//! Says why data is not on its preferred host. [`muster_logic::volumes::failback`] decides. Pure.

#[cfg(test)]
mod tests;

use crate::format_age;
use muster_api::{Advice, ReplicaView, did_you_mean};
use muster_logic::view::ClusterView;
use muster_logic::volumes::failback::{Failback, Obstacle, Setback, find, preference, survey};
use muster_model::{ReplicaId, Revision, SealedRevision, WallSeconds};

/// Says for each ready replica why it is not on its preferred host.
pub(super) fn annotate(
    view: &ClusterView<'_>,
    revision: &Revision,
    now: WallSeconds,
    replicas: &mut [ReplicaView],
) {
    let is_away = |replica: &ReplicaView| {
        let preferred = revision.deployments.get(&replica.replica.service).and_then(preference);
        preferred
            .is_some_and(|it| find(view, it).is_none_or(|it| view.host_name(it) != replica.host))
    };
    if !replicas.iter().any(|replica| replica.ready && is_away(replica)) {
        return;
    }
    let all = survey(view, None, now);
    for replica in replicas.iter_mut().filter(|replica| replica.ready && is_away(replica)) {
        let first = ReplicaId { index: 1, ..replica.replica.clone() };
        if let Some(one) = all.iter().find(|one| one.services.contains(&first)) {
            let texts = replica.reason.take().into_iter().chain([describe(one)]);
            replica.reason = Some(Vec::from_iter(texts).join("; "));
        }
    }
}

/// Warns about preferences of a submitted revision that have no effect.
pub fn advice(view: &ClusterView<'_>, requested: &SealedRevision, now: WallSeconds) -> Vec<Advice> {
    let (mut notes, mut sets) = (Vec::new(), None);
    for (service, deployment) in &requested.deployments {
        let Some(preferred) = preference(deployment) else { continue };
        let name = &preferred.name;
        if find(view, preferred).is_none() {
            let known = view.hosts.values().map(|host| host.facts.name.as_str());
            let known = known.filter(|known| !known.eq_ignore_ascii_case(name));
            notes.push(Advice {
                message: format!(
                    "service `{service}` prefers `{name}`, but no single host has that name"
                ),
                hint: Some(did_you_mean(name, known, "run `muster host ls` to see all hosts")),
            });
            continue;
        }
        let current = view.state.winner(&requested.app).and_then(|it| it.deployments.get(service));
        let is_new = current.and_then(preference) != Some(preferred);
        let first = ReplicaId { app: requested.app.clone(), service: service.clone(), index: 1 };
        let mut own = sets.get_or_insert_with(|| survey(view, Some(requested), now)).iter();
        let own = own.find(|one| one.services.contains(&first));
        let own = own.filter(|one| is_new || matches!(one.obstacle, Some(Obstacle::Conflict(_))));
        let message = own.map(|one| format!("service `{service}` {}", describe(one)));
        notes.extend(message.map(|message| Advice { message, hint: None }));
    }
    notes
}

/// Completes a sentence about one of the services of a data set.
fn describe(failback: &Failback) -> String {
    let Failback { volume, preferred, .. } = failback;
    let by_hand = format!("`muster volume mv {volume} {preferred}` moves it there");
    if let Some(Setback { reason, .. }) = failback.setback.as_ref().filter(|it| it.is_final()) {
        return format!("prefers `{preferred}`, but muster has given up: {reason}; {by_hand}");
    }
    let condition = match &failback.obstacle {
        Some(Obstacle::UnknownHost) => {
            return format!("prefers `{preferred}`, but no single host has that name");
        }
        Some(Obstacle::Conflict(other)) => {
            return format!(
                "has data that stays together, but `{preferred}` and `{other}` are both preferred for it"
            );
        }
        Some(Obstacle::Unfit(reason)) => {
            return format!("prefers `{preferred}`, but cannot run there: {reason}");
        }
        Some(Obstacle::NoFailover | Obstacle::Overruled) => {
            return format!("prefers `{preferred}`; {by_hand}");
        }
        Some(Obstacle::Moving(to)) => return format!("is moving to `{to}`"),
        Some(Obstacle::Outdated(host)) => format!("once muster on `{host}` is upgraded"),
        Some(Obstacle::Unhealthy(reason)) => format!("once that host is healthy ({reason})"),
        Some(Obstacle::Busy) => "once the app has no update, run or paused service".to_owned(),
        Some(Obstacle::Closed(window)) => format!("in the window `{window}`"),
        None => format!("after {} without a problem", format_age(failback.delay().as_secs())),
    };
    let failure =
        failback.setback.as_ref().map(|it| format!("; the last attempt failed: {}", it.reason));
    format!("moves back to `{preferred}` {condition}{}", failure.unwrap_or_default())
}
