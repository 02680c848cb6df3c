//! Looks for the data of this host's replicas before each start, and while they run. Lets users give up what is missing.
//! [`muster_logic::volumes::missing`] decides what to look for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::event_loop::core_handle::{BUSY_PERIOD, CoreHandle, IDLE_INTERVAL};
use muster_api::{ApiError, ForgetData, MissingData};
use muster_data_steps::damage;
use muster_docker::dynamic::Engine;
use muster_engine_requests::anonymous_names;
use muster_logic::core::Core;
use muster_logic::plan::targets::spec_of;
use muster_logic::volumes::folders::has_single_replica;
use muster_logic::volumes::missing::{
    Need, describe, has_been_down, is_expected, is_released, local_needs, needs,
};
use muster_logic::volumes::standby::damage::describe as describe_damage;
use muster_model::{Container, ContainerState, Failure, Generation, ReplicaId, is_within};
use muster_storage::{Absence, Occasion, Storage};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Polling interval in an idle cluster, while nothing is missing.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// What the containers of a replica need.
pub(crate) type Needs = BTreeMap<String, Need>;

/// Returns what a replica needs on this host.
pub(crate) async fn needs_of(
    core: &CoreHandle,
    replica: &ReplicaId,
    generation: Generation,
) -> Result<Needs, Failure> {
    let replica = replica.clone();
    let query = move |core: &Core| {
        let assigned = core.state().plan(&replica.app)?.of_replica(&replica);
        let own = assigned.iter().find(|one| one.generation == generation)?;
        Some(needs(&core.view(), own))
    };
    let found = core.query(query).await.map_err(|error| Failure::from(error.message))?;
    found.ok_or_else(|| Failure::waiting("it may not start on this host now".to_owned()))
}

/// Like [`needs_of`], for anonymous volumes. Such volumes are disposable if the service has several replicas.
pub(crate) async fn anonymous_needs(
    core: &CoreHandle,
    replica: &ReplicaId,
    names: Vec<String>,
) -> Result<Needs, Failure> {
    let ReplicaId { app, service, .. } = replica.clone();
    let query = move |core: &Core| {
        let revision = core.state().winner(&app)?;
        let is_single = revision.deployments.get(&service).is_some_and(has_single_replica);
        let users = [(app, revision.sequence)].into();
        is_single.then_some(Need { users, writes: true, is_active: true })
    };
    let need = core.query(query).await.map_err(|error| Failure::from(error.message))?;
    Ok(names.into_iter().filter_map(|name| Some((name, need.clone()?))).collect())
}

/// Returns what an existing container needs, including its anonymous volumes.
pub(super) async fn needs_of_container(
    core: &CoreHandle,
    engine: &dyn Engine,
    container: &Container,
) -> Result<Needs, Failure> {
    let (replica, generation) = (container.replica.clone(), container.generation);
    let mut needs = needs_of(core, &replica, generation).await?;
    let declared = engine.image(&container.image).await?.map(|image| image.volumes);
    let query = move |core: &Core| {
        let plan = core.state().plan(&replica.app)?;
        let own = plan.of_replica(&replica).iter().find(|one| one.generation == generation)?;
        let spec = spec_of(core.state(), plan, own)?;
        Some(anonymous_names(&replica, &spec.container.mounts, declared.iter().flatten()))
    };
    let names = core.query(query).await.map_err(|error| Failure::from(error.message))?;
    needs.extend(anonymous_needs(core, &container.replica, names.unwrap_or_default()).await?);
    Ok(needs)
}

/// Checks that data is there before a container starts. Docker would create an empty folder or volume in its place.
pub(crate) async fn check_start(
    core: &CoreHandle,
    storage: &Storage,
    needs: &Needs,
) -> Result<(), Failure> {
    for (name, need) in needs {
        let mut missing = storage.review(name, need, Occasion::Start).await?;
        if missing.is_some() && handle_offline_change(core, storage, name).await? {
            missing = storage.review(name, need, Occasion::Start).await?;
        }
        if let Some(reason) = missing {
            return Err(Failure::waiting(describe(name, &reason)));
        }
    }
    Ok(())
}

/// Checks that there is a disk for data that is about to be replaced. The data itself may be missing.
pub(super) async fn check_disk(storage: &Storage, name: &str) -> Result<(), String> {
    let absence = storage.absence(name).await.map_err(|error| error.sentence())?;
    let absence = absence.filter(|absence| absence.lacks_disk());
    absence.map_or(Ok(()), |absence| Err(describe(name, &absence.to_string())))
}

/// Records the data that Docker has created for a new container.
pub(crate) async fn record_new(storage: &Storage, needs: &Needs) {
    for (name, need) in needs {
        if let Err(error) = storage.review(name, need, Occasion::InUse).await {
            tracing::info!(%error, "cannot identify data yet");
        }
    }
}

/// Handles data that a user deleted or restored while its apps were down. Returns true if the data was forgotten
/// because of `down -v`.
async fn handle_offline_change(
    core: &CoreHandle,
    storage: &Storage,
    name: &str,
) -> Result<bool, Failure> {
    let (users, _) = storage.known().remove(name).unwrap_or_default();
    let query = move |core: &Core| {
        let view = core.view();
        (has_been_down(&view, &users), is_released(&view, &users))
    };
    let found = core.query(query).await.map_err(|error| Failure::from(error.message))?;
    let (true, is_released) = found else { return Ok(false) };
    match storage.absence(name).await? {
        Some(absence) if is_released && !absence.lacks_disk() => {
            storage.forget(name).await?;
            return Ok(true);
        }
        Some(Absence::Gone(_) | Absence::Older(_)) => storage.mark_deliberate(name),
        Some(_) | None => {}
    }
    Ok(false)
}

