//! User commands, built on the same logic as in the agent. Each returns whether it was accepted.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_api::{MovePlan, edits};
use muster_data_steps::request;
use muster_docker::CreateVolume;
use muster_logic::core::{Core, Event};
use muster_logic::placement::locate::{LocateInput, Note, sharing};
use muster_logic::testing::bind;
use muster_logic::volumes::admission::{self, Admitted, admit};
use muster_logic::volumes::standby::leaders::{self, AppGroup};
use muster_logic::volumes::standby::manual_successor;
use muster_logic::volumes::uses::{
    VolumeUsers, current_on, is_current_here, local_uses, other_user,
};
use muster_logic::volumes::witness::RENEWAL_INTERVAL;
use muster_logic::volumes::{folders, last_run, moves};
use muster_model::{
    AUTOMATIC_SUFFIX, AppName, Availability, DataCopy, Held, Hold, HostWanted, Intent, Job, Life,
    Liveness, MOVE_COMMAND, PROTECT_COMMAND, RestartPolicy, Revision, RunAction, RunRequest,
    SealedRevision, Variant,
};
use muster_views::history;
use muster_views::protection::move_plan;

use super::{App, BLOG_VOLUME, FOLDER, Ledger, Model, RENAMED, Setup, Shared, VOLUME};
use crate::simulator::apps::{removed, shop, shop_name};
use crate::simulator::world::SubmitOutcome;

const JOB: &str = "import";
/// Maximum time that a command waits for its result.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// Time until a takeover is planned and on disk, so that its command returns.
const CONFIRMATION_DELAY: Duration = Duration::from_millis(500);

impl App {
    pub(super) fn name(self) -> AppName {
        match self {
            Self::Shop => shop_name(),
            Self::Blog => "blog".into(),
        }
    }

    /// Returns the volume that `down -v` may delete.
    fn own_volume(self, shared: Shared) -> Option<&'static str> {
        match self {
            Self::Shop => Some(VOLUME),
            Self::Blog => shared.is_folder().then_some(BLOG_VOLUME),
        }
    }

    /// Returns the given version of the app's Compose file.
    fn file(self, version: u32, setup @ Setup { shared, .. }: Setup) -> Revision {
        let mut file = Revision { app: self.name(), ..shop(0, "") };
        file.deployments.retain(|name, _| name.as_str() == "db");
        for db in file.deployments.values_mut() {
            db.container.environment.insert("VERSION".to_owned(), version.to_string());
            db.container.mounts.extend(shared.is_folder().then(|| bind(FOLDER)));
        }
        file.networks.values_mut().for_each(|spec| spec.name = format!("{}_default", self.name()));
        for volume in file.volumes.values_mut() {
            if shared.is_folder() {
                volume.name = format!("{}_data", self.name());
                continue;
            }
            volume.external = self == Self::Blog;
            volume.standby = (self == Self::Shop).then_some(setup.rules());
            if version == RENAMED {
                (volume.name, volume.external) = (format!("{}_other", self.name()), false);
            }
        }
        if (self, shared) == (Self::Shop, Shared::FolderOfOtherService) {
            let db = file.deployments.values_mut().next().expect("it has `db`");
            let mut uploads = db.clone();
            uploads.container.mounts = Vec::from_iter(db.container.mounts.pop());
            uploads.container.image = "app:1".to_owned();
            file.deployments.insert("uploads".into(), uploads);
        }
        let mut deployment = file.deployments.values().next().expect("it has `db`").clone();
        deployment.container.image = "job:1".to_owned();
        (deployment.restart, deployment.life) = (RestartPolicy::Never, Life::OneShot);
        file.jobs.insert(JOB.into(), Job { deployment, manual: true, schedule: Vec::new() });
        file
    }
}

/// Returns true if the services of a revision mount a volume or folder.
fn mounts(revision: &SealedRevision, name: &str) -> bool {
    revision.volumes.values().any(|spec| spec.name == name)
        || folders::mounted(revision).iter().any(|path| *path == name)
}

impl Model {
    pub(super) fn core(&self, at: usize) -> &Core {
        self.world.hosts[at].core.as_ref().expect("commands run on hosts with an agent")
    }

    /// Returns the hosts that a host considers alive, and that answer.
    pub(super) fn responding(&self, at: usize) -> Vec<usize> {
        let view = self.core(at).view();
        let is_alive = |host: &usize| view.liveness(&self.world.hosts[*host].id) == Liveness::Alive;
        let all = 0..self.world.hosts.len();
        all.filter(|host| (*host == at || is_alive(host)) && self.world.can_reach(at, *host))
            .collect()
    }

