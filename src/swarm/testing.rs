//! Hosts on loopback for the tests of this crate.

use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, watch};

use super::audit::{Actor, Audit};
use super::clock::WallClock;
use super::identity::{Credentials, HostKey, Identity};
use super::incoming::Incoming;
use super::join::{JoinParams, JoinRefused};
use super::store::Store;
use super::token::Token;
use super::tokens::{TokenLimits, Tokens};
use super::transport::{Transport, TransportError, TransportStart};
use super::tunnel::{Sent, Tunnel};
use crate::store::encryption::Encryption;
use muster_model::{HostId, Role, WallSeconds};
use muster_runtime::supervisor::Supervisor;

/// Longer than anything takes here on a busy machine.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A host with an endpoint on loopback.
pub(super) struct Host {
    pub(super) identity: Identity,
    pub(super) transport: Transport,
    pub(super) inbox: mpsc::Receiver<Incoming>,
    pub(super) tokens: Tokens,
    pub(super) clock: WallClock,
    pub(super) supervisor: Supervisor,
    /// Its data directory, which is deleted with it.
    pub(super) dir: TempDir,
}

/// Creates the first host of a new cluster.
pub(super) fn founder() -> Host {
    Host::start(Identity::make(now()).unwrap(), WallClock::system())
}

/// Creates another host of `host`'s cluster.
pub(super) fn member(host: &Host) -> Host {
    Host::start(admitted(host, now()), WallClock::system())
}

/// Creates a cluster of two hosts.
pub(super) fn two_hosts() -> (Host, Host) {
    let a = founder();
    let b = member(&a);
    (a, b)
}

/// Creates another identity in `host`'s cluster, certified at `now`.
pub(super) fn admitted(host: &Host, now: WallSeconds) -> Identity {
    let key = HostKey::generate().unwrap();
    let public_key = key.public_key().try_into().unwrap();
    let admission = host.identity.admit(public_key, now).unwrap();
    Identity::from_admission(key, &admission).unwrap()
}

/// Creates an operator that `issuer` has just certified.
pub(super) fn operator(issuer: &Identity, name: &str, role: Role) -> Credentials {
    let key = HostKey::generate().unwrap();
    let grant = issuer.grant(key.public_key().try_into().unwrap(), name, role, now()).unwrap();
    Credentials::new(key, grant).unwrap()
}

pub(super) fn token_limits(now: WallSeconds, uses: u32) -> TokenLimits {
    TokenLimits { now, lifetime: Duration::from_secs(900), uses }
}

pub(super) fn unnamed_host() -> JoinParams {
    JoinParams { name: None, port: 7400, advertise: None, agent_version: String::new() }
}

/// Waits for `what`, and panics with its name after a timeout.
#[track_caller]
pub(super) fn with_timeout<F: Future>(
    what: &'static str,
    future: F,
) -> impl Future<Output = F::Output> {
    let caller = std::panic::Location::caller();
    async move {
        match tokio::time::timeout(TEST_TIMEOUT, future).await {
            Ok(output) => output,
            Err(_) => panic!("{what} did not come ({caller})"),
        }
    }
}

/// Opens a tunnel from one host to another. Returns both ends.
pub(super) async fn tunnel_pair(from: &Host, to: &mut Host) -> (Tunnel, Tunnel) {
    let ours =
        with_timeout("a tunnel", from.transport.tunnel(to.id(), to.address())).await.unwrap();
    (ours, to.tunnel().await)
}

/// Sends packets of these sizes through a tunnel at once, and checks that they arrive unchanged and in order.
pub(super) async fn assert_delivers(from: &Tunnel, to: &Tunnel, sizes: &[usize]) {
    let packets: Vec<Vec<u8>> = (1..).zip(sizes).map(|(n, size)| vec![n; *size]).collect();
    let packets: Vec<&[u8]> = packets.iter().map(Vec::as_slice).collect();
    let sent = from.send(&packets, &mut Vec::new()).await;
    assert_eq!(sent, Sent { packets: sizes.len(), bytes: sizes.iter().sum(), ..Sent::default() });
    let (mut all, mut more) = (Vec::new(), Vec::new());
    while all.len() < packets.len() {
        assert!(with_timeout("packets", to.receive(&mut more)).await, "the tunnel ended");
        all.append(&mut more);
    }
    assert!(all == packets, "other packets arrived");
}

pub(super) fn now() -> WallSeconds {
    WallClock::system().now()
}

