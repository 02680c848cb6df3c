//! QUIC limits and timeouts. Contains no protocol of muster's own.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use quinn::crypto::rustls::{NoInitialCipherSuite, QuicClientConfig, QuicServerConfig};
use quinn::{
    ClientConfig, Connection, ConnectionError, EndpointConfig, IdleTimeout, ServerConfig,
    TransportConfig, VarInt,
};
use ring::hmac;
#[cfg(target_os = "linux")]
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};

use super::congestion::LowDelay;
use super::thread::PacketThread;
use crate::identity::Identity;
use crate::paths::{PACKET_MAX, Paths};
use crate::random::random_bytes;
use crate::tls::server_name_for;
use crate::tunnel::{NoCongestionControl, marked_id};
use muster_model::HostId;

/// Idle timeout of a connection. The peer is dialled again afterwards.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval of keep-alive packets. Two may be lost before [`IDLE_TIMEOUT`] expires.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(3);
/// Idle timeout and keep-alive interval for aliases. Both are long, because [`crate::paths`] already detects dead peers
/// and keeps NAT mappings alive.
const ALIAS_IDLE_TIMEOUT: Duration = Duration::from_secs(120);
const ALIAS_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(50);
/// Maximum number of streams per direction type that a peer may have open.
pub(crate) const STREAMS_MAX: u32 = 32;
/// Flow-control window of a stream in bytes: 1 MiB allows 8 Gbit/s at 1 ms and 160 Mbit/s at 50 ms round-trip time.
const STREAM_WINDOW: u32 = 1024 * 1024;
/// Flow-control window of a peer in bytes. Covers all streams at once, so that unread bulk data cannot block messages.
/// This is also the maximum memory that a peer can occupy.
const PEER_WINDOW: u32 = 2 * STREAMS_MAX * STREAM_WINDOW;
/// Maximum number of streams per direction type, and of unread bytes, before a caller is authenticated.
const UNAUTHENTICATED_STREAMS_MAX: u32 = 4;
const UNAUTHENTICATED_WINDOW: u32 = 256 * 1024;
/// Flow-control window of an operator in bytes: enough for an image build and concurrent requests.
const OPERATOR_WINDOW: u32 = 8 * STREAM_WINDOW;
/// Maximum number of unacknowledged bytes sent to a peer.
const SEND_WINDOW: u64 = 8 * 1024 * 1024;
/// Send buffer for datagrams in bytes. They are only used for probes, which are worthless when late.
const DATAGRAM_BUFFER: usize = 64 * 1024;
/// Size of the socket's buffers in bytes, for all peers: a few milliseconds of a fast link.
const SOCKET_BUFFER: usize = 8 * 1024 * 1024;
/// Size of a tunnel's buffers in bytes, per direction: a few milliseconds of a fast link.
const TUNNEL_BUFFER: usize = 2 * 1024 * 1024;
/// MTU that is tried on every path: that of Ethernet. The kernel's cached MTU of a temporarily narrow path must not
/// limit a tunnel forever.
const ETHERNET_MTU: u32 = 1500;
/// Interval between attempts to use larger packets after the path has changed.
const MTU_DISCOVERY_INTERVAL: Duration = Duration::from_secs(60);
/// Number of tunnel packets per acknowledgement.
const PACKETS_PER_ACK: u32 = 32;
/// Maximum number of concurrent handshakes.
pub(crate) const INCOMING_MAX: usize = 256;
/// Maximum number of bytes buffered for pending handshakes, each and in total.
const INCOMING_BUFFER: u64 = 64 * 1024;
const INCOMING_BUFFER_TOTAL: u64 = 4 * 1024 * 1024;
/// Timeout of one connection attempt. Longer than the pause between attempts, so that they overlap and a slow link can
/// still answer.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// Initial round-trip estimate. A lost first packet is sent again after three times this duration.
const INITIAL_RTT: Duration = Duration::from_millis(100);

/// Transport settings for connections with members.
fn transport_config(is_monitored: bool) -> TransportConfig {
    let (idle, keep_alive) = if is_monitored {
        (ALIAS_IDLE_TIMEOUT, ALIAS_KEEP_ALIVE_INTERVAL)
    } else {
        (IDLE_TIMEOUT, KEEP_ALIVE_INTERVAL)
    };
    let mut config = TransportConfig::default();
    config
        .max_idle_timeout(Some(
            IdleTimeout::try_from(idle).expect("minutes are within the range of an idle timeout"),
        ))
        .keep_alive_interval(Some(keep_alive))
        .max_concurrent_uni_streams(VarInt::from_u32(STREAMS_MAX))
        .max_concurrent_bidi_streams(VarInt::from_u32(STREAMS_MAX))
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW))
        .receive_window(VarInt::from_u32(PEER_WINDOW))
        .send_window(SEND_WINDOW)
        .datagram_receive_buffer_size(Some(DATAGRAM_BUFFER))
        .datagram_send_buffer_size(DATAGRAM_BUFFER)
        .congestion_controller_factory(Arc::new(LowDelay))
        .initial_rtt(INITIAL_RTT);
    config
}

