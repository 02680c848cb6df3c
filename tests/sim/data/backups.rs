//! Backups and restores of the volume. Backups are instantaneous. A restore runs concurrently with later steps, and
//! dies with its agent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_docker::CreateVolume;
use muster_logic::core::{Event, Freeze};
use muster_logic::volumes::backups::restore::{SnapshotSelector, choose, is_moving, spec_here};
use muster_logic::volumes::backups::work;
use muster_logic::volumes::snapshots::is_on_trial;
use muster_model::{Moment, Snapshot};

use super::contents::Writes;
use super::{App, Model, VOLUME};
use crate::simulator::apps::shop_name;

/// Time for the download of a snapshot.
const DOWNLOAD_DELAY: Duration = Duration::from_secs(2);
/// Time for a command to be planned and known everywhere.
const GOSSIP_DELAY: Duration = Duration::from_secs(1);

/// The repository, and the restore that is running.
#[derive(Default)]
pub(super) struct Backups {
    last: Option<(Snapshot, Writes)>,
    restore: Option<Restore>,
}

struct Restore {
    host: usize,
    /// The incarnation of the agent that runs the restore.
    incarnation: u64,
    downloaded: Moment,
    is_frozen: bool,
    writes: Writes,
}

impl Backups {
    pub(super) fn is_restoring(&self) -> bool {
        self.restore.is_some()
    }
}

impl Model {
    /// Runs `backup run`. If it succeeds without a fault, a snapshot has to have the last write.
    pub(super) fn back_up(&mut self, at: usize) -> Option<()> {
        self.advance(GOSSIP_DELAY);
        self.world.can_reach(at, at).then_some(())?;
        let (hosts, mut has_failed, mut is_complete) = (self.responding(at), false, false);
        for host in hosts.iter().copied() {
            let groups = work(&self.core(host).view(), &BTreeSet::new()).groups;
            let mut sources = groups.iter().flat_map(|group| &group.volumes);
            let Some(source) = sources.find(|source| source.name == VOLUME) else { continue };
            has_failed |= source.in_transit;
            if !source.in_transit && self.world.has_volume(host, VOLUME) {
                let writes = self.world.contents.of(host, VOLUME);
                let last = self.ledgers[VOLUME].confirmed.last();
                is_complete |= last.is_none_or(|last| writes.contains(last));
                self.backups.last = Some((self.snapshot(host), writes));
            }
        }
        let is_due = !has_failed
            && self.is_healthy()
            && hosts.iter().copied().eq(self.members())
            && self.settled_since + GOSSIP_DELAY * 15 < self.world.now
            && self.mounting(at, App::Shop).is_some()
            && !self.ledgers[VOLUME].confirmed.is_empty();
        assert!(is_complete || !is_due, "a backup has succeeded without the last write");
        is_complete.then_some(())
    }

    fn snapshot(&self, host: usize) -> Snapshot {
        Snapshot {
            id: self.n_writes.to_string(),
            at: self.world.wall(host),
            host: self.world.hosts[host].name.clone(),
            volume: VOLUME.to_owned(),
            apps: [shop_name()].into(),
            ..Snapshot::default()
        }
    }

    /// Begins to restore the last snapshot.
    pub(super) fn restore(&mut self, at: usize) -> Option<()> {
        let (snapshot, writes) =
            self.backups.last.clone().filter(|_| self.backups.restore.is_none())?;
        let (revision, view) = (self.mounting(at, App::Shop)?, self.core(at).view());
        let app = (&revision, *view.plans.get(&revision.app)?);
        let chosen =
            choose(&view, app, &SnapshotSelector::default(), &[snapshot]).ok()?.volumes.pop()?;
        let host = self.world.index[&chosen.host];
        let volume = self.world.can_reach(at, host).then(|| self.restorable(host))??;
        self.world.hosts[host].engine.ensure_volume(&volume).ok()?;
        self.world.observe(host);
        let (incarnation, downloaded) =
            (self.world.hosts[host].incarnation, self.world.now + DOWNLOAD_DELAY);
        self.backups.restore =
            Some(Restore { host, incarnation, downloaded, is_frozen: false, writes });
        Some(())
    }

    /// Returns the volume if it is on this host and stays there.
    fn restorable(&self, host: usize) -> Option<CreateVolume> {
        let (revision, view) = (self.running(host, App::Shop)?, self.core(host).view());
        let (app, volume) = ((&revision, *view.plans.get(&revision.app)?), ("data", VOLUME));
        let spec = spec_here(&view, app, volume).filter(|_| !is_moving(&view, app, volume))?;
        let core = self.core(host);
        (core.has_lease(VOLUME) && !core.is_fenced(&revision.app) && !is_on_trial(&view, [VOLUME]))
            .then_some(())?;
        Some(CreateVolume { app: revision.app.to_string(), key: "data".to_owned(), spec })
    }

    /// Does the next step of the restore, if there is one.
    pub(super) fn continue_restore(&mut self) {
        let Some(mut restore) = self.backups.restore.take() else { return };
        let (host, machine) = (restore.host, &self.world.hosts[restore.host]);
        if machine.core.is_none() || machine.incarnation != restore.incarnation {
            return;
        }
        let is_used = machine.engine.volume_users(VOLUME).is_ok_and(|users| !users.is_empty());
        if self.world.now < restore.downloaded.max(machine.paused_until)
            || restore.is_frozen && is_used
        {
            self.backups.restore = Some(restore);
            return;
        }
        let mut frozen = BTreeMap::new();
        let may_go_on = self.restorable(host).is_some() && self.world.has_volume(host, VOLUME);
        if may_go_on && !restore.is_frozen {
            frozen.insert(VOLUME.to_owned(), Freeze::Everyone);
            self.backups.restore = Some(Restore { is_frozen: true, ..restore });
        } else if may_go_on && !machine.is_disk_full {
            // A marker write shows whether services see the restored data.
            self.n_writes += 1;
            restore.writes.insert(self.n_writes);
            self.ledger(VOLUME).confirmed.clone_from(&restore.writes);
            let contents = &mut self.world.contents;
            let replaced = contents.volumes.insert((host, VOLUME.to_owned()), restore.writes);
            contents.aside.extend(replaced.map(|writes| (host, writes)));
        }
        self.world.event(host, Event::Frozen(frozen));
    }
}
