//! Decides whether an app can be updated now, and builds the revision. All due services of an app go into one revision.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::checks::later;
use crate::lineage::{failure, is_automatic, last_good};
use crate::policy::{self, Decision};
use crate::services::{self, ImageName, Service};
use crate::source::{copy_image, outdated_host};
use crate::store::{Journal, Postponed, Rejected};
use crate::{groups, pulled};
use muster_logic::state::State;
use muster_logic::view::ClusterView;
use muster_logic::volumes::protection::{Proposal, Survey};
use muster_logic::volumes::snapshots::other_users;
use muster_logic::volumes::snapshots::sources::Sources;
use muster_model::{
    AUTO_UPDATE_COMMAND, AppName, DataSnapshot, ImageSource, Liveness, OriginalImage, Revision,
    RevisionId, SealedRevision, ServiceName, Stage, WallSeconds,
};

/// Pause after an update could not be started.
const RETRY_DELAY: Duration = Duration::from_secs(3600);
/// Maximum time that the update of one app delays the update of the next app.
const TURN_MAX: Duration = Duration::from_secs(10 * 60);
/// Maximum length of a stored reason in characters.
const REASON_MAX: usize = 300;
/// Number of rejected images in a journal, so that it fits in a stored object.
const REJECTED_MAX: usize = 48;

/// What policies do about an app.
#[derive(Debug, Clone, PartialEq)]
pub struct AppDecisions {
    /// The app.
    pub app: AppName,
    /// The app's journal as it should be stored.
    pub journal: Journal,
    /// Each service with the decision about it.
    pub services: Vec<(Service, Decision)>,
}

/// A revision with newer images.
#[derive(Debug, Clone, PartialEq)]
pub struct Update {
    /// The revision that the update replaces. If the app has changed since, the update must not be submitted.
    pub from: RevisionId,
    /// The new revision.
    pub revision: Revision,
    /// The reason, for the history.
    pub command: String,
}

impl AppDecisions {
    /// Decides about an app.
    pub fn of(view: &ClusterView<'_>, app: &AppName, now: WallSeconds) -> Self {
        let services = services::of_app(view.state, app);
        let journal = policy::journal(view.state, app, &services);
        let decide =
            |it: &Service| (it.clone(), policy::decide(view.state, it, &services, &journal, now));
        let services = services.iter().map(decide).collect();
        let mut decisions = Self { app: app.clone(), journal, services };
        if let Some(winner) = view.state.winner(app).filter(|_| decisions.due().next().is_some()) {
            decisions.hold_back(view, winner, now);
        }
        decisions
    }

    /// Returns the services to update now, each with its new image.
    pub fn due(&self) -> impl Iterator<Item = (&Service, &ImageName)> {
        self.services.iter().filter_map(|(service, decision)| match decision {
            Decision::Update(image) => Some((service, image)),
            Decision::Nothing | Decision::Skip(_) => None,
        })
    }

    /// Skips the updates that the state of the app does not allow.
    fn hold_back(&mut self, view: &ClusterView<'_>, winner: &SealedRevision, now: WallSeconds) {
        let blocker = blocker(view, winner, now);
        let plan = view.state.plan(&self.app);
        let is_watched = |service: &Service| {
            winner.deployments.get(&service.name).is_some_and(|it| !it.is_one_shot())
                && plan.is_some_and(|plan| !plan.of_service(&service.name).is_empty())
        };
        // Other services and jobs with the same image, such as migrations, go along with a service that stays up.
        let watched = self.services.iter().filter(|(service, _)| is_watched(service));
        let watched: Vec<_> =
            watched.map(|(service, decision)| (service.file.clone(), decision.clone())).collect();
        let all: Vec<_> = self.services.iter().map(|(service, _)| service.clone()).collect();
        let mains = self.due().filter(|(it, image)| is_watched(it) && image.tag != it.image.tag);
        let followers: Vec<_> = mains.flat_map(|(it, _)| groups::peers(it, &all)).collect();
        for (service, decision) in &mut self.services {
            let Decision::Update(image) = &*decision else { continue };
            let mut peers = watched.iter().filter(|(file, _)| *file == service.file).peekable();
            let is_lone_job = peers.peek().is_none() && winner.jobs.contains_key(&service.name);
            let is_verified = is_lone_job
                || followers.contains(&&*service)
                || peers.any(|(_, theirs)| theirs == decision);
            let unverified =
                (!is_verified).then_some("no running replica would show that it works");
            if let Some(reason) = blocker.as_deref().or(unverified) {
                *decision = Decision::Skip(format!(
                    "{} is waiting: {reason}",
                    policy::describe(service, image)
                ));
            }
        }
    }

    /// Builds the revision. `digests` has the digest of each due image by [`ImageName::exact`]; if one is missing,
    /// there is none.
    pub fn update(&self, state: &State, digests: &BTreeMap<String, String>) -> Option<Update> {
        let winner = state.winner(&self.app)?;
        let mut revision = winner.open().ok()?;
        let mut changes = Vec::new();
        for (name, deployment) in revision.all_deployments_mut() {
            let running = last_good(state, &self.app, name)?.container.clone();
            let mut next = running.clone();
            if let Some((service, image)) = self.due().find(|(service, _)| service.name == *name) {
                let digest = digests.get(&image.exact())?;
                let original = running.image_source().and_then(|source| source.original);
                let first =
                    || OriginalImage { image: running.image.clone(), pin: running.image_pin() };
                let (file, pulled) = (service.file.clone(), pulled::digest(state, &service.file));
                next.image = format!("{image}@{digest}");
                next.set_image_source(Some(&ImageSource {
                    file,
                    pulled,
                    original: Some(original.unwrap_or_else(first)),
                }));
                changes.push(match (&service.image.tag, &image.tag) {
                    (old, new) if old == new => format!("{name} {new} (new digest)"),
                    (old, new) => format!("{name} {old} -> {new}"),
                });
            }
            // This also takes a version that was rolled back out of the revision.
            let old = deployment.container.image.clone();
            if old != next.image {
                deployment.for_each_container(|container| {
                    if container.image == old {
                        copy_image(&next, container);
                    }
                });
            }
        }
        let command = format!("{AUTO_UPDATE_COMMAND} {}", changes.join(", "));
        revision.origin.command.clone_from(&command);
        (!changes.is_empty()).then(|| Update { from: winner.id().clone(), revision, command })
    }

