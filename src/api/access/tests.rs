//! Checks every route with every listener and client. The permissions are repeated here, so that a new or changed route
//! has to be reviewed.

mod admission;
mod members;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::UnixStream;

use super::*;
use crate::fake::FakeBackend;
use crate::router::routes;
use crate::server::{Listener, OperatorServer};
use muster_model::{FileSpec, Revision};
use muster_runtime::supervisor::Supervisor;

const VIEWERS: u8 = 1;
const OPERATORS: u8 = 2;
const SOCKET: u8 = 4;
const ALL: u8 = VIEWERS | OPERATORS | SOCKET;
const WRITERS: u8 = OPERATORS | SOCKET;

/// Every route with its permitted clients, except for members.
const PERMISSIONS: &[(&str, u8)] = &[
    ("/v1/status", ALL),
    ("/v1/init", SOCKET),
    ("/v1/join", SOCKET),
    ("/v1/leave", SOCKET),
    ("/v1/backup", SOCKET),
    ("/v1/restore", SOCKET),
    ("/v1/tokens", WRITERS),
    ("/v1/tokens/all", ALL),
    ("/v1/tokens/deploy", WRITERS),
    ("/v1/tokens/remove", WRITERS),
    ("/v1/operators", ALL),
    ("/v1/operators/create", WRITERS),
    ("/v1/operators/remove", WRITERS),
    ("/v1/operators/renew", VIEWERS | OPERATORS),
    ("/v1/viewers", ALL),
    ("/v1/viewers/set", WRITERS),
    ("/v1/ca", ALL),
    ("/v1/ca/rotate", WRITERS),
    ("/v1/nodes", ALL),
    ("/v1/peers", ALL),
    ("/v1/paths", ALL),
    ("/v1/resolver", ALL),
    ("/v1/networks", ALL),
    ("/v1/networks/addresses", ALL),
    ("/v1/networks/addresses/add", WRITERS),
    ("/v1/networks/addresses/remove", WRITERS),
    ("/v1/nodes/plan", ALL),
    ("/v1/nodes/{host}/whatif", ALL),
    ("/v1/whatif", ALL),
    ("/v1/nodes/change", WRITERS),
    ("/v1/provider", ALL),
    ("/v1/provider/set", SOCKET),
    ("/v1/stored", ALL),
    ("/v1/stored/variables", ALL),
    ("/v1/stored/configs/{name}", ALL),
    ("/v1/stored/store", WRITERS),
    ("/v1/stored/remove", WRITERS),
    ("/v1/nodes/{host}", ALL),
    ("/v1/nodes/remove/plan", ALL),
    ("/v1/reboot", WRITERS),
    ("/v1/nodes/remove", WRITERS),
    ("/v1/audit", ALL),
    ("/v1/apps", ALL),
    ("/v1/apps/{app}", ALL),
    ("/v1/apps/{app}/progress", ALL),
    ("/v1/apps/{app}/revision", ALL),
    ("/v1/apps/{app}/stats", ALL),
    ("/v1/apps/{app}/autoscale", ALL),
    ("/v1/apps/{app}/history", ALL),
    ("/v1/apps/{app}/revisions/{which}", ALL),
    ("/v1/apps/{app}/diff/{from}/{to}", ALL),
    ("/v1/apps/{app}/jobs", ALL),
    ("/v1/runs/start", WRITERS),
    ("/v1/runs/forget", WRITERS),
    ("/v1/exec", WRITERS),
    ("/v1/attach", WRITERS),
    ("/v1/copy", WRITERS),
    ("/v1/forward", WRITERS),
    ("/v1/plan", ALL),
    ("/v1/submit", WRITERS),
    ("/v1/logs", ALL),
    ("/v1/events", ALL),
    ("/v1/build", WRITERS),
    ("/v1/builds", WRITERS),
    ("/v1/images", ALL),
    ("/v1/images/all", ALL),
    ("/v1/images/remove", WRITERS),
    ("/v1/images/pull", WRITERS),
    ("/v1/images/push", WRITERS),
    ("/v1/images/outdated", ALL),
    ("/v1/images/check", WRITERS),
    ("/v1/images/policy", WRITERS),
    ("/v1/volumes", ALL),
    ("/v1/volumes/remove", WRITERS),
    ("/v1/volumes/forget", WRITERS),
    ("/v1/volumes/copy", WRITERS),
    ("/v1/volumes/plan-move", WRITERS),
    ("/v1/volumes/protect", WRITERS),
    ("/v1/volumes/protect/sync", WRITERS),
    ("/v1/volumes/promote", WRITERS),
    ("/v1/volumes/browse", WRITERS),
    ("/v1/volumes/download", WRITERS),
    ("/v1/volumes/preview-move", WRITERS),
    ("/v1/volumes/tasks", ALL),
    ("/v1/volumes/tasks/start", WRITERS),
    ("/v1/volumes/tasks/cancel", WRITERS),
    ("/v1/volumes/backups", ALL),
    ("/v1/volumes/backups/snapshots", ALL),
    ("/v1/volumes/backups/set", WRITERS),
    ("/v1/volumes/backups/unset", WRITERS),
    ("/v1/apps/{app}/snapshot", WRITERS),
    ("/v1/apps/{app}/snapshot/image", WRITERS),
    ("/v1/rehearse", WRITERS),
    ("/v1/volumes/witness", ALL),
    ("/v1/volumes/witness/set", WRITERS),
    ("/v1/volumes/backups/run", WRITERS),
    ("/v1/volumes/backups/check", WRITERS),
    ("/v1/volumes/backups/restore", WRITERS),
    ("/v1/volumes/backups/restore/force", WRITERS),
    ("/v1/volumes/backups/restore/apps", WRITERS),
    ("/v1/volumes/backups/restore/files", WRITERS),
    ("/v1/volumes/backups/browse", WRITERS),
    ("/v1/volumes/backups/download", WRITERS),
    ("/v1/volumes/backups/test", WRITERS),
    ("/v1/volumes/backups/test/schedule", WRITERS),
    ("/v1/volumes/fill", WRITERS),
    ("/v1/ingress", ALL),
    ("/v1/ingress/ca", ALL),
    ("/v1/ingress/ca/rotate", WRITERS),
    ("/v1/ingress/set", WRITERS),
    ("/v1/ingress/middlewares", ALL),
    ("/v1/ingress/middlewares/change", WRITERS),
    ("/v1/ingress/certificates/add", WRITERS),
    ("/v1/ingress/certificates/remove", WRITERS),
    ("/v1/alerts", ALL),
    ("/v1/alerts/channels/add", WRITERS),
    ("/v1/alerts/channels/remove", WRITERS),
    ("/v1/alerts/channels/test", WRITERS),
    ("/v1/logs/sinks", ALL),
    ("/v1/logs/sinks/add", WRITERS),
    ("/v1/logs/sinks/remove", WRITERS),
    ("/v1/doctor", ALL),
    ("/v1/doctor/fix", WRITERS),
    ("/v1/compose", SOCKET),
    ("/v1/compose/adopt", SOCKET),
    ("/v1/compose/clean", SOCKET),
    ("/v1/compose/{app}", SOCKET),
    ("/metrics", ALL),
    ("/v1/me", ALL),
    ("/v1/projects", ALL),
    ("/v1/projects/{app}", ALL),
    ("/v1/projects/{app}/grant", WRITERS),
    ("/v1/projects/{app}/revoke", WRITERS),
    ("/v1/projects/{app}/limits", WRITERS),
    ("/v1/projects/{app}/egress", WRITERS),
    ("/v1/git", ALL),
    ("/v1/git/plan", WRITERS),
    ("/v1/git/set", WRITERS),
    ("/v1/git/remove", WRITERS),
    ("/v1/git/all", ALL),
    ("/v1/git/all/plan", WRITERS),
    ("/v1/git/all/set", WRITERS),
    ("/v1/git/all/remove", WRITERS),
    ("/v1/git/webhooks", ALL),
    ("/v1/git/webhooks/create", WRITERS),
    ("/v1/git/webhooks/remove", WRITERS),
    ("/v1/git/confined/plan", WRITERS),
    ("/v1/git/confined/set", WRITERS),
    ("/v1/apps/{app}/git", ALL),
    ("/v1/apps/{app}/git/approve", WRITERS),
    ("/v1/apps/{app}/git/sync", WRITERS),
    ("/v1/trends", ALL),
    ("/v1/apps/{app}/trends", ALL),
    ("/v1/dashboard", ALL),
    ("/v1/dashboard/enable", WRITERS),
    ("/v1/dashboard/disable", WRITERS),
    ("/v1/dashboard/link", ALL),
    ("/v1/dashboard/revoke", WRITERS),
    ("/v1/dashboard/oidc", ALL),
    ("/v1/dashboard/oidc/set", WRITERS),
    ("/v1/dashboard/oidc/unset", WRITERS),
    ("/v1/dashboard/oidc/allow", WRITERS),
    ("/v1/apps/{app}/settings", ALL),
    ("/v1/apps/{app}/sources/{which}", WRITERS),
    ("/v1/editor/keys", ALL),
    ("/v1/editor/convert", ALL),
    ("/v1/apps/{app}/preview", WRITERS),
    ("/v1/apps/{app}/apply", WRITERS),
    ("/v1/openapi.json", ALL),
];

