//! Distinguishes a host whose state is missing, for example after booting without its disk, from one that never joined
//! a cluster. Creating a new cluster on such a host could start apps on stale data after a failover.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::setup::blocking;
use crate::event_loop::exit_reason::ExitReason;
use crate::handle::Agent;
use muster_api::{ApiError, ErrorKind};
use muster_runtime::config::{AgentConfig, DEFAULT_SOCKET};
use muster_swarm::Identity;

/// Kept outside the state folder so that it survives the loss of the state disk.
const MARKER_FILE: &str = "/etc/muster/cluster.json";
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Records which cluster this machine belongs to and where its state is stored.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Marker {
    cluster: String,
    data_dir: PathBuf,
}

impl Marker {
    /// Returns the marker's path, or `None` for an agent on a custom socket, which may share its machine with others.
    fn path(config: &AgentConfig) -> Option<&'static Path> {
        (config.socket == Path::new(DEFAULT_SOCKET)).then(|| Path::new(MARKER_FILE))
    }

    fn read(path: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(path).ok()?).ok()
    }

    fn write(&self, path: &Path) -> io::Result<()> {
        if Self::read(path).as_ref() == Some(self) {
            return Ok(());
        }
        if let Some(folder) = path.parent() {
            muster_os::private_folder().recursive(true).create(folder)?;
        }
        muster_os::write_private(&path.with_extension("new"), path, &serde_json::to_vec(self)?)
    }

    /// Builds the error to report when `data_dir` contains no state.
    fn error(&self, data_dir: &Path) -> ApiError {
        let (cluster, expected) = (&self.cluster, self.data_dir.display());
        let remedy = match self.data_dir == data_dir {
            true => "mount the disk with that folder, and the agent continues".to_owned(),
            false => format!("start the agent with `--data-dir {expected}`"),
        };
        ApiError {
            kind: ErrorKind::NotInCluster,
            message: format!(
                "this host belongs to cluster `{cluster}`, but its state is missing from `{}`",
                data_dir.display()
            ),
            hint: Some(format!(
                "{remedy}; if the state is lost, run `muster cluster join TOKEN` or, if there is no other host, \
                 `muster cluster restore FILE` or `muster cluster init`"
            )),
        }
    }
}

impl Agent {
    /// Writes the marker and clears the missing-state error. A failed write is only logged, since `/etc` may be
    /// read-only.
    pub(super) async fn mark_member(&self, cluster: &str) {
        self.missing_state.send_replace(None);
        let Some(path) = Marker::path(&self.config) else { return };
        let marker = Marker { cluster: cluster.to_owned(), data_dir: self.absolute_data_dir() };
        if let Ok(Err(error)) = blocking(move || marker.write(path)).await {
            tracing::warn!(%error, "cannot write {MARKER_FILE}, so a missing state disk would go unnoticed");
        }
    }

    /// Deletes the marker before this host leaves its cluster.
    pub(super) async fn unmark_member(&self) -> Result<(), ApiError> {
        let Some(path) = Marker::path(&self.config) else { return Ok(()) };
        let remove = move || if path.exists() { std::fs::remove_file(path) } else { Ok(()) };
        blocking(remove).await?.map_err(|error| {
            ApiError::cluster(format!("cannot delete `{MARKER_FILE}`: {error}"))
                .hint("check that its folder is writable")
        })
    }

    /// If the marker exists, reports the state as missing and restarts the agent when the state reappears.
    pub(super) async fn watch_missing_state(&self) -> Result<(), ApiError> {
        let Some(path) = Marker::path(&self.config) else { return Ok(()) };
        let Some(marker) = blocking(move || Marker::read(path)).await? else { return Ok(()) };
        let error = marker.error(&self.absolute_data_dir());
        tracing::error!(hint = error.hint, "{}", error.message);
        self.missing_state.send_replace(Some(error));
        let agent = self.clone();
        self.supervisor.spawn_until_stop("missing state", async move {
            while !agent.has_identity().await {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            // `init`, `join` and `restore` also write an identity, but they clear the error while holding this lock.
            let _permit = agent.setup_lock.acquire().await;
            if agent.missing_state.borrow().is_some() {
                agent.exit.send_replace(Some(ExitReason::StateFound));
            }
        });
        Ok(())
    }

    /// Treats an unreadable identity as present, so that the restart reports the read error.
    async fn has_identity(&self) -> bool {
        let (folder, encryption) = (self.config.data_dir.clone(), self.encryption().clone());
        let is_present = move || !matches!(Identity::load(&folder, &encryption), Ok(None));
        blocking(is_present).await.unwrap_or(false)
    }

    fn absolute_data_dir(&self) -> PathBuf {
        let folder = &self.config.data_dir;
        std::path::absolute(folder).unwrap_or_else(|_| folder.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_suggests_data_dir_if_the_configured_folder_differs() {
        let marker = Marker { cluster: "home".to_owned(), data_dir: "/mnt/ssd/muster".into() };
        let hint = |folder| marker.error(Path::new(folder)).hint.unwrap();
        assert!(hint("/mnt/ssd/muster/").starts_with("mount the disk"));
        assert!(hint("/var/lib/muster").contains("`--data-dir /mnt/ssd/muster`"));
    }
}
