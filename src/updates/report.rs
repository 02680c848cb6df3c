//! What users see of newer images: the list, the weekly report, and alerts.

use std::time::Duration;

use crate::checks::later;
use crate::lineage::{failure, history, is_automatic};
use crate::policy::{self, Decision};
use crate::rollout::AppDecisions;
use crate::services::{ImageName, Service};
use crate::store::{self, Reported};
use crate::version::Step;
use muster_api::{OutdatedImages, ServiceImage};
use muster_logic::state::State;
use muster_logic::view::ClusterView;
use muster_model::{Intent, PROTECT_COMMAND, SealedRevision, WallSeconds};

const REPORT_INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);

/// The subject of an alert, and its message.
pub type Finding = (String, String);

/// Returns the images of all services.
pub fn outdated(view: &ClusterView<'_>, now: WallSeconds) -> OutdatedImages {
    let decisions = view.state.apps().flat_map(|app| AppDecisions::of(view, app, now).services);
    let services = decisions.map(|(service, decision)| describe(view.state, service, decision));
    OutdatedImages { policy: store::policy(view.state), services: services.collect() }
}

fn describe(state: &State, service: Service, decision: Decision) -> ServiceImage {
    let key = service.image.key();
    let check = key.as_ref().and_then(|_| store::check(state, &service.image.repository));
    let check = check.unwrap_or_default();
    let is_known = key.as_ref().and_then(|key| check.compared.get(key));
    let candidates = policy::candidates(state, &service, &check);
    let newest = |step| candidates.iter().find(|it| it.step == step).map(|it| it.image.clone());
    let tag = |step| newest(Some(step)).map(|image| image.tag);
    let status = match decision {
        _ if key.is_none() => Some("built or loaded locally".to_owned()),
        _ if is_known == Some(&false) => Some("the registry does not have this image".to_owned()),
        Decision::Nothing => None,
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
        checked: is_known.map(|_| check.at),
        problem: check.problem,
        app: service.app,
        service: service.name,
        digest: service.image.digest,
        level: service.level,
    }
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
            (newer, problem, _) if newer.is_empty() => {
                format!("cannot be checked: {}", problem.as_ref()?)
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
/// A failure is reported until the app is changed again, also after a rollback has replaced its revision. It has the
/// subject of the alert about its rollout, so that both count as one.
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
        let is_change =
            |it: &&SealedRevision| !it.origin.is_rollback() && it.origin.command != PROTECT_COMMAND;
        let Some(last) =
            history(state, app).into_iter().find(is_change).filter(|it| is_automatic(it))
        else {
            continue;
        };
        let leaders = last.deployments.iter().filter(|(name, _)| last.leader(name) == *name);
        found.extend(leaders.filter_map(|(name, deployment)| {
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
