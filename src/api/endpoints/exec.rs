//! Requests for copying files between a container and a user's machine. The files are sent as a tar stream in
//! [frames](super::console).

use serde::{Deserialize, Serialize};

use super::ApiError;
use muster_model::{AppName, PathStat, ServiceName};

/// Maximum length of a path on Linux, in bytes.
pub const PATH_MAX: usize = 4096;

/// One step of `muster cp`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyRequest {
    /// App name.
    pub app: AppName,
    /// Name of the service, or of its one-off runs.
    pub service: ServiceName,
    /// Number of the replica. By default, it is chosen as in [`ExecRequest`](super::ExecRequest), or among stopped
    /// replicas if none is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
    /// The operation.
    pub step: CopyStep,
}

/// An operation on the files of a container. Paths are absolute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyStep {
    /// Inspects a path. The output is a [`StatResponse`] as JSON.
    Look {
        /// The path.
        path: String,
    },
    /// Reads a path. The output is that of [`Engine::read_path`](muster_docker::Engine::read_path).
    Read {
        /// The path.
        path: String,
    },
    /// Extracts the input like [`Engine::write_folder`](muster_docker::Engine::write_folder).
    Write {
        /// An existing folder.
        folder: String,
    },
}

impl CopyStep {
    /// Returns the path of the operation.
    pub fn path(&self) -> &str {
        match self {
            Self::Look { path } | Self::Read { path } => path,
            Self::Write { folder } => folder,
        }
    }

    /// # Errors
    ///
    /// If the path is invalid.
    pub fn check(&self) -> Result<(), ApiError> {
        let path = self.path();
        if path.len() > PATH_MAX {
            return Err(ApiError::user(format!("the path is longer than {PATH_MAX} bytes")));
        }
        if !path.starts_with('/') || path.contains('\0') {
            return Err(ApiError::user(format!("`{path}` is not an absolute path")));
        }
        Ok(())
    }
}

/// Response to [`CopyStep::Look`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatResponse {
    /// The number of the replica.
    pub index: u32,
    /// Name of its host.
    pub host: String,
    /// Information about the path, or `None` if it does not exist.
    #[serde(default)]
    pub found: Option<PathStat>,
}
