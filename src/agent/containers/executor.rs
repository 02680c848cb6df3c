//! Executes an operation on the engine and reports the result. Makes no decisions.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use muster_dns::ResolvConf;
use tokio::time::Instant;

use super::adoption::Adoptions;
use super::docker_api::DockerSockets;
use super::observer::ObserverHandle;
use super::requests::{add_search_domain, container, keep_anonymous, networks, volumes};
use crate::event_loop::core_handle::CoreHandle;
use crate::event_loop::progress::Progress;
use crate::images::emulation::can_run;
use crate::images::logins::login;
use crate::images::{ImageFetcher, ImageRequest};
use crate::monitoring::logs::{Masks, mask_message, mask_output};
use crate::volumes::local_host::LocalHost;
use crate::volumes::shares::{check_restart, check_start};
use crate::volumes::standby::sync::shared::record_asynchronous;
use crate::volumes::{Mover, missing};
use muster_data_steps::takeover;
use muster_docker::dynamic::Engine;
use muster_docker::{CreateContainer, CreateNetwork, CreateVolume, EngineError, Exec, ExecEnd};
use muster_logic::autoscale::vertical;
use muster_logic::core::Core;
use muster_logic::host::operation::{Failure, Operation, RunReplica};
use muster_logic::plan::runs::is_run_name;
use muster_model::{
    ContainerSpec, Generation, Hook, HostId, Phase, PreStopHooks, PullPolicy, ReplicaId, Resize,
    database_name,
};
use muster_monitoring::logs::archive::Archive;
use muster_storage::Storage;
use muster_storage::aside::set_aside;
use muster_storage::start_gate::await_release;

/// Timeout of a `post_start` hook. Longer work does not belong into the startup.
const POST_START_TIMEOUT: Duration = Duration::from_secs(600);

/// Maximum time until Docker no longer lists a stopped container as running.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Dependencies of operations.
#[derive(Debug)]
pub(crate) struct Executor {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) storage: Storage,
    pub(crate) images: ImageFetcher,
    pub(crate) docker_sockets: DockerSockets,
    /// Copies volumes from other hosts.
    pub(crate) mover: Arc<Mover>,
    /// Projects of Docker Compose whose containers muster replaces.
    pub(crate) adoptions: Arc<Adoptions>,
    /// Reports the state of the engine to the core.
    pub(crate) observer: ObserverHandle,
    /// Keeps the output of removed containers.
    pub(crate) archive: Archive,
    /// The cluster's id, for labels.
    pub(crate) cluster: String,
}

