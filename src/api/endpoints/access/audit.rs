//! The audit log.

use axum::extract::Query;
use axum::extract::rejection::QueryRejection;
use axum::response::{IntoResponse, Response};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::LOCAL_TIMEOUT;
use crate::handler::RequestContext;
use crate::handler::bodies::json;
use crate::{ApiError, Permissions};
use muster_model::Role;

/// Number of digits of a revision's id.
const ID_DIGITS: usize = 64;

endpoints! {
    impl Backend {
        /// Returns the last `limit` lines of this host's audit log.
        fn audit(limit: usize) -> AuditLog {
            GET "/v1/audit", Look, timeout: LOCAL_TIMEOUT, query: "?limit={limit}", handler: audit,
                request: [Query(AuditQuery)];
        }
        /// Records a request that was denied.
        fn note_refused(principal: &Principal, what: &str, error: &ApiError) {}
    }
}

/// Response to `muster access audit`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditLog {
    /// The latest lines, oldest first.
    pub entries: Vec<AuditEntry>,
    /// Hash of the latest line.
    pub head: String,
    /// Describes where the log was modified.
    pub broken: Option<String>,
}

/// A line of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditEntry {
    /// Line number, from 1.
    pub number: u64,
    /// Time in seconds since 1970, by the host's clock.
    pub at: u64,
    /// The requester: `local`, a host id, or an operator's name with the id of its key.
    pub who: String,
    /// Source address of the request.
    pub from: String,
    /// The operation.
    pub what: String,
    /// The state before.
    pub old: String,
    /// The state after.
    pub new: String,
    /// `done`, or the error.
    pub result: String,
}

async fn audit(cx: RequestContext, query: Result<Query<AuditQuery>, QueryRejection>) -> Response {
    match query {
        Ok(Query(query)) => json(cx.backend.audit(query.limit).await.map(|mut log| {
            redact_audit(&cx.permissions, &mut log);
            log
        })),
        Err(_) => ApiError::user("the query parameter `limit` is missing").into_response(),
    }
}

#[derive(Deserialize, JsonSchema)]
struct AuditQuery {
    limit: usize,
}

fn redact_audit(me: &Permissions, log: &mut AuditLog) {
    let entries = log.entries.iter_mut().filter(|_| me.role != Role::Operator);
    for value in entries.flat_map(|entry| [&mut entry.old, &mut entry.new]) {
        if value.len() == ID_DIGITS && value.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            value.clear();
        }
    }
}
