//! Decides when to ask a registry about a repository, and what to keep of its answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::services::{ImageName, Service};
use crate::store::{self, Check};
use crate::version::{self, Step};
use muster_logic::state::State;
use muster_model::{AppName, DOCKER_HUB, UpdateLevel, WallSeconds, registry_of_image};

const HOUR: Duration = Duration::from_secs(3600);
/// Time between checks for a policy.
const POLICY_INTERVAL: Duration = HOUR.saturating_mul(6);
/// Time between checks that only the weekly report needs.
const REPORT_INTERVAL: Duration = HOUR.saturating_mul(24);
/// Maximum pause after a failed check.
const RETRY_DELAY: Duration = HOUR;
/// Minimum time between checks, whoever asks.
const INTERVAL_MIN: Duration = Duration::from_secs(3);
/// The same for Docker Hub, which limits requests by address.
const HUB_INTERVAL_MIN: Duration = Duration::from_secs(5 * 60);
/// Number of newer patch, minor and major versions that are kept for each tag. With a delay, a policy needs the older
/// ones.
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
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    /// Its images that run.
    pub images: Vec<ImageName>,
    /// Its last check, or an empty one.
    pub last: Check,
}

/// What a registry has said, up to its first error.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Answer {
    /// The digest of each tag; `None` if it no longer exists.
    pub digests: BTreeMap<String, Option<String>>,
    /// Whether it has each digest that runs.
    pub has: BTreeMap<String, bool>,
    /// All tags, if they were needed.
    pub tags: Option<Vec<String>>,
    /// The error.
    pub problem: Option<String>,
    /// The pause that it asks for.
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
    for service in services.iter().filter(|service| service.image.digest.is_some()) {
        by_repository.entry(&service.image.repository).or_default().push(service);
    }
    let paused = paused(state, now);
    let queries = by_repository.into_iter().filter_map(|(repository, users)| {
        let registry = registry_of_image(repository);
        let interval = users.iter().filter_map(|service| interval(service)).min()?;
        let empty = || Check { repository: repository.clone(), ..Check::default() };
        let last = store::check(state, repository).unwrap_or_else(empty);
        let mut keys = users.iter().filter_map(|service| service.image.key());
        let interval = match (&last.problem, keys.all(|key| last.compared.contains_key(&key))) {
            (None, false) => INTERVAL_MIN,
            (problem, _) => {
                let interval = if problem.is_some() { interval.min(RETRY_DELAY) } else { interval };
                interval.max(if registry == DOCKER_HUB { HUB_INTERVAL_MIN } else { INTERVAL_MIN })
            }
        };
        // A check from the future means that a clock was wrong.
        let is_due = now.0.abs_diff(last.at.0) >= interval.as_secs() && !paused.contains(registry);
        is_due.then(|| Query { images: users.iter().map(|it| it.image.clone()).collect(), last })
    });
    queries.collect()
}

impl Query {
    /// Returns true if the registry is known to have had an image.
    pub fn knows(&self, digest: &str) -> bool {
        let Check { compared, digests, .. } = &self.last;
        compared.iter().any(|(key, is_known)| *is_known && key.ends_with(digest))
            || digests.values().any(|(known, _)| known == digest)
    }

    /// Returns the check to store after an answer.
    pub fn record(&self, answer: Answer, now: WallSeconds) -> Check {
        let last = &self.last;
        let compared = self.images.iter().filter_map(|image| {
            let key = image.key()?;
            let is_known = answer.has.get(image.digest.as_ref()?).or(last.compared.get(&key));
            Some((key, *is_known?))
        });
        let digests = self.images.iter().filter_map(|ImageName { tag, .. }| {
            let known = last.digests.get(tag);
            let Some(found) = answer.digests.get(tag) else {
                return Some((tag.clone(), known?.clone()));
            };
            let digest = found.clone()?;
            let since =
                known.filter(|(known, _)| *known == digest).map_or(now, |(_, since)| *since);
            Some((tag.clone(), (digest, since.min(now))))
        });
        let tags = answer.tags.unwrap_or_else(|| last.versions.keys().cloned().collect());
        let mut ranked = Vec::new();
        for image in &self.images {
            let newer = version::newer(&image.tag, &tags);
            for step in [Step::Patch, Step::Minor, Step::Major] {
                let of_step = newer.iter().filter(|(of, _)| *of == step).map(|(_, tag)| *tag);
                ranked.extend(of_step.take(VERSIONS_MAX).enumerate());
            }
        }
        ranked.sort_unstable();
        ranked.dedup();
        let versions = ranked.into_iter().take(REPOSITORY_VERSIONS_MAX).map(|(_, tag)| {
            (tag.clone(), last.versions.get(tag).map_or(now, |since| now.min(*since)))
        });
        Check {
            repository: last.repository.clone(),
            at: now,
            compared: compared.collect(),
            digests: digests.collect(),
            versions: versions.collect(),
            problem: answer.problem,
            retry_at: answer.retry_after.map(|pause| later(now, pause)),
        }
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