impl Host {
    /// Starts a host with this identity and clock.
    pub(super) fn start(identity: Identity, clock: WallClock) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(&dir.path().join("store"), &Encryption::default()).unwrap();
        let tokens = Tokens::new(store, Audit::new(dir.path()));
        let supervisor = Supervisor::new();
        let listen = "127.0.0.1:0".parse().unwrap();
        let start = TransportStart {
            identity: identity.clone(),
            listen,
            tokens: tokens.clone(),
            clock: clock.clone(),
        };
        let (transport, inbox) = Transport::bind(start, &supervisor).unwrap();
        Self { identity, transport, inbox, tokens, clock, supervisor, dir }
    }

    pub(super) fn id(&self) -> &HostId {
        self.identity.host()
    }

    pub(super) fn dir(&self) -> &std::path::Path {
        self.dir.path()
    }

    /// Returns the results of attempts to redeem a token, from the audit log.
    pub(super) fn redeem_results(&self) -> Vec<String> {
        let log = Audit::new(self.dir()).check(99).unwrap();
        assert_eq!(log.broken, None);
        let tries = log.entries.into_iter().filter(|entry| entry.mutation.what == "token redeem");
        tries.map(|entry| entry.mutation.result).collect()
    }

    /// Issues a token for one host.
    pub(super) fn token(&self) -> Token {
        self.token_with(token_limits(now(), 1))
    }

    pub(super) fn token_with(&self, limits: TokenLimits) -> Token {
        self.tokens.issue(&self.identity, vec![self.address()], limits, &Actor::local()).unwrap()
    }

    /// Runs `future` while this host answers all requests to join or enrol with `verdict`.
    pub(super) async fn while_answering<T>(
        &mut self,
        verdict: Result<Bytes, JoinRefused>,
        future: impl Future<Output = T>,
    ) -> T {
        let agent = async {
            while let Some(incoming) = self.inbox.recv().await {
                if let Incoming::Join { reply, .. } | Incoming::Enrol { reply, .. } = incoming {
                    reply.send(verdict.clone()).unwrap();
                }
            }
        };
        tokio::select! {
            output = with_timeout("an answer", future) => output,
            () = agent => panic!("the inbox ended"),
        }
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.transport.local_address().unwrap()
    }

    pub(super) fn start_at(&self, listen: SocketAddr) -> TransportStart {
        let (identity, tokens) = (self.identity.clone(), self.tokens.clone());
        TransportStart { identity, listen, tokens, clock: self.clock.clone() }
    }

    /// Stops the endpoint and starts one at `listen`, like a restarted agent.
    pub(super) async fn restart(&mut self, listen: SocketAddr) {
        self.stop().await;
        self.supervisor = Supervisor::new();
        let bind = async {
            loop {
                match Transport::bind(self.start_at(listen), &self.supervisor) {
                    Ok(bound) => return bound,
                    // The socket is closed when the last task of the old endpoint ends.
                    Err(TransportError::Bind { .. }) => tokio::task::yield_now().await,
                    Err(error) => panic!("{error}"),
                }
            }
        };
        (self.transport, self.inbox) = with_timeout("the port", bind).await;
    }

    /// Stops the endpoint, and waits until all of its resources are released.
    pub(super) async fn stop(&mut self) {
        self.supervisor.stop().await;
        let supervisor = Supervisor::new();
        let listen = "127.0.0.1:0".parse().unwrap();
        (self.transport, self.inbox) = Transport::bind(self.start_at(listen), &supervisor).unwrap();
        supervisor.stop().await;
    }

    /// Returns this host's end of the tunnel that another one has just opened.
    pub(super) async fn tunnel(&mut self) -> Tunnel {
        match with_timeout("a tunnel's other end", self.inbox.recv()).await {
            Some(Incoming::Tunnel(tunnel)) => tunnel,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the next message with its sender. Ignores notifications about a removal.
    pub(super) async fn message(&mut self) -> (HostId, Bytes) {
        loop {
            match with_timeout("a message", self.inbox.recv()).await {
                Some(Incoming::Message { from, bytes, .. }) => return (from, bytes),
                Some(Incoming::Removed { .. }) => {}
                other => panic!("not a message: {other:?}"),
            }
        }
    }
}

/// A proxy between two hosts that can be disconnected.
pub(super) struct UdpProxy {
    pub(super) address: SocketAddr,
    connected: watch::Sender<bool>,
}

impl UdpProxy {
    /// Creates a connected proxy to `to`, which serves one client at a time.
    pub(super) async fn new(to: SocketAddr, supervisor: &Supervisor) -> Self {
        Self::with_tamper(to, supervisor, |_| {}).await
    }

    /// Like `new`, but `tamper` may modify the packets in both directions.
    pub(super) async fn with_tamper(
        to: SocketAddr,
        supervisor: &Supervisor,
        mut tamper: impl FnMut(&mut [u8]) + Send + 'static,
    ) -> Self {
        let near = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let far = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        far.connect(to).await.unwrap();
        let address = near.local_addr().unwrap();
        let (connected, watched) = watch::channel(true);
        supervisor.spawn_until_stop("wire", async move {
            let mut caller = None;
            let (mut there, mut back) = ([0; 2048], [0; 2048]);
            loop {
                // Both branches are cancel-safe. Errors come from a port on which nobody listens.
                tokio::select! {
                    received = near.recv_from(&mut there) => {
                        let Ok((length, from)) = received else { continue };
                        caller = Some(from);
                        tamper(&mut there[..length]);
                        if *watched.borrow() {
                            let _ = far.send(&there[..length]).await;
                        }
                    }
                    received = far.recv(&mut back) => {
                        let Ok(length) = received else { continue };
                        tamper(&mut back[..length]);
                        if let Some(caller) = caller.filter(|_| *watched.borrow()) {
                            let _ = near.send_to(&back[..length], caller).await;
                        }
                    }
                }
            }
        });
        Self { address, connected }
    }

    pub(super) fn disconnect(&self) {
        self.connected.send_replace(false);
    }

    pub(super) fn reconnect(&self) {
        self.connected.send_replace(true);
    }
}
