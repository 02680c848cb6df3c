//! Streams of logs and events from all hosts, and the server side of streams opened by other members.

mod hosts;

use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;

use self::hosts::{PeerReader, RemoteStream, members};
use super::{StreamHeader, decode};
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::monitoring::logs;
use crate::volumes::standby::quiesce;
use crate::{images, volumes};
use muster_api::{
    ApiError, ClusterEvent, EventsQuery, EventsReader, FollowItem, HostNote, LogLine, LogsQuery,
    LogsReader, Previous,
};
use muster_docker::{BoxStream, stream_of};
use muster_logic::core::Core;
use muster_model::{HostId, Liveness};
use muster_monitoring::events::{self, Item};
use muster_swarm::{RecvStream, SendStream};
use muster_views as views;

impl RemoteStream for LogsReader {
    type Item = FollowItem<LogLine>;

    fn ask(&mut self) -> StreamHeader {
        StreamHeader::Logs(LogsReader::ask(self))
    }

    fn take(&mut self, line: &str) -> Option<Result<FollowItem<LogLine>, ApiError>> {
        match serde_json::from_str(line) {
            Ok(line) => LogsReader::take(self, line).map(|line| Ok(FollowItem::Line(line))),
            Err(error) => {
                let message = format!("invalid line from another host: {error}");
                Some(Err(ApiError::cluster(message)))
            }
        }
    }
}

impl RemoteStream for EventsReader {
    type Item = Item;

    fn ask(&mut self) -> StreamHeader {
        StreamHeader::Events(EventsReader::ask(self))
    }

    fn take(&mut self, line: &str) -> Option<Result<Item, ApiError>> {
        match events::parse_line(line)? {
            Item::Event(event) => {
                let is_new = EventsReader::take(self, &event);
                is_new.then_some(Ok(Item::Event(event)))
            }
            item @ (Item::CaughtUp | Item::Host(_)) => Some(Ok(item)),
        }
    }
}

/// Returns a note for each host whose agent is alive but cannot read the output of its containers.
fn hosts_without_docker(core: &Core) -> Vec<HostNote> {
    let view = core.view();
    let alive = view.hosts.iter().filter(|(_, host)| host.liveness == Liveness::Alive);
    let note = |host| HostNote {
        host: view.host_name(host),
        missing: Some("its Docker is unavailable".to_owned()),
    };
    alive.filter(|(_, host)| host.facts.engine_version.is_empty()).map(|(id, _)| note(id)).collect()
}

impl Agent {
    /// Streams the output of an app from all hosts.
    ///
    /// # Errors
    ///
    /// If the app does not exist, or the pattern is invalid.
    pub(crate) async fn merged_logs(
        &self,
        cluster: &Cluster,
        query: LogsQuery,
    ) -> Result<BoxStream<Result<FollowItem<LogLine>, ApiError>>, ApiError> {
        // The output of removed containers outlives their app.
        if query.previous != Previous::Only {
            let app = query.app.clone();
            cluster.core.query(move |core| views::revision(core.state(), &app).map(drop)).await??;
        }
        let (lines, inbox) = mpsc::channel(logs::QUEUE_SIZE);
        let mut local = logs::local(cluster, query.clone())?;
        let mut notes = Vec::new();
        if query.notes && query.access.is_none() {
            notes = cluster.core.query(hosts_without_docker).await?;
        }
        let local_lines = lines.clone();
        self.supervisor.spawn_until_stop("logs-here", async move {
            for note in notes {
                if local_lines.send(Ok(note.into())).await.is_err() {
                    return;
                }
            }
            while let Some(line) = local.recv().await {
                if local_lines.send(Ok(FollowItem::Line(line))).await.is_err() {
                    return;
                }
            }
        });
        let hosts = self.hosts(cluster, query.follow, query.notes, lines);
        let reader = LogsReader::new(query, cluster.core.now().wall.0);
        self.supervisor.spawn_until_stop("logs-there", hosts.read(reader));
        Ok(stream_of(inbox))
    }

    /// Streams events from all hosts.
    ///
    /// # Errors
    ///
    /// When the agent is stopping.
    pub(crate) async fn merged_events(
        &self,
        cluster: &Cluster,
        query: EventsQuery,
    ) -> Result<BoxStream<Result<FollowItem<ClusterEvent>, ApiError>>, ApiError> {
        let n = cluster.core.query(members).await?.len() + 1;
        let (items, from) = mpsc::channel(events::QUEUE_SIZE);
        let local = events::send_to(cluster.events.clone(), query.clone(), items.clone());
        self.supervisor.spawn_until_stop("events-here", local);
        // Merging needs to know which hosts are missing, even if the client does not ask.
        let hosts = self.hosts(cluster, query.follow, true, items);
        self.supervisor
            .spawn_until_stop("events-there", hosts.read(EventsReader::new(query.clone())));
        let (lines, inbox) = mpsc::channel(events::QUEUE_SIZE);
        self.supervisor.spawn_until_stop("events-merged", async move {
            events::merge(n, from, lines, &query).await;
        });
        Ok(stream_of(inbox))
    }

