//! Probes and announces an address with ARP (RFC 5227) or neighbour discovery (RFC 4861). Never blocks. The kernel
//! answers the requests of other machines.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddrV6};
use std::num::NonZeroU32;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::sys::socket::LinkAddr;
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, Protocol, SendFlags, SocketFlags, SocketType, ipproto, socket_with, sockopt,
};

use super::interfaces::{Interface, Mac};
use crate::NetworkError;

/// EtherType, then the ARP header for Ethernet and IPv4 up to the operation.
const ARP_HEADER: [u8; 8] = [0x08, 0x06, 0, 1, 0x08, 0, 6, 4];
const ARP_REQUEST: u8 = 1;
const ARP_REPLY: u8 = 2;
/// ICMPv6 types, the flag that replaces cached entries, and the options with a MAC address.
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
const OVERRIDE: u8 = 0x20;
const SOURCE_MAC: u8 = 1;
const TARGET_MAC: u8 = 2;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const SOLICITED_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00, 0);
/// Maximum number of packets to read at once, so that a flood cannot delay the renewal of leases.
const PACKETS_MAX: usize = 1024;

/// A socket for one address on one interface.
pub(super) struct Neighbors {
    address: IpAddr,
    pub(super) interface: Interface,
    socket: OwnedFd,
    /// A host with two interfaces in a LAN answers its own probes.
    own_macs: Vec<Mac>,
}

impl Neighbors {
    pub(super) fn open(address: IpAddr, interface: Interface) -> Result<Self, NetworkError> {
        let open = || -> io::Result<Self> {
            let links =
                nix::ifaddrs::getifaddrs()?.filter_map(|one| one.address?.as_link_addr().copied());
            let links: Vec<LinkAddr> = links.collect();
            let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
            let socket;
            if address.is_ipv4() {
                let arp =
                    NonZeroU32::new(u16::from_ne_bytes([ARP_HEADER[0], ARP_HEADER[1]]).into());
                socket = socket_with(
                    AddressFamily::PACKET,
                    SocketType::RAW,
                    flags,
                    arp.map(Protocol::from_raw),
                )?;
                let link = links.iter().find(|link| link.ifindex() == interface.index as usize);
                nix::sys::socket::bind(socket.as_raw_fd(), link.ok_or(Errno::NODEV)?)?;
            } else {
                socket = socket_with(
                    AddressFamily::INET6,
                    SocketType::RAW,
                    flags,
                    Some(ipproto::ICMPV6),
                )?;
                // Receivers require this hop limit.
                sockopt::set_ipv6_multicast_hops(&socket, 255)?;
                sockopt::set_ipv6_multicast_loop(&socket, false)?;
            }
            let own_macs = links.iter().filter_map(LinkAddr::addr).collect();
            Ok(Self { address, interface, socket, own_macs })
        };
        open()
            .map_err(|cause| NetworkError::Kernel { action: "open a raw socket".to_owned(), cause })
    }

    /// Asks who has the address, without changing where the neighbours send its packets.
    pub(super) fn probe(&self) -> Result<(), NetworkError> {
        match self.address {
            IpAddr::V4(address) => self.send_arp(ARP_REQUEST, Ipv4Addr::UNSPECIFIED, address),
            IpAddr::V6(address) => {
                let group = SOLICITED_NODES | Ipv6Addr::from(address.to_bits() & 0xff_ffff);
                self.send_icmp([SOLICITATION, 0, SOURCE_MAC], address, group)
            }
        }
    }

    /// Tells all neighbours that the address is here.
    pub(super) fn announce(&self) -> Result<(), NetworkError> {
        match self.address {
            // Some devices only accept one of the two forms.
            IpAddr::V4(address) => [ARP_REQUEST, ARP_REPLY]
                .into_iter()
                .try_for_each(|operation| self.send_arp(operation, address, address)),
            IpAddr::V6(address) => {
                self.send_icmp([ADVERTISEMENT, OVERRIDE, TARGET_MAC], address, ALL_NODES)
            }
        }
    }

    /// Returns the MAC address of another machine that has claimed the address since the last call.
    pub(super) fn claimant(&self) -> Option<String> {
        let (mut buffer, mut found) = ([0; 128], None);
        for _ in 0..PACKETS_MAX {
            let Ok(length) = rustix::io::read(&self.socket, &mut buffer) else { break };
            let mac = parse_claim(self.address, &buffer[..length]);
            found = mac.filter(|mac| !self.own_macs.contains(mac)).or(found);
        }
        found.map(|mac| mac.map(|byte| format!("{byte:02x}")).join(":"))
    }

    fn send_arp(
        &self,
        operation: u8,
        sender: Ipv4Addr,
        target: Ipv4Addr,
    ) -> Result<(), NetworkError> {
        let mac = self.interface.mac;
        let target_mac = if operation == ARP_REPLY { mac } else { Mac::default() };
        let header = [&[0xff; 6][..], &mac, &ARP_HEADER, &[0, operation]].concat();
        let frame = [&header[..], &mac, &sender.octets(), &target_mac, &target.octets()].concat();
        check_sent(rustix::net::send(&self.socket, &frame, SendFlags::empty()))
    }

    fn send_icmp(
        &self,
        [kind, flags, option]: [u8; 3],
        target: Ipv6Addr,
        group: Ipv6Addr,
    ) -> Result<(), NetworkError> {
        // The kernel computes the checksum.
        let header = [kind, 0, 0, 0, flags, 0, 0, 0];
        let packet = [&header[..], &target.octets(), &[option, 1], &self.interface.mac].concat();
        let to = SocketAddrV6::new(group, 0, 0, self.interface.index);
        check_sent(rustix::net::sendto(&self.socket, &packet, SendFlags::empty(), &to))
    }
}

fn check_sent(result: Result<usize, Errno>) -> Result<(), NetworkError> {
    match result {
        // A full queue is ordinary packet loss.
        Ok(_) | Err(Errno::AGAIN | Errno::NOBUFS) => Ok(()),
        Err(cause) => Err(NetworkError::Kernel {
            action: "probe or announce the address".to_owned(),
            cause: cause.into(),
        }),
    }
}

/// Returns the MAC address that an ARP frame or an ICMPv6 message gives for `address`.
fn parse_claim(address: IpAddr, packet: &[u8]) -> Option<Mac> {
    let mac = match address {
        IpAddr::V4(address) => {
            let is_claim =
                packet.get(12..20)? == ARP_HEADER && packet.get(28..32)? == address.octets();
            packet.get(22..28).filter(|_| is_claim)?
        }
        IpAddr::V6(address) => {
            let is_claim =
                *packet.first()? == ADVERTISEMENT && packet.get(8..24)? == address.octets();
            let mut options = packet.get(24..).filter(|_| is_claim)?.chunks(8);
            options.find_map(|option| option.strip_prefix(&[TARGET_MAC, 1]))?
        }
    };
    mac.try_into().ok()
}
