//! Selects the replica and host for an interactive session. Pure.

use crate::apps::jobs::{running, runs_of};
use crate::errors::not_found;
use muster_api::{ApiError, AttachRequest, one_of};
use muster_logic::view::ClusterView;
use muster_model::{AppName, Assignment, HostId, Liveness, Phase, Plan, ReplicaId, ServiceName};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReplicaLocation {
    pub(super) replica: ReplicaId,
    pub(super) host: HostId,
    /// The host's name.
    pub(super) name: String,
}

impl ReplicaLocation {
    /// # Errors
    ///
    /// If that host is dead.
    fn of(view: &ClusterView<'_>, assignment: &Assignment) -> Result<Self, ApiError> {
        let Assignment { replica, host, .. } = assignment;
        let name = view.host_name(host);
        if host != view.me && view.liveness(host) == Liveness::Dead {
            return Err(unreachable_error(&name, replica));
        }
        Ok(Self { replica: replica.clone(), host: host.clone(), name })
    }
}

/// Returns the error for a host that does not respond.
pub(super) fn unreachable_error(name: &str, replica: &ReplicaId) -> ApiError {
    let ReplicaId { service, index, .. } = replica;
    let message = format!("no response from host `{name}`, which runs `{service}/{index}`");
    ApiError::cluster(message).hint("run `muster host ls` to see its state")
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequiredState {
    Ready,
    Running,
    /// The container has to exist; a running container is preferred.
    Exists,
}

#[derive(Debug, Clone)]
pub(super) struct ReplicaSelector {
    pub(super) app: AppName,
    pub(super) service: ServiceName,
    pub(super) index: Option<u32>,
    /// Prefer a replica on this host if no number is given.
    pub(super) prefer_local: bool,
    pub(super) required: RequiredState,
}

impl ReplicaSelector {
    fn candidates<'a>(&self, view: &ClusterView<'a>) -> Vec<&'a Assignment> {
        let plan = view.state.plan(&self.app);
        let all = plan.map(|plan| plan.of_service(&self.service)).unwrap_or_default();
        all.iter().filter(|it| self.index.is_none_or(|index| it.replica.index == index)).collect()
    }
}

/// Returns true if a selected replica is being started. Its container may be running already.
pub(super) fn is_starting(view: &ClusterView<'_>, selector: &ReplicaSelector) -> bool {
    let candidates = selector.candidates(view);
    candidates.iter().any(|it| view.status(it).is_some_and(|it| it.phase == Phase::Starting))
}

/// Returns the replica in which to run a command or copy files.
///
/// # Errors
///
/// If there is no suitable replica.
pub(super) fn find_replica(
    view: &ClusterView<'_>,
    selector: &ReplicaSelector,
) -> Result<ReplicaLocation, ApiError> {
    let ReplicaSelector { app, service, index, prefer_local, required } = selector;
    let revision = running(view.state, app)?;
    if revision.deployment(service).is_none() && runs_of(view.state, app, service).is_none() {
        let known = revision.deployments.keys().map(ServiceName::as_str);
        let message = format!("app `{app}` has no service `{service}`");
        return Err(not_found(message, one_of(service.as_str(), known)));
    }
    let plan = view.state.plan(app);
    let all = selector.candidates(view);
    let phase = |assignment: &Assignment| view.status(assignment).map(|status| status.phase);
    let is_suitable = |assignment: &&&Assignment| match required {
        RequiredState::Ready => view.status(assignment).is_some_and(|status| status.ready),
        RequiredState::Running => phase(assignment) == Some(Phase::Running),
        RequiredState::Exists => phase(assignment).is_some_and(has_container),
    };
    // During a move, prefer the old copy, since the new one may not be up yet.
    let order = |assignment: &&&Assignment| {
        let is_remote = *prefer_local && assignment.host != *view.me;
        let is_stopped = phase(assignment) != Some(Phase::Running);
        (is_stopped, is_remote, assignment.replica.index, assignment.outgoing)
    };
    if let Some(found) = all.iter().filter(is_suitable).min_by_key(order) {
        return ReplicaLocation::of(view, found);
    }
    if let Some(lost) =
        all.iter().find(|assignment| view.liveness(&assignment.host) == Liveness::Dead)
    {
        ReplicaLocation::of(view, lost)?;
    }
    Err(match *index {
        Some(index) => no_replica(view, plan, (app, service, index), (*required, &all)),
        None => {
            let why = all.iter().find_map(|assignment| not_running_reason(view, assignment));
            let why = why.or_else(|| pending_reason(view, plan?, app, service, None));
            let state = match required {
                RequiredState::Ready => "is ready",
                RequiredState::Running => "is running",
                RequiredState::Exists => "has a container",
            };
            let message = format!("no replica of `{service}` {state}{}", reason_suffix(why));
            ApiError::user(message).hint(format!("run `muster ps {service}` to see their state"))
        }
    })
}

