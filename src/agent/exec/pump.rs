//! Transfers input and output between a user and a program on this host.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::KEEPALIVE_INTERVAL;
use crate::event_loop::core_handle::stopping;
use muster_api::{ApiError, Frame, Frames};
use muster_docker::dynamic::Engine;
use muster_docker::{Console, ConsoleTarget, ExecOutput};

const HANGUP_TIMEOUT: Duration = Duration::from_secs(5);

/// A session between a user and a program.
pub(super) struct Pump {
    pub(super) engine: Arc<dyn Engine>,
    pub(super) console: Console,
    /// The user's input. If it ends, the user has disconnected.
    pub(super) input: Frames,
    /// The output. Closed when the user has disconnected.
    pub(super) output: mpsc::Sender<Result<Frame, ApiError>>,
    /// Cancelled when the agent stops.
    pub(super) stop: CancellationToken,
}

enum EndReason {
    Exited,
    Disconnected,
    Stopped,
}

/// Returns when the program has exited, the user has disconnected, or the agent stops. The program has then been
/// notified by the end of its input or a hangup, and no local resources remain.
pub(super) async fn pump(pump: Pump) {
    let Pump { engine, console, input, output, stop } = pump;
    let Console { of, terminal, input: stdin, output: mut program_output } = console;
    let end = {
        let feed = forward_input(&*engine, &of, stdin, input);
        let send_output = async {
            if output.send(Ok(Frame::Begun)).await.is_err() {
                return EndReason::Disconnected;
            }
            loop {
                let frame = match timeout(KEEPALIVE_INTERVAL, program_output.next()).await {
                    Ok(Some(Ok(ExecOutput::Output(bytes)))) => Frame::Output(bytes),
                    Ok(Some(Ok(ExecOutput::Errors(bytes)))) => Frame::Errors(bytes),
                    Ok(Some(Ok(ExecOutput::Ended(code)))) => Frame::Ended(code),
                    Ok(Some(Err(error))) => Frame::Failed(super::api_error(error)),
                    Ok(None) => Frame::Failed(ApiError::cluster(
                        "bug: the output of a program ended without an exit code",
                    )),
                    // Cancel-safe: dropping `next` loses no item.
                    Err(_) => Frame::Alive,
                };
                let is_last = frame.is_last();
                match output.send(Ok(frame)).await {
                    Ok(()) if is_last => return EndReason::Exited,
                    Ok(()) => {}
                    Err(_) => return EndReason::Disconnected,
                }
            }
        };
        tokio::select! {
            end = send_output => end,
            () = feed => EndReason::Disconnected,
            () = output.closed() => EndReason::Disconnected,
            () = stop.cancelled() => EndReason::Stopped,
        }
    };
    match end {
        EndReason::Exited => return,
        EndReason::Disconnected => {}
        EndReason::Stopped => {
            // A slow client learns it when the connection closes.
            let _ = output.try_send(Ok(Frame::Failed(stopping())));
        }
    }
    if terminal {
        let told = timeout(HANGUP_TIMEOUT, engine.hang_up(&of)).await;
        if !matches!(told, Ok(Ok(()))) {
            tracing::warn!(?of, ?told, "cannot send a hangup to a terminal");
        }
    }
}

/// Forwards input until the user disconnects.
async fn forward_input(
    engine: &dyn Engine,
    target: &ConsoleTarget,
    stdin: impl tokio::io::AsyncWrite + Send,
    mut input: Frames,
) {
    let mut stdin = std::pin::pin!(stdin);
    let mut is_open = true;
    while let Some(Ok(frame)) = input.next().await {
        match frame {
            Frame::Input(bytes) if is_open => {
                let written = async {
                    stdin.write_all(&bytes).await?;
                    stdin.flush().await
                };
                // A program may close its input and continue. As with a pipe, further input is lost.
                is_open = written.await.is_ok();
            }
            Frame::InputEnd => {
                // The program may already have closed it.
                let _ = stdin.shutdown().await;
                is_open = false;
            }
            Frame::Resize(size) => {
                if let Err(error) = engine.resize_terminal(target, size).await {
                    tracing::debug!(%error, "cannot resize a terminal");
                }
            }
            // Other frames are not input.
            Frame::Input(_)
            | Frame::Begun
            | Frame::Output(_)
            | Frame::Errors(_)
            | Frame::Ended(_)
            | Frame::Failed(_)
            | Frame::Alive => {}
        }
    }
}
