//! Provides the contexts, secrets, SSH agents and registry logins that a build requests from the machine where the
//! command runs. Sends only what the Compose file mentions.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::path::PathBuf;

use bytes::Bytes;
use futures_util::StreamExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_util::io::ReaderStream;

use super::scratch_error;
use super::ssh_agent::SshAgent;
use crate::errors::CliError;
use muster_docker::{Answer, BoxStream, BuildImage, BuildInput, BuildInputRequest, logins};
use muster_model::DOCKER_HUB;
use muster_runtime::unix_socket;
use muster_translate::{Build, BuildContext, SecretSource};

/// Size of the chunks in which a build context is sent, in bytes.
const CHUNK_SIZE: usize = 64 * 1024;

/// The files, secrets and agents that this machine provides for a build.
pub(super) struct BuildInputs<'f> {
    context: Option<&'f File>,
    contexts: &'f BTreeMap<String, File>,
    secrets: BTreeMap<String, SecretSource>,
    /// Sockets of SSH agents by id.
    agents: BTreeMap<String, PathBuf>,
    /// Temporary SSH agents with private keys, which run until the build ends.
    _keys: Vec<SshAgent>,
    /// All settings in which a registry can be named.
    definition: String,
}

impl<'f> BuildInputs<'f> {
    /// # Errors
    ///
    /// If there is no SSH agent, or a private key cannot be used.
    pub(super) async fn new(
        build: &Build,
        image: &BuildImage,
        context: Option<&'f File>,
        contexts: &'f BTreeMap<String, File>,
    ) -> Result<Self, CliError> {
        if cfg!(windows) && !build.ssh.is_empty() {
            return Err(CliError::not_on_windows(&format!("`build.ssh` of `{}`", build.service)));
        }
        let (mut agents, mut keys) = (BTreeMap::new(), Vec::new());
        for (id, path) in &build.ssh {
            let socket = match path {
                None => user_ssh_agent(&build.service)?,
                Some(path) if is_socket(path) => path.clone(),
                Some(path) => {
                    let served = SshAgent::serve(path).await?;
                    let socket = served.socket();
                    keys.push(served);
                    socket
                }
            };
            agents.insert(id.clone(), socket);
        }
        let secrets = build.secrets.clone();
        let definition = definition(build, image);
        Ok(Self { context, contexts, secrets, agents, _keys: keys, definition })
    }

    /// Answers a request of the builder.
    pub(super) async fn respond(&self, request: BuildInputRequest) {
        let BuildInputRequest { wanted, mut input, output } = request;
        let send =
            async |answer| output.send(answer).await.map_err(|_| "the build ended".to_owned());
        let sent = async {
            match &wanted {
                BuildInput::BuildContext | BuildInput::Context(_) => {
                    let file = match &wanted {
                        BuildInput::Context(name) => self.contexts.get(name),
                        _ => self.context,
                    };
                    let file = file.ok_or("the build has no such context")?;
                    let mut pieces = file_stream(file).map_err(|error| error.to_string())?;
                    while let Some(piece) = pieces.next().await {
                        let piece = piece.map_err(|error| format!("cannot read it: {error}"))?;
                        send(Answer::Piece(piece)).await?;
                    }
                }
                BuildInput::Secret(id) => {
                    let source = self.secrets.get(id).ok_or("the build has no such secret")?;
                    send(Answer::Piece(read(source).await?)).await?;
                }
                BuildInput::Login(registry) => {
                    if let Some(json) = self.login(registry).await? {
                        send(Answer::Piece(json)).await?;
                    }
                }
                BuildInput::Ssh(id) => {
                    let socket = self.agents.get(id).ok_or("the build has no such SSH agent")?;
                    let failed = |error: io::Error| format!("`{}`: {error}", socket.display());
                    let agent = unix_socket::connect(socket).await.map_err(failed)?;
                    let (mut from, mut to) = tokio::io::split(agent);
                    let mut buffer = vec![0; CHUNK_SIZE];
                    loop {
                        tokio::select! {
                            typed = input.recv() => match typed {
                                Some(bytes) => to.write_all(&bytes).await.map_err(failed)?,
                                None => break,
                            },
                            read = from.read(&mut buffer) => match read.map_err(failed)? {
                                0 => break,
                                length => {
                                    let piece = Bytes::copy_from_slice(&buffer[..length]);
                                    send(Answer::Piece(piece)).await?;
                                }
                            },
                        }
                    }
                }
            }
            Ok::<(), String>(())
        };
        let last = match sent.await {
            Ok(()) => Answer::End,
            Err(reason) => Answer::Failed(format!("cannot provide {wanted}: {reason}")),
        };
        // Fails only if the build has ended.
        let _ = output.send(last).await;
    }

    /// Returns the login of `docker login` for a registry as JSON, if the build uses the registry.
    async fn login(&self, registry: &str) -> Result<Option<Bytes>, String> {
        if registry != DOCKER_HUB && !self.definition.contains(registry) {
            return Ok(None);
        }
        let found = logins::find(registry).await?;
        let json = found.map(|found| serde_json::to_vec(&found.login));
        json.transpose().map(|json| json.map(Bytes::from)).map_err(|error| error.to_string())
    }
}

/// Returns a stream with the content of a file.
///
/// # Errors
///
/// If the file cannot be read.
pub(super) fn file_stream(file: &File) -> Result<BoxStream<io::Result<Bytes>>, CliError> {
    let opened = file.try_clone().and_then(|mut file| {
        file.seek(SeekFrom::Start(0))?;
        Ok(file)
    });
    let file = tokio::fs::File::from_std(opened.map_err(|error| scratch_error(&error))?);
    Ok(Box::pin(ReaderStream::with_capacity(file, CHUNK_SIZE)))
}

async fn read(source: &SecretSource) -> Result<Bytes, String> {
    match source {
        SecretSource::Content(text) => Ok(Bytes::from(text.clone())),
        SecretSource::File(path) => {
            let read = tokio::fs::read(path).await;
            read.map(Bytes::from).map_err(|error| format!("`{}`: {error}", path.display()))
        }
    }
}

fn is_socket(path: &PathBuf) -> bool {
    std::fs::metadata(path).is_ok_and(|found| muster_os::Stat::of(&found).is_socket)
}

fn user_ssh_agent(service: &str) -> Result<PathBuf, CliError> {
    let socket = std::env::var_os("SSH_AUTH_SOCK").filter(|path| !path.is_empty());
    socket.map(PathBuf::from).ok_or_else(|| {
        let message =
            format!("building `{service}` needs an SSH agent, but `SSH_AUTH_SOCK` is not set");
        CliError::user(message)
            .hint("start `ssh-agent`; with `sudo`, use `sudo --preserve-env=SSH_AUTH_SOCK`")
    })
}

/// Returns the settings in which a build can name a registry.
fn definition(build: &Build, image: &BuildImage) -> String {
    let dockerfile = match (&build.dockerfile_inline, &build.context) {
        (Some(text), _) => text.clone(),
        (None, BuildContext::Folder(folder)) => {
            std::fs::read_to_string(folder.join(&build.dockerfile)).unwrap_or_default()
        }
        (None, BuildContext::Address(_) | BuildContext::Service(_)) => String::new(),
    };
    let kit = &image.kit;
    let texts = [&dockerfile].into_iter().chain(image.args.values());
    let texts = texts.chain(kit.contexts.values().flatten()).chain(&kit.cache_from);
    texts.chain(&kit.cache_to).map(|text| format!("{text}\n")).collect()
}
