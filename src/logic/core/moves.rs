//! Advances this host's part in moves, and keeps containers away from data that is changing hosts.

use std::collections::BTreeMap;

use super::freeze::{Freeze, affected};
use super::{Core, Effect};
use crate::host::Desired;
use crate::host::operation::Observation;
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
    /// Stops the replicas that mount data of a move.
    pub(super) fn hold(
        &self,
        desired: &mut [Desired<'_>],
        view: &ClusterView<'_>,
        seen: &Observation,
    ) {
        let blocked = self.work.blocked.iter().map(|name| (name.clone(), Freeze::Everyone));
        let blocked: BTreeMap<String, Freeze> = blocked.collect();
        for item in affected(desired, view, seen, &blocked) {
            item.keep_stopped(None);
            item.kept_out = Some("its data is moving to another host");
        }
    }
}

impl Core {
    /// Returns what this host has to do for moves. Report each result with [`super::StandbyEvent::MoveStep`].
    pub fn move_tasks(&self) -> &[Task] {
        &self.moves.work.tasks
    }

    /// Returns true if a container start, a backup or a restore may be about to access a volume.
    pub fn is_busy_on(&self, volume: &str) -> bool {
        self.is_starting_on(volume) || is_frozen(&self.frozen, volume)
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
            draft.accept_orders(&mut self.rng, |name| is_frozen(&self.frozen, name));
        }
        let report;
        (report, self.moves.work) = draft.finish();
        if self.state.standbys_of(&self.me) != Some(&report) {
            self.publish_record(RecordKey::Standbys, &Fact::Standbys(Box::new(report)), out);
        }
    }
}

fn is_frozen(frozen: &BTreeMap<String, Freeze>, volume: &str) -> bool {
    frozen.keys().any(|name| is_within(name, volume) || is_within(volume, name))
}