/// Runs until the agent stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    loop {
        let before = (cluster.storage.missing(), cluster.storage.known().len());
        let Ok(has_data) = cluster.review_data().await else { return };
        let after = (cluster.storage.missing(), cluster.storage.known().len());
        if before != after {
            cluster.observer.observe().await;
        }
        let idle_interval = match (after.0.is_empty(), has_data) {
            (false, _) => POLL_INTERVAL,
            (true, true) => IDLE_POLL_INTERVAL,
            (true, false) => IDLE_INTERVAL,
        };
        cluster.core.pause_up_to(POLL_INTERVAL, idle_interval).await;
    }
}

impl Cluster {
    /// Checks all data that replicas need. Returns true if there is any.
    async fn review_data(&self) -> Result<bool, ApiError> {
        let query = |core: &Core| {
            let (view, seen) = (core.view(), core.machine().seen());
            let assignments = view.plans.values().flat_map(|plan| &plan.assignments);
            let mut mounted = BTreeMap::new();
            for one in assignments.filter(|one| one.host == *view.me) {
                let container = seen.containers.iter().find(|container| {
                    container.replica == one.replica && container.generation == one.generation
                });
                let Some(container) = container else { continue };
                let runs =
                    matches!(container.state, ContainerState::Running | ContainerState::Paused);
                for (name, need) in needs(&view, one) {
                    let occasion = mounted.entry(name).or_insert(Occasion::InUse);
                    if runs && need.writes {
                        *occasion = Occasion::Written;
                    }
                }
            }
            (local_needs(&view), mounted)
        };
        let (needs, mounted) = self.core.query(query).await?;
        if !needs.is_empty()
            && let Err(error) = self.storage.read_mounts().await
        {
            tracing::debug!(%error, "cannot read the mount table");
        }
        self.storage.retain_missing(&needs.keys().collect());
        for (name, need) in needs.iter().filter(|(name, _)| !self.mover.is_changing(name)) {
            let occasion = mounted.get(name).copied().unwrap_or(Occasion::Unused);
            if let Err(failure) = self.review(name, need, occasion).await {
                tracing::debug!(name, reason = failure.reason, "cannot check data");
            }
        }
        // In an idle cluster, disks that nobody uses may sleep.
        if self.core.changed_at.borrow().elapsed() < BUSY_PERIOD {
            self.unlist_deleted(&needs).await?;
        }
        self.storage.save_known().await;
        Ok(!needs.is_empty())
    }

    async fn review(&self, name: &str, need: &Need, occasion: Occasion) -> Result<(), Failure> {
        if self.storage.review(name, need, occasion).await?.is_some() {
            handle_offline_change(&self.core, &self.storage, name).await?;
        }
        Ok(())
    }

    /// Checks the disk, and returns true if anything that replicas need at or below `data` is missing.
    pub(crate) async fn has_lost(&self, data: &str) -> bool {
        let needs = self.core.query(|core: &Core| local_needs(&core.view())).await;
        for (name, need) in needs.iter().flatten().filter(|(name, _)| is_within(name, data)) {
            if matches!(self.storage.review(name, need, Occasion::Written).await, Ok(Some(_))) {
                return true;
            }
        }
        false
    }

    /// Drops the entries of deleted data that no app needs.
    async fn unlist_deleted(&self, needs: &Needs) -> Result<(), ApiError> {
        let mut unused = self.storage.known();
        unused.retain(|name, _| !needs.contains_key(name) && !self.mover.is_changing(name));
        if unused.is_empty() {
            return Ok(());
        }
        let query = move |core: &Core| {
            let view = core.view();
            unused.retain(|name, (users, _)| !is_expected(&view, name, users));
            unused
        };
        for (name, (_, is_given_up)) in self.core.query(query).await? {
            let absence = self.storage.absence(&name).await.ok().flatten();
            if is_given_up || absence.is_some_and(|absence| !absence.lacks_disk()) {
                self.storage.unlist_only(&name).await;
            }
        }
        Ok(())
    }

    /// Gives up this host's missing data at or below the requested names, or only lists it.
    pub(crate) async fn forget_data(
        &self,
        request: &ForgetData,
    ) -> Result<Vec<MissingData>, ApiError> {
        let (storage, host) = (&self.storage, &self.settings.name);
        let mut names: BTreeSet<String> =
            storage.known().into_keys().chain(storage.missing().into_keys()).collect();
        let is_requested = |name: &String| {
            request.host.as_ref().is_none_or(|only| only == host)
                && request.names.iter().any(|requested| is_within(name, requested))
        };
        let step_failed = |failure: Failure| ApiError::cluster(failure.reason);
        let mut blocked = damage::blocked(&self.local_host()).await.map_err(step_failed)?;
        blocked.retain(|name, _| is_requested(name));
        names.retain(|name| is_requested(name) && !blocked.contains_key(name));
        let failed = |error: muster_storage::StorageError| ApiError::cluster(error.sentence());
        let mut found = Vec::new();
        for name in names {
            let absence = storage.absence(&name).await.map_err(failed)?;
            let reason = absence.map(|absence| absence.to_string());
            found.extend(reason.map(|reason| MissingData { host: host.clone(), name, reason }));
        }
        found.extend(blocked.iter().map(|(name, takeover)| {
            let reason = describe_damage(&takeover.damage);
            MissingData { host: host.clone(), name: name.clone(), reason }
        }));
        if !request.dry_run {
            for MissingData { name, .. } in &found {
                storage.forget(name).await.map_err(failed)?;
            }
            // This comes last, because `forget` would erase the identity that a resumed takeover records.
            for (name, takeover) in &blocked {
                damage::give_up(&self.local_host(), name, takeover).await.map_err(step_failed)?;
            }
            self.observer.observe().await;
        }
        Ok(found)
    }
}
