//! Updates with a snapshot, rollbacks with data, and rehearsals. Copies are instantaneous.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_data_steps::request;
use muster_docker::CreateVolume;
use muster_logic::core::{Event, Freeze, StandbyEvent};
use muster_logic::volumes::aside::{APP, Reason};
use muster_logic::volumes::last_run;
use muster_logic::volumes::snapshots::{self, Rollback, SnapshotError, Task, copy_name};
use muster_model::{
    AUTOMATIC_SUFFIX, AppName, Intent, REHEARSAL_COMMAND, Revision, SnapshotReport,
    SnapshotRequest, SnapshotStage, VolumeSpec,
};
use muster_updates::rehearsal::{Rehearsal, empty};

use super::{App, Model};

/// An image that never becomes healthy.
pub(super) const BROKEN_IMAGE: &str = "sick:1";

fn volume(name: &str) -> VolumeSpec {
    VolumeSpec { name: name.to_owned(), ..VolumeSpec::default() }
}

impl Model {
    fn submit_with(
        &mut self,
        at: usize,
        revision: Revision,
        command: &str,
        snapshot: Option<SnapshotRequest>,
    ) -> Option<()> {
        self.world.snapshot = snapshot;
        let admitted = self.submit(at, revision, command);
        self.world.snapshot = None;
        admitted.map(drop)
    }

    /// Runs `up --snapshot` for a new version, which may be broken.
    pub(super) fn update(&mut self, at: usize, app: App, is_broken: bool) -> Option<()> {
        snapshots::prepare(&self.core(at).view(), &app.name()).ok()?;
        let mut revision = self.running(at, app)?.open().expect("it has this version");
        for db in revision.deployments.values_mut() {
            db.container.environment.insert("UPDATE".to_owned(), self.n_ticks.to_string());
            db.container.image = if is_broken { BROKEN_IMAGE } else { "db:1" }.to_owned();
        }
        self.submit_with(at, revision, "up", Some(SnapshotRequest::Take))
    }

    /// Runs `rollback --with-data`.
    pub(super) fn roll_back_with_data(&mut self, at: usize, app: App) -> Option<()> {
        let state = self.core(at).state();
        let snapshot = state.plan(&app.name())?.snapshots.last()?;
        let revision =
            state.revision(&app.name(), &snapshot.revision)?.open().expect("it has this version");
        self.submit_with(at, revision, "rollback", Some(SnapshotRequest::Restore(snapshot.at.0)))
    }

    /// Follows the hint of `up` if an app was taken down before its new version was ready.
    pub(super) fn undo_interrupted_update(&mut self, at: usize, app: App) {
        let view = self.core(at).view();
        let refusal = last_run(&view, &app.name())
            .and_then(|last| snapshots::check_change(&view, last).err());
        if matches!(refusal, Some(SnapshotError::Interrupted(..))) {
            self.roll_back_with_data(at, app).expect("the hint works");
        }
    }

    /// Rehearses the current revision, and removes the rehearsal with its volumes.
    pub(super) fn rehearse(&mut self, at: usize, app: App) -> Option<()> {
        let current = self.running(at, app)?;
        let rehearsal = Rehearsal::of(&self.core(at).view(), &current).ok()?;
        self.submit(at, empty(&rehearsal.app, Intent::Run, &current.origin), REHEARSAL_COMMAND)?;
        self.world.run_for(Duration::from_millis(500));
        let mut paths = BTreeMap::new();
        for (host, names) in rehearsal.clones() {
            let host = self.world.index[&host];
            for (original, clone) in names {
                let created = request(rehearsal.app.as_str(), &clone, volume(&clone));
                _ = self.world.hosts[host].engine.ensure_volume(&created);
                paths.extend(
                    original.starts_with('/').then(|| (original, format!("/clones/{clone}"))),
                );
            }
        }
        let started = self.submit(at, rehearsal.revision(&paths).0, REHEARSAL_COMMAND);
        self.advance(Duration::from_secs(3));
        self.submit(at, empty(&rehearsal.app, Intent::RemoveWithVolumes, &current.origin), "down");
        started.map(drop)
    }

