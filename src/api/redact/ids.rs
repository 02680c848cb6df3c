//! Aliases for the ids of revisions. An id is the hash of a revision, including its secrets and the ids of its parents,
//! so every later id would confirm the guess of a secret. Only operators get real ids.

use crate::{ApiError, Backend, ErrorKind, Permissions};
use muster_model::{AppName, Revision, RevisionId, Role, SnapshotOrder, sha256_hex};

/// Minimum number of digits by which users can name a revision.
const ID_DIGITS_MIN: usize = 4;
/// Start of the names of confined Git sources, which are agents and record the ids. The names of people have no colon.
const GIT_SOURCE_PREFIX: &str = "git:";

/// Returns true if a client gets aliases.
pub(crate) fn has_aliases(me: &Permissions) -> bool {
    me.role != Role::Operator && !me.name.starts_with(GIT_SOURCE_PREFIX)
}

pub(crate) fn alias(app: &AppName, sequence: u64) -> RevisionId {
    RevisionId::new(sha256_hex(format!("{app} {sequence}").as_bytes()))
}

/// Returns the ids that a revision contains.
pub(super) fn contained(revision: &mut Revision) -> impl Iterator<Item = &mut RevisionId> {
    let snapshot = revision.origin.snapshot.as_mut().map(|order| match order {
        SnapshotOrder::Take(snapshot) | SnapshotOrder::Restore(snapshot) => &mut snapshot.revision,
    });
    revision.parents.iter_mut().chain(snapshot)
}

/// Returns the alias for the ids that a revision contains.
pub(super) fn parent_alias(revision: &Revision) -> RevisionId {
    alias(&revision.app, revision.sequence.saturating_sub(1))
}

/// Returns the backend's name for the revision that a client calls `which`. A client that gets aliases cannot use a
/// prefix of a real id, or it could find the id digit by digit.
///
/// # Errors
///
/// If such a client names a revision that does not exist.
pub(crate) async fn resolve(
    me: &Permissions,
    backend: &dyn Backend,
    app: &AppName,
    which: String,
) -> Result<String, ApiError> {
    if !has_aliases(me) || which == "previous" {
        return Ok(which);
    }
    let is_meant = |sequence| {
        which.parse() == Ok(sequence)
            || which.len() >= ID_DIGITS_MIN && alias(app, sequence).as_str().starts_with(&which)
    };
    let found = backend.history(app).await?.into_iter().find(|it| is_meant(it.sequence));
    found.map(|revision| revision.revision.to_string()).ok_or_else(|| ApiError {
        kind: ErrorKind::NotFound,
        message: format!("app `{app}` has no revision `{which}`"),
        hint: Some(format!("run `muster history -p {app}` to see the stored revisions")),
    })
}

/// Replaces an id with its alias, if the client gets aliases.
pub(crate) async fn hide(
    me: &Permissions,
    backend: &dyn Backend,
    app: &AppName,
    id: &mut RevisionId,
) {
    if has_aliases(me) {
        let found = backend.revision_at(app, id.as_str()).await;
        *id = alias(app, found.map_or(0, |revision| revision.sequence()));
    }
}
