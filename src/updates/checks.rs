//! Decides when to ask a registry about a repository, and what to keep of its answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::listing::{self, Reading};
use crate::origin::Build;
use crate::services::{ImageName, Service};
use crate::store::{self, Check, Extent, Latest, Listing, Origin};
use crate::version::{self, Step, Version};
use muster_logic::state::State;
use muster_model::{AppName, DOCKER_HUB, UpdateLevel, WallSeconds, registry_of_image};

const HOUR: Duration = Duration::from_secs(3600);
/// Time between checks for a policy.
const POLICY_INTERVAL: Duration = HOUR.saturating_mul(6);
/// Time between checks that only the weekly report needs.
const REPORT_INTERVAL: Duration = HOUR.saturating_mul(24);
/// Maximum pause after a failed check.
const RETRY_DELAY: Duration = HOUR;
/// Minimum time between checks, whatever triggers them.
const INTERVAL_MIN: Duration = Duration::from_secs(3);
/// Minimum time between checks for Docker Hub, which limits requests by address.
const HUB_INTERVAL_MIN: Duration = Duration::from_secs(5 * 60);
/// Number of newer patch, minor and major versions that are kept for each tag. With a delay, a policy needs the older
/// versions.
const VERSIONS_MAX: usize = 30;
/// Number of versions that are kept for a repository, so that its check fits in a stored object.
const REPOSITORY_VERSIONS_MAX: usize = 300;

/// Who wants a check.
#[derive(Debug, Clone, Copy)]
pub enum Trigger<'a> {
    /// Policies and the weekly report.
    Schedule,
    /// A user, for these apps. Empty means all.
    User(&'a BTreeSet<AppName>),
}

/// A repository to ask about.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Query {
    /// The repository's running images, each with what to look for if its digest comes from a host.
    pub images: Vec<(ImageName, Option<Build>)>,
    /// The digests of `images` that the registry has served, even if it has deleted them since.
    pub pulled: BTreeSet<String>,
    /// Which part of the tag list to read.
    pub reading: Reading,
    /// The repository's last check, or an empty check.
    pub last: Check,
}

/// What a registry has said, up to its first error.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Answer {
    /// The digest of each tag; `None` if it no longer exists.
    pub digests: BTreeMap<String, Option<String>>,
    /// Whether the registry has each digest that runs.
    pub has: BTreeMap<String, bool>,
    /// The origin of each build.
    pub origins: BTreeMap<String, Origin>,
    /// The tags that may be versions of the running tags, if they were listed.
    pub tags: Option<Vec<String>>,
    /// How far the tags were listed.
    pub extent: Extent,
    /// The digest of `latest`, and the highest of those tags that has the same digest.
    pub latest: Option<(String, Option<String>)>,
    /// The error.
    pub problem: Option<String>,
    /// The pause that the registry asks for.
    pub retry_after: Option<Duration>,
}

/// Returns the time that is `delay` after `at`.
pub(crate) fn later(at: WallSeconds, delay: Duration) -> WallSeconds {
    WallSeconds(at.0.saturating_add(delay.as_secs()))
}

/// Returns the registries that want no requests now.
pub fn paused(state: &State, now: WallSeconds) -> BTreeSet<String> {
    let paused = store::checks(state).filter(|check| check.retry_at > Some(now));
    paused.map(|check| registry_of_image(&check.repository).to_owned()).collect()
}

/// Returns the repositories to ask about now.
pub fn due(
    state: &State,
    services: &[Service],
    trigger: Trigger<'_>,
    now: WallSeconds,
) -> Vec<Query> {
    let reports = store::policy(state).weekly_report == Some(true);
    let interval = |service: &Service| match trigger {
        Trigger::User(apps) => {
            (apps.is_empty() || apps.contains(&service.app)).then_some(Duration::ZERO)
        }
        Trigger::Schedule if service.level > UpdateLevel::Off => {
            service.interval.or(Some(POLICY_INTERVAL))
        }
        Trigger::Schedule => reports.then_some(REPORT_INTERVAL),
    };
    let mut by_repository: BTreeMap<&String, Vec<&Service>> = BTreeMap::new();
    for service in services.iter().filter(|it| it.image.digest.is_some() || it.build.is_some()) {
        by_repository.entry(&service.image.repository).or_default().push(service);
    }
    let paused = paused(state, now);
    let queries = by_repository.into_iter().filter_map(|(repository, users)| {
        let registry = registry_of_image(repository);
        let interval = users.iter().filter_map(|service| interval(service)).min()?;
        let empty = || Check { repository: repository.clone(), ..Check::default() };
        let last = store::check(state, repository).unwrap_or_else(empty);
        let is_covered = |it: &&Service| {
            let tag = &it.image.tag;
            let is_listed = last.listing.as_ref().is_some_and(|it| it.of.contains(tag))
                || Version::parse(tag).is_none();
            it.image.key().is_none_or(|key| last.compared.contains_key(&key) && is_listed)
                && it.build.as_ref().is_none_or(|build| last.origins.contains_key(&build.key))
        };
        let interval = match (&last.problem, users.iter().all(is_covered)) {
            (None, false) => INTERVAL_MIN,
            (problem, _) => {
                // A registry denies access to the names of local images, and will do so again.
                let is_retry =
                    problem.is_some() && users.iter().any(|it| it.image.digest.is_some());
                let interval = if is_retry { interval.min(RETRY_DELAY) } else { interval };
                interval.max(if registry == DOCKER_HUB { HUB_INTERVAL_MIN } else { INTERVAL_MIN })
            }
        };
        // A check from the future means that a clock was wrong.
        let is_due = now.0.abs_diff(last.at.0) >= interval.as_secs() && !paused.contains(registry);
        is_due.then(|| Query::new(&users, last, matches!(trigger, Trigger::User(_)), now))
    });
    queries.collect()
}

