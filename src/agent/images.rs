//! Fetches images from the nearest host that has them, falling back to the registry. Each image is transferred once,
//! however many replicas wait for it.

mod admin;
pub(crate) mod builds;
pub(super) mod cleanup;
mod digests;
pub(crate) mod emulation;
pub(crate) mod logins;
mod pins;
pub(crate) mod rate_limit;
pub(super) mod registry;
pub(crate) mod replication;
mod transfer;
pub(crate) mod updates;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{OnceCell, mpsc, oneshot};

use self::cleanup::ManagedImages;
use self::rate_limit::RateLimit;
pub(super) use self::transfer::serve;
use self::transfer::{Counter, Receiver, Source};
use crate::event_loop::progress::Progress;
use muster_docker::dynamic::Engine;
use muster_logic::host::operation::Failure;
use muster_logic::placement::spare_images::is_built_image;
use muster_model::{
    HostId, ImageVersion, PullPolicy, RegistryLogin, normal_reference, platform_fits,
};
use muster_runtime::supervisor::Supervisor;
use muster_swarm::{Path, Route, Transport};

/// Capacity of the request queue. Each starting replica sends one request.
const QUEUE_SIZE: usize = 256;

#[derive(Debug, Clone)]
pub(super) struct ImageRequest {
    pub(super) reference: String,
    /// When to pull the image.
    pub(super) policy: PullPolicy,
    /// Hosts that have the image.
    pub(super) sources: Vec<(HostId, SocketAddr)>,
    /// The cluster's login for the image's registry.
    pub(super) login: Option<RegistryLogin>,
}

type Reply = oneshot::Sender<Result<(), Failure>>;

/// How often the progress of an image transfer is reported.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

/// Transfers in progress, by reference.
type Counters = Arc<Mutex<BTreeMap<String, Arc<Counter>>>>;

#[derive(Debug, Clone)]
pub(super) struct ImageFetcher {
    requests: mpsc::Sender<(ImageRequest, Reply)>,
    counters: Counters,
    /// Limits the rate at which images are received from other hosts.
    limit: RateLimit,
    managed: Arc<ManagedImages>,
}

impl ImageFetcher {
    /// Starts the task that fetches images.
    pub(super) fn start(
        engine: Arc<dyn Engine>,
        transport: Transport,
        managed: Arc<ManagedImages>,
        limit: RateLimit,
        supervisor: &Supervisor,
    ) -> Self {
        let (requests, inbox) = mpsc::channel(QUEUE_SIZE);
        let platform = Arc::default();
        let counters = Counters::default();
        let worker = Worker {
            engine,
            transport,
            managed: Arc::clone(&managed),
            limit: limit.clone(),
            supervisor: supervisor.clone(),
            platform,
            counters: Arc::clone(&counters),
        };
        supervisor.spawn_essential("images", worker.run(inbox));
        Self { requests, counters, limit, managed }
    }

    /// Returns once the image is on this host.
    ///
    /// # Errors
    ///
    /// Why the image is not available, for users.
    pub(super) async fn fetch(
        &self,
        request: ImageRequest,
        progress: &Progress,
    ) -> Result<(), Failure> {
        let (reply, mut answer) = oneshot::channel();
        let reference = request.reference.clone();
        let stopped = || Failure::from("the agent is stopping".to_owned());
        self.requests.send((request, reply)).await.map_err(|_| stopped())?;
        let mut report = tokio::time::interval(PROGRESS_INTERVAL);
        loop {
            // Both branches are cancel-safe.
            tokio::select! {
                answer = &mut answer => return answer.map_err(|_| stopped())?,
                _ = report.tick() => {}
            }
            let counter = lock(&self.counters).get(&reference).map(Arc::clone);
            if let Some(message) = counter.and_then(|counter| counter.describe()) {
                progress.report_received(message).await;
            }
        }
    }
}

fn lock(counters: &Counters) -> MutexGuard<'_, BTreeMap<String, Arc<Counter>>> {
    counters.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Worker {
    engine: Arc<dyn Engine>,
    transport: Transport,
    managed: Arc<ManagedImages>,
    limit: RateLimit,
    supervisor: Supervisor,
    /// The engine's platform, once known.
    platform: Arc<OnceCell<String>>,
    counters: Counters,
}

enum Step {
    Request(ImageRequest, Reply),
    Done(String, Result<(), Failure>),
}

impl Worker {
    async fn run(self, mut inbox: mpsc::Receiver<(ImageRequest, Reply)>) {
        let (done, mut results) = mpsc::channel(QUEUE_SIZE);
        let mut waiting: BTreeMap<String, Vec<Reply>> = BTreeMap::new();
        loop {
            // Both branches are cancel-safe.
            let step = tokio::select! {
                asked = inbox.recv() => match asked {
                    Some((request, reply)) => Step::Request(request, reply),
                    None => return,
                },
                Some((reference, result)) = results.recv() => Step::Done(reference, result),
            };
            match step {
                Step::Request(request, reply) => {
                    let replies = waiting.entry(request.reference.clone()).or_default();
                    replies.push(reply);
                    if replies.len() == 1 {
                        self.begin(request, done.clone());
                    }
                }
                Step::Done(reference, result) => {
                    lock(&self.counters).remove(&reference);
                    for reply in waiting.remove(&reference).unwrap_or_default() {
                        // The requester may have given up.
                        let _ = reply.send(result.clone());
                    }
                }
            }
        }
    }

