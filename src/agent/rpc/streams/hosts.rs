//! Reads a stream from every other host, including hosts that join later, and reconnects when a host comes back.
//! Reports each host once when it goes missing and once when it is back. A [`RemoteStream`] defines the content.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::sync::mpsc;

use crate::event_loop::core_handle::CoreHandle;
use crate::rpc::{StreamHeader, encode};
use muster_api::{ApiError, HostNote};
use muster_logic::core::Core;
use muster_model::{HostId, Liveness, Moment};
use muster_runtime::supervisor::Supervisor;
use muster_runtime::telemetry::chain;
use muster_swarm::Transport;

/// Interval between checks for new hosts, and between attempts to reconnect.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which a reconnected host counts as back, unless it sends a line earlier. Avoids flapping when streams
/// keep breaking immediately.
const STABLE_PERIOD: Duration = Duration::from_secs(1);

/// Grace period after the start of the agent, during which it may not have heard from all hosts.
const STARTUP_GRACE_PERIOD: Moment = Moment(3_000);

/// The content to read from one host.
pub(super) trait RemoteStream: Clone + Send + 'static {
    /// A parsed item.
    type Item: From<HostNote> + Send;

    /// Returns the request for the host. Called again after each disconnect.
    fn ask(&mut self) -> StreamHeader;

    /// Parses a line. Returns `None` if it contains nothing new.
    fn take(&mut self, line: &str) -> Option<Result<Self::Item, ApiError>>;
}

/// Reads from the other hosts on behalf of a client.
#[derive(Debug)]
pub(super) struct PeerReader<T> {
    pub(super) core: CoreHandle,
    pub(super) transport: Transport,
    pub(super) supervisor: Supervisor,
    /// Continue until the client disconnects.
    pub(super) follow: bool,
    /// Report hosts that go missing or come back.
    pub(super) report_hosts: bool,
    pub(super) sender: mpsc::Sender<Result<T, ApiError>>,
}

enum StreamEnd {
    /// The client disconnected.
    ReaderClosed,
    /// The stream is complete.
    Finished,
    /// The host is missing, with the reason.
    Missing(String),
}

/// Next result from a host.
enum ReadResult {
    ReaderClosed,
    Line(std::io::Result<Option<String>>),
    Stable,
}

/// A host and its liveness.
struct Peer {
    name: String,
    address: SocketAddr,
    liveness: Liveness,
}

impl<T: From<HostNote> + Send + 'static> PeerReader<T> {
    /// Reads from every other host.
    pub(super) async fn read<R: RemoteStream<Item = T>>(self, reading: R) {
        let hosts = Arc::new(self);
        let mut known = BTreeSet::new();
        loop {
            let Ok(others) = hosts.core.query(members).await else { return };
            for host in others {
                if known.insert(host.clone()) {
                    let reader = Arc::clone(&hosts).read_host(host, reading.clone());
                    hosts.supervisor.spawn_until_stop("host-stream", reader);
                }
            }
            if !hosts.follow || hosts.pause().await {
                return;
            }
        }
    }

    async fn read_host<R: RemoteStream<Item = T>>(self: Arc<Self>, host: HostId, mut reading: R) {
        let mut is_missing = false;
        loop {
            let host_id = host.clone();
            let Ok(found) = self.core.query(move |core| peer(core, &host_id)).await else { return };
            // It was removed from the cluster.
            let Some(peer) = found else { return };
            let is_unheard = self.core.now().moment < STARTUP_GRACE_PERIOD;
            if peer.liveness == Liveness::Dead && is_unheard && self.follow {
                if self.pause().await {
                    return;
                }
                continue;
            }
            let end = match peer.liveness {
                Liveness::Dead => StreamEnd::Missing("it is considered dead".to_owned()),
                Liveness::Alive | Liveness::Suspect => {
                    self.read_once(&host, &peer, &mut reading, &mut is_missing).await
                }
            };
            let why = match end {
                StreamEnd::ReaderClosed => return,
                StreamEnd::Finished if !self.follow => return,
                StreamEnd::Finished => "its agent stopped".to_owned(),
                StreamEnd::Missing(why) => why,
            };
            if !is_missing {
                tracing::info!(%host, why, "lost the stream from a host");
                is_missing = true;
                if !self.notify(&peer, Some(why)).await {
                    return;
                }
            }
            if !self.follow || self.pause().await {
                return;
            }
        }
    }

    async fn read_once<R: RemoteStream<Item = T>>(
        &self,
        host: &HostId,
        peer: &Peer,
        reading: &mut R,
        is_missing: &mut bool,
    ) -> StreamEnd {
        let header = encode(&reading.ask());
        let opened = self.transport.open(host, peer.address, header).await;
        // Keep our half open while reading: the host stops sending when it closes.
        let (_ours, from) = match opened {
            Ok(streams) => streams,
            Err(error) => return StreamEnd::Missing(chain(&error)),
        };
        let mut lines = BufReader::new(from).lines();
        let steady = tokio::time::sleep(STABLE_PERIOD);
        tokio::pin!(steady);
        loop {
            // All branches are cancel-safe.
            let next = tokio::select! {
                () = self.sender.closed() => ReadResult::ReaderClosed,
                line = lines.next_line() => ReadResult::Line(line),
                () = &mut steady, if *is_missing => ReadResult::Stable,
            };
            let line = match next {
                ReadResult::ReaderClosed => return StreamEnd::ReaderClosed,
                ReadResult::Line(Ok(None)) => return StreamEnd::Finished,
                ReadResult::Line(Err(error)) => return StreamEnd::Missing(chain(&error)),
                ReadResult::Line(Ok(Some(line))) => Some(line),
                ReadResult::Stable => None,
            };
            if std::mem::take(is_missing) && !self.notify(peer, None).await {
                return StreamEnd::ReaderClosed;
            }
            let item = line.and_then(|line| reading.take(&line));
            if let Some(item) = item
                && self.sender.send(item).await.is_err()
            {
                return StreamEnd::ReaderClosed;
            }
        }
    }

    /// Reports that a host is missing or back. Returns false if the client has disconnected.
    async fn notify(&self, peer: &Peer, missing: Option<String>) -> bool {
        let note = HostNote { host: peer.name.clone(), missing };
        !self.report_hosts || self.sender.send(Ok(note.into())).await.is_ok()
    }

    /// Waits before the next attempt. Returns true if the client has disconnected.
    async fn pause(&self) -> bool {
        tokio::select! {
            () = self.sender.closed() => true,
            () = tokio::time::sleep(POLL_INTERVAL) => false,
        }
    }
}

/// Returns all other members, alive or not.
pub(super) fn members(core: &Core) -> Vec<HostId> {
    core.membership().members().keys().cloned().collect()
}

fn peer(core: &Core, host: &HostId) -> Option<Peer> {
    let member = core.membership().members().get(host)?;
    let (address, liveness) = (member.address, member.liveness);
    Some(Peer { name: core.view().host_name(host), address, liveness })
}