    /// Returns the current revision of a running app.
    pub(super) fn running(&self, at: usize, app: App) -> Option<SealedRevision> {
        let winner = self.core(at).state().winner(&app.name());
        winner.filter(|winner| winner.intent == Intent::Run).cloned()
    }

    /// Returns the current revision of a running app if it mounts [`VOLUME`].
    pub(super) fn mounting(&self, at: usize, app: App) -> Option<SealedRevision> {
        self.running(at, app).filter(|revision| mounts(revision, VOLUME))
    }

    /// Handles a submit as the agent does. The user aborts if warned about other copies of the data.
    pub(super) fn submit(
        &mut self,
        at: usize,
        revision: Revision,
        command: &str,
    ) -> Option<Admitted> {
        let opened = edits::with_origin(revision, command, self.world.wall(at));
        let (revision, view) = (SealedRevision::new(opened.clone()), self.core(at).view());
        let names = admission::names(&view, &revision, None);
        let copies = |host: usize| {
            let existing = names.iter().filter(|name| {
                self.world.has_volume(host, name) || !self.world.contents.of(host, name).is_empty()
            });
            let copies = existing.map(|name| {
                if self.world.contents.lacks_disk(host, name) {
                    return (name.clone(), DataCopy { missing: true, ..DataCopy::default() });
                }
                let writes = self.world.contents.of(host, name);
                let fingerprint = writes.last().map(u32::to_string);
                (
                    name.clone(),
                    DataCopy { empty: writes.is_empty(), fingerprint, ..DataCopy::default() },
                )
            });
            (self.world.hosts[host].id.clone(), copies.collect())
        };
        let found: BTreeMap<_, _> = self.responding(at).into_iter().map(copies).collect();
        let input = LocateInput {
            view: &view,
            revision: &revision,
            here: (command == "up" && self.setup.shared.is_folder()).then_some(view.me),
            folder: None,
            found: &found,
        };
        let admitted = admit(input, opened);
        let is_warning =
            |note: &Note| matches!(note, Note::MayBeElsewhere { .. } | Note::OtherCopy { .. });
        let is_refused = !admitted.conflicts.is_empty() || !admitted.located.unplaced.is_empty();
        let is_aborted = command != PROTECT_COMMAND
            && !command.ends_with(AUTOMATIC_SUFFIX)
            && admitted.located.notes.iter().any(is_warning);
        if is_refused || is_aborted {
            if self.traced.is_some() {
                let Admitted { conflicts, located, .. } = &admitted;
                println!("refused: {conflicts:?} {:?} {:?}", located.unplaced, located.notes);
            }
            return None;
        }
        let seen = view.state.winner(&revision.app).map(|winner| winner.id().clone());
        let next = admitted.revision.open().expect("it has this version");
        let outcome = self.world.submit_to_coordinator(at, next, seen.as_ref(), command);
        (outcome == SubmitOutcome::Accepted).then_some(admitted)
    }

    pub(super) fn up(&mut self, at: usize, app: App, version: u32) -> Option<()> {
        self.submit(at, app.file(version, self.setup), "up").map(drop)
    }

    /// Submits a changed copy of the current revision.
    fn edit(
        &mut self,
        at: usize,
        app: App,
        command: &str,
        edit: impl FnOnce(&mut Revision),
    ) -> Option<()> {
        let mut revision = self.running(at, app)?.open().expect("it has this version");
        edit(&mut revision);
        self.submit(at, revision, command).map(drop)
    }

    /// Runs `stop` or `rm`.
    pub(super) fn hold(&mut self, at: usize, app: App, state: Held) -> Option<()> {
        let hold = Some(Hold { state, timeout: None });
        self.edit(at, app, "stop", |all| {
            all.deployments.values_mut().for_each(|deployment| deployment.held = hold)
        })
    }

    pub(super) fn start(&mut self, at: usize, app: App) -> Option<()> {
        self.edit(at, app, "start", edits::start_all)
    }

    pub(super) fn restart(&mut self, at: usize, app: App) -> Option<()> {
        self.edit(at, app, "restart", |all| _ = edits::restart(all, ["db".into()].into()))
    }

    pub(super) fn scale(&mut self, at: usize, app: App, count: u32) -> Option<()> {
        self.edit(at, app, "scale", |all| edits::scale(all, "db", count).expect("it has `db`"))
    }

