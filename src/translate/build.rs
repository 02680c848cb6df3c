//! Images to build before a revision can run.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use super::files::contents::read_for;
use super::files::{content_of, encrypted};
use super::scope::Scope;
use muster_compose::project::{self, FileObject, Ulimit};

/// Privilege that `privileged: true` requests.
const PRIVILEGED: &str = "security.insecure";

/// One image to build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Build {
    /// The service that runs the image.
    pub service: String,
    /// Name from the file, or `<project>-<service>`. The builder adds a tag that depends on the
    /// content, and passes the result to `Translation::set_built_image`.
    pub reference: String,
    /// The build context.
    pub context: BuildContext,
    /// Path of the Dockerfile: relative to the context, or absolute.
    pub dockerfile: String,
    /// Content of the Dockerfile, instead of a file.
    pub dockerfile_inline: Option<String>,
    /// Additional contexts by name.
    pub contexts: BTreeMap<String, BuildContext>,
    /// Build arguments.
    pub args: BTreeMap<String, String>,
    /// Target stage.
    pub target: Option<String>,
    /// Labels of the image.
    pub labels: BTreeMap<String, String>,
    /// Additional references of the image.
    pub tags: Vec<String>,
    /// Allowed platforms; empty for all.
    pub platforms: Vec<String>,
    /// Always pull the base images.
    pub pull: bool,
    /// Do not use the cache.
    pub no_cache: bool,
    /// Stages that do not use the cache.
    pub no_cache_stages: Vec<String>,
    /// Caches to import.
    pub cache_from: Vec<String>,
    /// Caches to export.
    pub cache_to: Vec<String>,
    /// Network of the build containers.
    pub network: Option<String>,
    /// `host=address` entries for the `/etc/hosts` of build steps.
    pub extra_hosts: Vec<String>,
    /// Size of `/dev/shm` in build containers, in bytes.
    pub shm_size: Option<i32>,
    /// Resource limits of build steps: `name=soft:hard`.
    pub ulimits: Vec<String>,
    /// Privileges of build steps, such as `security.insecure`.
    pub entitlements: Vec<String>,
    /// Secrets by id.
    pub secrets: BTreeMap<String, SecretSource>,
    /// Sockets of SSH agents, and private keys, by id. `None` means the user's agent.
    pub ssh: BTreeMap<String, Option<PathBuf>>,
}

/// A build context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BuildContext {
    /// A folder of this machine.
    Folder(PathBuf),
    /// An address from which the builder downloads the context, such as a Git repository.
    Address(String),
    /// The image of another service, which is built first.
    Service(String),
}

/// Where a build secret comes from.
#[derive(Clone, PartialEq, Eq)]
pub enum SecretSource {
    /// A file of this machine.
    File(PathBuf),
    /// The value of an environment variable.
    Content(String),
}

impl fmt::Debug for SecretSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "File({})", path.display()),
            // Keep secrets out of logs.
            Self::Content(_) => f.write_str("Content(…)"),
        }
    }
}

/// Returns the image of a service: the one in the file, or `<project>-<service>`.
pub(super) fn reference(scope: &Scope<'_>) -> String {
    let own = || format!("{}-{}", scope.project.name, scope.key);
    scope.service.image.clone().unwrap_or_else(own)
}

/// Returns true if the image is built here, and not pulled.
fn is_built(scope: &Scope<'_>) -> bool {
    let fetched = scope.service.pull_policy.as_deref() == Some("always");
    scope.service.build.is_some() && !(fetched && scope.service.image.is_some())
}

/// Returns the build of a service, if it has one.
pub(super) fn convert(scope: &mut Scope<'_>) -> Option<Build> {
    let build = scope.service.build.as_ref()?;
    if !is_built(scope) {
        let reason = "with `pull_policy: always`, the image is pulled and not built";
        scope.approximated("build", reason, "remove `pull_policy` to build it");
        return None;
    }
    let context = main_context(scope, build)?;
    let contexts = contexts(scope, build);
    let secrets = secrets(scope, build);
    let shm_size = build.shm_size.map(|bytes| {
        i32::try_from(bytes).unwrap_or_else(|_| {
            scope.approximated("build.shm_size", "builds support less than 2 GiB", "");
            i32::MAX
        })
    });
    let mut entitlements = build.entitlements.clone();
    if build.privileged && !entitlements.iter().any(|one| one == PRIVILEGED) {
        entitlements.push(PRIVILEGED.to_owned());
    }
    let platforms = match build.platforms.as_slice() {
        [] => scope.service.platform.clone().into_iter().collect(),
        platforms => platforms.to_vec(),
    };
    let ulimits = build.ulimits.iter().map(|(name, limit)| match limit {
        Ulimit::Single(limit) => format!("{name}={limit}:{limit}"),
        Ulimit::Range { soft, hard } => format!("{name}={soft}:{hard}"),
    });
    Some(Build {
        service: scope.key.to_owned(),
        reference: reference(scope),
        context,
        dockerfile: build.dockerfile.clone().unwrap_or_else(|| "Dockerfile".to_owned()),
        dockerfile_inline: build.dockerfile_inline.clone(),
        contexts,
        // Docker Compose does not pass on arguments without a value.
        args: build.args.iter().filter_map(|(k, v)| Some((k.clone(), v.clone()?))).collect(),
        target: build.target.clone(),
        labels: build.labels.clone(),
        tags: build.tags.clone(),
        platforms,
        pull: build.pull,
        no_cache: build.no_cache,
        no_cache_stages: build.no_cache_filter.clone(),
        cache_from: build.cache_from.clone(),
        cache_to: build.cache_to.clone(),
        network: build.network.clone(),
        extra_hosts: build.extra_hosts.clone(),
        shm_size,
        ulimits: ulimits.collect(),
        entitlements,
        secrets,
        ssh: build.ssh.iter().map(|agent| ssh(agent)).collect(),
    })
}

