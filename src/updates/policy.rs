//! Decides which newer image a policy gives a service. [`rollout`](crate::rollout) decides when its app is ready.
//!
//! A policy never returns to an image that the service was taken off, whether by a failed rollout or by a user. The
//! history is the record of that, so nothing is lost if an agent stops; the journal only outlives it.

use std::time::Duration;

use crate::checks::later;
use crate::databases;
use crate::lineage::{failure, history};
use crate::services::{ImageName, Service};
use crate::store::{self, Abandoned, Check, Journal};
use crate::version::{self, Step};
use muster_logic::state::State;
use muster_model::{AppName, UpdateLevel, UpdateWindow, WallSeconds, normal_reference};
use muster_views::format_age;

/// Number of abandoned images in a journal, so that it fits in a stored object.
const ABANDONED_MAX: usize = 100;

/// An image that is newer than that of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// The image. The digest of another tag is only looked up for an update.
    pub image: ImageName,
    /// `None` for a new digest of the same tag.
    pub step: Option<Step>,
    /// Since when it is known.
    pub since: WallSeconds,
}

/// What a policy does about a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// There is no newer image within its level.
    Nothing,
    /// There is one, but it is not installed now, for this reason.
    Skip(String),
    /// Installs this image.
    Update(ImageName),
}

/// Returns the newer images for a service, newest first.
pub fn candidates(state: &State, service: &Service, check: &Check) -> Vec<Candidate> {
    let image = &service.image;
    // What the registry never had was built or loaded under its name.
    if image.key().and_then(|key| check.compared.get(&key)) != Some(&true) {
        return Vec::new();
    }
    let versions =
        version::newer(&image.tag, check.versions.keys()).into_iter().map(|(step, tag)| {
            let image = ImageName { tag: tag.clone(), digest: None, ..image.clone() };
            Candidate { image, step: Some(step), since: check.versions[tag] }
        });
    let moved = check.digests.get(&image.tag).map(|(digest, since)| {
        let image = ImageName { digest: Some(digest.clone()), ..image.clone() };
        Candidate { image, step: None, since: *since }
    });
    versions.chain(moved.filter(|it| !is_same_image(state, service, &it.image))).collect()
}

/// Returns the platforms of the hosts that run a service.
pub fn platforms(state: &State, service: &Service) -> Vec<String> {
    let replicas = state.plan(&service.app).map_or(&[][..], |plan| plan.of_service(&service.name));
    let hosts = state.hosts().filter(|(id, _)| replicas.iter().any(|replica| replica.host == **id));
    hosts.map(|(_, facts)| facts.platform.clone()).collect()
}

/// Returns true if a digest is that of a service, or of an index in which only other platforms have changed.
fn is_same_image(state: &State, service: &Service, other: &ImageName) -> bool {
    let both = [&service.image, other].map(|image| normal_reference(&image.exact()));
    let is_same_on = |platform: &String| {
        let hosts = state.hosts().filter(|(_, facts)| facts.platform == *platform);
        let mut images = hosts.flat_map(|(_, facts)| facts.image_versions.values());
        images.any(|references| both.iter().all(|reference| references.contains(reference)))
    };
    let platforms = platforms(state, service);
    service.image == *other || !platforms.is_empty() && platforms.iter().all(is_same_on)
}

/// Decides about a service. `journal` is the result of [`journal`].
pub fn decide(state: &State, service: &Service, journal: &Journal, now: WallSeconds) -> Decision {
    let Some(check) = store::check(state, &service.image.repository) else {
        return Decision::Nothing;
    };
    let is_covered = |candidate: &Candidate| match candidate.step {
        None => service.level >= UpdateLevel::Digest,
        Some(Step::Patch) => service.level >= UpdateLevel::Patch,
        Some(Step::Minor) => service.level >= UpdateLevel::Minor,
        Some(Step::Major) => false,
    };
    let mut first_objection = None;
    for candidate in candidates(state, service, &check).into_iter().filter(is_covered) {
        match objection(state, service, &candidate, journal, now) {
            Some(reason) => first_objection = first_objection.or(Some(reason)),
            None => return schedule(service, candidate.image, journal, now),
        }
    }
    first_objection.map_or(Decision::Nothing, Decision::Skip)
}

