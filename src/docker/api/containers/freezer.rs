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
        match self {
            Self::V1(group) => fs::write(group.join("freezer.state"), "THAWED"),
            Self::V2(group) => fs::write(group.join("cgroup.freeze"), "0"),
        }
    }

    /// Stops all processes, and waits until they have stopped. Does nothing if they are frozen already.
    pub(in crate::api) async fn freeze(&self) -> io::Result<()> {
        let deadline = Instant::now() + FREEZE_TIMEOUT;
        while !self.is_frozen()? {
            if Instant::now() >= deadline {
                return Err(io::ErrorKind::TimedOut.into());
            }
            match self {
                Self::V1(group) => fs::write(group.join("freezer.state"), "FROZEN")?,
                Self::V2(group) => fs::write(group.join("cgroup.freeze"), "1")?,
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn is_frozen(&self) -> io::Result<bool> {
        let (file, frozen) = match self {
            Self::V1(group) => (group.join("freezer.state"), "FROZEN"),
            Self::V2(group) => (group.join("cgroup.events"), "frozen 1"),
        };
        Ok(fs::read_to_string(file)?.lines().any(|line| line == frozen))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
