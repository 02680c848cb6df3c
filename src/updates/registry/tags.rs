//! Reads the tag list of a repository, and finds the version that `latest` refers to.

use std::collections::{BTreeSet, VecDeque};

use super::RegistryError;
use super::session::Session;
use crate::checks::{Answer, Query};
use crate::listing::{self, Reading};
use crate::store::Extent;
use crate::version::{self, Version};

/// Number of tags per page, which is the most that common registries allow.
const PAGE_SIZE: usize = 1000;
/// Maximum number of pages. The largest public repositories have some hundred thousand tags, mostly for commits.
const PAGES_MAX: usize = 2000;
/// Maximum number of tags that may be versions.
const VERSIONS_MAX: usize = 200_000;
/// Number of tags from which a list is not read with every check.
const LONG_MIN: usize = 10_000;
/// Number of tags that a continued list repeats. The last of them shows that nothing was skipped.
const OVERLAP: usize = 100;

/// Adds the tags to an answer, as far as the `running` tags need them. `appends` is true if new tags come last.
pub(super) async fn fill(
    session: &mut Session,
    query: &Query,
    running: &BTreeSet<String>,
    appends: bool,
    answer: &mut Answer,
) -> Result<(), RegistryError> {
    let last = query.last.listing.as_ref().filter(|it| running.is_subset(&it.of));
    if running.is_empty() || last.is_some() && query.reading == Reading::Nothing {
        return Ok(());
    }
    let known = last.iter().flat_map(|it| it.tags.iter().chain(query.last.versions.keys()));
    let known: BTreeSet<String> = known.cloned().collect();
    let cursor =
        last.and_then(|it| it.extent.cursor.as_ref()).filter(|_| query.reading == Reading::Rest);
    let (mut tags, mut extent) = list(session, running, cursor).await?;
    if extent.is_continued {
        tags.extend(known.iter().cloned());
    } else if cursor.is_some() {
        (tags, extent) = list(session, running, None).await?;
    }
    extent.cursor = extent.cursor.filter(|_| appends && extent.is_long);
    let tags = Vec::from_iter(tags);
    if running.iter().any(|tag| !version::newer(tag, &tags).is_empty()) {
        answer.latest = latest(session, query, &listing::releases(running, &tags), &known).await?;
    }
    (answer.tags, answer.extent) = (Some(tags), extent);
    Ok(())
}

/// Lists the tags that count like the running tags. With a cursor, the result is only valid if it `is_continued`.
async fn list(
    session: &mut Session,
    running: &BTreeSet<String>,
    cursor: Option<&(String, String)>,
) -> Result<(BTreeSet<String>, Extent), RegistryError> {
    let own: Vec<_> = running.iter().filter_map(|tag| Version::parse(tag)).collect();
    let after = |tag: &str| format!("n={PAGE_SIZE}&last={tag}");
    let mut next = Some(cursor.map_or_else(|| format!("n={PAGE_SIZE}"), |(tag, _)| after(tag)));
    let (mut tags, mut tail, mut n_tags, mut is_continued) =
        (BTreeSet::new(), VecDeque::new(), 0, false);
    for _ in 0..PAGES_MAX {
        let Some(query) = next.take_if(|_| tags.len() <= VERSIONS_MAX) else { break };
        let (page, link) = session.tags(&query).await?;
        is_continued |= cursor.is_some_and(|(_, last)| page.contains(last));
        if cursor.is_some() && !is_continued {
            break;
        }
        // A registry may omit the link after a full page, and may then ignore `last`.
        let unlinked =
            page.last().filter(|last| page.len() == PAGE_SIZE && tail.back() != Some(*last));
        next = link.or(unlinked.map(|last| after(last)));
        n_tags += page.len();
        let is_related = |tag: &&String| {
            Version::parse(tag).is_some_and(|it| own.iter().any(|own| own.is_related(&it)))
        };
        tags.extend(page.iter().filter(is_related).cloned());
        tail.extend(page);
        tail.drain(..tail.len().saturating_sub(OVERLAP));
    }
    let is_cut = next.is_some();
    let moved = tail.front().cloned().zip(tail.back().cloned()).filter(|_| tail.len() == OVERLAP);
    let is_long = is_continued || is_cut || n_tags >= LONG_MIN;
    Ok((tags, Extent { is_long, is_cut, is_continued, cursor: moved.or(cursor.cloned()) }))
}

/// Returns the digest of `latest`, and the first of the releases that has it too.
async fn latest(
    session: &mut Session,
    query: &Query,
    releases: &[&String],
    known: &BTreeSet<String>,
) -> Result<Option<(String, Option<String>)>, RegistryError> {
    let Some(digest) = session.digest("latest").await? else { return Ok(None) };
    let last = query.last.latest.as_ref().filter(|it| it.digest == digest);
    if let Some(last) = last.filter(|_| releases.iter().all(|tag| known.contains(*tag))) {
        return Ok(Some((digest, last.version.clone())));
    }
    for tag in releases {
        if session.digest(tag).await?.as_ref() == Some(&digest) {
            return Ok(Some((digest, Some((*tag).clone()))));
        }
    }
    // The tag that matched before may have moved on to a pre-release.
    Ok(Some((digest, last.and_then(|it| it.version.clone()))))
}