    /// Records that the image that is due for a service is unfit.
    pub fn reject(
        &mut self,
        service: &Service,
        image: &ImageName,
        reason: String,
        now: WallSeconds,
    ) {
        self.journal.rejected.retain(|it| now < later(it.at, policy::REJECTION_TTL));
        if self.journal.rejected.len() >= REJECTED_MAX {
            return self.postpone(Some(image), &format!("it {reason}"), now);
        }
        let (service, from) = (service.name.clone(), service.image.digest.clone());
        self.journal.rejected.push(Rejected {
            service,
            from,
            target: image.clone(),
            reason,
            at: now,
        });
    }

    /// Records that the due updates to `image`, or all of them, could not be started.
    pub fn postpone(&mut self, image: Option<&ImageName>, reason: &str, now: WallSeconds) {
        let due = self.due().filter(|(_, target)| image.is_none_or(|image| image == *target));
        let postponed = due.map(|(service, target)| {
            let (target, reason) = (target.clone(), reason.chars().take(REASON_MAX).collect());
            let until = later(now, RETRY_DELAY);
            (service.name.clone(), Postponed { target, reason, until, is_refused: image.is_none() })
        });
        let postponed: Vec<_> = postponed.collect();
        self.journal.postponed.extend(postponed);
    }
}

/// Returns why an app must not get a new revision now.
fn blocker(view: &ClusterView<'_>, winner: &SealedRevision, now: WallSeconds) -> Option<String> {
    let (state, app) = (view.state, &winner.app);
    if let Some(host) = outdated_host(state) {
        return Some(format!("host `{host}` runs an older version of muster"));
    }
    // Behind a partition, a user may have submitted a revision that this one would win over.
    if let Some(host) = view.hosts.values().find(|host| host.liveness != Liveness::Alive) {
        return Some(format!("host `{}` is not responding", host.facts.name));
    }
    if winner.open().is_err() {
        return Some("a newer version of muster has deployed the app".to_owned());
    }
    if let Some((name, hold)) =
        winner.deployments.iter().find_map(|(name, it)| Some((name, it.held?)))
    {
        return Some(format!("service `{name}` is {}", hold.state.as_str()));
    }
    let is_settled = Survey::of(view, Proposal::default()).is_settled(view, app);
    let Some(plan) = state.plan(app).filter(|_| is_settled) else {
        return Some("the app is being changed or moved".to_owned());
    };
    for (name, rollout) in &plan.rollouts {
        if rollout.stage != Stage::RolledBack || !has_failed_update(state, winner, name) {
            return Some(format!(
                "the last change of `{name}` is not complete ({})",
                rollout.stage
            ));
        }
    }
    let replicas = plan.assignments.iter().filter(|it| plan.run(&it.replica).is_none());
    let unready =
        replicas.filter(|it| it.outgoing || !view.is_up(it)).map(|it| it.replica.to_string());
    let is_replica = |name: &&String| {
        name.split('/')
            .nth(1)
            .is_some_and(|it| winner.deployments.contains_key(&ServiceName::new(it)))
    };
    if let Some(replica) = unready.chain(plan.waiting.keys().filter(is_replica).cloned()).next() {
        return Some(format!("replica `{replica}` is not ready"));
    }
    // Other obstacles to a snapshot fail the submit, which raises an alert.
    let sources = Sources::of(view, winner, plan).unwrap_or_default();
    if let Some((name, reason)) = sources.unprotected() {
        return Some(format!("a local copy cannot include `{name}`: {reason}"));
    }
    if !sources.data.is_empty() && plan.open_runs().next().is_some() {
        return Some("a job is running".to_owned());
    }
    let snapshot = DataSnapshot { at: now, revision: winner.id().clone(), data: sources.data };
    if let Some(other) = other_users(view, app, &snapshot).first() {
        return Some(format!(
            "app `{other}` uses its data too, so a failed update could not be undone"
        ));
    }
    let mut others = state.plans().filter(|other| other.app != *app);
    let busy = others.find(|other| {
        state.winner(&other.app).is_some_and(|it| {
            let is_moving = other.revision != *it.id()
                || other.rollouts.values().any(|it| it.stage.is_moving());
            is_automatic(it) && is_moving && now < later(it.origin.at, TURN_MAX)
        })
    });
    busy.map(|_| "another app is being updated".to_owned())
}

/// Returns true if the pod of `main` was rolled back from an image that a policy had chosen.
fn has_failed_update(state: &State, winner: &SealedRevision, main: &ServiceName) -> bool {
    winner.deployments.iter().any(|(name, wanted)| {
        let running = last_good(state, &winner.app, name);
        winner.main_of(name) == main
            && failure(state, winner, name).is_some()
            && wanted.container.is_auto_updated()
            && running.is_some_and(|running| running.container.image != wanted.container.image)
    })
}
