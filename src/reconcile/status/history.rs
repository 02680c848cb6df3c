//! The times and exits of a container that its status reports.

use crate::Instance;
use muster_model::{Container, ContainerState, Past, WallSeconds};

/// Returns the start time of an exited process. For a running process, the phase already implies the time.
pub(super) fn last_start_time(container: &Container) -> Option<WallSeconds> {
    container.state.exit_code()?;
    start_time(container)
}

pub(super) fn start_time(container: &Container) -> Option<WallSeconds> {
    seconds(container.started)
}

/// Converts the engine's time. The engine reports 0 for events that have not happened.
fn seconds(nanos: i64) -> Option<WallSeconds> {
    let seconds = u64::try_from(nanos).ok()? / 1_000_000_000;
    (seconds > 0).then_some(WallSeconds(seconds))
}

pub(super) fn is_stopped_manually(container: &Container, instance: &Instance) -> bool {
    let has_ended = matches!(container.state, ContainerState::Exited { .. });
    has_ended && instance.stopped_by_hand == Some(container.started)
}

pub(super) fn container_history(
    container: &Container,
    instance: &Instance,
    stopped_by_hand: bool,
) -> Past {
    let has_ended = container.state.exit_code().is_some();
    Past {
        id: Some(container.id.clone()),
        created: seconds(container.created),
        ended: seconds(container.ended).filter(|_| has_ended),
        last_exit: instance.last_exit.filter(|_| !has_ended),
        stopped_by_hand,
        exposes: container.exposes,
        ..Past::default()
    }
}
