//! The agent's end of the [frames](super::datapath::frame) that it exchanges with the datapath.

use std::sync::{Arc, Weak};

use ipnet::Ipv4Net;
use tokio::net::UnixDatagram;
use tokio::sync::Notify;

use super::datapath::frame::{FRAME_MAX, Frame};
use super::peers::Peers;
use muster_swarm::{Transport, Tunnel};

/// Handles frames until the datapath exits. Notifies `activity` while packets flow.
pub(super) async fn read(
    socket: &Arc<UnixDatagram>,
    transport: &Transport,
    peers: &Peers,
    activity: &Notify,
) {
    let weak = Arc::downgrade(socket);
    transport.paths().divert_to(move |packet| send(&weak, Frame::Sealed, packet));
    let tunnel_to = |subnet| {
        let peer = Arc::clone(peers.table().get(subnet)?);
        Some((peer.tunnel()?, peer))
    };
    let mut buffer = vec![0; FRAME_MAX];
    while let Ok(length) = socket.recv(&mut buffer).await
        && let Some((frame, packet)) = Frame::parse(&mut buffer[..length])
    {
        match frame {
            Frame::Stray { from, local } => transport.paths().inject(from, local, packet),
            Frame::Plain(subnet) => {
                if let Some((tunnel, _)) = tunnel_to(subnet) {
                    tunnel.send(&[packet], &mut Vec::new()).await;
                }
            }
            Frame::Active { subnet, is_large, n_unanswered } => {
                activity.notify_one();
                if let Some((tunnel, peer)) =
                    tunnel_to(subnet).filter(|(tunnel, _)| tunnel.has_key_exchange())
                {
                    tunnel.record_unanswered(n_unanswered);
                    peer.probe(&tunnel, is_large);
                }
            }
            Frame::Sealed => {}
        }
    }
}

/// Reads the datagrams of a tunnel until it is closed. Those of older agents are packets, all others are probes.
pub(super) async fn forward(tunnel: &Tunnel, subnet: Ipv4Net, socket: &Weak<UnixDatagram>) {
    let (mut packets, is_legacy) = (Vec::new(), !tunnel.has_key_exchange());
    while tunnel.receive(&mut packets).await {
        for packet in packets.iter().filter(|_| is_legacy) {
            send(socket, Frame::Plain(subnet), packet);
        }
    }
}

fn send(socket: &Weak<UnixDatagram>, frame: Frame, packet: &[u8]) {
    if let Some(socket) = socket.upgrade() {
        frame.send(socket, packet);
    }
}
