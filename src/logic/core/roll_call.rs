//! Delays an automatic takeover until a majority answers a fresh probe, or the wait times out.
//!
//! A coordinator takes seconds to notice that it is cut off. A takeover that it planned meanwhile would stay unknown to
//! the other hosts, and could later supersede whatever they have done instead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::exchange::send_probes;
use super::{Core, Effect};
use crate::membership::Membership;
use crate::view::ClusterView;
use crate::volumes::moves::records::last_takeover;
use crate::volumes::standby::MEMBERS_MIN;
use muster_model::{AppName, HostId, Moment, Plan};

/// Interval between probes of the voters that have not answered.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum wait. An isolated host has noticed by then, so any silent voters must be reachable indirectly.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The plans that wait for answers, by app.
#[derive(Debug, Clone, Default)]
pub(super) struct RollCalls(BTreeMap<AppName, RollCall>);

#[derive(Debug, Clone)]
struct RollCall {
    began: Moment,
    voters: BTreeSet<HostId>,
}

impl RollCalls {
    /// Returns true if a plan may be published. `earlier` has the roll calls from the previous round of planning.
    pub(super) fn admits(
        &mut self,
        earlier: &Self,
        now: Moment,
        (view, membership): (&ClusterView<'_>, &Membership),
        plan: &Plan,
    ) -> bool {
        let Some(voters) = voters(view, plan) else { return true };
        let began = earlier.0.get(&plan.app).map_or(now, |call| call.began);
        let is_over = membership.last_majority(voters) > Some(began) || now.since(began) >= TIMEOUT;
        if !is_over {
            self.0.insert(plan.app.clone(), RollCall { began, voters: voters.clone() });
        }
        is_over
    }
}

impl Core {
    /// Probes the voters for which plans wait.
    pub(super) fn call_roll(&mut self, now: Moment, out: &mut Vec<Effect>) {
        let mut probes = Vec::new();
        for RollCall { began, voters } in self.roll_calls.0.values() {
            self.membership.probe_unless_answered(voters, *began, &mut probes);
        }
        send_probes(probes, out);
        if !self.roll_calls.0.is_empty() {
            self.replan_at(now + PROBE_INTERVAL);
        }
    }
}

/// Returns the hosts whose majority decides a plan's new automatic takeover, if it has one. With two hosts, the witness
/// decides.
fn voters<'a>(view: &ClusterView<'a>, plan: &Plan) -> Option<&'a BTreeSet<HostId>> {
    let is_requested =
        |volume: &String| view.promoted.is_some_and(|requests| requests.contains_key(volume));
    let (_, takeover) = plan.takeovers.iter().find(|(volume, takeover)| {
        let mut known = view.plans_of(&plan.app).filter_map(|(_, it)| it.takeovers.get(*volume));
        !known.any(|other| other.number >= takeover.number)
            && takeover.number > last_takeover(view, volume)
    })?;
    let voters = &view.state.standbys_of(&takeover.from)?.voters;
    (voters.len() >= MEMBERS_MIN && !plan.takeovers.keys().any(is_requested)).then_some(voters)
}
