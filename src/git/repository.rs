//! Reads a repository with the host's `git`. Credentials reach it through the environment and files in memory, never
//! through arguments or the disk.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

use rustix::fs::{MemfdFlags, memfd_create};
use tokio::process::Command;

use crate::hints;
use crate::quota::{CONFINED_OBJECT_MAX, Quota, too_large};
use crate::remote::{self, Remote};
use crate::server::Server;
use muster_api::{ApiError, GitCredential, GitRequest};
use muster_runtime::subprocess::{self, Secret};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for each step of downloading a commit.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// Maximum length of a commit's subject in characters.
const SUBJECT_MAX: usize = 200;
/// Maximum number of lines of Git's error output in a message.
const LINES_MAX: usize = 4;

/// Variables of the agent that Git needs to reach servers.
const INHERITED_ENV: [&str; 9] = [
    "PATH",
    "http_proxy",
    "https_proxy",
    "HTTPS_PROXY",
    "no_proxy",
    "NO_PROXY",
    "SSL_CERT_FILE",
    "GIT_SSL_CAINFO",
    "TMPDIR",
];

/// The files with the CAs of the system in the common distributions.
const CA_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// A credential helper that answers with two variables.
const CREDENTIAL_HELPER: &str = r#"!f() { test "$1" != get || printf 'username=%s\npassword=%s\n' "$MUSTER_GIT_USER" "$MUSTER_GIT_TOKEN"; }; f"#;

/// A repository and the access to it.
pub struct Repository<'s> {
    settings: &'s GitRequest,
    remote: Remote,
    /// The private key and the known hosts, for SSH.
    ssh: Option<(MemoryFile, MemoryFile)>,
    /// For the URL of a member, the only addresses that Git may connect to.
    pinned: Option<Server>,
    /// The certificate of the cluster's CA for sites.
    authority: Option<String>,
    /// That certificate and the system's certificates, once Git has rejected a certificate. Until then, Git's own
    /// settings apply.
    trusted: OnceLock<MemoryFile>,
}

impl<'s> Repository<'s> {
    /// Prepares the access, without contacting the repository.
    ///
    /// # Errors
    ///
    /// If the URL is invalid or not allowed for a member who chose it, or the key cannot be prepared.
    pub async fn open(settings: &'s GitRequest, by_member: bool) -> Result<Self, ApiError> {
        let ssh = match &settings.credential {
            Some(GitCredential::SshKey(key)) => {
                let hosts = settings.known_hosts.as_deref().unwrap_or_default();
                let files = MemoryFile::new(key).and_then(|key| Ok((key, MemoryFile::new(hosts)?)));
                let failed = |error| ApiError::cluster(format!("cannot pass on the key: {error}"));
                Some(files.map_err(failed)?)
            }
            Some(GitCredential::Token { .. }) | None => None,
        };
        let remote = Remote::parse(&settings.url)?;
        let pinned = match by_member {
            true => Some(Server::for_member(&settings.url, &remote).await?),
            false => None,
        };
        if let Some(server) = pinned.as_ref().filter(|_| settings.url.starts_with("http://")) {
            server.check_pinning(&version().await?)?;
        }
        Ok(Self { settings, remote, ssh, pinned, authority: None, trusted: OnceLock::new() })
    }

    /// Also trusts the CA with this certificate.
    #[must_use]
    pub fn trusting(self, authority: Option<String>) -> Self {
        Self { authority, ..self }
    }

