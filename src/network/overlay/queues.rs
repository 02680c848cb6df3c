//! Opens the queues of the TUN device and the UDP sockets for the datapath, which has no privileges to do so.

use std::io;
use std::net::UdpSocket;
use std::os::fd::{AsFd, OwnedFd};

use nix::libc::{
    BPF_A, BPF_ABS, BPF_ADD, BPF_ALU, BPF_H, BPF_JA, BPF_JEQ, BPF_JMP, BPF_LD, BPF_MOD, BPF_RET,
    BPF_W, sock_filter, sock_fprog,
};
use nix::sys::socket::{setsockopt, sockopt::AttachReusePortCbpf};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use tun_rs::DeviceBuilder;

use muster_swarm::wire::{DATA_MAGIC, HEADER_LEN, Kind};

/// The TUN device.
pub const DEVICE: &str = "muster1";
/// Initial maximum packet size, suitable for a path MTU of 1500 bytes.
const INITIAL_MTU: u16 = 1420;
/// Length of each queue in packets of up to 64 KiB.
const TX_QUEUE_LEN: u32 = 500;
/// One core encrypts several gigabits per second.
const QUEUES_MAX: usize = 8;
/// Receive buffer of each socket in bytes: a few milliseconds of a fast link.
const SOCKET_BUFFER: usize = 8 << 20;

/// One socket per TUN queue.
#[derive(Debug, Default)]
pub(super) struct Queues {
    pub(super) sockets: Vec<OwnedFd>,
    pub(super) device: Vec<OwnedFd>,
}

impl Queues {
    /// Opens any missing queues. `agent` is the agent's UDP socket.
    pub(super) fn ensure(&mut self, agent: &UdpSocket) -> io::Result<()> {
        if self.device.first().is_none_or(is_deleted) {
            self.device.clear();
            self.device = open_device()?;
        }
        if self.sockets.len() != self.device.len() {
            self.sockets.clear();
            self.sockets = open_sockets(agent, self.device.len())?;
        }
        Ok(())
    }
}

fn is_deleted(queue: &OwnedFd) -> bool {
    let mut files = [PollFd::new(queue, PollFlags::IN)];
    poll(&mut files, Some(&Timespec::default())).is_err()
        || files[0].revents().contains(PollFlags::ERR)
}

/// Opens one queue per core. The device disappears with the last one, because older versions cannot use it.
fn open_device() -> io::Result<Vec<OwnedFd>> {
    let open = |multi_queue| {
        let builder = DeviceBuilder::new().name(DEVICE).mtu(INITIAL_MTU).tx_queue_len(TX_QUEUE_LEN);
        let queue = builder.offload(true).multi_queue(multi_queue).build_sync()?;
        queue.set_nonblocking(true)?;
        queue.as_fd().try_clone_to_owned()
    };
    let n = std::thread::available_parallelism().map_or(1, usize::from).min(QUEUES_MAX);
    match (0..n).map(|_| open(true)).collect::<io::Result<_>>() {
        // An older version has left a device with a single queue, and routes use it.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(vec![open(false)?]),
        queues => queues,
    }
}

/// Opens more sockets on the agent's port. Only the same user can join, and a second agent does not try to.
fn open_sockets(agent: &UdpSocket, n: usize) -> io::Result<Vec<OwnedFd>> {
    let address = agent.local_addr()?;
    sockopt::set_socket_reuseport(agent, true)?;
    let open = |_| {
        let family = if address.is_ipv6() { AddressFamily::INET6 } else { AddressFamily::INET };
        let socket =
            rustix::net::socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
        if address.is_ipv6() {
            sockopt::set_ipv6_v6only(&socket, sockopt::ipv6_v6only(agent)?)?;
        }
        sockopt::set_socket_reuseport(&socket, true)?;
        sockopt::set_socket_recv_buffer_size_force(&socket, SOCKET_BUFFER)
            .or_else(|_| sockopt::set_socket_recv_buffer_size(&socket, SOCKET_BUFFER))?;
        rustix::net::bind(&socket, &address)?;
        Ok(socket)
    };
    let sockets = (0..n).map(open).collect::<io::Result<_>>()?;
    let mut program = steering(n as u32);
    let program = sock_fprog { len: program.len() as u16, filter: program.as_mut_ptr() };
    if let Err(error) = setsockopt(agent, AttachReusePortCbpf, &program) {
        tracing::warn!(%error, "the kernel cannot steer packets to the datapath, which slows down tunnels");
    }
    Ok(sockets)
}

/// Returns a classic BPF program that chooses the socket for a packet: one of `n` by the session of a container packet,
/// and otherwise the agent's, which has the index 0. So does a packet that is too short.
fn steering(n: u32) -> [sock_filter; 13] {
    let op = |code: u32, k| sock_filter { code: code as u16, jt: 0, jf: 0, k };
    let load = |size, offset: usize| op(BPF_LD | BPF_ABS | size, offset as u32);
    let equals = |bytes, jt, jf| sock_filter {
        jt,
        jf,
        ..op(BPF_JMP | BPF_JEQ, u16::from_be_bytes(bytes).into())
    };
    [
        load(BPF_H, 0),
        equals(DATA_MAGIC, 6, 0),
        equals([Kind::Forward as u8, b'm'], 1, 0),
        equals([Kind::Forwarded as u8, b'm'], 0, 8),
        load(BPF_H, HEADER_LEN),
        equals(DATA_MAGIC, 0, 6),
        load(BPF_W, HEADER_LEN + DATA_MAGIC.len()),
        op(BPF_JMP | BPF_JA, 1),
        load(BPF_W, DATA_MAGIC.len()),
        op(BPF_ALU | BPF_MOD, n),
        op(BPF_ALU | BPF_ADD, 1),
        op(BPF_RET | BPF_A, 0),
        op(BPF_RET, 0),
    ]
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use muster_swarm::wire::{Session, Tag, data_header, header};

    #[test]
    fn kernel_steers_container_packets_by_session_and_all_others_to_the_agent() {
        let [agent, sender] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        let (address, own) = (agent.local_addr().unwrap(), open_sockets(&agent, 2).unwrap());
        assert!(UdpSocket::bind(address).is_err(), "a second agent could bind the port");
        let sockets: Vec<_> = [agent].into_iter().chain(own.into_iter().map(Into::into)).collect();
        let data = |session| data_header(Session(session), 7).to_vec();
        let relayed = |kind, inner: Vec<u8>| {
            [&header(kind, Tag::from_host(&"a".into()))[..], &inner].concat()
        };
        for (packet, index) in [
            (data(4), 1),
            (data(5), 2),
            (relayed(Kind::Forward, data(4)), 1),
            (relayed(Kind::Forwarded, data(5)), 2),
            (relayed(Kind::Forwarded, vec![0x40; 30]), 0),
            (relayed(Kind::Probe, data(4)), 0),
            (vec![0x40; 30], 0),
            (DATA_MAGIC.to_vec(), 0),
            (Vec::new(), 0),
        ] {
            sender.send_to(&packet, address).unwrap();
            sockets[index].set_read_timeout(Some(Duration::from_secs(30))).unwrap();
            let mut buffer = [0; 64];
            let length = sockets[index].recv(&mut buffer).unwrap();
            assert_eq!(buffer[..length], packet);
        }
    }
}
