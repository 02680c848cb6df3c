//! Hints for the errors of Git, curl and OpenSSH.

use crate::remote::Remote;
use muster_api::GitRequest;

/// Causes that need no knowledge of the transport: parts of the error in lower case, and the hint.
const CAUSES: [(&[&str], &str); 11] = [
    (&["no space left"], "check the free disk space on this host"),
    (&["over limit"], "keep files of more than 256 MiB in an image"),
    (&["ssh: not found", "cannot run ssh"], "install the OpenSSH client on this host"),
    (&["could not resolve"], "check the name of the server, and that the hosts can resolve it"),
    (
        &[
            "failed to connect",
            "unable to connect",
            "connection refused",
            "timed out",
            "no route to",
            "unreachable",
        ],
        "check that the server is running, and that the hosts can reach its port",
    ),
    (
        &["wrong version number", "unexpected tls packet", "packet length too long"],
        "check the port; if the server has no TLS, use `http://`",
    ),
    (
        &["certificate"],
        "check the name and the dates in the server's certificate; install a private CA on all hosts, for example \
         with `update-ca-certificates`",
    ),
    (
        &["error: 429"],
        "the server limits requests: poll less often with `--every`, and add a webhook",
    ),
    (&["error: 50"], "the server has a problem: check it, and any proxy in front of it"),
    (&["error: 30"], "use the URL that the server redirects to"),
    (&["not allowed"], "give the submodule a relative URL or one with `https://` in `.gitmodules`"),
];

/// Parts of the addresses of web pages in a repository.
const PAGE_PATHS: [&str; 3] = ["/tree/", "/blob/", "/src/branch/"];

/// Returns true if Git does not trust the certificate of the server.
pub(crate) fn is_untrusted(stderr: &str) -> bool {
    without_names(stderr).contains("certificate")
}

/// Returns the hint for an error.
pub(crate) fn hint(remote: &Remote, settings: &GitRequest, reason: &str) -> &'static str {
    let reason = without_names(reason);
    let has = |parts: &[&str]| parts.iter().any(|part| reason.contains(part));
    if let Some((_, hint)) = CAUSES.iter().find(|(parts, _)| has(parts)) {
        return hint;
    }
    match remote {
        _ if has(&["submodule"]) => {
            "check `.gitmodules`, that the submodule's commit is pushed, and that the token or key can read it"
        }
        Remote::Http(_) if PAGE_PATHS.iter().any(|part| settings.url.contains(part)) => {
            "use the URL for cloning instead of that of a page, with `--branch` and `--path`"
        }
        Remote::Http(_) if settings.credential.is_some() => {
            "check the URL, and that the token has not expired and can read the repository; replace it with \
             `--token-stdin`, and add `--username` if the server needs one"
        }
        Remote::Http(_) => "check the URL; a private repository needs `--token-stdin`",
        Remote::Ssh if has(&["host key verification failed"]) => {
            "if the server's host key has changed, pass the new one with `--known-hosts FILE`"
        }
        Remote::Ssh => "check the URL, and that the key has access and no passphrase",
        Remote::Path if has(&["dubious ownership"]) => {
            "allow it with `git config --system --add safe.directory PATH`"
        }
        Remote::Daemon | Remote::Path => "check the URL",
    }
}

/// Returns an error in lower case and without quoted URLs and paths, which may contain any word.
fn without_names(reason: &str) -> String {
    let words = reason.split_whitespace().filter(|word| !word.starts_with('\''));
    Vec::from_iter(words).join(" ").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_fits_the_error() {
        let token = serde_json::json!({"token": {"username": "git", "token": "a"}});
        let settings = serde_json::json!({"url": "https://h/certificates", "credential": token});
        let settings = serde_json::from_value(settings).unwrap();
        let access = "unable to access 'https://h/certificates/':";
        for (reason, expected) in [
            ("Could not resolve host: h", "resolve it"),
            (
                "Failed to connect to h port 443 after 0 ms: Could not connect to server",
                "reach its port",
            ),
            (
                "server verification failed: certificate signer not trusted. (CAfile: none)",
                "private CA",
            ),
            ("SSL certificate problem: unable to get local issuer certificate", "private CA"),
            ("gnutls_handshake() failed: An unexpected TLS packet was received", "`http://`"),
            ("The requested URL returned error: 502", "proxy"),
            ("The requested URL returned error: 429", "`--every`"),
            ("The requested URL returned error: 403", "not expired"),
            ("transport 'ssh' not allowed", "`.gitmodules`"),
        ] {
            let hint = hint(&Remote::Http(String::new()), &settings, &format!("{access} {reason}"));
            assert!(hint.contains(expected), "{reason}: {hint}");
        }
    }
}
