//! Serves BuildKit's requests during a build: the context, registry logins, secrets and SSH agents.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use h2::RecvStream;
use h2::server::SendResponse;
use hyper::http::request::Parts;
use hyper::{Request, Response};
use tokio::sync::mpsc;

use super::messages::{BytesMessage, Credentials, Empty, HealthCheckResponse, NameRequest};
use super::rpc::{INTERNAL, Inbox, NOT_FOUND, Outbox, Status, UNIMPLEMENTED};
use super::transport::Connection;
use crate::{Answer, BoxStream, BuildEvent, BuildInput, BuildInputRequest, EngineError, logins};
use muster_model::{DOCKER_HUB, RegistryLogin};

const HEALTH: &str = "/grpc.health.v1.Health/Check";
const CREDENTIALS: &str = "/moby.filesync.v1.Auth/Credentials";
const SECRET: &str = "/moby.buildkit.secrets.v1.Secrets/GetSecret";
const SSH_CHECK: &str = "/moby.sshforward.v1.SSH/CheckAgent";
const SSH: &str = "/moby.sshforward.v1.SSH/ForwardAgent";
const UPLOAD: &str = "/moby.upload.v1.Upload/Pull";

/// All supported methods. The engine needs the list when the session starts.
pub(super) const METHODS: [&str; 6] = [HEALTH, CREDENTIALS, SECRET, SSH_CHECK, SSH, UPLOAD];

/// Host name of Docker Hub's registry.
const HUB_HOST: &str = "registry-1.docker.io";
/// Maximum size of a secret in bytes. BuildKit has the same limit.
const SECRET_MAX: usize = 500 * 1024;
/// Maximum size of a message with a part of a context, in bytes. Engines reject messages larger than 4 MiB.
const CHUNK_SIZE: usize = 64 * 1024;
/// Number of buffered messages of an answer. A larger buffer would not speed up a slow reader.
const CHUNK_QUEUE_MAX: usize = 2;

/// The data that a build provides to BuildKit.
pub(super) struct SessionData {
    pub(super) logins: Vec<RegistryLogin>,
    pub(super) secrets: BTreeSet<String>,
    pub(super) ssh: BTreeSet<String>,
    /// Address path of the build context.
    pub(super) context_path: String,
    /// The build context as tar, until it is requested.
    pub(super) context: Mutex<Option<BoxStream<Bytes>>>,
    /// Names of the additional contexts by path.
    pub(super) contexts: BTreeMap<String, String>,
    pub(super) events: mpsc::Sender<Result<BuildEvent, EngineError>>,
}

/// Answers BuildKit's calls until the connection closes.
pub(super) async fn serve(
    connection: Box<dyn Connection>,
    data: &SessionData,
) -> Result<(), h2::Error> {
    let mut connection = h2::server::handshake(connection).await?;
    let mut calls = FuturesUnordered::new();
    loop {
        tokio::select! {
            call = connection.accept() => match call {
                Some(call) => {
                    let (request, response) = call?;
                    calls.push(handle_call(data, request, response));
                }
                None => return Ok(()),
            },
            Some(()) = calls.next() => {}
        }
    }
}

async fn handle_call(
    session: &SessionData,
    request: Request<RecvStream>,
    mut response: SendResponse<Bytes>,
) {
    let head = Response::builder().header("content-type", "application/grpc").body(());
    let head = head.expect("the header is a constant");
    // Fails only if the call was cancelled.
    let Ok(stream) = response.send_response(head, false) else { return };
    let (parts, body) = request.into_parts();
    let mut call = Call { session, parts, inbox: Inbox::new(body), outbox: Outbox(stream) };
    let result = call.run().await;
    if let Err(status) = &result {
        tracing::debug!(method = call.parts.uri.path(), %status, "did not answer the builder");
    }
    let _ = call.outbox.0.send_trailers(Status::trailers(&result));
}

struct Call<'o> {
    session: &'o SessionData,
    parts: Parts,
    inbox: Inbox,
    outbox: Outbox,
}

