//! Fake image builds: reads the context and requests every secret, but builds nothing.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::StreamExt;
use tokio::sync::mpsc;

use super::BROKEN;
use super::state::FakeState;
use crate::{ApiError, Principal};
use muster_docker::{
    Answer, BoxStream, BuildEvent, BuildImage, BuildInput, BuildInputRequest, generate, stream_of,
};

pub(super) fn build(
    state: Arc<Mutex<FakeState>>,
    principal: Principal,
    build: BuildImage,
    mut context: BoxStream<Bytes>,
) -> BoxStream<Result<BuildEvent, ApiError>> {
    generate(|events| async move {
        let mut size = 0;
        while let Some(piece) = context.next().await {
            size += piece.len();
        }
        let event = BuildEvent::Output("Step 1/1 : FROM scratch\n".to_owned());
        // Fails only if the test has already ended.
        let _ = events.send(Ok(event)).await;
        let mut secrets = Vec::new();
        for id in &build.kit.secrets {
            let (_input_sender, input) = mpsc::channel(1);
            let (output, answers) = mpsc::channel(1);
            let request =
                BuildInputRequest { wanted: BuildInput::Secret(id.clone()), input, output };
            let _ = events.send(Ok(BuildEvent::Ask(request))).await;
            let answers: Vec<Answer> = stream_of(answers).collect().await;
            secrets.push((id.clone(), answers));
        }
        if build.target.as_deref() == Some(BROKEN) {
            let _ = events.send(Err(ApiError::user("failed to build: no stage `broken`"))).await;
        }
        let mut state = state.lock().expect("no test panics while it holds the state");
        if build.target.as_deref() != Some(BROKEN) {
            state.images.insert(build.reference.clone());
        }
        state.askers.push(principal);
        state.builds.push((build, size));
        state.build_secrets.extend(secrets);
    })
}
