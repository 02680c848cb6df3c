//! Interactive sessions: connects a user to a program on this host, or on another host through its agent. File copies
//! work the same way. All buffers are limited, so a slow side slows down the other. A session ends with the program,
//! the user's connection or the agent, whichever ends first.

mod copy;
mod fill_volume;
mod forward;
pub(crate) mod limiter;
mod pump;
pub(crate) mod relay;
mod target;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::Instant;

use self::copy::{CopyOperation, CopySession, run};
use self::fill_volume::{FillSession, fill};
use self::forward::{ForwardSession, forward};
use self::pump::{Pump, pump};
use self::target::{ReplicaLocation, ReplicaSelector, RequiredState};
use super::cluster::Cluster;
use super::handle::Agent;
use super::rpc::{ExecOperation, RemoteExec};
use crate::access::audit::AuditChange;
use crate::access::projects::confine;
use crate::errors::not_found;
use crate::event_loop::core_handle::CoreHandle;
use crate::volumes::local_host::LocalHost;
use muster_api::{
    ApiError, AttachRequest, Consoles, CopyRequest, ExecRequest, FillVolume, ForwardRequest, Frame,
    Frames, Principal, forbidden,
};
use muster_docker::{Console, EngineError, Program, stream_of};
use muster_logic::core::Core;
use muster_model::{AppName, Container, ContainerState, Hook, ProjectRole, ReplicaId, ServiceName};

/// Capacity of channels between two tasks, in frames.
const FRAME_QUEUE_SIZE: usize = 4;
/// Maximum time for which Docker and the cluster state disagree about a container that has just started.
const CONTAINER_VISIBLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Polling interval while waiting for a container.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Interval of keep-alive frames. Without them, a dead connection is not noticed while there is no input or output.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum length of a program name in logs, in bytes. Users may type something else by mistake.
const NAME_MAX: usize = 64;

enum StartedOperation {
    Completed(Vec<Frame>),
    /// A program.
    Console(Console),
    Copy(CopyOperation),
    /// Files for a new volume.
    Fill(FillVolume),
    /// Connections to a replica.
    Forward {
        replica: ReplicaId,
        /// Whether new connections need a ready replica, not just a running one.
        ready: bool,
    },
}

#[async_trait]
impl Consoles for Agent {
    async fn exec(
        &self,
        principal: &Principal,
        request: ExecRequest,
        input: Frames,
    ) -> Result<Frames, ApiError> {
        let cluster = self.cluster()?;
        if request.hook.command.is_empty() {
            return Err(ApiError::user("the command is empty"));
        }
        let ExecRequest { app, service, index, hook, terminal, detach } = request;
        if principal.member().is_some() {
            principal.me(self).await?.require(&app, ProjectRole::Deployer)?;
            if hook.privileged {
                return Err(forbidden("members may not run privileged commands")
                    .hint("remove `--privileged`"));
            }
        }
        let (target, replica) =
            find(&cluster, principal, (&app, &service, index), RequiredState::Running).await?;
        let what = format!("exec {app} {replica} {}", program_name(&hook));
        let operation = ExecOperation::Exec { hook, terminal, detach };
        self.open_session(&cluster, principal, (target, operation, Some(what)), input).await
    }

    async fn attach(
        &self,
        principal: &Principal,
        request: AttachRequest,
        input: Frames,
    ) -> Result<Frames, ApiError> {
        let cluster = self.cluster()?;
        authorize_exec(&cluster, principal, &request.app, &request.name).await?;
        let what = format!("attach {} {}/{}", request.app, request.name, request.run);
        let target =
            cluster.core.query(move |core| target::find_run(&core.view(), &request)).await?;
        self.open_session(&cluster, principal, (target, ExecOperation::Attach, Some(what)), input)
            .await
    }

    async fn copy(
        &self,
        principal: &Principal,
        request: CopyRequest,
        input: Frames,
    ) -> Result<Frames, ApiError> {
        let cluster = self.cluster()?;
        let CopyRequest { app, service, index, step } = request;
        step.check()?;
        let (target, replica) =
            find(&cluster, principal, (&app, &service, index), RequiredState::Exists).await?;
        let what = copy::audit_description(&step, app.as_str(), &replica);
        self.open_session(&cluster, principal, (target, ExecOperation::Copy(step), what), input)
            .await
    }

    async fn fill(
        &self,
        principal: &Principal,
        request: FillVolume,
        input: Frames,
    ) -> Result<Frames, ApiError> {
        let cluster = self.cluster()?;
        let FillVolume { app, service, host, name, .. } = request.clone();
        let (app_name, volume) = (app.clone(), name.clone());
        cluster
            .confine(principal, move |state, _| confine::check_volume(state, &app_name, &volume))
            .await?;
        let replica = ReplicaId { app, service, index: 1 };
        let target = cluster.core.query(move |core| target::on_host(&core.view(), &host, replica));
        let (place, what) = (target.await?, format!("create volume {name}"));
        let operation = ExecOperation::Fill(request);
        self.open_session(&cluster, principal, (place, operation, Some(what)), input).await
    }

