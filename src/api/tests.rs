//! Tests client, server and router together over a real Unix socket.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::net::UnixStream;

use super::client::{Client, ClientError};
use super::fake::FakeBackend;
use super::server::{Listener, ServeError};
use super::*;
use muster_docker::{Answer, BuildKitOptions, stream_of};
use muster_model::testing::{deployment, revision};
use muster_model::{Hook, ReplicaId};
use muster_runtime::supervisor::Supervisor;

struct TestServer {
    folder: tempfile::TempDir,
    backend: Arc<FakeBackend>,
    supervisor: Supervisor,
    client: Client,
}

impl TestServer {
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("run/muster.sock");
        let (backend, supervisor) = (Arc::new(FakeBackend::new()), Supervisor::new());
        let listener = Listener::bind(&socket).await.unwrap();
        listener.serve(backend.clone(), &supervisor);
        Self { folder, backend, supervisor, client: Client::new(socket) }
    }

    fn socket(&self) -> PathBuf {
        self.folder.path().join("run/muster.sock")
    }
}

fn query(follow: bool) -> LogsQuery {
    LogsQuery { follow, ..LogsQuery::new("shop".into()) }
}

fn line(text: &str) -> LogLine {
    let replica = ReplicaId { app: "shop".into(), service: "web".into(), index: 1 };
    let (host, line) = ("alpha".to_owned(), text.to_owned());
    LogLine { replica, host, stderr: false, line, container: None }
}

#[tokio::test]
async fn every_call_reaches_the_backend() {
    let running = TestServer::new().await;
    let client = &running.client;
    assert_eq!(client.status().await.unwrap().hosts_alive, 3);
    assert_eq!(client.nodes().await.unwrap().len(), 3);
    assert_eq!(client.apps().await.unwrap(), []);
    let revision = SealedRevision::new(revision(0, &[]));
    assert_eq!(client.plan(&revision, false).await.unwrap().changes, []);
    let request = SubmitRequest::new(revision.clone(), None, "up");
    assert_eq!(client.submit(&request).await.unwrap().stored, 2);
    assert_eq!(running.backend.state().submitted, [request]);
    running.backend.state().apps.insert("shop".into(), (revision.clone(), 0));
    assert_eq!(client.revision(&"shop".into()).await.unwrap(), revision);
    assert_eq!(client.app(&"shop".into()).await.unwrap().summary.app.as_str(), "shop");
    let token = client.create_token(&TokenRequest { ttl_seconds: 60, uses: 3 }).await.unwrap();
    assert_eq!((token.ttl_seconds, token.uses), (60, 3));
    assert!(client.image_known("a/b:c&d=e").await.unwrap().hosts.is_empty());
    running.backend.state().images.insert("a/b:c&d=e".to_owned());
    assert_eq!(client.image_known("a/b:c&d=e").await.unwrap().hosts, ["alpha"]);
    running.backend.state().in_cluster = false;
    let join = JoinRequest {
        token: "good-token".to_owned(),
        name: None,
        advertise: None,
        labels: BTreeMap::new(),
        advertise_more: Vec::new(),
    };
    assert!(client.join(&join).await.unwrap().cluster.is_some());
    running.backend.state().in_cluster = false;
    let init = InitRequest {
        name: None,
        advertise: None,
        pool: None,
        overlay: None,
        labels: BTreeMap::new(),
        advertise_more: Vec::new(),
    };
    assert!(client.init(&init).await.unwrap().cluster.is_some());
}

#[tokio::test]
async fn errors_keep_their_kind_and_hint() {
    let running = TestServer::new().await;
    let error = running.client.app(&"no/such app".into()).await.unwrap_err();
    assert!(error.is_not_found());
    assert_eq!(error.to_string(), "no app `no/such app` in this cluster");
    running.backend.state().next_error = Some(ApiError::cluster("disk full").hint("make room"));
    let ClientError::Refused(error) = running.client.nodes().await.unwrap_err() else {
        panic!("the agent's own error was expected");
    };
    assert_eq!(error, ApiError::cluster("disk full").hint("make room"));
}

#[tokio::test]
async fn logs_stream_by_line_and_end_with_their_error() {
    let running = TestServer::new().await;
    let error = ApiError::cluster("host `beta` went away");
    running.backend.state().logs = vec![Ok(line("one")), Ok(line("two")), Err(error.clone())];
    let lines: Vec<_> = running.client.logs(&query(true)).await.unwrap().collect().await;
    assert_eq!(lines, [Ok(line("one")), Ok(line("two")), Err(error)]);
}

#[tokio::test]
async fn followed_stream_reports_agent_shutdown() {
    let running = TestServer::new().await;
    running.backend.state().logs = vec![Ok(line("one"))];
    let mut lines = running.client.logs(&query(true)).await.unwrap();
    assert_eq!(lines.next().await, Some(Ok(line("one"))));
    running.supervisor.stop().await;
    assert_eq!(lines.next().await, Some(Err(ApiError::cluster("the agent is stopping"))));
    assert_eq!(lines.next().await, None);
    assert!(!running.socket().exists());
    assert!(matches!(running.client.status().await, Err(ClientError::NoAgent { .. })));
}

#[tokio::test]
async fn build_streams_context_and_output() {
    let running = TestServer::new().await;
    let build = BuildImage { reference: "shop-web:muster-1".to_owned(), ..BuildImage::default() };
    let context: Vec<_> = (0..64).map(|_| Ok(Bytes::from(vec![7; 64 * 1024]))).collect();
    let output = running.client.build_plainly(build.clone(), Box::pin(stream::iter(context)));
    let output: Vec<_> = output.await.unwrap().collect().await;
    assert_eq!(output, [Ok("Step 1/1 : FROM scratch\n".to_owned())]);
    assert_eq!(running.backend.state().builds, [(build, 64 * 64 * 1024)]);
}

