//! One connection to a member: reads incoming streams and datagrams, and frames outgoing ones.
//!
//! The first byte of every stream and datagram is its type. Unknown types are rejected, so that newer agents can fall
//! back.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use quinn::{Connection, ConnectionError, VarInt};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::endpoint::STREAMS_MAX;
use crate::codes::{ABORTED, MESSAGE_MAX};
use crate::incoming::Incoming;
use crate::paths::Paths;
use crate::stream::{BusyGuard, RecvStream, SendStream};
use muster_model::HostId;
use muster_runtime::supervisor::Supervisor;

/// Stream code: no response.
const NO_RESPONSE: VarInt = VarInt::from_u32(2);
/// Stream code: unknown stream type.
const UNKNOWN_KIND: VarInt = VarInt::from_u32(3);

const KIND_MESSAGE: u8 = 1;
const KIND_REQUEST: u8 = 2;
const KIND_STREAM: u8 = 3;

/// Core messages have priority over all other streams.
const PRIORITY_MESSAGE: i32 = 20;
const PRIORITY_REQUEST: i32 = 10;
const PRIORITY_STREAM: i32 = 0;

/// Maximum size of a stream header in bytes.
pub(crate) const HEADER_MAX: usize = 64 * 1024;
/// Timeout for reading a complete message, request or header.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of long-lived streams this host opens on a connection. Lower than the peer's limit, so that followed
/// logs cannot block requests.
const OPEN_STREAMS_MAX: usize = STREAMS_MAX as usize * 3 / 4;
/// Maximum number of concurrent messages. Others wait in the queue, where old ones can be dropped.
const MESSAGES_MAX: usize = STREAMS_MAX as usize / 2;

/// A connection to a member whose certificate was verified.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) connection: Connection,
    pub(crate) peer: HostId,
    /// The side that opened the connection.
    pub(crate) dialled_by: HostId,
    pub(crate) messages: Arc<Semaphore>,
    opened: Arc<Semaphore>,
    streams: Arc<AtomicUsize>,
    used: AtomicBool,
    /// Packets sent and lost at the start of the previous and of the current period.
    loss_samples: Mutex<[(u64, u64); 2]>,
}

/// Why sending on a connection failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LinkError {
    /// The connection is closed.
    Lost(ConnectionError),
    /// The peer rejected this stream.
    Rejected,
    /// The response is larger than [`MESSAGE_MAX`].
    TooLarge,
}

impl From<ConnectionError> for LinkError {
    fn from(error: ConnectionError) -> Self {
        Self::Lost(error)
    }
}

impl From<quinn::WriteError> for LinkError {
    fn from(error: quinn::WriteError) -> Self {
        match error {
            quinn::WriteError::ConnectionLost(error) => Self::Lost(error),
            quinn::WriteError::Stopped(_)
            | quinn::WriteError::ClosedStream
            | quinn::WriteError::ZeroRttRejected => Self::Rejected,
        }
    }
}

impl From<quinn::ReadToEndError> for LinkError {
    fn from(error: quinn::ReadToEndError) -> Self {
        match error {
            quinn::ReadToEndError::TooLong => Self::TooLarge,
            quinn::ReadToEndError::Read(quinn::ReadError::ConnectionLost(error)) => {
                Self::Lost(error)
            }
            quinn::ReadToEndError::Read(_) => Self::Rejected,
        }
    }
}

impl Link {
    pub(crate) fn new(connection: Connection, peer: HostId, dialled_by: HostId) -> Arc<Self> {
        Arc::new(Self {
            connection,
            peer,
            dialled_by,
            messages: Arc::new(Semaphore::new(MESSAGES_MAX)),
            opened: Arc::new(Semaphore::new(OPEN_STREAMS_MAX)),
            streams: Arc::new(AtomicUsize::new(0)),
            used: AtomicBool::new(false),
            loss_samples: Mutex::default(),
        })
    }

    pub(crate) fn is_live(&self) -> bool {
        self.connection.close_reason().is_none()
    }

    /// Returns true if this host may send on it.
    pub(crate) fn is_active(&self) -> bool {
        self.used.load(Ordering::Relaxed)
    }

    pub(crate) fn activate(&self) {
        self.used.store(true, Ordering::Relaxed);
    }

    /// Returns true if a stream or request is in progress.
    pub(crate) fn is_busy(&self) -> bool {
        self.streams.load(Ordering::Relaxed) > 0
    }

    /// Returns the number of packets sent and lost in the current and the previous period.
    pub(crate) fn sent_and_lost(&self) -> (u64, u64) {
        let [before, _] = *self.loss_samples.lock().unwrap_or_else(PoisonError::into_inner);
        let (sent, lost) = self.totals();
        (sent.saturating_sub(before.0), lost.saturating_sub(before.1))
    }

    /// Starts a new period for [`Link::sent_and_lost`].
    pub(crate) fn start_period(&self) {
        let mut marks = self.loss_samples.lock().unwrap_or_else(PoisonError::into_inner);
        *marks = [marks[1], self.totals()];
    }

