//! Transfers tar streams between this command and a container. Only a few chunks are buffered
//! between the connection and the thread that accesses the disk.

use std::io::{self, Read, Write};

use bytes::{Buf, Bytes, BytesMut};
use futures_util::StreamExt;
use indicatif::ProgressBar;
use tokio::sync::mpsc;

use crate::errors::{CliError, Kind};
use muster_api::client::Client;
use muster_api::console::FRAME_MAX;
use muster_api::{CopyRequest, CopyStep, Frame, Frames, StatResponse};
use muster_docker::stream_of;
use muster_model::{AppName, ServiceName};

/// Maximum number of buffered chunks between a thread and the connection.
const CHUNK_QUEUE_CAPACITY: usize = 4;
/// An archive ends with this many zero bytes, unless it is truncated.
const TRAILER_LEN: usize = 1024;

/// The replicas of a service.
#[derive(Debug)]
pub(crate) struct Replicas {
    pub(crate) client: Client,
    pub(crate) app: AppName,
    pub(crate) service: ServiceName,
}

impl Replicas {
    async fn request(
        &self,
        index: Option<u32>,
        step: CopyStep,
    ) -> Result<(mpsc::Sender<Frame>, Frames), CliError> {
        let (sender, input) = mpsc::channel(CHUNK_QUEUE_CAPACITY);
        let (app, service) = (self.app.clone(), self.service.clone());
        let request = CopyRequest { app, service, index, step };
        let frames = self.client.copy(&request, stream_of(input)).await?;
        Ok((sender, frames))
    }

    /// Returns what is at a path of a replica. Without a number, the cluster selects the replica.
    ///
    /// # Errors
    ///
    /// If there is no such replica, or the agent does not respond.
    pub(crate) async fn stat(
        &self,
        index: Option<u32>,
        path: &str,
    ) -> Result<StatResponse, CliError> {
        let (_held, mut frames) =
            self.request(index, CopyStep::Look { path: path.to_owned() }).await?;
        let mut json = BytesMut::new();
        while let Some(piece) = next_output(&mut frames).await? {
            json.extend_from_slice(&piece);
        }
        serde_json::from_slice(&json).map_err(|error| {
            CliError::cluster(format!("cannot read the agent's response: {error}"))
                .hint("check that it has the same version with `muster version`")
        })
    }

    /// Reads a path as a tar stream, for [`receive`]. The agent waits as long as the sender exists.
    ///
    /// # Errors
    ///
    /// If the path does not exist, or the agent does not respond.
    pub(crate) async fn read(
        &self,
        index: u32,
        path: String,
    ) -> Result<(mpsc::Sender<Frame>, Frames), CliError> {
        self.request(Some(index), CopyStep::Read { path }).await
    }

    /// Writes a tar stream to a folder. [`await_completion`] returns the result; keep the sender until then.
    ///
    /// # Errors
    ///
    /// If the agent does not respond.
    pub(crate) async fn write(
        &self,
        index: u32,
        folder: String,
    ) -> Result<(mpsc::Sender<Frame>, Frames), CliError> {
        self.request(Some(index), CopyStep::Write { folder }).await
    }
}

/// Passes a tar stream to `take` until it ends.
///
/// # Errors
///
/// If the stream is truncated, or `take` fails.
pub(crate) async fn receive(
    mut frames: Frames,
    mut take: impl AsyncFnMut(Bytes) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let mut n_zeros = 0;
    while let Some(piece) = next_output(&mut frames).await? {
        let zeros = piece.iter().rev().take_while(|byte| **byte == 0).count();
        n_zeros = if zeros == piece.len() { n_zeros + zeros } else { zeros };
        take(piece).await?;
    }
    if n_zeros < TRAILER_LEN {
        return Err(CliError::cluster("Docker sent an incomplete archive"));
    }
    Ok(())
}

/// Waits until a tar stream is written.
///
/// # Errors
///
/// If writing failed.
pub(crate) async fn await_completion(mut frames: Frames) -> Result<(), CliError> {
    while next_output(&mut frames).await?.is_some() {}
    Ok(())
}

/// Returns the next output of a step, or `None` at the end.
///
/// # Errors
///
/// If the step failed, or the connection ended too early.
async fn next_output(frames: &mut Frames) -> Result<Option<Bytes>, CliError> {
    while let Some(frame) = frames.next().await {
        match frame? {
            Frame::Output(piece) => return Ok(Some(piece)),
            Frame::Ended(_) => return Ok(None),
            Frame::Failed(error) => return Err(error.into()),
            Frame::Begun
            | Frame::Alive
            | Frame::Errors(_)
            | Frame::Input(_)
            | Frame::InputEnd
            | Frame::Resize(_) => {}
        }
    }
    Err(CliError::cluster("the connection closed before the response was complete"))
}

/// Writer for data to a container.
pub(crate) struct FrameWriter {
    sender: mpsc::Sender<Frame>,
    buffer: BytesMut,
    bar: ProgressBar,
}

