//! Resolves the server of a repository that a member chose. Git runs in the host's network, so the name must not lead
//! to the host itself.

use std::net::IpAddr;

use url::Url;

use crate::remote::Remote;
use muster_api::{ApiError, forbidden};
use muster_model::addresses::is_host_only;

/// The first version of Git with `http.curloptResolve`.
const PINNING_VERSION: [u32; 2] = [2, 37];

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

    /// Checks that the Git with this output of `--version` follows [`Self::curl_setting`]. Only plain HTTP needs this
    /// check: no other server has a certificate for the name.
    pub(crate) fn check_pinning(&self, version: &str) -> Result<(), ApiError> {
        let number = version.split_whitespace().nth(2).unwrap_or_default();
        let parts = Vec::from_iter(number.split('.').map_while(|part| part.parse::<u32>().ok()));
        if *parts >= PINNING_VERSION[..]
            || self.host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        {
            return Ok(());
        }
        let message =
            format!("members may not use `http://` with a name on a host with Git {number}");
        Err(forbidden(message)
            .hint("use `https://` or the server's address, or upgrade to Git 2.37"))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_needs_a_git_that_pins_addresses() {
        for (host, version, is_allowed) in [
            ("example.org", "git version 2.34.1\n", false),
            ("example.org", "", false),
            ("example.org", "git version 2.37.0\n", true),
            ("example.org", "git version 3.0.0.rc1\n", true),
            ("192.0.2.1", "git version 2.34.1\n", true),
        ] {
            let server = Server { host: host.to_owned(), port: 80, addresses: Vec::new() };
            assert_eq!(server.check_pinning(version).is_ok(), is_allowed, "{host} {version}");
        }
    }
}