/// Sorts builds so that each comes after the builds whose images it uses.
pub(super) fn sort_by_dependency(mut waiting: Vec<Build>) -> Vec<Build> {
    let mut builds: Vec<Build> = Vec::new();
    while !waiting.is_empty() {
        let names: Vec<String> = waiting.iter().map(|build| build.service.clone()).collect();
        let is_ready = |build: &Build| {
            let mut contexts = build.contexts.values();
            !contexts.any(
                |context| matches!(context, BuildContext::Service(name) if names.contains(name)),
            )
        };
        // The loader rejects circular dependencies, so there is always a ready build.
        let next = waiting.iter().position(is_ready).unwrap_or_default();
        builds.push(waiting.remove(next));
    }
    builds
}

/// Returns the build context, or `None` if it is refused.
fn main_context(scope: &mut Scope<'_>, build: &project::Build) -> Option<BuildContext> {
    let text = build.context.as_deref().unwrap_or(".");
    let problem = if !is_remote(text) {
        return Some(BuildContext::Folder(scope.project.working_dir.join(text)));
    } else if !is_git(text) {
        format!("`{text}` is neither a folder nor a Git repository")
    } else if build.dockerfile_inline.is_some() {
        "a Git repository cannot be combined with `dockerfile_inline`".to_owned()
    } else {
        return Some(BuildContext::Address(text.to_owned()));
    };
    scope.refused("build.context", problem, "download it, and use the path of the folder");
    None
}

fn contexts(scope: &mut Scope<'_>, build: &project::Build) -> BTreeMap<String, BuildContext> {
    let mut contexts = BTreeMap::new();
    for (name, text) in &build.additional_contexts {
        let context = if let Some(service) = text.strip_prefix("service:") {
            let found = scope.project.services.get(service);
            match found.map(|service| (service.build.is_some(), service.image.as_deref())) {
                Some((true, _)) => BuildContext::Service(service.to_owned()),
                Some((false, Some(image))) => {
                    BuildContext::Address(format!("docker-image://{image}"))
                }
                Some((false, None)) | None => {
                    let reason = format!("service `{service}` of context `{name}` is not enabled");
                    let remedy = "enable its profile, or correct its name";
                    scope.refused("build.additional_contexts", reason, remedy);
                    continue;
                }
            }
        } else if text.starts_with("oci-layout:") {
            let reason = format!("context `{name}` is an OCI layout");
            let remedy = "load it with `docker load`, and use `docker-image://`";
            scope.refused("build.additional_contexts", reason, remedy);
            continue;
        } else if is_remote(text) {
            BuildContext::Address(text.clone())
        } else {
            BuildContext::Folder(scope.project.working_dir.join(text))
        };
        contexts.insert(name.clone(), context);
    }
    contexts
}

/// Returns the secrets by their id, which is the target if there is one, as in Docker Compose.
fn secrets(scope: &mut Scope<'_>, build: &project::Build) -> BTreeMap<String, SecretSource> {
    let mut secrets = BTreeMap::new();
    for wanted in &build.secrets {
        let name = &wanted.source;
        let object = scope.project.secrets.get(name);
        let source = match object {
            None => Err((format!("`{name}` is not defined"), "define it at the top level")),
            Some(object) if object.external => Err((
                format!(
                    "`{name}` is stored in the cluster, and builds read secrets from this machine"
                ),
                "define it with `file` or `environment`",
            )),
            Some(FileObject { file: Some(path), .. }) => {
                let path = scope.project.working_dir.join(path);
                let content = read_for(scope.project, &path).unwrap_or_default();
                match encrypted::decrypt(scope, "build.secrets", &path, &content)
                    .map(String::from_utf8)
                {
                    None => Ok(SecretSource::File(path)),
                    Some(Ok(plain)) => Ok(SecretSource::Content(plain)),
                    Some(Err(_)) => Err((
                        format!("`{name}` is encrypted, and is not text"),
                        "decrypt it before the build",
                    )),
                }
            }
            Some(object) => content_of(scope.project, object, |_| Ok(Vec::new()))
                .map(|content| {
                    SecretSource::Content(String::from_utf8_lossy(&content).into_owned())
                })
                .map_err(|reason| (format!("`{name}`: {reason}"), "set it, or remove the secret")),
        };
        match source {
            Ok(source) => {
                let id = wanted.target.clone().filter(|target| !target.is_empty());
                secrets.insert(id.unwrap_or_else(|| name.clone()), source);
            }
            Err((reason, remedy)) => scope.refused("build.secrets", reason, remedy),
        }
    }
    secrets
}

/// Parses `default` or `id=path`.
fn ssh(text: &str) -> (String, Option<PathBuf>) {
    match text.split_once('=') {
        Some((id, path)) if !path.is_empty() => (id.to_owned(), Some(path.into())),
        Some((id, _)) => (id.to_owned(), None),
        None => (text.to_owned(), None),
    }
}

/// Returns true if Docker treats the context as a URL.
fn is_remote(context: &str) -> bool {
    let prefixes = ["git@", "github.com/", "docker-image:", "oci-layout:"];
    context.contains("://") || prefixes.iter().any(|prefix| context.starts_with(prefix))
}

/// Returns true if the address belongs to a Git repository, by Docker's rules.
fn is_git(address: &str) -> bool {
    let url = address.split('#').next().unwrap_or_default();
    let prefixes = ["git://", "ssh://", "git@", "github.com/"];
    let is_web = address.starts_with("https://") || address.starts_with("http://");
    prefixes.iter().any(|prefix| address.starts_with(prefix)) || (is_web && url.ends_with(".git"))
}
