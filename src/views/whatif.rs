//! Describes what a host's failure would mean for replicas, data and addresses.

mod addresses;
mod data;
mod databases;
mod outage;
mod regressions;
mod replicas;
mod spread;
#[cfg(test)]
mod tests;

use self::outage::Outage;
pub use self::regressions::Regressions;
use crate::format_age;
use crate::hosts::find;
use muster_api::{ApiError, Finding, Impact, ImpactKind, Prediction};
use muster_logic::placement::whatif::plans_without;
use muster_logic::view::ClusterView;
use muster_logic::volumes::last_run;
use muster_model::{HostId, Liveness, WallSeconds};

/// The work for all hosts grows with the square of the cluster's size.
const HOSTS_MAX: usize = 100;

/// Predicts the failure of a host, given by name or id.
///
/// # Errors
///
/// If the host does not exist, or is down.
pub fn of_host(
    view: &ClusterView<'_>,
    host: &str,
    now: WallSeconds,
) -> Result<Prediction, ApiError> {
    let (id, found) = find(view, host)?;
    if found.liveness == Liveness::Dead {
        return Err(ApiError::user(format!("host `{host}` is already down"))
            .hint("run `muster ls` to see the affected apps"));
    }
    Ok(predict(view, id, now))
}

/// Predicts the failure of each live host, sorted by name.
///
/// # Errors
///
/// If the cluster is too large.
pub fn of_all(view: &ClusterView<'_>, now: WallSeconds) -> Result<Vec<Prediction>, ApiError> {
    if view.hosts.len() > HOSTS_MAX {
        return Err(ApiError::user(format!(
            "cannot predict failures of more than {HOSTS_MAX} hosts at once"
        ))
        .hint("run `muster host whatif HOST`"));
    }
    let live = view.hosts.iter().filter(|(_, host)| host.liveness != Liveness::Dead);
    let mut all: Vec<_> = live.map(|(id, _)| predict(view, id, now)).collect();
    all.sort_by(|a, b| a.host.cmp(&b.host));
    Ok(all)
}

/// Returns the predictions for `doctor`. Nobody expects a single host to fail over.
pub fn findings(view: &ClusterView<'_>, now: WallSeconds) -> Vec<Finding> {
    let finding = |prediction: Prediction| {
        let (host, found) = (&prediction.host, format!("if it fails: {}", prediction.summary));
        match prediction.recovers() {
            true => Finding::ok("whatif", found).on(host),
            false => Finding::warning("whatif", found, format!("run `muster host whatif {host}`"))
                .on(host),
        }
    };
    let all = if view.hosts.len() > 1 { of_all(view, now).unwrap_or_default() } else { Vec::new() };
    all.into_iter().map(finding).collect()
}

fn predict(view: &ClusterView<'_>, host: &HostId, now: WallSeconds) -> Prediction {
    let plans = plans_without(view, host);
    let (mut impacts, mut notes) = (addresses::of_cluster(view, host), Vec::new());
    for (app, before) in &view.plans {
        let Some(revision) = last_run(view, app) else { continue };
        let outage =
            Outage { view, host, revision, before, after: plans.get(*app).unwrap_or(before), now };
        let app_spread = spread::impact(&outage);
        notes.extend(
            app_spread.as_ref().map(|_| format!("app `{app}` is spread over several hosts")),
        );
        let stalls = databases::stalls(&outage);
        notes.extend(stalls.iter().map(|it| format!("commits of `{}` stall briefly", it.subject)));
        let replicas = replicas::impacts(&outage);
        let own = addresses::of_app(&outage, &replicas)
            .into_iter()
            .chain(data::impacts(&outage))
            .chain(app_spread)
            .chain(stalls)
            .chain(replicas.into_values());
        impacts.extend(own.map(|impact| Impact { app: Some((*app).clone()), ..impact }));
    }
    // Of the apps that share a volume, the one that protects it counts.
    impacts.sort_by(|a, b| (a.kind, &a.subject, a.severe).cmp(&(b.kind, &b.subject, b.severe)));
    impacts.dedup_by(|a, b| (a.kind, &a.subject) == (b.kind, &b.subject));
    impacts.sort_by_key(|impact| !impact.severe);
    let summary = [vec![summary(&impacts)], notes].concat().join("; ");
    Prediction { host: view.host_name(host), summary, impacts }
}

fn summary(impacts: &[Impact]) -> String {
    let count = |kind: ImpactKind, severe: bool, one: &str, many: &str| match impacts
        .iter()
        .filter(|impact| impact.kind == kind && impact.severe == severe)
        .count()
    {
        0 => None,
        1 => Some(format!("1 {one}")),
        n => Some(format!("{n} {many}")),
    };
    let oldest = impacts.iter().filter_map(|impact| impact.lost_seconds).max();
    let safe = match impacts.iter().map(|impact| impact.in_sync.len()).sum() {
        0 => String::new(),
        1 => "1 database loses no commit, other ".to_owned(),
        n => format!("{n} databases lose no commit, other "),
    };
    let parts = [
        count(
            ImpactKind::DataLoss,
            true,
            "volume or path has no copy",
            "volumes or paths have no copy",
        ),
        count(ImpactKind::Wait, true, "replica waits", "replicas wait"),
        count(ImpactKind::NoRoom, true, "replica has no room", "replicas have no room"),
        count(ImpactKind::Unreachable, true, "address stops answering", "addresses stop answering"),
        count(ImpactKind::Move, false, "replica moves", "replicas move"),
        count(ImpactKind::Stop, false, "replica stops", "replicas stop"),
        oldest.map(|age| format!("{safe}writes of the last {} are lost", format_age(age))),
    ];
    let line = parts.into_iter().flatten().reduce(|line, part| format!("{line}, {part}"));
    line.unwrap_or_else(|| "no replica or data is affected".to_owned())
}
