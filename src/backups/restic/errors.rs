//! Explains why restic failed, and what to do about it. Pure.

use serde_json::Value;

use muster_api::ApiError;
use muster_docker::EngineError;

/// Exit code of restic 0.17 and later.
const EXIT_NO_REPOSITORY: i64 = 10;
/// Before the delay and the reason in the message about a failed request that restic repeats.
const RETRY_MARKER: &str = " returned error, retrying after ";
/// In the message about a repeated request that succeeded.
const RECOVERED_MARKER: &str = " operation successful after ";

/// Why a call of restic has failed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResticError {
    /// The container for restic could not run.
    #[error("cannot run restic: {0}")]
    NotRun(String),
    /// There is no repository at this place.
    #[error("there is no repository at this location")]
    NoRepository,
    /// The repository is not the one that the cluster uses.
    #[error("this host finds another repository at this location than the cluster has used so far")]
    OtherRepository,
    /// restic could not read all files of a volume.
    #[error("{0}")]
    Incomplete(String),
    /// restic reported an error.
    #[error("{}", .cause.message(.reason))]
    Failed {
        /// The kind of error.
        cause: Cause,
        /// What restic or SSH said.
        reason: String,
    },
}

/// Kinds of errors with different remedies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The password does not open the repository.
    Password,
    /// The server denied access.
    Access,
    /// The SFTP server is not the expected one.
    HostKey,
    /// The certificate of the server is not trusted.
    Certificate,
    /// The server requires a certificate from its clients.
    ClientCertificate,
    /// The server does not use HTTPS.
    PlainHttp,
    /// There is no room for more data.
    Full,
    /// The server does not respond.
    Away,
    /// Anything else.
    Other,
}

/// Parts of messages from restic, its storage libraries and OpenSSH, in lower case. The first match counts.
const CAUSES: [(&str, Cause); 23] = [
    ("wrong password or no key found", Cause::Password),
    ("host key verification failed", Cause::HostKey),
    ("certificate required", Cause::ClientCertificate),
    ("x509:", Cause::Certificate),
    ("http response to https client", Cause::PlainHttp),
    ("permission denied (", Cause::Access),
    ("(401)", Cause::Access),
    ("(403)", Cause::Access),
    ("access denied", Cause::Access),
    ("access key id", Cause::Access),
    ("signature we calculated", Cause::Access),
    ("no space left on device", Cause::Full),
    ("disk quota exceeded", Cause::Full),
    ("(507)", Cause::Full),
    ("connection refused", Cause::Away),
    ("connection reset", Cause::Away),
    ("connection closed", Cause::Away),
    ("timed out", Cause::Away),
    ("timeout", Cause::Away),
    ("no such host", Cause::Away),
    ("no route to host", Cause::Away),
    ("network is unreachable", Cause::Away),
    ("could not resolve hostname", Cause::Away),
];

impl Cause {
    fn classify(reason: &str) -> Self {
        let reason = reason.to_lowercase();
        let found = CAUSES.iter().find(|(words, _)| reason.contains(words));
        found.map_or(Self::Other, |(_, cause)| *cause)
    }

    /// Returns true if trying again is of no use. restic itself does so for a quarter of an hour.
    fn is_permanent(self) -> bool {
        match self {
            Self::Password
            | Self::Access
            | Self::HostKey
            | Self::Certificate
            | Self::ClientCertificate
            | Self::PlainHttp => true,
            Self::Full | Self::Away | Self::Other => false,
        }
    }

    fn message(self, reason: &str) -> String {
        let message = match self {
            Self::Password => return "wrong password for the repository".to_owned(),
            Self::HostKey => {
                return "the repository server has an unexpected SSH host key".to_owned();
            }
            Self::Access => "the repository server denied access",
            Self::Certificate => "the repository server's certificate is not trusted",
            Self::ClientCertificate => "the repository server requires a certificate",
            Self::PlainHttp => "the repository server does not use HTTPS",
            Self::Full => "the repository's disk is full",
            Self::Away => "cannot reach the repository server",
            Self::Other => "restic",
        };
        format!("{message}: {reason}")
    }

