//! Transfers images between hosts. The sender lists the layers, and the receiver requests those that it does not have.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::rate_limit::RateLimit;
use crate::rpc::{Outcome, StreamHeader, decode, encode};
use muster_docker::dynamic::Engine;
use muster_docker::{BoxStream, EngineError, ImageExport, ImageOutline, stream_of};
use muster_logic::host::operation::Failure;
use muster_model::{HostId, platform_fits};
use muster_swarm::Transport;

/// Size of a transfer chunk in bytes.
const CHUNK_SIZE: usize = 256 * 1024;
/// Number of chunks buffered between network and engine.
const CHUNK_QUEUE_SIZE: usize = 16;
/// Time without progress after which a transfer fails. A dead host is noticed earlier, when its connection times out.
/// Docker's classic image store writes the whole image to disk before it sends the first byte, which can take minutes.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// Number of attempts to fetch an image from a host if the connection breaks.
const ATTEMPTS: usize = 3;
/// Marks the start of the list of layers. Older versions send an archive at once, which never starts with these bytes.
const MAGIC: [u8; 8] = *b"\0muster\0";
/// Maximum size of a message before the archive in bytes. An image has at most 127 layers.
const MESSAGE_MAX: u32 = 1 << 20;

/// First message of the sender.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Offer {
    Image(ImageOutline),
    /// The host cannot provide the image.
    Refused(String),
}

/// A host that has an image.
pub(super) struct Source<'s> {
    pub(super) transport: &'s Transport,
    pub(super) host: &'s HostId,
    pub(super) address: SocketAddr,
    pub(super) limit: &'s RateLimit,
}

#[derive(Debug)]
enum TransferError {
    /// The other host does not provide the image.
    Refused(String),
    /// The connection broke.
    Interrupted(String),
    /// Some layers are missing: the sender could not read them, or this host has removed them in the meantime.
    Incomplete(String),
    /// The engine did not accept the archive.
    Engine(EngineError),
}

impl From<EngineError> for TransferError {
    fn from(error: EngineError) -> Self {
        Self::Engine(error)
    }
}

impl From<TransferError> for Failure {
    fn from(broken: TransferError) -> Self {
        match broken {
            TransferError::Refused(reason)
            | TransferError::Interrupted(reason)
            | TransferError::Incomplete(reason) => reason.into(),
            TransferError::Engine(error) => error.into(),
        }
    }
}

/// Counts the bytes of a transfer.
#[derive(Debug, Default)]
pub(super) struct Counter {
    received: AtomicU64,
    /// Size of the requested layers, or 0 if unknown.
    total: AtomicU64,
}

impl Counter {
    /// Describes the progress for users. `None` before the transfer.
    pub(super) fn describe(&self) -> Option<String> {
        let [received, total] =
            [&self.received, &self.total].map(|bytes| bytes.load(Ordering::Relaxed) / 1_000_000);
        match (received, total) {
            (0, _) => None,
            (received, 0) => Some(format!("{received} MB copied")),
            // The archive is slightly larger than its layers.
            (received, total) => Some(format!("{} of {total} MB copied", received.min(total))),
        }
    }
}

pub(super) struct Receiver<'r> {
    pub(super) engine: &'r dyn Engine,
    /// The platform that the image must have.
    pub(super) platform: &'r str,
    pub(super) reference: &'r str,
    /// Counts the received bytes.
    pub(super) counter: &'r Counter,
}

impl Receiver<'_> {
    /// Fetches the image from another host. Retries if the connection breaks. Requests all layers if the first result
    /// is incomplete.
    pub(super) async fn fetch(&self, source: &Source<'_>) -> Result<(), Failure> {
        let (mut by_layer, mut n_interrupted) = (true, 0);
        loop {
            let header = StreamHeader::Image { reference: self.reference.to_owned(), by_layer };
            let opened = source.transport.open(source.host, source.address, encode(&header)).await;
            let (send, receive) = opened.map_err(|error| Failure::from(error.to_string()))?;
            let broken = match self.receive(send, source.limit.apply(receive)).await {
                Ok(()) if self.engine.image(self.reference).await?.is_some() => return Ok(()),
                Ok(()) => {
                    TransferError::Incomplete("the transferred archive was incomplete".to_owned())
                }
                Err(broken) => broken,
            };
            match broken {
                TransferError::Interrupted(reason) if n_interrupted + 1 < ATTEMPTS => {
                    n_interrupted += 1;
                    tracing::info!(host = %source.host, reference = self.reference, reason, "again");
                }
                TransferError::Engine(error) if by_layer && !error.is_for_want_of_room() => {
                    tracing::info!(reference = self.reference, %error, "fetching all layers");
                    by_layer = false;
                }
                TransferError::Incomplete(_) if by_layer => by_layer = false,
                broken => return Err(broken.into()),
            }
        }
    }

    async fn receive(
        &self,
        mut to: impl AsyncWrite + Unpin,
        mut from: impl AsyncRead + Unpin,
    ) -> Result<(), TransferError> {
        let mut first = [0; MAGIC.len()];
        let start = timeout(STALL_TIMEOUT, from.read_exact(&mut first)).await;
        let start = start.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into()));
        start.map_err(|error| interrupted(&error))?;
        let mut begin = first.to_vec();
        if first == MAGIC {
            begin.clear();
            let image = match read_message(&mut from).await? {
                Offer::Image(image) => image,
                Offer::Refused(reason) => return Err(TransferError::Refused(reason)),
            };
            if !platform_fits(self.platform, &image.platform) {
                return Err(TransferError::Refused(format!("it is for `{}`", image.platform)));
            }
            let missing = self.engine.missing_layers(&image).await?;
            let sizes = missing.iter().filter_map(|index| Some(image.layers.get(*index)?.size));
            self.counter.total.store(sizes.sum(), Ordering::Relaxed);
            write_message(&mut to, &missing).await.map_err(|error| interrupted(&error))?;
        }
        let (pieces, inbox) = mpsc::channel(CHUNK_QUEUE_SIZE);
        let (read, loaded) = tokio::join!(
            pump(from, begin, (pieces, self.counter)),
            self.engine.load_image(stream_of(inbox))
        );
        // A broken transfer also makes the engine fail. Report the cause, not the truncated archive.
        match (read, loaded) {
            (Err(Some(broken)), _) => Err(broken),
            (_, loaded) => Ok(loaded?),
        }
    }
}