    pub(super) fn rollback(&mut self, at: usize, app: App) -> Option<()> {
        let previous = history::find(self.core(at).state(), &app.name(), "previous").ok()?;
        let mut revision = previous.open().expect("it has this version");
        edits::start_all(&mut revision);
        self.submit(at, revision, "rollback").map(drop)
    }

    pub(super) fn run_job(&mut self, at: usize) -> Option<()> {
        let app = self.running(at, App::Shop)?.app.clone();
        let wish = RunAction::Run { of: JOB.into(), variant: Variant::default() };
        let request = RunRequest { number: self.core(at).next_request(&app), wish, by: None };
        self.world.change(at, Event::Asked(app, request)).then_some(())
    }

    /// Drains or reactivates a host.
    pub(super) fn set_availability(
        &mut self,
        at: usize,
        host: usize,
        availability: Availability,
    ) -> Option<()> {
        let id = self.world.hosts[host].id.clone();
        let before = self.core(at).view().hosts.get(&id)?.wanted.map_or(0, |wanted| wanted.number);
        let wanted = HostWanted { number: before + 1, availability, labels: None };
        self.world.change(at, Event::Wanted(id, wanted)).then_some(())
    }

    pub(super) fn down(&mut self, at: usize, app: App, intent: Intent) -> Option<()> {
        let own = app.own_volume(self.setup.shared).filter(|_| intent == Intent::RemoveWithVolumes);
        let last = last_run(&self.core(at).view(), &app.name());
        let had_volume = last.zip(own).is_some_and(|(last, own)| mounts(last, own));
        let known =
            Vec::from_iter(self.core(at).state().revisions(&app.name()).map(|it| it.0.clone()));
        let admitted = self.submit(at, Revision { app: app.name(), ..removed(intent) }, "down")?;
        // `down` skips connection draining. If an `up` followed at once, the draining check would fail.
        self.world.run_for(Duration::from_millis(100));
        let Some(own) = own else { return Some(()) };
        let is_kept = admitted.removal.kept().contains_key(own);
        self.ledger(own).rescued.take_if(|_| !is_kept);
        if had_volume && !is_kept || admitted.removal.deleted.contains(own) {
            // The plan announced the deletion, and the command waits for it.
            self.ledger(own).is_deleting = true;
            let hosts = self.responding(at);
            let silent = self.members().filter(|host| !hosts.contains(host));
            self.ledger(own).discarded = silent.map(|host| (host, known.clone())).collect();
            self.await_result("`down -v`", |model| {
                hosts.iter().all(|host| !model.world.has_volume(*host, own))
            });
            self.ledger(own).is_deleting = false;
            self.ledger(own).confirmed.clear();
        }
        Some(())
    }

    #[track_caller]
    fn await_result(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        let deadline = self.world.now + COMMAND_TIMEOUT;
        while !is_done(self) {
            assert!(self.world.now < deadline, "{what} was accepted, but did not complete");
            self.advance(Duration::from_secs(1));
        }
    }

    /// Returns how apps use the volume, as a host sees it.
    fn use_on(&self, host: usize, name: &str) -> VolumeUsers {
        local_uses(&self.core(host).view()).remove(name).unwrap_or_default()
    }

    /// Returns true if the source of a move has yet to notice that its own disk or that of the target works again. It
    /// then cancels the move, and the command fails.
    fn sees_fault(&self, from: usize, to: usize) -> bool {
        let (known, hosts) = (self.core(from).view().hosts, &self.world.hosts);
        !known[&hosts[from].id].facts.missing_data.is_empty()
            || known.get(&hosts[to].id).is_some_and(|host| host.facts.steps_aside)
    }