    /// Runs one round of the snapshot task.
    pub(super) fn continue_snapshots(&mut self, host: usize) {
        if !self.world.can_reach(host, host) {
            return;
        }
        for app in [App::Shop, App::Blog].map(App::name) {
            let core = self.core(host);
            let due = snapshots::rollback(&core.view(), &app)
                .filter(|_| core.coordinator(&app) == core.me());
            if let Some(Rollback { to, command, snapshot }) = due {
                self.submit_with(host, to.open().expect("it has this version"), &command, snapshot);
            }
        }
        // As with the lock of the agent, one task at a time.
        let task = snapshots::tasks(&self.core(host).view()).into_iter().next();
        let Some(task) = task.filter(|_| !self.backups.is_restoring()) else {
            if self.frozen_for_snapshot.remove(&host) {
                self.world.event(host, Event::Frozen(BTreeMap::new()));
            }
            return;
        };
        if task
            .data
            .iter()
            .any(|name| self.world.is_mounted(host, name) || self.core(host).is_starting_on(name))
        {
            self.frozen_for_snapshot.insert(host);
            let frozen = task.data.iter().map(|name| (name.clone(), Freeze::Everyone));
            return self.world.event(host, Event::Frozen(frozen.collect()));
        }
        let result = match task.report.stage {
            _ if self.world.hosts[host].is_disk_full => Err("the disk is full".to_owned()),
            _ if task.data.iter().any(|name| self.world.contents.lacks_disk(host, name)) => {
                Err("a disk is missing".to_owned())
            }
            SnapshotStage::Restoring => self.restore_snapshot(host, &task),
            _ => {
                self.take_snapshot(host, &task);
                Ok(())
            }
        };
        self.world.observe(host);
        let report = SnapshotReport { result: Some(result), ..task.report };
        _ = self
            .world
            .commit(host, Event::Standby(Box::new(StandbyEvent::Snapshot(task.app, report))));
    }

    fn take_snapshot(&mut self, host: usize, task: &Task) {
        for name in &task.data {
            let (copy, writes) = (copy_name(name, task.at), self.world.contents.of(host, name));
            let (app, key) = (APP.to_owned(), Reason::Snapshot.key().to_owned());
            let created = CreateVolume { app, key, spec: volume(&copy) };
            self.world.hosts[host].engine.ensure_volume(&created).expect("the engine runs");
            self.world.contents.volumes.insert((host, copy), writes);
        }
    }

    /// Only a user may give up confirmed writes, and even these have to stay on the disk.
    fn restore_snapshot(&mut self, host: usize, task: &Task) -> Result<(), String> {
        if !task.data.iter().all(|name| self.world.has_volume(host, &copy_name(name, task.at))) {
            return Err("the snapshot no longer exists".to_owned());
        }
        let is_automatic = self.is_automatic(host, &task.app, &task.report);
        self.n_automatic_restores += usize::from(is_automatic);
        for name in &task.data {
            let restored =
                self.world.delete_volume(host, &copy_name(name, task.at)).expect("it is unused");
            if let Some(ledger) = self.ledgers.get_mut(name.as_str()).filter(|_| !is_automatic) {
                ledger.rescued = ledger.rescued.or(ledger.confirmed.last().copied());
                ledger.confirmed.retain(|write| restored.contains(write));
            }
            let contents = &mut self.world.contents;
            let replaced = contents.volumes.insert((host, name.clone()), restored);
            contents.aside.extend(replaced.map(|writes| (host, writes)));
        }
        Ok(())
    }

    fn is_automatic(&self, host: usize, app: &AppName, report: &SnapshotReport) -> bool {
        let order = self.core(host).state().revision(app, &report.order);
        order.is_some_and(|order| order.origin.command.ends_with(AUTOMATIC_SUFFIX))
    }
}
