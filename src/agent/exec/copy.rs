//! Copies files from and to containers on this host. Does not inspect the archives, and never treats an incomplete one
//! as complete.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{KEEPALIVE_INTERVAL, StartedOperation, api_error, containers};
use crate::event_loop::core_handle::CoreHandle;
use muster_api::{ApiError, CopyStep, Frame, Frames, StatResponse};
use muster_docker::dynamic::Engine;
use muster_docker::{BoxStream, EngineError};
use muster_model::{Container, ContainerState, ReplicaId};

pub(super) enum CopyOperation {
    /// From a container.
    Download(BoxStream<Result<Bytes, EngineError>>),
    /// Into a folder of a container.
    Upload { container: String, folder: String },
}

/// A file copy and its user.
pub(super) struct CopySession {
    pub(super) engine: Arc<dyn Engine>,
    pub(super) copy: CopyOperation,
    /// The archive to extract. It must end with [`Frame::InputEnd`]; otherwise the sender has disconnected.
    pub(super) input: Frames,
    /// The output. Closed when the user has disconnected.
    pub(super) output: mpsc::Sender<Result<Frame, ApiError>>,
    /// Cancelled when the agent stops.
    pub(super) stop: CancellationToken,
}

/// Returns the description for the audit log, or `None` for read-only requests.
pub(super) fn audit_description(step: &CopyStep, app: &str, replica: &str) -> Option<String> {
    match step {
        CopyStep::Look { path: _ } => None,
        CopyStep::Read { path } => Some(format!("copy from {app} {replica}:{path}")),
        CopyStep::Write { folder } => Some(format!("copy to {app} {replica}:{folder}")),
    }
}

/// Starts an operation in the container of a replica on this host.
pub(super) async fn start(
    engine: &dyn Engine,
    core: &CoreHandle,
    host: &str,
    (replica, step): (&ReplicaId, &CopyStep),
) -> Result<StartedOperation, ApiError> {
    // A host with another version may have sent this.
    step.check()?;
    let ReplicaId { service, index, .. } = replica;
    let container = select_container(containers(core, replica).await?).ok_or_else(|| {
        let message = format!("replica {index} of `{service}` has no container on `{host}`");
        ApiError::user(message).hint(format!("run `muster ps {service}` to see where it is"))
    })?;
    match step {
        CopyStep::Look { path } => {
            let found = engine.path_stat(&container, path).await.map_err(api_error)?;
            let stat = StatResponse { index: *index, host: host.to_owned(), found };
            let json = serde_json::to_vec(&stat).expect("it contains only strings and numbers");
            Ok(StartedOperation::Completed(vec![
                Frame::Begun,
                Frame::Output(json.into()),
                Frame::Ended(0),
            ]))
        }
        CopyStep::Read { path } => {
            let mut tar = engine.read_path(&container, path);
            // Report a missing path before any data is transferred.
            let first = tar.next().await.transpose().map_err(api_error)?;
            let tar = futures_util::stream::iter(first.map(Ok)).chain(tar);
            Ok(StartedOperation::Copy(CopyOperation::Download(Box::pin(tar))))
        }
        CopyStep::Write { folder } => {
            Ok(StartedOperation::Copy(CopyOperation::Upload { container, folder: folder.clone() }))
        }
    }
}

/// Returns the newest running container of a replica, or else the newest.
fn select_container(mut all: Vec<Container>) -> Option<String> {
    all.retain(|container| container.step.is_none());
    let running = all.iter().position(|container| container.state == ContainerState::Running);
    let at = running.unwrap_or_default();
    (at < all.len()).then(|| all.swap_remove(at).id)
}

/// Copies until everything is transferred, the user disconnects, or the agent stops.
pub(super) async fn run(session: CopySession) {
    let CopySession { engine, copy, input, output, stop } = session;
    let last = {
        let work = async {
            output.send(Ok(Frame::Begun)).await.ok()?;
            match copy {
                CopyOperation::Download(tar) => download(tar, input, &output).await,
                CopyOperation::Upload { container, folder } => {
                    let taken = engine.write_folder(&container, &folder, archive_stream(input));
                    upload(taken, &output).await
                }
            }
        };
        tokio::select! {
            last = work => last,
            () = output.closed() => None,
            () = stop.cancelled() => {
                let error = ApiError::cluster("the agent is stopping");
                // A slow client learns it when the connection closes.
                let _ = output.try_send(Ok(Frame::Failed(error)));
                None
            }
        }
    };
    if let Some(last) = last {
        // The user may have disconnected in the meantime.
        let _ = output.send(Ok(last)).await;
    }
}

