//! Hosts and apps of the fake agent.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::{BROKEN, EXITS, FakeState, HOSTS, PINNED, SERVER, SILENT, STUCK, samples};
use crate::{
    Action, ApiError, AppDetail, AppSummary, Change, HostSummary, NetworkReplica, NetworkService,
    NetworkView, PinnedReplica, ReplicaView, ServiceView, did_you_mean,
};
use muster_model::{
    AppName, Availability, Capacity, Deployment, Health, HostId, Intent, Liveness, NetworkName,
    NetworkSpec, Past, Phase, ReplicaId, Replicas, Revision, Route, SealedRevision, ServiceName,
};

/// States of a replica in consecutive queries.
const STEPS: [(Option<Phase>, bool); 4] = [
    (None, false),
    (Some(Phase::Pulling), false),
    (Some(Phase::Starting), false),
    (Some(Phase::Running), true),
];

pub(super) fn host_id(index: usize) -> HostId {
    HostId::new(format!("{:016x}", index + 1))
}

pub(super) fn host_at(index: usize) -> HostSummary {
    let last = index + 1 == HOSTS.len();
    HostSummary {
        id: host_id(index),
        name: HOSTS[index].to_owned(),
        address: ([192, 0, 2, index as u8 + 1], 7400).into(),
        liveness: if last { Liveness::Suspect } else { Liveness::Alive },
        availability: if last { Availability::Drain } else { Availability::Active },
        subnet: None,
        platform: "linux/amd64".to_owned(),
        capacity: Capacity { cpu_millis: 4000, memory: 8 << 30 },
        reserved: Capacity { cpu_millis: 500, memory: 512 << 20 },
        replicas: index as u32,
        inventory: Default::default(),
        engine_version: "20.10.24".to_owned(),
        disk_full: false,
        state_disk_failing: false,
        state_problems: Vec::new(),
        ingress_problems: Vec::new(),
        boot: <_>::default(),
        agent_version: env!("CARGO_PKG_VERSION").to_owned(),
        agent_commit: None,
        labels: BTreeMap::new(),
        this: index == 0,
        route: None,
        zone: None,
    }
}

/// Returns the hosts that have not been removed.
pub(super) fn host_list(state: &FakeState) -> Vec<HostSummary> {
    let with_build = |host: HostSummary| match state.builds_of_hosts.get(&host.name).cloned() {
        Some(build) => {
            HostSummary { agent_version: build.version, agent_commit: build.commit, ..host }
        }
        None => host,
    };
    let hosts = (0..HOSTS.len()).map(host_at).map(with_build);
    hosts.filter(|host| !state.removed.contains(&host.name)).collect()
}

pub(super) fn index_of(host: &str) -> Result<usize, ApiError> {
    HOSTS.iter().position(|name| *name == host).ok_or_else(|| {
        let hint = did_you_mean(host, HOSTS, "run `muster host ls` to see all hosts");
        ApiError::not_found(format!("no host `{host}` in this cluster")).hint(hint)
    })
}

/// Returns which replicas leave a drained host, and which stay.
pub(super) fn drain_plan(state: &FakeState, host: usize) -> (Vec<ReplicaId>, Vec<PinnedReplica>) {
    let (mut leaving, mut stays) = (Vec::new(), Vec::new());
    let all = state.apps.values().flat_map(|(revision, _)| replicas_of(revision));
    for (replica, deployment) in all {
        if replica.index as usize % HOSTS.len() != host {
            continue;
        }
        if deployment.container.image.contains(PINNED) {
            let (reason, hint) = ("its data is there".to_owned(), "let it run on".to_owned());
            let (volume, fits) = (None, None);
            stays.push(PinnedReplica { replica, has_data: true, reason, hint, volume, fits });
        } else {
            leaving.push(replica);
        }
    }
    (leaving, stays)
}

