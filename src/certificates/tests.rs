//! Orders with a real CA on loopback, whose challenges a small server answers instead of the ingress.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use rcgen::{CertificateParams, CustomExtension, KeyPair as Key};
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::ring;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use sha2::{Digest, Sha256};

use crate::acme::{ChallengeResponse, ChallengeSolver, obtain};
use crate::client::AcmeHttpClient;
use crate::renewal::{identifier, window};
use crate::{account, ca, constraints, x509};
use muster_api::{ApiError, ExternalAccount};
use muster_logic::ingress::certificates::{Order, Scope};
use muster_model::{
    AcmeAccount, Certificate, Challenge, KeyPair, LocalAuthority, Ordered, Proof, WallSeconds,
};
use pebble::{Checks, Pebble, serve_names};

#[path = "../../tests/cluster/support/pebble.rs"]
mod pebble;

const HOST: &str = "photos.example.org";
const NOW: WallSeconds = WallSeconds(1_790_000_000);

/// Answers challenges on loopback.
struct Server {
    challenge: Arc<Mutex<Option<Challenge>>>,
    records: tempfile::TempDir,
    /// Whether the answers are wrong.
    wrong_answers: bool,
}

impl Server {
    fn start() -> (Self, Checks) {
        let records = tempfile::tempdir().unwrap();
        let server = Self { challenge: Arc::default(), records, wrong_answers: false };
        let dns = serve_names(Ipv4Addr::LOCALHOST, server.records.path());
        let http = listen(Arc::clone(&server.challenge), |stream, challenge| {
            let head = read_head(stream);
            let path = format!("GET /.well-known/acme-challenge/{} ", challenge.token);
            let (status, body) = match head.starts_with(&path) {
                true => ("200 OK", challenge.answer.as_str()),
                false => ("404 Not Found", ""),
            };
            let length = body.len();
            let answer = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n\r\n{body}");
            stream.write_all(answer.as_bytes()).unwrap();
        });
        let tls = listen(Arc::clone(&server.challenge), |stream, challenge| {
            let mut params = CertificateParams::new(vec![challenge.host]).unwrap();
            let digest = Sha256::digest(challenge.answer.as_bytes());
            params.custom_extensions = vec![CustomExtension::new_acme_identifier(&digest)];
            let key = Key::generate().unwrap();
            let certificate = params.self_signed(&key).unwrap().der().clone();
            let signing = ring::sign::any_ecdsa_type(&private(&key)).unwrap();
            // `with_single_cert` refuses the critical extension that makes it a proof.
            let certified = CertifiedKey::new(vec![certificate], signing);
            let resolver = Arc::new(SingleCertAndKey::from(certified));
            let mut config = server_builder().with_cert_resolver(resolver);
            config.alpn_protocols = vec![b"acme-tls/1".to_vec()];
            let mut connection = ServerConnection::new(Arc::new(config)).unwrap();
            // The CA disconnects once it has seen the certificate.
            let _ = connection.complete_io(stream);
        });
        (server, Checks { http, tls, dns: Some(dns), external: None })
    }
}

fn server_builder() -> rustls::ConfigBuilder<ServerConfig, rustls::server::WantsServerCert> {
    let builder = ServerConfig::builder_with_provider(muster_runtime::crypto::provider());
    builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth()
}

/// Answers connections with the current challenge. Returns the port.
fn listen(challenge: Arc<Mutex<Option<Challenge>>>, answer: fn(&mut TcpStream, Challenge)) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let (mut stream, challenge) = (stream.unwrap(), challenge.lock().unwrap().clone());
            if let Some(challenge) = challenge {
                answer(&mut stream, challenge);
            }
        }
    });
    port
}

fn read_head(stream: &mut impl Read) -> String {
    let (mut head, mut byte) = (Vec::new(), [0]);
    while !head.ends_with(b"\r\n\r\n") && stream.read(&mut byte).unwrap() > 0 {
        head.push(byte[0]);
    }
    String::from_utf8(head).unwrap()
}

/// Returns the configuration of a server with a certificate of its own, and the certificate in PEM.
fn tls_config(params: CertificateParams) -> (ServerConfig, String) {
    let key = Key::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    let config =
        server_builder().with_single_cert(vec![certificate.der().clone()], private(&key)).unwrap();
    (config, certificate.pem())
}

