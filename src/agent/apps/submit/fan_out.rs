//! Queries several hosts in parallel. The caller defines the query and interprets the answers.

use std::future::Future;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

/// Queries all `hosts` in parallel and returns their answers in the same order, with `None` for hosts that exceed
/// `limit`.
pub(super) async fn query_all<H, T, F>(
    hosts: impl IntoIterator<Item = H>,
    limit: Duration,
    query_host: impl Fn(H) -> F,
) -> Vec<Option<T>>
where
    F: Future<Output = T>,
{
    let deadline = Instant::now() + limit;
    let answers = hosts.into_iter().map(|host| timeout_at(deadline, query_host(host)));
    join_all(answers).await.into_iter().map(Result::ok).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn hanging_hosts_share_one_timeout_and_do_not_block_others() {
        const TIMEOUT: Duration = Duration::from_secs(3);
        let start = Instant::now();
        // Response time of each host in seconds.
        let answers = query_all([9, 0, 60, 2, 9, 1], TIMEOUT, |seconds| async move {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            seconds
        });
        assert_eq!(answers.await, [None, Some(0), None, Some(2), None, Some(1)]);
        assert_eq!(start.elapsed(), TIMEOUT);
    }
}