    /// Returns the settings that the repository was opened with.
    pub fn settings(&self) -> &'s GitRequest {
        self.settings
    }

    /// Returns the name and the newest commit of a branch, or of the default branch.
    ///
    /// # Errors
    ///
    /// If the repository cannot be read or has no such branch.
    pub async fn head(&self, branch: Option<&str>) -> Result<(String, String), ApiError> {
        let url = self.settings.url.as_str();
        let wanted = branch.map_or_else(|| "HEAD".to_owned(), |name| format!("refs/heads/{name}"));
        let arguments = ["ls-remote", "--symref", "--", url, &wanted];
        let listed = self.git(Path::new("/"), &arguments, LOOKUP_TIMEOUT).await?;
        let lines = listed.lines().filter_map(|line| line.split_once('\t'));
        let values: Vec<&str> =
            lines.filter(|(_, name)| *name == wanted).map(|(value, _)| value).collect();
        let commit = values.iter().find(|value| value.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let default = values.iter().find_map(|value| value.strip_prefix("ref: refs/heads/"));
        match (branch.or(default), commit) {
            (Some(branch), Some(commit)) => Ok((branch.to_owned(), (*commit).to_owned())),
            (None, _) | (_, None) => {
                let which =
                    branch.map_or("default branch".to_owned(), |one| format!("branch `{one}`"));
                Err(ApiError::user(format!("the repository `{url}` has no {which}"))
                    .hint("push to it, or choose another one with `--branch`"))
            }
        }
    }

    /// Downloads a commit of a branch and its submodules into an empty folder. Returns the commit's subject.
    ///
    /// # Errors
    ///
    /// If the repository cannot be read, no longer has the commit, or is too large.
    pub async fn download(
        &self,
        branch: &str,
        commit: &str,
        folder: &Path,
    ) -> Result<String, ApiError> {
        let git = async |arguments: &[&str]| self.git(folder, arguments, FETCH_TIMEOUT).await;
        // The ids of SHA-1 have 40 digits.
        let format = (commit.len() > 40).then_some("--object-format=sha256");
        git(&[&["init", "--quiet", "--template="], format.as_slice()].concat()).await?;
        git(&["config", "remote.origin.url", &self.settings.url]).await?;
        let quota = Quota::of(folder, self.settings.confined)?;
        // Unpacked objects would take more space than was downloaded.
        let fetch = ["-c", "fetch.unpackLimit=1", "fetch", "--quiet", "--no-tags"];
        let fetch = async |what: &[&str]| quota.watch(folder, git(&[&fetch, what].concat())).await;
        if fetch(&["--depth=1", "origin", commit]).await?.is_err() {
            // Some servers only send whole branches.
            fetch(&["origin", &format!("refs/heads/{branch}")]).await??;
        }
        let mut list = self.command(folder);
        list.args(["ls-tree", "-r", "-t", "-l", "-z", commit]);
        let checked = tokio::time::timeout(FETCH_TIMEOUT, quota.check_tree(folder, list)).await;
        checked.map_err(|_| too_large("listing its files timed out"))??;
        let checkout = ["checkout", "--quiet", "--detach", commit];
        match self.settings.confined {
            // Attributes such as `ident` make files larger than their objects.
            true => quota.watch(folder, git(&checkout)).await??,
            false => git(&checkout).await?,
        };
        if fs::symlink_metadata(folder.join(".gitmodules")).is_ok() {
            // The URLs of submodules come from the commit, and the host would request them.
            if self.settings.confined {
                return Err(ApiError::user("a confined source cannot have submodules")
                    .hint("commit their files instead, for example with `git subtree`"));
            }
            let modules = git(&["config", "--list", "--blob", "HEAD:.gitmodules"]).await?;
            let settings = self.https_for_ssh(&modules);
            let update = ["submodule", "--quiet", "update", "--init", "--recursive"];
            git(&Vec::from_iter(settings.iter().map(String::as_str).chain(update))).await?;
        }
        let format = format!("--format=%<({SUBJECT_MAX},trunc)%s");
        Ok(git(&["log", "--max-count=1", &format]).await?.trim().to_owned())
    }

    /// Returns the keys that the SSH server has presented, if none were known before.
    pub fn new_host_keys(&self) -> Option<String> {
        let (_, hosts) = self.ssh.as_ref().filter(|_| self.settings.known_hosts.is_none())?;
        fs::read_to_string(&hosts.path).ok().map(|keys| keys.trim().to_owned())
    }

    fn command(&self, folder: &Path) -> Command {
        let mut command = git_command();
        command.current_dir(folder).env("GIT_ALLOW_PROTOCOL", self.remote.protocols());
        if self.settings.confined {
            command.env("GIT_ALLOC_LIMIT", CONFINED_OBJECT_MAX);
        }
        command
    }

    /// Runs Git, and returns its output.
    async fn git(
        &self,
        folder: &Path,
        arguments: &[&str],
        limit: Duration,
    ) -> Result<String, ApiError> {
        let mut result = self.attempt(folder, arguments, limit).await?;
        if let Some(authority) = self.authority.as_ref().filter(|_| self.trusted.get().is_none())
            && result.as_ref().is_err_and(|reason| hints::is_untrusted(reason))
        {
            let file = MemoryFile::new(&format!("{}\n{authority}", system_certificates()));
            let file =
                file.map_err(|error| ApiError::cluster(format!("cannot pass on the CA: {error}")))?;
            self.trusted.get_or_init(|| file);
            result = self.attempt(folder, arguments, limit).await?;
        }
        result.map_err(|reason| {
            ApiError::user(format!("cannot read the repository `{}`: {reason}", self.settings.url))
                .hint(hints::hint(&self.remote, self.settings, &reason))
        })
    }

    /// Runs Git once, and returns its output or why it has failed.
    async fn attempt(
        &self,
        folder: &Path,
        arguments: &[&str],
        limit: Duration,
    ) -> Result<Result<String, String>, ApiError> {
        let mut command = self.command(folder);
        command.envs(self.trusted.get().map(|file| ("GIT_SSL_CAINFO", &file.path)));
        // The empty value disables the helpers of the host.
        command.args(["-c", "credential.helper=", "-c", "maintenance.auto=false"]);
        if let Some(server) = &self.pinned {
            command.args(["-c", "http.followRedirects=false", "-c", &server.curl_setting()]);
        }
        let mut secret = Secret(String::new());
        if let (Remote::Http(origin), Some(GitCredential::Token { username, token })) =
            (&self.remote, &self.settings.credential)
        {
            // Other servers, which a redirect or a submodule names, do not get the token.
            command.arg("-c").arg(format!("credential.{origin}.helper={CREDENTIAL_HELPER}"));
            command.env("MUSTER_GIT_USER", username).env("MUSTER_GIT_TOKEN", token);
            secret = Secret(token.clone());
        }
        if let Some((key, hosts)) = &self.ssh {
            let checking = if self.settings.known_hosts.is_some() { "yes" } else { "accept-new" };
            let ssh = format!(
                "ssh -F /dev/null -i {} -o UserKnownHostsFile={} -o GlobalKnownHostsFile=/dev/null \
                 -o StrictHostKeyChecking={checking} -o UpdateHostKeys=no -o CheckHostIP=no \
                 -o IdentitiesOnly=yes -o BatchMode=yes -o LogLevel=ERROR",
                key.path, hosts.path
            );
            command.env("GIT_SSH_COMMAND", ssh);
        }
        command.args(arguments);
        Ok(match subprocess::run(command, "git", "", limit).await {
            Ok(ended) if ended.code == Some(0) => {
                Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
            }
            Ok(ended) => Err(summary(&String::from_utf8_lossy(&secret.redact(ended).stderr))),
            Err(reason) => {
                check_installed().await?;
                Err(reason)
            }
        })
    }

    /// Lets submodules with SSH URLs be fetched like the repository itself, which has no key.
    fn https_for_ssh(&self, modules: &str) -> Vec<String> {
        let Remote::Http(origin) = &self.remote else { return Vec::new() };
        let urls = modules.lines().filter_map(|line| line.split_once('='));
        let urls = urls.filter(|(key, _)| key.ends_with(".url")).map(|(_, url)| url);
        // Submodules of submodules are not known yet.
        let usual =
            remote::host_of(origin).map(|it| [format!("git@{it}:x"), format!("ssh://git@{it}/x")]);
        let urls = urls.map(str::to_owned).chain(usual.into_iter().flatten());
        let settings = urls.filter_map(|url| remote::instead_of(origin, &url));
        settings.flat_map(|setting| ["-c".to_owned(), setting]).collect()
    }
}