impl FrameWriter {
    pub(crate) fn new(sender: mpsc::Sender<Frame>, bar: ProgressBar) -> Self {
        Self { sender, buffer: BytesMut::with_capacity(FRAME_MAX), bar }
    }

    /// Marks the end of the data.
    pub(crate) fn finish(mut self) {
        // The receiver may be closed already. Its response contains the result.
        if self.flush().is_ok() {
            let _ = self.sender.blocking_send(Frame::InputEnd);
        }
    }
}

impl Write for FrameWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(FRAME_MAX - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..length]);
        if self.buffer.len() == FRAME_MAX {
            self.flush()?;
        }
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let piece = self.buffer.split().freeze();
        self.buffer.reserve(FRAME_MAX);
        self.bar.inc(piece.len() as u64);
        let gone = |_| io::ErrorKind::BrokenPipe.into();
        self.sender.blocking_send(Frame::Input(piece)).map_err(gone)
    }
}

/// Returns true if the error only means that the receiver is closed. The response contains the
/// reason.
pub(crate) fn is_receiver_closed(error: &CliError) -> bool {
    error.kind == Kind::BrokenPipe
}

/// Reader for data from a container.
pub(crate) struct ChunkReader {
    receiver: mpsc::Receiver<Option<Bytes>>,
    chunk: Bytes,
    is_complete: bool,
}

/// Creates a channel to a thread. `None` marks the end; without it, the data is truncated.
pub(crate) fn chunk_channel() -> (mpsc::Sender<Option<Bytes>>, ChunkReader) {
    let (to, receiver) = mpsc::channel(CHUNK_QUEUE_CAPACITY);
    (to, ChunkReader { receiver, chunk: Bytes::new(), is_complete: false })
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() && !self.is_complete {
            match self.receiver.blocking_recv() {
                Some(Some(piece)) => self.chunk = piece,
                Some(None) => self.is_complete = true,
                None => return Err(io::ErrorKind::UnexpectedEof.into()),
            }
        }
        let length = buffer.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::ApiError;

    async fn received(frames: Vec<Result<Frame, ApiError>>) -> Result<usize, String> {
        let (frames, mut length) = (Box::pin(futures_util::stream::iter(frames)), 0);
        let taken = receive(frames, async |piece| {
            length += piece.len();
            Ok(())
        });
        let taken = taken.await;
        taken.map(|()| length).map_err(|error| error.to_string())
    }

    fn output(bytes: &[u8]) -> Result<Frame, ApiError> {
        Ok(Frame::Output(Bytes::copy_from_slice(bytes)))
    }

    #[tokio::test]
    async fn archive_without_a_trailer_is_an_error() {
        let whole = vec![output(&[7; 600]), output(&[0; 700]), output(&[0; 400])];
        let end = || vec![Ok(Frame::Alive), Ok(Frame::Ended(0))];
        assert_eq!(received([whole.clone(), end()].concat()).await, Ok(1700));
        let cut = vec![output(&[0; 700]), output(&[7; 10]), output(&[0; 700])];
        let message = "Docker sent an incomplete archive";
        assert_eq!(received([cut, end()].concat()).await, Err(message.to_owned()));
        let message = "the connection closed before the response was complete";
        assert_eq!(received(whole.clone()).await, Err(message.to_owned()));
        let lost = vec![Err(ApiError::cluster("the connection broke: reset"))];
        let message = "the connection broke: reset";
        assert_eq!(received([whole, lost].concat()).await, Err(message.to_owned()));
    }

    #[test]
    fn reader_distinguishes_eof_from_disconnect() {
        let (to, mut came) = chunk_channel();
        for piece in ["one", "", "two"] {
            to.blocking_send(Some(Bytes::from(piece))).unwrap();
        }
        to.blocking_send(None).unwrap();
        let mut text = String::new();
        came.read_to_string(&mut text).unwrap();
        assert_eq!(text, "onetwo");
        let (to, mut cut) = super::chunk_channel();
        to.blocking_send(Some(Bytes::from("half"))).unwrap();
        drop(to);
        assert!(cut.read_to_string(&mut text).is_err());
    }

    #[test]
    fn writer_sends_frames_then_an_end_marker() {
        let (to, mut from) = mpsc::channel(CHUNK_QUEUE_CAPACITY);
        let writer = std::thread::spawn(move || {
            let mut sent = FrameWriter::new(to, ProgressBar::hidden());
            sent.write_all(&vec![7; 2 * FRAME_MAX + 5]).unwrap();
            sent.finish();
        });
        let mut lengths = Vec::new();
        while let Some(frame) = from.blocking_recv() {
            lengths.push(match frame {
                Frame::Input(piece) => piece.len(),
                Frame::InputEnd => 0,
                other => panic!("{other:?}"),
            });
        }
        writer.join().unwrap();
        assert_eq!(lengths, [FRAME_MAX, FRAME_MAX, 5, 0]);
        let (to, from) = mpsc::channel(CHUNK_QUEUE_CAPACITY);
        drop(from);
        let mut nobody = FrameWriter::new(to, ProgressBar::hidden());
        let error = nobody.write_all(&vec![7; FRAME_MAX]).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
    }
}
