//! Detects events by comparing the core's state with the previous state. Pure.

mod backups;
mod replicas;
mod services;
mod takeovers;

use std::collections::BTreeMap;

use self::backups::backup_events;
use self::replicas::status_events;
use self::services::{resize_event, rollout_event, scale_event};
use self::takeovers::takeover_events;
use muster_api::{ClusterEvent, ClusterEventKind};
use muster_logic::core::Core;
use muster_model::{
    AppName, AuthorityId, Availability, Fact, FleetDecision, Generation, HostBackups, HostId,
    HostWanted, Liveness, Plan, RecordKey, ReplicaId, ReplicaStatus, RevisionId, ScaleDecision,
    ServiceName, SizeDecision, Stage, WallSeconds,
};

/// The previous state.
#[derive(Debug, Default)]
pub(super) struct Watcher {
    /// Versions of state and membership; `None` before the first comparison, which produces no events.
    last_versions: Option<(u64, u64)>,
    hosts: BTreeMap<HostId, (Liveness, bool)>,
    replicas: BTreeMap<(ReplicaId, Generation), ReplicaStatus>,
    revisions: BTreeMap<AppName, RevisionId>,
    plans: BTreeMap<AppName, u64>,
    /// Stage of each update, whichever host decided it.
    stages: BTreeMap<(AppName, ServiceName), Stage>,
    /// Last decision for each autoscaled service, and why no decision is possible.
    scale_decisions: BTreeMap<(AppName, ServiceName), (Option<ScaleDecision>, Option<String>)>,
    /// Last change of each service's limits.
    sizes: BTreeMap<(AppName, ServiceName), Option<SizeDecision>>,
    /// Number of failed moves by service and target host.
    failed_moves: BTreeMap<(AppName, ServiceName, HostId), u32>,
    desired: BTreeMap<HostId, HostWanted>,
    authority: Option<AuthorityId>,
    /// This host's decisions about adding and removing hosts.
    fleet: Vec<FleetDecision>,
    backups: HostBackups,
    /// Number of the last takeover of each volume by a standby copy.
    takeovers: BTreeMap<(AppName, String), u64>,
}

/// An event without time and host.
struct EventDraft {
    kind: ClusterEventKind,
    subject: String,
    app: Option<AppName>,
    message: String,
}

impl Watcher {
    /// Returns the events since the last call.
    pub(super) fn diff(&mut self, core: &Core, wall: WallSeconds) -> Vec<ClusterEvent> {
        let stamp = (core.state().changes(), core.membership().changes());
        let before = self.last_versions.replace(stamp);
        if before == Some(stamp) {
            return Vec::new();
        }
        let mut events = Vec::new();
        self.diff_hosts(core, &mut events);
        if before.is_none_or(|(state, _)| state != stamp.0) {
            self.diff_revisions(core, &mut events);
            self.diff_records(core, &mut events);
            self.diff_rollouts(core, &mut events);
            self.diff_scaling(core, &mut events);
            self.diff_failed_moves(core, &mut events);
            self.diff_takeovers(core, &mut events);
        }
        if before.is_none() {
            let name = &core.facts().name;
            let drafts = std::iter::once("started".to_owned()).chain(core.state_problems());
            let drafts = drafts.map(|what| format!("the agent of `{name}` {what}"));
            let started = |message| cluster_event(ClusterEventKind::AgentStarted, name, message);
            events = drafts.map(started).collect();
        }
        let host = &core.facts().name;
        let finish = |EventDraft { kind, subject, app, message }| {
            let message = muster_views::shorten(&message);
            ClusterEvent { at: wall.0, host: host.clone(), kind, subject, app, message }
        };
        events.into_iter().map(finish).collect()
    }

    fn diff_hosts(&mut self, core: &Core, events: &mut Vec<EventDraft>) {
        // A new member is reported once its name has arrived.
        let is_known = |host: &HostId| {
            self.hosts.contains_key(host)
                || core.state().facts_of(host).any(|(key, _)| *key == RecordKey::Host)
        };
        let members = core.membership().members().iter().filter(|(host, _)| is_known(host));
        let now: BTreeMap<HostId, (Liveness, bool)> =
            members.map(|(host, member)| (host.clone(), (member.liveness, member.gone))).collect();
        for (host, (liveness, gone)) in &now {
            // A new member counts as dead until its first response.
            let before = self.hosts.get(host).copied().unwrap_or((Liveness::Dead, false));
            if before == (*liveness, *gone) {
                continue;
            }
            let (kind, text) = match (liveness, gone) {
                (Liveness::Alive, _) => (ClusterEventKind::HostAlive, "is alive"),
                (Liveness::Suspect, _) => (ClusterEventKind::HostSuspect, "does not respond"),
                (Liveness::Dead, false) => (ClusterEventKind::HostDead, "is considered dead"),
                (Liveness::Dead, true) => {
                    (ClusterEventKind::HostGone, "is gone: its replicas are moving to other hosts")
                }
            };
            let subject = core.view().host_name(host);
            let message = format!("host `{subject}` {text}");
            events.push(cluster_event(kind, &subject, message));
        }
        self.hosts = now;
    }

