//! The commands of a user, made of the same decisions as in the agent. Each returns whether it was accepted.

use std::collections::BTreeMap;
use std::time::Duration;

use muster::agent::history;
use muster::api::edits;
use muster::docker::CreateVolume;
use muster::logic::core::{Core, Event};
use muster::logic::locate::{self, Note, Question};
use muster::logic::standby::{groups, successor};
use muster::logic::volumes::admission::{Admitted, admit};
use muster::logic::volumes::uses::{Use, current_on, other_user, uses};
use muster::logic::volumes::{last_run, moves};
use muster::model::{
    AppName, DataCopy, Held, Hold, Intent, Liveness, Revision, SealedRevision, StandbyRules,
};

use super::contents::standby;
use super::{App, Model, VOLUME};
use crate::apps::{removed, shop, shop_name};
use crate::world::Told;

/// Maximum time that a command waits for its result.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Time until a takeover is planned and on disk, so that its command returns.
const CONFIRMATION: Duration = Duration::from_millis(500);

impl App {
    pub(super) fn name(self) -> AppName {
        match self {
            Self::Shop => shop_name(),
            Self::Blog => "blog".into(),
        }
    }

    /// Returns its Compose file in some version.
    fn file(self, version: u32) -> Revision {
        let mut file = Revision { app: self.name(), ..shop(0, "") };
        file.deployments.retain(|name, _| name.as_str() == "db");
        for db in file.deployments.values_mut() {
            db.container.environment.insert("VERSION".to_owned(), version.to_string());
        }
        file.networks.values_mut().for_each(|one| one.name = format!("{}_default", self.name()));
        for volume in file.volumes.values_mut() {
            volume.external = self == Self::Blog;
            volume.standby = (self == Self::Shop).then(StandbyRules::default);
        }
        file
    }
}

impl Model {
    fn core(&self, at: usize) -> &Core {
        self.world.hosts[at].core.as_ref().expect("commands run on hosts with an agent")
    }

    /// Returns the hosts that a host considers alive, and that answer.
    fn responding(&self, at: usize) -> Vec<usize> {
        let view = self.core(at).view();
        let is_alive = |host: &usize| view.liveness(&self.world.hosts[*host].id) == Liveness::Alive;
        let all = 0..self.world.hosts.len();
        all.filter(|host| (*host == at || is_alive(host)) && self.world.can_ask(at, *host))
            .collect()
    }

    /// Returns the current revision of a running app.
    fn running(&self, at: usize, app: App) -> Option<SealedRevision> {
        let winner = self.core(at).state().winner(&app.name());
        winner.filter(|winner| winner.intent == Intent::Run).cloned()
    }

