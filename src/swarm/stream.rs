//! Streams between hosts, as the agent uses them.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;

use super::codes::ABORTED;

/// Held by both halves of a stream, so that its connection is not closed as a duplicate.
#[derive(Debug)]
pub(super) struct BusyGuard {
    streams: Arc<AtomicUsize>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl BusyGuard {
    /// Increments `streams` until dropped.
    pub(super) fn new(
        streams: &Arc<AtomicUsize>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Arc<Self> {
        streams.fetch_add(1, Ordering::Relaxed);
        Arc::new(Self { streams: Arc::clone(streams), _permit: permit })
    }
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.streams.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The sending half. Only `shutdown` ends it properly. If it is dropped earlier, the peer reads an error instead of the
/// end of the stream.
#[derive(Debug)]
pub struct SendStream {
    stream: quinn::SendStream,
    ended: bool,
    _busy: Arc<BusyGuard>,
}

/// The receiving half. Dropping it tells the peer to stop sending.
#[derive(Debug)]
pub struct RecvStream {
    stream: quinn::RecvStream,
    _busy: Arc<BusyGuard>,
}

impl SendStream {
    /// Returns the half of the side that opened the stream. Until it writes something after the header, dropping it
    /// ends the stream properly: nothing is missing, and a reset could overtake the header.
    pub(super) fn opened(stream: quinn::SendStream, busy: Arc<BusyGuard>) -> Self {
        Self { stream, ended: true, _busy: busy }
    }

    /// Returns the half of the side that accepted the stream. It has to send a response, so dropping it resets the
    /// stream.
    pub(super) fn accepted(stream: quinn::SendStream, busy: Arc<BusyGuard>) -> Self {
        Self { stream, ended: false, _busy: busy }
    }

    /// Completes when the peer stops reading or is gone.
    pub async fn closed(&self) {
        // In either case, nobody is reading any more.
        let _ = self.stream.stopped().await;
    }
}

/// A bidirectional stream that carries HTTP between an operator and a member.
#[derive(Debug)]
pub struct CallStream {
    send: quinn::SendStream,
    receive: quinn::RecvStream,
    ended: bool,
    _held: Arc<dyn KeepAlive>,
}

/// Objects that a stream keeps alive.
pub(super) trait KeepAlive: std::fmt::Debug + Send + Sync {}

impl<T: std::fmt::Debug + Send + Sync> KeepAlive for T {}

impl CallStream {
    /// Creates both halves, which keep `held` alive.
    pub(super) fn new(
        send: quinn::SendStream,
        receive: quinn::RecvStream,
        held: Arc<dyn KeepAlive>,
    ) -> Self {
        Self { send, receive, ended: false, _held: held }
    }
}

impl Drop for CallStream {
    fn drop(&mut self) {
        if !self.ended {
            // It may have been stopped already. (Unless reset, quinn ends the stream properly on drop.)
            let _ = self.send.reset(ABORTED);
        }
    }
}

impl AsyncWrite for CallStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        AsyncWrite::poll_write(Pin::new(&mut self.send), context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        AsyncWrite::poll_flush(Pin::new(&mut self.send), context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.ended = true;
        AsyncWrite::poll_shutdown(Pin::new(&mut self.send), context)
    }
}

impl AsyncRead for CallStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        AsyncRead::poll_read(Pin::new(&mut self.receive), context, buffer)
    }
}

impl RecvStream {
    pub(super) fn new(stream: quinn::RecvStream, busy: Arc<BusyGuard>) -> Self {
        Self { stream, _busy: busy }
    }
}

impl Drop for SendStream {
    fn drop(&mut self) {
        if !self.ended {
            // It may have been stopped already. (Unless reset, quinn ends the stream properly on drop.)
            let _ = self.stream.reset(ABORTED);
        }
    }
}

impl AsyncWrite for SendStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.ended = false;
        AsyncWrite::poll_write(Pin::new(&mut self.stream), context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        AsyncWrite::poll_flush(Pin::new(&mut self.stream), context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.ended = true;
        AsyncWrite::poll_shutdown(Pin::new(&mut self.stream), context)
    }
}

impl AsyncRead for RecvStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        AsyncRead::poll_read(Pin::new(&mut self.stream), context, buffer)
    }
}
