//! Sends a tunnel's packets in QUIC datagrams, for agents that only support that.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use quinn::{Connection, SendDatagramError};

use super::{BATCH_SIZE, Sent};

/// Maximum time a packet waits for space in the send buffer. Holding back senders is better than dropping packets, but
/// one host must not delay packets for all others.
const SEND_TIMEOUT: Duration = Duration::from_millis(2);

/// The sending end.
#[derive(Default)]
pub(super) struct Datagrams {
    /// A packet timed out waiting for space. Until there is space again, packets are dropped without waiting.
    is_stuck: AtomicBool,
}

impl Datagrams {
    /// See [`super::Tunnel::send`].
    pub(super) async fn send(&self, connection: &Connection, packets: &[&[u8]]) -> Sent {
        let mut sent = Sent::default();
        for packet in packets {
            let result = self.send_one(connection, Bytes::copy_from_slice(packet)).await;
            self.is_stuck.store(result.is_none(), Ordering::Relaxed);
            match result {
                Some(Ok(())) => {
                    sent.packets += 1;
                    sent.bytes += packet.len();
                }
                Some(Err(SendDatagramError::TooLarge)) => sent.too_large += 1,
                Some(Err(_)) => sent.closed += 1,
                None => sent.full += 1,
            }
        }
        sent
    }

    /// Returns `None` if the send buffer is full.
    async fn send_one(
        &self,
        connection: &Connection,
        packet: Bytes,
    ) -> Option<Result<(), SendDatagramError>> {
        if connection.datagram_send_buffer_space() >= packet.len() {
            return Some(connection.send_datagram(packet));
        }
        if self.is_stuck.load(Ordering::Relaxed) {
            return None;
        }
        tokio::time::timeout(SEND_TIMEOUT, connection.send_datagram_wait(packet)).await.ok()
    }
}

/// See [`super::Tunnel::receive`].
pub(super) async fn receive(connection: &Connection, packets: &mut Vec<Bytes>) -> bool {
    while packets.is_empty() {
        let Ok(first) = connection.read_datagram().await else { return false };
        let more = std::iter::from_fn(|| connection.read_datagram().now_or_never()?.ok());
        // An empty datagram only tests the tunnel.
        let all = std::iter::once(first).chain(more).take(BATCH_SIZE);
        packets.extend(all.filter(|packet| !packet.is_empty()));
    }
    true
}
