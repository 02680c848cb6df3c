//! Echo servers and clients in the network namespaces of a lab. The servers record what arrives, so a packet that
//! passes in one direction only is noticed too.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, UdpSocket};
use tokio::runtime::Runtime;
use tokio::time::{MissedTickBehavior, interval, timeout};

/// Time for one attempt. TCP repeats its first packet once in it.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Attempts for an address that must be reachable. Rules may take a moment on a busy machine.
const ATTEMPTS_MAX: usize = 20;

/// A connection to try, and the expected result.
pub(super) struct Probe {
    name: String,
    namespace: PathBuf,
    from: SocketAddr,
    to: SocketAddr,
    is_tcp: bool,
    is_open: bool,
    /// What it sends. Unique in the test.
    id: u64,
}

impl Probe {
    /// Returns a probe for TCP and one for UDP. Without `from`, the kernel chooses the source address.
    pub(super) fn tcp_and_udp(
        name: &str,
        namespace: &Path,
        from: Option<IpAddr>,
        to: SocketAddr,
        is_open: bool,
    ) -> [Self; 2] {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let any =
            if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        [(true, "tcp"), (false, "udp")].map(|(is_tcp, protocol)| Self {
            name: format!("{name} at {to}/{protocol}"),
            namespace: namespace.to_owned(),
            from: SocketAddr::new(from.unwrap_or(any), 0),
            to,
            is_tcp,
            is_open,
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
        })
    }

    /// Returns true if a server sends the id back.
    async fn is_answered(&self) -> bool {
        let mut attempts = interval(ATTEMPT_TIMEOUT);
        attempts.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for _ in 0..if self.is_open { ATTEMPTS_MAX } else { 1 } {
            attempts.tick().await;
            if matches!(timeout(ATTEMPT_TIMEOUT, self.exchange()).await, Ok(Ok(id)) if id == self.id)
            {
                return true;
            }
        }
        false
    }

    async fn exchange(&self) -> io::Result<u64> {
        if self.is_tcp {
            let new = if self.to.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
            let socket = in_namespace(&self.namespace, new);
            socket.bind(self.from).expect("the namespace has the address");
            let mut stream = socket.connect(self.to).await?;
            stream.write_u64(self.id).await?;
            return stream.read_u64().await;
        }
        let socket = udp(&self.namespace, self.from);
        socket.connect(self.to).await?;
        socket.send(&self.id.to_be_bytes()).await?;
        let mut answer = [0; 8];
        socket.recv(&mut answer).await?;
        Ok(u64::from_be_bytes(answer))
    }
}

/// Servers that run until they are dropped.
pub(super) struct Servers {
    runtime: Runtime,
    received: Arc<Mutex<BTreeSet<u64>>>,
}

impl Servers {
    pub(super) fn new() -> Self {
        Self { runtime: Runtime::new().expect("there are threads"), received: Arc::default() }
    }

    /// Listens on a port in a namespace, for both protocols and families.
    pub(super) fn listen(&self, namespace: &Path, port: u16) {
        let _context = self.runtime.enter();
        let address = SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
        let listener = in_namespace(namespace, || std::net::TcpListener::bind(address));
        listener.set_nonblocking(true).expect("it is a socket");
        let listener = TcpListener::from_std(listener).expect("there is a runtime");
        let received = Arc::clone(&self.received);
        self.runtime.spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                if let Ok(Ok(id)) = timeout(ATTEMPT_TIMEOUT, stream.read_u64()).await {
                    received.lock().expect("nobody panics with it").insert(id);
                    stream.write_u64(id).await.ok();
                }
            }
        });
        let (socket, received) = (udp(namespace, address), Arc::clone(&self.received));
        self.runtime.spawn(async move {
            let mut id = [0; 8];
            while let Ok((_, from)) = socket.recv_from(&mut id).await {
                received.lock().expect("nobody panics with it").insert(u64::from_be_bytes(id));
                socket.send_to(&id, from).await.ok();
            }
        });
    }

    /// Runs all probes at once. Returns a line for each one with an unexpected result.
    pub(super) fn check(&self, probes: &[Probe]) -> Vec<String> {
        let answers = self.runtime.block_on(join_all(probes.iter().map(Probe::is_answered)));
        let received = self.received.lock().expect("nobody panics with it");
        let wrong = probes.iter().zip(answers).filter_map(|(probe, is_answered)| {
            match (probe.is_open, is_answered, received.contains(&probe.id)) {
                (true, false, _) => Some(format!("no answer: {}", probe.name)),
                (false, _, true) => Some(format!("not blocked: {}", probe.name)),
                (true, true, _) | (false, _, false) => None,
            }
        });
        wrong.collect()
    }
}

fn udp(namespace: &Path, address: SocketAddr) -> UdpSocket {
    let socket = in_namespace(namespace, || std::net::UdpSocket::bind(address));
    socket.set_nonblocking(true).expect("it is a socket");
    UdpSocket::from_std(socket).expect("there is a runtime")
}

/// Creates a socket in a network namespace. It stays there, whichever thread uses it.
fn in_namespace<T: Send>(namespace: &Path, create: impl FnOnce() -> io::Result<T> + Send) -> T {
    let file = File::open(namespace).expect("its process runs");
    let work = || {
        move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?;
        create()
    };
    let created = std::thread::scope(|scope| scope.spawn(work).join().expect("it does not panic"));
    created.unwrap_or_else(|error| panic!("no socket in {}: {error}", namespace.display()))
}
