//! Retries a failed step of the main loop with backoff.

use std::time::Duration;

use tokio::time::Instant;

use super::RECONCILE_INTERVAL;
use crate::NetworkError;

/// Maximum backoff for a failed step.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// Retry state of a step.
#[derive(Debug, Default)]
pub(super) struct Step {
    failed: Option<Failed>,
}

#[derive(Debug)]
struct Failed {
    message: String,
    backoff: Duration,
    retry_at: Instant,
}

impl Step {
    /// Runs `work`. While the step is backing off, returns the error of the last attempt instead.
    pub(super) async fn attempt<T>(
        &mut self,
        work: impl Future<Output = Result<T, NetworkError>>,
    ) -> Result<T, String> {
        if let Some(failed) = &self.failed
            && Instant::now() < failed.retry_at
        {
            return Err(failed.message.clone());
        }
        match work.await {
            Ok(done) => {
                self.failed = None;
                Ok(done)
            }
            Err(error) => {
                let backoff =
                    self.failed.as_ref().map_or(RECONCILE_INTERVAL, |failed| failed.backoff * 2);
                let backoff = backoff.min(BACKOFF_MAX);
                let message = error.describe();
                let retry_at = Instant::now() + backoff;
                self.failed = Some(Failed { message: message.clone(), backoff, retry_at });
                Err(message)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failed_step_is_retried_with_backoff() {
        let mut step = Step::default();
        let mut tries = Vec::new();
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(600) {
            let mut tried = false;
            let fail = async {
                tried = true;
                Err::<(), _>(NetworkError::NotRoot)
            };
            assert!(step.attempt(fail).await.is_err());
            if tried {
                tries.push(start.elapsed().as_secs());
            }
            tokio::time::sleep(RECONCILE_INTERVAL).await;
        }
        let pauses: Vec<u64> = tries.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert!(pauses.is_sorted(), "{pauses:?}");
        assert_eq!(pauses.first(), Some(&1));
        assert_eq!(pauses.last(), Some(&60));
        tokio::time::sleep(BACKOFF_MAX).await;
        assert_eq!(step.attempt(async { Ok(()) }).await, Ok(()));
        assert_eq!(step.attempt(async { Ok(()) }).await, Ok(()));
    }
}
