//! Tunnels on loopback: packets in both directions, and rejected peers.

use std::collections::BTreeSet;

use tokio::sync::watch;

use super::*;
use crate::incoming::Incoming;
use crate::testing::{Host, assert_delivers, founder, tunnel_pair, two_hosts, with_timeout};
use crate::tls::{ALPN_DATAGRAMS, Members, TlsContext};
use crate::transport::{TransportError, endpoint};
use crate::tunnels::TUNNELS_PER_PEER_MAX;

/// Opens a tunnel like an agent that only knows QUIC datagrams. Returns both ends.
async fn legacy_tunnel_pair(from: &Host, to: &mut Host) -> (Tunnel, Tunnel) {
    let context = TlsContext {
        trust: watch::channel(from.identity.trust().unwrap()).1,
        certificates: watch::channel(tls::certified_keys(&from.identity).unwrap()).1,
        members: watch::channel(Members::default()).1,
        clock: from.clock.clone(),
    };
    let client = endpoint::tunnel_client(tls::client(&context, ALPN_DATAGRAMS).unwrap()).unwrap();
    let opening = from.transport.shared.open_tunnel(&client, to.id(), to.address());
    let ours = with_timeout("a tunnel", opening).await.unwrap();
    assert!(!ours.has_key_exchange());
    (ours, to.tunnel().await)
}

async fn send(tunnel: &Tunnel, packets: &[&[u8]]) -> Sent {
    tunnel.send(packets, &mut Vec::new()).await
}

/// A client may only learn about its rejection after it has completed the handshake (RFC 8446, 2).
async fn assert_rejected(from: &Host, to: &mut Host) {
    match with_timeout("an answer", from.transport.tunnel(to.id(), to.address())).await {
        Err(error) => assert!(matches!(error, TransportError::Refused { .. }), "{error:?}"),
        Ok(tunnel) => with_timeout("the end", tunnel.ended()).await,
    }
    while let Ok(incoming) = to.inbox.try_recv() {
        assert!(!matches!(incoming, Incoming::Tunnel(_)), "it was let in");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn packets_of_any_size_go_both_ways_with_current_and_older_agents() {
    let (a, mut b) = two_hosts();
    for (at_a, at_b) in [tunnel_pair(&a, &mut b).await, legacy_tunnel_pair(&a, &mut b).await] {
        assert_eq!((at_a.peer(), at_b.peer()), (b.id(), a.id()));
        for (from, to) in [(&at_a, &at_b), (&at_b, &at_a)] {
            let most = from.packet_max();
            assert!(most > 1000, "{most} bytes are less than a path must carry");
            assert_delivers(from, to, &[most]).await;
            assert_delivers(from, to, &[20, 900, 900, 30, 900, most, most, 1]).await;
            // More than the kernel takes at once.
            assert_delivers(from, to, &[1000; 70]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn both_ends_get_the_same_keys_and_use_aes_only_if_both_prefer_it() {
    let (aes, chacha) = (Cipher::Aes256Gcm, Cipher::ChaCha20Poly1305);
    let (a, mut b) = two_hosts();
    let mut secrets = BTreeSet::new();
    for (first, second, chosen) in [(aes, aes, aes), (aes, chacha, chacha), (chacha, aes, chacha)] {
        let (at_a, at_b) = tunnel_pair(&a, &mut b).await;
        assert!(at_a.has_key_exchange() && at_b.has_key_exchange());
        let both = async { tokio::join!(at_a.exchange_keys(first), at_b.exchange_keys(second)) };
        let (Some(ours), Some(theirs)) = with_timeout("keys", both).await else {
            panic!("no keys")
        };
        for (sent, received) in [(ours.outgoing, theirs.incoming), (theirs.outgoing, ours.incoming)]
        {
            assert_eq!((sent.session, sent.secret), (received.session, received.secret));
            assert_eq!((sent.cipher, received.cipher), (chosen, chosen));
            assert!(secrets.insert(sent.secret), "a key is used twice");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mtu_discovery_detects_jumbo_frames() {
    let (a, mut b) = two_hosts();
    let (at_a, at_b) = tunnel_pair(&a, &mut b).await;
    // Loopback has a larger MTU than jumbo frames.
    let grown = async {
        while at_a.packet_max() < 6_400 {
            tokio::task::yield_now().await;
        }
    };
    with_timeout("large packets", grown).await;
    assert_delivers(&at_a, &at_b, &[at_a.packet_max(); 12]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_packet_is_rejected_without_blocking_the_next() {
    let (a, mut b) = two_hosts();
    for (at_a, at_b) in [tunnel_pair(&a, &mut b).await, legacy_tunnel_pair(&a, &mut b).await] {
        let sent = send(&at_a, &[&[0; 60_000], b"small"]).await;
        assert_eq!(sent, Sent { packets: 1, bytes: 5, too_large: 1, ..Sent::default() });
        let mut packets = Vec::new();
        assert!(with_timeout("a packet", at_b.receive(&mut packets)).await);
        assert_eq!(packets, ["small"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_host_loses_its_tunnels_and_cannot_reopen_them() {
    let (mut a, mut b) = two_hosts();
    let (at_a, at_b) = tunnel_pair(&a, &mut b).await;

    a.transport.set_refused(BTreeSet::from([b.id().clone()]));
    with_timeout("the end", at_a.ended()).await;
    for tunnel in [&at_a, &at_b] {
        assert!(!with_timeout("the end", tunnel.receive(&mut Vec::new())).await);
    }
    assert_eq!(send(&at_a, &[b"x"]).await, Sent { closed: 1, ..Sent::default() });
    assert_rejected(&b, &mut a).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_from_another_cluster_cannot_open_a_tunnel() {
    let (mut a, stranger) = (founder(), founder());
    assert_rejected(&stranger, &mut a).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tunnels_are_limited_per_host() {
    let (a, mut b) = two_hosts();
    let mut kept = Vec::new();
    for _ in 0..TUNNELS_PER_PEER_MAX {
        kept.push(tunnel_pair(&a, &mut b).await);
    }
    let more = with_timeout("an answer", a.transport.tunnel(b.id(), b.address())).await;
    assert!(matches!(more, Err(TransportError::Refused { .. })), "{more:?}");
    let (here, there) = &kept[0];
    here.close();
    with_timeout("the end", there.ended()).await;
    tunnel_pair(&a, &mut b).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_packets_are_dropped_without_blocking() {
    let (a, mut b) = two_hosts();
    let (at_a, at_b) = tunnel_pair(&a, &mut b).await;
    for _ in 0..10_000 {
        let sent = with_timeout("room", send(&at_a, &[&[1; 1000]])).await;
        assert_eq!(sent.packets + sent.full, 1);
    }
    // Far more was sent than the queue holds. New packets arrive once it is read again.
    let (mut packets, mut n_old) = (Vec::new(), 0);
    let recovers = async {
        while packets.last().is_none_or(|packet| packet != "new") {
            send(&at_a, &[b"new"]).await;
            assert!(at_b.receive(&mut packets).await, "the tunnel ended");
            n_old += packets.len();
        }
    };
    with_timeout("a new packet", recovers).await;
    assert!(n_old < 10_000, "nothing was dropped");
}
