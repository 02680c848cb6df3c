//! Communication between hosts on loopback, and rejection of others.

mod malicious;
mod rotation;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::codes::DUPLICATE;
use crate::testing::{
    Host, TEST_TIMEOUT, UdpProxy, admitted, founder, member, now, two_hosts, with_timeout,
};
use crate::tls::PinVerifier;
use muster_model::{Rng, WallSeconds};

const REQUEST_TIMEOUT: Duration = TEST_TIMEOUT;

async fn answer(inbox: &mut mpsc::Receiver<Incoming>) {
    while let Some(incoming) = inbox.recv().await {
        let Incoming::Request { bytes, reply, .. } = incoming else { continue };
        let mut answer = b"heard ".to_vec();
        answer.extend_from_slice(&bytes);
        // The requester may have given up.
        let _ = reply.send(answer.into());
    }
}

/// Sends a request that `to` answers.
async fn round_trip(
    from: &Host,
    to: &mut Host,
    address: SocketAddr,
    bytes: Bytes,
) -> Result<Bytes, TransportError> {
    let id = to.id().clone();
    tokio::select! {
        response = from.transport.request(&id, address, bytes, REQUEST_TIMEOUT) => response,
        () = answer(&mut to.inbox) => panic!("the host stopped"),
    }
}

#[track_caller]
fn assert_refused<T: fmt::Debug>(result: Result<T, TransportError>, case: impl fmt::Display) {
    assert!(matches!(result, Err(TransportError::Refused { .. })), "{case}: {result:?}");
}

