//! The write-ahead logs that continue a standby copy. Each session has a folder beside the copy's journal, so that
//! they are deleted with the copy. All methods block.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, chown};
use std::path::PathBuf;

use crate::copies::CopyLocation;
use muster_model::{CopyLog, HostId, HostSync, StandbyCopy};
use muster_postgres::{Received, stream};
use muster_sync::{change_copy, if_exists};

/// Folder with the folders of the sessions.
const LOGS: &str = "muster-wal";
/// User and group id of a receiver: `nobody`.
pub const RECEIVER_ID: u32 = 65534;

/// The newest segment of each log of a copy.
pub type LogEnds = BTreeMap<PathBuf, String>;

impl CopyLocation {
    /// Returns the folder for the log of a host's session.
    pub fn log(&self, from: &HostId, session: u64) -> PathBuf {
        self.journal.with_file_name(LOGS).join(format!("{from}-{session}"))
    }

    /// Creates that folder durably, and empty.
    pub fn create_log(&self, from: &HostId, session: u64) -> io::Result<PathBuf> {
        let folder = self.log(from, session);
        if_exists(fs::remove_dir_all(&folder))?;
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        chown(&folder, Some(RECEIVER_ID), Some(RECEIVER_ID))?;
        folder.ancestors().take(3).try_for_each(|folder| File::open(folder)?.sync_all())?;
        Ok(folder)
    }

    /// Returns how far the logs have come. A copy that begins afterwards has everything before these segments.
    pub fn log_ends(&self) -> io::Result<LogEnds> {
        let mut ends = LogEnds::new();
        for entry in
            if_exists(fs::read_dir(self.journal.with_file_name(LOGS)))?.into_iter().flatten()
        {
            let folder = entry?.path();
            let newest = if_exists(stream::survey(&folder))?.and_then(|survey| survey.newest);
            ends.insert(folder, newest.unwrap_or_default());
        }
        Ok(ends)
    }

    /// Deletes what a new copy has made unnecessary. `ends` are from before it began, and `active` are the logs that
    /// are still being received.
    pub fn prune_logs(
        &self,
        copy: &StandbyCopy,
        ends: &LogEnds,
        active: &BTreeSet<PathBuf>,
    ) -> io::Result<()> {
        let needed =
            Vec::from_iter(copy.logs.values().map(|log| self.log(&copy.from, log.session)));
        for (folder, newest) in ends {
            match needed.contains(folder) || active.contains(folder) {
                true => if_exists(stream::prune(folder, newest))?,
                false => if_exists(fs::remove_dir_all(folder))?,
            };
        }
        Ok(())
    }

    /// Returns why a streamed log may lack commits. Changes nothing.
    pub fn check_log(
        &self,
        own: &HostSync,
        from: &HostId,
        log: &CopyLog,
    ) -> io::Result<Option<String>> {
        let (folder, confirmed) = (&self.log(from, log.session), confirmed(own, from, log));
        muster_postgres::check(&self.part(&log.volume), &log.path, Received { folder, confirmed })
    }

    /// Returns why a log that is still being received lacks commits before the position `confirmed`.
    pub fn check_live_log(
        &self,
        from: &HostId,
        log: &CopyLog,
        confirmed: u64,
    ) -> io::Result<Option<String>> {
        let received = Received { folder: &self.log(from, log.session), confirmed };
        muster_postgres::check_live(&self.part(&log.volume), &log.path, received)
    }

    /// Adds the streamed logs of a copy to the logs in its `parts`. Returns for each database why commits may be
    /// missing.
    pub fn install_logs(
        &self,
        own: &HostSync,
        copy: &StandbyCopy,
        parts: &BTreeSet<String>,
    ) -> io::Result<BTreeMap<String, Option<String>>> {
        let logs = copy.logs.iter().filter(|(_, log)| parts.contains(&log.volume));
        logs.map(|(name, log)| {
            let (part, folder) = (self.part(&log.volume), &self.log(&copy.from, log.session));
            let received = Received { folder, confirmed: confirmed(own, &copy.from, log) };
            let install = || muster_postgres::install(&part, &log.path, received);
            Ok((name.clone(), change_copy((&self.root, &self.journal), &part, install)?))
        })
        .collect()
    }
}

fn confirmed(own: &HostSync, from: &HostId, log: &CopyLog) -> u64 {
    own.log_end(from, log.session).map_or(0, |end| end.position)
}
