//! The kernel's freezer of a container. Docker pauses containers with it; this module only repairs a pause that has
//! blocked Docker.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use tokio::time::{Instant, sleep};

use super::cgroup;

/// Maximum time until all processes have stopped. Only those that wait for a disk take a moment.
const FREEZE_TIMEOUT: Duration = Duration::from_secs(10);
/// Polling interval for that.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Timeout of the first freeze attempt. It doubles on each retry, because a thaw lets processes start new slow writes.
const INITIAL_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(250);

/// The cgroup of a container, in the hierarchy with the freezer.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::api) enum Freezer {
    V1(PathBuf),
    V2(PathBuf),
}

impl Freezer {
    /// Finds the freezer of a container by its full id. Returns `None` if none of its processes is visible.
    /// Tries `pid` first, and scans all processes only if it is unknown or from another PID namespace.
    pub(in crate::api) fn find(container: &str, pid: Option<i64>) -> Option<Self> {
        let all = fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path());
        let processes = pid.map(|pid| PathBuf::from(format!("/proc/{pid}"))).into_iter().chain(all);
        let mut groups = processes.filter_map(|one| fs::read_to_string(one.join("cgroup")).ok());
        groups.find_map(|groups| Self::parse(&groups, container))
    }

    /// Reads `/proc/PID/cgroup`. The process may be in a group below that of the container.
    fn parse(groups: &str, container: &str) -> Option<Self> {
        let group = Path::new(cgroup::ROOT).join(cgroup::find(groups, "freezer", container)?);
        Some(if cgroup::is_v1(groups, "freezer") { Self::V1(group) } else { Self::V2(group) })
    }

    /// Lets all processes continue.
    pub(in crate::api) fn thaw(&self) -> io::Result<()> {
        self.request(false)
    }

    /// Freezes all processes and waits for them to stop. Does nothing if they are already frozen. On timeout, leaves
    /// them thawed.
    pub(in crate::api) async fn freeze(&self) -> io::Result<()> {
        freeze_with_retries(|frozen| self.request(frozen), || self.is_frozen()).await
    }

    fn request(&self, frozen: bool) -> io::Result<()> {
        match self {
            Self::V1(group) => {
                fs::write(group.join("freezer.state"), if frozen { "FROZEN" } else { "THAWED" })
            }
            Self::V2(group) => {
                fs::write(group.join("cgroup.freeze"), if frozen { "1" } else { "0" })
            }
        }
    }

    fn is_frozen(&self) -> io::Result<bool> {
        let (file, frozen) = match self {
            Self::V1(group) => (group.join("freezer.state"), "FROZEN"),
            Self::V2(group) => (group.join("cgroup.events"), "frozen 1"),
        };
        Ok(fs::read_to_string(file)?.lines().any(|line| line == frozen))
    }
}

/// On cgroup v1, a task that is blocked on a frozen task never freezes, as in a multithreaded `execve`. Thawing the
/// group unblocks it.
async fn freeze_with_retries(
    request: impl Fn(bool) -> io::Result<()>,
    is_frozen: impl Fn() -> io::Result<bool>,
) -> io::Result<()> {
    let deadline = Instant::now() + FREEZE_TIMEOUT;
    let mut attempt = INITIAL_ATTEMPT_TIMEOUT;
    let mut thaw_at = Instant::now() + attempt;
    while !is_frozen()? {
        let now = Instant::now();
        request(now < thaw_at)?;
        if now >= deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        if now >= thaw_at {
            attempt *= 2;
            thaw_at = deadline.min(now + attempt);
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Simulates a group that only freezes after `n_thaws` thaws and an uninterrupted attempt of `duration`. Returns the
    /// result, and whether the last request was to freeze.
    async fn freeze_group(n_thaws: u32, duration: Duration) -> (io::Result<()>, bool) {
        let (thaws_left, since) = (Cell::new(n_thaws), Cell::new(None::<Instant>));
        let request = |frozen: bool| {
            thaws_left.update(|n| n.saturating_sub(u32::from(!frozen)));
            since.update(|since| frozen.then(|| since.unwrap_or_else(Instant::now)));
            Ok(())
        };
        let is_frozen =
            || Ok(thaws_left.get() == 0 && since.get().is_some_and(|at| at.elapsed() >= duration));
        (freeze_with_retries(request, is_frozen).await, since.get().is_some())
    }

    #[tokio::test(start_paused = true)]
    async fn stuck_and_slow_groups_are_frozen() {
        for (n_thaws, duration) in [(2, Duration::ZERO), (0, Duration::from_secs(3))] {
            let (result, is_frozen) = freeze_group(n_thaws, duration).await;
            assert!(result.is_ok() && is_frozen, "{n_thaws} thaws, {duration:?}: {result:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn group_that_never_freezes_is_left_running() {
        let (result, is_frozen) = freeze_group(u32::MAX, Duration::ZERO).await;
        assert_eq!((result.unwrap_err().kind(), is_frozen), (io::ErrorKind::TimedOut, false));
    }

    #[test]
    fn freezer_is_found_in_cgroup_v1_and_v2() {
        let parse = |groups| Freezer::parse(groups, "c0ffee");
        assert_eq!(
            parse("7:cpu,cpuacct:/docker/c0ffee\n6:freezer:/docker/c0ffee\n0::/docker/c0ffee\n"),
            Some(Freezer::V1("/sys/fs/cgroup/freezer/docker/c0ffee".into()))
        );
        assert_eq!(
            parse("0::/system.slice/docker-c0ffee.scope/init.scope\n"),
            Some(Freezer::V2("/sys/fs/cgroup/system.slice/docker-c0ffee.scope".into()))
        );
        assert_eq!(parse("6:freezer:/\n0::/system.slice/docker.service\n"), None);
    }

    #[test]
    fn exiting_process_on_hybrid_cgroups_has_no_freezer() {
        assert_eq!(Freezer::parse("6:freezer:/\n0::/docker/c0ffee\n", "c0ffee"), None);
    }
}
