//! Reads verified binaries from the files of `make release`. Downloads use the `curl` program, so that the user's
//! proxy and root certificates apply.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Stdio;

use tokio::io::AsyncReadExt;
use tokio::process::Command;

use crate::errors::CliError;
use muster_model::sha256_hex;
use muster_runtime::http_client;

const CHECKSUMS: &str = "SHA256SUMS";
/// Maximum size of a download, which is kept in memory. Even a debug build is smaller.
const DOWNLOAD_MAX: u64 = 512 << 20;
/// Seconds without a connection or without data after which a download fails.
const STALL_SECONDS: &str = "30";
const HINT: &str = "name a release of this version with `--release URL` or `--release FOLDER`";

/// Location of the files of one release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Release {
    /// Without a slash at the end.
    Url(String),
    Folder(PathBuf),
}

impl Release {
    /// Parses a URL or a path. The checksums come from the same place as the binaries, so a URL needs HTTPS unless it
    /// is on this machine.
    pub(crate) fn parse(text: &str) -> Result<Self, CliError> {
        if !text.is_empty() && !text.contains("://") {
            return Ok(Self::Folder(text.into()));
        }
        let invalid = |reason: &str| {
            CliError::user(format!("invalid release address: {reason}"))
                .hint("set `--release` or MUSTER_RELEASE to `https://HOST/PATH`, or to a folder")
        };
        let url = http_client::parse(text, &["https", "http"])
            .map_err(|_| invalid("it is not an HTTPS URL"))?;
        if http_client::credentials(&url).is_some() || url.query().or(url.fragment()).is_some() {
            return Err(invalid("it has credentials, a query or a fragment"));
        }
        let host = http_client::host(&url);
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        if url.scheme() == "http" && !is_local {
            return Err(invalid("downloads over plain HTTP can be tampered with"));
        }
        Ok(Self::Url(url.as_str().trim_end_matches('/').to_owned()))
    }

    /// Returns a file, if it has the checksum that the release lists for it.
    pub(crate) async fn read_verified(&self, name: &str) -> Result<Vec<u8>, CliError> {
        let checksums = self.read(CHECKSUMS).await?;
        let checksums = String::from_utf8_lossy(&checksums);
        let expected = checksum_of(name, &checksums).ok_or_else(|| {
            CliError::user(format!("`{self}/{CHECKSUMS}` does not list `{name}`")).hint(HINT)
        })?;
        let bytes = self.read(name).await?;
        if !sha256_hex(&bytes).eq_ignore_ascii_case(expected) {
            return Err(CliError::user(format!("`{self}/{name}` does not match its checksum"))
                .hint("try again, or name another copy of the release with `--release`"));
        }
        Ok(bytes)
    }

    async fn read(&self, name: &str) -> Result<Vec<u8>, CliError> {
        let bytes = match self {
            Self::Url(url) => download(&format!("{url}/{name}")).await,
            Self::Folder(path) => std::fs::read(path.join(name)).map_err(|error| error.to_string()),
        };
        bytes.map_err(|why| CliError::user(format!("cannot get `{self}/{name}`: {why}")).hint(HINT))
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Url(url) => f.write_str(url),
            Self::Folder(path) => write!(f, "{}", path.display()),
        }
    }
}

/// Finds a file in the output of `sha256sum`.
fn checksum_of<'c>(name: &str, checksums: &'c str) -> Option<&'c str> {
    let mut entries = checksums.lines().filter_map(|line| line.split_once(' '));
    entries.find(|(_, file)| file.strip_prefix([' ', '*']) == Some(name)).map(|(hash, _)| hash)
}

async fn download(url: &str) -> Result<Vec<u8>, String> {
    let cannot_run = |error| format!("cannot run `curl`: {error}");
    // `--disable` skips `.curlrc`, which could turn off the certificate check.
    let mut curl = Command::new("curl")
        .args(["--disable", "--fail", "--silent", "--show-error", "--globoff"])
        .args(["--location", "--proto-redir", "=https"])
        .args(["--connect-timeout", STALL_SECONDS, "--speed-time", STALL_SECONDS, "--url", url])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(cannot_run)?;
    let mut body = curl.stdout.take().expect("it is piped").take(DOWNLOAD_MAX);
    let mut bytes = Vec::new();
    body.read_to_end(&mut bytes).await.map_err(cannot_run)?;
    if body.limit() == 0 {
        return Err(format!("it is larger than {} MB", DOWNLOAD_MAX >> 20));
    }
    let output = curl.wait_with_output().await.map_err(cannot_run)?;
    if output.status.success() {
        return Ok(bytes);
    }
    Err(String::from_utf8_lossy(&output.stderr)
        .lines()
        .next()
        .unwrap_or("`curl` failed")
        .to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_needs_https_unless_it_is_local() {
        for url in ["https://example.org/v1", "http://127.0.0.1:81", "http://[::1]:81/v1"] {
            assert_eq!(Release::parse(&format!("{url}/")), Ok(Release::Url(url.to_owned())));
        }
        assert_eq!(Release::parse(r"C:\muster"), Ok(Release::Folder(r"C:\muster".into())));
        for wrong in [
            "",
            "http://example.org",
            "http://localhost.example.org",
            "ftp://example.org",
            "https://me:secret@example.org",
            "https://example.org/?secret",
        ] {
            assert!(!Release::parse(wrong).unwrap_err().to_string().contains("secret"));
        }
    }

    #[test]
    fn checksum_is_found_by_the_whole_name() {
        let find = |name| checksum_of(name, "11  one.cdx.json\n22  one\r\n33 *two\n");
        assert_eq!(["one", "two", "on"].map(find), [Some("22"), Some("33"), None]);
    }
}