fn private(key: &Key) -> PrivateKeyDer<'static> {
    PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der()))
}

#[async_trait]
impl ChallengeSolver for Server {
    async fn present(&self, evidence: &ChallengeResponse) -> Result<Option<String>, String> {
        match evidence.clone() {
            ChallengeResponse::Served(mut challenge) => {
                if self.wrong_answers {
                    challenge.answer = "something else".to_owned();
                }
                *self.challenge.lock().unwrap() = Some(challenge);
            }
            ChallengeResponse::Record { name, value } => {
                std::fs::write(self.records.path().join(name), value).unwrap();
            }
        }
        Ok(self.wrong_answers.then(|| "`h2` cannot answer it: no reason".to_owned()))
    }

    async fn withdraw(&self, evidence: &ChallengeResponse) {
        match evidence {
            ChallengeResponse::Served(_) => *self.challenge.lock().unwrap() = None,
            ChallengeResponse::Record { name, .. } => {
                std::fs::remove_file(self.records.path().join(name)).unwrap();
            }
        }
    }
}

fn settings(directory: String, ca: String) -> AcmeAccount {
    AcmeAccount {
        email: "anna@example.org".to_owned(),
        directory,
        directory_ca: Some(ca),
        dns_command: None,
        dns_provider: None,
        wildcards: Default::default(),
        url: "https://127.0.0.1/account".to_owned(),
        key: String::new(),
        changed: WallSeconds(0),
    }
}

async fn registered(
    pebble: &Pebble,
    external: Option<ExternalAccount>,
) -> Result<AcmeAccount, ApiError> {
    let settings = settings(pebble.directory(), pebble.ca.clone());
    let (url, key) = account::register(&settings, external).await?;
    Ok(AcmeAccount { url, key, ..settings })
}

async fn order(
    settings: &AcmeAccount,
    host: &str,
    proof: Proof,
    server: &Server,
) -> Result<Certificate, String> {
    let http = AcmeHttpClient::new(settings.directory_ca.as_deref())?;
    let account = account::open(settings, &http).await?;
    let order = Order { host: host.to_owned(), proof, renews: false };
    let (pair, proof) = obtain(&account, &order, None, server).await?;
    x509::parse(pair, Some(Ordered { directory: settings.directory.clone(), proof }))
}

