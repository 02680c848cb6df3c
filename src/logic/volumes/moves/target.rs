//! The target of a move: keeps its own entry until the source knows the outcome, and cleans up after a failure.

use muster_data::Role;

use super::protocol::Draft;
use super::records;
use muster_model::{RecordKey, SetMove};

impl Draft<'_> {
    /// Adds entries for new moves to this host, and drops the entries of finished moves.
    pub(crate) fn update_incoming(&mut self) {
        let view = self.view;
        for (source, set) in records::outgoing(view).filter(|(_, set)| set.to == *view.me) {
            let is_new =
                source.open_operation(set).is_some_and(|operation| operation.is_cancellable())
                    && self.report.moves.set(set.id).is_none();
            if is_new && !self.is_over(set) {
                self.report.moves.sets.push(set.clone());
            }
        }
        let sets = self.report.moves.sets.iter();
        let over: Vec<SetMove> =
            sets.filter(|set| set.to == *view.me && self.is_over(set)).cloned().collect();
        for set in over {
            let is_last_copy = view.state.is_removed(&set.from);
            match self.report.moves.role(&set) {
                Some(Role::Owner) => self.remove(&set),
                Some(Role::Installing) if is_last_copy && !records::is_superseded(view, &set) => {}
                role if is_last_copy || role == Some(Role::Installing) => {
                    self.set_failure(&set, "the move was abandoned".to_owned());
                }
                _ => self.remove(&set),
            }
        }
    }

    /// Records that the items are the current copy again, if they had ever left this host.
    pub(super) fn record_install(&mut self, set: &SetMove) {
        self.report.handed_over.retain(|name, _| !set.has(name));
        // Earlier takeovers concern the copies that the new volumes replace.
        for name in set.names() {
            let number = records::last_takeover(self.view, name).min(set.takeover);
            self.report.done.extend((number > 0).then(|| (name.clone(), number)));
        }
        let facts = self.view.state.record(self.view.me, &RecordKey::Host);
        self.report.listed_since = facts.map(|record| record.version);
    }

    /// Returns true if the files of a failed move have to be set aside. They may be half in place, or all that is left of
    /// a removed host. A partial copy from a source that still exists stays for the next attempt.
    pub(super) fn must_discard(&self, set: &SetMove) -> bool {
        let is_installing = self.report.moves.role(set) == Some(Role::Installing);
        set.to == *self.view.me
            && set.failure.is_some()
            && self.is_over(set)
            && (is_installing || self.view.state.is_removed(&set.from))
    }

    /// Returns true if the files of an earlier move of the same data are still in the way.
    pub(super) fn awaits_earlier_move(&self, set: &SetMove) -> bool {
        let mut earlier = self.report.moves.sets.iter().take_while(|other| other.id != set.id);
        earlier.any(|other| self.must_discard(other) && set.names().any(|name| other.has(name)))
    }

    /// Returns true if the source is no longer waiting on this host.
    fn is_over(&self, set: &SetMove) -> bool {
        let view = self.view;
        view.state.is_removed(&set.from)
            || records::is_superseded(view, set)
            || records::of(view, &set.from)
                .is_none_or(|source| source.open_operation(set).is_none())
    }
}
