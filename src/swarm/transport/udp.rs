//! Like quinn's UDP socket, but only subscribes to writability while the send buffer is full. Otherwise, Linux wakes
//! the packet thread after every send.

use std::io::{self, ErrorKind, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use quinn::udp::{RecvMeta, Transmit, UdpSocketState};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

#[derive(Debug)]
pub(super) struct Socket {
    io: AsyncFd<UdpSocket>,
    state: UdpSocketState,
    /// Whether a send has failed with `WouldBlock` since the socket was last writable.
    is_full: AtomicBool,
}

#[expect(deprecated, reason = "the replacement is unsafe, and the socket owns its descriptor")]
fn register(socket: UdpSocket, interest: Interest) -> io::Result<AsyncFd<UdpSocket>> {
    AsyncFd::with_interest(socket, interest)
}

impl Socket {
    pub(super) fn new(socket: UdpSocket) -> io::Result<Self> {
        let state = UdpSocketState::new((&socket).into())?;
        Ok(Self {
            io: register(socket, Interest::READABLE)?,
            state,
            is_full: AtomicBool::new(false),
        })
    }
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Poller { socket: self, subscription: None })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let sent = self.state.send(self.io.get_ref().into(), transmit);
        if sent.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            self.is_full.store(true, Ordering::Relaxed);
        }
        sent
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        loop {
            let mut guard = ready!(self.io.poll_read_ready(cx))?;
            // Ignore receive errors, as quinn does: each affects only one packet.
            if let Ok(Ok(n)) =
                guard.try_io(|io| self.state.recv(io.get_ref().into(), buffers, metas))
            {
                // A partial batch has emptied the queue.
                if n < buffers.len().min(quinn::udp::BATCH_SIZE) {
                    guard.clear_ready();
                }
                return Poll::Ready(Ok(n));
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.io.get_ref().local_addr()
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.state.gro_segments()
    }
}

#[derive(Debug)]
struct Poller {
    socket: Arc<Socket>,
    /// A duplicate of the socket, registered for writing.
    subscription: Option<AsyncFd<UdpSocket>>,
}

impl UdpPoller for Poller {
    fn poll_writable(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, subscription } = self.get_mut();
        if subscription.is_none() && socket.is_full.load(Ordering::Relaxed) {
            // Without a free descriptor, the caller retries at once. An error would close its connection.
            let duplicate = socket.io.get_ref().try_clone();
            *subscription = duplicate.and_then(|io| register(io, Interest::WRITABLE)).ok();
        }
        if let Some(io) = subscription {
            ready!(io.poll_write_ready(cx))?.retain_ready();
            socket.is_full.store(false, Ordering::Relaxed);
            *subscription = None;
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::FutureExt;

    use super::*;

    fn bind() -> Arc<Socket> {
        Arc::new(Socket::new(UdpSocket::bind("127.0.0.1:0").unwrap()).unwrap())
    }

    #[tokio::test]
    async fn full_and_partial_batches_drain_the_socket() {
        let (socket, sender) = (bind(), UdpSocket::bind("127.0.0.1:0").unwrap());
        let (mut storage, mut metas) = ([[0; 8]; 2], [RecvMeta::default(); 2]);
        let mut buffers = storage.each_mut().map(|buffer| IoSliceMut::new(buffer));
        for n_sent in 1..=5 {
            for _ in 0..n_sent {
                sender.send_to(b"x", socket.local_addr().unwrap()).unwrap();
            }
            let mut n_received = 0;
            while n_received < n_sent {
                n_received +=
                    poll_fn(|cx| socket.poll_recv(cx, &mut buffers, &mut metas)).await.unwrap();
            }
            assert_eq!(n_received, n_sent);
        }
    }

    #[tokio::test]
    async fn poller_only_waits_after_would_block() {
        let socket = bind();
        let mut poller = Arc::clone(&socket).create_io_poller();
        let mut writable = async || poll_fn(|cx| poller.as_mut().poll_writable(cx)).await.unwrap();
        for _ in 0..2 {
            assert!(writable().now_or_never().is_some());
            socket.is_full.store(true, Ordering::Relaxed);
            assert!(writable().now_or_never().is_none());
            writable().await;
        }
    }
}
