//! Tells a host whose state is missing, as after a boot without its disk, from one that has never joined a cluster. A
//! new cluster there would start apps on data that another host may have taken over.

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

/// Outside the state folder, so that it does not go missing with it.
const MARKER_FILE: &str = "/etc/muster/cluster.json";
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The cluster that this machine belongs to, and the folder with its state.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Marker {
    cluster: String,
    data_dir: PathBuf,
}

impl Marker {
    /// Returns the marker's path. Further agents on a machine have another socket, and no marker.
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

    /// Returns the error of an agent that finds no state in `data_dir`.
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
    /// Records that this host belongs to a cluster. The agent works without the record, as it must if `/etc` is
    /// read-only.
    pub(super) async fn mark_member(&self, cluster: &str) {
        self.missing_state.send_replace(None);
        let Some(path) = Marker::path(&self.config) else { return };
        let marker = Marker { cluster: cluster.to_owned(), data_dir: self.absolute_data_dir() };
        if let Ok(Err(error)) = blocking(move || marker.write(path)).await {
            tracing::warn!(%error, "cannot write {MARKER_FILE}, so a missing state disk would go unnoticed");
        }
    }

    /// Deletes the record before this host leaves its cluster.
    pub(super) async fn unmark_member(&self) -> Result<(), ApiError> {
        let Some(path) = Marker::path(&self.config) else { return Ok(()) };
        let remove = move || if path.exists() { std::fs::remove_file(path) } else { Ok(()) };
        blocking(remove).await?.map_err(|error| {
            ApiError::cluster(format!("cannot delete `{MARKER_FILE}`: {error}"))
                .hint("check that its folder is writable")
        })
    }

    /// If this host had state, reports it as missing, and restarts the agent once it is back.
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
            // `init`, `join` and `restore` write an identity too, and clear the error before they release this lock.
            let _permit = agent.setup_lock.acquire().await;
            if agent.missing_state.borrow().is_some() {
                agent.exit.send_replace(Some(ExitReason::StateFound));
            }
        });
        Ok(())
    }

    /// An identity that cannot be read counts too: the restart then reports why.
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
    fn hint_names_the_folder_if_the_agent_uses_another_one() {
        let marker = Marker { cluster: "home".to_owned(), data_dir: "/mnt/ssd/muster".into() };
        let hint = |folder| marker.error(Path::new(folder)).hint.unwrap();
        assert!(hint("/mnt/ssd/muster/").starts_with("mount the disk"));
        assert!(hint("/var/lib/muster").contains("`--data-dir /mnt/ssd/muster`"));
    }
}