/// Returns the tags of those images that need a tag list.
pub(crate) fn versions_of(images: &[ImageName]) -> BTreeSet<String> {
    images.iter().map(|it| it.tag.clone()).filter(|tag| Version::parse(tag).is_some()).collect()
}

impl Query {
    fn new(users: &[&Service], last: Check, is_for_user: bool, now: WallSeconds) -> Self {
        let pulled = users.iter().filter(|it| it.is_from_registry);
        let listing = last.listing.as_ref();
        Self {
            images: users.iter().map(|it| (it.image.clone(), it.build.clone())).collect(),
            pulled: pulled.filter_map(|it| it.image.digest.clone()).collect(),
            reading: listing.map(|it| Reading::after(it, is_for_user, now)).unwrap_or_default(),
            last,
        }
    }

    /// Returns true if the registry is known to have had an image.
    pub fn knows(&self, digest: &str) -> bool {
        let Check { compared, digests, .. } = &self.last;
        self.pulled.contains(digest)
            || compared.iter().any(|(key, is_known)| *is_known && key.ends_with(digest))
            || digests.values().any(|(known, _)| known == digest)
    }

    /// Returns the images that have a digest, given the origins of the builds.
    pub fn resolved(&self, origins: &BTreeMap<String, Origin>) -> Vec<ImageName> {
        let images = self.images.iter().map(|(image, build)| {
            match build.as_ref().and_then(|build| origins.get(&build.key)) {
                Some(Origin::Registry(digest)) => {
                    ImageName { digest: Some(digest.clone()), ..image.clone() }
                }
                Some(Origin::Other(_)) | None => image.clone(),
            }
        });
        images.filter(|image| image.digest.is_some()).collect()
    }

    /// Returns the check to store after an answer.
    pub fn record(&self, answer: Answer, now: WallSeconds) -> Check {
        let last = &self.last;
        let origins = self.images.iter().filter_map(|(_, build)| {
            let key = &build.as_ref()?.key;
            Some((key.clone(), answer.origins.get(key).or(last.origins.get(key))?.clone()))
        });
        let origins = origins.collect();
        let images = self.resolved(&origins);
        let compared = images.iter().filter_map(|image| {
            let key = image.key()?;
            let is_known = answer.has.get(image.digest.as_ref()?).or(last.compared.get(&key));
            Some((key, *is_known?))
        });
        let digests = images.iter().filter_map(|ImageName { tag, .. }| {
            let known = last.digests.get(tag);
            let Some(found) = answer.digests.get(tag) else {
                return Some((tag.clone(), known?.clone()));
            };
            let digest = found.clone()?;
            let since =
                known.filter(|(known, _)| *known == digest).map_or(now, |(_, since)| *since);
            Some((tag.clone(), (digest, since.min(now))))
        });
        let (mut listing, mut latest) = (last.listing.clone(), last.latest.clone());
        if let Some(tags) = &answer.tags {
            let (of, extent) = (versions_of(&images), answer.extent);
            let started = listing.filter(|_| extent.is_continued).map_or(now, |it| it.started);
            listing =
                Some(Listing { at: now, started, tags: listing::keep(&of, tags), of, extent });
            latest = answer.latest.map(|(digest, version)| {
                let since = latest.filter(|it| it.digest == digest).map_or(now, |it| it.since);
                Latest { digest, version, since }
            });
        }
        let tags = answer.tags.unwrap_or_else(|| last.versions.keys().cloned().collect());
        Check {
            repository: last.repository.clone(),
            at: now,
            compared: compared.collect(),
            digests: digests.collect(),
            versions: self.newer_versions(&images, &tags, now),
            listing,
            latest,
            origins,
            problem: answer.problem,
            retry_at: answer.retry_after.map(|pause| later(now, pause)),
        }
    }

    fn newer_versions(
        &self,
        images: &[ImageName],
        tags: &[String],
        now: WallSeconds,
    ) -> BTreeMap<String, WallSeconds> {
        let mut ranked = Vec::new();
        for image in images {
            let newer = version::newer(&image.tag, tags);
            for step in [Step::Patch, Step::Minor, Step::Major] {
                let of_step = newer.iter().filter(|(of, _)| *of == step).map(|(_, tag)| *tag);
                ranked.extend(of_step.take(VERSIONS_MAX).enumerate());
            }
        }
        ranked.sort_unstable();
        ranked.dedup();
        let versions = ranked.into_iter().take(REPOSITORY_VERSIONS_MAX).map(|(_, tag)| {
            (tag.clone(), self.last.versions.get(tag).map_or(now, |since| now.min(*since)))
        });
        versions.collect()
    }
}

/// Returns the checks of repositories that nothing has used for a day.
pub fn unused(state: &State, services: &[Service], now: WallSeconds) -> Vec<Check> {
    let used: BTreeSet<_> = services.iter().map(|service| &service.image.repository).collect();
    let is_old = |check: &Check| later(check.at, REPORT_INTERVAL) < now;
    store::checks(state)
        .filter(|check| !used.contains(&check.repository) && is_old(check))
        .collect()
}
