//! The check of a member's revision. It only reads the cluster's state, so it runs before anything is contacted.

use std::collections::BTreeSet;

use crate::claims::{Claim, Claims, locked_volume};
use crate::locked_volumes::locked_volumes;
use crate::locks::{self, Locks};
use crate::owners::Owners;
use muster_api::{Advice, Refusal};
use muster_logic::state::State;
use muster_model::{CommandKind, Intent, Origin, Revision, RevisionId, ServiceName};

/// Maximum number of refusals for one revision.
const REFUSALS_MAX: usize = 100;
const LOCKED_HINT: &str = "leave it as it is, or ask an operator";

/// Returns why a member may not replace the revision `from` with `requested`.
pub fn violations(state: &State, requested: &Revision, from: Option<&RevisionId>) -> Vec<Refusal> {
    let app = &requested.app;
    let current = from.and_then(|id| state.revision(app, id)).map(|current| &**current);
    let current = current.filter(|current| current.intent == Intent::Run);
    let before = current.map(Locks::of);
    let stays_locked = |name: &ServiceName| {
        before.as_ref().is_some_and(|before| !before.reasons(name).is_empty())
            && current.is_some_and(|current| locks::is_unchanged(name, current, requested))
    };
    // Any other locked service is refused anyway.
    let locks = Locks::spreading_from(requested, stays_locked);
    let mut refusals = Vec::new();
    for (name, _) in requested.all_deployments() {
        let now = locks.reasons(name);
        // An unchanged service may be locked for another reason, once the first one is removed.
        if !now.is_empty() && !stays_locked(name) {
            let had = before.as_ref().map(|before| before.reasons(name)).unwrap_or_default();
            refusals.extend(changed_lock(name, had, now));
        }
    }
    if let Some(before) = before.as_ref().filter(|_| refusals.is_empty()) {
        for (name, host) in locks.outside_servers().difference(&before.outside_servers()) {
            let message =
                format!("members may not remove `{host}`, the `forward_auth` of service `{name}`");
            refusals.push(refusal(message, LOCKED_HINT));
        }
    }
    let (owners, volumes) = (Owners::of(state), locked_volumes(state, app));
    // What a refused lock shares with other services would only distract.
    let are_locks_kept = refusals.is_empty();
    let claims_of = |revision: &Revision, locks: &Locks<'_>| {
        let mut all = Claims { owners: &owners, app }.of(revision);
        if are_locks_kept {
            let mounts = locks.open().flat_map(|(_, deployment)| deployment.mounts());
            all.extend(mounts.filter_map(|mount| locked_volume(revision, mount, &volumes)));
            all.extend(locks.claims());
        }
        all
    };
    let had: BTreeSet<Claim> =
        current.zip(before.as_ref()).map(|(it, locks)| claims_of(it, locks)).unwrap_or_default();
    let claims = claims_of(requested, &locks);
    refusals
        .extend(claims.difference(&had).map(|it| refusal(may_not_use(&it.description), &it.hint)));
    if are_locks_kept && moves_data(state, requested) {
        refusals
            .push(refusal("members may not move data between hosts".to_owned(), "ask an operator"));
    }
    refusals.dedup();
    refusals.truncate(REFUSALS_MAX);
    refusals
}

/// Warns a member who removes an app that only an operator can deploy again.
pub fn removal_advice(state: &State, requested: &Revision) -> Option<Advice> {
    let running = state.winner(&requested.app).filter(|it| it.intent == Intent::Run);
    let running = running.filter(|_| requested.intent != Intent::Run)?;
    let first = violations(state, running, None).into_iter().next()?;
    Some(Advice {
        message: format!("only an operator can deploy this app again: {}", first.message),
        hint: Some("`muster stop` keeps what an operator has granted".to_owned()),
    })
}

/// Returns why a service that was locked for the reasons `had` cannot be deployed with the reasons that it has `now`.
fn changed_lock(name: &ServiceName, had: &[String], now: &[String]) -> Vec<Refusal> {
    let added = now.iter().filter(|reason| !had.contains(reason)).map(|reason| {
        let message = format!("members may not deploy service `{name}` with {reason}");
        refusal(message, "remove it, or ask an operator to deploy the app, which locks the service")
    });
    let mut all: Vec<Refusal> = added.collect();
    if let Some(reason) = now.first().filter(|_| all.is_empty()) {
        let message = format!("members may not change service `{name}`, because it has {reason}");
        all.push(refusal(message, LOCKED_HINT));
    }
    all
}

/// Returns true if a revision has an order or a location of data that is not copied from a stored revision.
fn moves_data(state: &State, requested: &Revision) -> bool {
    // The coordinator sets the other fields.
    let Origin { host, command, at: _, by: _, asked: _, snapshot: _ } = &requested.origin;
    let stored = || state.revisions(&requested.app).map(|(_, revision)| revision);
    let is_new_host = !host.as_str().is_empty() && stored().all(|it| it.origin.host != *host);
    let has_paths = requested.all_deployments().any(|(_, deployment)| deployment.has_binds());
    let has_new_order = requested.all_deployments().any(|(name, deployment)| {
        let new = &deployment.placement;
        let known = || stored().filter_map(|it| it.deployment(name)).map(|it| &it.placement);
        let is_known =
            |(data, place)| known().any(|old| old.replica_data.get::<String>(data) == Some(place));
        new.data_from.is_some()
            && known()
                .all(|old| (&old.data_from, &old.data_host) != (&new.data_from, &new.data_host))
            || !new.replica_data.iter().all(is_known)
    });
    let is_copy = stored().any(|it| it.origin == requested.origin);
    is_new_host && has_paths
        || has_new_order
        || CommandKind::of(command).is_about_volumes() && !is_copy
}

pub(crate) fn may_not_use(what: &str) -> String {
    format!("members may not use {what}")
}

fn refusal(message: String, hint: &str) -> Refusal {
    Refusal { message, hint: Some(hint.to_owned()), image: None }
}