    async fn forward(
        &self,
        principal: &Principal,
        request: ForwardRequest,
        input: Frames,
    ) -> Result<Frames, ApiError> {
        let cluster = self.cluster()?;
        let ForwardRequest { app, service, index } = request;
        // The user may want to debug a replica that is not ready.
        let ready = index.is_none();
        let need = if ready { RequiredState::Ready } else { RequiredState::Running };
        let (target, replica) = find(&cluster, principal, (&app, &service, index), need).await?;
        let what = format!("forward {app} {replica}");
        let operation = ExecOperation::Forward { ready };
        self.open_session(&cluster, principal, (target, operation, Some(what)), input).await
    }
}

/// Denies members access to containers that can control their host.
async fn authorize_exec(
    cluster: &Cluster,
    principal: &Principal,
    app: &AppName,
    name: &ServiceName,
) -> Result<(), ApiError> {
    let (app, name) = (app.clone(), name.clone());
    cluster.confine(principal, move |state, _| confine::check_console(state, &app, &name)).await
}

/// Returns the host of a replica, and the description for logs. Waits briefly for one that is starting.
async fn find(
    cluster: &Cluster,
    principal: &Principal,
    (app, service, index): (&AppName, &ServiceName, Option<u32>),
    required: RequiredState,
) -> Result<(Result<ReplicaLocation, ApiError>, String), ApiError> {
    authorize_exec(cluster, principal, app, service).await?;
    // Remote operators are connected to an arbitrary host, so do not prefer its replicas.
    let prefer_local = *principal == Principal::Local;
    let selector = ReplicaSelector {
        app: app.clone(),
        service: service.clone(),
        index,
        prefer_local,
        required,
    };
    let deadline = Instant::now() + CONTAINER_VISIBLE_TIMEOUT;
    let target = loop {
        let selector = selector.clone();
        let find = move |core: &Core| {
            let view = core.view();
            (target::find_replica(&view, &selector), target::is_starting(&view, &selector))
        };
        let (target, is_starting) = cluster.core.query(find).await?;
        if target.is_ok() || !is_starting || Instant::now() >= deadline {
            break target;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let replica = match &target {
        Ok(place) => format!("{service}/{}", place.replica.index),
        Err(_) => service.to_string(),
    };
    Ok((target, replica))
}

/// Returns the first word of a command. The arguments may contain secrets.
fn program_name(hook: &Hook) -> String {
    let word = hook.command.first().map(String::as_str).unwrap_or_default();
    let end = (0..=NAME_MAX.min(word.len())).rev().find(|at| word.is_char_boundary(*at));
    word[..end.unwrap_or_default()].to_owned()
}

impl Agent {
    async fn open_session(
        &self,
        cluster: &Arc<Cluster>,
        principal: &Principal,
        (place, wish, what): (Result<ReplicaLocation, ApiError>, ExecOperation, Option<String>),
        input: Frames,
    ) -> Result<Frames, ApiError> {
        let name = place.as_ref().map(|target| target.name.clone()).unwrap_or_default();
        let frames = match place {
            Ok(place) => {
                let by = match principal {
                    Principal::Local => None,
                    Principal::Operator(_) => Some(principal.by()),
                };
                let order = RemoteExec { by, replica: place.replica.clone(), wish };
                if place.host == cluster.host {
                    self.open_local_session(cluster, &order, input).await
                } else {
                    self.open_remote_session(cluster, &place, &order, input).await
                }
            }
            Err(error) => Err(error),
        };
        if let Some(what) = what {
            let changed = AuditChange::to(what, name);
            let result = frames.as_ref().map(|_| ()).map_err(Clone::clone);
            self.audit_change(&principal.by(), changed, &result).await;
        }
        frames
    }

    /// Connects a user to a program on this host.
    async fn open_local_session(
        &self,
        cluster: &Cluster,
        order: &RemoteExec,
        input: Frames,
    ) -> Result<Frames, ApiError> {
        let permit = self.exec_limiter.acquire_local()?;
        let start = start_operation(cluster, order).await?;
        Ok(stream_of(self.run_session(cluster, (start, permit), input)))
    }

    /// Runs a session to its end, and returns its output.
    fn run_session(
        &self,
        cluster: &Cluster,
        (start, permit): (StartedOperation, OwnedSemaphorePermit),
        input: Frames,
    ) -> mpsc::Receiver<Result<Frame, ApiError>> {
        let (output, inbox) = mpsc::channel(FRAME_QUEUE_SIZE);
        let (engine, stop) = (Arc::clone(&self.engine), cluster.supervisor.stop_token());
        let (core, mover, observer) =
            (cluster.core.clone(), Arc::clone(&cluster.mover), cluster.observer.clone());
        cluster.supervisor.spawn("console", async move {
            match start {
                StartedOperation::Completed(frames) => {
                    for frame in frames {
                        // The user may have disconnected.
                        let _ = output.send(Ok(frame)).await;
                    }
                }
                StartedOperation::Console(console) => {
                    pump(Pump { engine, console, input, output, stop }).await;
                }
                StartedOperation::Fill(request) => {
                    let host = LocalHost { mover: &mover, core: &core, observer: &observer };
                    fill(FillSession { host, request, input, output, stop }).await
                }
                StartedOperation::Copy(copy) => {
                    run(CopySession { engine, copy, input, output, stop }).await
                }
                StartedOperation::Forward { replica, ready } => {
                    forward(ForwardSession { core, replica, ready, input, output, stop }).await;
                }
            }
            drop(permit);
        });
        inbox
    }
}

/// Starts the requested operation in a replica on this host.
async fn start_operation(
    cluster: &Cluster,
    order: &RemoteExec,
) -> Result<StartedOperation, ApiError> {
    let (engine, core, host) = (&*cluster.engine, &cluster.core, cluster.settings.name.as_str());
    let ReplicaId { service, index, .. } = &order.replica;
    let needs_engine = !matches!(order.wish, ExecOperation::Forward { .. });
    if needs_engine && !cluster.observer.await_containers(core).await {
        return Err(ApiError::cluster(format!("Docker on `{host}` does not respond"))
            .hint("run `muster doctor` to find the cause"));
    }
    match &order.wish {
        ExecOperation::Copy(step) => copy::start(engine, core, host, (&order.replica, step)).await,
        ExecOperation::Fill(request) => Ok(StartedOperation::Fill(request.clone())),
        ExecOperation::Forward { ready } => {
            Ok(StartedOperation::Forward { replica: order.replica.clone(), ready: *ready })
        }
        ExecOperation::Exec { hook, terminal, detach } => {
            let container = containers(core, &order.replica).await?.into_iter();
            let mut running =
                container.filter(|container| container.state == ContainerState::Running);
            let container = running.next().ok_or_else(|| {
                let message = format!("replica {index} of `{service}` is not running on `{host}`");
                ApiError::user(message)
                    .hint(format!("run `muster ps {service}` to see where it is"))
            })?;
            // Docker refuses while the update of a standby copy has paused the container.
            let _guard = cluster.pauses.lock.read().await;
            if *detach {
                engine.launch(&container.id, hook).await.map_err(api_error)?;
                return Ok(StartedOperation::Completed(vec![Frame::Begun, Frame::Ended(0)]));
            }
            let program = Program { hook: hook.clone(), terminal: *terminal };
            let console = engine.open(&container.id, &program).await.map_err(api_error)?;
            Ok(StartedOperation::Console(console))
        }
        ExecOperation::Attach => {
            let seen = async {
                loop {
                    if let Some(newest) = containers(core, &order.replica).await?.into_iter().next()
                    {
                        return Ok::<_, ApiError>(newest);
                    }
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            };
            let gone = || {
                let message =
                    format!("run {index} of `{service}` on `{host}` no longer accepts a terminal");
                let hint = format!("`muster job logs {service} {index}` prints its output");
                not_found(message, hint)
            };
            let container = tokio::time::timeout(CONTAINER_VISIBLE_TIMEOUT, seen)
                .await
                .map_err(|_| gone())??;
            let console = engine.attach(&container.id).await.map_err(api_error)?;
            console.map(StartedOperation::Console).ok_or_else(gone)
        }
    }
}

/// Returns the containers of a replica on this host, newest first.
async fn containers(core: &CoreHandle, replica: &ReplicaId) -> Result<Vec<Container>, ApiError> {
    let replica = replica.clone();
    let query = move |core: &Core| {
        let all = core.machine().seen().containers.iter();
        let mut all: Vec<Container> =
            all.filter(|container| container.replica == replica).cloned().collect();
        all.sort_by_key(|container| std::cmp::Reverse(container.generation));
        all
    };
    core.query(query).await
}

fn api_error(error: EngineError) -> ApiError {
    match error {
        // The container was removed, or the command does not exist there.
        EngineError::Refused { .. } => ApiError::user(error.sentence()),
        EngineError::Unreachable { .. }
        | EngineError::TimedOut { .. }
        | EngineError::NoImage { .. }
        | EngineError::Denied { .. }
        | EngineError::Version { .. } => ApiError::cluster(error.sentence()),
    }
}

#[cfg(test)]
mod tests;