    /// Moves the folder with both volumes. If no host has a fault, all of them have to arrive.
    fn move_set(&mut self, at: usize, name: &str, to: usize, waits: bool) -> Option<()> {
        let MovePlan { revision, from, refusal, .. } = move_plan(&self.core(at).view(), name)?;
        let from = self.world.hosts.iter().position(|host| host.name == from)?;
        let hosts = self.responding(at);
        (refusal.is_none() && hosts.contains(&from) && hosts.contains(&to)).then_some(())?;
        let [source, target] = [from, to].map(|host| self.world.hosts[host].id.clone());
        let moved = sharing(&revision, name)?.data;
        let is_redirected = !moves::in_progress(&self.core(at).view()).is_empty();
        for data in moved.iter().filter(|_| from != to) {
            if is_current_here(
                &self.core(to).view(),
                &data.name,
                self.world.has_volume(from, &data.name),
            ) {
                continue;
            }
            let (key, spec) = revision.data_spec(&data.name).expect("it is managed");
            self.world.begin_move(
                to,
                &request(revision.app.as_str(), key, spec.clone()),
                &source,
            )?;
        }
        let command = format!("{}{name} h{}", MOVE_COMMAND, to + 1);
        let mut ordered = revision.open().expect("it has this version");
        moves::order(&mut ordered, &revision, name, &source, &target);
        // The source cancels a move, and the command fails, if it hears of an app's change only after the order.
        let is_racing = [App::Shop, App::Blog].into_iter().any(|app| {
            let state = self.core(from).state();
            let planned =
                state.plan(&app.name()).and_then(|it| state.revision(&it.app, &it.revision));
            hosts.iter().any(|host| self.core(*host).state().winner(&app.name()) != planned)
        });
        let sees_fault = self.sees_fault(from, to);
        self.submit(at, ordered, &command)?;
        if waits && from != to && self.is_healthy() && !is_redirected {
            self.await_result("`volume mv`", |model| {
                let current = model.core(at).state().winner(&revision.app);
                moved.iter().all(|data| model.world.has_volume(to, &data.name))
                    || current.is_none_or(|now| now.origin.command != command)
                    || (is_racing || sees_fault)
                        && !moves::cancelled(&model.core(at).view()).is_empty()
            });
        }
        Some(())
    }

    /// Moves the shared data. If no host has a fault, it has to arrive.
    pub(super) fn move_volume(&mut self, at: usize, to: usize, waits: bool) -> Option<()> {
        if self.setup.shared.is_folder() {
            return self.move_set(at, FOLDER, to, waits);
        }
        let hosts = self.responding(at);
        let is_owner = |model: &Self, host: usize| {
            let VolumeUsers { apps, host: used_on, .. } = model.use_on(host, VOLUME);
            model.world.has_volume(host, VOLUME)
                && apps.iter().eq([&shop_name()])
                && used_on.is_none_or(|used_on| used_on == model.world.hosts[host].id)
        };
        let from = hosts.iter().copied().find(|host| is_owner(self, *host))?;
        let current = self.mounting(at, App::Shop).filter(|_| hosts.contains(&to))?;
        let [source, target] = [from, to].map(|host| self.world.hosts[host].id.clone());
        if from != to {
            let (key, spec) = current.volumes.clone().pop_first().expect("it has one");
            let volume = CreateVolume { app: current.app.to_string(), key, spec };
            self.world.begin_move(to, &volume, &source)?;
        }
        let command = format!("{}{VOLUME} h{}", MOVE_COMMAND, to + 1);
        let sees_fault = self.sees_fault(from, to);
        self.edit(at, App::Shop, &command, |all| {
            moves::order(all, &current, VOLUME, &source, &target)
        })?;
        if waits && from != to && self.is_healthy() {
            // A concurrent command may override or block the move, which makes this one fail.
            self.await_result("`volume mv`", |model| {
                is_owner(model, to)
                    || sees_fault && !moves::cancelled(&model.core(at).view()).is_empty()
                    || model.mounting(at, App::Blog).is_some()
                    || model.running(at, App::Shop).is_none_or(|now| now.origin.command != command)
            });
        }
        Some(())
    }

    /// Asks the coordinator to promote the standby copy. Returns the old host, which is off.
    pub(super) fn request_promotion(&mut self, at: usize) -> Option<usize> {
        let (name, view) = (self.shared(), self.core(at).view());
        let AppGroup { revision, plan, group } =
            leaders::all(&view).into_iter().find(|one| one.group.volumes.contains_key(name))?;
        let from = group.host(&plan.pins);
        let from = from.filter(|from| view.liveness(from) == Liveness::Dead)?;
        let volumes = group.volumes.keys().cloned().collect();
        let old = self.world.index[from];
        if other_user(&view, &revision.app, &volumes).is_some() || self.world.hosts[old].powered {
            return None;
        }
        let (host, _) =
            manual_successor(&view, (revision, &group), (from, group.last_takeover(&view)), None)?;
        let (host, coordinator) =
            (host.clone(), self.world.index[self.core(at).coordinator(&revision.app)]);
        self.world.can_reach(at, coordinator).then_some(())?;
        for (name, ledger) in self.ledgers.iter_mut().filter(|(name, _)| volumes.contains(**name)) {
            let copy = self.world.successor_files(self.world.index[&host], name);
            ledger.confirmed.retain(|write| copy.contains(write));
        }
        self.world.event(coordinator, Event::Promoted(name.to_owned(), host));
        Some(old)
    }

