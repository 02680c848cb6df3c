//! Small clusters for tests: hosts, an app, and the reported status of its replicas.

#![allow(clippy::unwrap_used, reason = "these are test fixtures")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::membership::{Membership, Timing};
use super::plan::plan;
use super::state::State;
use super::view::ClusterView;
use super::{Delta, MemberUpdate, Rng};
pub use muster_model::testing::*;
use muster_model::{
    AppName, Availability, Condition, Constraint, Dependency, Deployment, Generation, Health,
    HostBackups, HostFacts, HostId, HostStandbys, HostWanted, Liveness, Measured, Moment, Mount,
    NetworkName, Past, Phase, Plan, Record, RecordBody, RecordKey, ReplicaId, ReplicaStatus,
    Revision, RunRequest, SealedRevision, StandbyCopy, StoredChange, StoredInfo, StoredName,
    Templates, Version, WallSeconds,
};

/// A cluster as seen by host 1.
pub struct Cluster {
    /// State shared by the cluster's hosts.
    pub state: State,
    /// Liveness of each host.
    pub liveness: BTreeMap<HostId, Liveness>,
    /// Hosts that have been dead for long.
    pub gone: BTreeSet<HostId>,
    facts: BTreeMap<HostId, HostFacts>,
    counter: u64,
    me: HostId,
    /// Wall clock of host 1, if jobs may start.
    pub wall: Option<WallSeconds>,
}

impl Cluster {
    /// Creates a cluster with live hosts 1 to `n`.
    pub fn new(n: usize) -> Self {
        let mut cluster = Self {
            state: State::new(host(1), 1, Vec::new(), Vec::new()),
            liveness: (1..=n).map(|n| (host(n), Liveness::Alive)).collect(),
            gone: BTreeSet::new(),
            facts: BTreeMap::new(),
            counter: 0,
            me: host(1),
            wall: None,
        };
        for index in 1..=n {
            cluster.facts.insert(host(index), facts(index));
            cluster.change(index, |_| {});
        }
        cluster
    }

    /// Creates a cluster of `n` hosts and deploys a revision.
    pub fn running(n: usize, revision: Revision) -> Self {
        let mut cluster = Self::new(n);
        cluster.deploy(revision);
        cluster
    }

    /// Changes the properties reported by a host.
    pub fn change(&mut self, index: usize, change: impl FnOnce(&mut HostFacts)) {
        let id = host(index);
        let mut facts = self.facts[&id].clone();
        change(&mut facts);
        self.facts.insert(id.clone(), facts.clone());
        self.put_record(&id, RecordKey::Host, RecordBody::of(&facts));
    }

    /// Makes a host report that it is drained.
    pub fn drain(&mut self, index: usize) {
        self.change(index, |facts| facts.availability = Availability::Drain);
    }

    /// Makes a host report a label.
    pub fn set_label(&mut self, index: usize, key: &str, value: &str) {
        self.change(index, |facts| _ = facts.labels.insert(key.to_owned(), value.to_owned()));
    }

    /// Makes a host report a volume.
    pub fn add_volume(&mut self, index: usize, name: &str) {
        self.change(index, |facts| _ = facts.volumes.insert(name.to_owned()));
    }

    /// Reports that a volume has moved between two hosts.
    pub fn hand_over(&mut self, name: &str, from: usize, to: usize) {
        let handed_over = [(name.to_owned(), host(to))].into();
        self.report_standbys(from, &HostStandbys { handed_over, ..HostStandbys::default() });
        self.add_volume(to, name);
    }

    /// Adds a host with modified properties.
    pub fn add(&mut self, index: usize, change: impl FnOnce(&mut HostFacts)) {
        self.facts.insert(host(index), facts(index));
        self.liveness.insert(host(index), Liveness::Alive);
        self.change(index, change);
    }

    /// Sets the desired state of host `target` through host `by`.
    pub fn want(&mut self, by: usize, target: usize, wanted: HostWanted) {
        self.put_record(&host(by), RecordKey::Wanted(host(target)), RecordBody::of(&wanted));
    }

    /// Stores an object.
    pub fn store(&mut self, name: StoredName, content: &[u8]) {
        let file = Some((StoredInfo::default(), data_encoding::BASE64.encode(content)));
        self.state.store(&StoredChange { name, file });
    }

    /// Sets the measurements reported by a host.
    pub fn measured(&mut self, index: usize, measured: &Measured) {
        self.put_record(&host(index), RecordKey::Measured(app()), RecordBody::of(measured));
    }

    /// Sets what a host reports about its backups.
    pub fn report_backups(&mut self, index: usize, report: &HostBackups) {
        self.put_record(&host(index), RecordKey::Backups, RecordBody::of(report));
    }

