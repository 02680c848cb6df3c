//! Shares the UDP port with the datapath, which has its own sockets on it. The kernel merges consecutive packets of a
//! sender (GRO) and delivers them to the socket of the first, so each side passes on those that are for the other.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{PoisonError, RwLock};

use futures_util::task::AtomicWaker;
use quinn::udp::RecvMeta;

use super::{PACKET_MAX, Paths};

/// Maximum number of injected packets that wait for QUIC.
const BACKLOG_MAX: usize = 1024;

type Sink = Box<dyn Fn(&[u8]) + Send + Sync>;

pub(super) struct SharedPort {
    socket: UdpSocket,
    sink: RwLock<Option<Sink>>,
    /// The task that reads the socket.
    pub(super) reader: AtomicWaker,
}

impl SharedPort {
    pub(super) fn new(socket: UdpSocket) -> Self {
        Self { socket, sink: RwLock::default(), reader: AtomicWaker::new() }
    }
}

impl Paths {
    /// Returns another handle of the socket.
    ///
    /// # Errors
    ///
    /// If the process has too many open files.
    pub fn clone_socket(&self) -> io::Result<UdpSocket> {
        self.port.socket.try_clone()
    }

    /// Passes encrypted container packets to `sink` from now on. It must not block.
    pub fn divert_to(&self, sink: impl Fn(&[u8]) + Send + Sync + 'static) {
        *self.port.sink.write().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(sink));
    }

    pub(super) fn divert(&self, packets: &[u8], stride: usize) {
        if let Some(sink) = &*self.port.sink.read().unwrap_or_else(PoisonError::into_inner) {
            packets.chunks(stride).for_each(sink);
        }
    }

    /// Processes a packet that another socket has received at the address `local`.
    pub fn inject(&self, from: SocketAddr, local: Option<IpAddr>, packet: &[u8]) {
        let (mut packet, len) = (packet.to_vec(), packet.len());
        let mut meta = RecvMeta { addr: from, len, stride: len, ecn: None, dst_ip: local };
        self.demultiplex(&mut packet, &mut meta);
        packet.truncate(meta.len);
        let mut backlog = self.backlog.lock().unwrap_or_else(PoisonError::into_inner);
        if (1..=PACKET_MAX.into()).contains(&meta.len) && backlog.len() < BACKLOG_MAX {
            backlog.push_back((meta, packet));
            self.port.reader.wake();
        }
    }
}
