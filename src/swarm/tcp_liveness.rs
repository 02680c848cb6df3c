//! Detects whether a machine is up, even if its agent is not running.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

/// Timeout. Allows for one lost packet, which the kernel sends again after one second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns true if the host at `address` accepts or refuses a TCP connection. Nothing needs to listen there: the kernel
/// answers for closed ports with a reset (RFC 9293, 3.10.7.1).
pub async fn tcp_probe(address: SocketAddr) -> bool {
    match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => error.kind() == ErrorKind::ConnectionRefused,
        Err(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn probe_succeeds_with_or_without_a_listener() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("loopback");
        let address = listener.local_addr().expect("bound");
        assert!(tcp_probe(address).await);
        drop(listener);
        assert!(tcp_probe(address).await);
    }

    #[tokio::test]
    async fn probe_fails_for_an_unreachable_address() {
        // TCP cannot connect to a broadcast address.
        assert!(!tcp_probe("255.255.255.255:9".parse().expect("an address")).await);
    }
}
