//! Interactive sessions with a program on another host: relays frames over a stream between the two agents.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use tokio::io::AsyncWriteExt;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;
use tokio_util::io::ReaderStream;

use super::target::{ReplicaLocation, unreachable_error};
use super::{copy, program_name, start_operation};
use crate::access::audit::AuditChange;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::{ExecOperation, RemoteExec, StreamHeader, encode};
use muster_api::console::decode_frames;
use muster_api::{ApiError, Frame, Frames};
use muster_model::{HostId, ReplicaId};
use muster_runtime::telemetry::chain;
use muster_swarm::{Actor, RecvStream, SendStream};

/// Timeout for starting a program, which may be slow if the engine is busy.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Read buffer size.
const CHUNK_SIZE: usize = 64 * 1024;

impl Agent {
    /// Starts a session through the agent of another host, and relays it to the user.
    pub(super) async fn open_remote_session(
        &self,
        cluster: &Arc<Cluster>,
        ReplicaLocation { replica, host, name }: &ReplicaLocation,
        order: &RemoteExec,
        input: Frames,
    ) -> Result<Frames, ApiError> {
        let permit = self.exec_limiter.acquire_remote()?;
        let host_id = host.clone();
        let address = cluster.core.query(move |core| core.membership().address(&host_id)).await?;
        let address = address.ok_or_else(|| unreachable_error(name, replica))?;
        let header = encode(&StreamHeader::Console(Box::new(order.clone())));
        let opened = cluster.transport.open(host, address, header).await;
        let (to, from) = opened.map_err(|error| {
            tracing::info!(%host, error = chain(&error), "cannot connect to a host");
            unreachable_error(name, replica)
        })?;
        let mut frames = decode_frames(read_chunks(from));
        let closed = || {
            ApiError::cluster(format!("host `{name}` closed the connection"))
                .hint("check that its agent is running and has the same version")
        };
        let first = timeout(START_TIMEOUT, frames.next()).await.map_err(|_| {
            ApiError::cluster(format!(
                "host `{name}` did not start the program within {} s",
                START_TIMEOUT.as_secs()
            ))
        })?;
        match first {
            Some(Ok(Frame::Begun)) => {}
            Some(Ok(Frame::Failed(error))) => return Err(error),
            Some(_) | None => return Err(closed()),
        }
        cluster.supervisor.spawn_until_stop("console-typed", forward_input(input, to));
        Ok(read_output(frames, name.clone(), permit))
    }

    /// Connects a user of another agent to a program on this host.
    pub(crate) async fn serve_console(
        self,
        cluster: Arc<Cluster>,
        from: HostId,
        order: RemoteExec,
        (send, receive): (SendStream, RecvStream),
    ) {
        let by = match &order.by {
            Some(by) => by.clone().via(&from),
            None => Actor::host(&from),
        };
        let ReplicaId { app, service, index } = &order.replica;
        let what = match &order.wish {
            ExecOperation::Exec { hook, .. } => {
                Some(format!("exec {app} {service}/{index} {}", program_name(hook)))
            }
            ExecOperation::Attach => Some(format!("attach {app} {service}/{index}")),
            ExecOperation::Copy(step) => {
                copy::audit_description(step, app.as_str(), &format!("{service}/{index}"))
            }
            ExecOperation::Fill(request) => Some(format!("create volume {}", request.name)),
            ExecOperation::Forward { ready: _ } => Some(format!("forward {app} {service}/{index}")),
        };
        let start = match self.exec_limiter.acquire_local() {
            Ok(permit) => start_operation(&cluster, &order).await.map(|start| (start, permit)),
            Err(error) => Err(error),
        };
        if let Some(what) = what {
            let new = cluster.settings.name.clone();
            let result = start.as_ref().map(|_| ()).map_err(Clone::clone);
            self.audit_change(&by, AuditChange::to(what, new), &result).await;
        }
        match start {
            Ok(start) => {
                let input = decode_frames(read_chunks(receive));
                forward_output(self.run_session(&cluster, start, input), send).await;
            }
            Err(error) => send_final_frame(send, Frame::Failed(error)).await,
        }
    }
}

pub(crate) fn read_chunks(
    from: RecvStream,
) -> impl Stream<Item = Result<Bytes, String>> + Send + Unpin + 'static {
    let pieces = ReaderStream::with_capacity(from, CHUNK_SIZE);
    pieces.map(|piece| piece.map_err(|error| chain(&error)))
}

/// Forwards input. Dropping the stream tells the other side that the user has disconnected.
async fn forward_input(mut input: Frames, mut to: SendStream) {
    loop {
        // Both branches are cancel-safe: dropping `next` loses no item.
        let frame = tokio::select! {
            frame = input.next() => frame,
            () = to.closed() => return,
        };
        let Some(Ok(frame)) = frame else { return };
        if to.write_all(&frame.encode()).await.is_err() {
            return;
        }
    }
}

/// Returns the output of the other side, and always ends with an exit code or error.
fn read_output(frames: Frames, name: String, permit: OwnedSemaphorePermit) -> Frames {
    let start = futures_util::stream::iter([Ok(Frame::Begun)]);
    let state = Some((frames, name, permit));
    let rest = futures_util::stream::unfold(state, |state| async {
        let (mut frames, name, permit) = state?;
        let frame = match frames.next().await {
            Some(Ok(frame)) => frame,
            Some(Err(error)) => {
                let message = format!("lost the connection to host `{name}`: {error}");
                Frame::Failed(ApiError::cluster(message))
            }
            None => {
                Frame::Failed(ApiError::cluster(format!("host `{name}` closed the connection")))
            }
        };
        let rest = (!frame.is_last()).then_some((frames, name, permit));
        Some((Ok(frame), rest))
    });
    Box::pin(start.chain(rest))
}

/// Forwards output until it ends or the user disconnects.
async fn forward_output(mut inbox: mpsc::Receiver<Result<Frame, ApiError>>, mut send: SendStream) {
    loop {
        let frame = tokio::select! {
            frame = inbox.recv() => frame,
            () = send.closed() => return,
        };
        let Some(Ok(frame)) = frame else { break };
        if send.write_all(&frame.encode()).await.is_err() {
            return;
        }
        if frame.is_last() {
            break;
        }
    }
    // The reader may have disconnected.
    let _ = send.shutdown().await;
}

async fn send_final_frame(mut send: SendStream, frame: Frame) {
    // The reader may have disconnected.
    if send.write_all(&frame.encode()).await.is_ok() {
        let _ = send.shutdown().await;
    }
}