/// Raises the limits of an incoming connection once it is authenticated as a member's.
pub(crate) fn set_member_limits(connection: &quinn::Connection) {
    connection.set_max_concurrent_uni_streams(VarInt::from_u32(STREAMS_MAX));
    connection.set_max_concurrent_bi_streams(VarInt::from_u32(STREAMS_MAX));
    connection.set_receive_window(VarInt::from_u32(PEER_WINDOW));
}

/// Raises the limits for an operator, who only opens bidirectional streams.
pub(crate) fn set_operator_limits(connection: &quinn::Connection) {
    connection.set_max_concurrent_bi_streams(VarInt::from_u32(STREAMS_MAX));
    connection.set_receive_window(VarInt::from_u32(OPERATOR_WINDOW));
}

/// Returns the largest unfragmented packet for `address` according to this host's routes. Path MTU discovery finds
/// smaller limits; the higher it starts, the longer it takes.
pub(crate) fn route_packet_max(address: SocketAddr) -> u16 {
    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
    let (any, headers): (IpAddr, u32) = match address {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED.into(), 20 + 8),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED.into(), 40 + 8),
    };
    let query = || -> std::io::Result<u32> {
        let socket = UdpSocket::bind((any, 0))?;
        // Only queries the kernel's routing table; no packet is sent.
        socket.connect(address)?;
        Ok(match address {
            #[cfg(target_os = "linux")]
            SocketAddr::V4(_) => sockopt::ip_mtu(&socket)?,
            #[cfg(target_os = "linux")]
            SocketAddr::V6(_) => sockopt::ipv6_mtu(&socket)?,
            #[cfg(not(target_os = "linux"))]
            _ => ETHERNET_MTU,
        })
    };
    let largest = query().unwrap_or_default().max(ETHERNET_MTU) - headers;
    largest.try_into().unwrap_or(u16::MAX).min(PACKET_MAX)
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct TunnelPath {
    /// Largest packet to try, in bytes.
    pub(crate) packet_max: u16,
    pub(crate) is_monitored: bool,
}

/// Transport settings for a tunnel. See [`crate::tunnel`].
fn tunnel_config(TunnelPath { packet_max, is_monitored }: TunnelPath) -> Arc<TransportConfig> {
    let mut config = transport_config(is_monitored);
    let mut acks = quinn::AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(VarInt::from_u32(PACKETS_PER_ACK));
    let mut discovery = quinn::MtuDiscoveryConfig::default();
    discovery.upper_bound(packet_max).interval(MTU_DISCOVERY_INTERVAL);
    config
        // For the key exchange.
        .max_concurrent_uni_streams(VarInt::from_u32(1))
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(Some(TUNNEL_BUFFER))
        .datagram_send_buffer_size(TUNNEL_BUFFER)
        .congestion_controller_factory(Arc::new(NoCongestionControl))
        .ack_frequency_config(Some(acks))
        .mtu_discovery_config(Some(discovery));
    Arc::new(config)
}

/// Server settings for tunnels. [`for_incoming_tunnel`] adapts them to the path.
pub(crate) fn tunnel_server(
    tls: rustls::ServerConfig,
) -> Result<ServerConfig, NoInitialCipherSuite> {
    let crypto = QuicServerConfig::try_from(tls)?;
    Ok(ServerConfig::with_crypto(Arc::new(crypto)))
}

pub(crate) fn for_incoming_tunnel(config: &ServerConfig, path: TunnelPath) -> Arc<ServerConfig> {
    let mut config = config.clone();
    config.transport_config(tunnel_config(path));
    Arc::new(config)
}

/// Client settings for tunnels. [`for_outgoing_tunnel`] adapts them to the path.
pub(crate) fn tunnel_client(
    tls: rustls::ClientConfig,
) -> Result<ClientConfig, NoInitialCipherSuite> {
    let mut config = client_config(tls)?;
    config.initial_dst_cid_provider(Arc::new(marked_id));
    Ok(config)
}

pub(crate) fn for_outgoing_tunnel(config: &ClientConfig, path: TunnelPath) -> ClientConfig {
    let mut config = config.clone();
    config.transport_config(tunnel_config(path));
    config
}

/// Adapts `config` to a connection to an alias.
pub(crate) fn for_alias(config: &ClientConfig) -> ClientConfig {
    let mut config = config.clone();
    config.transport_config(Arc::new(transport_config(true)));
    config
}