    /// A new revision is reported by the host that accepted it.
    fn diff_revisions(&mut self, core: &Core, events: &mut Vec<EventDraft>) {
        let state = core.state();
        let mut now = BTreeMap::new();
        for app in state.apps() {
            let Some(revision) = state.winner(app) else { continue };
            let id = revision.id();
            let taken = revision.origin.asked.as_ref().unwrap_or(&revision.origin.host);
            if self.revisions.get(app) != Some(id) && taken == core.me() {
                let (verb, short) = (&revision.origin.command, id.short());
                let sequence = revision.sequence;
                let message = format!("app `{app}` has revision {sequence} ({short}): `{verb}`");
                events.push(app_event(ClusterEventKind::RevisionTaken, app, message));
            }
            now.insert(app.clone(), id.clone());
        }
        self.revisions = now;
    }

    /// Progress of updates, reported by the coordinator, which decides on them.
    fn diff_rollouts(&mut self, core: &Core, events: &mut Vec<EventDraft>) {
        let mut now = BTreeMap::new();
        for plan in core.state().plans() {
            for (service, rollout) in &plan.rollouts {
                let key = (plan.app.clone(), service.clone());
                let before = self.stages.remove(&key);
                if before != Some(rollout.stage) && plan.coordinator == *core.me() {
                    events.push(rollout_event(&plan.app, service, rollout));
                }
                now.insert(key, rollout.stage);
            }
            let over = self.stages.iter().filter(|((app, _), _)| *app == plan.app);
            for ((app, service), stage) in over {
                if plan.coordinator == *core.me() && *stage == Stage::Rolling {
                    let message = format!("service `{service}` of app `{app}` was updated");
                    let kind = ClusterEventKind::RolloutDone;
                    events.push(service_event(kind, app, service, message));
                }
            }
        }
        self.stages = now;
    }

    /// Autoscaling decisions, reported by the coordinator, which makes them.
    fn diff_scaling(&mut self, core: &Core, events: &mut Vec<EventDraft>) {
        let (mut now, mut sizes) = (BTreeMap::new(), BTreeMap::new());
        for plan in core.state().plans() {
            for (service, sizing) in &plan.sizes {
                let key = (plan.app.clone(), service.clone());
                let last = sizing.decisions.last().cloned();
                let before = self.sizes.remove(&key).flatten();
                if let Some(decision) = last.as_ref().filter(|_| plan.coordinator == *core.me())
                    && before.as_ref() != Some(decision)
                {
                    events.push(resize_event(&plan.app, service, decision));
                }
                sizes.insert(key, last);
            }
            for (service, scaling) in &plan.scalings {
                let key = (plan.app.clone(), service.clone());
                let last = (scaling.decisions.last().cloned(), scaling.hold.clone());
                let before = self.scale_decisions.remove(&key);
                if plan.coordinator == *core.me() {
                    scale_event(&plan.app, service, before, scaling, events);
                }
                now.insert(key, last);
            }
        }
        (self.scale_decisions, self.sizes) = (now, sizes);
    }

    /// Failed moves, reported by the coordinator, which cancels them.
    fn diff_failed_moves(&mut self, core: &Core, events: &mut Vec<EventDraft>) {
        let mut now = BTreeMap::new();
        for plan in core.state().plans() {
            let all = plan.setbacks.iter();
            for (service, host, backoff) in all
                .flat_map(|(s, hosts)| hosts.iter().map(move |(host, setback)| (s, host, setback)))
            {
                let key = (plan.app.clone(), service.clone(), host.clone());
                let before = self.failed_moves.get(&key).copied().unwrap_or_default();
                if backoff.times > before && plan.coordinator == *core.me() {
                    let (app, service, index) = (plan.app.clone(), service.clone(), backoff.index);
                    let replica = ReplicaId { app, service, index };
                    let (host, why) = (core.view().host_name(host), &backoff.reason);
                    let message = format!("`{replica}` was not moved: on `{host}`, it {why}");
                    events.push(replica_event(ClusterEventKind::ReplicaFailed, &replica, message));
                }
                now.insert(key, backoff.times);
            }
        }
        self.failed_moves = now;
    }

    /// Volumes that continue from standby copies, reported by their new host.
    fn diff_takeovers(&mut self, core: &Core, events: &mut Vec<EventDraft>) {
        for plan in core.state().plans() {
            for (volume, takeover) in &plan.takeovers {
                let key = (plan.app.clone(), volume.clone());
                if self.takeovers.get(&key) != Some(&takeover.number)
                    && let Some(all) = takeover_events(&core.view(), &plan.app, (volume, takeover))
                {
                    self.takeovers.insert(key, takeover.number);
                    events.extend(all.into_iter().filter(|_| takeover.host == *core.me()));
                }
            }
        }
    }

