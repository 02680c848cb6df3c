//! Access to the state of a host.

use std::collections::BTreeSet;

use super::Core;
use crate::host::HostMachine;
use crate::membership::Membership;
use crate::state::State;
use crate::state::suspect::Suspect;
use crate::view::ClusterView;
use muster_model::{HostFacts, HostId, Moment};

impl Core {
    /// Returns this host's view of the cluster.
    pub fn view(&self) -> ClusterView<'_> {
        self.view_at(self.last)
    }

    /// Like [`Self::view`], but measures durations up to `now` instead of the last event.
    pub fn view_at(&self, now: Moment) -> ClusterView<'_> {
        let view = ClusterView::new(self.pool, &self.me, &self.state, &self.membership);
        view.with_times(now.max(self.last), &self.watched)
    }

    /// Returns the id of this host.
    pub fn me(&self) -> &HostId {
        &self.me
    }

    /// Returns the properties that this host reports.
    pub fn facts(&self) -> &HostFacts {
        &self.facts
    }

    /// Returns the membership.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns all records and revisions.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns how many records and revisions other hosts have sent, and how many of them were new.
    pub fn received(&self) -> (u64, u64) {
        self.received
    }

    /// Returns the containers of this host.
    pub fn machine(&self) -> &HostMachine {
        &self.machine
    }

    /// Returns true once the engine has been observed. Until then, [`Self::machine`] has no containers, although they
    /// may be running.
    pub fn has_observed(&self) -> bool {
        self.observed
    }

    /// Returns true once the initial sync with a peer has completed or timed out. Until then, the status of remote
    /// replicas is unknown, because it is not persisted.
    pub fn has_caught_up(&self) -> bool {
        self.last >= self.settle_until
    }

    /// Returns the same core with another quarantine, and derives everything again.
    #[must_use]
    pub fn with_quarantine(&self, quarantine: BTreeSet<Suspect>) -> Self {
        let mut core = self.clone();
        core.state.set_quarantine(quarantine);
        core.derived_from = None;
        core
    }
}