    fn hint(self) -> &'static str {
        match self {
            Self::Password => {
                "use the password with which the repository was created: `muster backup set \
                 REPOSITORY --password-file FILE`"
            }
            Self::Access => {
                "check the user in the address, and the credentials: `--ssh-key` for SFTP, \
                 `--env-file` for other servers"
            }
            Self::HostKey => {
                "if the server was replaced, write its new keys to a file with `ssh-keyscan \
                 SERVER`, check them, and run `muster backup set` with `--known-hosts FILE`"
            }
            Self::Certificate => {
                "if it is from your own CA, run `muster backup set` with `--cacert FILE`"
            }
            Self::ClientCertificate => "run `muster backup set` with `--tls-client-cert FILE`",
            Self::PlainHttp => "use `http://` in the address",
            Self::Full => "free some space there, or keep fewer backups with `--keep-daily`",
            Self::Away => "check the address, and whether every host can reach the server",
            Self::Other => {
                "check the address, the password and the credentials given to `muster backup set`"
            }
        }
    }
}

impl From<EngineError> for ResticError {
    fn from(error: EngineError) -> Self {
        Self::NotRun(error.sentence())
    }
}

impl From<ResticError> for ApiError {
    fn from(error: ResticError) -> Self {
        let message = error.to_string();
        match error {
            ResticError::NotRun(reason) if reason.contains("bind source path") => {
                let path = reason.rsplit(": ").next().unwrap_or_default().trim_end_matches('.');
                Self::user(format!("the folder `{path}` does not exist"))
                    .hint("mount its file server on every host; for a new repository, create the folder there")
            }
            ResticError::NotRun(_) | ResticError::Incomplete(_) => Self::cluster(message),
            ResticError::NoRepository | ResticError::OtherRepository => Self::user(message).hint(
                "a folder has to be on a file server that every host mounts at the same path; if the repository is lost, \
                 start over with `muster backup off` and `muster backup set`",
            ),
            ResticError::Failed { cause, .. } => Self::user(message).hint(cause.hint()),
        }
    }
}

/// A request to the repository that failed and is repeated.
#[derive(Debug, PartialEq, Eq)]
pub struct RetriedRequest {
    /// How often the request has failed.
    pub attempts: usize,
    /// The reason for the last failure.
    pub reason: String,
    /// Whether trying again is of no use.
    pub is_permanent: bool,
}

/// Returns what restic is repeating, according to its error messages so far.
pub fn retried_request(errors: &str) -> Option<RetriedRequest> {
    let since = errors.rfind(RECOVERED_MARKER).map_or(errors, |at| &errors[at..]);
    // The last line may be incomplete.
    let whole = &since[..since.rfind('\n')?];
    let mut reasons = whole.lines().filter_map(retry_reason);
    let (attempts, reason) = (reasons.clone().count(), reasons.next_back()?.to_owned());
    let is_permanent = Cause::classify(&reason).is_permanent() || is_missing(&reason);
    Some(RetriedRequest { attempts, reason, is_permanent })
}

fn retry_reason(line: &str) -> Option<&str> {
    let (_, rest) = line.split_once(RETRY_MARKER)?;
    rest.split_once(": ").map(|(_, reason)| reason)
}

/// Returns true if there is no repository, or no bucket that could have one.
fn is_missing(reason: &str) -> bool {
    let is_absent = ["does not exist", "no such file"].iter().any(|phrase| reason.contains(phrase));
    ["repository does not exist", "bucket does not exist"]
        .iter()
        .any(|needle| reason.contains(needle))
        || is_absent && reason.contains("unable to open config file")
}

/// Returns the reason for an exit code.
pub fn explain(code: i64, errors: &str) -> ResticError {
    if code == EXIT_NO_REPOSITORY {
        return ResticError::NoRepository;
    }
    let lines: Vec<&str> = errors.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    // The lines after the fatal error are hints for the command line.
    let fatal = lines.iter().enumerate().find_map(|(at, line)| Some((at, fatal(line)?)));
    let (at, reason) = match fatal {
        Some(found) => found,
        None => match lines.last() {
            Some(line) => (lines.len(), retry_reason(line).unwrap_or(line).to_owned()),
            None => (0, format!("exited with code {code}")),
        },
    };
    // SSH's own message has more detail.
    let ssh = lines[..at].last().filter(|_| reason.contains("start the sftp session"));
    let reason = ssh.map_or(reason, |line| line.trim_start_matches("subprocess ssh: ").to_owned());
    match Cause::classify(&reason) {
        Cause::Other if is_missing(&reason) => ResticError::NoRepository,
        cause => ResticError::Failed { cause, reason },
    }
}