    fn totals(&self) -> (u64, u64) {
        let path = self.connection.stats().path;
        (path.sent_packets, path.lost_packets)
    }

    /// Sends a datagram. Returns the bytes if they are too large for one and need a stream.
    pub(crate) fn send_datagram(&self, bytes: Bytes) -> Result<(), Bytes> {
        let fits = self.connection.max_datagram_size().is_some_and(|max| bytes.len() < max);
        if !fits {
            return Err(bytes);
        }
        let framed = [&[KIND_MESSAGE][..], &bytes[..]].concat();
        // Datagrams are unreliable anyway, so a connection that closes right now is treated as a lost datagram.
        let _ = self.connection.send_datagram(Bytes::from(framed));
        Ok(())
    }

    /// Sends a message and waits until the peer has acknowledged it.
    pub(crate) async fn send_message(&self, bytes: Bytes) -> Result<(), LinkError> {
        let mut stream = self.connection.open_uni().await?;
        prioritise(&stream, PRIORITY_MESSAGE);
        write(&mut stream, KIND_MESSAGE, bytes).await?;
        // The stream was just opened, so it is not finished yet.
        let _ = stream.finish();
        match stream.stopped().await {
            Ok(None) => Ok(()),
            Ok(Some(_)) => Err(LinkError::Rejected),
            Err(quinn::StoppedError::ConnectionLost(error)) => Err(LinkError::Lost(error)),
            Err(quinn::StoppedError::ZeroRttRejected) => Err(LinkError::Rejected),
        }
    }

    /// Sends a request and reads the response.
    pub(crate) async fn request(&self, bytes: Bytes) -> Result<Bytes, LinkError> {
        let _busy = BusyGuard::new(&self.streams, None);
        let (mut send, mut receive) = self.connection.open_bi().await?;
        prioritise(&send, PRIORITY_REQUEST);
        write(&mut send, KIND_REQUEST, bytes).await?;
        // The stream was just opened, so it is not finished yet.
        let _ = send.finish();
        Ok(Bytes::from(receive.read_to_end(MESSAGE_MAX).await?))
    }

    /// Opens a long-lived stream.
    pub(crate) async fn open(&self, header: Bytes) -> Result<(SendStream, RecvStream), LinkError> {
        let permit = Arc::clone(&self.opened).acquire_owned().await;
        let permit = permit.expect("the semaphore is never closed");
        let busy = BusyGuard::new(&self.streams, Some(permit));
        let (mut send, receive) = self.connection.open_bi().await?;
        prioritise(&send, PRIORITY_STREAM);
        let length = u32::try_from(header.len()).map_err(|_| LinkError::TooLarge)?;
        let framed = [&length.to_be_bytes()[..], &header[..]].concat();
        write(&mut send, KIND_STREAM, Bytes::from(framed)).await?;
        Ok((SendStream::opened(send, Arc::clone(&busy)), RecvStream::new(receive, busy)))
    }
}

fn prioritise(stream: &quinn::SendStream, priority: i32) {
    // This only fails on a closed stream, which needs no priority.
    let _ = stream.set_priority(priority);
}

async fn write(stream: &mut quinn::SendStream, kind: u8, bytes: Bytes) -> Result<(), LinkError> {
    let mut parts = [Bytes::copy_from_slice(&[kind]), bytes];
    Ok(stream.write_all_chunks(&mut parts).await?)
}

/// Reads from a connection until it is closed.
#[derive(Clone)]
pub(crate) struct Reader {
    pub(crate) link: Arc<Link>,
    pub(crate) paths: Arc<Paths>,
    pub(crate) incoming: mpsc::Sender<Incoming>,
    pub(crate) supervisor: Supervisor,
}

enum ReadEvent {
    Datagram(Bytes),
    Uni(quinn::RecvStream),
    Bi(quinn::SendStream, quinn::RecvStream),
    Closed(ConnectionError),
}

impl Reader {
    /// Reads until the connection is closed, and returns the reason. Calls `first` when the peer first uses the
    /// connection.
    pub(crate) async fn run(self, first: impl FnOnce() + Send) -> ConnectionError {
        let mut first = Some(first);
        loop {
            let connection = &self.link.connection;
            // All branches are cancel-safe: streams that were not accepted stay queued in the connection.
            let arrived = tokio::select! {
                datagram = connection.read_datagram() =>
                    datagram.map_or_else(ReadEvent::Closed, ReadEvent::Datagram),
                stream = connection.accept_uni() =>
                    stream.map_or_else(ReadEvent::Closed, ReadEvent::Uni),
                streams = connection.accept_bi() =>
                    streams.map_or_else(ReadEvent::Closed, |(send, receive)| ReadEvent::Bi(send, receive)),
            };
            if let ReadEvent::Closed(reason) = arrived {
                return reason;
            }
            if let Some(first) = first.take() {
                first();
            }
            // QUIC's stream limit bounds the number of these tasks.
            match arrived {
                ReadEvent::Datagram(bytes) => self.handle_datagram(bytes),
                ReadEvent::Uni(stream) => {
                    self.supervisor
                        .spawn_until_stop("message", self.clone().handle_message(stream));
                }
                ReadEvent::Bi(send, receive) => {
                    let task = self.clone().handle_stream(send, receive);
                    self.supervisor.spawn_until_stop("stream", task);
                }
                ReadEvent::Closed(reason) => return reason,
            }
        }
    }

