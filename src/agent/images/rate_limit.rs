//! Limits the rate of image transfers. All transfers in one direction share the limit.

use std::io;
use std::num::NonZeroU64;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

/// Unused time that a transfer may make up for. Timers fire late, which would otherwise lower the rate.
const BURST_WINDOW: Duration = Duration::from_millis(20);
/// Maximum number of bytes per write, to avoid bursts on slow links.
const WRITE_MAX: usize = 16 * 1024;

/// A limit in bytes per second, or none. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct RateLimit(Option<(NonZeroU64, Arc<Mutex<Instant>>)>);

impl RateLimit {
    pub(crate) fn new(rate: Option<NonZeroU64>) -> Self {
        Self(rate.map(|rate| (rate, Arc::new(Mutex::new(Instant::now())))))
    }

    pub(crate) fn apply<T>(&self, stream: T) -> Throttled<T> {
        Throttled { stream, limit: self.clone(), delay: None }
    }

    /// Accounts for transferred bytes. Returns how long to wait before the next transfer.
    fn consume(&self, bytes: usize) -> Option<Pin<Box<Sleep>>> {
        let (rate, next) = self.0.as_ref()?;
        let mut next = next.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let time = Duration::from_secs_f64(bytes as f64 / rate.get() as f64);
        *next = (*next).max(now.checked_sub(BURST_WINDOW).unwrap_or(now)) + time;
        (*next > now).then(|| Box::pin(sleep_until(*next)))
    }
}

/// A stream with a [`RateLimit`].
pub(crate) struct Throttled<T> {
    stream: T,
    limit: RateLimit,
    delay: Option<Pin<Box<Sleep>>>,
}

impl<T> Throttled<T> {
    fn poll_delay(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.delay.as_mut().map_or(Poll::Ready(()), |pause| pause.as_mut().poll(cx))
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Throttled<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_delay(cx));
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        self.delay = self.limit.consume(buffer.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Throttled<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_delay(cx));
        let length = if self.limit.0.is_some() { bytes.len().min(WRITE_MAX) } else { bytes.len() };
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, &bytes[..length]))?;
        self.delay = self.limit.consume(written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, copy, repeat, sink};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn transfers_share_the_limit() {
        for (rate, seconds) in [(100_000, 20), (0, 0)] {
            let (limit, start) = (RateLimit::new(NonZeroU64::new(rate)), Instant::now());
            let source = || repeat(1).take(1_000_000);
            let reading = async { copy(&mut limit.apply(source()), &mut sink()).await };
            let writing = async { copy(&mut source(), &mut limit.apply(sink())).await };
            assert_eq!(tokio::try_join!(reading, writing).unwrap(), (1_000_000, 1_000_000));
            assert_eq!(start.elapsed().as_secs_f64().round() as u64, seconds, "in virtual time");
        }
    }
}
