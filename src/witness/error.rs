//! The errors of both backends, and the limits that they share.

use std::time::Duration;

/// Time limit for one read or write. A slower witness could not keep a lease alive.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum size of a file in bytes. A lease needs about 25 for each volume.
pub(crate) const FILE_MAX: usize = 1 << 20;

/// Why a witness cannot be used. Messages contain no credentials.
#[derive(Debug, thiserror::Error)]
pub enum WitnessError {
    /// The location is neither a path nor a bucket.
    #[error("invalid location: {0}")]
    Location(&'static str),
    /// A variable for S3 is not set.
    #[error("`{0}` is not set")]
    MissingVariable(&'static str),
    /// The file for the CA has no certificate.
    #[error("the CA certificate is invalid")]
    Certificate,
    /// The folder is gone, or its share is not mounted.
    #[error("the folder does not exist or has been emptied")]
    MissingFolder,
    /// The file system has failed.
    #[error("{0}")]
    Io(std::io::Error),
    /// The server is unreachable.
    #[error("cannot reach the server: {0}")]
    Connection(String),
    /// The server has refused a request.
    #[error("the server responded with {0}")]
    Refused(String),
    /// The address does not belong to the bucket's region.
    #[error("the bucket is in the region `{0}`")]
    Region(String),
    /// See [`TIMEOUT`].
    #[error("no response within {} s", TIMEOUT.as_secs())]
    Timeout,
    /// The server accepts writes whose condition is false.
    #[error("the server ignores conditional writes")]
    Unconditional,
    /// The hosts do not see each other's writes.
    #[error("the hosts do not see the same files there")]
    NotShared,
    /// A file has the wrong checksum.
    #[error("a lease is damaged")]
    Damaged,
}

impl WitnessError {
    /// Returns a hint for users.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Location(_) => {
                "use a folder such as `/mnt/nas`, or `s3:https://host/bucket` with `--env-file`"
            }
            Self::MissingVariable(_) => "set it in a file, and add `--env-file FILE`",
            Self::Certificate => "pass a file in PEM format to `--cacert`",
            Self::MissingFolder | Self::NotShared | Self::Io(_) => {
                "mount the same writable folder of a file server at this path on both hosts"
            }
            Self::Connection(_) => "check the address; for a private CA, add `--cacert FILE`",
            Self::Refused(_) => {
                "check the bucket, the keys, `AWS_DEFAULT_REGION` and the host's clock"
            }
            Self::Region(_) => {
                "use the address of that region, as in `s3:s3.REGION.amazonaws.com/bucket`"
            }
            Self::Timeout | Self::Damaged => "check the server, and try again",
            Self::Unconditional => {
                "use a server that supports `If-Match` for uploads, or a folder on a NAS"
            }
        }
    }
}