    /// Does what the agent does with a submit. A user who is warned about other copies of the data does not go on.
    fn submit(&mut self, at: usize, revision: Revision, command: &str) -> Option<Admitted> {
        let opened = edits::with_origin(revision, command, self.world.wall(at));
        let (revision, view) = (SealedRevision::new(opened.clone()), self.core(at).view());
        let names = locate::names(&view, &revision);
        let copies = |host: usize| {
            let there = names.iter().filter(|name| self.world.has_volume(host, name));
            let copies = there.map(|name| {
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
        let question =
            Question { view: &view, revision: &revision, here: None, folder: None, found: &found };
        let admitted = admit(question, opened);
        let is_warning =
            |note: &Note| matches!(note, Note::MayBeElsewhere { .. } | Note::OtherCopy { .. });
        let is_refused = !admitted.conflicts.is_empty() || !admitted.located.unplaced.is_empty();
        if is_refused || admitted.located.notes.iter().any(is_warning) {
            return None;
        }
        let seen = view.state.winner(&revision.app).map(|winner| winner.id().clone());
        let next = admitted.revision.open().expect("it has this version");
        let told = self.world.submit_to_coordinator(at, next, seen.as_ref(), command);
        (told == Told::Taken).then_some(admitted)
    }

    pub(super) fn up(&mut self, at: usize, app: App, version: u32) -> Option<()> {
        self.submit(at, app.file(version), "up").map(drop)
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

    pub(super) fn stop(&mut self, at: usize, app: App) -> Option<()> {
        let hold = Some(Hold { state: Held::Stopped, timeout: None });
        self.edit(at, app, "stop", |all| {
            all.deployments.values_mut().for_each(|one| one.held = hold)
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

    pub(super) fn down(&mut self, at: usize, app: App, intent: Intent) -> Option<()> {
        let has_run = last_run(&self.core(at).view(), &app.name()).is_some();
        let admitted = self.submit(at, Revision { app: app.name(), ..removed(intent) }, "down")?;
        if intent == Intent::RemoveWithVolumes && has_run && admitted.removal.kept().is_empty() {
            // The plan has said so, and the command waits.
            self.is_doomed = true;
            let hosts = self.responding(at);
            self.await_result("`down -v`", |model| {
                hosts.iter().all(|host| !model.world.has_volume(*host, VOLUME))
            });
            self.is_doomed = false;
            self.confirmed.clear();
            self.rescued = None;
        }
        Some(())
    }

    #[track_caller]
    fn await_result(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        let deadline = self.world.now + TIMEOUT;
        while !is_done(self) {
            assert!(self.world.now < deadline, "{what} was accepted, but did not complete");
            self.pass(Duration::from_secs(1));
        }
    }

    /// Returns how apps use the volume, as a host sees it.
    fn use_on(&self, host: usize, name: &str) -> Use {
        uses(&self.core(host).view()).remove(name).unwrap_or_default()
    }

    /// Moves the volume. If no host has a fault, it has to arrive.
    pub(super) fn move_volume(&mut self, at: usize, to: usize, waits: bool) -> Option<()> {
        let hosts = self.responding(at);
        let is_owner = |model: &Self, host: usize| {
            let Use { apps, host: used_on, .. } = model.use_on(host, VOLUME);
            model.world.has_volume(host, VOLUME)
                && apps.iter().eq([&shop_name()])
                && used_on.is_none_or(|used_on| used_on == model.world.hosts[host].id)
        };
        let from = hosts.iter().copied().find(|host| is_owner(self, *host))?;
        let current = self.running(at, App::Shop).filter(|_| hosts.contains(&to))?;
        let [source, target] = [from, to].map(|host| self.world.hosts[host].id.clone());
        if from != to {
            let (key, spec) = current.volumes.clone().pop_first().expect("it has one");
            let volume = CreateVolume { app: current.app.to_string(), key, spec };
            self.world.begin_move(to, &volume, &source).ok()?;
        }
        let command = format!("{}{VOLUME} h{}", moves::COMMAND, to + 1);
        self.edit(at, App::Shop, &command, |all| {
            moves::order(all, &current, VOLUME, &source, &target)
        })?;
        if waits && from != to && self.is_whole() {
            // An app that has started at the same moment holds it up, and the command fails.
            self.await_result("`volume mv`", |model| {
                is_owner(model, to) || model.running(at, App::Blog).is_some()
            });
        }
        Some(())
    }

    /// Promotes the standby copy. The user has made sure that the old host is off.
    pub(super) fn promote(&mut self, at: usize) -> Option<()> {
        let (revision, view) = (self.running(at, App::Shop)?, self.core(at).view());
        let (plan, group) = (view.plans.get(&revision.app)?, groups(&revision).pop()?);
        let from = group.host(&plan.pins).filter(|from| view.liveness(from) == Liveness::Dead)?;
        let is_shared = other_user(&view, &revision.app, &[VOLUME.to_owned()].into()).is_some();
        if is_shared || self.world.hosts[self.world.index[from]].powered {
            return None;
        }
        let (host, _) =
            successor(&view, (&revision, &group), (from, group.number(&plan.takeovers)), None)?;
        let (host, coordinator) =
            (host.clone(), self.world.index[self.core(at).coordinator(&revision.app)]);
        self.world.can_ask(at, coordinator).then_some(())?;
        let copy = self.world.contents.of(self.world.index[&host], &standby(VOLUME));
        self.confirmed.retain(|write| copy.contains(write));
        self.world.event(coordinator, Event::Promoted(VOLUME.to_owned(), host));
        self.pass(CONFIRMATION);
        Some(())
    }

    /// Removes unused volumes. The list that the user confirms only announces a loss if no app is up.
    pub(super) fn prune(&mut self, at: usize) -> Option<()> {
        let is_idle = |host: &usize| {
            [App::Shop, App::Blog].iter().all(|app| self.running(*host, *app).is_none())
        };
        let idle: Vec<usize> = self.responding(at).into_iter().filter(is_idle).collect();
        let mut pruned = None;
        for host in self.responding(at) {
            for name in [VOLUME.to_owned(), moves::incoming(VOLUME)] {
                let Use { apps, host: used_on, is_at_risk, .. } = self.use_on(host, &name);
                let is_old = used_on.is_some_and(|used_on| used_on != self.world.hosts[host].id);
                let is_unused = (apps.is_empty() || is_old) && !is_at_risk;
                if is_unused
                    && self.world.has_volume(host, &name)
                    && self.world.delete_volume(host, &name).is_ok()
                {
                    self.world.look(host);
                    pruned = Some(());
                    if idle.contains(&host) {
                        self.confirmed.clear();
                        self.rescued = None;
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
        if self.world.hosts[host].powered || self.removed.is_some() || self.responding(at).len() < 2
        {
            return None;
        }
        let view = self.core(at).view();
        let is_announced =
            view.plans.values().any(|plan| current_on(&view, plan, &id).contains(VOLUME));
        let is_unused =
            [App::Shop, App::Blog].iter().all(|app| last_run(&view, &app.name()).is_none());
        if is_announced || is_unused {
            let others = (0..self.world.hosts.len()).filter(|other| *other != host);
            let copies = others.flat_map(|other| self.world.contents.of(other, &standby(VOLUME)));
            self.rescued = copies.filter(|write| self.confirmed.contains(write)).max();
            self.confirmed.clear();
        }
        self.removed = Some(host);
        self.world.event(at, Event::Removed(id.clone()));
        self.await_result("`node rm`", |model| {
            model.members().all(|one| model.core(one).state().is_removed(&id))
        });
        Some(())
    }
}
