//! Runs the scripts of [`muster_postgres::server`] in a container, and reaches its files and socket from the host.

use std::io;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::containers::executor::failure_reason;
use crate::containers::processes;
use crate::monitoring::logs::mask_output;
use muster_docker::Exec;
use muster_logic::volumes::standby::sync::CopiedMount;
use muster_model::{Hook, SyncNote, clean_path, relative_to};
use muster_postgres::Folder;
use muster_postgres::server::{self, MARKER, NO_SERVER, NOT_READY, Server};
use muster_storage::copies::blocking;

/// Timeout of a script. A checkpoint can take minutes.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(600);

/// A container that may run a server.
pub(super) struct Container<'c> {
    pub(super) cluster: &'c Cluster,
    pub(super) id: String,
    /// The user of the scripts; `None` for the container's.
    pub(super) owner: Option<String>,
}

/// Why a script has failed.
pub(super) enum ScriptError {
    NoServer,
    NotReady,
    /// Docker has not run the script, for example because the container is paused.
    NotRun(String),
    Failed(String),
}

impl From<ScriptError> for SyncNote {
    fn from(error: ScriptError) -> Self {
        match error {
            ScriptError::NoServer => {
                Self::Interrupted("no PostgreSQL server runs in its container".to_owned())
            }
            ScriptError::NotReady => Self::Interrupted("the server is not ready".to_owned()),
            ScriptError::NotRun(reason) => Self::Interrupted(reason),
            ScriptError::Failed(reason) => {
                Self::Declined(format!("a check in its container {reason}"))
            }
        }
    }
}

impl Container<'_> {
    /// Returns the owner of the data directory, or `None` if the image is not built on the official PostgreSQL image.
    pub(super) async fn owner(&self) -> Result<Option<String>, ScriptError> {
        let marker = self.cluster.engine.path_stat(&self.id, MARKER).await;
        if marker.map_err(|error| ScriptError::NotRun(error.sentence()))?.is_none() {
            return Ok(None);
        }
        match self.run(server::owner()).await {
            Ok(output) => Ok(output.lines().last().map(str::to_owned)),
            Err(ScriptError::NoServer) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn describe(&self) -> Result<Server, ScriptError> {
        Ok(Server::parse(&self.run(server::describe()).await?))
    }

    /// Succeeds if the server is ready, even if it has no connection to spare.
    pub(super) async fn probe(&self) -> Result<(), ScriptError> {
        match self.describe().await {
            Ok(_) | Err(ScriptError::Failed(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Replaces the note about a failed check if the server has stopped meanwhile, which would fail any check.
    pub(super) async fn unless_stopped(&self, note: SyncNote) -> SyncNote {
        if matches!(note, SyncNote::NotPostgres | SyncNote::Interrupted(_)) {
            return note;
        }
        self.probe().await.map_or_else(SyncNote::from, |()| note)
    }

    /// Returns the output of a script.
    pub(super) async fn run(&self, script: String) -> Result<String, ScriptError> {
        let command = vec!["sh".to_owned(), "-c".to_owned(), script];
        let hook = Hook { command, user: self.owner.clone(), ..Hook::default() };
        match self.cluster.engine.exec(&self.id, &Exec { hook, limit: SCRIPT_TIMEOUT }).await {
            Ok(end) if end.code == 0 => Ok(end.output),
            Ok(end) if end.code == NO_SERVER => Err(ScriptError::NoServer),
            Ok(end) if end.code == NOT_READY => Err(ScriptError::NotReady),
            Ok(end) => {
                // The engine's own codes say that the container has been paused or has stopped meanwhile.
                let kind = if end.code < 126 { ScriptError::Failed } else { ScriptError::NotRun };
                let reason = failure_reason(Ok(end)).unwrap_or_default();
                Err(kind(mask_output(&self.cluster.core, &self.id, reason).await))
            }
            Err(error) => Err(ScriptError::NotRun(error.sentence())),
        }
    }

    /// Returns the volume with the data directory of a server, and its path in that volume.
    pub(super) async fn locate(
        &self,
        server: &Server,
        mounts: &[CopiedMount],
    ) -> Result<(String, String), SyncNote> {
        let data = clean_path(&server.data);
        for CopiedMount { target, volume, path } in mounts {
            let Some(rest) = relative_to(&data, target) else { continue };
            let path = clean_path(&format!("{path}/{rest}"));
            let found = muster_storage::find(&self.cluster.storage, volume).await;
            let folder = found.map_err(|failure| SyncNote::Behind(failure.reason))?.folder;
            let (root, inside, outside) = (self.root().await?, data.clone(), path.clone());
            // Links and further mounts may put the files elsewhere.
            let is_copied = move || {
                let [used, copied] = [
                    root.in_root(&format!("{inside}/pg_wal"))?,
                    Folder::open(&folder)?.below(&format!("{outside}/pg_wal"))?,
                ];
                used.is_same(&copied)
            };
            if blocking(is_copied).await == Ok(true) {
                return Ok((volume.clone(), path));
            }
        }
        let reason =
            format!("`{data}` and its `pg_wal` are not in one volume or folder with copies");
        Err(SyncNote::Declined(reason))
    }

    /// Connects to a server.
    pub(super) async fn connect(&self, server: &Server) -> Result<UnixStream, SyncNote> {
        let (root, path) = (self.root().await?, server.socket.clone());
        let connect = move || {
            let socket = root.connect(&path)?;
            socket.set_nonblocking(true).map(|()| socket)
        };
        let socket = blocking(connect).await;
        socket.map_err(|error| SyncNote::Behind(format!("cannot connect to its socket: {error}")))
    }

    async fn root(&self) -> Result<Folder, SyncNote> {
        let process = processes::by_container().await.remove(&self.id);
        let open = move || Folder::open(&process.ok_or(io::ErrorKind::NotFound)?.join("root"));
        let root = blocking(open).await;
        root.map_err(|error| SyncNote::Behind(format!("cannot look into its container: {error}")))
    }
}
