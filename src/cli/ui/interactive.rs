//! Connects standard input and output to a remote program.

use std::io;

use bytes::Bytes;
use futures_util::StreamExt;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

use super::{console, terminal};
use crate::errors::{CliError, Kind, Outcome};
use muster_api::{ApiError, Frame, Frames};
use muster_docker::{BoxStream, stream_of};

/// Maximum number of frames that wait to be sent.
const FRAME_QUEUE_CAPACITY: usize = 4;
/// Size of a read in bytes.
const READ_BUFFER_SIZE: usize = 32 * 1024;

/// Input for the program.
pub(crate) struct InputSender {
    sender: mpsc::Sender<Frame>,
}

/// Creates the input and its stream. It stays empty until [`interact`] runs.
pub(crate) fn input_channel() -> (InputSender, BoxStream<Frame>) {
    let (sender, inbox) = mpsc::channel(FRAME_QUEUE_CAPACITY);
    (InputSender { sender }, stream_of(inbox))
}

/// The local side of the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LocalIo {
    /// A terminal in raw mode.
    Terminal,
    /// Pipes or files.
    Pipes,
    /// Only output: the input is closed immediately.
    OutputOnly,
}

impl LocalIo {
    /// Selects the local side. `is_attended` means that the program needs input.
    pub(crate) fn select(is_attended: bool, no_tty: bool) -> Self {
        match (is_attended, no_tty) {
            (false, _) => Self::OutputOnly,
            (true, false) if terminal::is_interactive() => Self::Terminal,
            (true, _) => Self::Pipes,
        }
    }
}

/// Transfers input and output until the program has exited. Returns its exit code.
///
/// # Errors
///
/// If the connection is lost, the program cannot continue, or the output cannot be written.
pub(crate) async fn interact(
    local_io: LocalIo,
    input_tx: InputSender,
    output: Frames,
) -> Result<i64, CliError> {
    let failed = |error: io::Error| CliError::cluster(format!("cannot wait for signals: {error}"));
    // Before the terminal changes, so that no signal is lost.
    let mut resize = console::resizes().map_err(failed)?;
    let termination = console::termination().map_err(failed)?;
    let _raw = match local_io {
        LocalIo::Terminal => Some(terminal::raw_mode()?),
        LocalIo::Pipes | LocalIo::OutputOnly => None,
    };
    let sizes = async {
        loop {
            if local_io == LocalIo::Terminal
                && let Some(resize) = terminal::size()
                && input_tx.sender.send(Frame::Resize(resize)).await.is_err()
            {
                // The remote side reports the error.
                std::future::pending::<()>().await;
            }
            if resize.recv().await.is_none() {
                std::future::pending::<()>().await;
            }
        }
    };
    // When one future completes, the others are no longer needed.
    tokio::select! {
        code = print_output(output) => code,
        error = send_input(local_io, &input_tx.sender) => {
            Err(CliError::cluster(format!("cannot read the input: {error}")))
        }
        () = sizes => Err(CliError::cluster("bug: no more sizes")),
        signal = termination => Err(signal_error(signal)),
    }
}

fn signal_error(signal: &str) -> CliError {
    CliError::new(Kind::Interrupted, format!("ended by {signal}"))
        .hint("the remote program was notified, but may still be running")
}

/// Sends the input until it ends. Returns only after an error.
async fn send_input(local_io: LocalIo, to: &mpsc::Sender<Frame>) -> io::Error {
    let input_tx = match local_io {
        LocalIo::Terminal | LocalIo::Pipes => forward_stdin(to).await,
        LocalIo::OutputOnly => Ok(()),
    };
    if let Err(error) = input_tx {
        return error;
    }
    // If the receiver is closed, the remote side reports the error.
    let _ = to.send(Frame::InputEnd).await;
    std::future::pending().await
}

async fn forward_stdin(to: &mpsc::Sender<Frame>) -> io::Result<()> {
    let mut input = console::input()?;
    let mut piece = vec![0; READ_BUFFER_SIZE];
    loop {
        let length = input.read(&mut piece).await?;
        let frame = Frame::Input(Bytes::copy_from_slice(&piece[..length]));
        if length == 0 || to.send(frame).await.is_err() {
            return Ok(());
        }
    }
}

async fn print_output(mut output_frames: Frames) -> Result<i64, CliError> {
    let (mut output, mut errors) = console::outputs()?;
    while let Some(frame) = output_frames.next().await {
        match frame? {
            Frame::Output(bytes) => write(&mut output, &bytes).await?,
            Frame::Errors(bytes) => write(&mut errors, &bytes).await?,
            Frame::Ended(code) => return Ok(code),
            Frame::Failed(error) => return Err(error.into()),
            Frame::Begun | Frame::Alive | Frame::Input(_) | Frame::InputEnd | Frame::Resize(_) => {}
        }
    }
    Err(ApiError::cluster("the connection closed before the program exited").into())
}

async fn write(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> Result<(), CliError> {
    to.write_all(bytes).await?;
    Ok(to.flush().await?)
}

/// Returns the result of a command whose program exited with `code`.
pub(crate) fn exit_outcome(code: i64) -> Outcome {
    match code {
        0 => Outcome::Done,
        // Codes above 255 become 1, so that an error is never reported as 0.
        code => Outcome::Exited(u8::try_from(code).unwrap_or(1).max(1)),
    }
}
