//! Determines a token's dependencies and whether it is still valid. Tokens are bound to keys rather than names, so
//! reusing a name does not revive them. Pure.

use std::collections::BTreeSet;

use crate::access::dashboard::stored::Session;
use muster_api::{ApiError, Principal, forbidden};
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_model::{Fact, HostId, RecordKey, WallSeconds};
use muster_swarm::{Dependencies, IssuedToken, Purpose};

/// Returns what a token that `principal` creates now depends on.
///
/// # Errors
///
/// If the principal's dashboard session has just ended.
pub(super) fn dependencies(
    state: &State,
    principal: &Principal,
    purpose: &Purpose,
    now: WallSeconds,
) -> Result<Dependencies, ApiError> {
    let (operators, session) = match principal {
        Principal::Local => (Vec::new(), None),
        Principal::Operator(caller) => match Session::hash_of(caller) {
            None => (vec![caller.id.clone()], None),
            Some(hash) => {
                let session = Session::with_hash(state, &hash, now);
                (session.ok_or_else(|| forbidden("the session has ended"))?.operators, Some(hash))
            }
        },
    };
    Ok(Dependencies { operators, session, former_namesakes: removed_namesakes(state, purpose) })
}

/// Checks a token of this host.
///
/// # Errors
///
/// Why it has ended.
pub(super) fn check(core: &Core, token: &IssuedToken, now: WallSeconds) -> Result<(), ApiError> {
    let state = core.state();
    check_removals(state, core.me(), token)?;
    match &token.dependencies.session {
        Some(hash) if Session::with_hash(state, hash, now).is_none() => {
            Err(invalid_token("the dashboard session that created it has ended"))
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks a token of the host `issuer` against removals. They are permanent, so a host that is not up to date never
/// rejects a valid token.
///
/// # Errors
///
/// Why it has ended.
pub(crate) fn check_removals(
    state: &State,
    issuer: &HostId,
    token: &IssuedToken,
) -> Result<(), ApiError> {
    let Dependencies { operators, session: _, former_namesakes } = &token.dependencies;
    if state.is_removed(issuer) {
        return Err(invalid_token("the host that issued it was removed from the cluster"));
    }
    if operators.iter().any(|id| state.is_removed(id)) {
        return Err(invalid_token("the person who created it was removed from the cluster"));
    }
    // Otherwise, a second invitation would let a removed person back in.
    if !removed_namesakes(state, &token.purpose).is_subset(former_namesakes) {
        return Err(invalid_token("the person that it invites was removed from the cluster"));
    }
    Ok(())
}

/// Returns the keys of removed people with the name that a token invites.
fn removed_namesakes(state: &State, purpose: &Purpose) -> BTreeSet<HostId> {
    let Purpose::Operator(invitation) = purpose else { return BTreeSet::new() };
    let namesakes = state.facts().filter_map(|(_, key, fact)| match (key, fact) {
        (RecordKey::Operator(id), Fact::Operator(operator)) if operator.name == invitation.name => {
            Some(id)
        }
        (_, _) => None,
    });
    namesakes.filter(|id| state.is_removed(id)).cloned().collect()
}

fn invalid_token(reason: &str) -> ApiError {
    forbidden(format!("this token is no longer valid: {reason}"))
        .hint("ask an operator for a new one")
}
