//! Refuses revisions and runs that would exceed the limits of their project, and explains why. The rules are in
//! [`muster_logic::placement::quota`].

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::Cluster;
use crate::errors::refused;
use crate::handle::Agent;
use muster_api::{Advice, ApiError, ProjectView, Refusal};
use muster_logic::core::Core;
use muster_logic::placement::quota::{self, Cost, Excess, Quota};
use muster_logic::plan::targets::run_ports;
use muster_logic::state::State;
use muster_logic::view::ClusterView;
use muster_model::{
    AppName, Extras, Intent, ProjectAmounts, ProjectResource, PublishedPort, Revision, ServiceName,
    Size,
};

impl Agent {
    /// Returns the limits that a revision would exceed, or that a host cannot enforce.
    pub(crate) async fn exceeded_limits(
        &self,
        cluster: &Cluster,
        revision: &Revision,
    ) -> Result<Vec<Refusal>, ApiError> {
        if revision.networks.values().any(|network| !network.egress.is_any()) {
            let requested = revision.clone();
            let check = move |core: &Core| muster_views::egress::refusal(&core.view(), &requested);
            if let Some(refusal) = cluster.core.query(check).await? {
                return Ok(vec![refusal]);
            }
        }
        let app = revision.app.clone();
        let quota = cluster.core.query(move |core| Quota::of(core.state(), &app)).await?;
        let Some(quota) = quota else { return Ok(Vec::new()) };
        if quota.limits.volume_size.is_some() {
            let requested = revision.clone();
            let adds_mounts = move |core: &Core| {
                let (before, after) = costs(&core.view(), &requested);
                total(&after).volumes > total(&before).volumes
            };
            if cluster.core.on_snapshot(adds_mounts).await? {
                self.measure_volumes_or_warn(cluster).await;
            }
        }
        let requested = revision.clone();
        cluster.core.on_snapshot(move |core| violations(&core.view(), &requested)).await
    }
}

type Costs = BTreeMap<ServiceName, Cost>;

fn total(costs: &Costs) -> Cost {
    costs.values().copied().sum()
}

/// Returns the revision of an app, unless it is being removed.
pub(super) fn current<'s>(state: &'s State, app: &AppName) -> Option<&'s Revision> {
    state.winner(app).map(|winner| &**winner).filter(|winner| winner.intent == Intent::Run)
}

/// Returns the cost of each service before and after a change.
fn costs(view: &ClusterView<'_>, requested: &Revision) -> (Costs, Costs) {
    let before = current(view.state, &requested.app).map(|current| quota::wanted(view, current));
    (before.unwrap_or_default(), quota::wanted(view, requested))
}

/// Returns the cost of one run of each job.
fn job_costs(revision: Option<&Revision>) -> Costs {
    let jobs = revision.into_iter().flat_map(|revision| &revision.jobs);
    jobs.map(|(name, job)| (name.clone(), Cost::of(&job.deployment, Size::default()))).collect()
}

fn violations(view: &ClusterView<'_>, requested: &Revision) -> Vec<Refusal> {
    let app = &requested.app;
    let Some(quota) = Quota::of(view.state, app) else { return Vec::new() };
    let current = current(view.state, app);
    let (before, after) = costs(view, requested);
    let (jobs_before, jobs_after) = (job_costs(current), job_costs(Some(requested)));
    let is_unlimited = |excess: &Excess| matches!(excess, Excess::Unlimited(_));
    let mut refusals = Vec::new();
    for (name, cost) in &after {
        let excesses = quota.excesses(before.get(name).copied().unwrap_or_default(), *cost);
        let subject = format!("service `{name}`");
        refusals.extend(excesses.filter(is_unlimited).map(|excess| refusal(app, &subject, excess)));
    }
    // Runs wait for room, but one that is larger than the limit would wait forever.
    for (name, cost) in &jobs_after {
        let before = jobs_before.get(name).copied().unwrap_or_default();
        let excesses = Quota { volume_size: None, ..quota }.excesses(before, *cost);
        refusals.extend(excesses.map(|excess| refusal(app, &format!("job `{name}`"), excess)));
    }
    let sums = quota.excesses(total(&before), total(&after)).filter(|excess| !is_unlimited(excess));
    let n_ports = |revision| n_ports(view.state, revision, &[]);
    let counts = [
        quota.above(ProjectResource::Ports, current.map_or(0, n_ports), n_ports(requested)),
        quota.above(ProjectResource::Sites, current.map_or(0, n_sites), n_sites(requested)),
    ];
    let subject = format!("app `{app}`");
    refusals.extend(
        sums.chain(counts.into_iter().flatten()).map(|excess| refusal(app, &subject, excess)),
    );
    refusals
}

