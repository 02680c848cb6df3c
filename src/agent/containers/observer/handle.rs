//! Requests to the observer.

use tokio::sync::{mpsc, oneshot};

use crate::event_loop::core_handle::CoreHandle;
use muster_logic::core::Core;

/// Number of waiting requests. One observation answers all of them.
const QUEUE_SIZE: usize = 256;

/// What to observe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RefreshScope {
    /// Containers, networks and volumes.
    Basic,
    /// Also the list of images, which the daemon returns slowly.
    Images,
    /// Also the host itself, with the ports that other programs use.
    Host,
    /// Also the disk space, because something did not fit.
    DiskSpace,
    /// Also that the machine is shutting down.
    Shutdown,
}

/// A request that waits for an observation.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) scope: RefreshScope,
    pub(super) reply: oneshot::Sender<()>,
}

/// Requests observations of the engine.
#[derive(Debug, Clone)]
pub(crate) struct ObserverHandle {
    requests: mpsc::Sender<Request>,
}

impl ObserverHandle {
    /// Returns once the core has received the engine's current state, including images.
    pub(crate) async fn refresh(&self) {
        self.request(RefreshScope::Images).await;
    }

    /// Returns once the core has received the current containers, networks and volumes.
    pub(crate) async fn observe(&self) {
        self.request(RefreshScope::Basic).await;
    }

    /// Returns true once the core knows this host's containers, or false if the engine has not responded since the agent
    /// started. The API is served earlier than that, so call this before concluding that a container does not exist.
    pub(crate) async fn await_containers(&self, core: &CoreHandle) -> bool {
        let has_observed = async || core.query(Core::has_observed).await.unwrap_or_default();
        has_observed().await || {
            self.observe().await;
            has_observed().await
        }
    }

    /// Returns once the core has received the current facts about this host.
    pub(crate) async fn observe_host(&self) {
        self.request(RefreshScope::Host).await;
    }

    /// Like [`Self::refresh`], after the engine's disk ran out of space: the core learns that it is full.
    pub(crate) async fn report_disk_full(&self) {
        self.request(RefreshScope::DiskSpace).await;
    }

    /// Returns once the core knows that this machine is shutting down.
    pub(crate) async fn announce_shutdown(&self) {
        self.request(RefreshScope::Shutdown).await;
    }

    async fn request(&self, scope: RefreshScope) {
        let (reply, done) = oneshot::channel();
        if self.requests.send(Request { scope, reply }).await.is_ok() {
            // The observer only stops with the agent.
            let _ = done.await;
        }
    }
}

/// Receives requests of an [`ObserverHandle`] before the observer's task is started.
#[derive(Debug)]
pub(crate) struct Requests(pub(super) mpsc::Receiver<Request>);

/// Returns a handle and its receiver.
pub(crate) fn channel() -> (ObserverHandle, Requests) {
    let (requests, inbox) = mpsc::channel(QUEUE_SIZE);
    (ObserverHandle { requests }, Requests(inbox))
}