/// Returns `None` if the user has disconnected.
async fn download(
    mut tar: BoxStream<Result<Bytes, EngineError>>,
    mut input: Frames,
    output: &mpsc::Sender<Result<Frame, ApiError>>,
) -> Option<Frame> {
    let stream_output = async {
        loop {
            let frame = match timeout(KEEPALIVE_INTERVAL, tar.next()).await {
                Ok(None) => return Some(Frame::Ended(0)),
                Ok(Some(Ok(piece))) => Frame::Output(piece),
                Ok(Some(Err(error))) => return Some(Frame::Failed(api_error(error))),
                // Cancel-safe: dropping `next` loses no item.
                Err(_) => Frame::Alive,
            };
            output.send(Ok(frame)).await.ok()?;
        }
    };
    // There is no input except for its end.
    let gone = async { while let Some(Ok(_)) = input.next().await {} };
    tokio::select! {
        last = stream_output => last,
        () = gone => None,
    }
}

/// Returns `None` if the user has disconnected.
async fn upload(
    taken: impl Future<Output = Result<(), EngineError>>,
    output: &mpsc::Sender<Result<Frame, ApiError>>,
) -> Option<Frame> {
    let mut taken = std::pin::pin!(taken);
    loop {
        match timeout(KEEPALIVE_INTERVAL, &mut taken).await {
            Ok(Ok(())) => return Some(Frame::Ended(0)),
            Ok(Err(error)) => return Some(Frame::Failed(api_error(error))),
            Err(_) => output.send(Ok(Frame::Alive)).await.ok()?,
        }
    }
}

