//! Packets and notices between the agent and the datapath, over a `SOCK_SEQPACKET` socket. They may be lost.

use std::io::IoSlice;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;

use ipnet::Ipv4Net;
use rustix::net::{SendAncillaryBuffer, SendFlags};
use serde::{Deserialize, Serialize};

/// Buffer size for a frame with its packet.
pub(crate) const FRAME_MAX: usize = 8192;

/// A line of JSON, which a packet may follow. Hosts are identified by their subnet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Frame {
    /// An IP packet to or from a host with an older agent, which needs QUIC datagrams.
    Plain(Ipv4Net),
    /// A container packet that has arrived at the agent's socket.
    Sealed,
    /// A packet for the agent that has arrived at a socket of the datapath.
    Stray { from: SocketAddr, local: Option<IpAddr> },
    /// Packets are being sent to a host.
    Active { subnet: Ipv4Net, is_large: bool, n_unanswered: u8 },
}

impl Frame {
    /// Sends the frame. Returns false if the receiver is gone or busy.
    pub(crate) fn send(self, socket: impl AsFd, packet: &[u8]) -> bool {
        let header = serde_json::to_vec(&self).expect("it holds only numbers and addresses");
        let parts = [&header[..], b"\n", packet].map(IoSlice::new);
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        rustix::net::sendmsg(socket, &parts, &mut SendAncillaryBuffer::default(), flags).is_ok()
    }

    pub(crate) fn parse(bytes: &mut [u8]) -> Option<(Self, &mut [u8])> {
        let end = bytes.iter().position(|byte| *byte == b'\n')?;
        Some((serde_json::from_slice(&bytes[..end]).ok()?, &mut bytes[end + 1..]))
    }
}
