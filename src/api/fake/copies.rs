//! Files of the fake agent, which are the same in all containers. A copy from `/tmp/cut` is interrupted halfway, and
//! one to it fails at the end.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::BytesMut;
use futures_util::{StreamExt, stream};

use super::exec::{exit_with, with_start_frame};
use super::{FakeBackend, HOSTS};
use crate::{ApiError, CopyRequest, CopyStep, Frame, Frames, Principal, StatResponse};
use muster_docker::fake::FakeTree;

/// Copies of this path always fail.
const FAILING_PATH: &str = "/tmp/cut";
/// Maximum size of a frame.
const CHUNK_SIZE: usize = 32 * 1024;

impl FakeBackend {
    pub(super) fn handle_copy(
        &self,
        principal: &Principal,
        request: CopyRequest,
        input: Frames,
    ) -> Result<Frames, ApiError> {
        let mut state = self.require_cluster()?;
        state.require_service(&request.app, &request.service)?;
        request.step.check()?;
        state.askers.push(principal.clone());
        let files = Arc::clone(&state.files);
        let (step, index) = (request.step.clone(), request.index.unwrap_or(1));
        state.copied.push(request);
        drop(state);
        match step {
            CopyStep::Look { path } => {
                let host = HOSTS[(index as usize).saturating_sub(1) % HOSTS.len()].to_owned();
                let stat = StatResponse { index, host, found: lock(&files).stat(&path) };
                let json = serde_json::to_vec(&stat).expect("it contains only strings and numbers");
                let output = stream::iter([Ok(Frame::Output(json.into()))]);
                Ok(with_start_frame(Box::pin(output.chain(exit_with(0)))))
            }
            CopyStep::Read { path } => {
                let packed = lock(&files).read(&path).ok_or_else(|| {
                    ApiError::user(format!("Could not find the file {path} in container"))
                })?;
                let half = if path == FAILING_PATH { packed.len() / 2 } else { packed.len() };
                let pieces = packed[..half].chunks(CHUNK_SIZE);
                let frames: Vec<_> =
                    pieces.map(|piece| Ok(Frame::Output(piece.to_vec().into()))).collect();
                let end: Frames =
                    if path == FAILING_PATH { Box::pin(stream::empty()) } else { exit_with(0) };
                Ok(with_start_frame(Box::pin(stream::iter(frames).chain(end))))
            }
            CopyStep::Write { folder } => {
                let last = stream::once(async move { Ok(extract(&files, &folder, input).await) });
                Ok(with_start_frame(Box::pin(last)))
            }
        }
    }
}

fn lock(files: &Mutex<FakeTree>) -> MutexGuard<'_, FakeTree> {
    files.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn extract(files: &Mutex<FakeTree>, folder: &str, mut input: Frames) -> Frame {
    let mut received = BytesMut::new();
    loop {
        match input.next().await {
            Some(Ok(Frame::Input(piece))) => received.extend_from_slice(&piece),
            Some(Ok(Frame::InputEnd)) => break,
            Some(Ok(_)) => continue,
            Some(Err(_)) | None => return Frame::Failed(ApiError::cluster("nobody is there")),
        }
    }
    if folder == FAILING_PATH {
        return Frame::Failed(ApiError::cluster("lost the connection to host `beta`"));
    }
    match lock(files).write(folder, &received[..]) {
        Ok(()) => Frame::Ended(0),
        Err(message) => Frame::Failed(ApiError::user(message)),
    }
}