fn replicas_of(revision: &Revision) -> Vec<(ReplicaId, &Deployment)> {
    let mut replicas = Vec::new();
    for (service, deployment) in &revision.deployments {
        let count = match deployment.replicas {
            Replicas::Count(count) => count,
            Replicas::Global => HOSTS.len() as u32,
        };
        let id = |index| ReplicaId { app: revision.app.clone(), service: service.clone(), index };
        replicas.extend((1..=count).map(|index| (id(index), deployment)));
    }
    replicas
}

/// Returns the networks of an app. Each service has its first replica on all of them.
pub(super) fn networks(revision: &Revision) -> Vec<NetworkView> {
    let service = |(service, deployment): (&ServiceName, &Deployment)| NetworkService {
        service: service.clone(),
        address: Some(Ipv4Addr::new(10, 223, 0, 1)),
        fixed: deployment.networks.values().find_map(|attachment| attachment.fixed),
        aliases: deployment
            .networks
            .values()
            .flat_map(|attachment| attachment.aliases.clone())
            .collect(),
        replicas: vec![NetworkReplica {
            replica: ReplicaId { app: revision.app.clone(), service: service.clone(), index: 1 },
            host: HOSTS[0].to_owned(),
            address: Ipv4Addr::new(10, 208, 0, 66),
            ready: true,
        }],
    };
    let one = |(network, spec): (&NetworkName, &NetworkSpec)| NetworkView {
        app: revision.app.clone(),
        network: network.clone(),
        name: spec.name.clone(),
        shared: spec.shared.clone(),
        internal: spec.internal,
        blocks: [(HOSTS[0].to_owned(), "10.208.0.64/26".parse().expect("a network"))].into(),
        services: revision.deployments.iter().map(service).collect(),
    };
    revision.networks.iter().map(one).collect()
}

pub(super) fn changes(old: Option<&Revision>, new: &Revision) -> Vec<Change> {
    let before: BTreeMap<_, _> = old.map(replicas_of).unwrap_or_default().into_iter().collect();
    let after: BTreeMap<_, _> = replicas_of(new).into_iter().collect();
    let change = |replica: &ReplicaId, action, reason: &str| Change {
        action,
        subject: format!("{}/{}", replica.service, replica.index),
        host: HOSTS[replica.index as usize % HOSTS.len()].to_owned(),
        reason: reason.to_owned(),
        reload: false,
    };
    let mut changes = Vec::new();
    for (replica, deployment) in &after {
        match before.get(replica) {
            None => changes.push(change(replica, Action::Create, "new")),
            Some(old) if old.container_hash() != deployment.container_hash() => {
                changes.push(change(replica, Action::Replace, "its spec changed"));
            }
            Some(old) if (&old.held, &old.request) != (&deployment.held, &deployment.request) => {
                changes.push(change(replica, Action::Create, "a user asked for it"));
            }
            Some(_) => {}
        }
    }
    let gone = before.keys().filter(|replica| !after.contains_key(replica));
    changes.extend(gone.map(|replica| change(replica, Action::Remove, "no longer needed")));
    changes
}

/// Returns the state of an app, and advances its startup by one step.
pub(super) fn next_detail(state: &mut FakeState, app: &AppName) -> Result<AppDetail, ApiError> {
    if state.lags() {
        return Err(ApiError::unknown_app(app));
    }
    let (revision, polls) = state.apps.get_mut(app).ok_or_else(|| ApiError::unknown_app(app))?;
    let mut shown = detail(revision, *polls);
    *polls += 1;
    if shown.settled && revision.intent != Intent::Run {
        state.apps.remove(app);
    }
    if shown.settled && !state.watched.is_empty() {
        shown.settled = false;
        shown.watched.clone_from(&state.watched);
    }
    for replica in
        shown.replicas.iter_mut().filter(|replica| state.is_promoted && replica.host == HOSTS[0])
    {
        HOSTS[1].clone_into(&mut replica.host);
    }
    for service in &mut shown.services {
        service.rollout = state.rollouts.get(&service.service).cloned();
    }
    Ok(shown)
}

