//! A valid token can be used once, and each rejection has a specific reason.

use std::path::Path;

use super::*;
use crate::clock::WallClock;
use crate::incoming::Incoming;
use crate::store::encryption::Encryption;
use crate::testing::{Host, founder, now, token_limits, two_hosts, with_timeout};

fn join_params() -> JoinParams {
    JoinParams {
        name: Some("attic".to_owned()),
        port: 7400,
        advertise: None,
        agent_version: "0.1.0".to_owned(),
    }
}

/// Joins while the issuer's agent responds with `verdict`, if it is asked at all.
async fn join_with(
    host: &mut Host,
    token: &Token,
    params: JoinParams,
    verdict: Result<Bytes, JoinRefused>,
) -> (Result<Joined, JoinError>, Option<(SocketAddr, JoinHello)>) {
    let mut received = None;
    let agent = async {
        while let Some(incoming) = host.inbox.recv().await {
            if let Incoming::Join { address, hello, reply } = incoming {
                received = Some((address, hello));
                reply.send(verdict.clone()).unwrap();
            }
        }
    };
    let joined = tokio::select! {
        joined = with_timeout("an answer", join(token, params)) => joined,
        () = agent => panic!("the inbox ended"),
    };
    (joined, received)
}

/// Joins through an agent that admits everybody.
async fn try_join(host: &mut Host, token: &Token) -> Result<Joined, JoinError> {
    host.while_answering(welcome(), join(token, join_params())).await
}

