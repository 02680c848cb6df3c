//! Publishes this host's [votes](crate::volumes::standby::votes) on takeovers, and keeps containers away from data that
//! another host may have won.

use std::time::Duration;

use super::{Core, Effect, Now};
use crate::host::Desired;
use crate::view::ClusterView;
use crate::volumes::missing::needs;
use crate::volumes::standby::votes::{contested, failures, next};
use muster_model::{HostId, HostStandbys, Liveness, is_within};

/// Time within which a failed write is reported. With a witness, no other host's vote shows that a claim is on disk.
const WRITE_REPORT_DELAY: Duration = Duration::from_millis(200);

/// Stops the replicas whose data may have been taken over.
pub(super) fn hold_contested(desired: &mut [Desired<'_>], view: &ClusterView<'_>) {
    let contested = contested(view);
    let is_contested = |name: &String| contested.keys().any(|volume| is_within(name, volume));
    for item in desired.iter_mut().filter(|_| !contested.is_empty()) {
        if needs(view, item.assignment).keys().any(is_contested) {
            item.keep_stopped(None);
            item.kept_out = item.kept_out.or(Some("a standby copy may have taken over its data"));
        }
    }
}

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
        let votes = next(&view, &failures, now.moment >= self.votes_stored_at);
        if self.state.standbys_of(&self.me).map_or(!votes.is_unused(), |own| own.votes != votes) {
            self.votes_stored_at = now.moment + WRITE_REPORT_DELAY;
            self.update_standbys(out, |report| report.votes = votes);
        }
        let due = wait.map(|wait| now.moment + wait).into_iter().chain([self.votes_stored_at]);
        if let Some(at) = due.filter(|at| *at > now.moment).min() {
            self.replan_at(at);
        }
    }
}
