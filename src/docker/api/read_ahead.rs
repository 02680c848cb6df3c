//! Buffers the last output of a command. Two seconds after a process exits, Docker drops whatever its client has not
//! read, and still reports the exit code.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{MissedTickBehavior, interval};

use crate::{BoxStream, EngineError, ExecOutput};

const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Chunks that are buffered while the process runs.
const WINDOW_CHUNKS: usize = 2;
/// Bytes that are buffered after it has exited. Docker holds less than 2 MB, but child processes may keep writing.
const TAIL_BYTES_MAX: usize = 8 << 20;

type Output = BoxStream<Result<ExecOutput, EngineError>>;

/// Passes on backpressure while the process runs, and then reads the rest without waiting for the consumer.
pub(super) fn after_exit(
    mut output: Output,
    is_running: impl Fn() -> bool + Send + 'static,
) -> Output {
    let (sender, mut queue) = mpsc::unbounded_channel();
    let consumer = sender.clone();
    let forward = async move {
        let window = Arc::new(Semaphore::new(WINDOW_CHUNKS));
        let mut polls = interval(EXIT_POLL_INTERVAL);
        polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut has_exited, mut tail_bytes) = (false, 0);
        while let Some(item) = output.next().await {
            let mut permit = None;
            while permit.is_none() && (!has_exited || tail_bytes >= TAIL_BYTES_MAX) {
                tokio::select! {
                    free = Arc::clone(&window).acquire_owned() => permit = Some(free),
                    _ = polls.tick(), if !has_exited => has_exited = !is_running(),
                }
            }
            if let (None, Ok(ExecOutput::Output(chunk) | ExecOutput::Errors(chunk))) =
                (&permit, &item)
            {
                tail_bytes += chunk.len() + size_of_val(&item);
            }
            if sender.send((item, permit)).is_err() {
                return;
            }
        }
    };
    tokio::spawn(async move {
        tokio::select! {
            () = forward => {}
            () = consumer.closed() => {}
        }
    });
    Box::pin(stream::poll_fn(move |context| queue.poll_recv(context)).map(|(item, _permit)| item))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_tail_is_read_ahead_of_a_stalled_consumer() {
        static READ: AtomicUsize = AtomicUsize::new(0);
        static IS_RUNNING: AtomicBool = AtomicBool::new(true);
        let megabytes = stream::iter(0..20).map(|_| {
            READ.fetch_add(1, SeqCst);
            Ok(ExecOutput::Output(vec![0; 1 << 20].into()))
        });
        let output = after_exit(Box::pin(megabytes), || IS_RUNNING.load(SeqCst));
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(READ.load(SeqCst), WINDOW_CHUNKS + 1);
        IS_RUNNING.store(false, SeqCst);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(READ.load(SeqCst), WINDOW_CHUNKS + 1 + (TAIL_BYTES_MAX >> 20));
        assert_eq!(output.count().await, 20);
    }
}