impl Executor {
    /// Executes an operation and reports each phase to `progress`.
    ///
    /// # Errors
    ///
    /// The reason for users. The next attempt detects and continues what was already done.
    pub(crate) async fn execute(
        &self,
        operation: Operation,
        progress: &Progress,
    ) -> Result<(), Failure> {
        match operation {
            Operation::Run(run) => self.run(*run, progress).await,
            Operation::Pull { containers } => self.pull(containers, progress).await,
            Operation::Start { container, secrets } => {
                self.docker_sockets.await_socket(&progress.core, container.clone()).await;
                takeover::complete_before_start(&self.local_host(progress), &container).await?;
                let needs =
                    check_restart(&progress.core, &self.storage, &*self.engine, &container).await?;
                let _starting = self.mover.starts.begin(&Vec::from_iter(needs.into_keys())).await;
                let _guard = self.adoptions.take_over_for(&container).await?;
                self.engine.write_secrets(&container, &secrets).await?;
                self.start(&container, &progress.core).await
            }
            Operation::Greet { container, hooks } => {
                self.run_post_start(&container, hooks, &progress.core).await
            }
            Operation::Restart { container, farewell, timeout } => {
                progress.report(Phase::Stopping).await;
                self.run_pre_stop(&container, farewell, &progress.core).await;
                self.engine.stop_within(&container, timeout).await?;
                progress.report(Phase::Starting).await;
                let needs =
                    check_restart(&progress.core, &self.storage, &*self.engine, &container).await?;
                let _starting = self.mover.starts.begin(&Vec::from_iter(needs.into_keys())).await;
                self.start(&container, &progress.core).await
            }
            Operation::Stop { container, farewell, timeout } => {
                self.run_pre_stop(&container, farewell, &progress.core).await;
                self.engine.stop_within(&container, timeout).await.map_err(Failure::from)
            }
            Operation::Pause { container, paused } => {
                self.engine.pause(&container, paused).await.map_err(Failure::from)
            }
            Operation::Signal { container, signal } => {
                self.engine.signal(&container, &signal).await.map_err(Failure::from)
            }
            Operation::Rename { container, name } => {
                self.engine.rename(&container, &name).await.map_err(Failure::from)
            }
            Operation::Resize { container, to } => self.resize(&container, to).await,
            Operation::Reload { container, files } => {
                self.engine.reload(&container, &files).await.map_err(Failure::from)
            }
            Operation::Remove { container, farewell } => {
                self.run_pre_stop(&container, farewell, &progress.core).await;
                self.engine.stop_within(&container, None).await?;
                self.save_logs(&container, &progress.core).await;
                self.engine.remove(&container).await.map_err(Failure::from)
            }
            Operation::RemoveNetwork { name } => {
                self.engine.remove_network(&name).await.map_err(Failure::from)
            }
            Operation::RemoveVolume { name } => {
                self.adoptions.check_removal(&name)?;
                self.storage.remove_volume(&name).await.map_err(Failure::from)
            }
            Operation::SetVolumeAside { name, reason } => {
                self.adoptions.check_removal(&name)?;
                set_aside(&self.storage, &name, reason, progress.core.now().wall).await.map(drop)
            }
        }
    }

    fn local_host<'a>(&'a self, progress: &'a Progress) -> LocalHost<'a> {
        LocalHost { mover: &self.mover, core: &progress.core, observer: &self.observer }
    }

    async fn start(&self, container: &str, core: &CoreHandle) -> Result<(), Failure> {
        let Err(failure) = self.engine.start(container).await.map_err(Failure::from) else {
            return Ok(());
        };
        Err(Failure { reason: mask_output(core, container, failure.reason).await, ..failure })
    }

    /// Saves the output of a container that is about to be removed. The output of runs is deleted with them.
    async fn save_logs(&self, id: &str, core: &CoreHandle) {
        let id = id.to_owned();
        let find = move |core: &Core| {
            let found = core.machine().seen().container(&id)?;
            let revision = core.state().winner(&found.replica.app);
            let is_run =
                revision.is_some_and(|revision| is_run_name(revision, &found.replica.service));
            (!is_run).then(|| (found.clone(), Masks::of(core, [found.replica.app.clone()].into())))
        };
        if let Ok(Some((container, masks))) = core.query(find).await {
            self.archive
                .save(Arc::clone(&self.engine), container, move |line| masks.apply(line))
                .await;
        }
    }

    /// Changes limits, but never to less memory than the container currently uses.
    async fn resize(&self, container: &str, to: Resize) -> Result<(), Failure> {
        if let Some(memory) = to.memory
            && let Some(usage) = self.engine.usage(container).await?
        {
            vertical::fits(memory.limit, &usage)?;
        }
        self.engine.resize(container, &to).await.map_err(Failure::from)
    }

    /// Runs the `post_start` hooks. If one fails, stops the container.
    async fn run_post_start(
        &self,
        container: &str,
        hooks: Vec<Hook>,
        core: &CoreHandle,
    ) -> Result<(), Failure> {
        let count = hooks.len();
        for (index, hook) in hooks.into_iter().enumerate() {
            let exec = Exec { hook, limit: POST_START_TIMEOUT };
            let result = self.engine.exec(container, &exec).await;
            // The container has exited, and its state will say so.
            if matches!(result, Err(EngineError::Refused { status: 404 | 409, .. })) {
                return Ok(());
            }
            let Some(reason) = failure_reason(result) else { continue };
            let reason = mask_output(core, container, reason).await;
            self.engine.stop_within(container, None).await?;
            let which = if count > 1 { format!(" {}", index + 1) } else { String::new() };
            return Err(Failure::from(format!("post_start{which} {reason}")));
        }
        Ok(())
    }

