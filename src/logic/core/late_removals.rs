//! Tells whether this host has learned of `down -v` as it happened, without comparing clocks.

use std::collections::BTreeMap;

use crate::view::ClusterView;
use muster_model::{AppName, Intent, Liveness};

/// Tracks `down -v` for apps with volumes on this host.
#[derive(Debug, Clone, Default)]
pub(super) struct LateRemovals {
    /// Whether this host had caught up with the others at the last update.
    was_settled: bool,
    /// The sequence of each removal, and whether it was late.
    seen: BTreeMap<AppName, (u64, bool)>,
}

impl LateRemovals {
    /// Judges new removals. A removal is late if it arrives while this host catches up, or from a host out of contact.
    pub(super) fn update(
        &mut self,
        view: &ClusterView<'_>,
        volumes: &[(String, AppName)],
        is_settled: bool,
    ) {
        let is_in_touch = std::mem::replace(&mut self.was_settled, is_settled) && is_settled;
        let judge = |(_, app): &(String, AppName)| {
            let removal =
                view.state.winner(app).filter(|it| it.intent == Intent::RemoveWithVolumes)?;
            let known = self.seen.get(app).filter(|(sequence, _)| *sequence == removal.sequence);
            let origin = &removal.origin.host;
            let is_late =
                origin != view.me && (!is_in_touch || view.liveness(origin) == Liveness::Dead);
            Some((app.clone(), known.copied().unwrap_or((removal.sequence, is_late))))
        };
        self.seen = volumes.iter().filter_map(judge).collect();
    }

    /// Returns true if this host has learned of the removal of an app late.
    pub(super) fn contains(&self, app: &AppName) -> bool {
        self.seen.get(app).is_some_and(|(_, is_late)| *is_late)
    }
}
