//! Records and apps that are kept and forwarded but otherwise ignored. See `muster_logic::state::quarantine`.

use std::collections::BTreeSet;

use super::State;
use super::suspect::Suspect;
use muster_model::{AppName, Record};

impl State {
    /// Returns what is ignored because it makes this version panic.
    pub fn quarantine(&self) -> &BTreeSet<Suspect> {
        &self.quarantine
    }

    /// Returns everything that can be put into quarantine.
    pub fn suspects(&self) -> impl Iterator<Item = Suspect> {
        let apps = self.apps().filter_map(|app| self.winner(app)).flat_map(Suspect::of_revision);
        apps.chain(self.records().filter_map(Suspect::of_record))
    }

    /// Returns true if nothing about an app is read. Then nothing about it is deleted either.
    pub fn is_ignored(&self, app: &AppName) -> bool {
        ignores_app(&self.quarantine, app)
    }

    /// Returns true if the coordinator of an app may plan it.
    pub fn may_be_planned(&self, app: &AppName) -> bool {
        !self.quarantine.iter().any(|suspect| suspect.app().is_some_and(|(other, _)| other == app))
    }

    /// Replaces the quarantine, and loads the data that is no longer in it.
    pub fn set_quarantine(&mut self, quarantine: BTreeSet<Suspect>) {
        let before = std::mem::replace(&mut self.quarantine, quarantine);
        let is_changed = |record: &&Record| ignores(&before, record) != self.ignores(record);
        let changed: Vec<Record> = self.records().filter(is_changed).cloned().collect();
        for record in changed {
            self.insert(record.reset(false));
        }
    }

    /// Releases an app from quarantine once it has another revision.
    pub(super) fn release(&mut self, app: &AppName) {
        if self.may_be_planned(app) {
            return;
        }
        let winner = self.winner(app).map(|revision| revision.id().clone());
        let is_over = |suspect: &Suspect| {
            suspect.app().is_some_and(|(other, id)| other == app && Some(id) != winner.as_ref())
        };
        let rest: BTreeSet<Suspect> =
            self.quarantine.iter().filter(|suspect| !is_over(suspect)).cloned().collect();
        self.set_quarantine(rest);
    }

    /// Drops earlier versions of a record from the quarantine, because some records change frequently.
    pub(super) fn prune_suspects(&mut self, record: &Record) {
        self.quarantine.retain(|suspect| match suspect {
            Suspect::Record(owner, key, version) => {
                (owner, key) != (&record.owner, &record.key) || *version >= record.version
            }
            Suspect::App(..) | Suspect::Planning(..) => true,
        });
    }

    /// Returns a record as it is interpreted here.
    pub(super) fn apply_quarantine(&self, record: Record) -> Record {
        if self.ignores(&record) { record.reset(true) } else { record }
    }

    pub(super) fn ignores(&self, record: &Record) -> bool {
        ignores(&self.quarantine, record)
    }
}

fn ignores(quarantine: &BTreeSet<Suspect>, record: &Record) -> bool {
    if quarantine.is_empty() {
        return false;
    }
    match record.key.app() {
        Some(app) => ignores_app(quarantine, app),
        None => Suspect::of_record(record).is_some_and(|suspect| quarantine.contains(&suspect)),
    }
}

fn ignores_app(quarantine: &BTreeSet<Suspect>, app: &AppName) -> bool {
    quarantine.iter().any(|suspect| matches!(suspect, Suspect::App(other, _) if other == app))
}