    fn hosts<T>(
        &self,
        cluster: &Cluster,
        follow: bool,
        report_hosts: bool,
        sender: mpsc::Sender<Result<T, ApiError>>,
    ) -> PeerReader<T> {
        let (core, transport) = (cluster.core.clone(), cluster.transport.clone());
        let supervisor = self.supervisor.clone();
        PeerReader { core, transport, supervisor, follow, report_hosts, sender }
    }

    /// Serves a long-lived stream opened by another member.
    pub(crate) fn serve(
        &self,
        cluster: &Arc<Cluster>,
        from: HostId,
        header: &[u8],
        (send, receive): (SendStream, RecvStream),
    ) {
        let supervisor = &cluster.supervisor;
        let engine = Arc::clone(&cluster.engine);
        match decode(header) {
            Ok(StreamHeader::Image { reference, by_layer }) => {
                let send = cluster.image_uploads.apply(send);
                supervisor.spawn_until_stop("image-out", async move {
                    images::serve(&*engine, (&reference, by_layer), send, receive).await;
                });
            }
            Ok(StreamHeader::Volume { name, last }) => {
                let cluster = Arc::clone(cluster);
                supervisor.spawn_until_stop("volume-out", async move {
                    volumes::send::serve(&cluster, from, (&name, last), send, receive).await;
                });
            }
            Ok(StreamHeader::Changes { volumes }) => {
                let (cluster, link) = (Arc::clone(cluster), (send, receive));
                let serve = volumes::send::serve_changes(cluster, from, volumes, link);
                supervisor.spawn_until_stop("volume-out", serve);
            }
            Ok(StreamHeader::Pause { volumes, with_ids }) => {
                // Runs to completion, so that services continue when the agent stops.
                let request = quiesce::Request { peer: from, volumes, with_ids };
                let serve = quiesce::serve(Arc::clone(cluster), request, (send, receive));
                drop(supervisor.spawn("pause", serve));
            }
            Ok(StreamHeader::Wal { session }) => {
                cluster.sync.accept(from, session, (send, receive))
            }
            Ok(StreamHeader::Logs(query)) => {
                // The requesting host has checked the query.
                let Ok(lines) = logs::local(cluster, query) else { return };
                supervisor.spawn_until_stop("logs-out", async move {
                    // Dropping both is fine: the reader has disconnected.
                    tokio::select! {
                        () = logs::serve(lines, send) => {}
                        () = peer_closed(receive) => {}
                    }
                });
            }
            Ok(StreamHeader::Events(query)) => {
                let (items, inbox) = mpsc::channel(events::QUEUE_SIZE);
                let sending = events::send_to(cluster.events.clone(), query, items);
                supervisor.spawn_until_stop("events", sending);
                supervisor.spawn_until_stop("events-out", async move {
                    // The reader has disconnected.
                    tokio::select! {
                        () = events::serve(inbox, send) => {}
                        () = peer_closed(receive) => {}
                    }
                });
            }
            Ok(StreamHeader::DockerApi) => {
                let paths =
                    muster_docker_api::Paths::new(&self.config.data_dir, &self.config.docker);
                let serve = muster_docker_api::peers::serve(paths, tokio::io::join(receive, send));
                supervisor.spawn_until_stop("docker-out", serve);
            }
            Ok(StreamHeader::Request) => {
                let (agent, cluster) = (self.clone(), Arc::clone(cluster));
                supervisor.spawn_until_stop("request", async move {
                    agent.serve_request(&cluster, from, (send, receive)).await;
                });
            }
            Ok(StreamHeader::Console(order)) => {
                let (agent, cluster) = (self.clone(), Arc::clone(cluster));
                supervisor.spawn_until_stop("console-out", async move {
                    agent.serve_console(cluster, from, *order, (send, receive)).await;
                });
            }
            Ok(StreamHeader::Build(build)) => {
                let (agent, cluster) = (self.clone(), Arc::clone(cluster));
                supervisor.spawn_until_stop("build-out", async move {
                    agent.serve_build(cluster, from, *build, (send, receive)).await;
                });
            }
            Err(error) => tracing::warn!(%from, %error, "cannot decode the header of a stream"),
        }
    }
}

/// Completes when the peer has closed its half of a stream. Otherwise an idle stream would outlive its reader, and each
/// reconnect would leak another stream. Readers keep their half open and send nothing on it.
async fn peer_closed(mut from: impl AsyncRead + Unpin) {
    let mut rest = [0; 64];
    while matches!(from.read(&mut rest).await, Ok(n) if n > 0) {}
}