    /// Runs the `pre_stop` hooks, at most for the grace period. The container is stopped regardless of the result.
    async fn run_pre_stop(
        &self,
        container: &str,
        pre_stop: Option<PreStopHooks>,
        core: &CoreHandle,
    ) {
        let Some(pre_stop) = pre_stop else { return };
        let deadline = Instant::now() + pre_stop.limit();
        for hook in pre_stop.hooks {
            let limit = deadline.saturating_duration_since(Instant::now());
            if limit.is_zero() {
                tracing::warn!(container, "`pre_stop` used up the grace period");
                return;
            }
            match self.engine.exec(container, &Exec { hook, limit }).await {
                Ok(end) if end.code == 0 => {}
                Ok(end) => {
                    let output = mask_output(core, container, end.output).await;
                    tracing::warn!(container, code = end.code, output, "`pre_stop`");
                }
                Err(error) => tracing::warn!(container, %error, "`pre_stop`"),
            }
        }
    }

    /// Fetches the image of a container. Returns its reference on this host.
    async fn fetch(
        &self,
        container: &ContainerSpec,
        sources: Vec<(HostId, SocketAddr)>,
        progress: &Progress,
    ) -> Result<String, Failure> {
        let (reference, policy) = (container.image.clone(), container.pull_policy);
        let login = login(&progress.core, &reference).await;
        let request = ImageRequest { reference: reference.clone(), policy, sources, login };
        match container.image_pin() {
            Some(pin) => self.images.fetch_pinned(&*self.engine, request, pin, progress).await,
            None => self.images.fetch(request, progress).await.map(|()| reference),
        }
    }