fn interrupted(error: &std::io::Error) -> TransferError {
    TransferError::Interrupted(format!("the transfer broke: {error}"))
}

/// Forwards an archive without the trailer, which holds the sender's result. Fails with `None` if the receiver of the
/// chunks has stopped.
async fn pump(
    mut from: impl AsyncRead + Unpin,
    mut last: Vec<u8>,
    (pieces, counter): (mpsc::Sender<Bytes>, &Counter),
) -> Result<(), Option<TransferError>> {
    loop {
        let mut piece = vec![0; CHUNK_SIZE];
        let read = timeout(STALL_TIMEOUT, from.read(&mut piece)).await;
        let length = read.unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into()));
        let length = length.map_err(|error| Some(interrupted(&error)))?;
        if length == 0 {
            let broken = match Outcome::from_trailer(&last) {
                Some(Outcome::Complete) => return Ok(()),
                Some(Outcome::Failed) => {
                    TransferError::Incomplete("it could not export the whole image".to_owned())
                }
                None => TransferError::Interrupted("the transfer was interrupted".to_owned()),
            };
            return Err(Some(broken));
        }
        piece.truncate(length);
        counter.received.fetch_add(length as u64, Ordering::Relaxed);
        last.extend_from_slice(&piece);
        let keep = last.len().saturating_sub(Outcome::LENGTH);
        let give: Vec<u8> = last.drain(..keep).collect();
        if !give.is_empty() && pieces.send(Bytes::from(give)).await.is_err() {
            return Err(None);
        }
    }
}

/// Sends an image to another host. The receiver chooses the layers if `by_layer` is set.
pub(crate) async fn serve(
    engine: &dyn Engine,
    (reference, by_layer): (&str, bool),
    mut to: impl AsyncWrite + Unpin,
    from: impl AsyncRead + Unpin,
) {
    let image = match by_layer {
        true => offer(engine, reference, &mut to, from).await,
        false => Ok(engine.save_image(reference)),
    };
    let sent = match image {
        Ok(image) => send(image, reference, &mut to).await,
        Err(error) => Err(error),
    };
    match sent {
        Ok(()) => drop(to.shutdown().await),
        // The receiver has disconnected, or already has the image.
        Err(error) => tracing::debug!(reference, %error, "an image transfer ended early"),
    }
}

/// Lists the layers and returns an archive of those that the receiver requests.
async fn offer(
    engine: &dyn Engine,
    reference: &str,
    to: &mut (impl AsyncWrite + Unpin),
    mut from: impl AsyncRead + Unpin,
) -> std::io::Result<BoxStream<Result<Bytes, EngineError>>> {
    to.write_all(&MAGIC).await?;
    let ImageExport { outline, save } = match engine.export_image(reference).await {
        Ok(export) => export,
        Err(error) => {
            let reason = error.sentence();
            write_message(to, &Offer::Refused(reason.clone())).await?;
            // Flush the message before the connection closes.
            to.shutdown().await?;
            return Err(std::io::Error::other(reason));
        }
    };
    write_message(to, &Offer::Image(outline)).await?;
    let missing = read_message(&mut from).await.map_err(|_| std::io::ErrorKind::BrokenPipe)?;
    Ok(save(missing))
}

/// Sends an archive and its trailer.
async fn send(
    mut image: BoxStream<Result<Bytes, EngineError>>,
    reference: &str,
    to: &mut (impl AsyncWrite + Unpin),
) -> std::io::Result<()> {
    while let Some(piece) = image.next().await {
        match piece {
            Ok(piece) => to.write_all(&piece).await?,
            Err(error) => {
                tracing::warn!(
                    reference, %error,
                    "cannot export an image requested by another host"
                );
                return to.write_all(&Outcome::Failed.trailer()).await;
            }
        }
    }
    to.write_all(&Outcome::Complete.trailer()).await
}

/// Writes a message with its length before it.
async fn write_message(
    to: &mut (impl AsyncWrite + Unpin),
    message: &impl Serialize,
) -> std::io::Result<()> {
    let message = encode(message);
    to.write_u32(u32::try_from(message.len()).map_err(std::io::Error::other)?).await?;
    to.write_all(&message).await
}

async fn read_message<T: serde::de::DeserializeOwned>(
    from: &mut (impl AsyncRead + Unpin),
) -> Result<T, TransferError> {
    let length = from.read_u32().await.map_err(|error| interrupted(&error))?;
    if length > MESSAGE_MAX {
        return Err(TransferError::Refused("it sent a message that is too long".to_owned()));
    }
    let mut message = vec![0; length as usize];
    from.read_exact(&mut message).await.map_err(|error| interrupted(&error))?;
    decode(&message)
        .map_err(|error| TransferError::Refused(format!("its message is invalid: {error}")))
}

#[cfg(test)]
mod tests;