/// Returns the user's archive. A stream without an explicit end results in an error.
pub(super) fn archive_stream(input: Frames) -> BoxStream<io::Result<Bytes>> {
    Box::pin(futures_util::stream::unfold(Some(input), |state| async {
        let mut input = state?;
        loop {
            match input.next().await {
                Some(Ok(Frame::Input(piece))) => return Some((Ok(piece), Some(input))),
                Some(Ok(Frame::InputEnd)) => return None,
                // Other frames are not part of the archive.
                Some(Ok(
                    Frame::Resize(_)
                    | Frame::Begun
                    | Frame::Output(_)
                    | Frame::Errors(_)
                    | Frame::Ended(_)
                    | Frame::Failed(_)
                    | Frame::Alive,
                )) => {}
                Some(Err(_)) | None => {
                    return Some((Err(io::Error::other("the sender has disconnected")), None));
                }
            }
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::start_container;
    use muster_docker::fake::{FakeEngine, FakeNode};
    use muster_docker::stream_of;
    use muster_runtime::supervisor::Supervisor;

    /// A user who copies files.
    struct TestClient {
        engine: Arc<FakeEngine>,
        container: String,
        sent: mpsc::Sender<Result<Frame, ApiError>>,
        received: mpsc::Receiver<Result<Frame, ApiError>>,
        stop: CancellationToken,
        tasks: Supervisor,
    }

    async fn connect(copy: impl FnOnce(&FakeEngine, &str) -> CopyOperation) -> TestClient {
        let (engine, container) = start_container(Vec::new()).await;
        let engine = Arc::new(engine);
        let copy = copy(&engine, &container);
        let (sent, input) = mpsc::channel(1);
        let (output, received) = mpsc::channel(1);
        let (stop, tasks) = (CancellationToken::new(), Supervisor::new());
        let input = stream_of(input);
        let session =
            CopySession { engine: engine.clone(), copy, input, output, stop: stop.clone() };
        tasks.spawn("copy", run(session));
        TestClient { engine, container, sent, received, stop, tasks }
    }

    async fn begin(copy: impl FnOnce(&FakeEngine, &str) -> CopyOperation) -> TestClient {
        let mut session = connect(copy).await;
        assert_eq!(session.recv().await, Some(Frame::Begun));
        session
    }

    fn into(_: &FakeEngine, id: &str) -> CopyOperation {
        CopyOperation::Upload { container: id.to_owned(), folder: "/tmp".to_owned() }
    }

    fn archive() -> Bytes {
        let mut tar = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(4);
        tar.append_data(&mut header, "file", &b"text"[..]).unwrap();
        tar.into_inner().unwrap().into()
    }

    impl TestClient {
        async fn recv(&mut self) -> Option<Frame> {
            self.received.recv().await.map(Result::unwrap)
        }

        fn file(&self) -> Option<FakeNode> {
            let found = |files: &mut muster_docker::fake::FakeTree| {
                files.get("/tmp/file").map(|file| file.node.clone())
            };
            self.engine.with_files(&self.container, found)
        }
    }

    #[tokio::test]
    async fn upload_is_unpacked_at_end_of_input() {
        let mut session = begin(into).await;
        for piece in archive().chunks(100) {
            let frame = Frame::Input(Bytes::copy_from_slice(piece));
            session.sent.send(Ok(frame)).await.unwrap();
        }
        assert_eq!(session.file(), None);
        session.sent.send(Ok(Frame::InputEnd)).await.unwrap();
        assert_eq!(session.recv().await, Some(Frame::Ended(0)));
        assert_eq!(session.file(), Some(FakeNode::File(Bytes::from_static(b"text"))));
        session.tasks.stop().await;
    }

    #[tokio::test]
    async fn interrupted_upload_fails() {
        for broken in [None, Some(ApiError::cluster("the connection broke"))] {
            let session = begin(into).await;
            // The data is complete, but not marked as such.
            session.sent.send(Ok(Frame::Input(archive()))).await.unwrap();
            if let Some(error) = broken {
                session.sent.send(Err(error)).await.unwrap();
            }
            let TestClient { sent, mut received, tasks, .. } = session;
            drop(sent);
            let last = received.recv().await.unwrap().unwrap();
            assert!(matches!(last, Frame::Failed(_)), "{last:?}");
            tasks.stop().await;
        }
    }

    #[tokio::test]
    async fn refusal_is_reported_and_ends_the_copy() {
        let nowhere = |_: &FakeEngine, id: &str| CopyOperation::Upload {
            container: id.to_owned(),
            folder: "/nowhere".to_owned(),
        };
        let mut session = begin(nowhere).await;
        session.sent.send(Ok(Frame::Input(archive()))).await.unwrap();
        session.sent.send(Ok(Frame::InputEnd)).await.unwrap();
        let Some(Frame::Failed(error)) = session.recv().await else { panic!("it is refused") };
        assert!(error.message.contains("Could not find the file /nowhere"), "{error}");
        session.tasks.stop().await;
    }

    #[tokio::test]
    async fn disconnect_ends_the_download() {
        let much = |engine: &FakeEngine, id: &str| {
            engine.with_files(id, |files| {
                files.put("/much", FakeNode::File(vec![7; 1 << 20].into()), 0o644);
            });
            CopyOperation::Download(engine.read_path(id, "/much"))
        };
        let mut session = begin(much).await;
        assert!(matches!(session.recv().await, Some(Frame::Output(_))));
        // The user still reads, but has stopped sending.
        let TestClient { sent, mut received, tasks, .. } = session;
        drop(sent);
        while received.recv().await.is_some() {}
        tasks.stop().await;
        let session = connect(much).await;
        drop(session.received);
        session.tasks.stop().await;
    }

    #[tokio::test]
    async fn agent_shutdown_is_reported() {
        let mut session = begin(into).await;
        session.stop.cancel();
        let last = Frame::Failed(ApiError::cluster("the agent is stopping"));
        assert_eq!(session.recv().await, Some(last));
        assert_eq!(session.recv().await, None);
        session.tasks.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn idle_copy_sends_keepalives() {
        let mut session = begin(into).await;
        assert_eq!(session.recv().await, Some(Frame::Alive));
        drop(session.received);
        session.tasks.stop().await;
    }

    #[test]
    fn read_only_requests_are_not_audited() {
        let path = || "/etc".to_owned();
        let noted = |step: CopyStep| audit_description(&step, "shop", "web/1");
        assert_eq!(noted(CopyStep::Look { path: path() }), None);
        let out = noted(CopyStep::Read { path: path() });
        assert_eq!(out.as_deref(), Some("copy from shop web/1:/etc"));
        let into = noted(CopyStep::Write { folder: path() });
        assert_eq!(into.as_deref(), Some("copy to shop web/1:/etc"));
    }
}