    fn handle_datagram(&self, mut bytes: Bytes) {
        if bytes.first() != Some(&KIND_MESSAGE) {
            tracing::debug!(from = %self.link.peer, "datagram of unknown type");
            return;
        }
        let message = self.incoming_message(bytes.split_off(1));
        // Datagrams are unreliable: drop this one if the agent is overloaded.
        if self.incoming.try_send(message).is_err() {
            tracing::debug!(from = %self.link.peer, "dropped a datagram: the agent is overloaded");
        }
    }

    fn incoming_message(&self, bytes: Bytes) -> Incoming {
        let address = self.paths.source(&self.link.peer, self.link.connection.remote_address());
        Incoming::Message { from: self.link.peer.clone(), address, bytes }
    }

    async fn handle_message(self, mut stream: quinn::RecvStream) {
        let read = tokio::time::timeout(READ_TIMEOUT, stream.read_to_end(1 + MESSAGE_MAX)).await;
        let Ok(Ok(bytes)) = read else {
            tracing::debug!(from = %self.link.peer, "incomplete message");
            return;
        };
        let mut bytes = Bytes::from(bytes);
        if bytes.first() != Some(&KIND_MESSAGE) {
            tracing::debug!(from = %self.link.peer, "message of unknown type");
            return;
        }
        let message = self.incoming_message(bytes.split_off(1));
        // This only fails when the agent is stopping.
        let _ = self.incoming.send(message).await;
    }

    async fn handle_stream(self, mut send: quinn::SendStream, mut receive: quinn::RecvStream) {
        let mut kind = [0];
        let read = tokio::time::timeout(READ_TIMEOUT, receive.read_exact(&mut kind)).await;
        match (read, kind[0]) {
            (Ok(Ok(())), KIND_REQUEST) => self.handle_request(send, receive).await,
            (Ok(Ok(())), KIND_STREAM) => self.handle_long_stream(send, receive).await,
            (Ok(Ok(())), kind) => {
                tracing::debug!(from = %self.link.peer, kind, "stream of unknown type");
                let _ = send.reset(UNKNOWN_KIND);
                let _ = receive.stop(UNKNOWN_KIND);
            }
            (Ok(Err(_)) | Err(_), _) => {
                let _ = send.reset(ABORTED);
            }
        }
    }

    async fn handle_request(self, mut send: quinn::SendStream, mut receive: quinn::RecvStream) {
        let _busy = BusyGuard::new(&self.link.streams, None);
        prioritise(&send, PRIORITY_REQUEST);
        let read = tokio::time::timeout(READ_TIMEOUT, receive.read_to_end(MESSAGE_MAX)).await;
        let Ok(Ok(bytes)) = read else {
            let _ = send.reset(ABORTED);
            return;
        };
        let (reply, answer) = oneshot::channel();
        let request =
            Incoming::Request { from: self.link.peer.clone(), bytes: Bytes::from(bytes), reply };
        if self.incoming.send(request).await.is_err() {
            let _ = send.reset(NO_RESPONSE);
            return;
        }
        let stopped = send.stopped();
        // Dropping `answer` tells the agent that the requester is gone.
        let answer = tokio::select! {
            answer = answer => answer.ok(),
            _ = stopped => return,
        };
        let sent = match answer {
            Some(bytes) if bytes.len() <= MESSAGE_MAX => send.write_chunk(bytes).await.is_ok(),
            Some(_) | None => false,
        };
        // The requester may be gone.
        let _ = if sent { send.finish() } else { send.reset(NO_RESPONSE) };
    }

    async fn handle_long_stream(self, mut send: quinn::SendStream, mut receive: quinn::RecvStream) {
        let busy = BusyGuard::new(&self.link.streams, None);
        prioritise(&send, PRIORITY_STREAM);
        let header = tokio::time::timeout(READ_TIMEOUT, read_header(&mut receive)).await;
        let Ok(Some(header)) = header else {
            let _ = send.reset(UNKNOWN_KIND);
            return;
        };
        let stream = Incoming::Stream {
            from: self.link.peer.clone(),
            header,
            send: SendStream::accepted(send, Arc::clone(&busy)),
            receive: RecvStream::new(receive, busy),
        };
        // This only fails when the agent is stopping. Dropping the stream then resets it.
        let _ = self.incoming.send(stream).await;
    }
}

async fn read_header(receive: &mut quinn::RecvStream) -> Option<Bytes> {
    let mut length = [0; 4];
    receive.read_exact(&mut length).await.ok()?;
    let length = usize::try_from(u32::from_be_bytes(length)).ok()?;
    if length > HEADER_MAX {
        return None;
    }
    let mut header = vec![0; length];
    receive.read_exact(&mut header).await.ok()?;
    Some(Bytes::from(header))
}