/// Returns a path with values for its parameters.
fn fill_path(path: &str) -> String {
    path.replace("{host}", "alpha")
        .replace("{app}", "shop")
        .replace("{which}", "1")
        .replace("{from}", "1")
        .replace("{to}", "2")
        .replace("{name}", "site")
}

fn caller(role: Role) -> Caller {
    Caller {
        id: "00000000000000aa".into(),
        public_key: [7; 32],
        name: "anna".to_owned(),
        role,
        address: ([192, 0, 2, 9], 5555).into(),
    }
}

struct TestServer {
    folder: tempfile::TempDir,
    backend: Arc<FakeBackend>,
    server: OperatorServer,
    _supervisor: Supervisor,
}

impl TestServer {
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (backend, supervisor) = (Arc::new(FakeBackend::new()), Supervisor::new());
        let listener = Listener::bind(&folder.path().join("muster.sock")).await.unwrap();
        listener.serve(backend.clone(), &supervisor);
        let server = OperatorServer::new(backend.clone(), &supervisor);
        Self { folder, backend, server, _supervisor: supervisor }
    }

    fn call(&self, role: Role) -> DuplexStream {
        let (ours, theirs) = tokio::io::duplex(64 * 1024);
        self.server.answer(caller(role), theirs);
        ours
    }

    /// Sends a request on the listener for `caller`. Returns status and body.
    async fn request_as(&self, caller: u8, method: &str, path: &str, body: &str) -> (u16, String) {
        let length = body.len();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\
             content-length: {length}\r\n\r\n{body}"
        );
        match caller {
            VIEWERS => round_trip(self.call(Role::Viewer), &request).await,
            OPERATORS => round_trip(self.call(Role::Operator), &request).await,
            _ => {
                let socket = self.folder.path().join("muster.sock");
                round_trip(UnixStream::connect(socket).await.unwrap(), &request).await
            }
        }
    }
}

