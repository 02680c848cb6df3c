//! Operators need an invitation, can only use the API, and are disconnected as soon as they are removed.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UdpSocket;
use tokio::time::Instant;

use super::*;
use crate::audit::Actor;
use crate::clock::WallClock;
use crate::identity::{Credentials, HostKey};
use crate::join::{Enrolled, JoinError, JoinRefused, enrol, join};
use crate::remote::{Remote, RemoteError};
use crate::store::encryption::Encryption;
use crate::testing::{
    Host, founder, member, now, operator, token_limits, two_hosts, unnamed_host, with_timeout,
};
use crate::tls::{self, ALPN_API, ALPN_MEMBER, Members, TlsContext};
use crate::token::Token;
use crate::tokens::Invitation;
use muster_model::{HostId, Role, WallSeconds};

fn invitation(host: &Host, role: Role, now: WallSeconds) -> Token {
    let (name, invited_by) = ("anna".to_owned(), "local".to_owned());
    let invitation = Invitation { name, role, invited_by };
    let (addresses, limits) = (vec![host.address()], token_limits(now, 1));
    host.tokens.invite(&host.identity, addresses, limits, invitation, &Actor::local()).unwrap()
}

/// Processes incoming data: admits everybody, and answers API calls with the caller's identity.
async fn serve(host: &mut Host) {
    while let Some(incoming) = host.inbox.recv().await {
        match incoming {
            Incoming::Call { caller, mut stream } => {
                let message = format!("{} {} {}", caller.id, caller.name, caller.role);
                let mut buffer = [0; 2];
                // The caller may be gone.
                if stream.read_exact(&mut buffer).await.is_ok() {
                    let _ = stream.write_all(message.as_bytes()).await;
                    let _ = stream.shutdown().await;
                }
            }
            Incoming::Enrol { reply, .. } => drop(reply.send(Ok(Bytes::from_static(b"hello")))),
            Incoming::Join { reply, .. } => drop(reply.send(Ok(Bytes::from_static(b"{}")))),
            Incoming::Message { .. }
            | Incoming::Request { .. }
            | Incoming::Stream { .. }
            | Incoming::Tunnel(_)
            | Incoming::Removed { .. } => {}
        }
    }
}

/// Runs something while the host serves requests.
async fn while_serving<T>(host: &mut Host, future: impl Future<Output = T>) -> T {
    tokio::select! {
        done = with_timeout("an answer", future) => done,
        () = serve(host) => panic!("the inbox ended"),
    }
}

/// Makes an API call. Returns the response, or the error.
async fn call(remote: &Remote) -> Result<String, RemoteError> {
    let mut stream = remote.open().await?;
    let mut message = String::new();
    let exchange = async {
        stream.write_all(b"hi").await?;
        stream.read_to_string(&mut message).await
    };
    match exchange.await {
        Ok(_) => Ok(message),
        Err(error) => Err(remote.end().unwrap_or_else(|| panic!("it lives, and yet: {error}"))),
    }
}

async fn connect_and_call(
    credentials: &Credentials,
    members: &[(HostId, SocketAddr)],
) -> Result<String, RemoteError> {
    call(&Remote::reach(credentials, members).await?).await
}

fn at(host: &Host) -> (HostId, SocketAddr) {
    (host.id().clone(), host.address())
}