/// Server settings for everything but tunnels.
pub(crate) fn server(
    tls: rustls::ServerConfig,
    is_monitored: bool,
) -> Result<ServerConfig, NoInitialCipherSuite> {
    let mut server = ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(tls)?));
    let mut unauthenticated = transport_config(is_monitored);
    unauthenticated
        .max_concurrent_uni_streams(VarInt::from_u32(UNAUTHENTICATED_STREAMS_MAX))
        .max_concurrent_bidi_streams(VarInt::from_u32(UNAUTHENTICATED_STREAMS_MAX))
        .receive_window(VarInt::from_u32(UNAUTHENTICATED_WINDOW));
    server
        .transport_config(Arc::new(unauthenticated))
        .max_incoming(INCOMING_MAX)
        .incoming_buffer_size(INCOMING_BUFFER)
        .incoming_buffer_size_total(INCOMING_BUFFER_TOTAL);
    Ok(server)
}

/// Creates the endpoint for both directions.
pub(crate) fn start(
    identity: &Identity,
    server: ServerConfig,
    socket: UdpSocket,
    thread: &PacketThread,
) -> std::io::Result<(quinn::Endpoint, Arc<Paths>)> {
    // Key for stateless resets. It stays the same across restarts of the agent, so that peers learn with their first
    // packet that an old connection is gone, and not only after [`IDLE_TIMEOUT`].
    let key = hmac::Key::new(hmac::HMAC_SHA256, &identity.derived_secret("stateless reset"));
    let mut config = EndpointConfig::new(Arc::new(key));
    // The default generator marks its ids with a key of the process and silently drops packets with foreign ids. After
    // a restart, the agent must reply to such packets with a stateless reset.
    config.cid_generator(|| Box::new(RandomIds));
    config.max_udp_payload_size(PACKET_MAX).map_err(std::io::Error::other)?;
    let (runtime, secret) = (thread.runtime(), identity.derived_secret("path probes"));
    let paths = Arc::new(Paths::new(socket, &*runtime, identity.host(), secret)?);
    let socket = Arc::clone(&paths);
    Ok((quinn::Endpoint::new_with_abstract_socket(config, Some(server), socket, runtime)?, paths))
}

/// Opens the UDP port.
pub(crate) fn bind(listen: SocketAddr) -> std::io::Result<UdpSocket> {
    #[cfg(target_os = "linux")]
    let socket = match listen.ip().is_unspecified() {
        true => bind_dual_stack(listen.port()).or_else(|_| UdpSocket::bind(listen))?,
        false => UdpSocket::bind(listen)?,
    };
    #[cfg(target_os = "linux")]
    grow_recv_buffer(&socket);
    #[cfg(not(target_os = "linux"))]
    let socket = UdpSocket::bind(listen)?;
    Ok(socket)
}

/// Listens on all IPv4 and IPv6 addresses. Fails if the kernel has no IPv6 support.
#[cfg(target_os = "linux")]
fn bind_dual_stack(port: u16) -> std::io::Result<UdpSocket> {
    let (family, flags) = (AddressFamily::INET6, SocketFlags::CLOEXEC);
    let socket = rustix::net::socket_with(family, SocketType::DGRAM, flags, None)?;
    sockopt::set_ipv6_v6only(&socket, false)?;
    rustix::net::bind(&socket, &SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))?;
    Ok(socket.into())
}

/// Enlarges the socket's receive buffer, so that probes are not lost during a burst.
#[cfg(target_os = "linux")]
fn grow_recv_buffer(socket: &UdpSocket) {
    // Exceeds the system-wide limit, which requires root.
    if sockopt::set_socket_recv_buffer_size_force(socket, SOCKET_BUFFER).is_err() {
        // Without root, the system-wide limit applies.
        let _ = sockopt::set_socket_recv_buffer_size(socket, SOCKET_BUFFER);
    }
}

/// Client settings for connections to other hosts.
pub(crate) fn client_config(
    tls: rustls::ClientConfig,
) -> Result<ClientConfig, NoInitialCipherSuite> {
    let mut config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls)?));
    config.transport_config(Arc::new(transport_config(false)));
    Ok(config)
}

/// Starts a handshake and waits for its result.
pub(crate) async fn try_connect(
    endpoint: &quinn::Endpoint,
    config: ClientConfig,
    host: &HostId,
    address: SocketAddr,
) -> Result<Connection, ConnectionError> {
    let connecting =
        endpoint.connect_with(config, address, &server_name_for(host)).map_err(|error| {
            tracing::debug!(%address, %error, "cannot dial");
            ConnectionError::LocallyClosed
        });
    connecting?.await
}

/// Generates random connection ids of 8 bytes.
struct RandomIds;

impl quinn::ConnectionIdGenerator for RandomIds {
    fn generate_cid(&mut self) -> quinn::ConnectionId {
        quinn::ConnectionId::new(&random_bytes::<8>())
    }

    fn cid_len(&self) -> usize {
        8
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}