#[tokio::test]
async fn build_requests_context_and_secrets() {
    let running = TestServer::new().await;
    let secrets = std::collections::BTreeSet::from(["token".to_owned()]);
    let kit = BuildKitOptions { secrets, ..BuildKitOptions::default() };
    let build =
        BuildImage { reference: "shop-web:muster-1".to_owned(), kit, ..BuildImage::default() };
    let mut events = running.client.build(build.clone(), None).await.unwrap();
    let mut seen = Vec::new();
    while let Some(event) = events.next().await {
        match event.unwrap() {
            BuildEvent::Output(message) => seen.push(message),
            BuildEvent::Progress(_) => seen.push("progress".to_owned()),
            BuildEvent::Ask(ask) => {
                seen.push(ask.wanted.to_string());
                running.supervisor.spawn("answer", async move {
                    for _ in 0..64 {
                        let piece = Answer::Piece(Bytes::from(vec![7; 64 * 1024]));
                        ask.output.send(piece).await.unwrap();
                    }
                    ask.output.send(Answer::End).await.unwrap();
                });
            }
        }
    }
    assert_eq!(seen, ["the build context", "Step 1/1 : FROM scratch\n", "the secret `token`"]);
    let state = running.backend.state();
    assert_eq!(state.builds, [(build, 64 * 64 * 1024)]);
    let (_, answers) = &state.build_secrets[0];
    assert_eq!((answers.len(), answers.last()), (65, Some(&Answer::End)));
}

#[tokio::test]
async fn truncated_context_builds_nothing() {
    let running = TestServer::new().await;
    let broken = vec![Ok(Bytes::from_static(b"half")), Err(std::io::Error::other("disk gone"))];
    let answer =
        running.client.build_plainly(BuildImage::default(), Box::pin(stream::iter(broken))).await;
    assert!(matches!(answer, Err(ClientError::Broken { .. })));
    assert!(running.backend.state().builds.is_empty());
}

#[tokio::test]
async fn final_output_reaches_a_client_that_is_still_sending() {
    let running = TestServer::new().await;
    let shop = revision(0, &[("web", deployment("page:1", 1))]);
    running.backend.state().apps.insert("shop".into(), (shop.into(), 0));
    let request = ExecRequest {
        app: "shop".into(),
        service: "web".into(),
        index: None,
        hook: Hook { command: vec!["both".to_owned()], ..Hook::default() },
        terminal: None,
        detach: false,
    };
    let (input_tx, inbox) = tokio::sync::mpsc::channel(1);
    let mut frames = running.client.exec(&request, stream_of(inbox)).await.unwrap();
    assert_eq!(frames.next().await, Some(Ok(Frame::Begun)));
    // The program did not wait for the input, which is larger than all buffers in between.
    for _ in 0..64 {
        input_tx.send(Frame::Input(Bytes::from(vec![7; 64 * 1024]))).await.unwrap();
    }
    let output: Vec<_> = frames.collect().await;
    let last = [Frame::Output("out\n".into()), Frame::Errors("err\n".into()), Frame::Ended(3)];
    assert_eq!(output, last.map(Ok));
}

async fn raw_request(socket: &Path, request: &str) -> String {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut stream = UnixStream::connect(socket).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    let read = stream.read_to_string(&mut answer);
    tokio::time::timeout(Duration::from_secs(5), read).await.unwrap().unwrap();
    answer
}

#[tokio::test]
async fn invalid_request_returns_a_json_error() {
    let running = TestServer::new().await;
    let socket = running.socket();
    let get = |path: &str| format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
    let answer = raw_request(&socket, &get("/v9/nothing")).await;
    assert!(answer.starts_with("HTTP/1.1 404"), "{answer}");
    assert!(answer.contains(r#""message":"the agent does not support this request""#), "{answer}");
    let answer = raw_request(&socket, &get("/v1/images")).await;
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
    let body =
        "POST /v1/submit HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}";
    let answer = raw_request(&socket, body).await;
    assert!(answer.starts_with("HTTP/1.1 400"), "{answer}");
    assert!(answer.contains("missing field"), "{answer}");
}

#[tokio::test]
async fn socket_is_restricted_to_owner_and_group() {
    let running = TestServer::new().await;
    let mode = std::fs::metadata(running.socket()).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o660);
}

#[tokio::test]
async fn bind_rejects_a_live_socket_and_replaces_a_stale_one() {
    let running = TestServer::new().await;
    let second = Listener::bind(&running.socket()).await;
    assert!(matches!(second, Err(ServeError::InUse { .. })));
    assert!(running.client.status().await.is_ok());

    let stale = running.folder.path().join("stale.sock");
    drop(std::os::unix::net::UnixListener::bind(&stale).unwrap());
    assert!(matches!(Client::new(&stale).status().await, Err(ClientError::NoAgent { .. })));
    Listener::bind(&stale).await.unwrap().serve(running.backend.clone(), &running.supervisor);
    assert!(Client::new(&stale).status().await.is_ok());

    let file = running.folder.path().join("file");
    std::fs::write(&file, "mine").unwrap();
    assert!(matches!(Listener::bind(&file).await, Err(ServeError::NotASocket { .. })));
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "mine");
}