    /// Sets what a host reports about standby copies.
    pub fn report_standbys(&mut self, index: usize, report: &HostStandbys) {
        self.put_record(&host(index), RecordKey::Standbys, RecordBody::of(report));
    }

    /// Permanently removes a host through host 1.
    pub fn remove(&mut self, index: usize) {
        self.put_record(&host(1), RecordKey::Removed(host(index)), RecordBody::of(&true));
        self.facts.remove(&host(index));
        self.liveness.remove(&host(index));
    }

    /// Kills a host for long enough that its replicas move.
    pub fn kill(&mut self, index: usize) {
        self.liveness.insert(host(index), Liveness::Dead);
        self.gone.insert(host(index));
    }

    /// Revives a host.
    pub fn revive(&mut self, index: usize) {
        self.liveness.insert(host(index), Liveness::Alive);
        self.gone.remove(&host(index));
    }

    fn put_record(&mut self, owner: &HostId, key: RecordKey, body: RecordBody) {
        self.counter += 1;
        let version = Version { epoch: 1, counter: self.counter };
        let record = Record { owner: owner.clone(), key, version, body };
        if *owner == self.me {
            // Records of host 1 are written, not merged.
            self.state.write(record.key.clone(), record.fact().unwrap());
            return;
        }
        self.state.merge(Delta { records: vec![record], revisions: Vec::new() });
    }

    /// Returns the membership as known to host 1.
    pub fn membership(&self) -> Membership {
        let address = self.facts[&self.me].address;
        let timing = Timing::default();
        let mut membership = Membership::new(self.me.clone(), address, timing, Rng::new(1));
        let mut now = Moment(0);
        let others = || self.facts.iter().filter(|(id, _)| **id != self.me);
        for (id, facts) in others().filter(|(id, _)| self.gone.contains(*id)) {
            membership.introduce(now, id.clone(), facts.address);
        }
        now = now + timing.first_eviction + Duration::from_secs(1);
        membership.handle_timer(now, &mut Vec::new());
        for (id, facts) in others().filter(|(id, _)| !self.gone.contains(*id)) {
            membership.introduce(now, id.clone(), facts.address);
            let liveness = self.liveness[id];
            if liveness != Liveness::Dead {
                let update = MemberUpdate {
                    host: id.clone(),
                    address: facts.address,
                    incarnation: 1,
                    liveness,
                };
                let out = &mut Vec::new();
                membership.handle_members(now, &self.me, facts.address, &[update], out);
            }
        }
        membership
    }

