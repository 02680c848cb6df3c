//! Version 2 of the PROXY protocol, which passes the client's address to containers that terminate TLS.

use std::net::{IpAddr, SocketAddr};

const SIGNATURE: [u8; 12] = *b"\r\n\r\n\0\r\nQUIT\n";
/// Version 2, for a connection on behalf of a client.
const PROXY: u8 = 0x21;
const TCP_OVER_IPV4: u8 = 0x11;
const TCP_OVER_IPV6: u8 = 0x21;

/// Returns the header to send before the client's data. `to` is the address that the client connected to.
pub(crate) fn header(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    let (family, addresses) = match (from.ip().to_canonical(), to.ip().to_canonical()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => {
            (TCP_OVER_IPV4, [&from.octets()[..], &to.octets()].concat())
        }
        (from, to) => {
            let octets = |ip: IpAddr| match ip {
                IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
                IpAddr::V6(ip) => ip.octets(),
            };
            (TCP_OVER_IPV6, [octets(from), octets(to)].concat())
        }
    };
    let ports = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
    let length = (addresses.len() + ports.len()) as u16;
    [&SIGNATURE[..], &[PROXY, family], &length.to_be_bytes(), &addresses, &ports].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rest(from: &str, to: &str) -> Vec<u8> {
        let header = header(from.parse().unwrap(), to.parse().unwrap());
        header.strip_prefix(&SIGNATURE).unwrap().to_vec()
    }

    #[test]
    fn header_contains_source_and_destination() {
        let ports = [0x1f, 0x90, 0x01, 0xbb];
        let v4 = [&[0x21, 0x11, 0, 12, 192, 0, 2, 1, 10, 0, 0, 1][..], &ports].concat();
        assert_eq!(rest("192.0.2.1:8080", "10.0.0.1:443"), v4);
        assert_eq!(rest("[::ffff:192.0.2.1]:8080", "[::ffff:10.0.0.1]:443"), v4);
        let v6 = rest("[2001:db8::1]:8080", "10.0.0.1:443");
        assert_eq!(
            (&v6[..4], &v6[4..8], &v6[36..]),
            (&[0x21, 0x21, 0, 36][..], &[0x20, 1, 0xd, 0xb8][..], &ports[..])
        );
    }
}