#[tokio::test(flavor = "multi_thread")]
async fn invitation_grants_its_name_and_role_but_not_the_ca_key() {
    for role in Role::ALL {
        let mut a = founder();
        let token = invitation(&a, role, now());
        let enrolled = while_serving(&mut a, enrol(&token)).await.unwrap();
        let Enrolled { credentials, issuer, issuer_address, welcome } = enrolled;
        assert_eq!((credentials.name(), credentials.role()), ("anna", role));
        assert_eq!(credentials.cluster(), a.identity.cluster());
        assert_eq!((issuer, issuer_address), at(&a));
        assert_eq!(welcome, "hello");
        // The credentials can be stored and loaded, and do not contain the CA's key.
        let text = serde_json::to_string(&credentials).unwrap();
        a.identity.save(a.dir(), &Encryption::default()).unwrap();
        let file = std::fs::read_to_string(a.dir().join("identity.json"));
        let file: serde_json::Value = serde_json::from_str(&file.unwrap()).unwrap();
        assert!(!text.contains(file["authority_key"].as_str().unwrap()), "{text}");
        assert!(text.contains(file["authority_certificate"].as_str().unwrap()));
        let kept: Credentials = serde_json::from_str(&text).unwrap();
        let another = [(HostId::from("00000000000000aa"), issuer_address)];
        let response = while_serving(&mut a, connect_and_call(&kept, &another)).await;
        assert!(matches!(response, Err(RemoteError::Refused { .. })), "another host's id");
        let members = [at(&a)];
        let response = while_serving(&mut a, connect_and_call(&kept, &members)).await.unwrap();
        assert_eq!(response, format!("{} anna {role}", credentials.id()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn row_34_token_is_valid_only_for_its_purpose() {
    let mut a = founder();
    let (for_host, for_viewer) = (a.token(), invitation(&a, Role::Viewer, now()));
    let error = while_serving(&mut a, enrol(&for_host)).await.unwrap_err();
    assert_eq!(error.to_string(), "this token is for a host");
    let error = while_serving(&mut a, join(&for_viewer, unnamed_host())).await.unwrap_err();
    assert_eq!(error.to_string(), "this token is for a person");
    assert!(error.hint().unwrap().contains("muster context add"), "{:?}", error.hint());
    let expected = ["refused: this token is for a host", "refused: this token is for a person"];
    assert_eq!(a.redeem_results(), expected);
    // Neither token is used up.
    while_serving(&mut a, join(&for_host, unnamed_host())).await.unwrap();
    let enrolled = while_serving(&mut a, enrol(&for_viewer)).await.unwrap();
    assert_eq!(enrolled.credentials.role(), Role::Viewer);
    let error = while_serving(&mut a, enrol(&for_viewer)).await.unwrap_err();
    assert!(matches!(error, JoinError::Used), "{error:?}");
    assert!(error.hint_for_operator().unwrap().contains("muster access invite"));
}

#[tokio::test(flavor = "multi_thread")]
async fn row_34_expired_or_wrong_cluster_invitation_is_reported() {
    let mut a = founder();
    let past = invitation(&a, Role::Operator, WallSeconds(now().0 - 1000));
    let error = while_serving(&mut a, enrol(&past)).await.unwrap_err();
    assert!(matches!(error, JoinError::Expired), "{error:?}");
    let other = founder();
    let stray = invitation(&other, Role::Operator, now());
    let stray = Token { addresses: vec![a.address()], ..stray };
    let error = while_serving(&mut a, enrol(&stray)).await.unwrap_err();
    assert!(matches!(error, JoinError::OtherCluster { .. }), "{error:?}");
    let b = member(&a);
    let foreign = invitation(&b, Role::Operator, now());
    let foreign = Token { addresses: vec![a.address()], ..foreign };
    let error = while_serving(&mut a, enrol(&foreign)).await.unwrap_err();
    assert!(matches!(error, JoinError::Unknown { .. }), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_operator_can_reuse_the_invitation() {
    let mut a = founder();
    let token = invitation(&a, Role::Operator, now());
    let refused = JoinRefused { message: "the name is taken".to_owned(), hint: None };
    let error = a.while_answering(Err(refused), enrol(&token)).await.unwrap_err();
    assert_eq!(error.to_string(), "the name is taken");
    while_serving(&mut a, enrol(&token)).await.unwrap();
}

/// Returns the server's reaction to a client with this certificate and protocol.
async fn try_connect(
    a: &mut Host,
    certificate: Option<rustls::sign::CertifiedKey>,
    alpn: &'static [u8],
) -> bool {
    let trust = a.identity.trust().unwrap();
    let (_trust, trust) = tokio::sync::watch::channel(trust);
    let (_members, members) = tokio::sync::watch::channel(Members::default());
    let mut config = match certificate {
        Some(key) => {
            let (_, certificates) = tokio::sync::watch::channel(Arc::new(key.into()));
            let context = TlsContext { trust, certificates, members, clock: WallClock::system() };
            tls::client(&context, alpn).unwrap()
        }
        None => {
            let pin = Arc::new(tls::PinVerifier::new(a.identity.pin()));
            tls::join_client(pin).unwrap()
        }
    };
    config.alpn_protocols = vec![alpn.to_vec()];
    let config = endpoint::client_config(config).unwrap();
    let client = quinn::Endpoint::client("127.0.0.1:0".parse().unwrap()).unwrap();
    let (address, name) = (a.address(), tls::server_name_for(a.id()));
    let exchange = async {
        let connection = client.connect_with(config, address, &name).ok()?.await.ok()?;
        let (mut send, mut receive) = connection.open_bi().await.ok()?;
        // As an API call, and as a request between members.
        send.write_all(b"hi").await.ok()?;
        send.finish().ok()?;
        // Either a response or the rejection of this stream, but the connection stays open.
        match receive.read_to_end(1000).await {
            Ok(_) => Some(()),
            Err(quinn::ReadToEndError::Read(quinn::ReadError::Reset(_))) => Some(()),
            Err(_) => None,
        }
    };
    while_serving(a, exchange).await.is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn row_36_only_operators_use_the_api_protocol_and_no_other() {
    let (mut a, b) = two_hosts();
    let as_operator = |credentials: &Credentials| Some(credentials.certified_key().unwrap());
    let as_host = |identity: &crate::Identity| {
        Some(tls::certified_key(&identity.private_key(), identity.chain()).unwrap())
    };
    for role in Role::ALL {
        let credentials = operator(&a.identity, "anna", role);
        assert!(try_connect(&mut a, as_operator(&credentials), ALPN_API).await, "{role}");
        assert!(!try_connect(&mut a, as_operator(&credentials), ALPN_MEMBER).await, "{role}");
    }
    assert!(try_connect(&mut a, as_host(&b.identity), ALPN_MEMBER).await);
    assert!(!try_connect(&mut a, as_host(&b.identity), ALPN_API).await, "a member");
    assert!(!try_connect(&mut a, None, ALPN_API).await, "no certificate");
    assert!(!try_connect(&mut a, None, ALPN_MEMBER).await, "no certificate");
    let other = founder();
    let stranger = operator(&other.identity, "anna", Role::Operator);
    assert!(!try_connect(&mut a, as_operator(&stranger), ALPN_API).await, "of another cluster");
    let forged = operator(&a.identity.forged(now()), "anna", Role::Operator);
    assert!(!try_connect(&mut a, as_operator(&forged), ALPN_API).await, "signed by somebody else");
    // An unknown role, and an operator without a name.
    for role in ["admin", "operator", "viewer", ""] {
        let odd = a.identity.with_role(role, now());
        assert!(!try_connect(&mut a, as_host(&odd), ALPN_API).await, "`{role}`");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn row_35_removed_operator_is_disconnected_within_5_s_and_blocked() {
    let mut a = founder();
    let [anna, ben] =
        [Role::Operator, Role::Viewer].map(|role| operator(&a.identity, "anna", role));
    let members = [at(&a)];
    let connected = async {
        let anna = Remote::reach(&anna, &members).await.unwrap();
        let ben = Remote::reach(&ben, &members).await.unwrap();
        call(&anna).await.unwrap();
        call(&ben).await.unwrap();
        (anna, ben)
    };
    let (anna_calls, ben_calls) = while_serving(&mut a, connected).await;
    // A long response, such as followed logs.
    let mut open = anna_calls.open().await.unwrap();
    open.write_all(b"h").await.unwrap();
    let start = Instant::now();
    a.transport.set_refused(BTreeSet::from([anna.id().clone()]));
    let mut rest = Vec::new();
    let cut = with_timeout("the end of the stream", open.read_to_end(&mut rest)).await;
    assert!(cut.is_err());
    assert!(start.elapsed() < Duration::from_secs(5), "{:?}", start.elapsed());
    assert!(matches!(anna_calls.end(), Some(RemoteError::Removed)), "{:?}", anna_calls.end());
    let again = while_serving(&mut a, connect_and_call(&anna, &members)).await;
    assert!(matches!(again, Err(RemoteError::Removed)), "{again:?}");
    while_serving(&mut a, call(&ben_calls)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn row_35_expired_operator_is_rejected_unless_the_clock_is_wrong() {
    const DAY: u64 = 24 * 3600;
    let clock = WallClock::manual(now());
    let mut a = Host::start(founder().identity, clock.clone());
    let anna = operator(&a.identity, "anna", Role::Operator);
    let members = [at(&a)];
    assert!(!anna.is_due(now()) && anna.is_due(WallSeconds(now().0 + 46 * DAY)));
    clock.set(WallSeconds(now().0 + 89 * DAY));
    while_serving(&mut a, connect_and_call(&anna, &members)).await.unwrap();
    // Also applies to a known operator: dates are only ignored for hosts.
    a.transport.set_known(BTreeSet::from([anna.id().clone()]));
    clock.set(WallSeconds(now().0 + 91 * DAY));
    let over = while_serving(&mut a, connect_and_call(&anna, &members)).await;
    assert!(matches!(over, Err(RemoteError::Expired)), "{over:?}");
    // A board without a clock battery boots in 1970, and does not check dates.
    clock.set(WallSeconds(DAY));
    while_serving(&mut a, connect_and_call(&anna, &members)).await.unwrap();
    // The same key with a new certificate.
    clock.set(WallSeconds(now().0 + 91 * DAY));
    let later = WallSeconds(now().0 + 60 * DAY);
    let public_key =
        tls::bearer_of(&anna.certified_key().unwrap().cert[0], None).unwrap().public_key;
    let grant = a.identity.grant(public_key, anna.name(), anna.role(), later).unwrap();
    let renewed = anna.renewed(grant).unwrap();
    assert_eq!(renewed.id(), anna.id());
    while_serving(&mut a, connect_and_call(&renewed, &members)).await.unwrap();
}

#[test]
fn credentials_reject_host_certificates_and_mismatched_keys() {
    let identity = crate::Identity::make(now()).unwrap();
    let (key, two) = (HostKey::generate().unwrap(), HostKey::generate().unwrap());
    let public_key = key.public_key().try_into().unwrap();
    let grant = identity.grant(public_key, "anna", Role::Viewer, now()).unwrap();
    let error = Credentials::new(two, grant.clone()).unwrap_err();
    assert_eq!(error.to_string(), "the certificate belongs to another key");
    assert!(Credentials::new(key, grant).is_ok());
    let message = format!("{:?}", identity);
    assert!(!message.contains("key"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn next_member_is_tried_on_timeout_or_wrong_identity() {
    let (mut a, b) = (founder(), founder());
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let anna = operator(&a.identity, "anna", Role::Operator);
    let dead = (HostId::from("00000000000000aa"), silent.local_addr().unwrap());
    // Another cluster now uses the address of a former member.
    let moved = (HostId::from("00000000000000bb"), b.address());
    for members in [vec![dead.clone(), at(&a)], vec![moved.clone(), dead.clone(), at(&a)]] {
        let start = Instant::now();
        let remote = while_serving(&mut a, Remote::reach(&anna, &members)).await.unwrap();
        assert_eq!(remote.host(), a.id());
        assert!(start.elapsed() < Duration::from_secs(5), "{:?}", start.elapsed());
    }
    let error = with_timeout("an end", Remote::reach(&anna, &[moved])).await.unwrap_err();
    assert!(matches!(error, RemoteError::Refused { .. }), "{error:?}");
    let error = with_timeout("an end", Remote::reach(&anna, &[])).await.unwrap_err();
    assert!(matches!(error, RemoteError::Unreachable(_)), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn row_37_connections_and_streams_are_limited_per_operator() {
    let (mut a, b) = two_hosts();
    let [anna, ben] = [Role::Viewer, Role::Viewer].map(|role| operator(&a.identity, "anna", role));
    let members = [at(&a)];
    let mut open = Vec::new();
    let busy = loop {
        let remote = Remote::reach(&anna, &members).await.unwrap();
        match while_serving(&mut a, call(&remote)).await {
            Ok(_) => open.push(remote),
            Err(error) => break error,
        }
        assert!(open.len() <= CONNECTIONS_PER_OPERATOR_MAX, "connections are not bounded");
    };
    assert!(matches!(busy, RemoteError::Busy(_)), "{busy:?}");
    assert_eq!(open.len(), CONNECTIONS_PER_OPERATOR_MAX);
    // Other operators and members are not affected by the limit.
    while_serving(&mut a, connect_and_call(&ben, &members)).await.unwrap();
    b.transport.send(a.id(), a.address(), Bytes::from_static(b"undisturbed"));
    let received = async {
        loop {
            if let Some(Incoming::Message { bytes, .. }) = a.inbox.recv().await {
                return bytes;
            }
        }
    };
    assert_eq!(with_timeout("a message", received).await, "undisturbed");
    let mut streams = Vec::new();
    let flood = async {
        loop {
            let mut stream = open[0].open().await.unwrap();
            // The client only sends half of the expected data.
            stream.write_all(b"h").await.unwrap();
            streams.push(stream);
        }
    };
    let stopped = tokio::time::timeout(Duration::from_millis(500), flood).await;
    assert!(stopped.is_err(), "streams have no bound");
    assert!(streams.len() <= endpoint::STREAMS_MAX as usize, "{}", streams.len());
    // Closing connections frees their slots.
    drop((streams, open));
    let again = async {
        loop {
            match connect_and_call(&anna, &members).await {
                Ok(message) => return message,
                Err(RemoteError::Busy(_)) => tokio::task::yield_now().await,
                Err(error) => panic!("{error:?}"),
            }
        }
    };
    while_serving(&mut a, again).await;
}
