//! Relays UDP datagrams. Each active client has a separate socket to its endpoint.

use std::collections::HashMap;
use std::io::{self, IoSliceMut};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::socket::{ControlMessageOwned, MsgFlags, SockaddrIn6, recvmsg};
use rustix::net::sockopt::set_socket_reuseaddr;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, watch};

use super::targets::Targets;
use super::{CONNECTIONS_PER_PORT_MAX, PortContext, wait_closed};
use crate::send_if_changed;
use crate::sockets::{ReuseMode, bind_with};
use muster_model::Protocol;

/// Time after which an inactive client is removed, like the kernel's timeout for UDP flows with replies.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Queue length per client in datagrams. When it is full, datagrams are dropped.
const QUEUE_LEN: usize = 64;
/// Maximum size of a datagram in bytes.
const DATAGRAM_MAX: usize = 65_535;
/// Pause after an error, which might otherwise repeat in a tight loop.
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// A port on one address.
#[derive(Debug)]
pub(super) struct Port {
    targets: watch::Sender<Targets>,
}

impl Port {
    pub(super) fn new(socket: OwnedFd, context: PortContext) -> io::Result<Self> {
        let socket = UdpSocket::from_std(socket.into())?;
        let (targets, receiver) = watch::channel(Targets::default());
        let supervisor = context.supervisor.clone();
        supervisor.spawn_until_stop("relay", receive_loop(Arc::new(socket), receiver, context));
        Ok(Self { targets })
    }

    pub(super) fn set(&mut self, targets: Targets) {
        send_if_changed(&self.targets, targets);
    }
}

/// Receives datagrams until the port is no longer published.
async fn receive_loop(
    socket: Arc<UdpSocket>,
    mut targets: watch::Receiver<Targets>,
    context: PortContext,
) {
    let mut clients: HashMap<_, mpsc::Sender<Vec<u8>>> = HashMap::new();
    let now = targets.clone();
    let mut buffer = vec![0; DATAGRAM_MAX];
    let mut round_robin = 0;
    loop {
        let received = tokio::select! {
            // Both branches are cancel-safe.
            () = wait_closed(&mut targets) => return,
            received = socket.async_io(Interest::READABLE, || receive(&socket, &mut buffer)) => received,
        };
        let (length, from, to) = match received {
            Ok(received) => received,
            Err(error) => {
                tracing::debug!(%error, "cannot receive");
                tokio::time::sleep(ERROR_DELAY).await;
                continue;
            }
        };
        let datagram = buffer[..length].to_vec();
        let datagram = match clients.get(&(from, to)).map(|client| client.try_send(datagram)) {
            Some(Ok(()) | Err(mpsc::error::TrySendError::Full(_))) => continue,
            Some(Err(mpsc::error::TrySendError::Closed(datagram))) => datagram,
            None => buffer[..length].to_vec(),
        };
        if clients.len() >= CONNECTIONS_PER_PORT_MAX {
            clients.retain(|_, client| !client.is_closed());
        }
        // If the limit is reached, drop the datagram.
        let Ok(all) = context.global_permits.clone().try_acquire_owned() else { continue };
        let Ok(own) = context.port_permits.clone().try_acquire_owned() else { continue };
        round_robin += 1;
        let (sender, datagrams) = mpsc::channel(QUEUE_LEN);
        // The queue is empty, so there is space for the first datagram.
        let _ = sender.try_send(datagram);
        clients.insert((from, to), sender);
        let client =
            Client { from, to, round_robin, listener: Arc::clone(&socket), targets: now.clone() };
        context.supervisor.spawn_until_stop("relayed", async move {
            let _permits = [all, own];
            if let Err(error) = client.proxy(datagrams).await {
                tracing::debug!(%from, %error, "stopped relaying datagrams");
            }
        });
    }
}

/// Returns the length and source of a datagram. For a range, also returns its destination.
fn receive(
    socket: &UdpSocket,
    buffer: &mut [u8],
) -> io::Result<(usize, SocketAddr, Option<SocketAddr>)> {
    let (mut parts, mut control) = ([IoSliceMut::new(buffer)], nix::cmsg_space!(SockaddrIn6));
    let message = recvmsg::<SockaddrIn6>(
        socket.as_raw_fd(),
        &mut parts,
        Some(&mut control),
        MsgFlags::empty(),
    )?;
    let to = message.cmsgs()?.find_map(|control| match control {
        ControlMessageOwned::Ipv6OrigDstAddr(to) => {
            Some(SocketAddr::V6(SockaddrIn6::from(to).into()))
        }
        _ => None,
    });
    let from = message.address.ok_or(io::ErrorKind::InvalidData)?;
    Ok((message.bytes, SocketAddr::V6(from.into()), to))
}

struct Client {
    from: SocketAddr,
    /// The port of a range that it sends to.
    to: Option<SocketAddr>,
    round_robin: usize,
    listener: Arc<UdpSocket>,
    targets: watch::Receiver<Targets>,
}

impl Client {
    /// Copies datagrams in both directions until the client is inactive.
    async fn proxy(mut self, mut datagrams: mpsc::Receiver<Vec<u8>>) -> io::Result<()> {
        if let Some(to) = self.to {
            // Only for replies: the socket of the range keeps receiving the datagrams.
            let socket = bind_with((Protocol::Udp, to), ReuseMode::ReuseAddr, |socket| {
                Ok(set_socket_reuseaddr(socket, true)?)
            })?;
            self.listener = Arc::new(UdpSocket::from_std(socket.into())?);
        }
        let inside = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
        let mut endpoint: Option<SocketAddrV4> = None;
        let mut buffer = vec![0; DATAGRAM_MAX];
        loop {
            tokio::select! {
                // All branches are cancel-safe.
                datagram = datagrams.recv() => {
                    let Some(datagram) = datagram else { return Ok(()) };
                    let chosen = self.choose(endpoint);
                    if chosen != endpoint {
                        endpoint = chosen;
                        if let Some(endpoint) = chosen {
                            inside.connect(endpoint).await?;
                        }
                    }
                    if endpoint.is_some() {
                        // The error belongs to an earlier datagram; treat it as packet loss.
                        let _ = inside.send(&datagram).await;
                    }
                }
                answer = inside.recv(&mut buffer), if endpoint.is_some() => {
                    if let Ok(length) = answer {
                        self.listener.send_to(&buffer[..length], self.from).await?;
                    }
                }
                () = tokio::time::sleep(IDLE_TIMEOUT) => return Ok(()),
            }
        }
    }

    /// Returns the client's current endpoint if it still exists, or a new one.
    fn choose(&self, now: Option<SocketAddrV4>) -> Option<SocketAddrV4> {
        let targets = self.targets.borrow();
        let targets = targets.at(self.to.map_or(0, |to| to.port()));
        now.filter(|endpoint| targets.contains(endpoint))
            .or_else(|| targets.order(self.from.ip(), self.round_robin).into_iter().next())
    }
}
