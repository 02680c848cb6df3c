//! Registry logins from Docker's `config.json` and its credential helpers.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use data_encoding::BASE64;
use serde::Deserialize;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::timeout;

pub use crate::deprecated::logins::*;
use muster_model::{DOCKER_HUB, RegistryLogin, registry_of_address};

/// Address of Docker Hub in `config.json`.
pub(crate) const HUB_ADDRESS: &str = "https://index.docker.io/v1/";
/// Time limit for a credential helper, which may ask a cloud provider for a token.
const HELPER_TIMEOUT: Duration = Duration::from_secs(10);
/// Helpers that keep passwords. Others issue tokens that expire.
const KEYCHAINS: [&str; 5] = ["desktop", "osxkeychain", "pass", "secretservice", "wincred"];
/// User name that a helper returns with an identity token.
const TOKEN_USER: &str = "<token>";

#[derive(Debug, Default, Deserialize)]
struct ConfigFile {
    #[serde(default)]
    auths: BTreeMap<String, Entry>,
    #[serde(default, rename = "credsStore")]
    store: Option<String>,
    #[serde(default, rename = "credHelpers")]
    helpers: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
struct Entry {
    #[serde(default)]
    auth: Option<String>,
    #[serde(default)]
    identitytoken: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HelperOutput {
    username: String,
    secret: String,
}

/// A login from `docker login`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredLogin {
    /// The login.
    pub login: RegistryLogin,
    /// Whether it may expire soon, because a credential helper issued it.
    pub expires: bool,
}

/// Returns the login of `docker login` on this machine for a registry, or `None` if there is none.
///
/// # Errors
///
/// If Docker's configuration is invalid or a credential helper fails.
pub async fn find(registry: &str) -> Result<Option<StoredLogin>, String> {
    let Some(text) = config().await else { return Ok(None) };
    match lookup(&text, registry)? {
        LoginSource::Inline(login) => Ok(Some(StoredLogin { login, expires: false })),
        LoginSource::Helper(helper) => run_helper(&helper, registry).await,
        LoginSource::Missing => Ok(None),
    }
}

/// Returns all logins in Docker's configuration on this machine, except for those of credential helpers.
pub(crate) async fn inline_logins() -> Vec<RegistryLogin> {
    let text = config().await.unwrap_or_default();
    let config: ConfigFile = serde_json::from_str(&text).unwrap_or_default();
    let logins = config.auths.iter().map(|(address, entry)| decode(address, entry));
    logins.filter_map(|login| login.ok().flatten()).collect()
}

async fn config() -> Option<String> {
    let folder = std::env::var_os("DOCKER_CONFIG").map(PathBuf::from);
    // Without `HOME`, as in a systemd service, this is the folder of the user in `/etc/passwd`.
    let folder = folder.or_else(|| Some(std::env::home_dir()?.join(".docker")))?;
    tokio::fs::read_to_string(folder.join("config.json")).await.ok()
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LoginSource {
    Inline(RegistryLogin),
    /// The credential helper with this name has it.
    Helper(String),
    Missing,
}

/// Finds the login for a registry in the content of a `config.json`.
pub(crate) fn lookup(text: &str, registry: &str) -> Result<LoginSource, String> {
    let config: ConfigFile = serde_json::from_str(text)
        .map_err(|error| format!("cannot parse Docker's config.json: {error}"))?;
    let is_match = |address: &&String| registry_of_address(address) == registry;
    if let Some(helper) = config.helpers.iter().find(|(address, _)| is_match(address)) {
        return Ok(LoginSource::Helper(helper.1.clone()));
    }
    let entries = config.auths.iter().filter(|(address, _)| is_match(address));
    for (address, entry) in entries {
        if let Some(login) = decode(address, entry)? {
            return Ok(LoginSource::Inline(login));
        }
    }
    Ok(config.store.map_or(LoginSource::Missing, LoginSource::Helper))
}

/// Returns `None` for an empty entry, which means that a credential helper has the login.
fn decode(address: &str, entry: &Entry) -> Result<Option<RegistryLogin>, String> {
    if entry.auth.is_none() && entry.identitytoken.is_none() {
        return Ok(None);
    }
    let decoded = BASE64.decode(entry.auth.as_deref().unwrap_or_default().as_bytes()).ok();
    let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
    let decoded = decoded.ok_or_else(|| {
        format!("`auth` of `{address}` in Docker's config.json is not valid base64")
    })?;
    let (username, password) = decoded.split_once(':').unwrap_or((&decoded, ""));
    Ok(Some(RegistryLogin {
        registry: registry_of_address(address).to_owned(),
        username: username.to_owned(),
        password: password.to_owned(),
        identity_token: entry.identitytoken.clone(),
    }))
}

async fn run_helper(helper: &str, registry: &str) -> Result<Option<StoredLogin>, String> {
    let program = format!("docker-credential-{helper}");
    let address = if registry == DOCKER_HUB { HUB_ADDRESS } else { registry };
    let failed = |error: std::io::Error| format!("cannot run `{program}`: {error}");
    let mut child = Command::new(&program)
        .arg("get")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(failed)?;
    let mut input = child.stdin.take().expect("it is piped");
    let answer = async {
        input.write_all(address.as_bytes()).await?;
        drop(input);
        child.wait_with_output().await
    };
    let answer = timeout(HELPER_TIMEOUT, answer).await.map_err(|_| {
        format!("`{program}` did not respond within {} s", HELPER_TIMEOUT.as_secs())
    })?;
    let output = answer.map_err(failed)?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        // The helper's usual way to say that it has no login.
        let is_unknown = stdout.contains("credentials not found");
        let error = format!("`{program}` failed: {}", stdout.trim());
        return if is_unknown { Ok(None) } else { Err(error) };
    }
    let response: HelperOutput = serde_json::from_str(&stdout)
        .map_err(|error| format!("cannot parse the output of `{program}`: {error}"))?;
    let is_token = response.username == TOKEN_USER;
    let login = RegistryLogin {
        registry: registry.to_owned(),
        username: if is_token { String::new() } else { response.username },
        password: if is_token { String::new() } else { response.secret.clone() },
        identity_token: is_token.then_some(response.secret),
    };
    Ok(Some(StoredLogin { login, expires: !KEYCHAINS.contains(&helper) }))
}