    /// Changes to this host's own records.
    fn diff_records(&mut self, core: &Core, events: &mut Vec<EventDraft>) {
        let mut replicas = BTreeMap::new();
        // Report requests before the plan, and the plan's effects afterwards.
        let (mut planned, mut followed) = (Vec::new(), Vec::new());
        for (key, fact) in core.state().facts_of(core.me()) {
            match (key, fact) {
                (RecordKey::Plan(app), Fact::Plan(plan)) => {
                    if self.plans.insert(app.clone(), plan.number) != Some(plan.number) {
                        planned.push(plan_event(app, plan));
                    }
                }
                (RecordKey::Wanted(host), Fact::Wanted(wanted)) => {
                    if self.desired.get(host) != Some(wanted) {
                        self.desired.insert(host.clone(), wanted.clone());
                        events.push(host_change_event(core.view().host_name(host), wanted));
                    }
                }
                (RecordKey::Fleet, Fact::Fleet(fleet)) => {
                    let previous = std::mem::replace(&mut self.fleet, fleet.decisions.clone());
                    let fresh =
                        fleet.decisions.iter().filter(|decision| !previous.contains(decision));
                    events.extend(fresh.map(|FleetDecision { at: _, what }| {
                        let message = format!("provider: {what}");
                        cluster_event(ClusterEventKind::FleetDecided, "provider", message)
                    }));
                }
                (RecordKey::Host, Fact::Host(facts)) if facts.authority != self.authority => {
                    self.authority.clone_from(&facts.authority);
                    if let Some(AuthorityId { number, .. }) = &facts.authority {
                        let (kind, name) = (ClusterEventKind::AuthorityChanged, &facts.name);
                        let message = format!("`{name}` uses CA {number}");
                        events.push(cluster_event(kind, name, message));
                    }
                }
                (_, Fact::Backups(report)) => {
                    events.extend(backup_events(&self.backups, report));
                    self.backups.clone_from(report);
                }
                (_, Fact::Replicas(statuses)) => {
                    for status in statuses {
                        let id = (status.replica.clone(), status.generation);
                        status_events(core, self.replicas.get(&id), status, &mut followed);
                        replicas.insert(id, status.clone());
                    }
                }
                (
                    _,
                    Fact::Host(_)
                    | Fact::Plan(_)
                    | Fact::Removed
                    | Fact::Wanted(_)
                    | Fact::Operator(_)
                    | Fact::Measured(_)
                    | Fact::Asked(_)
                    | Fact::Provider(_)
                    | Fact::Fleet(_)
                    | Fact::Stored(_)
                    | Fact::Standbys(_),
                ) => {}
            }
        }
        events.append(&mut planned);
        events.append(&mut followed);
        for (replica, generation) in self.replicas.keys() {
            if !replicas.contains_key(&(replica.clone(), *generation)) {
                let message = format!("`{replica}` was removed from this host");
                events.push(replica_event(ClusterEventKind::ReplicaGone, replica, message));
            }
        }
        self.replicas = replicas;
    }
}

fn cluster_event(kind: ClusterEventKind, subject: &str, message: String) -> EventDraft {
    EventDraft { kind, subject: subject.to_owned(), app: None, message }
}

fn app_event(kind: ClusterEventKind, app: &AppName, message: String) -> EventDraft {
    EventDraft { kind, subject: app.to_string(), app: Some(app.clone()), message }
}

fn replica_event(kind: ClusterEventKind, replica: &ReplicaId, message: String) -> EventDraft {
    EventDraft { kind, subject: replica.to_string(), app: Some(replica.app.clone()), message }
}

fn service_event(
    kind: ClusterEventKind,
    app: &AppName,
    service: &ServiceName,
    message: String,
) -> EventDraft {
    EventDraft { kind, subject: format!("{app}/{service}"), app: Some(app.clone()), message }
}

fn plan_event(app: &AppName, plan: &Plan) -> EventDraft {
    let hosts: std::collections::BTreeSet<&HostId> =
        plan.assignments.iter().map(|assignment| &assignment.host).collect();
    let (number, replicas) = (plan.number, plan.assignments.len());
    let waiting = match plan.waiting.len() {
        0 => String::new(),
        count => format!(", {count} waiting"),
    };
    let hosts = hosts.len();
    let message =
        format!("plan {number} of app `{app}`: replicas {replicas}, hosts {hosts}{waiting}");
    app_event(ClusterEventKind::PlanMade, app, message)
}

fn host_change_event(host: String, wanted: &HostWanted) -> EventDraft {
    let text = match wanted.availability {
        Availability::Drain => "drained",
        Availability::Active => "active",
    };
    let labels = wanted.labels.iter().flatten();
    let labels: Vec<String> = labels.map(|(key, value)| format!("{key}={value}")).collect();
    let labels = match labels.as_slice() {
        [] => "no labels".to_owned(),
        labels => format!("labels {}", labels.join(" ")),
    };
    let message = format!("host `{host}` is set to {text}, with {labels}");
    cluster_event(ClusterEventKind::HostChanged, &host, message)
}
