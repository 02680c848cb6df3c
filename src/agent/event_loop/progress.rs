//! Progress of an operation.

use super::core_handle::CoreHandle;
use muster_logic::core::Event;
use muster_logic::host::operation::OperationId;
use muster_model::Phase;

/// Reports the progress of an operation to the core.
#[derive(Debug)]
pub(crate) struct Progress {
    pub(crate) id: OperationId,
    pub(crate) core: CoreHandle,
}

impl Progress {
    pub(crate) async fn report(&self, phase: Phase) {
        self.core.event(Event::Progress(self.id, phase, None)).await;
    }

    /// Reports the progress of a transfer.
    pub(crate) async fn report_received(&self, message: String) {
        self.core.event(Event::Progress(self.id, Phase::Pulling, Some(message))).await;
    }
}
