//! External clients that continuously request a page while a test changes or breaks things.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::{Lab, SHORT_TIMEOUT, wait_for};

/// Between two rounds, each with one request per host.
const ROUND_INTERVAL: Duration = Duration::from_millis(80);

/// TCP retransmits after 1, 3 and 7 s, so a lost packet is not a failure.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Background clients, which stop when dropped.
pub(crate) struct LoadGenerator {
    stats: Arc<Mutex<RequestStats>>,
    stop: Sender<()>,
    thread: JoinHandle<()>,
}

/// The results so far.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestStats {
    pub(crate) served: usize,
    /// One line for each failed request.
    pub(crate) failures: Vec<String>,
}

impl LoadGenerator {
    /// Requests `http://HOST:PORT/` from these hosts in turn. Returns after the first response.
    pub(crate) fn start(lab: &Lab, hosts: &[&str], port: u16) -> Self {
        let address = |host: &&str| SocketAddr::new(lab.address(host).parse().expect("IP"), port);
        Self::start_at(lab, hosts.iter().map(address).collect())
    }

    /// Like [`Self::start`], for any addresses.
    pub(crate) fn start_at(lab: &Lab, addresses: Vec<SocketAddr>) -> Self {
        let outside = File::open(lab.network_namespace("outside", "1")).expect("the lab runs");
        let stats = Arc::<Mutex<RequestStats>>::default();
        let (results, (stop, stopped)) = (Arc::clone(&stats), mpsc::channel());
        let thread = thread::spawn(move || {
            let entered =
                move_into_link_name_space(outside.as_fd(), Some(LinkNameSpaceType::Network));
            entered.expect("root can enter it");
            while stopped.recv_timeout(ROUND_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                for address in &addresses {
                    let result = get(*address);
                    results.lock().expect("nobody panics with it").record(*address, result);
                }
            }
        });
        let visitors = Self { stats, stop, thread };
        visitors.await_served(1);
        visitors
    }

    pub(crate) fn stats(&self) -> RequestStats {
        self.stats.lock().expect("nobody panics with it").clone()
    }

    /// Waits until `count` requests have succeeded in total.
    #[track_caller]
    pub(crate) fn await_served(&self, count: usize) {
        wait_for(&format!("{count} pages are served"), SHORT_TIMEOUT, || {
            self.stats().served >= count
        });
    }

    /// Stops them after the current round.
    pub(crate) fn finish(self) -> RequestStats {
        let Self { stats, stop, thread } = self;
        drop(stop);
        thread.join().expect("the visitors do not panic");
        stats.lock().expect("nobody panics with it").clone()
    }
}

impl RequestStats {
    pub(crate) fn failed(&self) -> usize {
        self.failures.len()
    }

    /// Returns true if the only failures are at most `n_max` connection resets.
    pub(crate) fn has_only_resets(&self, n_max: usize) -> bool {
        self.failed() <= n_max && self.failures.iter().all(|line| line.contains("reset by peer"))
    }

    fn record(&mut self, address: SocketAddr, result: std::io::Result<()>) {
        match result {
            Ok(()) => self.served += 1,
            Err(error) => {
                self.failures.push(format!("{} {address}: {error}", jiff::Timestamp::now()));
            }
        }
    }
}

fn get(address: SocketAddr) -> std::io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&address, REQUEST_TIMEOUT)?;
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    let request = format!("GET / HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    match response.split(' ').nth(1) {
        Some("200") => Ok(()),
        _ => Err(std::io::Error::other(format!("unexpected response {response:.80?}"))),
    }
}
