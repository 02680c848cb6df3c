//! What a mounted Docker socket is (`x-docker-api`).
//!
//! The choice is a label of the container, so that older agents can still run and edit the revision. They mount the
//! real socket instead of the cluster's, and nothing instead of a read-only one.

use serde::{Deserialize, Serialize};

use crate::{AppName, ContainerSpec, Mount, MountSource, clean_path};

/// Label with `cluster`, `read-only:TARGET` or `project:TARGET`.
pub const DOCKER_API_LABEL: &str = "muster.docker-api";

/// A Docker socket that muster serves.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DockerSocket {
    /// Reads show the cluster. Every other call goes to the host's engine.
    Cluster,
    /// Only reads, without environment values.
    ReadOnly,
    /// Like [`Self::ReadOnly`], but only shows one app.
    Project(AppName),
}

impl Mount {
    /// Returns true for a bind mount of Docker's socket.
    pub fn is_docker_socket(&self) -> bool {
        let MountSource::Bind { path, .. } = &self.source else { return false };
        matches!(clean_path(path).as_str(), "/run/docker.sock" | "/var/run/docker.sock")
    }
}

impl ContainerSpec {
    /// Returns the socket that a container of `app` gets from muster.
    pub fn docker_socket(&self, app: &AppName) -> Option<DockerSocket> {
        match self.labels.get(DOCKER_API_LABEL)?.split(':').next()? {
            "cluster" => Some(DockerSocket::Cluster),
            "read-only" => Some(DockerSocket::ReadOnly),
            "project" => Some(DockerSocket::Project(app.clone())),
            _ => None,
        }
    }

    /// Returns the path of a read-only socket in the container.
    fn read_only_target(&self) -> Option<String> {
        Some(self.labels.get(DOCKER_API_LABEL)?.split_once(':')?.1.to_owned())
    }

    /// Requests a socket of muster instead of the mounted one. Does nothing if none is mounted.
    pub fn set_docker_socket(&mut self, socket: &DockerSocket) {
        let mounted = self.mounts.iter().find(|mount| mount.is_docker_socket());
        let target = mounted.map(|mount| mount.target.clone()).or_else(|| self.read_only_target());
        let Some(target) = target else { return };
        let value = match socket {
            DockerSocket::Cluster => "cluster".to_owned(),
            DockerSocket::ReadOnly => format!("read-only:{target}"),
            DockerSocket::Project(_) => format!("project:{target}"),
        };
        self.labels.insert(DOCKER_API_LABEL.to_owned(), value);
        self.mounts.retain(|mount| *socket == DockerSocket::Cluster || !mount.is_docker_socket());
    }

    /// Mounts the requested socket from its path on the host.
    pub fn mount_docker_socket(&mut self, path: String) {
        let (propagation, recursive, selinux) = (None, None, None);
        let source = MountSource::Bind { path, create: false, propagation, recursive, selinux };
        for mount in self.mounts.iter_mut().filter(|mount| mount.is_docker_socket()) {
            mount.source = source.clone();
        }
        let target = self.read_only_target();
        self.mounts.extend(target.map(|target| Mount { target, read_only: true, source }));
    }
}