    fn begin(&self, request: ImageRequest, done: mpsc::Sender<(String, Result<(), Failure>)>) {
        let engine = Arc::clone(&self.engine);
        let (transport, platform) = (self.transport.clone(), Arc::clone(&self.platform));
        let (managed, counter) = (Arc::clone(&self.managed), Arc::<Counter>::default());
        lock(&self.counters).insert(request.reference.clone(), Arc::clone(&counter));
        let limit = self.limit.clone();
        self.supervisor.spawn_until_stop("image", async move {
            let tools = FetchContext {
                transport: &transport,
                managed: &managed,
                counter: &counter,
                limit: &limit,
            };
            let result = obtain(&*engine, &tools, &platform, &request).await;
            // The receiver is only dropped when the agent stops.
            let _ = done.send((request.reference, result)).await;
        });
    }
}

/// Everything needed to fetch an image, apart from the engine.
struct FetchContext<'t> {
    transport: &'t Transport,
    managed: &'t Arc<ManagedImages>,
    counter: &'t Counter,
    limit: &'t RateLimit,
}

/// Sorts hosts by their path: direct paths first, each kind by round-trip time.
fn nearest_first<'s>(
    sources: &'s [(HostId, SocketAddr)],
    paths: &BTreeMap<HostId, Path>,
) -> Vec<&'s (HostId, SocketAddr)> {
    let mut sorted: Vec<_> = sources.iter().collect();
    sorted.sort_by_key(|(host, _)| {
        let path = paths.get(host).and_then(|path| Some((path.route.as_ref()?, path.round_trip?)));
        path.map_or((true, Duration::MAX), |(route, time)| {
            (matches!(route, Route::Relayed(_)), time)
        })
    });
    sorted
}

async fn obtain(
    engine: &dyn Engine,
    FetchContext { transport, managed, counter, limit }: &FetchContext<'_>,
    platform: &OnceCell<String>,
    request: &ImageRequest,
) -> Result<(), Failure> {
    let (reference, login) = (&request.reference, request.login.as_ref());
    // A digest always names the same image.
    if request.policy == PullPolicy::Always && !reference.contains('@') {
        let before = engine.image(reference).await?;
        managed.record(&normal_reference(reference)).await;
        engine.pull(reference, login).await?;
        let after = engine.image(reference).await?;
        // The tag has moved, so the old version is only known by its id.
        if let Some(before) = before.filter(|old| after.is_some_and(|new| new.id != old.id)) {
            managed.record(&before.id).await;
        }
        return Ok(());
    }
    let info = async || engine.info().await.map(|info| info.platform);
    let platform = platform.get_or_try_init(info).await?;
    let local = engine.image(reference).await?;
    if local.as_ref().is_some_and(|image| platform_fits(platform, &image.platform)) {
        return Ok(());
    }
    managed.record(&normal_reference(reference)).await;
    let (mut tried, mut no_room) = (String::new(), false);
    let receiver = Receiver { engine, platform, reference, counter };
    for (host, address) in nearest_first(&request.sources, &transport.paths().all()) {
        match receiver.fetch(&Source { transport, host, address: *address, limit }).await {
            Ok(()) => return pins::restore_tag(engine, managed, reference).await,
            Err(failure) => {
                let reason = failure.reason;
                tracing::warn!(%host, reference, reason, "image transfer failed");
                tried = format!("; host `{host}` has it, but {reason}");
                no_room |= failure.no_room;
            }
        }
    }
    let pulled = match request.policy {
        _ if ImageVersion::split(reference).is_some() => {
            Err(Failure::from(pins::unavailable(reference)))
        }
        PullPolicy::Never => Err(Failure::from(format!(
            "this host has no image `{reference}`, and `pull_policy: never` prevents pulling it"
        ))),
        PullPolicy::Always | PullPolicy::Missing => {
            let pulled = engine.pull(reference, login).await;
            pulled.map_err(|error| match is_built_image(reference) {
                true => Failure::from(format!(
                    "the built image `{reference}` is gone; `muster up` builds it again"
                )),
                false => Failure::from(error),
            })
        }
    };
    match (pulled, local) {
        (Err(failure), Some(here)) => {
            // Docker also runs images for other platforms. This works if the kernel can emulate the processor.
            let (found, reason) = (here.platform, failure.reason);
            tracing::warn!(
                reference,
                found,
                platform,
                reason,
                "using an image for another platform"
            );
            Ok(())
        }
        (pulled, _) => pulled.map_err(|failure| Failure {
            reason: format!("{}{tried}", failure.reason),
            no_room: no_room || failure.no_room,
            waits: false,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearest_direct_host_is_tried_first() {
        let address = SocketAddr::from(([192, 0, 2, 1], 7400));
        let path = |route, millis| {
            let round_trip = Some(Duration::from_millis(millis));
            Path { route, round_trip, distance: round_trip, seen: None }
        };
        let paths = BTreeMap::from([
            ("down".into(), path(None, 1)),
            ("relayed".into(), path(Some(Route::Relayed("far".into())), 5)),
            ("far".into(), path(Some(Route::Direct(address)), 30)),
            ("near".into(), path(Some(Route::Direct(address)), 2)),
        ]);
        let sources = ["down", "relayed", "far", "near"].map(|host| (host.into(), address));
        let sorted = nearest_first(&sources, &paths).into_iter().map(|(host, _)| host.as_str());
        assert_eq!(sorted.collect::<Vec<_>>(), ["near", "far", "relayed", "down"]);
    }
}
