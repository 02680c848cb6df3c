//! Passes data in both directions, for WebSockets and connections whose TLS a container terminates.
//!
//! An idle tunnel needs no buffers: all tunnels of a worker read into the same one, and only what the other side does
//! not take at once is kept.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Size of the common buffer.
const BUFFER_SIZE: usize = 64 << 10;

thread_local! {
    static SHARED_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; BUFFER_SIZE]);
}

/// One direction of a tunnel.
#[derive(Debug, Default)]
struct Direction {
    /// Data that was read but not written yet.
    pending: Vec<u8>,
    written: usize,
    needs_flush: bool,
    has_ended: bool,
    is_closed: bool,
}

/// Copies data in both directions until both sides have ended.
///
/// # Errors
///
/// If a connection breaks.
pub(crate) async fn copy_bidirectional<A, B>(mut a: A, mut b: B) -> io::Result<()>
where
    A: AsyncRead + AsyncWrite + Unpin,
    B: AsyncRead + AsyncWrite + Unpin,
{
    let (mut there, mut back) = (Direction::default(), Direction::default());
    poll_fn(|context| {
        let sent = there.poll_copy(context, &mut a, &mut b)?;
        let received = back.poll_copy(context, &mut b, &mut a)?;
        match (sent, received) {
            (Poll::Ready(()), Poll::Ready(())) => Poll::Ready(Ok(())),
            _ => Poll::Pending,
        }
    })
    .await
}

impl Direction {
    fn poll_copy<R, W>(
        &mut self,
        context: &mut Context<'_>,
        from: &mut R,
        to: &mut W,
    ) -> Poll<io::Result<()>>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        loop {
            while self.written < self.pending.len() {
                let n =
                    ready!(Pin::new(&mut *to).poll_write(context, &self.pending[self.written..]))?;
                if n == 0 {
                    return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
                }
                self.written += n;
            }
            if !self.pending.is_empty() {
                (self.pending, self.written) = (Vec::new(), 0);
            }
            if self.has_ended {
                if !self.is_closed {
                    ready!(Pin::new(&mut *to).poll_shutdown(context))?;
                    self.is_closed = true;
                }
                return Poll::Ready(Ok(()));
            }
            let read = SHARED_BUFFER.with_borrow_mut(|common| {
                let mut buffer = ReadBuf::new(common);
                ready!(Pin::new(&mut *from).poll_read(context, &mut buffer))?;
                let data = buffer.filled();
                if data.is_empty() {
                    self.has_ended = true;
                    return Poll::Ready(io::Result::Ok(()));
                }
                self.needs_flush = true;
                let written = match Pin::new(&mut *to).poll_write(context, data)? {
                    Poll::Ready(written) => written,
                    Poll::Pending => 0,
                };
                self.pending = data[written..].to_vec();
                Poll::Ready(Ok(()))
            });
            if read.is_pending() && self.needs_flush {
                ready!(Pin::new(&mut *to).poll_flush(context))?;
                self.needs_flush = false;
            }
            ready!(read)?;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn data_is_copied_both_ways_under_backpressure() {
        let (client, near) = duplex(100);
        let (far, server) = duplex(7);
        let sent: Vec<u8> = (0..200_000_u32).map(|n| n as u8).collect();
        let (mut reader, mut writer) = tokio::io::split(client);
        let copy = sent.clone();
        let write = async move {
            writer.write_all(&copy).await.unwrap();
            writer.shutdown().await.unwrap();
        };
        let read = async move {
            let mut all = Vec::new();
            reader.read_to_end(&mut all).await.unwrap();
            all
        };
        let (mut from, mut to) = tokio::io::split(server);
        let echo = async move {
            tokio::io::copy(&mut from, &mut to).await.unwrap();
            to.shutdown().await.unwrap();
        };
        let (joined, (), all, ()) = tokio::join!(copy_bidirectional(near, far), write, read, echo);
        joined.unwrap();
        assert_eq!(all, sent);
    }
}