/// Returns the certificates that Git trusts by default.
fn system_certificates() -> String {
    let chosen =
        ["GIT_SSL_CAINFO", "SSL_CERT_FILE"].into_iter().filter_map(|it| std::env::var(it).ok());
    let mut paths = chosen.chain(CA_BUNDLES.map(str::to_owned));
    paths.find_map(|path| fs::read_to_string(path).ok()).unwrap_or_default()
}

/// Checks that this host has Git.
///
/// # Errors
///
/// If it cannot be started.
pub async fn check_installed() -> Result<(), ApiError> {
    version().await.map(drop)
}

/// Returns the output of `git --version`.
async fn version() -> Result<String, ApiError> {
    let mut command = git_command();
    command.arg("--version").current_dir("/");
    let ended = subprocess::run(command, "git", "", LOOKUP_TIMEOUT).await.map_err(|reason| {
        ApiError::user(format!("the agent's host needs Git to follow a branch: {reason}"))
            .hint("install the `git` package there")
    })?;
    Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
}

/// Returns a command that ignores the configuration of the agent's user, and never prompts.
fn git_command() -> Command {
    let mut command = with_clean_environment(Path::new("git"));
    command.env("GIT_TERMINAL_PROMPT", "0").env("GIT_LFS_SKIP_SMUDGE", "1");
    command
}

