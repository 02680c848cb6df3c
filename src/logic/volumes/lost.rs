//! Decides whether a change may go on without data that was on a removed host.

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
