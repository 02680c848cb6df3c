//! Takes over projects of Docker Compose on this host. [`muster_logic::host::adoption`] decides when this has worked,
//! and when the old containers have to run again.
//!
//! A file says who runs each service. It is written before a container is stopped or started, so that after a crash,
//! never both containers of a service run, and one of them does.

mod admin;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore, SemaphorePermit, watch};

use super::observer::ObserverHandle;
use super::requests::own_path;
use crate::event_loop::core_handle::CoreHandle;
use muster_docker::dynamic::Engine;
use muster_docker::{Alteration, CreateContainer, CreateVolume};
use muster_logic::core::Core;
use muster_logic::host::adoption::{Next, inherited, next};
use muster_logic::host::operation::Failure;
use muster_model::{
    Adoption, AdoptionStage, AppName, DockerRestart, Intent, MountSource, Protocol, ReplicaId,
    ReplicaStatus,
};
use muster_os::write_private;
use muster_storage::{blocking, rename};

const FILE: &str = "adoptions.json";
/// Suffix for the names of old containers that are no longer needed.
const RETIRED_SUFFIX: &str = ".before-muster";
/// Number of permits: more than the containers that a host starts at the same time.
const N_PERMITS: u32 = 1000;
/// How often the services of a project are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

type AdoptionMap = BTreeMap<AppName, Adoption>;
type Ports = BTreeSet<(u16, Protocol)>;

/// The projects that muster takes over. Each leaves the list once it is certain who runs it.
#[derive(Debug)]
pub(crate) struct Adoptions {
    engine: Arc<dyn Engine>,
    file: PathBuf,
    all: Mutex<AdoptionMap>,
    /// Replacing a container needs one permit, and giving a project back all.
    permits: Semaphore,
    changed: Notify,
    /// Ports of old containers that have to run again.
    released_ports: watch::Sender<Ports>,
}

impl Adoptions {
    /// Reads the list from the agent's folder.
    pub(crate) fn load(engine: Arc<dyn Engine>, folder: &Path) -> Arc<Self> {
        let file = folder.join(FILE);
        let all = match std::fs::read(&file) {
            Ok(text) => serde_json::from_slice(&text).unwrap_or_else(|error| {
                tracing::error!(%error, file = %file.display(), "cannot read the adopted projects");
                AdoptionMap::new()
            }),
            Err(_) => AdoptionMap::new(),
        };
        let (released_ports, permits) =
            (watch::Sender::new(reclaimed_ports(&all)), Semaphore::new(N_PERMITS as usize));
        Arc::new(Self {
            engine,
            file,
            all: Mutex::new(all),
            permits,
            changed: Notify::new(),
            released_ports,
        })
    }

