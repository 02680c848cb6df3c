//! Reports the agent's state to the service manager with the protocol of sd_notify(3): one datagram per message to the
//! socket in `NOTIFY_SOCKET`. While the core does not respond, no watchdog messages are sent, so the service manager
//! restarts the agent. Containers keep running.

use std::ffi::OsString;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;
use std::{env, io};

/// Number of messages within the watchdog timeout.
const PINGS_PER_TIMEOUT: u32 = 3;

/// States to report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Notification {
    /// Startup is complete.
    Ready,
    /// The agent is working.
    Alive,
    /// The agent is stopping as requested.
    Stopping,
    /// It needs this much more time to stop.
    Extend(Duration),
}

impl Notification {
    fn message(self) -> String {
        match self {
            Self::Ready => "READY=1".to_owned(),
            Self::Alive => "WATCHDOG=1".to_owned(),
            Self::Stopping => "STOPPING=1".to_owned(),
            Self::Extend(time) => format!("EXTEND_TIMEOUT_USEC={}", time.as_micros()),
        }
    }
}

/// Returns the service manager's socket, if a service manager started this process.
pub(crate) fn notify_socket() -> Option<OsString> {
    env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty())
}

/// Connection to the service manager.
#[derive(Debug)]
pub(crate) struct ServiceManager {
    socket: UnixDatagram,
    address: SocketAddr,
    /// Watchdog timeout of the service manager; `None` if it is disabled.
    watchdog_timeout: Option<Duration>,
}

impl ServiceManager {
    /// Returns the service manager that started this process, if it expects messages.
    ///
    /// # Errors
    ///
    /// If the environment variables are invalid. Without messages, the service manager would kill the agent.
    pub(crate) fn from_environment() -> io::Result<Option<Self>> {
        let Some(name) = notify_socket() else { return Ok(None) };
        let variable = |name| env::var(name).ok()?.parse::<u64>().ok();
        // The variables may have been inherited from a parent process.
        let is_ours =
            variable("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
        let micros = variable("WATCHDOG_USEC").filter(|micros| *micros > 0 && is_ours);
        Self::new(&name.into_vec(), micros.map(Duration::from_micros)).map(Some)
    }

    fn new(name: &[u8], watchdog_timeout: Option<Duration>) -> io::Result<Self> {
        let address = match name.strip_prefix(b"@") {
            Some(name) => SocketAddr::from_abstract_name(name)?,
            None => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(name))?,
        };
        let socket = UnixDatagram::unbound()?;
        // A blocked service manager must not stop the agent.
        socket.set_nonblocking(true)?;
        Ok(Self { socket, address, watchdog_timeout })
    }

    /// Sends a message. Failures are logged; the service manager handles missing messages.
    pub(crate) fn notify(&self, news: Notification) {
        if let Err(error) = self.socket.send_to_addr(news.message().as_bytes(), &self.address) {
            tracing::warn!(%error, ?news, "cannot notify the service manager");
        }
    }

    /// Sends watchdog messages as long as `health_check` completes in time. Never returns.
    pub(crate) async fn watch<F: Future<Output = ()>>(&self, health_check: impl Fn() -> F) {
        let Some(limit) = self.watchdog_timeout else { return std::future::pending().await };
        let interval = limit / PINGS_PER_TIMEOUT;
        loop {
            match tokio::time::timeout(interval, health_check()).await {
                Ok(()) => self.notify(Notification::Alive),
                Err(_) => {
                    tracing::error!("the core is not responding; skipping a watchdog message")
                }
            }
            tokio::time::sleep(interval).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::super::core_handle::CoreHandle;
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(9);

    fn manager(folder: &std::path::Path) -> (UnixDatagram, ServiceManager) {
        let path = folder.join("notify");
        let listener = UnixDatagram::bind(&path).unwrap();
        listener.set_nonblocking(true).unwrap();
        (listener, ServiceManager::new(path.as_os_str().as_bytes(), Some(TIMEOUT)).unwrap())
    }

    fn received(listener: &UnixDatagram) -> Vec<String> {
        let mut received = Vec::new();
        let mut buffer = [0; 64];
        while let Ok(length) = listener.recv(&mut buffer) {
            received.push(String::from_utf8_lossy(&buffer[..length]).into_owned());
        }
        received
    }

    #[test]
    fn manager_is_notified_of_start_and_stop() {
        let folder = tempfile::tempdir().unwrap();
        let (listener, manager) = manager(folder.path());
        manager.notify(Notification::Ready);
        manager.notify(Notification::Stopping);
        assert_eq!(received(&listener), ["READY=1", "STOPPING=1"]);
        // The test no longer listens, which must not stop the agent.
        drop(listener);
        manager.notify(Notification::Alive);
    }

    #[tokio::test(start_paused = true)]
    async fn manager_without_watchdog_is_not_pinged() {
        let folder = tempfile::tempdir().unwrap();
        let (listener, mut manager) = manager(folder.path());
        manager.watchdog_timeout = None;
        let watch = manager.watch(|| std::future::ready(()));
        assert!(tokio::time::timeout(TIMEOUT * 10, watch).await.is_err());
        assert_eq!(received(&listener), [""; 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn row_52_stalled_core_stops_watchdog_pings() {
        let folder = tempfile::tempdir().unwrap();
        let (listener, manager) = manager(folder.path());
        let stalled = Arc::new(AtomicBool::new(false));
        // A core that accepts requests but never reads them.
        let core = CoreHandle::stalled();
        let health_check = || async {
            if stalled.load(Ordering::Relaxed) {
                let _ = core.query(|_| ()).await;
            }
        };
        let watch = manager.watch(health_check);
        let check = async {
            tokio::time::sleep(TIMEOUT).await;
            assert!(received(&listener).len() >= 2, "in time while it is well");
            stalled.store(true, Ordering::Relaxed);
            tokio::time::sleep(TIMEOUT).await;
            // One message may have been on its way.
            assert!(received(&listener).len() <= 1, "silent once it is stuck");
            tokio::time::sleep(TIMEOUT).await;
            assert_eq!(received(&listener), [""; 0]);
            stalled.store(false, Ordering::Relaxed);
            tokio::time::sleep(TIMEOUT).await;
            assert!(!received(&listener).is_empty(), "well again");
        };
        tokio::select! {
            () = watch => {}
            () = check => {}
        }
    }
}
