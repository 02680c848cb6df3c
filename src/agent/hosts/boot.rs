//! Reads this machine's boot state and triggers reboots via systemd.

use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;
use std::{fs, io};

use tokio::process::Command;

use crate::event_loop::watchdog::notify_socket;
use muster_model::BootState;

/// Timeout of `systemctl`, well below the time that systemd gives the agent to stop.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Marker files for a pending reboot (Debian and Ubuntu; SUSE).
const REBOOT_MARKERS: [&str; 2] = ["/run/reboot-required", "/run/reboot-needed"];

/// Returns the boot state at the start of an agent.
pub(crate) fn current() -> BootState {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok();
    // An agent that was started by hand would not come back after a reboot.
    let id = id.filter(|_| notify_socket().is_some()).map(|id| id.trim().to_owned());
    BootState { id, reboot_required: is_reboot_required(), shutting_down: false }
}

pub(crate) fn is_reboot_required() -> bool {
    REBOOT_MARKERS.iter().any(|marker| Path::new(marker).exists())
}

/// Returns true if systemd is stopping the whole machine, not just the agent.
pub(crate) async fn is_shutting_down() -> bool {
    systemctl("is-system-running").await.is_ok_and(|output| output.stdout == b"stopping\n")
}

/// Returns true if systemd is stopping the agent's unit, as opposed to restarting it.
pub(crate) async fn has_stop_job() -> bool {
    let Ok(jobs) = systemctl("list-jobs").await else { return false };
    // The columns are id, unit, type and state.
    let is_stop = |job: &str| job.split_whitespace().skip(1).take(2).eq(["muster.service", "stop"]);
    String::from_utf8_lossy(&jobs.stdout).lines().any(is_stop)
}

/// Starts a reboot.
///
/// # Errors
///
/// If systemd refuses or does not respond.
pub(crate) async fn reboot() -> io::Result<()> {
    let output = systemctl("reboot").await?;
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim())),
    }
}

async fn systemctl(verb: &str) -> io::Result<Output> {
    let mut command = Command::new("systemctl");
    // It would report its exit status to the agent's socket.
    command.arg(verb).env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).kill_on_drop(true);
    tokio::time::timeout(TIMEOUT, command.output()).await?
}
