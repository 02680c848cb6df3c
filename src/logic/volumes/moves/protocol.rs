//! Feeds this host's ledger to [`muster_data::step`], and turns the effects into tasks for the agent.

use std::collections::BTreeSet;

pub use muster_data::RequestId;
use muster_data::{
    Action, Blocked, Contact, Disks, Effect, Input, Ledger, Peer, Purpose, Refusal, Role, View,
};

use super::records;
use crate::view::ClusterView;
use muster_model::{HostId, HostMoves, HostStandbys, Liveness, SetMove, WallSeconds, is_within};

/// Work on the files or containers of a move. It can be interrupted and repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// The target copies the data while its services run.
    Precopy,
    /// The source waits until no container uses the data.
    Stop,
    /// The target copies the last changes.
    FinalSync,
    /// The target renames the copies into place.
    Install,
    /// The target sets aside what it has of a move that it cannot complete.
    Discard,
}

/// A step that this host has to take.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Task {
    /// What to do.
    pub step: Step,
    /// The move.
    pub set: SetMove,
}

impl Task {
    /// Identifies the task among the tasks of a host.
    pub fn key(&self) -> (RequestId, Step) {
        (self.set.id, self.step)
    }
}

/// Pending work, derived from a host's ledger.
#[derive(Debug, Clone, Default)]
pub(crate) struct Work {
    pub(crate) tasks: Vec<Task>,
    /// The volumes and folders that no container may use.
    pub(crate) blocked: BTreeSet<String>,
}

/// The next version of this host's record, while it is being worked out.
pub(crate) struct Draft<'v> {
    pub(super) view: &'v ClusterView<'v>,
    pub(super) report: HostStandbys,
    effects: Vec<Effect<HostId>>,
}

impl<'v> Draft<'v> {
    /// Starts from the current record. Returns `None` unless this host takes part in a move.
    pub(crate) fn new(view: &'v ClusterView<'v>) -> Option<Self> {
        let report = view.state.standbys_of(view.me);
        // The entry of a finished move only needs attention once its revision is replaced.
        let is_active = |moves: &HostMoves, set: &SetMove| {
            set.to == *view.me || moves.role(set).is_some() || !records::is_ordered(view, set)
        };
        let takes_part = report
            .is_some_and(|own| own.moves.sets.iter().any(|set| is_active(&own.moves, set)))
            || records::outgoing(view)
                .any(|(source, set)| set.to == *view.me && source.open_operation(set).is_some())
            || super::progress::waiting_orders(view).iter().any(|one| one.from == *view.me);
        takes_part.then(|| Self {
            view,
            report: report.cloned().unwrap_or_default(),
            effects: Vec::new(),
        })
    }

    /// Applies the result of a task, unless it is no longer pending.
    pub(crate) fn complete(
        &mut self,
        (id, step): (RequestId, Step),
        result: Result<(), String>,
        now: WallSeconds,
    ) {
        self.observe();
        let Some(Task { set, .. }) = self.tasks().into_iter().find(|task| task.key() == (id, step))
        else {
            return;
        };
        let Some(effect) = self.effect(&set, step).cloned() else {
            // Only a discard has no effect. A failed discard stays pending.
            return result.map_or((), |()| self.remove(&set));
        };
        if let Some(own) = self.report.moves.sets.iter_mut().find(|own| own.id == id)
            && step == Step::FinalSync
        {
            own.synced_at = Some(now);
        }
        let input = match (result, step) {
            (Ok(()), Step::Precopy | Step::FinalSync) => Input::Fetched(effect, 0),
            (Ok(()), _) => Input::Done(effect),
            (Err(reason), _) => {
                self.set_failure(&set, reason);
                Input::Failed(effect)
            }
        };
        self.apply(input).expect("only requests are refused");
    }

    /// Returns the record and the work that follows from it.
    pub(crate) fn finish(mut self) -> (HostStandbys, Work) {
        self.observe();
        let moves = &self.report.moves;
        let blocked = moves.sets.iter().filter(|set| match set.from == *self.view.me {
            true => self.with_view(|view| {
                let is_held = |id| !matches!(view.may_write(id), Ok(()) | Err(Blocked::Missing));
                moves.open_operation(set).is_some() && set.items.keys().copied().any(is_held)
            }),
            false => moves.role(set) == Some(Role::Installing),
        });
        let blocked = blocked.flat_map(SetMove::names).cloned().collect();
        let work = Work { tasks: self.tasks(), blocked };
        (self.report, work)
    }

    /// Applies the rules that need no input.
    pub(super) fn observe(&mut self) {
        self.apply(Input::Observed).expect("only requests are refused");
    }

