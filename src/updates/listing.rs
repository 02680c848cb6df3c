//! Decides how much of a tag list to read and to keep, and what it shows beyond the newer versions.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::store::{Check, Latest, Listing};
use crate::version::{self, Version, is_pre_release};
use muster_model::WallSeconds;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// Time between readings of a long list that cannot be continued.
const LONG_INTERVAL: Duration = DAY;
/// Time after which a continued list is read from its start, to forget deleted tags.
const RESTART_INTERVAL: Duration = DAY.saturating_mul(7);
/// Time after which a `latest` that is behind the running version counts as abandoned.
const LATEST_AGE_MAX: Duration = DAY.saturating_mul(30);
/// Number of versions whose digests are compared with the digest of `latest`.
const RELEASES_MAX: usize = 40;

/// Which part of a tag list to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Reading {
    /// The whole list.
    #[default]
    Whole,
    /// The tags that were added since the last time.
    Rest,
    /// None: the last result stays.
    Nothing,
}

impl Reading {
    /// Decides how to read a list that was last read for the same tags.
    pub fn after(last: &Listing, is_for_user: bool, now: WallSeconds) -> Self {
        let is_within = |interval: Duration| now.0.abs_diff(last.started.0) < interval.as_secs();
        match &last.extent.cursor {
            Some(_) if is_within(RESTART_INTERVAL) => Self::Rest,
            None if last.extent.is_long && !is_for_user && is_within(LONG_INTERVAL) => {
                Self::Nothing
            }
            Some(_) | None => Self::Whole,
        }
    }
}

/// Returns the releases that count like `own`, newest first.
fn related<'t>(
    own: &Version<'_>,
    tags: impl IntoIterator<Item = &'t String>,
) -> Vec<(Version<'t>, &'t String)> {
    let all = tags.into_iter().filter(|tag| !is_pre_release(tag));
    let all =
        all.filter_map(|tag| Some((Version::parse(tag).filter(|it| own.is_related(it))?, tag)));
    let mut all: Vec<_> = all.collect();
    all.sort_by_cached_key(|(version, tag)| (version.clone().rank(), *tag));
    all
}

/// Returns the versions that `latest` may refer to, newest first.
pub fn releases<'t>(running: &BTreeSet<String>, tags: &'t [String]) -> Vec<&'t String> {
    let all = running.iter().filter_map(|tag| Version::parse(tag)).flat_map(|own| {
        let fitting = related(&own, tags).into_iter();
        fitting.filter(move |(it, _)| it.is_plain() || it.partial_cmp(&own).is_some())
    });
    let ranked: BTreeSet<_> = all.map(|(version, tag)| (version.rank(), tag)).collect();
    ranked.into_iter().map(|(_, tag)| tag).take(RELEASES_MAX).collect()
}

/// Returns another tag of the same form as `tag`, and a higher version in a form that seems to have replaced it.
fn neighbours<'t>(
    tag: &str,
    tags: impl IntoIterator<Item = &'t String>,
) -> [Option<&'t String>; 2] {
    let Some(own) = Version::parse(tag) else { return [None, None] };
    let all = related(&own, tags);
    let sibling = all.iter().find(|(it, name)| *name != tag && it.partial_cmp(&own).is_some());
    let higher = all.iter().find(|(it, _)| {
        let is_higher = it.exceeds(&own) || is_pre_release(tag) && !own.exceeds(it);
        // Beside tags of the same form, others with a suffix are variants or test builds.
        is_higher && it.partial_cmp(&own).is_none() && (it.is_plain() || sibling.is_none())
    });
    [sibling, higher].map(|found| found.map(|(_, name)| *name))
}

/// Returns the tags that [`releases`] and [`doubt`] need.
pub fn keep(running: &BTreeSet<String>, tags: &[String]) -> BTreeSet<String> {
    let own = tags.iter().filter(|tag| running.contains(*tag));
    let near = running.iter().flat_map(|tag| neighbours(tag, tags)).flatten();
    own.chain(near).chain(releases(running, tags)).cloned().collect()
}

/// Returns why a check may have missed a version that is newer than `tag`.
pub fn doubt(check: &Check, tag: &str) -> Option<String> {
    if Version::parse(tag).is_none() {
        let has_number = tag.contains(|c: char| c.is_ascii_digit());
        return has_number.then(|| {
            "the tag cannot be compared with others; only its digest was checked".to_owned()
        });
    }
    let Some(listing) = check.listing.as_ref().filter(|it| it.of.contains(tag)) else {
        return Some("the tags have not been listed yet".to_owned());
    };
    if listing.extent.is_cut {
        return Some("the registry lists too many tags".to_owned());
    }
    if !listing.tags.contains(tag) {
        return Some("the registry does not list this tag".to_owned());
    }
    let [_, higher] = neighbours(tag, &listing.tags);
    let higher = higher.filter(|_| version::newer(tag, check.versions.keys()).is_empty());
    higher.map(|higher| format!("no newer tag has the same form, but there is `{higher}`"))
}

/// Returns why the tag `to` may be a pre-release for a service that runs `from`.
pub fn pre_release(check: &Check, from: &str, to: &str, now: WallSeconds) -> Option<String> {
    if is_pre_release(to) {
        return Some(format!("`{to}` is a pre-release"));
    }
    if !check.listing.as_ref().is_some_and(|it| it.of.contains(from) && !it.extent.is_cut) {
        return Some(format!("`{to}` is waiting for a complete list of tags"));
    }
    let Latest { version: name, since, .. } = check.latest.as_ref()?;
    let name = name.as_ref()?;
    let (latest, old, new) = (Version::parse(name)?, Version::parse(from)?, Version::parse(to)?);
    let is_abandoned = old.exceeds(&latest) && now.0.abs_diff(since.0) >= LATEST_AGE_MAX.as_secs();
    (old.is_related(&latest) && new.exceeds(&latest) && !is_abandoned)
        .then(|| format!("`{to}` may be a pre-release: `latest` is still `{name}`"))
}
