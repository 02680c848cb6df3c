//! Decides whether this host holds a floating address. Every host runs one election per address.
//!
//! A holder keeps the address until it fails, or a host with a better priority takes over. Membership only says when
//! to probe: as long as any machine answers for the address, no host takes it. This needs no quorum.

use std::time::Duration;

use super::{Peer, Snapshot, link_problem};
use muster_model::FloatingRole::{Draining, Holding, Standby, Taking};
use muster_model::{
    DrainRules, FloatingActions, FloatingLink, FloatingObservation, FloatingPriority, FloatingRole,
    FloatingStatus, HostId, Moment, stable_hash,
};

/// Time after which the kernel removes the address of an agent that has died or hangs.
pub(super) const LEASE: Duration = Duration::from_secs(3);
/// The lease while it blocks no other host. It covers a restart of the agent.
pub(super) const LONG_LEASE: Duration = Duration::from_secs(30);
/// How long probes must go unanswered.
const PROBE_TIME: Duration = Duration::from_millis(400);
/// Additional delay for each better candidate, up to [`RANK_MAX`] of them.
const RANK_DELAY: Duration = Duration::from_millis(700);
const RANK_MAX: usize = 8;
/// Pause after a failed attempt, and between a holder's checks for duplicates.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Time after which answered probes count as a failed attempt. The lease of a dead agent has expired by then.
const BLOCKED_MAX: Duration = Duration::from_secs(6);
/// Bounds for draining. Packets for new connections may still be on their way, and clients may never close theirs.
const DRAIN_MIN: Duration = Duration::from_secs(1);
const DRAIN_MAX: Duration = Duration::from_secs(3600);
/// Announcements are repeated, because they can be lost.
const N_ANNOUNCEMENTS: u8 = 5;

/// The state of this host for one address.
#[derive(Debug, Default)]
pub struct Election {
    status: FloatingStatus,
    /// When the role last changed.
    since: Moment,
    /// Since when this host has wanted the address.
    wanted_since: Option<Moment>,
    /// Since when its probes have gone unanswered.
    probing_since: Option<Moment>,
    /// When to try again, or to check for duplicates.
    retry_at: Moment,
    announcements_left: u8,
    /// The terms of the other hosts, and whether they hold the address. A change may have redirected the clients.
    rivals: Vec<(u64, bool)>,
    /// The program that is running.
    running: Option<String>,
    /// The program that has routed the address here since the last such change.
    routed_by: Option<String>,
}

impl Election {
    /// Continues from the last report of this host, which may be from the previous agent.
    pub fn resume(now: Moment, status: FloatingStatus) -> Self {
        let role = if status.role == Taking { Standby } else { status.role };
        Self { status: FloatingStatus { role, ..status }, since: now, ..Self::default() }
    }

    /// Returns the report for other hosts.
    pub fn status(&self) -> &FloatingStatus {
        &self.status
    }

    /// Returns true if the next step should follow soon.
    pub fn is_busy(&self) -> bool {
        self.probing_since.is_some() || self.status.role == Taking
    }

    /// Processes an observation. Call it several times per second.
    pub fn step(
        &mut self,
        now: Moment,
        cluster: &Snapshot,
        seen: &FloatingObservation,
    ) -> FloatingActions {
        let mut actions = FloatingActions::default();
        self.observe(now, cluster, seen);
        match self.status.role {
            Standby | Draining => self.campaign(now, cluster, seen, &mut actions),
            Taking if seen.rules != self.rules(cluster) => {}
            Taking
                if cluster.settings.command.is_none()
                    || self.routed_by == cluster.settings.command =>
            {
                self.enter(now, Holding);
                self.hold(now, cluster, seen, &mut actions);
            }
            Taking => self.run_command(cluster, &mut actions),
            Holding => self.hold(now, cluster, seen, &mut actions),
        }
        FloatingActions { lease: self.lease(cluster, seen), rules: self.rules(cluster), ..actions }
    }

