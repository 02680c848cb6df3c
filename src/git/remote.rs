//! Parses the URL of a repository. Accepts only transports that run no program of the user's choice.

use url::Url;

use muster_api::ApiError;

/// How a repository is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Remote {
    /// HTTP or HTTPS, with the scheme, host and port to which a token may be sent.
    Http(String),
    Ssh,
    /// Git's own protocol, which has no authentication.
    Daemon,
    /// A path on the polling host.
    Path,
}

impl Remote {
    /// # Errors
    ///
    /// If the URL is invalid or contains credentials. The error does not repeat the URL.
    pub(crate) fn parse(text: &str) -> Result<Self, ApiError> {
        let invalid = || {
            ApiError::user("invalid repository URL").hint(
                "use `https://HOST/PATH`, `ssh://USER@HOST/PATH`, `USER@HOST:PATH` or an absolute \
                 path",
            )
        };
        if text.chars().any(char::is_control) {
            return Err(invalid());
        }
        if text.starts_with('/') || text.starts_with("file:///") {
            return Ok(Self::Path);
        }
        let is_plain = text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && !text.contains(|c: char| c.is_whitespace() || c == '\\');
        let (before, after) = text.split_once(':').filter(|_| is_plain).ok_or_else(invalid)?;
        if !after.starts_with("//") {
            // `NAME::ADDRESS` would run the program `git-remote-NAME`.
            let is_name = |c: char| c.is_ascii_alphanumeric() || "@.-_".contains(c);
            let is_path =
                !after.is_empty() && !after.starts_with([':', '-']) && !after.contains('@');
            let is_ssh = before.chars().all(is_name) && !before.contains("@-") && is_path;
            return is_ssh.then_some(Self::Ssh).ok_or_else(invalid);
        }
        let url = Url::parse(text).map_err(|_| invalid())?;
        let remote = match before {
            "https" | "http" => Self::Http(url.origin().ascii_serialization()),
            "ssh" => Self::Ssh,
            "git" => Self::Daemon,
            _ => return Err(invalid()),
        };
        // A user name in a site is often a token.
        if url.password().is_some() || remote != Self::Ssh && !url.username().is_empty() {
            return Err(ApiError::user("the repository URL contains credentials")
                .hint("remove them, and use `--username` and `--token-stdin`, or `--ssh-key`"));
        }
        let has_host =
            url.host_str().is_some_and(|host| !host.is_empty() && !host.starts_with('-'));
        let is_bare = url.query().is_none() && url.fragment().is_none();
        (has_host && is_bare).then_some(remote).ok_or_else(invalid)
    }

    /// Returns the transports that the repository and its submodules may use.
    pub(crate) fn protocols(&self) -> &'static str {
        match self {
            Self::Http(origin) if origin.starts_with("http:") => "https:http",
            Self::Http(_) => "https",
            Self::Ssh => "https:ssh",
            Self::Daemon => "https:git",
            Self::Path => "https:file",
        }
    }
}

/// Returns the host of a URL with a scheme.
pub(crate) fn host_of(url: &str) -> Option<String> {
    Some(Url::parse(url).ok()?.host_str()?.to_ascii_lowercase())
}

/// Returns the setting that makes Git fetch an SSH URL from `origin` if that is the same server, and otherwise over
/// HTTPS.
pub(crate) fn instead_of(origin: &str, url: &str) -> Option<String> {
    Remote::parse(url).ok().filter(|remote| *remote == Remote::Ssh)?;
    let (server, prefix) = match url.strip_prefix("ssh://") {
        Some(rest) => {
            rest.split_once('/').map(|(server, _)| (server, format!("ssh://{server}/")))?
        }
        None => url.split_once(':').map(|(server, _)| (server, format!("{server}:")))?,
    };
    let is_name =
        |host: &String| host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
    let host = host_of(&format!("ssh://{server}")).filter(is_name)?;
    let is_same = host_of(origin).as_ref() == Some(&host);
    let base = if is_same { origin } else { &format!("https://{host}") };
    Some(format!("url.{base}/.insteadOf={prefix}"))
}

/// Returns the name of the folder that `git clone` would create, which is the default name of a project.
pub fn folder_name(url: &str) -> &str {
    let path = url.trim_end_matches('/').trim_end_matches(".git").trim_end_matches('/');
    let name = path.rsplit(['/', ':']).next().unwrap_or_default();
    if name.contains(|c: char| c.is_ascii_alphanumeric()) { name } else { "repository" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_urls_are_accepted() {
        let web = |origin: &str| Remote::Http(origin.to_owned());
        for (url, remote) in [
            ("https://example.org/team/shop.git", web("https://example.org")),
            ("http://10.0.0.5:3000/shop/", web("http://10.0.0.5:3000")),
            ("git@example.org:team/shop.git", Remote::Ssh),
            ("example.org:shop", Remote::Ssh),
            ("ssh://git@example.org:2222/shop", Remote::Ssh),
            ("git://example.org/shop", Remote::Daemon),
            ("/srv/my apps/shop/.git", Remote::Path),
            ("file:///srv/shop.git", Remote::Path),
        ] {
            assert_eq!((Remote::parse(url), folder_name(url)), (Ok(remote), "shop"), "{url}");
        }
        assert_eq!(folder_name("/srv/.."), "repository");
    }

    #[test]
    fn ssh_urls_of_submodules_are_fetched_over_http() {
        for (url, expected) in [
            ("git@a.org:me/lib.git", Some("url.http://a.org:3000/.insteadOf=git@a.org:")),
            (
                "ssh://git@a.org:222/lib",
                Some("url.http://a.org:3000/.insteadOf=ssh://git@a.org:222/"),
            ),
            ("git@b.org:lib", Some("url.https://b.org/.insteadOf=git@b.org:")),
            ("https://a.org/lib", None),
            ("../lib", None),
        ] {
            assert_eq!(instead_of("http://a.org:3000", url).as_deref(), expected);
        }
    }

    #[test]
    fn other_transports_options_and_credentials_are_refused() {
        for url in [
            "",
            "shop",
            "../shop",
            "ext::true",
            "fd::3",
            "ftp://example.org/shop",
            "file://example.org/shop",
            "--upload-pack=true:shop",
            "git@-option:shop",
            "ssh://-option/shop",
            "https://example.org/shop\n",
            "https://example.org/shop?token=hidden",
            "https://hidden@example.org/shop",
            "ssh://git:hidden@example.org/shop",
            "git:hidden@example.org:shop",
        ] {
            let error = Remote::parse(url).expect_err(url);
            assert!(!format!("{error:?}").contains("hidden"), "{error:?}");
        }
    }
}