    fn all(&self) -> MutexGuard<'_, AdoptionMap> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, app: &AppName) -> Option<Adoption> {
        self.all().get(app).cloned()
    }

    /// Changes the list. Returns once the change is on disk.
    async fn update<T: Send + 'static>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut AdoptionMap) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let this = Arc::clone(self);
        let write = move || -> io::Result<T> {
            let mut all = this.all();
            let mut changed = all.clone();
            let result = change(&mut changed);
            if changed != *all {
                let text = serde_json::to_vec(&changed)?;
                write_private(&this.file.with_extension("new"), &this.file, &text)?;
                this.released_ports.send_replace(reclaimed_ports(&changed));
                *all = changed;
            }
            Ok(result)
        };
        let written = tokio::task::spawn_blocking(write).await;
        self.changed.notify_one();
        written.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(|error| {
            format!("cannot record which Docker Compose containers are replaced: {error}").into()
        })
    }

    /// Returns the published ports that old containers are using again.
    pub(crate) fn reclaimed_ports(&self) -> watch::Receiver<Ports> {
        self.released_ports.subscribe()
    }

    /// Returns true if a container that muster replaces publishes the port.
    pub(crate) fn publishes(&self, port: (u16, Protocol)) -> bool {
        let all = self.all();
        let trying = all.values().filter(|adoption| adoption.stage == AdoptionStage::Trying);
        let mut old = trying.flat_map(|adoption| &adoption.containers);
        old.any(|predecessor| predecessor.container.ports.contains(&port))
    }

    /// Checks that a volume may be removed.
    ///
    /// # Errors
    ///
    /// If an old container may still need its data.
    pub(crate) fn check_removal(&self, volume: &str) -> Result<(), Failure> {
        let all = self.all();
        let is_over = |adoption: &&Adoption| matches!(adoption.stage, AdoptionStage::Returned(_));
        let mut old = all
            .values()
            .filter(|adoption| !is_over(adoption))
            .flat_map(|adoption| &adoption.containers);
        match old.any(|predecessor| predecessor.volumes.contains_key(volume)) {
            true => Err("it holds data from a Docker Compose container".to_owned().into()),
            false => Ok(()),
        }
    }

    /// Returns whether the containers of an app replace those of Docker Compose.
    ///
    /// # Errors
    ///
    /// If the old containers run again.
    pub(crate) async fn replaces(&self, app: &AppName) -> Result<bool, Failure> {
        let Some(adoption) = self.get(app) else { return Ok(false) };
        let (reason, may_run) = match &adoption.stage {
            AdoptionStage::Trying => return Ok(true),
            AdoptionStage::Returning(reason) => (reason, true),
            AdoptionStage::Returned(reason) => (reason, !self.running(&adoption).await?.is_empty()),
        };
        match may_run {
            true => Err(format!("Docker Compose is running it again because {reason}").into()),
            false => Ok(true),
        }
    }

    /// Returns the ids of its old containers that are running.
    async fn running(&self, adoption: &Adoption) -> Result<BTreeSet<String>, Failure> {
        let running = self
            .engine
            .compose_containers()
            .await?
            .into_iter()
            .filter(|container| container.running);
        let is_old = |id: &String| {
            adoption.containers.iter().any(|predecessor| predecessor.container.id == *id)
        };
        Ok(running.map(|container| container.id).filter(is_old).collect())
    }

    /// Starts a container in place of old ones, which run until it is created. `own` are its volumes without a name. If
    /// it cannot be started, the project is given back.
    pub(crate) async fn replace(
        self: &Arc<Self>,
        mut container: CreateContainer,
        own: &[CreateVolume],
    ) -> Result<(), Failure> {
        let replica = container.replica.clone();
        let paths = own.iter().filter_map(|volume| Some((own_path(volume)?, &volume.spec.name)));
        let paths: Vec<(String, String)> =
            paths.map(|(path, name)| (path.to_owned(), name.clone())).collect();
        let adoption = self.get(&replica.app);
        let volumes = adoption.map(|adoption| inherited(&adoption, &replica, &paths));
        let volumes = volumes.unwrap_or_default();
        set_nocopy(&mut container, &volumes);
        let id = self.engine.create(&container).await?;
        let started = match self.take_over(&replica, volumes).await {
            Ok(_guard) => self.engine.start(&id).await.map_err(Failure::from),
            Err(failure) => Err(failure),
        };
        if let Err(failure) = &started {
            self.engine.remove(&id).await?;
            let reason = format!("`{}` does not start: {}", replica.service, failure.reason);
            self.fail(&replica.app, reason).await?;
        }
        started
    }

    /// Like [`Self::take_over`], for an existing container that is about to start.
    pub(crate) async fn take_over_for(
        self: &Arc<Self>,
        container: &str,
    ) -> Result<Option<SemaphorePermit<'_>>, Failure> {
        if self.all().is_empty() {
            return Ok(None);
        }
        let found = self.engine.containers().await?.into_iter().find(|one| one.id == container);
        let Some(replica) = found.map(|found| found.replica) else { return Ok(None) };
        let adoption =
            self.get(&replica.app).filter(|adoption| adoption.stage == AdoptionStage::Trying);
        let mut old = adoption.iter().flat_map(|adoption| &adoption.containers);
        if old.any(|predecessor| predecessor.replica == replica && !predecessor.taken) {
            // The agent was stopped between creating and starting it.
            self.engine.remove(container).await?;
            return Err("it was only partially created".to_owned().into());
        }
        self.take_over(&replica, BTreeMap::new()).await
    }

    /// Stops the old containers of a replica, and moves their data to `volumes`. Returns `None` if there is nothing to
    /// take over. Hold the permit until the new container has started: it keeps the project from being given back.
    async fn take_over(
        self: &Arc<Self>,
        replica: &ReplicaId,
        volumes: BTreeMap<String, String>,
    ) -> Result<Option<SemaphorePermit<'_>>, Failure> {
        let permit = self.permits.acquire().await.expect("the semaphore is never closed");
        if !self.replaces(&replica.app).await? {
            return Ok(None);
        }
        let replica_id = replica.clone();
        self.update(move |all| {
            let old = all
                .get_mut(&replica_id.app)
                .into_iter()
                .flat_map(|adoption| &mut adoption.containers);
            for predecessor in old.filter(|predecessor| predecessor.replica == replica_id) {
                predecessor.taken = true;
                let inherits = |old: &String| {
                    predecessor.container.volumes.iter().any(|volume| volume.name == *old)
                };
                let own = volumes.iter().filter(|(_, old)| inherits(old));
                predecessor.volumes.extend(own.map(|(new, old)| (new.clone(), old.clone())));
            }
        })
        .await?;
        let old = self.get(&replica.app).map(|adoption| adoption.containers).unwrap_or_default();
        for predecessor in old.iter().filter(|predecessor| predecessor.replica == *replica) {
            let id = &predecessor.container.id;
            // First, so that Docker does not start it after a power failure.
            self.engine.alter(id, &Alteration::Restart(DockerRestart::never())).await?;
            self.engine.stop_within(id, None).await?;
            for (new, old) in &predecessor.volumes {
                self.move_data(old, new).await?;
            }
        }
        Ok(Some(permit))
    }

    /// Moves the content of a volume to another, empty one, unless this was done before.
    async fn move_data(&self, from: &str, to: &str) -> Result<(), Failure> {
        let mut folders = Vec::new();
        for name in [from, to] {
            let volume = self.engine.volume(name).await?;
            let folder = volume.map(|volume| volume.folder).filter(|folder| folder.is_absolute());
            folders.push(folder.ok_or_else(|| format!("volume `{name}` has no folder"))?);
        }
        let [from, to] = <[PathBuf; 2]>::try_from(folders).expect("there are two");
        match tokio::fs::try_exists(&from).await {
            Ok(false) => Ok(()),
            Ok(true) | Err(_) => {
                keep_registered(&from).await?;
                rename(from, to).await
            }
        }
    }

    /// Requests that the old containers of a project are started again.
    async fn fail(self: &Arc<Self>, app: &AppName, reason: String) -> Result<(), Failure> {
        let app = app.clone();
        self.update(move |all| {
            let trying =
                all.get_mut(&app).filter(|adoption| adoption.stage == AdoptionStage::Trying);
            if let Some(adoption) = trying {
                adoption.stage = AdoptionStage::Returning(reason);
            }
        })
        .await
    }

    /// Stops muster's containers of a project, and starts the old ones.
    async fn roll_back(self: &Arc<Self>, app: &AppName, reason: String) -> Result<(), Failure> {
        let _guards =
            self.permits.acquire_many(N_PERMITS).await.expect("the semaphore is never closed");
        // From now on, muster starts none of its containers.
        self.fail(app, reason.clone()).await?;
        let Some(adoption) = self.get(app) else { return Ok(()) };
        let ours = self.engine.containers().await?.into_iter();
        for one in ours.filter(|container| container.replica.app == *app) {
            self.engine.stop_within(&one.id, None).await?;
            self.engine.remove(&one.id).await?;
        }
        let running = self.running(&adoption).await?;
        for old in adoption.containers.iter().filter(|predecessor| predecessor.taken) {
            for (new, old) in &old.volumes {
                self.move_data(new, old).await?;
            }
            let container = &old.container;
            self.engine
                .alter(&container.id, &Alteration::Restart(container.restart.clone()))
                .await?;
            if container.running && !running.contains(&container.id) {
                self.engine.start(&container.id).await?;
            }
        }
        tracing::warn!(%app, reason, "the Docker Compose containers are running again");
        let name = app.clone();
        self.update(move |all| {
            if let Some(adoption) = all.get_mut(&name) {
                adoption.stage = AdoptionStage::Returned(reason);
            }
        })
        .await
    }

    /// Renames the old containers, which stay stopped, and keeps Docker Compose from starting them by mistake.
    async fn retire(self: &Arc<Self>, app: &AppName, adoption: &Adoption) -> Result<(), Failure> {
        for old in &adoption.containers {
            let name = format!("{}{RETIRED_SUFFIX}", old.container.name);
            self.engine.alter(&old.container.id, &Alteration::Rename(name)).await?;
        }
        if let Err(error) = self.engine.remove_compose_networks(app.as_str()).await {
            tracing::warn!(%app, %error, "`docker compose up` could start the old containers");
        }
        self.forget(app).await
    }

    async fn forget(self: &Arc<Self>, app: &AppName) -> Result<(), Failure> {
        let app = app.clone();
        self.update(move |all| drop(all.remove(&app))).await
    }

    /// Checks the services of all projects until it is certain who runs them.
    pub(crate) async fn watch(self: Arc<Self>, core: CoreHandle, observer: ObserverHandle) {
        loop {
            let all = self.all().clone();
            if all.is_empty() {
                self.changed.notified().await;
                continue;
            }
            for (app, adoption) in all {
                let name = app.clone();
                // Fails if the agent is stopping.
                let Ok((runs, statuses)) = core.query(move |core| app_status(core, &name)).await
                else {
                    return;
                };
                let step = next(&adoption, runs, &statuses, core.now().wall);
                let result = match step {
                    Next::Wait => continue,
                    Next::Keep => self.retire(&app, &adoption).await,
                    Next::Return(reason) => self.roll_back(&app, reason).await,
                    Next::Forget => self.forget(&app).await,
                };
                if let Err(failure) = result {
                    tracing::warn!(%app, reason = failure.reason, "cannot continue; retrying");
                }
                observer.observe().await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn reclaimed_ports(all: &AdoptionMap) -> Ports {
    let over = all.values().filter(|adoption| adoption.stage != AdoptionStage::Trying);
    over.flat_map(|adoption| &adoption.containers)
        .flat_map(|predecessor| predecessor.container.ports.clone())
        .collect()
}

/// Returns whether an app should run, and the status of its replicas on this host.
fn app_status(core: &Core, app: &AppName) -> (bool, Vec<ReplicaStatus>) {
    let runs = core.state().winner(app).is_some_and(|winner| winner.intent == Intent::Run);
    let view = core.view();
    let statuses = view.statuses_of(core.me()).filter(|status| status.replica.app == *app);
    (runs, statuses.cloned().collect())
}

/// Keeps Docker from copying files of the image to volumes that get other content.
fn set_nocopy(container: &mut CreateContainer, volumes: &BTreeMap<String, String>) {
    for mount in &mut container.spec.mounts {
        if let MountSource::Volume { name, nocopy, .. } = &mut mount.source {
            *nocopy |= container.volumes.get(name).is_some_and(|name| volumes.contains_key(name));
        }
    }
}

/// Gives a volume an empty options file. When Docker 29 starts, it forgets volumes that have neither that nor a folder.
async fn keep_registered(folder: &Path) -> Result<(), Failure> {
    let file = folder.with_file_name("opts.json");
    let write = move || match file.try_exists()? {
        true => Ok(()),
        false => write_private(&file.with_extension("new"), &file, b"{}"),
    };
    let failed = |error| format!("cannot write next to `{}`: {error}", folder.display()).into();
    blocking(write).await.map_err(failed)
}

#[cfg(test)]
mod tests;
