//! Reasons for an agent to stop.

use std::collections::BTreeSet;

use tokio::sync::watch;

use muster_logic::state::quarantine::Suspect;

/// Why an agent stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ExitReason {
    /// It was asked to stop.
    Requested,
    /// It has to restart with another subnet.
    SubnetChanged,
    /// Its missing state has reappeared.
    StateFound,
    /// Its core or an essential task panicked. The next core has to ignore this data.
    Panicked(BTreeSet<Suspect>),
}

/// Waits until the agent has to restart, and returns the reason.
pub(crate) async fn await_restart(end: &watch::Sender<Option<ExitReason>>) -> ExitReason {
    let mut end = end.subscribe();
    let reason = end.wait_for(Option::is_some).await;
    reason.ok().and_then(|end| end.clone()).unwrap_or(ExitReason::Requested)
}