/// Returns true if a replica in this phase may have a container. Only its host knows for certain.
fn has_container(phase: Phase) -> bool {
    match phase {
        Phase::Pending | Phase::Pulling => false,
        Phase::Starting
        | Phase::Running
        | Phase::Stopping
        | Phase::Completed
        | Phase::Failed
        | Phase::Backoff => true,
    }
}

fn no_replica(
    view: &ClusterView<'_>,
    plan: Option<&Plan>,
    (app, service, index): (&AppName, &ServiceName, u32),
    (need, found): (RequiredState, &[&Assignment]),
) -> ApiError {
    let why = found.iter().find_map(|assignment| not_running_reason(view, assignment));
    let why = why.or_else(|| pending_reason(view, plan?, app, service, Some(index)));
    if !found.is_empty() || why.is_some() {
        let required = match need {
            RequiredState::Ready => "is not ready",
            RequiredState::Running => "is not running",
            RequiredState::Exists => "has no container",
        };
        let message = format!("replica {index} of `{service}` {required}{}", reason_suffix(why));
        return ApiError::user(message).hint(format!("run `muster ps {service}` to see its state"));
    }
    let known = plan.map(|plan| plan.of_service(service)).unwrap_or_default();
    let mut known: Vec<String> =
        known.iter().map(|assignment| assignment.replica.index.to_string()).collect();
    known.dedup();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    let message = format!("service `{service}` has no replica {index}");
    not_found(message, format!("known replicas: {known}"))
}

fn reason_suffix(why: Option<String>) -> String {
    why.map(|why| format!(": {why}")).unwrap_or_default()
}

/// Returns why a replica is not running, as reported by its host.
fn not_running_reason(view: &ClusterView<'_>, assignment: &Assignment) -> Option<String> {
    let status = view.status(assignment)?;
    Some(status.reason.clone().unwrap_or_else(|| {
        let phase = match status.phase {
            Phase::Pending => "it is pending",
            Phase::Pulling => "its image is being pulled",
            Phase::Starting => "it is starting",
            Phase::Running => "it runs",
            Phase::Stopping => "it is stopping",
            Phase::Completed => "it has exited",
            Phase::Failed => "it has failed",
            Phase::Backoff => "it exited and will be restarted",
        };
        phase.to_owned()
    }))
}

/// Returns why a replica has no host yet.
fn pending_reason(
    view: &ClusterView<'_>,
    plan: &Plan,
    app: &AppName,
    service: &ServiceName,
    index: Option<u32>,
) -> Option<String> {
    let prefix = format!("{app}/{service}/");
    let is_selected = |name: &str| {
        let rest = name.strip_prefix(&prefix).and_then(|rest| rest.parse::<u32>().ok());
        rest.is_some_and(|found| index.is_none_or(|index| index == found))
    };
    let mut waiting = plan.waiting.iter();
    waiting
        .find(|(name, _)| is_selected(name))
        .map(|(_, waiting)| muster_views::waiting_reason(view, waiting))
}

