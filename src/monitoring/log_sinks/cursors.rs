//! Forwarding position of a sink in each container's log. Stored on disk, so that a restarted agent can resume.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::formats::Entry;
use muster_os::write_private;

/// The time of the last line of standard output and standard error, by the short id of the container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursors(BTreeMap<String, [Timestamp; 2]>);

impl Cursors {
    /// Returns the file for the cursors of a sink.
    pub fn file(data_dir: &Path, sink: &str) -> PathBuf {
        data_dir.join(format!("log-sink-{sink}.json"))
    }

    /// Reads the cursors. Without them, lines are sent again.
    pub async fn load(file: &Path) -> Self {
        let bytes = tokio::fs::read(file).await.unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    /// Writes the cursors to a file.
    pub async fn save(&self, file: &Path) -> io::Result<()> {
        let (file, text) = (file.to_owned(), serde_json::to_vec(self)?);
        let write = move || write_private(&file.with_extension("new"), &file, &text);
        tokio::task::spawn_blocking(write).await?
    }

    /// Returns the second from which to read each container.
    pub fn resume(&self) -> BTreeMap<String, u64> {
        // The two outputs are written concurrently, so their lines may be slightly out of order.
        let from = |[out, err]: &[Timestamp; 2]| out.max(err).as_second().saturating_sub(1);
        let second = |times| u64::try_from(from(times)).unwrap_or_default();
        self.0.iter().map(|(container, times)| (container.clone(), second(times))).collect()
    }

    /// Returns true if a line is not newer than the last one of its output.
    pub fn covers(&self, entry: &Entry) -> bool {
        let times = entry.line.container.as_ref().and_then(|container| self.0.get(container));
        times.is_some_and(|times| entry.time <= times[usize::from(entry.line.stderr)])
    }

    /// Records that a line has arrived.
    pub fn advance(&mut self, entry: &Entry) {
        if let Some(container) = &entry.line.container {
            let times = self.0.entry(container.clone()).or_default();
            times[usize::from(entry.line.stderr)] = entry.time;
        }
    }

    /// Forgets containers whose output no longer exists.
    pub fn retain(&mut self, containers: &BTreeSet<String>) {
        self.0.retain(|container, _| containers.contains(container));
    }
}
