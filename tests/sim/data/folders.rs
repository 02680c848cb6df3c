//! The tasks of an agent that look after managed folders. A folder that a host has on its list is a volume of the fake
//! engine, whose name and key are its path.

use std::collections::BTreeMap;

use data_encoding::BASE64;
use muster_data_steps::{Host, request, retire};
use muster_logic::core::Event;
use muster_logic::volumes::folders::work;
use muster_logic::volumes::missing::local_needs;
use muster_logic::volumes::protection;
use muster_model::{DataLoss, PROTECT_COMMAND, Protection, StoredChange, StoredInfo, VolumeSpec};

use super::{FOLDER, Model};
use crate::simulator::world::World;

/// Ticks between two surveys.
const TICKS_PER_SURVEY: u32 = 4;

impl Model {
    /// Runs `volume protect --include FOLDER`.
    pub(super) fn protect(&mut self) {
        let choices = [(FOLDER.to_owned(), true)].into();
        let json = serde_json::to_vec(&Protection { standby: Some(self.setup.rules()), choices });
        let file = Some((StoredInfo::default(), BASE64.encode(&json.expect("it is plain data"))));
        let change = StoredChange { name: protection::stored_name(), file };
        self.world.event(0, Event::Stored(Box::new(change)));
    }

    /// Gives the apps that a host coordinates a new revision if their data or its rules have changed.
    pub(super) fn apply_protection(&mut self, host: usize) {
        if !self.n_ticks.is_multiple_of(TICKS_PER_SURVEY) || !self.world.can_reach(host, host) {
            return;
        }
        let core = self.core(host);
        let due = protection::outdated(&core.view()).into_iter();
        let due = due.filter(|revision| core.coordinator(&revision.app) == core.me());
        for revision in due.cloned().collect::<Vec<_>>() {
            self.submit(host, revision.open().expect("it has this version"), PROTECT_COMMAND);
        }
    }
}

impl World {
    /// Reports the folder as missing while its disk is, and replicas need it.
    fn review_folder(&mut self, host: usize) {
        let is_missing = self.contents.lacks_disk(host, FOLDER)
            && local_needs(&self.hosts[host].core().view()).contains_key(FOLDER);
        let loss = is_missing.then(|| (FOLDER.to_owned(), DataLoss::new("has disappeared")));
        let missing = BTreeMap::from_iter(loss);
        if self.contents.missing.insert(host, missing.clone()).unwrap_or_default() != missing {
            self.observe(host);
        }
    }

    /// Runs one round of the folder task.
    pub(super) fn reconcile_folders(&mut self, host: usize) {
        if !self.can_reach(host, host) {
            return;
        }
        let found = work(&self.hosts[host].core().view());
        let before = self.hosts[host].engine.volumes().unwrap_or_default();
        self.review_folder(host);
        for path in found.moved.into_keys() {
            self.spawn(host, path.clone(), async move |agent| {
                let before = agent.volumes().await;
                // The next round tries again.
                _ = retire::former_folder(&agent, &path).await;
                if agent.volumes().await != before {
                    agent.observe().await;
                }
            });
        }
        let World { contents, hosts, .. } = self;
        let exists = |path: &String| contents.volumes.contains_key(&(host, path.clone()));
        let engine = &mut hosts[host].engine;
        for (path, app) in found.held.iter().filter(|(path, _)| exists(path)) {
            let spec = VolumeSpec { name: path.clone(), ..VolumeSpec::default() };
            engine.ensure_volume(&request(app.as_str(), path, spec)).expect("the engine runs");
        }
        // Other hosts rely on the report of a folder that they have handed over.
        if found.unused.get(FOLDER).is_some_and(|has_moved| !has_moved) {
            engine.remove_volume(FOLDER).expect("the engine runs");
        }
        let taken = found
            .reserved
            .into_iter()
            .filter(|path| !found.held.contains_key(path) && !contents.of(host, path).is_empty());
        let blocked: BTreeMap<_, _> =
            taken.map(|path| (path, "already exists".to_owned())).collect();
        let was_blocked = contents.blocked.insert(host, blocked.clone()).unwrap_or_default();
        if was_blocked != blocked || engine.volumes().unwrap_or_default() != before {
            self.observe(host);
        }
    }
}
