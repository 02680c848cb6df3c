//! Writes changes to the audit log, and reads it for users.

pub(crate) mod denials;

use crate::event_loop::clock::Clock;
use crate::handle::Agent;
use muster_api::{ApiError, AuditEntry, AuditLog, Principal};
use muster_model::WallSeconds;
use muster_swarm::{Actor, Audit, Entry, Mutation, VerifiedLog};

/// Maximum number of lines in a response.
const LINES_MAX: usize = 10_000;

/// Description of a change.
#[derive(Debug, Clone, Default)]
pub(crate) struct AuditChange {
    pub(crate) operation: String,
    /// The state before.
    pub(crate) old: String,
    /// The state after.
    pub(crate) new: String,
}

impl AuditChange {
    /// Describes an operation without the state before and after.
    pub(crate) fn of(operation: String) -> Self {
        Self { operation, ..Self::default() }
    }

    /// Describes an operation with the state that it led to.
    pub(crate) fn to(operation: String, new: String) -> Self {
        Self { operation, new, ..Self::default() }
    }
}

impl Agent {
    /// Records the result of an operation, and returns it.
    pub(crate) async fn audited<T>(
        &self,
        principal: &Principal,
        what: String,
        result: Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        self.audit_change(&principal.by(), AuditChange::of(what), &result).await;
        result
    }

    /// Records a change, or why it was rejected.
    pub(crate) async fn audit_change<T>(
        &self,
        by: &Actor,
        changed: AuditChange,
        result: &Result<T, ApiError>,
    ) {
        let AuditChange { operation: what, old, new } = changed;
        let Actor { who, from } = by.clone();
        let result = match result {
            Ok(_) => "done".to_owned(),
            Err(error) => format!("refused: {error}"),
        };
        let mutation = Mutation { who, from, what, old, new, result };
        let (audit, at) = (self.audit.clone(), wall_time());
        // This only fails because of a bug, which the supervisor logs.
        let _ = tokio::task::spawn_blocking(move || audit.record(at, mutation)).await;
    }

    /// Records a request that was denied.
    pub(crate) async fn audit_denial(&self, by: &Actor, action: &str, error: &ApiError) {
        tracing::warn!(who = by.who, from = by.from, action, %error, "request refused");
        if self.denials.allow(&by.who, wall_time()) {
            self.audit_change(by, AuditChange::of(action.to_owned()), &Err::<(), _>(error.clone()))
                .await;
        }
    }

    /// Returns the latest lines, and whether the hash chain is intact.
    pub(crate) async fn audit_log(&self, limit: usize) -> Result<AuditLog, ApiError> {
        let audit: Audit = self.audit.clone();
        let checked = tokio::task::spawn_blocking(move || audit.check(limit.min(LINES_MAX))).await;
        let checked = checked.map_err(|error| ApiError::cluster(error.to_string()))?;
        let VerifiedLog { entries, head, broken } = checked
            .map_err(|error| ApiError::cluster(format!("cannot read the audit log: {error}")))?;
        Ok(AuditLog { entries: entries.into_iter().map(entry_view).collect(), head, broken })
    }
}

fn entry_view(entry: Entry) -> AuditEntry {
    let Entry { number, at, mutation, previous: _ } = entry;
    let Mutation { who, from, what, old, new, result } = mutation;
    AuditEntry { number, at: at.0, who, from, what, old, new, result }
}

fn wall_time() -> WallSeconds {
    Clock::new().now().wall
}
