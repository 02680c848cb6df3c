//! Where the sockets are.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use muster_model::{DockerSocket, sha256_hex};

/// Environment variable with the [`Paths`] of the process, as JSON.
pub(crate) const VARIABLE: &str = "MUSTER_DOCKER_API";

/// The sockets of one agent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Paths {
    /// Only root can enter it.
    pub(crate) folder: PathBuf,
    /// Docker's own socket.
    pub(crate) engine: PathBuf,
}

impl Paths {
    /// Takes the agent's data folder and Docker's address.
    pub fn new(data_dir: &Path, docker: &str) -> Self {
        let folder = data_dir.join("docker-api");
        Self {
            folder: std::path::absolute(&folder).unwrap_or(folder),
            engine: docker.trim_start_matches("unix://").into(),
        }
    }

    /// Returns the path to mount into a container.
    pub fn socket(&self, socket: &DockerSocket) -> PathBuf {
        self.folder.join(match socket {
            DockerSocket::Cluster => "cluster.sock".to_owned(),
            DockerSocket::ReadOnly => "read-only.sock".to_owned(),
            // The path of a socket has at most 107 bytes.
            DockerSocket::Project(app) => {
                format!("{:.24}.sock", sha256_hex(app.as_str().as_bytes()))
            }
        })
    }

    /// Listens on a socket in the folder, and replaces any other one there.
    pub(crate) fn bind(&self, name: impl AsRef<Path>) -> io::Result<UnixListener> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        let path = self.folder.join(name);
        // If it stays, binding fails.
        _ = fs::remove_file(&path);
        let listener = UnixListener::bind(path)?;
        listener.set_nonblocking(true)?;
        Ok(listener)
    }
}

/// Identifies the running binary.
pub(crate) fn binary_id() -> io::Result<String> {
    fs::metadata("/proc/self/exe")
        .map(|file| format!("{:?}", (file.dev(), file.ino(), file.modified().ok())))
}