#[tokio::test]
async fn ca_accepts_every_challenge_type() {
    let (server, checks) = Server::start();
    let pebble = Pebble::start(&checks);
    let settings = registered(&pebble, None).await.unwrap();
    for (host, proof) in
        [(HOST, Proof::Http), (HOST, Proof::Tls), (HOST, Proof::Dns), ("*.example.org", Proof::Dns)]
    {
        let certificate = order(&settings, host, proof, &server).await.unwrap();
        assert_eq!(certificate.names, [host.to_owned()].into());
        assert_eq!(certificate.ordered.unwrap().proof, proof);
        assert!(certificate.issuer.contains("Pebble"), "{}", certificate.issuer);
        assert!(certificate.ends > certificate.begins);
    }
    assert!(server.challenge.lock().unwrap().is_none(), "it is withdrawn");
    assert_eq!(std::fs::read_dir(server.records.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn failed_challenge_reports_the_ca_error() {
    let (mut server, checks) = Server::start();
    let pebble = Pebble::start(&checks);
    let settings = registered(&pebble, None).await.unwrap();
    server.wrong_answers = true;
    let error = order(&settings, HOST, Proof::Http, &server).await.unwrap_err();
    assert!(error.contains("did not match") && error.ends_with("no reason"), "{error}");
    let error = order(&settings, "*.example.org", Proof::Http, &server).await.unwrap_err();
    assert!(error.contains("--dns-command"), "{error}");
    let error = order(&settings, "not a name", Proof::Http, &server).await.unwrap_err();
    assert!(!error.is_empty());
}

#[tokio::test]
async fn ca_can_require_external_account_binding() {
    // The key in Base64.
    let (id, key) = ("kid-1", "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W");
    let pebble = Pebble::start(&Checks { external: Some((id, key)), ..Checks::default() });
    let error = registered(&pebble, None).await.unwrap_err();
    assert!(error.hint.unwrap().contains("--eab-key-id"));
    let external = |key: &str| Some(ExternalAccount { id: id.to_owned(), key: key.to_owned() });
    assert!(registered(&pebble, external("?")).await.is_err());
    assert!(registered(&pebble, external(key)).await.is_ok());
}

/// Starts an authority that has received too many orders. Returns its URL and certificate.
fn rate_limited_ca() -> (String, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    let (config, ca) = tls_config(params);
    let (config, own) = (Arc::new(config), url.clone());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let connection = ServerConnection::new(Arc::clone(&config)).unwrap();
            let mut stream = StreamOwned::new(connection, stream.unwrap());
            let head = read_head(&mut stream);
            let (status, more, body) = match head.split(' ').nth(1).unwrap_or_default() {
                "/dir" => {
                    let at = |path: &str| format!("{own}/{path}");
                    let body = serde_json::json!({"newNonce": at("nonce"), "newAccount": at("a"),
                        "newOrder": at("order"), "renewalInfo": at("renewal")});
                    ("200 OK", "", body.to_string())
                }
                "/nonce" => ("200 OK", "replay-nonce: bm9uY2U\r\n", String::new()),
                "/order" => {
                    let body = r#"{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many orders"}"#;
                    ("429 Too Many Requests", "retry-after: 7200\r\n", body.to_owned())
                }
                _ => {
                    let body = r#"{"suggestedWindow": {"start": "2027-01-15T08:00:00Z", "end": "2027-01-16T08:00:00Z"}}"#;
                    ("200 OK", "retry-after: 21600\r\n", body.to_owned())
                }
            };
            let length = body.len();
            let answer = format!(
                "HTTP/1.1 {status}\r\n{more}content-length: {length}\r\nconnection: close\r\n\r\n{body}"
            );
            stream.write_all(answer.as_bytes()).unwrap();
            stream.conn.send_close_notify();
            // The client may have disconnected.
            let _ = stream.flush();
        }
    });
    (format!("{url}/dir"), ca)
}

#[tokio::test]
async fn ca_provides_renewal_window_and_retry_after() {
    let (directory, ca) = rate_limited_ca();
    let (_, key) = instant_acme::Key::generate_pkcs8().unwrap();
    let key = data_encoding::BASE64.encode(key.secret_pkcs8_der());
    let settings = AcmeAccount { key, ..settings(directory, ca) };
    let own = ca::create("c1", &Scope::local(), NOW).unwrap();
    let certificate = ca::sign(&own, HOST, NOW).unwrap();
    let (start, end, again) = window(&settings, &certificate).await.unwrap();
    assert_eq!((start.0, end.0, again.as_secs().div_ceil(60)), (1_800_000_000, 1_800_086_400, 360));

    let http = AcmeHttpClient::new(settings.directory_ca.as_deref()).unwrap();
    let account = account::open(&settings, &http).await.unwrap();
    let (server, _) = Server::start();
    let order = Order { host: HOST.to_owned(), proof: Proof::Http, renews: true };
    let error = obtain(&account, &order, identifier(&certificate), &server).await.unwrap_err();
    assert_eq!(error, "too many orders");
    assert_eq!(http.retry_after().map(|pause| pause.as_secs()), Some(7200));
}