/// Returns the message of a line with a fatal error, which is JSON for some commands.
fn fatal(line: &str) -> Option<String> {
    let json = serde_json::from_str::<Value>(line).ok();
    let json = json.filter(|value| value["message_type"] == "exit_error");
    let message = json.as_ref().and_then(|value| value["message"].as_str());
    let message = message.or_else(|| line.starts_with("Fatal:").then_some(line))?;
    let first = message.lines().next().unwrap_or_default();
    Some(first.trim_start_matches("Fatal:").trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_include_their_cause() {
        let session = "Fatal: unable to open repository at sftp:me@nas:/x: unable to start the \
                       sftp session, error: unexpected EOF";
        let no_repository = "there is no repository at this location";
        let json = r#"{"message_type":"exit_error","code":12,"message":"Fatal: wrong password or no key found"}"#;
        for (code, errors, expected) in [
            (
                1,
                "Fatal: unable to open config file: stat /x/config: no such file or directory\nIs \
                 there a repository at the following location?\n/x\n",
                no_repository,
            ),
            (10, "", no_repository),
            (
                1,
                "Fatal: unable to open config file: Stat: The specified key does not exist.",
                no_repository,
            ),
            (12, "Fatal: wrong password or no key found\n", "wrong password for the repository"),
            (12, json, "wrong password for the repository"),
            (
                1,
                "Fatal: unable to open config file: unexpected HTTP response (401): 401 Unauthorized\n",
                "the repository server denied access: unable to open config file: \
                 unexpected HTTP response (401): 401 Unauthorized",
            ),
            (
                1,
                &format!(
                    "No ED25519 host key is known\nHost key verification failed.\n{session}\n"
                ),
                "the repository server has an unexpected SSH host key",
            ),
            (
                1,
                &format!("ssh: connect to host nas port 22: Connection refused\r\n{session}\n"),
                "cannot reach the repository server: ssh: connect to host nas port 22: \
                 Connection refused",
            ),
            (
                1,
                &format!("subprocess ssh: me@nas: Permission denied (publickey).\n{session}\n"),
                "the repository server denied access: me@nas: Permission denied (publickey).",
            ),
            (
                1,
                "Save(<data/1e8b>) failed: sftp: no space left on device\nFatal: unable to save \
                 snapshot: sftp: no space left on device\n",
                "the repository's disk is full: unable to save snapshot: sftp: no space left \
                 on device",
            ),
            (
                1,
                "Fatal: create repository at sftp:nas:/x failed: MkdirAll /x: file does not exist\n",
                "restic: create repository at sftp:nas:/x failed: MkdirAll /x: file does not exist",
            ),
            (1, "first\nlast\n", "restic: last"),
            (137, "", "restic: exited with code 137"),
        ] {
            assert_eq!(explain(code, errors).to_string(), expected);
        }
    }

    #[test]
    fn retried_requests_are_tracked_until_they_succeed() {
        let retry = |reason: &str| format!("Stat(<config/>){RETRY_MARKER}1.5s: {reason}\n");
        let refused = retry("dial tcp 10.0.0.5:443: connect: connection refused");
        let found = |errors: &str| {
            retried_request(errors).map(|trouble| (trouble.attempts, trouble.is_permanent))
        };
        assert_eq!(found(&refused), Some((1, false)));
        assert_eq!(found(&format!("{refused}{refused}Stat(<conf")), Some((2, false)));
        assert_eq!(found(&format!("{refused}Stat(<config/>){RECOVERED_MARKER}1 retries\n")), None);
        for reason in [
            "Stat: The Access Key Id you provided does not exist in our records.",
            "Stat: The specified bucket does not exist",
            "tls: failed to verify certificate: x509: certificate signed by unknown authority",
        ] {
            assert_eq!(found(&retry(reason)), Some((1, true)), "{reason}");
        }
        let reason = "cannot reach the repository server: dial tcp 10.0.0.5:443: connect: \
                      connection refused";
        assert_eq!(explain(-1, &refused).to_string(), reason);
        assert_eq!(
            explain(-1, &retry("Stat: The specified bucket does not exist")),
            ResticError::NoRepository
        );
    }
}
