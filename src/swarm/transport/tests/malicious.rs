//! Malicious peers: invalid frames, endless streams, and floods.

use super::*;
use crate::join::join;
use crate::testing::unnamed_host;

#[tokio::test(flavor = "multi_thread")]
async fn row_37_malformed_frames_are_rejected_safely() {
    let (mut a, b) = two_hosts();
    let link = dialled(&b, &a).await;
    let frames: Vec<Vec<u8>> = vec![
        vec![],
        vec![0],
        vec![9; 100],
        vec![0xff; 1000],
        // A long-lived stream whose header claims to have 4 GiB.
        vec![3, 0xff, 0xff, 0xff, 0xff],
        // Streams that are truncated within the length and within the header.
        vec![3, 0],
        vec![3, 0, 0, 1, 0, 7],
    ];
    for frame in &frames {
        let (mut send, mut receive) = link.connection.open_bi().await.unwrap();
        send.write_all(frame).await.unwrap();
        send.finish().unwrap();
        let answer = with_timeout("a refusal", receive.read_to_end(100)).await;
        assert!(answer.is_err(), "{frame:?} was answered with {answer:?}");
        let mut uni = link.connection.open_uni().await.unwrap();
        // A message can have any content, which the agent interprets.
        if frame.first() != Some(&1) {
            uni.write_all(frame).await.unwrap();
            uni.finish().unwrap();
        }
        if frame.len() < 1000 {
            link.connection.send_datagram(Bytes::from(frame.clone())).unwrap();
        }
    }
    can_reach(&b, &mut a).await.unwrap();
    assert!(link.is_live());
    assert!(a.inbox.try_recv().is_err(), "something without sense came through");
}

#[tokio::test(flavor = "multi_thread")]
async fn row_37_member_cannot_exceed_the_stream_limit_or_block_others() {
    let (mut a, b) = two_hosts();
    let c = member(&a);
    let link = dialled(&b, &a).await;
    let mut open = Vec::new();
    // It sends one byte on each stream, then nothing.
    let flood = async {
        loop {
            let mut stream = link.connection.open_uni().await.unwrap();
            stream.write_all(&[1]).await.unwrap();
            open.push(stream);
        }
    };
    let stopped = tokio::time::timeout(Duration::from_millis(500), flood).await;
    assert!(stopped.is_err(), "streams have no bound");
    assert_eq!(open.len(), endpoint::STREAMS_MAX as usize);
    can_reach(&c, &mut a).await.unwrap();
    can_reach(&b, &mut a).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn row_37_handshake_flood_does_not_affect_members() {
    let (mut a, b) = two_hosts();
    can_reach(&b, &mut a).await.unwrap();
    let mut flood = Vec::new();
    for _ in 0..4 {
        let client = quinn::Endpoint::client("127.0.0.1:0".parse().unwrap()).unwrap();
        for _ in 0..500 {
            let tls = tls::join_client(Arc::new(PinVerifier::new([0; 32]))).unwrap();
            let config = endpoint::client_config(tls).unwrap();
            flood.push(client.connect_with(config, a.address(), "join.muster").unwrap());
        }
        flood.truncate(1000);
        can_reach(&b, &mut a).await.unwrap();
    }
    drop(flood);
    // A new member is admitted afterwards.
    let c = member(&a);
    can_reach(&c, &mut a).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn row_37_malformed_requests_do_not_consume_the_token() {
    let mut a = founder();
    let token = a.token();
    for bytes in [&b""[..], b"{", b"{\"version\":1}", &[0xff; 70_000], b"[1,2,3]"] {
        let tls = tls::join_client(Arc::new(PinVerifier::new(a.identity.pin()))).unwrap();
        let client = quinn::Endpoint::client("127.0.0.1:0".parse().unwrap()).unwrap();
        let config = endpoint::client_config(tls).unwrap();
        let connecting = client.connect_with(config, a.address(), "join.muster").unwrap();
        let connection = with_timeout("a connection", connecting).await.unwrap();
        let (mut send, mut receive) = connection.open_bi().await.unwrap();
        // It may be reset while data is still being sent.
        let _ = send.write_all(bytes).await;
        let _ = send.finish();
        let _ = with_timeout("an end", receive.read_to_end(10_000)).await;
    }
    a.while_answering(Ok("welcome".into()), join(&token, unnamed_host())).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn row_36_certificate_with_another_role_cannot_act_as_a_host() {
    let mut a = founder();
    for role in ["operator", "viewer", "", "Member"] {
        let mut b = Host::start(a.identity.with_role(role, now()), WallClock::system());
        a.transport.set_known(BTreeSet::from([b.id().clone()]));
        assert_refused(can_reach(&b, &mut a).await, role);
        assert_refused(can_reach(&a, &mut b).await, role);
    }
}
