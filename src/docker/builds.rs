//! Images to build, and the events and requests of a running build.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

/// An image to build.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
pub struct BuildImage {
    /// Reference of the resulting image.
    pub reference: String,
    /// Path of the Dockerfile within the context.
    pub dockerfile: String,
    /// Build arguments.
    #[serde(default)]
    pub args: BTreeMap<String, String>,
    /// Target stage.
    #[serde(default)]
    pub target: Option<String>,
    /// Labels of the image.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Whether to pull newer versions of base images.
    #[serde(default)]
    pub pull: bool,
    /// Whether to ignore the build cache.
    #[serde(default)]
    pub no_cache: bool,
    /// Network for build steps; `None` uses the daemon's default.
    #[serde(default)]
    pub network: Option<String>,
    /// Size of `/dev/shm` for build steps in bytes; `None` uses the daemon's default.
    #[serde(default)]
    pub shm_size: Option<i32>,
    /// Options that only BuildKit supports.
    #[serde(flatten)]
    pub kit: BuildKitOptions,
}

/// Options that the classic builder does not support.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "KitOptions")]
pub struct BuildKitOptions {
    /// Address of the context, such as a Git repository. `None` if the context is sent as tar.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<String>,
    /// Additional contexts by name: an address, or `None` for a folder of the machine that requested the build.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub contexts: BTreeMap<String, Option<String>>,
    /// Caches to import: `type=…,…`, or the reference of an image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cache_from: Vec<String>,
    /// Caches to export, in the same form.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cache_to: Vec<String>,
    /// Stages that ignore the build cache.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub no_cache_stages: Vec<String>,
    /// `host=address` lines for `/etc/hosts`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extra_hosts: Vec<String>,
    /// Privileges of build steps, such as `security.insecure`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub entitlements: Vec<String>,
    /// Platform such as `linux/arm64`; `None` uses that of the engine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<String>,
    /// Additional references of the image on the host that builds it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// Resource limits: `name=soft:hard`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ulimits: Vec<String>,
    /// Ids of the available secrets.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub secrets: BTreeSet<String>,
    /// Ids of the available SSH agents.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub ssh: BTreeSet<String>,
}

impl BuildKitOptions {
    /// Returns the first Compose key under `build` that cannot be left out: without it, the build would fail or the
    /// image would be wrong.
    pub fn indispensable(&self) -> Option<&'static str> {
        let Self {
            remote,
            contexts,
            cache_from: _,
            cache_to: _,
            no_cache_stages: _,
            extra_hosts,
            entitlements,
            platform,
            tags: _,
            ulimits: _,
            secrets,
            ssh,
        } = self;
        let uses = [
            (!secrets.is_empty(), "secrets"),
            (!ssh.is_empty(), "ssh"),
            (remote.is_some(), "context"),
            (!contexts.is_empty(), "additional_contexts"),
            (platform.is_some(), "platforms"),
            (!entitlements.is_empty(), "entitlements"),
            (!extra_hosts.is_empty(), "extra_hosts"),
        ];
        uses.into_iter().find_map(|(is_used, key)| is_used.then_some(key))
    }
}

/// A message from a running build.
#[derive(Debug)]
pub enum BuildEvent {
    /// Output of the classic builder.
    Output(String),
    /// Progress of BuildKit, which [`crate::steps::Steps`] decodes.
    Progress(Bytes),
    /// The build requests data from the machine that started it.
    Ask(BuildInputRequest),
}

/// A request for data from the machine that started the build.
#[derive(Debug)]
pub struct BuildInputRequest {
    /// The requested data.
    pub wanted: BuildInput,
    /// Data for an SSH agent on the machine that answers.
    pub input: mpsc::Receiver<Bytes>,
    /// The answer. If it is dropped without [`Answer::End`], the request fails.
    pub output: mpsc::Sender<Answer>,
}

/// Data that a build can request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "Wanted")]
#[serde(rename_all = "snake_case")]
pub enum BuildInput {
    /// The build context as a tar stream. Only agents request it, from clients.
    BuildContext,
    /// The content of the secret with this id.
    Secret(String),
    /// A connection to the SSH agent with this id.
    Ssh(String),
    /// The additional context with this name as a tar stream.
    Context(String),
    /// The login for this registry as JSON. An empty answer means that there is none.
    Login(String),
}

/// A part of an answer.
#[derive(Clone, PartialEq, Eq)]
pub enum Answer {
    /// The next bytes.
    Piece(Bytes),
    /// The answer is complete.
    End,
    /// The request failed for this reason.
    Failed(String),
}

impl fmt::Debug for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // Keep secrets out of logs.
            Self::Piece(bytes) => write!(f, "Piece({} bytes)", bytes.len()),
            Self::End => f.write_str("End"),
            Self::Failed(reason) => write!(f, "Failed({reason})"),
        }
    }
}

impl fmt::Display for BuildInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BuildContext => f.write_str("the build context"),
            Self::Secret(id) => write!(f, "the secret `{id}`"),
            Self::Ssh(id) => write!(f, "the SSH agent `{id}`"),
            Self::Context(name) => write!(f, "the additional context `{name}`"),
            Self::Login(registry) => write!(f, "a login for `{registry}`"),
        }
    }
}