/// Returns a command that has only the [`INHERITED_ENV`] variables and no home folder.
pub fn with_clean_environment(program: &Path) -> Command {
    let inherited = INHERITED_ENV.iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
    let mut command = Command::new(program);
    command.env_clear().envs(inherited).env("HOME", "/nonexistent");
    command
}

/// Returns the lines of Git's error output that name the cause.
fn summary(stderr: &str) -> String {
    let stderr = stderr.replace(":\n", ": ");
    let lines = stderr.lines().map(|line| line.trim().trim_end_matches('.'));
    let mut lines: Vec<&str> =
        lines.filter(|line| !line.is_empty() && !line.starts_with('@')).collect();
    // General advice follows the first fatal error.
    let fatal = lines.iter().position(|line| line.starts_with("fatal: "));
    lines.truncate(fatal.map_or(lines.len(), |index| index + 1));
    let last = &lines[lines.len().saturating_sub(LINES_MAX)..];
    last.iter().map(|line| line.trim_start_matches("fatal: ")).collect::<Vec<_>>().join("; ")
}

/// A private file in memory that child processes can open while this value exists.
struct MemoryFile {
    _file: File,
    path: String,
}

impl MemoryFile {
    fn new(text: &str) -> io::Result<Self> {
        let mut file = File::from(memfd_create("git", MemfdFlags::CLOEXEC)?);
        file.set_permissions(Permissions::from_mode(0o600))?;
        // OpenSSH rejects a key without a final line break.
        writeln!(file, "{}", text.trim().replace('\r', ""))?;
        // OpenSSH closes inherited descriptors, so it has to open ours.
        let process = fs::read_link("/proc/self")?;
        let path = format!("/proc/{}/fd/{}", process.display(), file.as_raw_fd());
        Ok(Self { _file: file, path })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_keeps_the_cause_and_drops_generic_advice() {
        let stderr = "fatal: unable to connect to h:\nerrno=refused\n";
        assert_eq!(summary(stderr), "unable to connect to h: errno=refused");
        let stderr = "Permission denied.\r\nfatal: Could not read.\n\nPlease";
        assert_eq!(summary(stderr), "Permission denied; Could not read");
    }
}
