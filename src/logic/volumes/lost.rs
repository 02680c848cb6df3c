//! Data that was on a removed host: whether a change may go on without it, and what is left of it.

use super::aside;
use crate::state::State;
use crate::view::ClusterView;
use muster_model::{Intent, Revision, Waiting};

/// Returns lost data that a change would give up by accident, as `start` and `scale` would.
pub fn given_up_by_accident<'v>(
    view: &ClusterView<'v>,
    requested: &Revision,
) -> Option<&'v String> {
    let origin = &requested.origin;
    let is_from_file = origin.host.as_str().is_empty();
    let is_deliberate = is_from_file || origin.kind().may_discard_lost_data();
    lost_data(view.state, requested).filter(|_| !is_deliberate)
}

/// Returns lost data that blocks a replica from starting.
pub fn lost_data<'s>(state: &'s State, requested: &Revision) -> Option<&'s String> {
    let plan = state.plan(&requested.app).filter(|_| requested.intent == Intent::Run)?;
    plan.waiting.values().find_map(|waiting| {
        let Waiting::DataOnDeadHost { data, host } = waiting else { return None };
        state.is_removed(&host.as_str().into()).then_some(data)
    })
}

/// Returns the name of the copy of a volume or folder that was set aside last, on any host.
pub fn newest_local_copy<'a>(view: &ClusterView<'a>, name: &str) -> Option<&'a String> {
    let all = view.hosts.values().flat_map(|host| &host.facts.volumes);
    all.filter(|one| aside::split(one).is_some_and(|(original, _)| original == name)).max()
}