    fn observe(&mut self, now: Moment, cluster: &Snapshot, seen: &FloatingObservation) {
        if let Some(result) = &seen.command_result {
            let program = self.running.take();
            self.status.problem = result.clone().err();
            if result.is_ok() {
                self.routed_by.clone_from(&program);
                self.status.command = program;
            } else {
                self.routed_by = None;
                if self.status.role == Taking {
                    self.enter(now, Standby);
                }
                self.retry_at = now + RETRY_INTERVAL;
            }
        }
        let problem = link_problem(&cluster.settings, &seen.link).or_else(|| seen.failure.clone());
        let was_ineligible = self.status.priority == FloatingPriority::Ineligible;
        self.status.priority =
            if problem.is_some() { FloatingPriority::Ineligible } else { cluster.priority };
        if problem.is_some() || was_ineligible {
            self.status.problem = problem;
        }
        self.status.next_hop =
            if let FloatingLink::OnLink(own) = seen.link { Some(own) } else { None };
        let age = now.since(self.since);
        let is_over = match self.status.role {
            Standby | Taking => false,
            // The lease has expired, so another host may have the address by now.
            Holding => !seen.is_assigned,
            Draining => {
                !seen.is_assigned || seen.is_drained && age >= DRAIN_MIN || age >= DRAIN_MAX
            }
        };
        if is_over || self.status.priority == FloatingPriority::Ineligible {
            self.enter(now, Standby);
        }
    }

    fn enter(&mut self, now: Moment, role: FloatingRole) {
        (self.status.role, self.since, self.retry_at) = (role, now, now);
        (self.wanted_since, self.probing_since) = (None, None);
        if role == Holding {
            (self.announcements_left, self.status.problem) = (N_ANNOUNCEMENTS, None);
        }
    }

    /// Takes the address if it is free, or if its holder has a worse priority.
    fn campaign(
        &mut self,
        now: Moment,
        cluster: &Snapshot,
        seen: &FloatingObservation,
        actions: &mut FloatingActions,
    ) {
        let priority = self.status.priority;
        let holders = cluster.peers.iter().filter(|peer| peer.is(Holding));
        let holder = holders.max_by_key(|peer| peer.claim());
        if !priority.is_candidate() || holder.is_some_and(|peer| peer.status.priority <= priority) {
            (self.wanted_since, self.probing_since, self.retry_at) = (None, None, now);
            self.status.problem.take_if(|_| priority.is_candidate());
            return;
        }
        if now < self.retry_at
            || self.running.is_some()
            || cluster.peers.iter().any(|peer| peer.is(Taking))
        {
            self.probing_since = None;
            return;
        }
        let wanted_since = *self.wanted_since.get_or_insert(now);
        actions.probe = holder.is_none() && cluster.settings.command.is_none();
        if let Some(machine) = seen.claimed_by.as_ref().filter(|_| actions.probe) {
            self.probing_since = Some(now);
            if now.since(wanted_since) >= BLOCKED_MAX {
                self.status.problem = Some(format!("it is in use by {machine}"));
                self.retry_at = now + RETRY_INTERVAL;
            }
        }
        let probe_time = if holder.is_some() { Duration::ZERO } else { PROBE_TIME };
        if now.since(*self.probing_since.get_or_insert(now)) >= probe_time + self.delay(cluster) {
            let terms = cluster.peers.iter().map(|peer| peer.status.term);
            self.status.term = terms.fold(self.status.term, u64::max).saturating_add(1);
            (self.rivals, self.routed_by) = (rivals(cluster), None);
            self.enter(now, Taking);
        }
    }

    /// Returns the head start of the better candidates. The hash spreads several addresses over the hosts.
    fn delay(&self, cluster: &Snapshot) -> Duration {
        let address = cluster.settings.address.to_string();
        let order = |status: &FloatingStatus, host: &HostId| {
            (status.priority, stable_hash(&[&address, host.as_str()]))
        };
        let own = order(&self.status, &cluster.me);
        let is_better = |peer: &&Peer| peer.is_live && order(&peer.status, &peer.host) < own;
        cluster.peers.iter().filter(is_better).take(RANK_MAX).map(|_| RANK_DELAY).sum()
    }

