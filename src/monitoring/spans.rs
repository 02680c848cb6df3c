//! Tracing spans that read the same on every host, so that `grep` follows an operation through their logs. Ids are
//! derived from what the hosts already know, because released versions reject a field next to a request's tag.
//!
//! Volume operations use `#[instrument(name = "volume")]` with the volume's Docker name as `id`.

use tracing::{Level, Span, info_span};

use muster_model::{AppName, HostId, RevisionId};

/// Returns the span for work on a revision. Its id is the one that `muster history` shows.
pub fn rollout(app: &AppName, revision: &RevisionId) -> Span {
    info_span!("rollout", id = %revision.short(), %app)
}

/// Returns the span of a request, for both the sender and the receiver, and logs the request at `level`. The id does
/// not depend on the body, which may contain secrets.
pub fn rpc(tag: &str, level: Level, from: &HostId, to: &HostId) -> Span {
    let span = info_span!("rpc", id = %format_args!("{tag}@{from}"));
    span.in_scope(|| match level {
        Level::INFO => tracing::info!(%to, "request between hosts"),
        _ => tracing::debug!(%to, "request between hosts"),
    });
    span
}
