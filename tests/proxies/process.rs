//! Finds, starts and stops the programs of the test.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

/// Ends a test that hangs.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A process that is killed when this is dropped.
pub(crate) struct Process(Child);

impl Process {
    pub(crate) fn start(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }

    /// Waits for a condition while the process runs.
    pub(crate) fn wait_until(&mut self, what: &str, is_true: impl Fn() -> bool) {
        let start = Instant::now();
        while !is_true() {
            assert_eq!(self.0.try_wait().unwrap(), None, "the process ended before {what}");
            assert!(start.elapsed() < TIMEOUT, "timed out before {what}");
            std::thread::park_timeout(POLL_INTERVAL);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Listens on a free port of the loopback interface.
pub(crate) fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Returns addresses for another process to listen on. No other test uses the IP address `127.0.N.1`.
pub(crate) fn free_addresses<const N: usize>(network: u8) -> [SocketAddr; N] {
    let listeners =
        [(); N].map(|()| TcpListener::bind((Ipv4Addr::new(127, 0, network, 1), 0)).unwrap());
    listeners.map(|listener| listener.local_addr().unwrap())
}

/// Prints a line that the test runner does not capture.
pub(crate) fn print_uncaptured(line: &str) {
    _ = writeln!(std::io::stderr(), "{line}");
}