#[test]
fn clients_verify_certificates_from_the_cluster_ca() {
    let mut scope = Scope::local();
    scope.include(&["*.example.org", "192.0.2.1", "shop"].map(str::to_owned));
    let own = ca::create("c1", &scope, NOW).unwrap();
    assert_eq!(constraints::decode(&own), Some(scope));
    assert!(!ca::is_due(Some(&own), NOW) && ca::is_due(None, NOW));
    assert!(ca::is_due(Some(&own), own.ends));
    let mut roots = rustls::RootCertStore::empty();
    roots.add(x509::leaf(&own.pair.chain).unwrap()).unwrap();
    let roots = Arc::new(roots);
    let provider = muster_runtime::crypto::provider();
    let verifier = rustls::client::WebPkiServerVerifier::builder_with_provider(roots, provider);
    let verifier = verifier.build().unwrap();
    for (host, server_name) in [
        ("nas.lan", "nas.lan"),
        ("*.example.org", "a.example.org"),
        ("192.0.2.1", "192.0.2.1"),
        ("[fd00::1]", "fd00::1"),
        ("shop", "shop"),
    ] {
        let certificate = ca::sign(&own, host, NOW).unwrap();
        let leaf = x509::leaf(&certificate.pair.chain).unwrap();
        let name = rustls::pki_types::ServerName::try_from(server_name).unwrap();
        let time = std::time::Duration::from_secs(NOW.0 + 7 * 24 * 3600);
        let time = rustls::pki_types::UnixTime::since_unix_epoch(time);
        let verified = verifier.verify_server_cert(&leaf, &[], &name, &[], time);
        assert!(verified.is_ok(), "{host}: {verified:?}");
    }
    assert!(ca::sign(&own, "bücher.example", NOW).is_err());
}

/// Returns a CA without name constraints, as earlier versions created it.
fn unconstrained(subject: &str, key: &str) -> LocalAuthority {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, subject);
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Constrained(0));
    let chain = params.self_signed(&Key::from_pem(key).unwrap()).unwrap().pem();
    let pair = KeyPair { chain, key: key.to_owned() };
    LocalAuthority { subject: subject.to_owned(), pair, ends: WallSeconds(u64::MAX) }
}

/// Returns what OpenSSL says about a certificate of `signer`, if it trusts `trusted`.
fn openssl(trusted: &LocalAuthority, signer: &LocalAuthority, hosts: &str) -> String {
    let hosts: Vec<String> = hosts.split(' ').map(str::to_owned).collect();
    let pair = ca::sign_pair(signer, &hosts, NOW).unwrap();
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("ca.pem"), &trusted.pair.chain).unwrap();
    std::fs::write(folder.path().join("site.pem"), pair.chain).unwrap();
    let message =
        "verify -x509_strict -purpose sslserver -attime 1790000000 -CAfile ca.pem site.pem";
    let mut command = std::process::Command::new("openssl");
    let output = command.args(message.split(' ')).current_dir(&folder).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn clients_reject_names_outside_the_ca_constraints() {
    let mut scope = Scope::local();
    scope.include(&["photos.example.org", "shop"].map(str::to_owned));
    let own = ca::create("c1", &scope, NOW).unwrap();
    let same_key = unconstrained(&own.subject, &own.pair.key);
    for host in ["photos.example.org", "shop", "*.home.arpa", "10.1.2.3", "fd00::1"] {
        assert_eq!(openssl(&own, &same_key, host), "site.pem: OK\n", "{host}");
    }
    for host in ["example.org", "*.example.org", "a.shop", "192.0.2.1", "2001:db8::1"] {
        let output = openssl(&own, &same_key, host);
        assert!(output.contains("subtree violation"), "{host}: {output}");
    }
}

#[test]
fn cluster_ca_never_signs_outside_its_constraints() {
    let own = ca::create("c1", &Scope::local(), NOW).unwrap();
    assert!(openssl(&own, &own, "example.org").contains("self-signed certificate"));
    assert_eq!(openssl(&own, &own, "10.1.2.3 example.org"), "site.pem: OK\n");
}

#[test]
fn unconstrained_ca_signs_any_name() {
    let old = unconstrained("old", &Key::generate().unwrap().serialize_pem());
    assert_eq!(constraints::decode(&old), None);
    let signed = ca::sign(&old, "example.org", NOW).unwrap();
    assert_eq!(signed.issuer, "old");
}

#[test]
fn largest_ca_fits_in_the_store() {
    let long = |n| format!("{0}.{0}.{0}.{n:057}.org", "a".repeat(63));
    let mut scope = Scope::loopback();
    scope.include(&(0..1000).map(long).collect::<Vec<_>>());
    assert!(scope.covers(&long(100)));
    let own = ca::create("c1", &scope, NOW).unwrap();
    let max = muster_model::StoredKind::Ingress.kib_max() * 1024;
    assert!(serde_json::to_vec(&own).unwrap().len() <= max);
}