/// Returns why a candidate is passed over for an older one.
fn objection(
    state: &State,
    service: &Service,
    Candidate { image, step, since }: &Candidate,
    journal: &Journal,
    now: WallSeconds,
) -> Option<String> {
    if service.file.contains('@') {
        return Some("its image is pinned to a digest".to_owned());
    }
    if service.follows_git && step.is_some() {
        return Some("new tags come from its Git repository".to_owned());
    }
    if let Some(reason) = databases::objection(&service.image, &image.tag) {
        return Some(reason);
    }
    let abandoned = journal.abandoned.iter().find(|it| {
        let is_same =
            it.image.tag == image.tag && (step.is_some() || it.image.digest == image.digest);
        // The next best image would replace the containers again right after a rollback.
        let was_passed_over = version::step(&image.tag, &it.image.tag).is_some() && *since <= it.at;
        it.service == service.name
            && it.image.repository == image.repository
            && (is_same || was_passed_over)
    });
    if let Some(Abandoned { image, .. }) = abandoned {
        let reason = history(state, &service.app).into_iter().find_map(|revision| {
            let is_it = ImageName::of(&revision.deployment(&service.name)?.container) == *image;
            failure(state, revision, &service.name).filter(|_| is_it)
        });
        let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        return Some(format!("{} was rolled back{reason}", describe(service, image)));
    }
    let ripe = later(*since, Duration::from_secs(service.rules.after_seconds.unwrap_or(0)));
    (now < ripe)
        .then(|| format!("{} is due in {}", describe(service, image), format_age(ripe.0 - now.0)))
}

/// Decides whether the time has come for the chosen image.
fn schedule(service: &Service, image: ImageName, journal: &Journal, now: WallSeconds) -> Decision {
    let (name, postponed) = (describe(service, &image), journal.postponed.get(&service.name));
    if let Some(postponed) = postponed.filter(|it| it.target == image && now < it.until) {
        return Decision::Skip(format!("{name} was skipped: {}", postponed.reason));
    }
    let is_open = |window: &&String| window.parse().is_ok_and(|it: UpdateWindow| it.contains(now));
    match service.rules.window.as_ref().filter(|window| !is_open(window)) {
        Some(window) => Decision::Skip(format!("{name} is waiting for the window `{window}`")),
        None => Decision::Update(image),
    }
}

/// Names a newer image for users.
pub(crate) fn describe(service: &Service, image: &ImageName) -> String {
    if image.tag == service.image.tag {
        "the new digest".to_owned()
    } else {
        format!("`{}`", image.tag)
    }
}

/// Returns the journal of a running app, with what its history has added since it was stored.
pub fn journal(state: &State, app: &AppName, services: &[Service]) -> Journal {
    let mut journal = store::journal(state, app);
    let revisions = history(state, app);
    for service in services.iter().filter(|service| service.level > UpdateLevel::Off) {
        for revision in revisions.iter().rev() {
            let Some(deployment) = revision.deployment(&service.name) else { continue };
            let image = ImageName::of(&deployment.container);
            if !journal.abandoned.iter().any(|it| it.service == service.name && it.image == image) {
                let (service, at) = (service.name.clone(), revision.origin.at);
                journal.abandoned.insert(0, Abandoned { service, image, at });
            }
        }
    }
    journal.abandoned.retain(|Abandoned { service, image, .. }| {
        let running = services.iter().find(|it| it.name == *service).map(|it| &it.image);
        // No policy goes back to an older version anyway.
        running.is_some_and(|running| {
            running != image && version::step(&image.tag, &running.tag).is_none()
        })
    });
    journal
        .abandoned
        .sort_by_key(|it| (std::cmp::Reverse(it.at), it.service.clone(), it.image.exact()));
    journal.abandoned.truncate(ABANDONED_MAX);
    journal.postponed.retain(|name, postponed| {
        let Some(service) = services.iter().find(|it| it.name == *name) else { return false };
        let check = store::check(state, &service.image.repository).unwrap_or_default();
        service.level > UpdateLevel::Off
            && candidates(state, service, &check).iter().any(|it| it.image == postponed.target)
    });
    journal
}
