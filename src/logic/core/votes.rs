//! Publishes this host's [votes](crate::volumes::standby::votes) on takeovers.

use super::{Core, Effect, Now};
use crate::volumes::standby::votes::{failures, next};
use muster_model::{HostId, HostStandbys, Liveness};

impl Core {
    /// Updates this host's claims and votes. Must run after `reconcile`, which updates `given_up`.
    pub(super) fn vote(&mut self, now: Now, out: &mut Vec<Effect>) {
        let may_need_vote = |(host, report): (&HostId, &HostStandbys)| {
            !report.votes.ballots.is_empty()
                || !report.given_up.is_empty()
                || report.fenced.is_some() && self.membership.liveness(host) == Liveness::Dead
        };
        if !self.state.standbys().any(may_need_vote) || self.state.is_removed(&self.me) {
            return;
        }
        let view = self.view().with_clock(now.wall, &self.announced_since);
        let (mut failures, wait) = failures(&view);
        // Until the engine has answered, `given_up` is left over from the previous agent.
        failures.retain(|set, _| self.observed || set.from != self.me);
        // A vote that is only published once the disk has room could stop an owner that has resumed.
        failures.retain(|_, _| !self.steps_aside);
        let (n_written, n_stored) = self.vote_writes;
        let votes = next(&view, &failures, n_stored == n_written);
        if self.state.standbys_of(&self.me).map_or(!votes.is_unused(), |own| own.votes != votes) {
            self.update_standbys(out, |report| report.votes = votes);
            // With a witness, no other host's vote shows that a claim is on disk.
            self.vote_writes.0 += 1;
            out.push(Effect::Barrier(self.vote_writes.0));
        }
        if let Some(wait) = wait {
            self.replan_at(now.moment + wait);
        }
    }
}
