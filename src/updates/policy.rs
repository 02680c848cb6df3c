//! Decides which newer image a policy gives a service. [`rollout`](crate::rollout) decides when its app is ready.
//!
//! A policy never returns to an image that the service was taken off, whether by a failed rollout or by a user. The
//! history is the record of that, so nothing is lost if an agent stops; the journal only outlives it.

use std::time::Duration;

use crate::checks::later;
use crate::lineage::{failure, history};
use crate::services::{ImageName, Service};
use crate::store::{self, Abandoned, Check, Journal};
use crate::version::{self, Step, Version};
use crate::{databases, groups, listing};
use muster_logic::state::State;
use muster_model::{AppName, UpdateLevel, UpdateWindow, WallSeconds, normal_reference};
use muster_views::format_age;

/// Number of abandoned images in a journal, so that it fits in a stored object.
const ABANDONED_MAX: usize = 100;
/// Time after which a rejected image is examined again, as its tag may have moved.
pub(crate) const REJECTION_TTL: Duration = Duration::from_secs(7 * 24 * 3600);
/// Number of rejected images of a service after which its older candidates are not examined. Each costs a pull.
const REJECTIONS_MAX: usize = 8;

/// An image that is newer than a service's current image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// The image. The digest of another tag is only looked up for an update.
    pub image: ImageName,
    /// `None` for a new digest of the same tag.
    pub step: Option<Step>,
    /// Since when the image is known.
    pub since: WallSeconds,
}

/// What a policy does about a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// There is no newer image within the service's level.
    Nothing,
    /// There is a newer image, but it is not installed now, for this reason.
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

/// Returns true if a digest belongs to a service's image, or to an index in which only other platforms have changed.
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

/// Decides about one of the services of an app. `journal` is the result of [`journal`].
pub fn decide(
    state: &State,
    service: &Service,
    all: &[Service],
    journal: &Journal,
    now: WallSeconds,
) -> Decision {
    let own = options(state, service, journal, now);
    let peers = groups::peers(service, all).into_iter().filter(|_| !own.is_empty());
    let peers: Vec<_> = peers.map(|peer| (peer, options(state, peer, journal, now))).collect();
    let mut first_objection = None;
    for (Candidate { image, step, .. }, objection) in own {
        let waits = |peer: &Service, reason: &str| {
            format!(
                "`{}` is waiting for `{}`, which shares its version: {reason}",
                image.tag, peer.name
            )
        };
        let theirs = peers.iter().filter(|_| step.is_some()).filter_map(|(peer, options)| {
            let found = counterpart(peer, options, &image.tag)?;
            Some(found.map(|image| (*peer, image)).map_err(|reason| waits(peer, &reason)))
        });
        let theirs = match objection.map_or_else(|| theirs.collect::<Result<Vec<_>, _>>(), Err) {
            Ok(theirs) => theirs,
            Err(reason) => {
                first_objection = first_objection.or(Some(reason));
                continue;
            }
        };
        let held = theirs
            .into_iter()
            .find_map(|(peer, image)| Some(waits(peer, &delay(peer, image, journal, now)?)));
        return delay(service, &image, journal, now)
            .or(held)
            .map_or(Decision::Update(image), Decision::Skip);
    }
    first_objection.map_or(Decision::Nothing, Decision::Skip)
}

/// A candidate within the level of a service, and why it is passed over for an older candidate.
type Rated = (Candidate, Option<String>);

/// Returns the candidates within the level of a service, newest first.
fn options(state: &State, service: &Service, journal: &Journal, now: WallSeconds) -> Vec<Rated> {
    let check = store::check(state, &service.image.repository).unwrap_or_default();
    let is_covered = |candidate: &Candidate| match candidate.step {
        None => service.level >= UpdateLevel::Digest,
        Some(Step::Patch) => service.level >= UpdateLevel::Patch,
        Some(Step::Minor) => service.level >= UpdateLevel::Minor,
        Some(Step::Major) => false,
    };
    let rate = |it: Candidate| {
        let pre_release =
            || it.step.and(listing::pre_release(&check, &service.image.tag, &it.image.tag, now));
        let reason = objection(state, service, &it, journal, now).or_else(pre_release);
        let reason = reason.or_else(|| rejection(service, &it, journal, now));
        (it, reason)
    };
    candidates(state, service, &check).into_iter().filter(is_covered).map(rate).collect()
}

/// Returns the image with which a peer follows to the version of `tag`, or why it cannot. `None` if the peer need not
/// follow.
fn counterpart<'o>(
    peer: &Service,
    options: &'o [Rated],
    tag: &str,
) -> Option<Result<&'o ImageName, String>> {
    let wanted = Version::parse(tag)?;
    if Version::parse(&peer.image.tag).is_some_and(|running| !wanted.exceeds(&running)) {
        return None;
    }
    let is_same = |(it, _): &&Rated| {
        Version::parse(&it.image.tag).is_some_and(|it| it.numbers == wanted.numbers)
    };
    Some(match options.iter().filter(is_same).min_by_key(|(_, objection)| objection.is_some()) {
        Some((candidate, objection)) => objection.clone().map_or(Ok(&candidate.image), Err),
        None => Err(format!("its level `{}` offers no such version", peer.level.as_str())),
    })
}

/// Returns what [`vetting`](crate::vetting) has found wrong with a candidate.
fn rejection(
    service: &Service,
    candidate: &Candidate,
    journal: &Journal,
    now: WallSeconds,
) -> Option<String> {
    let all = journal.rejected.iter();
    let mut all = all.filter(|it| it.service == service.name && now < later(it.at, REJECTION_TTL));
    let n_later = all.clone().filter(|it| candidate.since <= it.at).count();
    let has_given_up = n_later >= REJECTIONS_MAX && candidate.step.is_some();
    let found = all.find(|it| it.target == candidate.image || has_given_up)?;
    Some(format!("{} {}", describe(service, &found.target), found.reason))
}

/// Returns why a candidate is passed over, as far as its name and the history tell.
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

/// Returns why the time has not come for the chosen image.
fn delay(
    service: &Service,
    image: &ImageName,
    journal: &Journal,
    now: WallSeconds,
) -> Option<String> {
    let (name, postponed) = (describe(service, image), journal.postponed.get(&service.name));
    if let Some(postponed) = postponed.filter(|it| it.target == *image && now < it.until) {
        return Some(format!("{name} was skipped: {}", postponed.reason));
    }
    let is_open = |window: &&String| window.parse().is_ok_and(|it: UpdateWindow| it.contains(now));
    let closed = service.rules.window.as_ref().filter(|window| !is_open(window));
    closed.map(|window| format!("{name} is waiting for the window `{window}`"))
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
    journal.rejected.retain(|rejected| {
        services.iter().any(|it| it.name == rejected.service && it.image.digest == rejected.from)
    });
    journal.postponed.retain(|name, postponed| {
        let Some(service) = services.iter().find(|it| it.name == *name) else { return false };
        let check = store::check(state, &service.image.repository).unwrap_or_default();
        service.level > UpdateLevel::Off
            && candidates(state, service, &check).iter().any(|it| it.image == postponed.target)
    });
    journal
}
