//! Follows the changes in folders of this host as a standby copy does, so that a pause need not visit every file.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use muster_sync::{Journal, Pass, Position, Session};

use super::staging::CancelGuard;
use crate::volumes::send::WATCHER;
use muster_storage::blocking;

/// Once a pass has copied less than this, little is left to copy during the pause.
const FINAL_PASS_THRESHOLD: u64 = 16_000_000;
/// Maximum number of passes in a row while services run.
const PASSES_MAX: usize = 5;

type State = (Session<UnixStream, UnixStream>, Journal);

/// The changes that some copies lack. The copies only change in [`Changes::apply`].
pub(super) struct Changes {
    /// `None` after a step was cancelled or has failed.
    state: Option<State>,
    journal: PathBuf,
    /// Whether the final pass is deferred, because it can read from a snapshot.
    is_captured: bool,
    _cut: CancelGuard,
}

impl Changes {
    /// Begins to watch folders, each with its copy. `journal` is an empty folder for the changes.
    pub(super) async fn watch(
        folders: &[(PathBuf, PathBuf)],
        journal: &Path,
    ) -> Result<Self, String> {
        let (originals, copies): (Vec<_>, Vec<_>) = folders.iter().cloned().unzip();
        let (here, there) = UnixStream::pair().map_err(|error| error.to_string())?;
        let cut = CancelGuard(here.try_clone().map_err(|error| error.to_string())?);
        // Ends with the connection. The session reports its errors.
        tokio::task::spawn_blocking(move || {
            let reader = format!("backup-{:016x}", rand::random::<u64>());
            muster_sync::serve(WATCHER.as_ref(), (&reader, &originals), || 0, (&there, &there))
                .ok();
            if let Some(watcher) = &*WATCHER {
                originals.iter().for_each(|path| watcher.release(path, &reader));
            }
        });
        let at = journal.to_owned();
        let open = move || {
            let positions = copies.into_iter().map(Position::new).collect();
            let session = Session::open((here.try_clone()?, here), positions)?;
            Ok((session.ok_or(io::ErrorKind::UnexpectedEof)?, Journal::begin(&at, &at)?))
        };
        let state = Some(blocking(open).await.map_err(|error| error.to_string())?);
        Ok(Self { state, journal: journal.to_owned(), is_captured: false, _cut: cut })
    }

    /// Collects changes while services run, until few are left.
    pub(super) async fn catch_up(&mut self) -> Result<(), String> {
        self.step(|(session, journal)| {
            for _ in 0..PASSES_MAX {
                session.check(Pass::Early)?;
                session.early_pass(journal)?;
                // Changes pile up during a scan.
                if std::mem::take(&mut session.received) < FINAL_PASS_THRESHOLD
                    && !session.needs_scan()
                {
                    break;
                }
            }
            Ok(())
        })
        .await
    }

    /// Secures the last changes. Nothing may write to the folders meanwhile.
    pub(super) async fn capture(&mut self) -> Result<(), String> {
        let capture = |(session, journal): &mut State| {
            journal.restart()?;
            session.check(Pass::Last)?;
            if session.is_captured() {
                Ok(true)
            } else {
                session.last_pass(journal).map(|()| false)
            }
        };
        self.is_captured = self.step(capture).await?;
        Ok(())
    }

    /// Gives the copies the content that the folders had during [`Changes::capture`].
    pub(super) async fn apply(mut self) -> Result<(), String> {
        if self.is_captured {
            self.step(|(session, journal)| session.last_pass(journal)).await?;
        }
        let ((_, journal), at) = (self.take()?, self.journal.clone());
        let apply = move || journal.commit("").and_then(|()| muster_sync::apply(&at, &at));
        blocking(apply).await.map(drop).map_err(|error| error.to_string())
    }

    fn take(&mut self) -> Result<State, String> {
        self.state.take().ok_or_else(|| "bug: an earlier step has failed".to_owned())
    }

    async fn step<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut State) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let mut state = self.take()?;
        let done = blocking(move || work(&mut state).map(|result| (state, result))).await;
        let (state, result) = done.map_err(|error| error.to_string())?;
        self.state = Some(state);
        Ok(result)
    }
}