impl Call<'_> {
    async fn run(&mut self) -> Result<(), Status> {
        let method = self.parts.uri.path().to_owned();
        match method.as_str() {
            HEALTH => self.outbox.send(&HealthCheckResponse { status: 1 }).await,
            CREDENTIALS => self.credentials().await,
            SECRET => self.secret().await,
            SSH_CHECK => {
                let id = self.name().await?;
                self.ssh_agent_id(id)?;
                self.outbox.send(&Empty {}).await
            }
            SSH => self.ssh().await,
            UPLOAD => self.upload().await,
            _ => Err(Status::new(UNIMPLEMENTED, format!("`{method}` is not supported"))),
        }
    }

    async fn name(&mut self) -> Result<String, Status> {
        let request = self.inbox.next::<NameRequest>().await?;
        request.map(|request| request.name).ok_or_else(|| Status::new(INTERNAL, "empty request"))
    }

    fn header(&self, name: &str) -> Option<String> {
        self.parts.headers.get(name)?.to_str().ok().map(str::to_owned)
    }

    async fn credentials(&mut self) -> Result<(), Status> {
        let host = self.name().await?;
        let login = self.login(if host == HUB_HOST { DOCKER_HUB } else { &host }).await?;
        let credentials = match login {
            // An identity token replaces user name and password.
            Some(RegistryLogin { identity_token: Some(token), .. }) => {
                Credentials { username: String::new(), secret: token }
            }
            Some(login) => Credentials { username: login.username, secret: login.password },
            None => Credentials::default(),
        };
        self.outbox.send(&credentials).await
    }

    /// Returns the login for a registry, from the cluster, this host or the machine that requested the build, in this
    /// order.
    async fn login(&self, registry: &str) -> Result<Option<RegistryLogin>, Status> {
        if let Some(login) = self.session.logins.iter().find(|login| login.registry == registry) {
            return Ok(Some(login.clone()));
        }
        match logins::find(registry).await {
            Ok(Some(found)) => return Ok(Some(found.login)),
            Ok(None) => {}
            Err(reason) => tracing::warn!(registry, reason, "cannot use this host's login"),
        }
        let json = self.collect(BuildInput::Login(registry.to_owned())).await?;
        // An empty answer means that there is no login.
        Ok(serde_json::from_slice(&json).ok())
    }

    async fn secret(&mut self) -> Result<(), Status> {
        let id = self.name().await?;
        if !self.session.secrets.contains(&id) {
            return Err(Status::new(NOT_FOUND, format!("the build has no secret `{id}`")));
        }
        let data = self.collect(BuildInput::Secret(id)).await?;
        self.outbox.send(&BytesMessage { data }).await
    }

    /// Returns the id of the requested SSH agent. Build steps may omit it.
    fn ssh_agent_id(&self, id: String) -> Result<String, Status> {
        let id = if id.is_empty() { "default".to_owned() } else { id };
        match self.session.ssh.contains(&id) {
            true => Ok(id),
            false => Err(Status::new(NOT_FOUND, format!("the build has no SSH agent `{id}`"))),
        }
    }

    async fn ssh(&mut self) -> Result<(), Status> {
        let id = self.ssh_agent_id(self.header("buildkit.ssh.id").unwrap_or_default())?;
        let (input_sender, mut answers) = self.request_data(BuildInput::Ssh(id)).await?;
        let mut input_sender = Some(input_sender);
        loop {
            tokio::select! {
                // Both branches are cancel-safe: received bytes stay in the inbox.
                piece = self.inbox.next::<BytesMessage>(), if input_sender.is_some() => match piece? {
                    Some(piece) => {
                        if let Some(input_sender) = &input_sender {
                            // If this fails, the reason follows as an answer.
                            let _ = input_sender.send(piece.data).await;
                        }
                    }
                    None => input_sender = None,
                },
                answer = answers.recv() => match next_chunk(answer)? {
                    Some(data) => self.outbox.send(&BytesMessage { data }).await?,
                    None => return Ok(()),
                },
            }
        }
    }

    async fn upload(&mut self) -> Result<(), Status> {
        let path = self.header("urlpath").unwrap_or_default();
        let unknown = || Status::new(NOT_FOUND, format!("unknown context `{path}`"));
        if path == self.session.context_path {
            let context =
                self.session.context.lock().unwrap_or_else(PoisonError::into_inner).take();
            let mut context = context.ok_or_else(unknown)?;
            while let Some(piece) = context.next().await {
                self.send_context(piece).await?;
            }
            return Ok(());
        }
        let name = self.session.contexts.get(&path).ok_or_else(unknown)?;
        let (_input, mut answers) = self.request_data(BuildInput::Context(name.clone())).await?;
        while let Some(piece) = next_chunk(answers.recv().await)? {
            self.send_context(piece).await?;
        }
        Ok(())
    }

    async fn send_context(&mut self, mut bytes: Bytes) -> Result<(), Status> {
        while !bytes.is_empty() {
            let data = bytes.split_to(bytes.len().min(CHUNK_SIZE));
            self.outbox.send(&BytesMessage { data }).await?;
        }
        Ok(())
    }

    async fn request_data(
        &self,
        wanted: BuildInput,
    ) -> Result<(mpsc::Sender<Bytes>, mpsc::Receiver<Answer>), Status> {
        let (input_sender, input) = mpsc::channel(CHUNK_QUEUE_MAX);
        let (output, answers) = mpsc::channel(CHUNK_QUEUE_MAX);
        let event = BuildEvent::Ask(BuildInputRequest { wanted, input, output });
        let sent = self.session.events.send(Ok(event)).await;
        sent.map_err(|_| Status::new(INTERNAL, "the build was cancelled"))?;
        Ok((input_sender, answers))
    }

    async fn collect(&self, wanted: BuildInput) -> Result<Bytes, Status> {
        let (_input, mut answers) = self.request_data(wanted).await?;
        let mut all = BytesMut::new();
        while let Some(piece) = next_chunk(answers.recv().await)? {
            if all.len() + piece.len() > SECRET_MAX {
                let message = format!("a secret is larger than {} KiB", SECRET_MAX / 1024);
                return Err(Status::new(INTERNAL, message));
            }
            all.extend_from_slice(&piece);
        }
        Ok(all.freeze())
    }
}

/// Returns the next bytes of an answer, or `None` at its end.
fn next_chunk(answer: Option<Answer>) -> Result<Option<Bytes>, Status> {
    match answer {
        Some(Answer::Piece(bytes)) => Ok(Some(bytes)),
        Some(Answer::End) => Ok(None),
        Some(Answer::Failed(reason)) => Err(Status::new(INTERNAL, reason)),
        None => Err(Status::new(INTERNAL, "the client that requested the build has disconnected")),
    }
}
