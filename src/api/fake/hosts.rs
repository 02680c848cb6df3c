//! The hosts of the fake cluster, and responses for removing one.

use super::views::host_at;
use super::{FakeBackend, HOSTS};
use crate::{
    Action, ApiError, AuditEntry, AuditLog, Authority, AuthorityHost, Change, OperatorRemoved,
    Removal, RemoveRequest,
};
use muster_model::Liveness;

impl FakeBackend {
    pub(super) fn remove(&self, request: &RemoveRequest) -> Result<Removal, ApiError> {
        let mut state = self.require_cluster()?;
        let mut hosts = (0..HOSTS.len()).map(host_at);
        let summary = hosts
            .find(|summary| summary.name == request.host || summary.id.as_str() == request.host);
        let summary =
            summary.filter(|summary| !state.removed.contains(&summary.name)).ok_or_else(|| {
                ApiError::not_found(format!("no host `{}` in this cluster", request.host))
                    .hint("run `muster host ls` to see all hosts")
            })?;
        if !request.force && summary.liveness == Liveness::Alive {
            return Err(ApiError::user(format!("host `{}` is alive", summary.name)).hint("stop it"));
        }
        if !request.dry_run {
            state.removed.insert(summary.name.clone());
        }
        let change = Change {
            reload: false,
            action: Action::Move,
            subject: "shop/web/1".to_owned(),
            host: HOSTS[0].to_owned(),
            reason: "its host is gone or drained".to_owned(),
        };
        Ok(Removal {
            id: summary.id,
            name: summary.name,
            liveness: summary.liveness,
            changes: vec![change],
            removed: !request.dry_run,
            stored: 2,
            alive: 2,
        })
    }

    /// All hosts except for the last one use the rotated CA.
    pub(super) fn authority_view(&self) -> Result<Authority, ApiError> {
        let rotations = self.require_cluster()?.rotations;
        let host = |summary: crate::HostSummary| AuthorityHost {
            has_it: rotations == 0 || summary.liveness == Liveness::Alive,
            id: summary.id,
            name: summary.name,
            liveness: summary.liveness,
        };
        Ok(Authority {
            number: rotations + 1,
            fingerprint: format!("{:064x}", rotations + 1),
            begins: 1_800_000_000,
            ends: 3_000_000_000,
            hosts: (0..HOSTS.len()).map(host_at).map(host).collect(),
        })
    }

    pub(super) fn remove_one(&self, operator: &str) -> Result<OperatorRemoved, ApiError> {
        let mut state = self.require_cluster()?;
        let found = state.operators.iter().position(|one| one.name == operator);
        let found = found.ok_or_else(|| {
            ApiError::not_found(format!("no person `{operator}` in this cluster"))
                .hint("run `muster access ls` to see who has access")
        })?;
        let gone = state.operators.remove(found);
        Ok(OperatorRemoved { id: gone.id, name: gone.name, stored: 2, alive: 3 })
    }

    pub(super) fn audit_log(&self, limit: usize) -> Result<AuditLog, ApiError> {
        let state = self.require_cluster()?;
        let entry = AuditEntry {
            number: 1,
            at: 1_800_000_000,
            who: "local".to_owned(),
            from: "socket".to_owned(),
            what: "init".to_owned(),
            old: String::new(),
            new: "fake".to_owned(),
            result: "done".to_owned(),
        };
        let entries = [entry].into_iter().take(limit).collect();
        Ok(AuditLog { entries, head: "abc".to_owned(), broken: state.altered.clone() })
    }
}
