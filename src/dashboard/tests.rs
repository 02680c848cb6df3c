//! The server with the session of `muster dashboard`, in front of a fake agent.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::local::{LINK_TTL, LocalSession, SESSION_TTL};
use super::{Sessions, server};
use muster_api::client::Client;
use muster_api::fake::FakeBackend;
use muster_api::server::Listener;
use muster_runtime::supervisor::Supervisor;

struct TestServer {
    address: SocketAddr,
    code: String,
    _folder: tempfile::TempDir,
}

impl TestServer {
    async fn start() -> Self {
        let (folder, supervisor) = (tempfile::tempdir().unwrap(), Supervisor::new());
        let socket = folder.path().join("socket");
        Listener::bind(&socket).await.unwrap().serve(Arc::new(FakeBackend::new()), &supervisor);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (session, code) = LocalSession::new(Client::new(socket));
        server::serve(listener, None, Arc::new(session), &supervisor);
        Self { address, code, _folder: folder }
    }

    /// Returns the status and the whole response.
    async fn request(&self, request: &str, headers: &str, body: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        let text = format!(
            "{request} HTTP/1.1\r\nhost: here:1\r\nconnection: close\r\n{headers}content-type: \
             application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(text.as_bytes()).await.unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await.unwrap();
        let response = String::from_utf8_lossy(&response).into_owned();
        (response[9..12].parse().unwrap(), response)
    }

    async fn use_link(&self) -> (u16, String) {
        self.request("POST /v1/session", "", &format!(r#"{{"code":"{}"}}"#, self.code)).await
    }

    /// Returns the header with the token.
    async fn sign_in(&self) -> String {
        let (_, response) = self.use_link().await;
        let (_, rest) = response.split_once(r#""token":""#).unwrap();
        format!("authorization: Bearer {}\r\n", rest.split('"').next().unwrap())
    }
}

#[tokio::test]
async fn link_works_once_and_api_requires_its_session() {
    let served = TestServer::start().await;
    let code = format!("authorization: Bearer {}\r\n", served.code);
    for header in ["", "authorization: Bearer wrong\r\n", &code] {
        assert_eq!(served.request("GET /v1/nodes", header, "").await.0, 401, "{header}");
    }
    let token = served.sign_in().await;
    assert_eq!(served.use_link().await.0, 403);
    let (status, nodes) = served.request("GET /v1/nodes", &token, "").await;
    assert!(status == 200 && nodes.contains("alpha") && nodes.contains("no-store"), "{nodes}");
    assert_eq!(served.request("GET /v1/apps/none", &token, "").await.0, 404);
    assert_eq!(served.request("DELETE /v1/session", &token, "").await.0, 200);
    assert_eq!(served.request("GET /v1/nodes", &token, "").await.0, 401);
}

#[tokio::test]
async fn cross_origin_requests_are_refused_even_with_a_token() {
    let served = TestServer::start().await;
    let token = served.sign_in().await;
    for (header, status) in [
        ("sec-fetch-site: same-origin", 200),
        ("sec-fetch-site: same-site", 403),
        ("sec-fetch-site: cross-site", 403),
        ("origin: http://here:1", 200),
        ("origin: http://here:2", 403),
        ("origin: null", 403),
    ] {
        let headers = format!("{token}{header}\r\n");
        assert_eq!(served.request("GET /v1/nodes", &headers, "").await.0, status, "{header}");
    }
}

#[tokio::test]
async fn browsers_cannot_get_cluster_keys_or_a_certificate() {
    let served = TestServer::start().await;
    let token = served.sign_in().await;
    for request in ["GET /v1/backup", "POST /v1/provider/set", "POST /v1/operators/renew"] {
        let (status, response) = served.request(request, &token, "").await;
        assert!(status == 403 && response.contains("only available on the command"), "{response}");
    }
}

#[tokio::test]
async fn page_is_compressed_cached_and_has_security_headers() {
    let served = TestServer::start().await;
    let (status, page) = served.request("GET /", "", "").await;
    assert!(status == 200 && page.contains("<html") && page.contains("frame-ancestors 'none'"));
    let (_, compressed) = served.request("GET /", "accept-encoding: gzip, br\r\n", "").await;
    assert!(compressed.contains("content-encoding: gzip") && !compressed.contains("<html"));
    let tag = page.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap();
    assert_eq!(served.request("GET /", &format!("if-none-match: {tag}\r\n"), "").await.0, 304);
    assert_eq!(served.request("GET /assets/../mod.rs", "", "").await.0, 404);
}

#[tokio::test]
async fn file_is_applied_only_to_the_planned_revision() {
    let served = TestServer::start().await;
    let token = served.sign_in().await;
    let file = r#"{"action":"deploy","compose":"services: { web: { image: nginx } }"}"#;
    let (status, plan) = served.request("POST /v1/apps/shop/preview", &token, file).await;
    assert!(status == 200 && plan.contains(r#""action":"create""#), "{plan}");
    assert_eq!(served.request("GET /v1/apps/shop", &token, "").await.0, 404);
    assert_eq!(served.request("POST /v1/apps/shop/apply", &token, file).await.0, 200);
    assert_eq!(served.request("POST /v1/apps/shop/apply", &token, file).await.0, 409);
    let broken = file.replace("image", "imgae");
    let (status, error) = served.request("POST /v1/apps/other/apply", &token, &broken).await;
    assert!(status == 400 && error.contains("line 1: ") && error.contains("imgae"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn links_and_sessions_expire() {
    let from = SocketAddr::from(([127, 0, 0, 1], 1));
    let (late, code) = LocalSession::new(Client::new("unused"));
    tokio::time::advance(LINK_TTL).await;
    assert!(late.has_ended() && late.sign_in(&code, from).await.is_err());

    let (session, code) = LocalSession::new(Client::new("unused"));
    let token = session.sign_in(&code, from).await.unwrap().token;
    tokio::time::advance(LINK_TTL).await;
    assert!(session.client(&token, from).await.unwrap().is_some());
    tokio::time::advance(SESSION_TTL).await;
    assert!(session.client(&token, from).await.unwrap().is_none());
}
