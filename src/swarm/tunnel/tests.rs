//! Tunnels on loopback: packets in both directions, and rejected peers.

use std::collections::BTreeSet;

use tokio::sync::watch;

use super::*;
use crate::incoming::Incoming;
use crate::testing::{Host, check_carries, founder, member, opened, soon};
use crate::tls::{ALPN_DATAGRAMS, Ground, Members};
use crate::transport::TransportError;
use crate::tunnels::TUNNELS_OF_ONE_MAX;

/// Opens a tunnel like an agent that only knows QUIC datagrams. Returns both ends.
async fn opened_by_older(from: &Host, to: &mut Host) -> (Tunnel, Tunnel) {
    let ground = Ground {
        trust: watch::channel(from.identity.trust().unwrap()).1,
        shown: watch::channel(tls::certified(&from.identity).unwrap()).1,
        members: watch::channel(Members::default()).1,
        clock: from.clock.clone(),
    };
    let client = endpoint::tunnel_client(tls::client(&ground, ALPN_DATAGRAMS).unwrap()).unwrap();
    let opening = from.transport.shared.open_tunnel(&client, to.id(), to.address());
    let ours = soon("a tunnel", opening).await.unwrap();
    assert!(matches!(ours.carrier, Carrier::Datagrams(_)));
    (ours, to.tunnel().await)
}

async fn send(tunnel: &Tunnel, packets: &[&[u8]]) -> Sent {
    tunnel.send(packets, &mut Vec::new()).await
}

/// A client may only learn about its rejection after it has completed the handshake (RFC 8446, 2).
async fn comes_to_nothing(from: &Host, to: &mut Host) {
    match soon("an answer", from.transport.tunnel(to.id(), to.address())).await {
        Err(error) => assert!(matches!(error, TransportError::Refused { .. }), "{error:?}"),
        Ok(tunnel) => soon("the end", tunnel.ended()).await,
    }
    while let Ok(incoming) = to.inbox.try_recv() {
        assert!(!matches!(incoming, Incoming::Tunnel(_)), "it was let in");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn packets_of_any_size_go_both_ways_with_current_and_older_agents() {
    let a = founder();
    let mut b = member(&a);
    for (at_a, at_b) in [opened(&a, &mut b).await, opened_by_older(&a, &mut b).await] {
        assert_eq!((at_a.peer(), at_b.peer()), (b.id(), a.id()));
        for (from, to) in [(&at_a, &at_b), (&at_b, &at_a)] {
            let most = from.packet_max();
            assert!(most > 1000, "{most} bytes are less than a path must carry");
            check_carries(from, to, &[most]).await;
            check_carries(from, to, &[20, 900, 900, 30, 900, most, most, 1]).await;
            // More than the kernel takes at once.
            check_carries(from, to, &[1000; 70]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_probes_go_through_quic() {
    let a = founder();
    let mut b = member(&a);
    let (at_a, at_b) = opened(&a, &mut b).await;
    for _ in 0..100 {
        check_carries(&at_a, &at_b, &[1000; 10]).await;
    }
    let datagrams = || at_a.connection.stats().frame_tx.datagram;
    soon("a probe", async {
        while datagrams() == 0 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    // At most one for each call.
    assert!(datagrams() <= 100, "{} datagrams", datagrams());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_way_that_carries_jumbo_frames_is_found_to() {
    let a = founder();
    let mut b = member(&a);
    let (at_a, at_b) = opened(&a, &mut b).await;
    // Loopback has a larger MTU than jumbo frames.
    let grown = async {
        while at_a.packet_max() < 6_400 {
            tokio::task::yield_now().await;
        }
    };
    soon("large packets", grown).await;
    check_carries(&at_a, &at_b, &[at_a.packet_max(); 12]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_packet_that_is_too_large_is_refused_and_the_next_one_gets_through() {
    let a = founder();
    let mut b = member(&a);
    for (at_a, at_b) in [opened(&a, &mut b).await, opened_by_older(&a, &mut b).await] {
        let sent = send(&at_a, &[&[0; 60_000], b"small"]).await;
        assert_eq!(sent, Sent { packets: 1, bytes: 5, too_large: 1, ..Sent::default() });
        let mut packets = Vec::new();
        assert!(soon("a packet", at_b.receive(&mut packets)).await);
        assert_eq!(packets, ["small"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_is_removed_loses_its_tunnels_and_gets_no_other() {
    let mut a = founder();
    let mut b = member(&a);
    let (at_a, at_b) = opened(&a, &mut b).await;
    assert_eq!(send(&at_b, &[b"late"]).await.packets, 1);
    a.transport.set_refused(BTreeSet::from([b.id().clone()]));
    soon("the end", at_a.ended()).await;
    for tunnel in [&at_a, &at_b] {
        assert!(!soon("the end", tunnel.receive(&mut Vec::new())).await);
    }
    assert_eq!(send(&at_a, &[b"x"]).await, Sent { closed: 1, ..Sent::default() });
    comes_to_nothing(&b, &mut a).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_of_another_cluster_gets_no_tunnel() {
    let (mut a, stranger) = (founder(), founder());
    comes_to_nothing(&stranger, &mut a).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_host_cannot_have_any_number_of_tunnels() {
    let a = founder();
    let mut b = member(&a);
    let mut kept = Vec::new();
    for _ in 0..TUNNELS_OF_ONE_MAX {
        kept.push(opened(&a, &mut b).await);
    }
    let more = soon("an answer", a.transport.tunnel(b.id(), b.address())).await;
    assert!(matches!(more, Err(TransportError::Refused { .. })), "{more:?}");
    let (here, there) = &kept[0];
    here.close();
    soon("the end", there.ended()).await;
    opened(&a, &mut b).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_nobody_reads_is_dropped_and_holds_nobody_up() {
    let a = founder();
    let mut b = member(&a);
    let (at_a, at_b) = opened(&a, &mut b).await;
    for _ in 0..10_000 {
        assert_eq!(soon("room", send(&at_a, &[&[1; 1000]])).await.packets, 1);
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
    soon("a new packet", recovers).await;
    assert!(n_old < 10_000, "nothing was dropped");
}