    /// Returns true if this host lacks the image of a container, or has to ask the registry anyway.
    async fn must_pull(&self, container: &ContainerSpec) -> Result<bool, Failure> {
        let references = match container.image_pin() {
            Some(pin) => pin.references().collect(),
            None if container.pull_policy == PullPolicy::Always => return Ok(true),
            None => vec![container.image.clone()],
        };
        for reference in references {
            if self.engine.image(&reference).await?.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn pull(
        &self,
        containers: Vec<ContainerSpec>,
        progress: &Progress,
    ) -> Result<(), Failure> {
        for container in containers {
            let image = container.image.clone();
            let locate = move |core: &Core| {
                (core.view().image_sources(&image), core.facts().platform.clone())
            };
            let (sources, platform) =
                progress.core.query(locate).await.map_err(|error| error.message)?;
            let reference = self.fetch(&container, sources, progress).await?;
            let Some(image) = self.engine.image(&reference).await? else { continue };
            if !can_run(&platform, &image.platform).await {
                let (name, offered) = (container.image, image.platform);
                let reason = format!("`{name}` is for {offered}, but this host is {platform}");
                return Err(reason.into());
            }
        }
        Ok(())
    }

    async fn run(&self, mut run: RunReplica, progress: &Progress) -> Result<(), Failure> {
        check_start(&progress.core, &self.storage, &run.replica, run.generation).await?;
        let is_adopted = self.adoptions.replaces(&run.replica.app).await?;
        let must_pull = self.must_pull(&run.container).await?;
        progress.report(if must_pull { Phase::Pulling } else { Phase::Starting }).await;
        run.container.image =
            self.fetch(&run.container, run.image_sources.clone(), progress).await?;
        progress.report(Phase::Starting).await;
        for network in networks(&run) {
            let network = CreateNetwork { beside: is_adopted, ..network };
            self.engine.ensure_network(&network).await?;
        }
        for promotion in &run.continues {
            takeover::complete(&self.local_host(progress), &run.replica.app, promotion).await?;
        }
        let mut needs = missing::needs_of(&progress.core, &run.replica, run.generation).await?;
        missing::check_start(&progress.core, &self.storage, &needs).await?;
        for spec in run.volumes.values().filter(|spec| spec.external) {
            // Docker would create an empty volume.
            if self.engine.volume(&spec.name).await?.is_none() {
                return Err(
                    format!("external volume `{}` does not exist on this host", spec.name).into()
                );
            }
        }
        for volume in volumes(&run) {
            self.engine.ensure_volume(&volume).await?;
        }
        let mut container = container(&run, &self.cluster);
        if !container.spec.reveal_secrets() {
            return Err("its secret variables are too large".to_owned().into());
        }
        self.docker_sockets.mount(&mut container).await?;
        let own = match run.keeps_data {
            true => self.keep_anonymous(&mut container, &progress.core, &mut needs).await?,
            false => Vec::new(),
        };
        // Fetching the image may have taken long.
        check_start(&progress.core, &self.storage, &run.replica, run.generation).await?;
        record_asynchronous(&progress.core, database_name(&run.replica.app, &run.replica.service))
            .await?;
        add_search_domain(&mut container, &ResolvConf::of_host().unwrap_or_default());
        let _starting = self.mover.starts.begin(&Vec::from_iter(needs.keys().cloned())).await;
        // Report before checking, so that a concurrent `down` either cancels this start or waits for it.
        progress.report(Phase::Running).await;
        may_start(&progress.core, &run.replica, run.generation).await?;
        let started = match is_adopted {
            true => self.adoptions.replace(container, &own).await,
            false => self.engine.run(&container).await.map(|_| ()).map_err(Failure::from),
        };
        missing::record_new(&self.storage, &needs).await;
        let Err(failure) = started else { return Ok(()) };
        let reason = mask_message(&progress.core, run.replica.app, failure.reason).await;
        Err(Failure { reason, ..failure })
    }

    /// Reuses the previous container's anonymous volumes, adds them to `needs` and returns them. That container must
    /// have stopped.
    async fn keep_anonymous(
        &self,
        container: &mut CreateContainer,
        core: &CoreHandle,
        needs: &mut missing::Needs,
    ) -> Result<Vec<CreateVolume>, Failure> {
        let image = self.engine.image(&container.spec.image).await?;
        let Some(image) = image else { return Ok(Vec::new()) };
        let own = keep_anonymous(container, &image);
        let names = own.iter().map(|volume| volume.spec.name.clone()).collect();
        let anonymous = missing::anonymous_needs(core, &container.replica, names).await?;
        missing::check_start(core, &self.storage, &anonymous).await?;
        needs.extend(anonymous);
        for volume in &own {
            await_release(&self.storage, &volume.spec.name, RELEASE_TIMEOUT).await?;
            self.engine.ensure_volume(volume).await?;
        }
        Ok(own)
    }
}

/// Returns why a command in a container failed, if it did.
pub(crate) fn failure_reason(result: Result<ExecEnd, EngineError>) -> Option<String> {
    match result {
        Ok(end) if end.code == 0 => None,
        Ok(end) => Some(format!("exited with code {}{}", end.code, tail(&end.output))),
        Err(EngineError::TimedOut { limit, .. }) => {
            Some(format!("timed out after {} s", limit.as_secs()))
        }
        Err(error) => Some(error.sentence()),
    }
}

/// Returns the last non-empty line in parentheses.
pub(super) fn tail(output: &str) -> String {
    let last = output.lines().rev().map(str::trim).find(|line| !line.is_empty());
    last.map(|line| format!(" ({line})")).unwrap_or_default()
}

/// See [`Core::may_start`].
async fn may_start(
    core: &CoreHandle,
    replica: &ReplicaId,
    generation: Generation,
) -> Result<(), Failure> {
    let replica = replica.clone();
    let check = core.query(move |core| core.may_start(&replica, generation));
    check.await.map_err(|error| Failure::from(error.message))?
}
