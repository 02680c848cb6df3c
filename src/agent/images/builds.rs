//! Image builds on this host, or on another one if it has the platform that an image needs.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::io::AsyncWriteExt;
use tokio::sync::{mpsc, oneshot};

use super::logins;
use crate::access::audit::AuditChange;
use crate::cluster::Cluster;
use crate::exec::relay::read_chunks;
use crate::handle::Agent;
use crate::rpc::{StreamHeader, encode};
use muster_api::builds::{BuildLine, decode_answers, follow, serve};
use muster_api::wire::{decode_items, encode_item, lines};
use muster_api::{ApiError, FollowItem};
use muster_docker::{
    Answer, BoxStream, BuildEvent, BuildImage, BuildInput, BuildInputRequest, generate,
};
use muster_model::{HostId, normal_reference};
use muster_runtime::telemetry::chain;
use muster_swarm::{Actor, RecvStream, SendStream};

/// Number of buffered frames for the other host.
const FRAME_QUEUE_SIZE: usize = 2;

type Events = BoxStream<Result<BuildEvent, ApiError>>;

impl Agent {
    /// Builds with this host's engine and the cluster's registry logins.
    pub(crate) async fn build_local(
        &self,
        build: BuildImage,
        context: BoxStream<Bytes>,
    ) -> Result<Events, ApiError> {
        let logins = match self.cluster() {
            Ok(cluster) => {
                cluster.managed_images.record(&normal_reference(&build.reference)).await;
                cluster.core.query(|core| logins::all(core.state())).await?
            }
            Err(_) => Vec::new(),
        };
        let events = self.engine.build_image(build, logins, context);
        let events = events.map(|item| item.map_err(|error| ApiError::user(error.sentence())));
        Ok(Box::pin(events))
    }

    /// Builds on another host, and forwards its requests to the client.
    pub(crate) async fn build_remote(
        &self,
        cluster: &Cluster,
        host: HostId,
        build: BuildImage,
        context: BoxStream<Bytes>,
    ) -> Result<Events, ApiError> {
        let unreachable = |detail: String| {
            ApiError::cluster(format!("cannot build on host `{host}`: {detail}"))
                .hint("run `muster host ls` to see whether it is reachable")
        };
        let host_id = host.clone();
        let address = cluster.core.query(move |core| core.membership().address(&host_id)).await?;
        let address = address.ok_or_else(|| {
            ApiError::user(format!("no host has the id `{host}`"))
                .hint("use the ids that `muster host ls --json` shows")
        })?;
        let header = encode(&StreamHeader::Build(Box::new(build)));
        let opened = cluster.transport.open(&host, address, header).await;
        let (to, from) = opened.map_err(|error| unreachable(chain(&error)))?;
        let (frames, outbox) = mpsc::channel(FRAME_QUEUE_SIZE);
        let events = follow::events(lines(decode_items(read_chunks(from))), frames);
        Ok(generate(|out| async move {
            tokio::select! {
                () = forward(events, context, out) => {}
                () = send(outbox, to) => {}
            }
        }))
    }

    /// Builds for a client of another agent.
    pub(crate) async fn serve_build(
        self,
        cluster: Arc<Cluster>,
        from: HostId,
        build: BuildImage,
        (mut send, receive): (SendStream, RecvStream),
    ) {
        let what = format!("build {}", build.reference);
        let new = cluster.settings.name.clone();
        self.audit_change(&Actor::host(&from), AuditChange::to(what, new), &Ok(())).await;
        let (context, output) = serve::context(&build);
        let events = match self.build_local(build, context).await {
            Ok(events) => events,
            Err(error) => Box::pin(stream::iter([Err(error)])),
        };
        let mut lines = serve::lines(events, decode_answers(read_chunks(receive)), output);
        while let Some(line) = lines.next().await {
            if send.write_all(&encode_item::<BuildLine>(Ok(FollowItem::Line(line)))).await.is_err()
            {
                return;
            }
        }
        // The reader may have disconnected.
        let _ = send.shutdown().await;
    }
}

/// Sends frames until the receiver disconnects.
async fn send(mut frames: mpsc::Receiver<Bytes>, mut to: SendStream) {
    while let Some(frame) = frames.recv().await {
        if to.write_all(&frame).await.is_err() {
            break;
        }
    }
    // The events end with the reason.
    std::future::pending().await
}

/// Forwards events, and sends the build context when the other host asks for it.
async fn forward(
    mut events: Events,
    mut context: BoxStream<Bytes>,
    out: mpsc::Sender<Result<BuildEvent, ApiError>>,
) {
    let (asked, output_rx) = oneshot::channel();
    let mut output_tx = Some(asked);
    let forward = async {
        while let Some(event) = events.next().await {
            match event {
                Ok(BuildEvent::Ask(BuildInputRequest {
                    wanted: BuildInput::BuildContext,
                    output,
                    ..
                })) => {
                    // The other host requests the context only once.
                    let _ = output_tx.take().map(|output_tx| output_tx.send(output));
                }
                event => {
                    if out.send(event).await.is_err() {
                        return;
                    }
                }
            }
        }
    };
    let provide = async {
        if let Ok(output) = output_rx.await {
            while let Some(piece) = context.next().await {
                if output.send(Answer::Piece(piece)).await.is_err() {
                    break;
                }
            }
            // Fails if the build ended before it had read the whole context.
            let _ = output.send(Answer::End).await;
        }
        std::future::pending().await
    };
    tokio::select! {
        () = forward => {}
        () = provide => {}
    }
}
