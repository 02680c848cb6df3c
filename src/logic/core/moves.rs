//! Advances this host's part in moves.

use std::collections::BTreeMap;

use super::freeze::Freeze;
use super::{Core, Effect};
use crate::view::ClusterView;
use crate::volumes::moves::protocol::{Draft, Work};
use crate::volumes::moves::{RequestId, Step, Task};
use muster_model::{Fact, RecordKey, WallSeconds, is_within};

/// What the core remembers about moves, besides its record.
#[derive(Debug, Clone, Default)]
pub(super) struct Moves {
    work: Work,
    /// Whether the stored stages are known to be from this run of the agent.
    is_current: bool,
}

impl Moves {
    /// Returns the data that no container may mount.
    pub(super) fn locked(&self) -> BTreeMap<String, Freeze> {
        self.work.blocked.iter().map(|name| (name.clone(), Freeze::Everyone)).collect()
    }
}

impl Core {
    /// Returns what this host has to do for moves. Report each result with [`super::StandbyEvent::MoveStep`].
    pub fn move_tasks(&self) -> &[Task] {
        &self.moves.work.tasks
    }

    /// Returns true if a container start, a backup or a restore may be about to access a volume.
    pub fn is_busy_on(&self, volume: &str) -> bool {
        self.is_starting_on(volume) || overlaps(&self.frozen, volume)
    }

    /// Advances moves, with the result of a task if there is one. New moves only begin once the state is `settled`.
    pub(super) fn advance_moves(
        &mut self,
        now: WallSeconds,
        result: Option<((RequestId, Step), Result<(), String>)>,
        settled: bool,
        out: &mut Vec<Effect>,
    ) {
        let was_current = std::mem::replace(&mut self.moves.is_current, true);
        let view = ClusterView::new(self.pool, &self.me, &self.state, &self.membership);
        let Some(mut draft) = Draft::new(&view).filter(|_| !self.state.is_removed(&self.me)) else {
            self.moves.work = Work::default();
            return;
        };
        // A host that cannot store its stages cannot publish them either, so its services would stay down.
        if !was_current || self.steps_aside {
            draft.reset_outgoing();
        }
        draft.update_outgoing();
        draft.update_incoming();
        if let Some((task, result)) = result {
            draft.complete(task, result, now);
            draft.update_outgoing();
        }
        if settled && !self.steps_aside {
            draft.accept_orders(&mut self.rng, |name| overlaps(&self.frozen, name));
        }
        let report;
        (report, self.moves.work) = draft.finish();
        if self.state.standbys_of(&self.me) != Some(&report) {
            self.publish_record(RecordKey::Standbys, &Fact::Standbys(Box::new(report)), out);
        }
    }
}

fn overlaps(frozen: &BTreeMap<String, Freeze>, volume: &str) -> bool {
    frozen.keys().any(|name| is_within(name, volume) || is_within(volume, name))
}