    /// Promotes the standby copy. The user has made sure that the old host is off.
    pub(super) fn promote(&mut self, at: usize) -> Option<()> {
        let old = self.request_promotion(at)?;
        self.advance(CONFIRMATION_DELAY);
        if self.world.witness.is_used {
            // Documented limit: the witness must record the promotion before the old host returns.
            self.world.witness.cut.clear();
            self.advance(2 * RENEWAL_INTERVAL);
        }
        if self.responding(at).len() * 2 < self.members().count() {
            // Documented limit: a majority must learn of the promotion before the old host returns.
            self.world.network.cut.clear();
            self.members().filter(|host| *host != old).for_each(|host| self.revive(host));
            self.advance(self.hang_remaining() + Duration::from_secs(10));
        }
        Some(())
    }

    /// Removes unused volumes. The list that the user confirms only announces a loss if no app mounts the volume.
    pub(super) fn prune(&mut self, at: usize) -> Option<()> {
        let volumes = self.setup.data().iter().filter(|name| **name != FOLDER);
        volumes.fold(None, |pruned, volume| self.prune_volume(at, volume).or(pruned))
    }

    fn prune_volume(&mut self, at: usize, volume: &str) -> Option<()> {
        let is_idle = |host: &usize| {
            let mut running =
                [App::Shop, App::Blog].into_iter().filter_map(|app| self.running(*host, app));
            !running.any(|revision| mounts(&revision, volume))
        };
        let idle: Vec<usize> = self.responding(at).into_iter().filter(is_idle).collect();
        let mut pruned = None;
        for host in self.responding(at) {
            for name in [volume.to_owned(), moves::incoming(volume)] {
                let VolumeUsers { apps, host: used_on, is_at_risk, .. } = self.use_on(host, &name);
                let is_old = used_on.is_some_and(|used_on| used_on != self.world.hosts[host].id);
                let is_copying = name != volume && self.world.hosts[host].steps.is_locked(volume);
                let is_unused = (apps.is_empty() || is_old) && !is_at_risk && !is_copying;
                if is_unused
                    && self.world.has_volume(host, &name)
                    && self.world.delete_volume(host, &name).is_ok()
                {
                    self.world.observe(host);
                    pruned = Some(());
                    if idle.contains(&host) {
                        self.ledger(volume).confirmed.clear();
                        self.ledger(volume).rescued = None;
                    }
                }
            }
        }
        pruned
    }

    /// Removes a host that is off, with `--force`. Its standby copy has to survive that.
    pub(super) fn remove_host(&mut self, at: usize, host: usize) -> Option<()> {
        let id = self.world.hosts[host].id.clone();
        // The real command stores the removal on two hosts before it returns.
        let eligible =
            self.responding(at).into_iter().filter(|one| !self.world.hosts[*one].is_disk_full);
        if self.world.hosts[host].powered || self.removed.is_some() || eligible.count() < 2 {
            return None;
        }
        let view = self.core(at).view();
        let is_given_up = |name: &&&str| {
            let mut apps = [App::Shop, App::Blog].into_iter();
            view.plans.values().any(|plan| current_on(&view, plan, &id).contains(**name))
                || !apps
                    .any(|app| last_run(&view, &app.name()).is_some_and(|last| mounts(last, name)))
        };
        let given_up = Vec::from_iter(self.setup.data().iter().filter(is_given_up));
        self.world.change(at, Event::Removed(id.clone())).then_some(())?;
        for name in given_up {
            let others = (0..self.world.hosts.len()).filter(|other| *other != host);
            let copied: Vec<u32> =
                others.flat_map(|other| self.world.contents.copied(other, name)).collect();
            let Ledger { confirmed, rescued, .. } = self.ledger(name);
            *rescued = copied.into_iter().filter(|write| confirmed.contains(write)).max();
            confirmed.clear();
        }
        // A write that only a local copy on that host has is given up with it.
        let contents = &self.world.contents;
        let is_elsewhere =
            |write: &u32| contents.all().any(|(on, writes)| on != host && writes.contains(write));
        for ledger in self.ledgers.values_mut() {
            ledger.rescued = ledger.rescued.filter(is_elsewhere);
        }
        self.removed = Some(host);
        let hosts = self.responding(at);
        self.await_result("`host forget`", |model| {
            hosts.iter().all(|one| model.core(*one).state().is_removed(&id))
        });
        Some(())
    }
}
