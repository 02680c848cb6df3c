//! Resolves the server of a repository that a member chose. Git runs in the host's network, so the name must not lead
//! to the host itself.

use std::net::IpAddr;

use url::Url;

use crate::remote::Remote;
use muster_api::{ApiError, forbidden};
use muster_model::addresses::is_host_only;

/// A server with its checked addresses.
pub(crate) struct Server {
    host: String,
    port: u16,
    addresses: Vec<IpAddr>,
}

impl Server {
    /// # Errors
    ///
    /// If the URL is not for HTTP or SSH, cannot be resolved, or has an address that only the host reaches.
    pub(crate) async fn for_member(url: &str, remote: &Remote) -> Result<Self, ApiError> {
        let (parsed, port) = match remote {
            Remote::Http(origin) => (Url::parse(origin).ok(), None),
            Remote::Ssh if url.starts_with("ssh://") => (Url::parse(url).ok(), Some(22)),
            Remote::Ssh => {
                let server = url.split(':').next().unwrap_or_default();
                (Url::parse(&format!("ssh://{server}")).ok(), Some(22))
            }
            Remote::Daemon | Remote::Path => (None, None),
        };
        let endpoint = parsed.and_then(|parsed| {
            Some((parsed.host_str()?.to_owned(), parsed.port_or_known_default().or(port)?))
        });
        // Git would look up another spelling of the host than the one that is checked here.
        let endpoint = endpoint.filter(|(host, _)| has_literal_host(url, host));
        let (host, port) = endpoint.ok_or_else(|| {
            forbidden("members may not use this kind of repository URL")
                .hint("use `https://HOST/PATH` or `git@HOST:PATH`")
        })?;
        let found = tokio::net::lookup_host((host.trim_matches(['[', ']']), port)).await;
        let found = found.map_err(|error| {
            ApiError::user(format!("cannot resolve `{host}`: {error}")).hint("check the URL")
        })?;
        let addresses: Vec<IpAddr> = found.map(|address| address.ip()).collect();
        if addresses.iter().copied().any(is_host_only) {
            let message =
                format!("members may not use the server `{host}`, which only hosts can reach");
            return Err(forbidden(message).hint("ask an operator to set up the source"));
        }
        Ok(Self { host, port, addresses })
    }

    /// Returns the setting that keeps Git from resolving the name again, possibly with another result.
    pub(crate) fn curl_setting(&self) -> String {
        let addresses = self.addresses.iter().map(|address| match address {
            IpAddr::V4(_) => address.to_string(),
            IpAddr::V6(_) => format!("[{address}]"),
        });
        let addresses = addresses.collect::<Vec<_>>().join(",");
        format!("http.curloptResolve={}:{}:{addresses}", self.host, self.port)
    }
}

/// Returns true if a URL has the host literally, without escapes or extra slashes before it.
fn has_literal_host(url: &str, host: &str) -> bool {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = rest.split('/').next().unwrap_or_default().to_ascii_lowercase();
    let server = authority.split_once('@').map_or(authority.as_str(), |(_, server)| server);
    !authority.contains('%') && server.starts_with(&host.to_ascii_lowercase())
}