/// Establishes a connection without pending messages. Otherwise, an unacknowledged message would be sent again after a
/// disconnect, and arrive before the next one.
async fn connect(from: &Host, to: &mut Host, address: SocketAddr) {
    assert_eq!(round_trip(from, to, address, "before".into()).await.unwrap(), "heard before");
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_arrive_with_the_sender_id() {
    let (mut a, mut b) = two_hosts();
    a.transport.send(b.id(), b.address(), Bytes::from_static(b"to b"));
    assert_eq!(b.message().await, (a.id().clone(), Bytes::from_static(b"to b")));
    b.transport.send_datagram(a.id(), a.address(), Bytes::from_static(b"to a"));
    assert_eq!(a.message().await, (b.id().clone(), Bytes::from_static(b"to a")));
}

#[tokio::test(flavor = "multi_thread")]
async fn message_source_is_the_sender_listen_address() {
    let (a, mut b) = two_hosts();
    a.transport.send(b.id(), b.address(), Bytes::from_static(b"x"));
    match with_timeout("a message", b.inbox.recv()).await {
        Some(Incoming::Message { address, .. }) => assert_eq!(address, a.address()),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_datagram_falls_back_to_a_stream() {
    let (a, mut b) = two_hosts();
    for length in [0, 1, 1100, 1161, 1162, 1163, 1500, 70_000, MESSAGE_MAX] {
        let bytes = Bytes::from(vec![7; length]);
        a.transport.send_datagram(b.id(), b.address(), bytes.clone());
        let (_, received) = b.message().await;
        assert!(received == bytes, "{length} bytes came as {}", received.len());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn simultaneous_dial_loses_no_messages() {
    let (mut a, mut b) = two_hosts();
    let n_messages: usize = 50;
    for n in 0..n_messages {
        let bytes = Bytes::from(n.to_string());
        a.transport.send(b.id(), b.address(), bytes.clone());
        b.transport.send(a.id(), a.address(), bytes);
    }
    for host in [&mut a, &mut b] {
        let mut seen = BTreeSet::new();
        while seen.len() < n_messages {
            let (_, bytes) = host.message().await;
            seen.insert(String::from_utf8(bytes.to_vec()).unwrap());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn both_sides_close_the_same_duplicate_connection() {
    let (mut a, mut b) = two_hosts();
    // Both dial, and each uses its own connection.
    let (from_a, from_b) = (dialled(&a, &b).await, dialled(&b, &a).await);
    a.transport.shared.register(&from_a);
    b.transport.shared.register(&from_b);
    from_a.send_message(Bytes::from_static(b"a")).await.unwrap();
    from_b.send_message(Bytes::from_static(b"b")).await.unwrap();
    a.message().await;
    b.message().await;
    let lower = a.id().min(b.id());
    for (here, there) in [(&a, &b), (&b, &a)] {
        let peer = here.transport.shared.peer(there.id());
        let duplicates = peer.duplicates().unwrap();
        let dialled_by: Vec<_> = duplicates.iter().map(|link| &link.dialled_by).collect();
        assert_eq!(dialled_by, [a.id().max(b.id())]);
        assert_eq!(peer.link().map(|link| link.is_live()), Some(true));
    }
    // Once one side has closed its connection, both use the other one, and nothing is lost.
    for link in a.transport.shared.peer(b.id()).duplicates().unwrap() {
        link.connection.close(DUPLICATE, b"");
    }
    assert_eq!(a.transport.shared.peer(b.id()).link().unwrap().dialled_by, *lower);
    b.transport.send(a.id(), a.address(), Bytes::from_static(b"still"));
    assert_eq!(a.message().await.1, "still");
}

async fn dialled(from: &Host, to: &Host) -> Arc<Link> {
    let name = tls::server_name_for(to.id());
    let dial = from.transport.shared.client_config.clone();
    let connecting =
        from.transport.shared.endpoint.connect_with(dial, to.address(), &name).unwrap();
    let connection = with_timeout("a connection", connecting).await.unwrap();
    Link::new(connection, to.id().clone(), from.id().clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn request_gets_a_response() {
    let (a, mut b) = two_hosts();
    let address = b.address();
    for text in ["one", "two"] {
        let answer = round_trip(&a, &mut b, address, text.into()).await;
        assert_eq!(answer.unwrap(), format!("heard {text}"));
    }
    let large = Bytes::from(vec![1; MESSAGE_MAX + 1]);
    let error = round_trip(&a, &mut b, address, large).await.unwrap_err();
    assert!(matches!(error, TransportError::TooLarge), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unanswered_request_fails_and_notifies_the_peer() {
    let (a, mut b) = two_hosts();
    let limit = Duration::from_millis(300);
    let (to, address) = (b.id().clone(), b.address());
    let request = a.transport.request(&to, address, Bytes::new(), limit);
    let (error, mut reply) = tokio::join!(request, async {
        match with_timeout("a request", b.inbox.recv()).await {
            Some(Incoming::Request { reply, .. }) => reply,
            other => panic!("{other:?}"),
        }
    });
    assert!(matches!(error, Err(TransportError::Late { .. })), "{error:?}");
    with_timeout("word that nobody waits", reply.closed()).await;

    let request = a.transport.request(&to, address, Bytes::new(), REQUEST_TIMEOUT);
    let (error, ()) = tokio::join!(request, async {
        // Drops the reply.
        with_timeout("a request", b.inbox.recv()).await.unwrap();
    });
    assert!(matches!(error, Err(TransportError::NoAnswer { .. })), "{error:?}");
}

/// Returns the next stream.
async fn stream(host: &mut Host) -> (Bytes, SendStream, RecvStream) {
    match with_timeout("a stream", host.inbox.recv()).await {
        Some(Incoming::Stream { header, send, receive, .. }) => (header, send, receive),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_stream_arrives_intact_without_blocking_messages() {
    const MIB: usize = 1024 * 1024;
    let (mut a, mut b) = two_hosts();
    let header = Bytes::from_static(b"image");
    let (to, address) = (b.id().clone(), b.address());
    let (opened, accepted) =
        tokio::join!(a.transport.open(&to, address, header.clone()), stream(&mut b));
    let (_, mut receive) = opened.unwrap();
    let (received, mut send, _) = accepted;
    assert_eq!(received, header);
    let sending = b.supervisor.spawn("sending", async move {
        let piece: Vec<u8> = (0..MIB).map(|n| (n % 251) as u8).collect();
        for _ in 0..64 {
            send.write_all(&piece).await.unwrap();
        }
        send.shutdown().await.unwrap();
    });
    // Nobody reads the stream yet: it stops at its flow-control window, but messages still arrive.
    for n in 0..20 {
        let text = Bytes::from(format!("message {n}"));
        b.transport.send(a.id(), a.address(), text.clone());
        assert_eq!(a.message().await.1, text);
    }
    assert!(!sending.is_finished(), "64 MiB went nowhere");
    let mut piece = vec![0; MIB];
    for n in 0..64 {
        with_timeout("a piece", receive.read_exact(&mut piece)).await.unwrap();
        let right = piece.iter().enumerate().all(|(n, byte)| *byte == (n % 251) as u8);
        assert!(right, "piece {n} is damaged");
    }
    assert_eq!(with_timeout("the end", receive.read(&mut piece)).await.unwrap(), 0);
    sending.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn aborted_stream_is_not_treated_as_complete() {
    let (a, mut b) = two_hosts();
    let (to, address) = (b.id().clone(), b.address());
    let (opened, accepted) =
        tokio::join!(a.transport.open(&to, address, Bytes::new()), stream(&mut b));
    let (_, mut receive) = opened.unwrap();
    let (_, mut send, _) = accepted;
    send.write_all(b"half of it").await.unwrap();
    drop(send);
    let mut all = Vec::new();
    let result = with_timeout("the end", receive.read_to_end(&mut all)).await;
    assert!(result.is_err(), "{all:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn excess_streams_wait_without_blocking_requests() {
    let (a, mut b) = two_hosts();
    let (to, address) = (b.id().clone(), b.address());
    let mut kept = Vec::new();
    let n_streams = endpoint::STREAMS_MAX as usize * 3 / 4;
    for _ in 0..n_streams {
        let (opened, accepted) =
            tokio::join!(a.transport.open(&to, address, Bytes::new()), stream(&mut b));
        kept.push((opened.unwrap(), accepted));
    }
    assert_eq!(round_trip(&a, &mut b, address, "?".into()).await.unwrap(), "heard ?");
    let more = a.transport.open(&to, address, Bytes::new());
    let (more, ()) = tokio::join!(more, async { kept.truncate(n_streams / 2) });
    more.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn host_from_another_cluster_is_rejected() {
    let a = founder();
    let mut stranger = founder();
    // Neither side accepts the other, whoever dials.
    for (from, to) in [(&a, &stranger), (&stranger, &a)] {
        let request = from.transport.request(to.id(), to.address(), "?".into(), REQUEST_TIMEOUT);
        assert_refused(with_timeout("a refusal", request).await, from.id());
    }
    // A host also rejects a stranger that accepts everybody.
    let verifier = Arc::new(PinVerifier::new(a.identity.pin()));
    let mut tls = rustls::ClientConfig::builder_with_provider(muster_runtime::crypto::provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_auth_cert(stranger.identity.chain(), stranger.identity.private_key())
        .unwrap();
    tls.alpn_protocols = vec![ALPN_MEMBER.to_vec()];
    let reason = close_reason(tls, &a).await;
    assert!(is_rejection(&reason), "{reason:?}");
    assert!(stranger.inbox.try_recv().is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn client_without_a_certificate_is_rejected() {
    let mut a = founder();
    let verifier = Arc::new(PinVerifier::new(a.identity.pin()));
    let mut tls = tls::join_client(verifier).unwrap();
    tls.alpn_protocols = vec![ALPN_MEMBER.to_vec()];
    let reason = close_reason(tls, &a).await;
    assert!(is_rejection(&reason), "{reason:?}");
    assert!(a.inbox.try_recv().is_err(), "something of it came through");
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_protocol_is_rejected() {
    let a = founder();
    let mut tls = tls::join_client(Arc::new(PinVerifier::new(a.identity.pin()))).unwrap();
    tls.alpn_protocols = vec![b"muster/999".to_vec()];
    let reason = close_reason(tls, &a).await;
    assert!(is_rejection(&reason), "{reason:?}");
}

/// Connects to `host` with this TLS configuration, sends a message, and returns how the connection ends.
async fn close_reason(tls: rustls::ClientConfig, host: &Host) -> quinn::ConnectionError {
    let client = quinn::Endpoint::client("127.0.0.1:0".parse().unwrap()).unwrap();
    let config = endpoint::client_config(tls).unwrap();
    let name = tls::server_name_for(host.id());
    match with_timeout("a handshake", client.connect_with(config, host.address(), &name).unwrap())
        .await
    {
        Ok(connection) => {
            let link = Link::new(connection, host.id().clone(), "nobody".into());
            let _ = link.send_message(Bytes::from_static(b"let me in")).await;
            with_timeout("the end", link.connection.closed()).await
        }
        Err(reason) => reason,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn host_with_an_unexpected_id_is_rejected() {
    let (a, b) = two_hosts();
    let c = member(&a);
    let error =
        a.transport.request(c.id(), b.address(), "?".into(), REQUEST_TIMEOUT).await.unwrap_err();
    let TransportError::Refused { cause, .. } = error else { panic!("{error:?}") };
    assert!(cause.to_string().contains(b.id().as_str()), "{cause}");
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_host_is_disconnected_and_blocked() {
    let (a, mut b) = two_hosts();
    a.transport.send(b.id(), b.address(), Bytes::from_static(b"hello"));
    b.message().await;
    let link = b.transport.shared.peer(a.id()).link().unwrap();
    a.transport.set_refused(BTreeSet::from([b.id().clone()]));
    let reason = with_timeout("the end", link.connection.closed()).await;
    assert!(is_rejection(&reason), "{reason:?}");
    for (from, to) in [(&a, &b), (&b, &a)] {
        let request = from.transport.request(to.id(), to.address(), "?".into(), REQUEST_TIMEOUT);
        assert_refused(with_timeout("a refusal", request).await, from.id());
    }
    a.transport.set_refused(BTreeSet::new());
    a.transport.send(b.id(), b.address(), Bytes::from_static(b"again"));
    assert_eq!(b.message().await.1, "again");
}

/// Waits until `by` notifies a host that it was removed.
async fn wait_for_removal(host: &mut Host, by: &Host) {
    loop {
        match with_timeout("word of the removal", host.inbox.recv()).await {
            Some(Incoming::Removed { by: sender }) => {
                assert_eq!(sender, *by.id());
                return;
            }
            Some(_) => {}
            None => panic!("the inbox ended"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn row_47_removed_host_is_notified_immediately_and_on_reconnect() {
    let (mut a, mut b) = two_hosts();
    let address = a.address();
    connect(&b, &mut a, address).await;
    a.transport.set_refused(BTreeSet::from([b.id().clone()]));
    wait_for_removal(&mut b, &a).await;
    // It was away for so long that its connection timed out.
    b.restart("127.0.0.1:0".parse().unwrap()).await;
    b.transport.send(a.id(), a.address(), Bytes::from_static(b"I am back"));
    wait_for_removal(&mut b, &a).await;
    assert!(a.inbox.try_recv().is_err(), "something of it came through");
}

const DAY: u64 = 24 * 3600;

async fn can_reach(from: &Host, to: &mut Host) -> Result<(), TransportError> {
    let address = to.address();
    round_trip(from, to, address, "?".into()).await.map(drop)
}

fn know_each_other(a: &Host, b: &Host) {
    a.transport.set_known(BTreeSet::from([b.id().clone()]));
    b.transport.set_known(BTreeSet::from([a.id().clone()]));
}

#[tokio::test(flavor = "multi_thread")]
async fn row_19_members_connect_despite_clock_skew() {
    let mut a = founder();
    let now = now();
    // An hour and ten years ahead and behind, and a board without a clock battery.
    let clocks = [now.0 + 3600, now.0 - 3600, now.0 + 3650 * DAY, now.0 - 3650 * DAY, 60];
    for shown in clocks {
        let clock = WallClock::manual(WallSeconds(shown));
        let identity = admitted(&a, now);
        // As an agent does at its start.
        let identity = identity.renewed(clock.now()).unwrap().unwrap_or(identity);
        let mut b = Host::start(identity, clock.clone());
        know_each_other(&a, &b);
        can_reach(&b, &mut a).await.unwrap_or_else(|error| panic!("{shown}: {error:?}"));
        b.restart("127.0.0.1:0".parse().unwrap()).await;
        know_each_other(&a, &b);
        can_reach(&a, &mut b).await.unwrap_or_else(|error| panic!("{shown}: {error:?}"));
        // A wrong clock admits no removed host.
        b.transport.set_refused(BTreeSet::from([a.id().clone()]));
        assert_refused(can_reach(&b, &mut a).await, shown);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn row_19_host_with_an_unset_clock_verifies_chains_but_not_dates() {
    let a = founder();
    let mut old = Host::start(admitted(&a, WallSeconds(now().0 - 365 * DAY)), WallClock::system());
    let mut stranger = founder();
    let clock = WallClock::manual(WallSeconds(60));
    let b = Host::start(admitted(&a, now()), clock.clone());
    old.transport.set_known(BTreeSet::from([b.id().clone()]));
    can_reach(&b, &mut old).await.unwrap();
    assert_refused(can_reach(&b, &mut stranger).await, "another cluster");
    // Once its clock is correct, dates are checked again.
    clock.set(now());
    let mut other =
        Host::start(admitted(&a, WallSeconds(now().0 - 365 * DAY)), WallClock::system());
    assert_refused(can_reach(&b, &mut other).await, "expired");
}

#[tokio::test(flavor = "multi_thread")]
async fn row_35_invalid_certificates_are_rejected_in_both_directions() {
    let mut a = founder();
    let at = |days: i64| WallSeconds(now().0.checked_add_signed(days * DAY as i64).unwrap());
    let strangers = [
        ("signed by another CA", a.identity.forged(now())),
        ("of another cluster", Identity::make(now()).unwrap()),
        ("expired", admitted(&a, at(-31))),
        ("not yet valid", admitted(&a, at(2))),
        ("removed, though known", admitted(&a, now())),
        ("removed and expired", admitted(&a, at(-31))),
    ];
    for (case, identity) in strangers {
        let mut b = Host::start(identity, WallClock::system());
        let id = b.id().clone();
        a.transport.set_known(BTreeSet::new());
        if case.starts_with("removed") {
            a.transport.set_known(BTreeSet::from([id.clone()]));
            a.transport.set_refused(BTreeSet::from([id.clone()]));
        }
        assert_refused(can_reach(&b, &mut a).await, case);
        assert_refused(can_reach(&a, &mut b).await, case);
        assert!(a.inbox.try_recv().is_err(), "{case}: something of it came through");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn row_35_known_host_renews_and_reconnects_after_years_offline() {
    let mut a = founder();
    let old = admitted(&a, WallSeconds(now().0 - 5 * 365 * DAY));
    let renewed = old.renewed(now()).unwrap().expect("it is due");
    // A certificate that is still valid is accepted everywhere, and an expired one only where the host is known.
    let mut b = Host::start(old, WallClock::system());
    assert!(can_reach(&b, &mut a).await.is_err());
    b.transport.set_identity(renewed).unwrap();
    can_reach(&b, &mut a).await.unwrap();
    can_reach(&a, &mut b).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn renewed_certificate_is_presented_without_closing_connections() {
    let (mut a, b) = two_hosts();
    can_reach(&b, &mut a).await.unwrap();
    let link = b.transport.shared.peer(a.id()).link().unwrap();
    let renewed = b.identity.renewed(WallSeconds(now().0 + 20 * DAY)).unwrap().unwrap();
    b.transport.set_identity(renewed.clone()).unwrap();
    can_reach(&b, &mut a).await.unwrap();
    assert!(link.is_live());
    // Its certificate is not valid at this time, but the host is known.
    a.transport.set_known(BTreeSet::from([b.id().clone()]));
    let other = dialled(&a, &b).await;
    let shown = other.connection.peer_identity().unwrap();
    let shown = shown.downcast::<Vec<CertificateDer<'static>>>().unwrap();
    assert_eq!(*shown, renewed.chain());
    assert!(other.is_live() && link.is_live());
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_host_is_disconnected_even_if_it_sent_nothing() {
    let (mut a, b) = two_hosts();
    let link = dialled(&b, &a).await;
    let known = async {
        while a.transport.shared.peers().get(b.id()).is_none_or(|peer| peer.is_disconnected()) {
            tokio::task::yield_now().await;
        }
    };
    with_timeout("the connection", known).await;
    a.transport.set_refused(BTreeSet::from([b.id().clone()]));
    let reason = with_timeout("the end", link.connection.closed()).await;
    assert!(is_rejection(&reason), "{reason:?}");
    assert!(a.inbox.try_recv().is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_host_is_reachable_immediately() {
    let (mut a, mut b) = two_hosts();
    let address = b.address();
    connect(&a, &mut b, address).await;
    b.restart(address).await;
    let start = Instant::now();
    a.transport.send(b.id(), address, Bytes::from_static(b"after"));
    assert_eq!(b.message().await.1, "after");
    assert!(start.elapsed() < Duration::from_secs(3), "{:?}", start.elapsed());
    b.transport.send(a.id(), a.address(), Bytes::from_static(b"back"));
    assert_eq!(a.message().await.1, "back");
}

#[tokio::test(flavor = "multi_thread")]
async fn host_resets_stale_connections_after_power_loss() {
    let (a, mut b) = two_hosts();
    let address = b.address();
    let proxy = UdpProxy::new(address, &a.supervisor).await;
    connect(&a, &mut b, proxy.address).await;
    let link = a.transport.shared.peer(b.id()).link().unwrap();
    // Nobody receives its close packet, so the connection seems alive.
    proxy.disconnect();
    b.restart(address).await;
    proxy.reconnect();
    assert!(link.is_live());
    let start = Instant::now();
    a.transport.send(b.id(), proxy.address, Bytes::from_static(b"after"));
    assert_eq!(b.message().await.1, "after");
    assert!(start.elapsed() < Duration::from_secs(3), "{:?}", start.elapsed());
    assert!(matches!(link.connection.close_reason(), Some(quinn::ConnectionError::Reset)));
}

#[tokio::test(flavor = "multi_thread")]
async fn send_to_a_dead_address_never_blocks_and_its_queue_is_bounded() {
    let (a, mut b) = two_hosts();
    let address = b.address();
    b.stop().await;
    let start = Instant::now();
    for n in 0..10_000_u32 {
        let bytes = Bytes::from(n.to_string());
        a.transport.send_datagram(b.id(), address, bytes.clone());
        a.transport.send(b.id(), address, bytes);
    }
    let megabytes = Bytes::from(vec![0; MESSAGE_MAX]);
    for _ in 0..10 {
        a.transport.send(b.id(), address, megabytes.clone());
    }
    assert!(start.elapsed() < Duration::from_secs(2), "{:?}", start.elapsed());
    let limit = Duration::from_millis(700);
    let error = a.transport.request(b.id(), address, "?".into(), limit).await.unwrap_err();
    assert!(matches!(error, TransportError::Unreachable { .. }), "{error:?}");
    assert!(error.hint().unwrap().contains("UDP port"));
    // It returns: the last queued messages arrive, but not those that exceeded the queue.
    b.restart(address).await;
    let mut n_arrived = 0;
    a.transport.send(b.id(), address, Bytes::from_static(b"last"));
    while b.message().await.1 != "last" {
        n_arrived += 1;
        assert!(n_arrived <= 200, "the queue is not bounded");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_link_is_used_within_a_second() {
    let (a, mut b) = two_hosts();
    let proxy = UdpProxy::new(b.address(), &a.supervisor).await;
    connect(&a, &mut b, proxy.address).await;
    let link = a.transport.shared.peer(b.id()).link().unwrap();
    proxy.disconnect();
    // Like the core: sends a probe periodically, whether there is a response or not.
    let to = b.id().clone();
    let mut pace = tokio::time::interval(Duration::from_millis(100));
    let mut n: u32 = 0;
    let dead = async {
        // Until the connection times out, and for a few more attempts to dial.
        while link.is_live() || !n.is_multiple_of(50) {
            n += 1;
            pace.tick().await;
            a.transport.send_datagram(&to, proxy.address, Bytes::from(n.to_string()));
        }
    };
    with_timeout("the end of the connection", dead).await;
    proxy.reconnect();
    let start = Instant::now();
    let arrived = async {
        loop {
            pace.tick().await;
            a.transport.send_datagram(&to, proxy.address, Bytes::from_static(b"after"));
            if let Ok(Incoming::Message { .. }) = b.inbox.try_recv() {
                return;
            }
        }
    };
    with_timeout("a probe", arrived).await;
    assert!(start.elapsed() < Duration::from_secs(2), "{:?}", start.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn port_in_use_is_reported() {
    let a = founder();
    let error = Transport::bind(a.start_at(a.address()), &a.supervisor);
    let error = error.unwrap_err();
    assert!(error.to_string().contains(&a.address().to_string()), "{error}");
    assert!(error.hint().unwrap().contains("--listen"));
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_detect_agent_shutdown_immediately() {
    let (a, mut b) = two_hosts();
    a.transport.send(b.id(), b.address(), Bytes::from_static(b"x"));
    b.message().await;
    let link = b.transport.shared.peer(a.id()).link().unwrap();
    a.supervisor.stop().await;
    let reason = with_timeout("the end", link.connection.closed()).await;
    assert!(matches!(reason, quinn::ConnectionError::ApplicationClosed(_)), "{reason:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn row_16_bit_flips_never_corrupt_messages() {
    let (a, mut b) = two_hosts();
    let (mut rng, n_corrupted) = (Rng::new(16), Arc::new(AtomicU32::new(0)));
    let count = Arc::clone(&n_corrupted);
    // Corrupts one in twenty packets of any kind, starting with the handshake.
    let tamper = move |packet: &mut [u8]| {
        if rng.below(20) == 0 {
            let at = rng.below(packet.len() as u64) as usize;
            packet[at] ^= 1 << rng.below(8);
            count.fetch_add(1, Ordering::Relaxed);
        }
    };
    let proxy = UdpProxy::with_tamper(b.address(), &a.supervisor, tamper).await;
    for n in 0..100_u32 {
        let message = Bytes::from(n.to_string().repeat(500));
        a.transport.send(b.id(), proxy.address, message.clone());
        // An unacknowledged message may arrive twice in a row.
        let received = loop {
            let (from, received) = b.message().await;
            assert_eq!(from, *a.id());
            if n == 0 || received != (n - 1).to_string().repeat(500) {
                break received;
            }
        };
        assert_eq!(received, message, "message {n} was changed");
    }
    assert!(n_corrupted.load(Ordering::Relaxed) > 0, "no packet was spoiled");
}
