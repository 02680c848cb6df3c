//! Programs of the fake agent: `cat`, `exit CODE`, `both`, which writes to both outputs, and `size`, which prints each
//! size of its terminal until `q` is entered. Others exit immediately.

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::{BROKEN, FakeBackend, FakeState};
use crate::tunnel::{bytes_over, serve};
use crate::{
    ApiError, AttachRequest, Consoles, CopyRequest, ExecRequest, FillVolume, ForwardRequest, Frame,
    Frames, Principal,
};
use muster_docker::stream_of;
use muster_model::{AppName, ServiceName};

#[async_trait]
impl Consoles for FakeBackend {
    async fn exec(
        &self,
        principal: &Principal,
        request: ExecRequest,
        input: Frames,
    ) -> Result<Frames, ApiError> {
        let mut state = self.require_cluster()?;
        state.require_service(&request.app, &request.service)?;
        if request.service.as_str() == BROKEN {
            let message = format!("no replica of `{BROKEN}` is running: it has failed");
            return Err(ApiError::user(message)
                .hint(format!("run `muster ps {BROKEN}` to see their state")));
        }
        state.askers.push(principal.clone());
        let args = request.hook.command.clone();
        let frames = if request.detach { exit_with(0) } else { simulate(&args, input) };
        state.executed.push(request);
        Ok(with_start_frame(frames))
    }

    /// Connects to the same port on this machine.
    async fn forward(
        &self,
        principal: &Principal,
        request: ForwardRequest,
        input: Frames,
    ) -> Result<Frames, ApiError> {
        let mut state = self.require_cluster()?;
        state.require_service(&request.app, &request.service)?;
        state.askers.push(principal.clone());
        state.forwarded.push(request);
        let (output, output_rx) = mpsc::channel(1);
        let session = bytes_over(input, output, |bytes| Ok(Frame::Output(bytes)));
        let connect = async |port: u16| {
            let connected = TcpStream::connect(("127.0.0.1", port)).await;
            connected.map_err(|error| ApiError::user(format!("cannot connect: {error}")))
        };
        let served = async move {
            let _ = serve(session, connect).await;
        };
        // The session only runs while its output is being read.
        let end = stream::once(served).filter_map(async |()| None);
        Ok(with_start_frame(Box::pin(stream::select(stream_of(output_rx), end))))
    }

    async fn fill(
        &self,
        principal: &Principal,
        request: FillVolume,
        mut input: Frames,
    ) -> Result<Frames, ApiError> {
        self.require_cluster()?.askers.push(principal.clone());
        let mut size = 0;
        while let Some(Ok(Frame::Input(piece))) = input.next().await {
            size += piece.len();
        }
        self.state().filled.push((request, size));
        Ok(with_start_frame(exit_with(0)))
    }

    async fn copy(
        &self,
        principal: &Principal,
        request: CopyRequest,
        input: Frames,
    ) -> Result<Frames, ApiError> {
        self.handle_copy(principal, request, input)
    }

    async fn attach(
        &self,
        principal: &Principal,
        request: AttachRequest,
        input: Frames,
    ) -> Result<Frames, ApiError> {
        let mut state = self.require_cluster()?;
        let AttachRequest { app: _, name, run } = &request;
        let runs = state.runs.get(name).cloned().unwrap_or_default();
        let found = runs.into_iter().find(|known| known.run == *run);
        let found = found.filter(|_| !state.unattended).ok_or_else(|| {
            ApiError::not_found(format!("run {run} of `{name}` no longer accepts a terminal"))
        })?;
        state.askers.push(principal.clone());
        let matching = state
            .logs
            .iter()
            .flatten()
            .filter(|line| line.replica.service == *name && line.replica.index == *run);
        let written: Vec<_> = matching
            .map(|line| {
                let bytes = Bytes::from(format!("{}\n", line.line));
                Ok(if line.stderr { Frame::Errors(bytes) } else { Frame::Output(bytes) })
            })
            .collect();
        let args = found.command.unwrap_or_default();
        state.attached.push(request);
        Ok(with_start_frame(Box::pin(stream::iter(written).chain(simulate(&args, input)))))
    }
}

impl FakeState {
    /// # Errors
    ///
    /// If the app has no service with this name.
    pub(super) fn require_service(
        &self,
        app: &AppName,
        service: &ServiceName,
    ) -> Result<(), ApiError> {
        let (revision, _) = self.app(app)?;
        if revision.deployments.contains_key(service) {
            return Ok(());
        }
        Err(ApiError::not_found(format!("app `{app}` has no service `{service}`")))
    }
}

pub(super) fn with_start_frame(frames: Frames) -> Frames {
    Box::pin(stream::iter([Ok(Frame::Begun)]).chain(frames))
}

pub(super) fn exit_with(code: i64) -> Frames {
    Box::pin(stream::iter([Ok(Frame::Ended(code))]))
}

fn simulate(args: &[String], input: Frames) -> Frames {
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match args.as_slice() {
        ["cat"] => respond_with(input, |frame| match frame {
            Frame::Input(bytes) => Some(Frame::Output(bytes)),
            Frame::InputEnd => Some(Frame::Ended(0)),
            _ => None,
        }),
        ["size"] => respond_with(input, |frame| match frame {
            Frame::Resize(size) => {
                Some(Frame::Output(format!("{}x{}\r\n", size.rows, size.columns).into()))
            }
            Frame::Input(bytes) if bytes.contains(&b'q') => Some(Frame::Ended(5)),
            _ => None,
        }),
        ["both"] => {
            let output = [Frame::Output("out\n".into()), Frame::Errors("err\n".into())];
            Box::pin(stream::iter(output.map(Ok)).chain(exit_with(3)))
        }
        ["broken"] => Box::pin(stream::iter([Ok(Frame::Output("half".into()))])),
        ["exit", code] => exit_with(code.parse().unwrap_or_default()),
        _ => exit_with(0),
    }
}

fn respond_with(
    input: Frames,
    mut answer: impl FnMut(Frame) -> Option<Frame> + Send + 'static,
) -> Frames {
    Box::pin(input.filter_map(move |frame| std::future::ready(frame.map(&mut answer).transpose())))
}
