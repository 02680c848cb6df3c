//! Reads the header of the PROXY protocol, with which a TCP proxy names its visitor. Does not decide who may send one.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use ppp::{v1, v2};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::TcpStream;

/// The first bytes of each version. No request and no TLS handshake starts with them.
const V1_START: &[u8; 5] = b"PROXY";
const V2_START: &[u8; 5] = b"\r\n\r\n\0";
/// Maximum size of a header of version 1, by the specification.
const V1_MAX: usize = 107;
/// Size of the fixed part of version 2, which ends with the length of the rest.
const V2_FIXED: usize = 16;
/// The addresses of a header that names nobody. The proxy's own address might open a site.
const UNKNOWN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// Consumes the header if a connection starts with one. Returns the visitor's address, and the address that the visitor
/// connected to.
///
/// # Errors
///
/// If the header is invalid or incomplete.
pub(crate) async fn read(stream: &mut TcpStream) -> io::Result<Option<(SocketAddr, SocketAddr)>> {
    // Senders must write the header at once. A header that is split within these bytes fails as an invalid request.
    let mut start = [0; 5];
    let n = stream.peek(&mut start).await?;
    match &start[..n] {
        start if start == V1_START => read_v1(stream).await.map(Some),
        start if start == V2_START => read_v2(stream).await.map(Some),
        _ => Ok(None),
    }
}

async fn read_v1(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(SocketAddr, SocketAddr)> {
    let mut line = Vec::with_capacity(V1_MAX);
    // Byte by byte, because all that follows belongs to the visitor.
    while !line.ends_with(b"\r\n") {
        if line.len() == V1_MAX {
            return Err(invalid("it is too long"));
        }
        line.push(stream.read_u8().await?);
    }
    // The parser slices text at byte positions.
    if !line.is_ascii() {
        return Err(invalid("it is not ASCII"));
    }
    Ok(match v1::Header::try_from(&line[..]).map_err(invalid)?.addresses {
        v1::Addresses::Tcp4(both) => ipv4(both),
        v1::Addresses::Tcp6(both) => ipv6(both),
        v1::Addresses::Unknown => (UNKNOWN, UNKNOWN),
    })
}

async fn read_v2(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(SocketAddr, SocketAddr)> {
    let mut bytes = vec![0; V2_FIXED];
    stream.read_exact(&mut bytes).await?;
    let length = u16::from_be_bytes([bytes[V2_FIXED - 2], bytes[V2_FIXED - 1]]);
    bytes.resize(V2_FIXED + usize::from(length), 0);
    stream.read_exact(&mut bytes[V2_FIXED..]).await?;
    let header = v2::Header::try_from(&bytes[..]).map_err(invalid)?;
    Ok(match (header.command, header.addresses) {
        (v2::Command::Proxy, v2::Addresses::IPv4(both)) => ipv4(both),
        (v2::Command::Proxy, v2::Addresses::IPv6(both)) => ipv6(both),
        // Health checks, and visitors on Unix sockets.
        _ => (UNKNOWN, UNKNOWN),
    })
}

fn ipv4(both: v2::IPv4) -> (SocketAddr, SocketAddr) {
    let from = (both.source_address, both.source_port);
    (from.into(), (both.destination_address, both.destination_port).into())
}

fn ipv6(both: v2::IPv6) -> (SocketAddr, SocketAddr) {
    let from = (both.source_address, both.source_port);
    (from.into(), (both.destination_address, both.destination_port).into())
}

fn invalid(reason: impl std::fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("invalid PROXY header: {reason}"))
}
