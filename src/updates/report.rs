//! What users see of newer images: the list, the weekly report, and alerts.

use std::time::Duration;

use crate::checks::later;
use crate::lineage::{failure, history, is_automatic};
use crate::listing;
use crate::policy::{self, Decision};
use crate::rollout::AppDecisions;
use crate::services::{ImageName, Service};
use crate::store::{self, Check, Origin, Reported};
use crate::version::Step;
use muster_api::{OutdatedImages, ServiceImage};
use muster_logic::state::State;
use muster_logic::view::ClusterView;
use muster_model::{CommandKind, Intent, SealedRevision, WallSeconds};
use muster_views::format_age;

const REPORT_INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);
/// Age at which a check no longer shows that an image is up to date. `pull_policy: weekly` stays within it.
const CHECK_AGE_MAX: Duration = Duration::from_secs(8 * 24 * 3600);
const LOCAL: &str = "built or loaded locally";
const NOT_IN_REGISTRY: &str = "the registry does not have this image";
/// Follows `LOCAL` or `NOT_IN_REGISTRY` if the registry has another image under the tag.
const PULL_HINT: &str =
    "; `muster pull` and `muster up` switch to the registry's image with this tag";

/// The subject of an alert, and its message.
pub type Finding = (String, String);

/// Returns the images of all services.
pub fn outdated(view: &ClusterView<'_>, now: WallSeconds) -> OutdatedImages {
    let decisions = view.state.apps().flat_map(|app| AppDecisions::of(view, app, now).services);
    let services =
        decisions.map(|(service, decision)| describe(view.state, service, decision, now));
    OutdatedImages { policy: store::policy(view.state), services: services.collect() }
}

fn describe(state: &State, service: Service, decision: Decision, now: WallSeconds) -> ServiceImage {
    let key = service.image.key();
    let check = store::check(state, &service.image.repository).unwrap_or_default();
    let is_known = key.as_ref().and_then(|key| check.compared.get(key));
    let candidates = policy::candidates(state, &service, &check);
    let newest = |step| candidates.iter().find(|it| it.step == step).map(|it| it.image.clone());
    let tag = |step| newest(Some(step)).map(|image| image.tag);
    let listing = check.listing.as_ref().filter(|it| it.of.contains(&service.image.tag));
    let checked = is_known.map(|_| listing.map_or(check.at, |it| it.at.min(check.at)));
    let origin = service.build.as_ref().and_then(|build| check.origins.get(&build.key));
    let has_tag = check.digests.contains_key(&service.image.tag)
        || matches!(origin, Some(Origin::Other(Some(_))));
    let hint = if has_tag { PULL_HINT } else { "" };
    let status = match decision {
        _ if key.is_none() => Some(format!("{LOCAL}{hint}")),
        _ if is_known == Some(&false) => Some(format!("{NOT_IN_REGISTRY}{hint}")),
        Decision::Nothing if candidates.is_empty() => {
            doubt(&check, &service.image.tag, checked, now)
        }
        Decision::Nothing => {
            service.opt_out.map(|label| format!("the label `{label}` turns updates off"))
        }
        Decision::Skip(reason) => Some(reason),
        Decision::Update(image) => {
            Some(format!("updating to {}", policy::describe(&service, &image)))
        }
    };
    ServiceImage {
        image: service.image.to_string(),
        newer_digest: newest(None).and_then(|image| image.digest),
        patch: tag(Step::Patch),
        minor: tag(Step::Minor),
        major: tag(Step::Major),
        status,
        checked,
        problem: check.problem.filter(|_| key.is_some()),
        app: service.app,
        service: service.name,
        digest: service.image.digest,
        level: service.level,
    }
}

/// Returns why an image without a newer one is not known to be up to date, unless it was never checked.
fn doubt(
    check: &Check,
    tag: &str,
    checked: Option<WallSeconds>,
    now: WallSeconds,
) -> Option<String> {
    if check.problem.is_some() {
        return Some("the last check failed".to_owned());
    }
    let age = now.0.saturating_sub(checked?.0);
    if age > CHECK_AGE_MAX.as_secs() {
        return Some(format!("the last check was {} ago", format_age(age)));
    }
    if !check.digests.contains_key(tag) {
        return Some("the registry no longer has this tag".to_owned());
    }
    listing::doubt(check, tag)
}

/// Returns true if a channel should get the weekly report.
pub fn is_due(reported: &Reported, channel: &str, now: WallSeconds) -> bool {
    reported
        .get(channel)
        .is_none_or(|at| later(*at, REPORT_INTERVAL) <= now || *at > later(now, REPORT_INTERVAL))
}

/// Returns the lines of the weekly report. Without any, nothing is sent.
pub fn weekly(all: &OutdatedImages) -> Vec<Finding> {
    let lines = all.services.iter().filter_map(|it| {
        let text = match (it.newer().join(", "), &it.problem, &it.status) {
            (newer, problem, status) if newer.is_empty() => {
                // A local image would be listed every week.
                let doubt =
                    status.as_ref().filter(|it| !it.starts_with(LOCAL) && *it != NOT_IN_REGISTRY);
                format!("cannot be checked: {}", problem.as_ref().or(doubt)?)
            }
            (newer, _, Some(status)) => format!("{newer}; {status}"),
            (newer, _, None) => newer,
        };
        let subject = format!("{}/{}", it.app, it.service);
        let message = format!("`{subject}` runs `{}`: {text}", it.image);
        Some((subject, message))
    });
    lines.collect()
}

/// Returns the automatic updates that were rolled back or refused.
///
/// A failure is reported until the app is changed again, also after a rollback has replaced its revision. The finding
/// has the same subject as the alert about the rollout, so that both count as one problem.
pub fn failures(state: &State) -> Vec<Finding> {
    let mut found = Vec::new();
    for plan in state.plans().filter(|plan| plan.intent == Intent::Run) {
        let app = &plan.app;
        let postponed = store::journal(state, app).postponed.into_values().find(|it| it.is_refused);
        found.extend(postponed.map(|it| {
            (
                format!("{app}.update"),
                format!("the automatic update of `{app}` was skipped: {}", it.reason),
            )
        }));
        if plan.undone.is_empty() {
            continue;
        }
        let is_change = |it: &&SealedRevision| {
            !it.origin.is_rollback() && it.origin.kind() != CommandKind::Protect
        };
        let Some(last) =
            history(state, app).into_iter().find(is_change).filter(|it| is_automatic(it))
        else {
            continue;
        };
        let mains = last.deployments.iter().filter(|(name, _)| last.main_of(name) == *name);
        found.extend(mains.filter_map(|(name, deployment)| {
            let (subject, reason) = (format!("{app}/{name}"), failure(state, last, name)?);
            let image = ImageName::of(&deployment.container);
            let message = format!(
                "the automatic update of `{subject}` to `{image}` was rolled back: {reason}"
            );
            Some((subject, message))
        }));
    }
    found
}