/// Checks a one-off container against the project's port limit. The planner enforces the other limits.
///
/// # Errors
///
/// If it would exceed the limit.
pub(crate) fn check_run(
    state: &State,
    revision: &Revision,
    extras: &Extras,
) -> Result<(), ApiError> {
    let [before, after] = [&[], &extras.ports[..]].map(|more| n_ports(state, revision, more));
    let quota = Quota::of(state, &revision.app).unwrap_or_default();
    let Some(excess) = quota.above(ProjectResource::Ports, before, after) else { return Ok(()) };
    Err(refused(refusal(&revision.app, &format!("app `{}`", revision.app), excess)))
}

/// Returns the number of ports that a revision and its unfinished runs publish, together with `more`.
fn n_ports(state: &State, revision: &Revision, more: &[PublishedPort]) -> u64 {
    let runs = state.plan(&revision.app).into_iter().flat_map(|plan| plan.runs.values());
    let runs = runs.flat_map(|runs| runs.open());
    let of_runs = runs.flat_map(|(_, run)| run_ports(revision, &run.of, &run.variant.extras));
    let own = revision.all_deployments().flat_map(|(_, deployment)| &deployment.ports);
    let all = own.chain(more).cloned().chain(of_runs);
    all.map(|port| (port.published, port.protocol)).collect::<BTreeSet<_>>().len() as u64
}

fn n_sites(revision: &Revision) -> u64 {
    let routes = revision.all_deployments().flat_map(|(_, deployment)| &deployment.routes);
    routes.flat_map(|route| &route.hosts).collect::<BTreeSet<_>>().len() as u64
}

/// Returns the option of `muster access limit` for a resource.
fn option(resource: ProjectResource) -> &'static str {
    match resource {
        ProjectResource::Cpu => "cpus",
        ProjectResource::Memory => "memory",
        ProjectResource::VolumeSize => "volume-size",
        ProjectResource::Replicas => "replicas",
        ProjectResource::Ports => "ports",
        ProjectResource::Sites => "sites",
    }
}

fn refusal(app: &AppName, subject: &str, excess: Excess) -> Refusal {
    let (message, hint) = match excess {
        Excess::Unlimited(resource) => (
            format!("{subject} has no {resource} limit, but app `{app}` has one"),
            format!(
                "set `deploy.resources.limits.{}` for it and its init containers",
                option(resource)
            ),
        ),
        Excess::Above { resource, needed, limit } => {
            let (needed, limit) = (resource.amount(needed), resource.amount(limit));
            let (problem, remedy) = match resource == ProjectResource::VolumeSize {
                true => (format!("cannot mount more volumes: it has {needed}"), "delete data"),
                false => (format!("needs {needed}"), "use less"),
            };
            let raise = format!("muster access limit {app} --{}", option(resource));
            (
                format!("{subject} {problem}, but the app's limit is {limit}"),
                format!("{remedy}, or ask an operator to raise the limit with `{raise}`"),
            )
        }
    };
    Refusal { message, hint: Some(hint), image: None }
}

/// Returns what counts against the limits of a project, except for its volumes.
pub(super) fn usage(state: &State, app: &AppName) -> ProjectAmounts {
    let used = state.plan(app).map(|plan| quota::used(state, plan)).unwrap_or_default();
    let current = current(state, app);
    ProjectAmounts {
        cpu_millis: Some(used.cpu_millis),
        memory: Some(used.memory),
        volume_size: None,
        replicas: Some(used.replicas),
        ports: Some(current.map_or(0, |current| n_ports(state, current, &[]))),
        sites: Some(current.map_or(0, n_sites)),
    }
}

/// Returns a note for each limit that a project already violates.
pub(super) fn notes(core: &Core, project: &ProjectView) -> Vec<Advice> {
    let ProjectView { app, limits, usage, .. } = project;
    let above = ProjectResource::ALL.into_iter().filter_map(|resource| {
        let (used, limit) = (usage.get(resource)?, limits.get(resource)?);
        let used = (used > limit).then(|| resource.amount(used))?;
        let message = format!("`{app}` already has {used}; it keeps running, but cannot grow");
        Some(Advice { message, hint: None })
    });
    let mut notes: Vec<Advice> = above.collect();
    let costs = current(core.state(), app).map(|current| quota::wanted(&core.view(), current));
    let quota = Quota { limits: *limits, volume_size: None };
    for (name, cost) in costs.unwrap_or_default() {
        for excess in quota.excesses(Cost::default(), cost) {
            if let Excess::Unlimited(resource) = excess {
                let message = format!(
                    "service `{name}` has no {resource} limit; it keeps running without being \
                     counted, but cannot get more replicas"
                );
                notes.push(Advice { message, hint: refusal(app, "", excess).hint });
            }
        }
    }
    notes
}