fn welcome() -> Result<Bytes, JoinRefused> {
    Ok(Bytes::from_static(b"{\"slice\":\"10.208.1.0/24\"}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn joined_host_is_a_full_member() {
    let mut a = founder();
    let text = a.token().to_string();
    let (joined, received) =
        join_with(&mut a, &text.parse().unwrap(), join_params(), welcome()).await;
    let joined = joined.unwrap();
    assert_eq!(joined.identity.cluster(), a.identity.cluster());
    assert_eq!(joined.issuer, *a.id());
    assert_eq!(joined.issuer_address, a.address());
    assert_eq!(joined.address, "127.0.0.1:7400".parse().unwrap());
    assert_eq!(joined.welcome, welcome().unwrap());
    let (address, hello) = received.unwrap();
    assert_eq!(address, joined.address);
    assert_eq!(hello.host, *joined.identity.host());
    assert_eq!(hello.name.as_deref(), Some("attic"));

    // The identity can be stored, communicates with the issuer, and can admit the next host.
    let dir = tempfile::tempdir().unwrap();
    joined.identity.save(dir.path(), &Encryption::default()).unwrap();
    let identity = Identity::load(dir.path(), &Encryption::default()).unwrap().unwrap();
    let mut b = Host::start(identity, WallClock::system());
    b.transport.send(a.id(), a.address(), Bytes::from_static(b"I am in"));
    assert_eq!(a.message().await, (b.id().clone(), Bytes::from_static(b"I am in")));
    let token = b.token();
    let third = try_join(&mut b, &token).await;
    assert_eq!(third.unwrap().identity.cluster(), a.identity.cluster());
}

#[tokio::test(flavor = "multi_thread")]
async fn advertised_address_is_used() {
    let mut a = founder();
    let token = a.token();
    let advertise: SocketAddr = "203.0.113.5:9000".parse().unwrap();
    let params = JoinParams { advertise: Some(advertise), ..join_params() };
    let (joined, received) = join_with(&mut a, &token, params, welcome()).await;
    assert_eq!(joined.unwrap().address, advertise);
    assert_eq!(received.unwrap().0, advertise);
}

#[tokio::test(flavor = "multi_thread")]
async fn row_34_single_use_token_admits_one_of_two_concurrent_joins() {
    let mut a = founder();
    let token = a.token();
    let both = async { tokio::join!(join(&token, join_params()), join(&token, join_params())) };
    let (first, second) = a.while_answering(welcome(), both).await;
    let refused = match (first, second) {
        (Ok(_), Err(error)) | (Err(error), Ok(_)) => error,
        other => panic!("not one of two: {other:?}"),
    };
    assert!(matches!(refused, JoinError::Used), "{refused:?}");
    let (third, received) = join_with(&mut a, &token, join_params(), welcome()).await;
    assert!(matches!(third, Err(JoinError::Used)), "{third:?}");
    assert_eq!(received, None, "the agent was asked for a spent token");
    let mut tries = a.redeem_results();
    tries.sort();
    let used = "refused: this token was already used";
    assert_eq!(tries, ["done", used, used]);
}

#[tokio::test(flavor = "multi_thread")]
async fn row_34_reusable_token_enforces_its_use_limit() {
    let mut a = founder();
    let token = a.token_with(token_limits(now(), 2));
    let refused = JoinRefused { message: "no".to_owned(), hint: None };
    // A host that the agent rejects does not count.
    let (joined, _) = join_with(&mut a, &token, join_params(), Err(refused)).await;
    assert!(matches!(joined, Err(JoinError::Refused(_))), "{joined:?}");
    for _ in 0..2 {
        try_join(&mut a, &token).await.unwrap();
    }
    let third = try_join(&mut a, &token).await;
    assert!(matches!(third, Err(JoinError::Used)), "{third:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn row_34_secrets_are_stored_hashed() {
    let a = founder();
    let token = a.token();
    let text = token.to_string();
    let entries = |path: &Path| std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let (folders, mut files): (Vec<_>, Vec<_>) = entries(a.dir()).partition(|path| path.is_dir());
    files.extend(folders.iter().flat_map(|folder| entries(folder)));
    assert!(files.len() >= 2, "{files:?}");
    for path in files {
        let bytes = std::fs::read(&path).unwrap();
        let hex = HEXLOWER.encode(&token.secret.0);
        for secret in [&token.secret.0[..], hex.as_bytes(), text.as_bytes()] {
            let found = bytes.windows(secret.len()).any(|window| window == secret);
            assert!(!found, "{} holds the secret", path.display());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn spent_token_stays_spent_after_a_restart() {
    let mut a = founder();
    let token = a.token();
    try_join(&mut a, &token).await.unwrap();
    let address = a.address();
    a.restart(address).await;
    let second = try_join(&mut a, &token).await;
    assert!(matches!(second, Err(JoinError::Used)), "{second:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn row_34_expired_token_is_reported() {
    let mut a = founder();
    let past = muster_model::WallSeconds(now().0 - 1000);
    let token = a.token_with(token_limits(past, 1));
    let error = try_join(&mut a, &token).await.unwrap_err();
    assert!(matches!(error, JoinError::Expired), "{error:?}");
    assert_eq!(a.redeem_results(), ["refused: this token has expired"]);
    assert!(error.hint().unwrap().contains("muster access token"));
}

#[tokio::test(flavor = "multi_thread")]
async fn token_is_valid_only_at_its_issuer() {
    let (mut a, b) = two_hosts();
    let token = Token { addresses: vec![a.address()], ..b.token() };
    let (joined, received) = join_with(&mut a, &token, join_params(), welcome()).await;
    let error = joined.unwrap_err();
    assert!(matches!(error, JoinError::Unknown { .. }), "{error:?}");
    assert!(error.hint().unwrap().contains("only the host that created"));
    assert_eq!(received, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn row_34_wrong_cluster_is_reported_without_sending_the_secret() {
    let mut a = founder();
    let other = founder();
    let stray = Token { addresses: vec![a.address()], ..other.token() };
    let (joined, received) = join_with(&mut a, &stray, join_params(), welcome()).await;
    let error = joined.unwrap_err();
    assert!(matches!(error, JoinError::OtherCluster { .. }), "{error:?}");
    assert_eq!(received, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_host_can_reuse_its_token() {
    let mut a = founder();
    let token = a.token();
    let refused = JoinRefused {
        message: "the name `attic` is taken".to_owned(),
        hint: Some("choose another with `--name`".to_owned()),
    };
    let (joined, _) = join_with(&mut a, &token, join_params(), Err(refused.clone())).await;
    let error = joined.unwrap_err();
    assert_eq!(error.to_string(), refused.message);
    assert_eq!(error.hint(), refused.hint);
    try_join(&mut a, &token).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn join_falls_back_to_another_token_address() {
    let mut a = founder();
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let mut token = a.token();
    token.addresses.insert(0, silent.local_addr().unwrap());
    let joined = try_join(&mut a, &token).await;
    assert_eq!(joined.unwrap().issuer_address, a.address());
}

#[tokio::test(flavor = "multi_thread")]
async fn unresponsive_issuer_times_out() {
    let a = founder();
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    let token = Token { addresses: vec![address], ..a.token() };
    let error = with_timeout("an answer", join(&token, join_params())).await.unwrap_err();
    assert_eq!(error.to_string(), format!("no response from UDP {address}"));
    assert!(error.hint().unwrap().contains(&address.port().to_string()));
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_clients_do_not_affect_members_and_joins_report_busy() {
    let (a, mut b) = two_hosts();
    let token = a.token();
    let mut idle = Vec::new();
    let error = loop {
        // A silent client keeps its slot for a while.
        idle.push(connect(&token).await.unwrap());
        if let Err(error @ JoinError::Unable { .. }) = join_with_unknown_secret(&token).await {
            break error;
        }
        assert!(idle.len() < 40, "places are not bounded");
    };
    assert!(error.to_string().contains("too many hosts"), "{error}");
    a.transport.send(b.id(), b.address(), Bytes::from_static(b"undisturbed"));
    assert_eq!(b.message().await.1, "undisturbed");
    b.transport.send(a.id(), a.address(), Bytes::from_static(b"x"));
}

/// Joins with an unknown secret. The issuer rejects it without asking the agent.
async fn join_with_unknown_secret(token: &Token) -> Result<Joined, JoinError> {
    let wrong = Token { secret: crate::Secret::random(), ..token.clone() };
    with_timeout("an answer", join(&wrong, join_params())).await
}

#[tokio::test(flavor = "multi_thread")]
async fn join_requires_proof_of_key_possession() {
    let a = founder();
    let token = a.token();
    let (connection, _) = connect(&token).await.unwrap();
    let key = HostKey::generate().unwrap();
    let request = JoinRequest {
        version: VERSION,
        proof: Proof {
            secret: HEXLOWER.encode(&token.secret.0),
            public_key: BASE64.encode(key.public_key()),
            // Valid, but for another session.
            proof: BASE64.encode(&key.sign(&[7; 32]).unwrap()),
        },
        name: None,
        port: 1,
        advertise: None,
        agent_version: String::new(),
    };
    let answer = raw_response(&connection, &serde_json::to_vec(&request).unwrap()).await;
    let JoinResponse::Unable(reason) = answer else { panic!("it was not refused") };
    assert_eq!(reason, "the client did not prove possession of its key");
}

#[tokio::test(flavor = "multi_thread")]
async fn version_mismatch_is_reported() {
    let a = founder();
    let (connection, _) = connect(&a.token()).await.unwrap();
    let answer = raw_response(&connection, b"{\"version\":99,\"all\":\"different\"}").await;
    assert!(matches!(answer, JoinResponse::Version(VERSION)));
}

async fn raw_response(connection: &Connection, bytes: &[u8]) -> JoinResponse {
    let (mut send, mut receive) = connection.open_bi().await.unwrap();
    send.write_all(bytes).await.unwrap();
    send.finish().unwrap();
    let answer = with_timeout("an answer", receive.read_to_end(MESSAGE_MAX)).await.unwrap();
    serde_json::from_slice(&answer).unwrap()
}