async fn round_trip(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &str,
) -> (u16, String) {
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    let read = stream.read_to_string(&mut answer);
    tokio::time::timeout(Duration::from_secs(60), read).await.unwrap().unwrap();
    let status = answer.split(' ').nth(1).unwrap().parse().unwrap();
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    (status, body.to_owned())
}

fn revision(secret: &str) -> Revision {
    let file = |target: &str, content: &str, secret| FileSpec {
        target: target.to_owned(),
        content: content.to_owned(),
        uid: 0,
        gid: 0,
        mode: 0o444,
        secret,
        external: None,
        mount: None,
    };
    let files = vec![file("/run/secrets/key", secret, true), file("/etc/motd", "aGVsbG8=", false)];
    let mut deployment = muster_model::testing::deployment("nginx:1.27", 1);
    deployment.container.files = files;
    muster_model::testing::revision(1, &[("web", deployment)])
}

#[test]
fn permission_table_covers_every_route() {
    let routes: BTreeSet<&str> = routes().iter().map(|route| route.path).collect();
    let listed: BTreeSet<&str> = PERMISSIONS.iter().map(|(path, _)| *path).collect();
    assert_eq!(routes, listed);
}

/// Returns the methods to try. With `GET`, some paths mean a host or a project of that name.
fn methods(path: &str) -> &'static [&'static str] {
    match path.rsplit_once('/') {
        Some(("/v1/nodes" | "/v1/compose", name)) if !name.starts_with('{') => &["POST"],
        _ => &["GET", "POST"],
    }
}

#[tokio::test]
async fn no_route_shadows_a_name() {
    let running = TestServer::new().await;
    let paths = || PERMISSIONS.iter().filter_map(|(path, _)| path.rsplit_once('/'));
    for (parent, _) in paths().filter(|(_, name)| name.starts_with('{')) {
        for (_, name) in paths().filter(|(other, name)| *other == parent && !name.starts_with('{'))
        {
            let (_, body) =
                running.request_as(SOCKET, "GET", &format!("{parent}/{name}"), "").await;
            assert!(!body.contains("does not support this request"), "{parent}/{name}: {body}");
        }
    }
}