/// Returns the place of a replica on the host with this name.
///
/// # Errors
///
/// If there is no such host.
pub(super) fn on_host(
    view: &ClusterView<'_>,
    name: &str,
    replica: ReplicaId,
) -> Result<ReplicaLocation, ApiError> {
    let host = view.hosts.keys().find(|host| view.host_name(host) == name).ok_or_else(|| {
        let hint = "run `muster host ls` to see all hosts";
        not_found(format!("no host `{name}` in this cluster"), hint)
    })?;
    Ok(ReplicaLocation { replica, host: (*host).clone(), name: name.to_owned() })
}

/// Returns the container of a run to attach to.
///
/// # Errors
///
/// If there is none.
pub(super) fn find_run(
    view: &ClusterView<'_>,
    request: &AttachRequest,
) -> Result<ReplicaLocation, ApiError> {
    let AttachRequest { app, name, run } = request;
    running(view.state, app)?;
    let plan = view.state.plan(app);
    let all = plan.map(|plan| plan.of_service(name)).unwrap_or_default();
    let found =
        all.iter().filter(|assignment| assignment.replica.index == *run && !assignment.outgoing);
    let found = found.max_by_key(|assignment| assignment.generation);
    let found = found.ok_or_else(|| {
        let message = format!("run {run} of `{name}` has not started yet or was deleted");
        not_found(message, "run `muster job ls` to see all runs")
    })?;
    ReplicaLocation::of(view, found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::{Cluster, app, deployment, host, revision};

    /// Three hosts with one replica each of `web`, and none of `idle`.
    fn cluster() -> Cluster {
        let mut cluster = Cluster::new(3);
        let web = deployment("web", 3);
        cluster.submit(revision(1, &[("web", web), ("idle", deployment("idle", 0))]));
        cluster.settle();
        cluster
    }

    #[track_caller]
    fn check_for(
        cluster: &Cluster,
        required: RequiredState,
        service: &str,
        index: Option<u32>,
        expected: &str,
    ) {
        let selector = |prefer_local| ReplicaSelector {
            app: app(),
            service: service.into(),
            index,
            prefer_local,
            required,
        };
        let found =
            |prefer_local| match cluster.look(|view| find_replica(view, &selector(prefer_local))) {
                Ok(place) => format!("{} on {}", place.replica.index, place.name),
                Err(error) => error.to_string(),
            };
        assert_eq!(format!("{}; {}", found(true), found(false)), expected);
    }

    #[track_caller]
    fn check(cluster: &Cluster, service: &str, index: Option<u32>, expected: &str) {
        check_for(cluster, RequiredState::Running, service, index, expected);
    }

    /// Returns the host of replica `index` of `web`.
    fn name(cluster: &Cluster, index: u32) -> String {
        let plan = cluster.current();
        let found = plan.assignments.iter().find(|assignment| assignment.replica.index == index);
        cluster.look(|view| view.host_name(&found.expect("it is placed").host))
    }

    #[test]
    fn local_replica_is_preferred_by_default() {
        let cluster = cluster();
        let near = (1..=3)
            .find(|index| cluster.look(|view| view.host_name(view.me)) == name(&cluster, *index));
        let near = near.expect("each host has one");
        let first = name(&cluster, 1);
        let expected = format!("{near} on {}; 1 on {first}", name(&cluster, near));
        check(&cluster, "web", None, &expected);
        for index in 1..=3 {
            let location = format!("{index} on {}", name(&cluster, index));
            check(&cluster, "web", Some(index), &format!("{location}; {location}"));
        }
    }

    #[test]
    fn non_running_replica_is_skipped_or_fails_with_the_reason() {
        let mut cluster = cluster();
        cluster.report(|status| {
            if status.replica.index < 3 {
                status.phase = Phase::Backoff;
                status.reason = Some("exited with code 1".to_owned());
            }
        });
        let third = format!("3 on {}", name(&cluster, 3));
        check(&cluster, "web", None, &format!("{third}; {third}"));
        let message = "replica 2 of `web` is not running: exited with code 1";
        check(&cluster, "web", Some(2), &format!("{message}; {message}"));
        cluster.report(|status| status.phase = Phase::Starting);
        let message = "no replica of `web` is running: it is starting";
        check(&cluster, "web", None, &format!("{message}; {message}"));
    }

    #[test]
    fn only_the_selected_replica_counts_as_starting() {
        let mut cluster = cluster();
        cluster.report(|status| match status.replica.index {
            1 => status.phase = Phase::Starting,
            _ => status.phase = Phase::Backoff,
        });
        for (index, expected) in [(None, true), (Some(1), true), (Some(2), false)] {
            let selector = ReplicaSelector {
                app: app(),
                service: "web".into(),
                index,
                prefer_local: true,
                required: RequiredState::Running,
            };
            assert_eq!(cluster.look(|view| is_starting(view, &selector)), expected, "{index:?}");
        }
    }

    #[test]
    fn connections_go_to_a_replica_that_receives_traffic() {
        let mut cluster = cluster();
        cluster.report(|status| status.ready = status.replica.index == 2);
        let second = format!("2 on {}", name(&cluster, 2));
        check_for(&cluster, RequiredState::Ready, "web", None, &format!("{second}; {second}"));
        cluster.report(|status| status.ready = false);
        let message = "no replica of `web` is ready: it runs";
        check_for(&cluster, RequiredState::Ready, "web", None, &format!("{message}; {message}"));
    }

    #[test]
    fn copy_falls_back_to_an_exited_container() {
        let mut cluster = cluster();
        let copies = |cluster: &Cluster, index, expected: &str| {
            check_for(cluster, RequiredState::Exists, "web", index, expected);
        };
        cluster.report(|status| {
            if status.replica.index < 3 {
                status.phase = Phase::Failed;
            }
        });
        let third = format!("3 on {}", name(&cluster, 3));
        copies(&cluster, None, &format!("{third}; {third}"));
        let second = format!("2 on {}", name(&cluster, 2));
        copies(&cluster, Some(2), &format!("{second}; {second}"));
        cluster.report(|status| status.phase = Phase::Pulling);
        let message = "replica 2 of `web` has no container: its image is being pulled";
        copies(&cluster, Some(2), &format!("{message}; {message}"));
        let message = "no replica of `web` has a container: its image is being pulled";
        copies(&cluster, None, &format!("{message}; {message}"));
    }

    #[test]
    fn unknown_target_is_reported() {
        let cluster = cluster();
        for (service, index, message) in [
            ("web", Some(9), "service `web` has no replica 9"),
            ("idle", None, "no replica of `idle` is running"),
            ("nothing", None, "app `shop` has no service `nothing`"),
        ] {
            check(&cluster, service, index, &format!("{message}; {message}"));
        }
    }

    #[test]
    fn dead_host_is_reported() {
        let mut cluster = cluster();
        let plan = cluster.current();
        let me = cluster.look(|view| view.me.clone());
        let lost = plan
            .assignments
            .iter()
            .find(|assignment| assignment.host != me)
            .expect("there are three");
        let n = (1..=3).find(|n| host(*n) == lost.host).expect("it is one of them");
        cluster.kill(n);
        let (index, name) = (lost.replica.index, name(&cluster, lost.replica.index));
        let message = format!("no response from host `{name}`, which runs `web/{index}`");
        check(&cluster, "web", Some(index), &format!("{message}; {message}"));
        let run = AttachRequest { app: app(), name: "web-run".into(), run: 1 };
        let error = cluster.look(|view| find_run(view, &run)).expect_err("it was never run");
        assert_eq!(error.kind, muster_api::ErrorKind::NotFound);
    }
}
