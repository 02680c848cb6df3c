//! The progress of a migration, in the folder of its export. A phase is on disk before its first change is made.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::{Error, Problem, Result};
use crate::source::SourceKind;
use crate::target::kubectl::Kubectl;

/// The name has no extension, because `kubectl apply` would read a `.json` file.
const FILE: &str = ".muster-migration";

/// How far a migration has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The source is as the user left it, and the target has no workloads.
    Preparing,
    /// The source may be stopped.
    Stopping,
    /// The data is verified, and the target may run.
    Applying,
    /// The target was ready.
    Done,
    /// The target is being stopped, and then the source started.
    RollingBack,
}

/// How the export is applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Apply {
    /// With its script.
    Manifests,
    /// With its script, for this base or overlay.
    Kustomize(String),
    /// As a release with the name of the project.
    Helm,
}

/// Everything that is needed to finish or undo a migration, even if the Compose file has changed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// Marks the claims that this migration may write to.
    pub(crate) id: String,
    /// The progress.
    pub phase: Phase,
    pub(crate) project: String,
    /// The program that ran the project.
    pub source: SourceKind,
    /// The cluster and namespace.
    pub target: Kubectl,
    pub(crate) apply: Apply,
    /// The label `instance` of the objects.
    pub(crate) instance: String,
    /// The label `name` of each workload.
    pub(crate) workloads: BTreeSet<String>,
    /// The kinds of objects that a rollback deletes.
    pub(crate) kinds: BTreeSet<String>,
    /// Whether clients outside the cluster can reach the pods.
    pub(crate) is_exposed: bool,
    /// The UID of each claim with copied data.
    pub(crate) claims: BTreeMap<String, String>,
    /// The volumes that were copied, which a rollback needs.
    #[serde(default)]
    pub(crate) source_volumes: BTreeSet<String>,
    /// See [`Source::snapshot`](crate::Source::snapshot).
    pub(crate) snapshot: Value,
    /// See [`Inventory::last_start`](crate::Inventory::last_start).
    pub(crate) last_start: String,
    /// Times in milliseconds since 1970.
    pub(crate) stopped_at: u64,
    pub(crate) applied_at: u64,
    pub(crate) ready_at: u64,
    /// Whether the claims may have writes of clients.
    pub(crate) may_be_live: bool,
}

/// The work of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Run all steps. They skip what an earlier attempt has done.
    Migrate,
    /// Run the last step.
    Finish,
    /// Show the result.
    Report,
    /// Stop the target and start the source.
    RollBack,
}

/// The folder of a migration, locked against other commands.
#[derive(Debug)]
pub struct Journal {
    pub(crate) folder: PathBuf,
    /// `None` until the folder exists.
    lock: Option<File>,
}

impl Journal {
    /// Reads the progress. Creates nothing.
    ///
    /// # Errors
    ///
    /// If another command uses the folder, or the file is damaged.
    pub fn open(folder: &Path) -> Result<(Self, Option<Record>)> {
        let mut journal = Self { folder: folder.to_owned(), lock: None };
        if folder.exists() {
            journal.lock()?;
        }
        let path = folder.join(FILE);
        let record = match fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Ok(record) => Some(record),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                let (path, cause) = (path.display().to_string(), error.to_string());
                return Err(Problem::DamagedJournal { path, cause }.into());
            }
        };
        Ok((journal, record))
    }

    pub(crate) fn write_error(&self, error: &io::Error) -> Error {
        Error::failed(format!("write to `{}`", self.folder.display()), error)
    }

    fn locked_error(&self) -> Error {
        Problem::Locked { folder: self.folder.display().to_string() }.into()
    }

    fn lock(&mut self) -> Result<()> {
        let file = File::open(&self.folder).map_err(|error| self.write_error(&error))?;
        match file.try_lock() {
            Ok(()) => self.lock = Some(file),
            Err(TryLockError::WouldBlock) => return Err(self.locked_error()),
            Err(TryLockError::Error(error)) => return Err(self.write_error(&error)),
        }
        Ok(())
    }

    /// Creates and locks the folder.
    pub(crate) fn create(&mut self) -> Result<()> {
        if self.lock.is_none() {
            let create = || {
                fs::create_dir_all(&self.folder)?;
                File::open(self.folder.join(".."))?.sync_all()
            };
            create().map_err(|error| self.write_error(&error))?;
            self.lock()?;
            // Another command has run while this one waited for the user.
            if self.folder.join(FILE).exists() {
                return Err(self.locked_error());
            }
        }
        Ok(())
    }

    pub(crate) fn save(&self, record: &Record) -> Result<()> {
        let write = || {
            let temp_path = self.folder.join(format!("{FILE}-new"));
            let mut file = File::create(&temp_path)?;
            file.write_all(&serde_json::to_vec_pretty(record)?)?;
            file.sync_all()?;
            fs::rename(temp_path, self.folder.join(FILE))?;
            File::open(&self.folder)?.sync_all()
        };
        write().map_err(|error| self.write_error(&error))
    }
}

impl Record {
    /// Returns the record if it is about this project and target, and `None` if a new migration may replace it.
    ///
    /// # Errors
    ///
    /// If it is about another one whose source is stopped.
    pub fn select(self, project: &str, target: &Kubectl) -> Result<Option<Self>> {
        if self.project == project
            && (&self.target.server, &self.target.namespace) == (&target.server, &target.namespace)
        {
            return Ok(Some(Self { target: target.clone(), ..self }));
        }
        if self.phase == Phase::Preparing {
            return Ok(None);
        }
        let Kubectl { context, namespace, server: _ } = self.target;
        Err(Problem::OtherTarget { project: self.project, context, namespace }.into())
    }

    /// Returns how the migration continues.
    pub fn next(&self) -> Action {
        match self.phase {
            Phase::Preparing | Phase::Stopping => Action::Migrate,
            Phase::Applying => Action::Finish,
            Phase::Done => Action::Report,
            Phase::RollingBack => Action::RollBack,
        }
    }
}

/// Returns the time in milliseconds since 1970.
pub(crate) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locked_or_damaged_journal_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let _first = Journal::open(folder.path()).unwrap();
        assert!(matches!(
            Journal::open(folder.path()).unwrap_err().problems[..],
            [Problem::Locked { .. }]
        ));
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(FILE), "").unwrap();
        assert!(matches!(
            Journal::open(folder.path()).unwrap_err().problems[..],
            [Problem::DamagedJournal { .. }]
        ));
    }
}