    /// Takes one step, and records the commits and installs that it causes.
    pub(super) fn apply(&mut self, input: Input<HostId>) -> Result<(), Refusal> {
        let before = self.report.moves.clone();
        (self.report.moves.ledger, self.effects) =
            self.with_view(|view| muster_data::step(view, &input))?;
        for set in &before.sets {
            match (before.role(set), self.report.moves.role(set)) {
                (Some(Role::Owner), Some(Role::Demoting)) => self.record_commit(set),
                (Some(Role::Installing), Some(Role::Owner)) => self.record_install(set),
                _ => {}
            }
        }
        // A fetch writes to the copy itself, which nothing else reads.
        match self.effects.iter().find(|effect| effect.action == Action::Apply) {
            Some(effect) => self.apply(Input::Done(effect.clone())),
            None => Ok(()),
        }
    }

    /// Records why this host abandons a move. The first reason stays.
    pub(super) fn set_failure(&mut self, set: &SetMove, reason: String) {
        if let Some(own) = self.report.moves.sets.iter_mut().find(|own| own.id == set.id) {
            own.failure.get_or_insert(reason);
        }
    }

    /// Drops the items of a move from the ledger.
    pub(super) fn forget(&mut self, set: &SetMove) {
        self.report.moves.ledger.forget(|id| set.items.contains_key(id));
    }

    /// Drops all traces of a move.
    pub(super) fn remove(&mut self, set: &SetMove) {
        self.forget(set);
        self.report.moves.sets.retain(|own| own.id != set.id);
    }

    fn tasks(&self) -> Vec<Task> {
        let next_step = |set: &SetMove| {
            if self.must_discard(set) {
                return Some(Step::Discard);
            }
            let mut steps = [Step::Precopy, Step::Stop, Step::FinalSync, Step::Install].into_iter();
            let is_due = set.failure.is_none() && !self.awaits_earlier_move(set);
            steps.find(|step| is_due && self.effect(set, *step).is_some())
        };
        let sets = self.report.moves.sets.iter();
        sets.filter_map(|set| Some(Task { step: next_step(set)?, set: set.clone() })).collect()
    }

    fn effect(&self, set: &SetMove, step: Step) -> Option<&Effect<HostId>> {
        let mut own = self.effects.iter().filter(|effect| effect.items.keys().eq(set.items.keys()));
        own.find(|effect| {
            matches!(
                (step, &effect.action),
                (Step::Precopy, Action::Fetch { purpose: Purpose::Warmup(_), .. })
                    | (Step::Stop, Action::Stop)
                    | (Step::FinalSync, Action::Fetch { purpose: Purpose::Final(_), .. })
                    | (Step::Install, Action::Install)
            )
        })
    }

    fn with_view<T>(&self, decide: impl FnOnce(&View<'_, HostId>) -> T) -> T {
        let (view, empty) = (self.view, Ledger::default());
        let others = view.hosts.keys().filter(|host| **host != view.me);
        let peers = others.map(|host| Peer {
            host: (*host).clone(),
            ledger: records::of(view, host).map_or(&empty, |moves| &moves.ledger),
            contact: if absence(view, host).is_some() {
                Contact::Silent
            } else {
                Contact::Unconfirmed
            },
        });
        let peers: Vec<_> = peers.collect();
        let lost = self.report.moves.sets.iter().filter(|set| match set.from == *view.me {
            true => missing_item(view, set).is_some(),
            // That makes a target resign, which gives the data back to the source.
            false => set.failure.is_some(),
        });
        let missing = lost.flat_map(|set| set.items.keys().copied()).collect();
        let disks = Disks { missing, ..Disks::default() };
        let ledger = &self.report.moves.ledger;
        decide(&View { me: view.me, ledger, peers: &peers, witness: None, disks: &disks })
    }
}

/// Returns why a host cannot take part in a move, as the end of a sentence about it.
pub(super) fn absence(view: &ClusterView<'_>, host: &HostId) -> Option<&'static str> {
    match view.hosts.get(host) {
        None => Some("has left the cluster"),
        Some(found) if found.liveness == Liveness::Dead => Some("stopped responding"),
        Some(found) if found.facts.steps_aside => Some("cannot write to its disk"),
        Some(found) if !found.facts.commits_moves => Some("has an older version"),
        Some(_) => None,
    }
}

/// Describes an item that this host cannot find.
pub(super) fn missing_item(view: &ClusterView<'_>, set: &SetMove) -> Option<String> {
    let mut missing = view.hosts.get(view.me)?.facts.missing_data.iter();
    let (name, loss) = missing.find(|(name, _)| set.names().any(|item| is_within(name, item)))?;
    Some(format!("`{name}` {}", loss.reason))
}
