//! Progress of an operation.

use super::core_handle::CoreHandle;
use muster_logic::core::Event;
use muster_logic::operation::OperationId;
use muster_model::Phase;

/// Reports the progress of an operation to the core.
#[derive(Debug)]
pub(super) struct Progress {
    /// Id of the operation.
    pub(super) id: OperationId,
    /// The core.
    pub(super) core: CoreHandle,
}

impl Progress {
    /// Reports the current phase.
    pub(super) async fn report(&self, phase: Phase) {
        self.core.event(Event::Progress(self.id, phase, None)).await;
    }

    /// Reports the progress of a transfer.
    pub(super) async fn report_received(&self, message: String) {
        self.core.event(Event::Progress(self.id, Phase::Pulling, Some(message))).await;
    }
}