    fn hold(
        &mut self,
        now: Moment,
        cluster: &Snapshot,
        seen: &FloatingObservation,
        actions: &mut FloatingActions,
    ) {
        let claim = (self.status.term, &cluster.me);
        if cluster.peers.iter().any(|peer| peer.is(Holding) && peer.claim() > claim) {
            return self.enter(now, Draining);
        }
        let rivals = rivals(cluster);
        if rivals != self.rivals {
            (self.rivals, self.routed_by, self.announcements_left) =
                (rivals, None, N_ANNOUNCEMENTS);
        }
        // Do not draw clients away from a successor, or here before their connections can be forwarded.
        let is_outranked = |peer: &Peer| peer.is(Taking) && peer.claim() > claim;
        if cluster.peers.iter().any(is_outranked) || seen.rules != self.rules(cluster) {
            return;
        }
        if cluster.settings.command.is_some() {
            if self.routed_by != cluster.settings.command
                && now >= self.retry_at
                && self.status.priority.is_candidate()
            {
                self.run_command(cluster, actions);
            }
        } else if self.announcements_left > 0 {
            // A successor may have announced it already.
            actions.announce =
                seen.claimed_by.is_none() || self.announcements_left == N_ANNOUNCEMENTS;
            self.announcements_left =
                if actions.announce { self.announcements_left - 1 } else { 0 };
            (self.probing_since, self.retry_at) = (None, now + RETRY_INTERVAL);
        } else if now >= self.retry_at {
            self.check_duplicates(now, seen, actions);
        }
    }

    /// Probes once. If nobody answers, announces the address for neighbours that have missed it.
    fn check_duplicates(
        &mut self,
        now: Moment,
        seen: &FloatingObservation,
        actions: &mut FloatingActions,
    ) {
        let Some(since) = self.probing_since else {
            (self.probing_since, actions.probe) = (Some(now), true);
            return;
        };
        if seen.claimed_by.is_some() || now.since(since) >= PROBE_TIME {
            self.status.problem =
                seen.claimed_by.as_ref().map(|machine| format!("it is also in use by {machine}"));
            actions.announce = seen.claimed_by.is_none();
            (self.probing_since, self.retry_at) = (None, now + RETRY_INTERVAL);
        }
    }

    fn run_command(&mut self, cluster: &Snapshot, actions: &mut FloatingActions) {
        if self.running.is_none() {
            (self.running, actions.run_command) = (cluster.settings.command.clone(), true);
        }
    }

    fn lease(&self, cluster: &Snapshot, seen: &FloatingObservation) -> Option<Duration> {
        let is_yielding = self.status.priority == FloatingPriority::Yielding;
        let is_out =
            |peer: &Peer| peer.is_gone || peer.status.priority == FloatingPriority::Ineligible;
        let is_long = match self.status.role {
            Standby => return None,
            Taking => return (seen.is_assigned || self.running.is_some()).then_some(LEASE),
            Holding => cluster.peers.iter().all(is_out) || is_yielding && !cluster.has_successor(),
            Draining => is_yielding && seen.rules.is_hidden,
        };
        Some(if is_long { LONG_LEASE } else { LEASE })
    }

    /// Packets only go to lower claims, so they pass all previous holders and cannot loop.
    fn rules(&self, cluster: &Snapshot) -> DrainRules {
        let FloatingStatus { role, term, next_hop, .. } = self.status;
        let has_connections =
            |peer: &&Peer| peer.is(Holding) || peer.status.role == Draining && !peer.is_gone;
        let previous = cluster.peers.iter().filter(has_connections);
        let previous = previous
            .filter(|peer| peer.claim() < (term, &cluster.me))
            .max_by_key(|peer| peer.claim());
        let previous = previous.filter(|_| role != Standby && next_hop.is_some());
        DrainRules {
            forward_to: previous.and_then(|peer| peer.status.next_hop),
            is_hidden: role == Draining,
        }
    }
}

fn rivals(cluster: &Snapshot) -> Vec<(u64, bool)> {
    let statuses = cluster.peers.iter().map(|peer| &peer.status).filter(|status| status.term > 0);
    statuses.map(|status| (status.term, matches!(status.role, Taking | Holding))).collect()
}
