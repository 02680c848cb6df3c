//! The errors of the network setup, with hints for users.

use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr};

use ipnet::Ipv4Net;

/// A problem with the network of this host.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    /// Found by [`crate::preflight`]; nothing was changed.
    #[error("setting up the network of a host requires root")]
    NotRoot,
    /// A required program is missing; nothing was changed.
    #[error("the program `{program}` is not installed")]
    Missing {
        /// The program's name.
        program: &'static str,
    },
    /// Found by [`crate::preflight`]; nothing was changed.
    #[error("the pool `{pool}` overlaps this machine's route to `{route}`{device}", device = device_suffix(device))]
    Overlap {
        /// The cluster's pool.
        pool: Ipv4Net,
        /// The conflicting network.
        route: Ipv4Net,
        /// That network's device.
        device: Option<String>,
    },
    /// Found by [`crate::preflight`]; nothing was changed.
    #[error("this machine has no TUN device for the `quic` overlay")]
    NoTun {
        /// The kernel's error.
        #[source]
        cause: io::Error,
    },
    /// Routes to other hosts are added once the device exists. Until then, no packet is sent unencrypted.
    #[error(
        "the device `{}` does not exist yet: containers on other hosts are unreachable",
        crate::overlay::DEVICE
    )]
    NoDevice,
    /// IPv4 keeps working.
    #[error("containers cannot use IPv6 between hosts: a tunnel's MTU is below 1280 bytes")]
    TooNarrow,
    /// A program failed. Its changes were not applied.
    #[error("`{program}` failed: {detail}")]
    Program {
        /// The program's name.
        program: &'static str,
        /// The program's error message.
        detail: String,
    },
    /// A kernel operation failed. Earlier steps of the same round remain applied.
    #[error("failed to {action}")]
    Kernel {
        /// The operation.
        action: String,
        /// The kernel's error.
        #[source]
        cause: io::Error,
    },
    /// The other host's subnet is unreachable from here until this is fixed.
    #[error("cannot reach containers on the host at `{host}`: {reason}")]
    NextHop {
        /// The host's address.
        host: IpAddr,
        /// Why the host cannot be a next hop.
        reason: String,
    },
    /// The setting was not changed.
    #[error("failed to set `{setting}` to `{value}`")]
    Setting {
        /// The name as printed by `sysctl`.
        setting: String,
        /// The required value.
        value: &'static str,
        /// The kernel's error.
        #[source]
        cause: io::Error,
    },
    /// muster does not use the port here, so the other program keeps working.
    #[error("cannot publish {protocol} port {address} on this host: it is in use by {occupant}")]
    Taken {
        /// `tcp`, `udp` or `sctp`.
        protocol: &'static str,
        /// Address and port.
        address: SocketAddr,
        /// Describes the program that uses it.
        occupant: String,
    },
    /// The other ports of the range are published.
    #[error(
        "cannot publish all of the {protocol} ports {first}-{last} on this host: another program uses many of them"
    )]
    RangeTaken {
        /// `tcp`, `udp` or `sctp`.
        protocol: &'static str,
        /// The first port.
        first: u16,
        /// The last port.
        last: u16,
    },
    /// The port is not published here.
    #[error("cannot publish port {address} on this host: the kernel has no IPv6 support")]
    NoIpv6 {
        /// Address and port.
        address: SocketAddr,
    },
    /// The port is not published here.
    #[error("cannot publish port {address}/sctp on this host: the kernel has no SCTP support")]
    NoSctp {
        /// Address and port.
        address: SocketAddr,
    },
    /// Nothing would keep containers closed if another program deleted muster's table.
    #[error("`iptables` is missing; muster needs it even with Docker's nftables backend")]
    DockerNftables,
}

impl NetworkError {
    /// Returns a hint for users.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            Self::NotRoot => Some("run the agent as root"),
            Self::Missing { .. } => {
                Some("install your distribution's `nftables` (and `iproute2`) package")
            }
            Self::Overlap { .. } => Some(
                "choose another pool for the cluster with `muster cluster init --pool`, or remove that \
                 route",
            ),
            Self::NoTun { .. } => Some(
                "load the kernel module `tun` (for a container: pass /dev/net/tun to it); if all \
                 hosts are on one trusted layer-2 network, you can also create the cluster with \
                 `muster cluster init --overlay direct`",
            ),
            Self::NextHop { .. } => Some(
                "connect all hosts to one layer-2 network with IPv4 addresses, as the `direct` \
                 overlay requires",
            ),
            Self::Setting { .. } => {
                Some("allow the agent to write to /proc/sys, or set the value in /etc/sysctl.d")
            }
            Self::Taken { .. } | Self::RangeTaken { .. } => {
                Some("stop that program, or publish another port")
            }
            Self::DockerNftables => Some("install it, for example with `apt-get install iptables`"),
            Self::NoIpv6 { .. } => Some(
                "remove `ipv6.disable` from the kernel command line, or publish the port on an \
                 IPv4 address",
            ),
            Self::NoSctp { .. } => {
                Some("load the kernel module `sctp` (`modprobe sctp`) and restart the agent")
            }
            Self::NoDevice => Some(
                "the agent keeps trying to create it; if that fails, load the kernel module `tun` \
                 (for a container: pass /dev/net/tun to it)",
            ),
            Self::TooNarrow => {
                Some("find the path with `muster doctor --network`, and raise its MTU")
            }
            Self::Program { .. } | Self::Kernel { .. } => None,
        }
    }

    /// Returns the error with its causes and the hint on one line.
    pub(crate) fn describe(&self) -> String {
        let mut message = self.to_string();
        let mut cause = self.source();
        while let Some(error) = cause {
            message.push_str(&format!(": {error}"));
            cause = error.source();
        }
        if let Some(hint) = self.hint() {
            message.push_str(&format!(" (hint: {hint})"));
        }
        message
    }
}

fn device_suffix(device: &Option<String>) -> String {
    device.as_ref().map(|device| format!(" on `{device}`")).unwrap_or_default()
}
