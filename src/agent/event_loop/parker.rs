//! Runs one future on a thread of its own, with one timer. A wake-up is then a single futex call. On tokio's scheduler,
//! it also wakes a second worker, and the timer wheel adds wake-ups of its own.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Instant;

#[derive(Default)]
pub(super) struct Parker {
    /// Set by a pending [`Self::sleep_until`] during each poll.
    deadline: Cell<Option<Instant>>,
}

struct Unparker(Thread);

impl Wake for Unparker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl Parker {
    pub(super) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let waker = Waker::from(Arc::new(Unparker(thread::current())));
        let mut future = pin!(future);
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
            match self.deadline.take() {
                Some(at) => thread::park_timeout(at.saturating_duration_since(Instant::now())),
                None => thread::park(),
            }
        }
    }

    /// Only works within [`Self::block_on`], for one deadline at a time. Cancel-safe.
    pub(super) async fn sleep_until(&self, deadline: Instant) {
        poll_fn(|_| {
            if Instant::now() >= deadline {
                return Poll::Ready(());
            }
            self.deadline.set(Some(deadline));
            Poll::Pending
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn spurious_wake_up_does_not_end_a_sleep() {
        let (parker, deadline) = (Parker::default(), Instant::now() + Duration::from_millis(5));
        thread::current().unpark();
        parker.block_on(parker.sleep_until(deadline));
        assert!(Instant::now() >= deadline);
    }

    #[test]
    fn another_thread_interrupts_a_sleep() {
        let parker = Parker::default();
        let received = parker.block_on(async {
            let (sender, receiver) = tokio::sync::oneshot::channel();
            let send_and_sleep = async {
                thread::spawn(|| sender.send(7));
                parker.sleep_until(Instant::now() + Duration::from_secs(86_400)).await;
            };
            tokio::select! {
                biased;
                value = receiver => value.ok(),
                () = send_and_sleep => None,
            }
        });
        assert_eq!(received, Some(7));
    }
}