#[tokio::test]
async fn every_listener_enforces_the_permission_table() {
    let running = TestServer::new().await;
    for &(path, may) in PERMISSIONS {
        let real = fill_path(path);
        let mut n_methods = 0;
        for method in methods(path) {
            for caller in [VIEWERS, OPERATORS, SOCKET] {
                running.backend.state().refused.clear();
                let before = running.backend.state().askers.len();
                let (status, body) = running.request_as(caller, method, &real, "").await;
                if body.contains("does not support this request") {
                    assert_eq!(status, 404);
                    continue;
                }
                n_methods += 1;
                let refused = running.backend.state().refused.clone();
                if may & caller != 0 {
                    assert_ne!(status, 403, "{method} {path} for {caller}: {body}");
                    assert_eq!(refused, []);
                    continue;
                }
                assert_eq!(status, 403, "{method} {path} for {caller}: {body}");
                assert!(body.contains("\"kind\":\"forbidden\""), "{body}");
                assert_eq!(refused.len(), 1, "{path}: a refusal is noted");
                assert_eq!(format!("/v1/{}", refused[0].1), path);
                assert_eq!(running.backend.state().askers.len(), before, "{path}: it was done");
            }
        }
        assert_eq!(n_methods, 3, "{path} has one method");
    }
    let (status, _) = running.request_as(VIEWERS, "DELETE", "/v1/nodes", "").await;
    assert_eq!(status, 404);
}

#[tokio::test]
async fn actions_are_attributed_to_the_principal() {
    let running = TestServer::new().await;
    let body = "{\"ttl_seconds\": 60}";
    assert_eq!(running.request_as(OPERATORS, "POST", "/v1/tokens", body).await.0, 200);
    assert_eq!(running.request_as(SOCKET, "POST", "/v1/tokens", body).await.0, 200);
    let askers = running.backend.state().askers.clone();
    assert_eq!(askers, [Principal::Operator(caller(Role::Operator)), Principal::Local]);
    let by: Vec<Actor> = askers.iter().map(Principal::by).collect();
    assert_eq!(by[0].who, "anna (00000000000000aa)");
    assert_eq!(by[0].from, "192.0.2.9:5555");
    assert_eq!(by[1], Actor::local());
}

#[tokio::test]
async fn unauthenticated_request_is_rejected() {
    use tower::Service;
    let backend = Arc::new(FakeBackend::new());
    let mut router = crate::router::router(backend, tokio_util::sync::CancellationToken::new());
    let request = Request::builder().uri("/v1/status").body(axum::body::Body::empty()).unwrap();
    let answer = router.call(request).await.unwrap();
    assert_eq!(answer.status(), 503);
}

#[tokio::test]
async fn viewer_sees_no_secrets_in_revisions_or_plans() {
    let running = TestServer::new().await;
    running.backend.state().apps.insert("shop".into(), (revision("c2VjcmV0").into(), 0));
    let path = "/v1/apps/shop/revision";
    let (_, seen) = running.request_as(OPERATORS, "GET", path, "").await;
    assert_eq!(serde_json::from_str::<Revision>(&seen).unwrap(), revision("c2VjcmV0"));
    let (_, seen) = running.request_as(VIEWERS, "GET", path, "").await;
    assert!(!seen.contains("c2VjcmV0"), "{seen}");
    running.backend.state().history.push(revision("c2VjcmV0").into());
    let (_, seen) = running.request_as(VIEWERS, "GET", "/v1/apps/shop/revisions/1", "").await;
    assert!(seen.contains("/run/secrets/key") && !seen.contains("c2VjcmV0"), "{seen}");
    assert_eq!(serde_json::from_str::<Revision>(&seen).unwrap(), revision(""));
    // Neither a hidden secret nor a guess is a change.
    let plan = async |content: &str| {
        let body = serde_json::to_string(&revision(content)).unwrap();
        let (_, plan) = running.request_as(VIEWERS, "POST", "/v1/plan", &body).await;
        let plan: serde_json::Value = serde_json::from_str(&plan).unwrap();
        plan["changes"].as_array().unwrap().len()
    };
    assert_eq!(plan("").await, 0);
    assert_eq!(plan("Z3Vlc3M=").await, 0);
}

#[tokio::test(start_paused = true)]
async fn row_37_stalled_headers_or_body_time_out() {
    let running = TestServer::new().await;
    let start = tokio::time::Instant::now();
    let mut slow = running.call(Role::Operator);
    slow.write_all(b"POST /v1/tokens HTT").await.unwrap();
    let mut rest = Vec::new();
    slow.read_to_end(&mut rest).await.unwrap();
    let head =
        "POST /v1/tokens HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: 9\r\n\r\n{";
    let (status, body) = round_trip(running.call(Role::Operator), head).await;
    assert_eq!(status, 400);
    assert!(body.contains("timed out"), "{body}");
    assert!(start.elapsed() < Duration::from_secs(120), "{:?}", start.elapsed());
}