pub(super) fn detail(revision: &SealedRevision, polls: usize) -> AppDetail {
    let step = polls.min(STEPS.len() - 1);
    let all = replicas_of(revision);
    let replicas = all.into_iter().map(|(replica, deployment)| {
        let one = replica_view(replica, deployment, step);
        ReplicaView { began: one.exit_code.map(|_| revision.sequence), ..one }
    });
    let replicas: Vec<ReplicaView> = replicas.collect();
    let services: Vec<ServiceView> = revision
        .deployments
        .iter()
        .map(|(service, deployment)| {
            let matching = replicas.iter().filter(|replica| replica.replica.service == *service);
            let (wanted, ready) = matching.fold((0, 0), |(wanted, ready), replica| {
                (wanted + 1, ready + u32::from(is_up(replica)))
            });
            let completed = replicas.iter().filter(|replica| {
                replica.replica.service == *service && replica.phase == Some(Phase::Completed)
            });
            let addresses =
                deployment.networks.keys().map(|n| (n.clone(), Ipv4Addr::new(10, 223, 0, 1)));
            ServiceView {
                service: service.clone(),
                addresses: addresses.collect(),
                ports: deployment.ports.clone(),
                urls: deployment.routes.iter().flat_map(Route::urls).collect(),
                ready,
                wanted,
                completed: completed.count() as u32,
                rollout: None,
                scaling: None,
                held: deployment.held.map(|hold| hold.state),
            }
        })
        .collect();
    let settled = step > 0 && replicas.iter().all(is_up);
    let failed = replicas.iter().any(|replica| replica.phase == Some(Phase::Failed));
    let started = step > 0 && replicas.iter().all(|replica| is_up(replica) || has_started(replica));
    let sample = samples::detail(replicas, services);
    let summary = AppSummary {
        app: revision.app.clone(),
        revision: revision.id().clone(),
        sequence: revision.sequence,
        intent: revision.intent,
        coordinator: Some(host_id(0)),
        ..sample.summary
    };
    AppDetail { summary, settled, started, failed, ..sample }
}

fn has_started(replica: &ReplicaView) -> bool {
    replica.phase == Some(Phase::Running) || replica.exit_code.is_some()
}

fn is_up(replica: &ReplicaView) -> bool {
    replica.held.is_some() || replica.ready || replica.phase == Some(Phase::Completed)
}

fn replica_view(replica: ReplicaId, deployment: &Deployment, step: usize) -> ReplicaView {
    let (mut phase, mut ready) = STEPS[step];
    let mut reason = None;
    let image = &deployment.container.image;
    if ready && image.contains(STUCK) {
        (phase, ready) = (Some(Phase::Starting), false);
    }
    if ready && image.contains(SILENT) {
        ready = false;
        reason = Some("not ready: port 80: connection refused".to_owned());
    }
    if ready && image.contains(BROKEN) {
        (phase, ready) = (Some(Phase::Failed), false);
        reason = Some("exited with code 1".to_owned());
    }
    let exit_code = image.split_once(EXITS).and_then(|(_, code)| code.parse().ok());
    let exit_code: Option<i64> = exit_code.filter(|_| ready && deployment.held.is_none());
    if exit_code.is_some() {
        (phase, ready) = (Some(Phase::Failed), false);
    }
    if ready && deployment.is_one_shot() && !image.contains(SERVER) {
        (phase, ready) = (Some(Phase::Completed), false);
    }
    if deployment.held.is_some() {
        (phase, ready, reason) = (Some(Phase::Pending), false, None);
    }
    ReplicaView {
        host: HOSTS[replica.index as usize % HOSTS.len()].to_owned(),
        phase,
        health: Health::None,
        ready,
        current: true,
        image: deployment.container.image.clone(),
        addresses: deployment
            .networks
            .keys()
            .map(|network| (network.clone(), Ipv4Addr::new(10, 208, 0, replica.index as u8 + 1)))
            .collect(),
        restarts: 0,
        container: Some(format!("{}-{}-{}", replica.app, replica.service, replica.index)),
        age_seconds: 60,
        reason,
        stuck: false,
        missing_data: None,
        held: deployment.held.map(|hold| hold.state),
        exit_code,
        began: None,
        past: Past::default(),
        replica,
    }
}
