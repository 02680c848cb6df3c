//! Limits the number of concurrent interactive sessions.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use muster_api::ApiError;

/// Maximum number of sessions with programs on this host.
const LOCAL_MAX: usize = 64;
/// Maximum number of sessions from here with programs on other hosts. Lower than the stream limit between hosts, so
/// that images and logs are not blocked.
const REMOTE_MAX: usize = 16;

#[derive(Debug)]
pub(crate) struct ExecLimiter {
    local: Arc<Semaphore>,
    remote: Arc<Semaphore>,
}

impl Default for ExecLimiter {
    fn default() -> Self {
        Self {
            local: Arc::new(Semaphore::new(LOCAL_MAX)),
            remote: Arc::new(Semaphore::new(REMOTE_MAX)),
        }
    }
}

impl ExecLimiter {
    /// Returns the number of sessions with programs on this host, and from here with those on other hosts.
    pub(crate) fn in_use(&self) -> [usize; 2] {
        [LOCAL_MAX - self.local.available_permits(), REMOTE_MAX - self.remote.available_permits()]
    }

    /// Reserves a session with a program on this host.
    pub(super) fn acquire_local(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let message =
            || format!("this host has reached the limit of {LOCAL_MAX} interactive sessions");
        let permit = Arc::clone(&self.local).try_acquire_owned();
        permit.map_err(|_| ApiError::user(message()).hint("end another session, then try again"))
    }

    /// Reserves a session with a program on another host.
    pub(super) fn acquire_remote(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let message = || {
            format!(
                "this host has reached the limit of {REMOTE_MAX} interactive sessions with other \
                 hosts"
            )
        };
        let permit = Arc::clone(&self.remote).try_acquire_owned();
        permit.map_err(|_| {
            ApiError::user(message()).hint("run the command on the host where the program runs")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_sessions_are_limited() {
        let limiter = ExecLimiter::default();
        let local: Vec<_> = (0..LOCAL_MAX).map(|_| limiter.acquire_local().unwrap()).collect();
        let away: Vec<_> = (0..REMOTE_MAX).map(|_| limiter.acquire_remote().unwrap()).collect();
        assert!(limiter.acquire_local().unwrap_err().hint.is_some());
        assert!(limiter.acquire_remote().unwrap_err().hint.is_some());
        drop((local, away));
        assert!(limiter.acquire_local().is_ok() && limiter.acquire_remote().is_ok());
    }
}