    /// Calls a function with the current view.
    pub fn look<T>(&self, f: impl FnOnce(&ClusterView<'_>) -> T) -> T {
        let membership = self.membership();
        let pool = "10.208.0.0/12".parse().unwrap();
        let (view, announced) =
            (ClusterView::new(pool, &self.me, &self.state, &membership), Default::default());
        match self.wall {
            Some(wall) => f(&view.with_clock(wall, &announced)),
            None => f(&view),
        }
    }

    /// Requests a run through host `on`.
    pub fn ask(&mut self, on: usize, requests: &[RunRequest]) {
        self.put_record(&host(on), RecordKey::Asked(app()), RecordBody::of(&requests));
    }

    /// Merges a revision.
    pub fn submit(&mut self, revision: Revision) {
        self.state.add_revision(revision);
    }

    /// Submits a revision and settles. Returns the plan.
    pub fn deploy(&mut self, revision: Revision) -> Plan {
        self.submit(revision);
        self.settle()
    }

    /// Returns the next plan of host 1, and stores it.
    pub fn plan(&mut self) -> Option<Plan> {
        let next = self.look(|view| {
            let revision = self.state.winner(&app()).expect("something was submitted");
            plan(view, &app(), revision)
        })?;
        self.planned_by(1, next.clone());
        Some(next)
    }

    /// Merges a plan of another host.
    pub fn planned_by(&mut self, index: usize, plan: Plan) {
        let plan = Plan { coordinator: host(index), ..plan };
        self.put_record(&host(index), RecordKey::Plan(app()), RecordBody::of(&plan));
    }

    /// Merges a modified plan of host 2 for another app.
    pub fn planned_for(&mut self, other: &str, mut plan: Plan, change: impl FnOnce(&mut Revision)) {
        let ours = self.state.revision(&app(), &plan.revision).expect("it was submitted");
        let mut revision = Revision { app: AppName::from(other), ..(**ours).clone() };
        change(&mut revision);
        let revision = SealedRevision::new(revision);
        plan.app = revision.app.clone();
        plan.revision = revision.id().clone();
        for assignment in &mut plan.assignments {
            assignment.revision = revision.id().clone();
        }
        self.state.add_revision(revision);
        let key = RecordKey::Plan(AppName::from(other));
        self.put_record(&host(2), key, RecordBody::of(&plan));
    }

    /// Returns the current plan.
    pub fn current(&self) -> Plan {
        self.state.plan(&app()).expect("something was planned").clone()
    }

    /// Reports the status of each planned replica on live hosts: ready, modified by `update`.
    pub fn report(&mut self, update: impl Fn(&mut ReplicaStatus)) {
        let mut statuses: BTreeMap<HostId, Vec<ReplicaStatus>> = BTreeMap::new();
        for (n, assignment) in self.current().assignments.into_iter().enumerate() {
            let subnet = self.facts[&assignment.host].subnet;
            let octet = u8::try_from(n).expect("tests are small") + 66;
            let mut address = subnet.network().octets();
            address[3] = octet;
            let mut status = ready(assignment.replica, assignment.generation, assignment.spec_hash);
            status.addresses.insert(NetworkName::from("default"), address.into());
            update(&mut status);
            statuses.entry(assignment.host).or_default().push(status);
        }
        let live = self.liveness.iter().filter(|(_, liveness)| **liveness != Liveness::Dead);
        let live: Vec<HostId> = live.map(|(id, _)| id.clone()).collect();
        for id in live {
            let own = statuses.remove(&id).unwrap_or_default();
            self.put_record(&id, RecordKey::Replicas(app()), RecordBody::of(&own));
        }
    }

    /// Plans and reports everything as ready until nothing changes. Returns the plan.
    pub fn settle(&mut self) -> Plan {
        self.settle_with(|_| {})
    }

    /// Like [`Cluster::settle`], with each status modified by `update`.
    pub fn settle_with(&mut self, update: impl Fn(&mut ReplicaStatus)) -> Plan {
        for _ in 0..50 {
            if self.state.plan(&app()).is_some() {
                self.report(&update);
            }
            if self.plan().is_none() {
                return self.current();
            }
        }
        panic!("never settles: {:?}", self.current());
    }
}

/// Returns a short form of a plan, such as `web/1@h1.g1`, with `-` before outgoing replicas.
pub fn short(plan: &Plan) -> Vec<String> {
    let one = |a: &muster_model::Assignment| {
        let sign = if a.outgoing { "-" } else { "" };
        let replica = format!("{}/{}", a.replica.service, a.replica.index);
        format!("{sign}{replica}@{}.g{}", a.host, a.generation)
    };
    plan.assignments.iter().map(one).collect()
}

/// Returns the status of a ready replica without addresses.
pub(crate) fn ready(
    replica: ReplicaId,
    generation: Generation,
    spec_hash: String,
) -> ReplicaStatus {
    ReplicaStatus {
        replica,
        generation,
        spec_hash,
        phase: Phase::Running,
        health: Health::None,
        ready: true,
        addresses: BTreeMap::new(),
        restarts: 0,
        failures: 0,
        reason: None,
        container: None,
        since: WallSeconds(0),
        again: None,
        not_resized: None,
        exit_code: None,
        began: None,
        held: None,
        request: 0,
        own_data: false,
        past: Past::default(),
        pull: None,
        ipv6: BTreeMap::new(),
    }
}

/// Returns a deployment of one replica with these mounts.
pub fn mounting(mounts: &[Mount]) -> Deployment {
    let mut one = deployment("a", 1);
    one.container.mounts = mounts.to_vec();
    one
}

/// Returns `n` for the id of host `n`.
pub fn host_number(id: &HostId) -> usize {
    id.as_str()[1..].parse().unwrap()
}

/// Returns the number of replicas that only run until their successor is ready.
pub fn n_outgoing(plan: &Plan) -> usize {
    plan.assignments.iter().filter(|assignment| assignment.outgoing).count()
}

/// Returns the constraint `attribute == value`.
pub fn constraint(attribute: &str, value: &str) -> Constraint {
    Constraint { attribute: attribute.to_owned(), equal: true, value: value.to_owned() }
}

/// Returns a required dependency without `restart`.
pub fn dependency(condition: Condition) -> Dependency {
    Dependency { condition, required: true, restart: false }
}

/// Enables templates such as `{{.Task.Slot}}` for a service.
pub fn templates(service: &str) -> Templates {
    Templates { service: service.into(), slot: None, labels: BTreeMap::new() }
}

/// Returns the report of a host that copied `shop_data` from host `from` at this second.
pub fn standby_copy(from: usize, at: u64) -> HostStandbys {
    let copy = StandbyCopy::new(["shop_data".to_owned()].into(), host(from), WallSeconds(at), 0);
    HostStandbys { copies: [("shop_data".to_owned(), copy)].into(), ..HostStandbys::default() }
}
