//! Random sequences of commands and faults on two apps that mount the same volume, or the same folder beside a volume
//! each. Their containers append numbered writes, and these invariants must hold throughout:
//!
//! 1. Every confirmed write stays on disk and visible to containers, unless a command announced its loss.
//! 2. Each volume and folder is written on one host at a time ([`crate::simulator::invariants`]).
//! 3. A move or removal that was accepted completes, a backup has the last write, services get restored data, and the
//!    app runs again once all faults are over.
//!
//! An automatic takeover may also lose the writes since the last standby copy.
//!
//! A failing sequence is shrunk, and printed so that it can be added to [`regressions`].

pub(crate) mod agent;
mod backups;
mod commands;
pub(crate) mod contents;
mod folders;
pub(crate) mod forced_removal;
mod host;
pub(crate) mod interrupted_moves;
pub(crate) mod late_removal;
pub(crate) mod lost_copy;
pub(crate) mod postgres;
mod regressions;
pub(crate) mod rivals;
mod snapshots;
mod tasks;
mod transfer;
pub(crate) mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::panic::catch_unwind;
use std::time::Duration;

use muster_logic::Rng;
use muster_logic::core::Core;
use muster_model::{
    Availability, Held, Intent, Moment, Plan, REHEARSAL_SUFFIX, RevisionId, StandbyRules,
};

use self::agent::{Activity, Mishap};
use self::backups::Backups;
use self::contents::Writes;
use self::snapshots::BROKEN_IMAGE;
use crate::simulator::world::World;

/// Seeds in `make test`.
pub(crate) const SEEDS: u64 = 40;
const VOLUME: &str = "shop_data";
/// The volume of `Blog` if it shares [`FOLDER`] instead of [`VOLUME`].
const BLOG_VOLUME: &str = "blog_data";
pub(crate) const FOLDER: &str = "/srv/photos";
/// The Compose file version that renames the app's volume.
const RENAMED: u32 = 3;
/// Steps per sequence.
const N_STEPS: usize = 24;
/// Time between two writes of a container.
const TICK_INTERVAL: Duration = Duration::from_millis(500);
/// How long an agent hangs.
const HANG_DURATION: Duration = Duration::from_secs(30);
/// Ticks between two updates of the standby copy.
const TICKS_PER_COPY: u32 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Setup {
    pub(crate) hosts: Hosts,
    pub(crate) shared: Shared,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hosts {
    /// Failover is manual.
    Three,
    /// Two hosts with a witness and automatic failover.
    Witness,
    /// This many hosts with automatic failover, whose disks can fail. Two have a witness.
    Auto(usize),
    /// Like `Auto(4)`, with two standby copies.
    TwoCopies,
}

/// What both apps mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shared {
    /// `Shop` creates the volume, with `x-standby`. For `Blog`, it is external.
    Volume,
    /// Each app also has its own volume, and `volume protect` covers all three.
    Folder,
    /// A shared folder, but another service of `Shop` mounts the folder, so that its data is only one set if it is
    /// merged.
    FolderOfOtherService,
}

impl Shared {
    fn is_folder(self) -> bool {
        self != Self::Volume
    }
}

impl Setup {
    fn n_hosts(self) -> usize {
        match self.hosts {
            Hosts::Three => 3,
            Hosts::Witness => 2,
            Hosts::Auto(n_hosts) => n_hosts,
            Hosts::TwoCopies => 4,
        }
    }

    fn rules(self) -> StandbyRules {
        let copies = if self.hosts == Hosts::TwoCopies { 2 } else { 1 };
        StandbyRules { copies, auto: self.is_auto(), ..StandbyRules::default() }
    }

    fn is_auto(self) -> bool {
        self.hosts != Hosts::Three
    }

    fn has_witness(self) -> bool {
        self.n_hosts() == 2
    }

    /// Returns all data, beginning with the shared one.
    fn data(self) -> &'static [&'static str] {
        match self.shared {
            Shared::Volume => &[VOLUME],
            Shared::Folder | Shared::FolderOfOtherService => &[FOLDER, VOLUME, BLOG_VOLUME],
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum App {
    Shop,
    Blog,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    /// `up` of a version of the file, or with another volume for [`RENAMED`].
    Up(App, u32),
    Down(App),
    DownWithVolumes(App),
    Stop(App),
    Remove(App),
    Start(App),
    Restart(App),
    Scale(App, u32),
    Rollback(App),
    /// `up --snapshot`, and whether the new version is broken.
    Update(App, bool),
    RollbackWithData(App),
    Rehearse(App),
    /// `volume mv` to a host, and whether the user waits for its end.
    Move(usize, bool),
    Promote,
    Prune,
    BackUp,
    Restore,
    /// Runs a job that writes to the volume.
    RunJob,
    Drain(usize),
    RemoveHost(usize),
    /// A power cut on the host with the newest data.
    PowerOffOwner,
    PowerOff(usize),
    Isolate(usize),
    /// Cuts a host off from the others and from the witness.
    Unplug(usize),
    CutWitness(usize),
    PowerOn(usize),
    KillAgent(usize),
    /// Pauses an agent for 30 s. Its containers keep running.
    HangAgent(usize),
    FillDisk(usize),
    /// Makes the disk with an agent's state stop answering, until the next command.
    StallDisk(usize),
    /// Unplugs the disk with the newest data of the folder.
    LoseDisk,
    /// Unplugs a host's disk for folders, which may hold a standby copy.
    LoseDiskOf(usize),
    /// Interrupts a step of some agent after this many more writes.
    Interrupt(u32, Mishap),
    /// Like `Interrupt`, for the update of a standby copy.
    InterruptUpdate(u32, Mishap),
    /// Ends all faults.
    Heal,
}

/// The host on which a command runs, the command or fault, and the milliseconds until the next step.
type Step = (usize, Action, u64);

/// What was promised about a volume or folder.
#[derive(Debug, Default)]
struct Ledger {
    /// Writes that must not be lost.
    confirmed: Writes,
    /// A write that must stay on some disk, although the app need not see it: the last one in an orphaned standby copy,
    /// or on a host that missed `down -v`.
    rescued: Option<u32>,
    /// Whether a command is deleting the data.
    is_deleting: bool,
    /// The hosts that `down -v` could not reach, with the revisions that its user knew of and has discarded.
    discarded: BTreeMap<usize, Vec<RevisionId>>,
    /// The number of the last takeover.
    n_takeovers: u64,
}

/// The cluster, and the writes that it has confirmed.
struct Model {
    world: World,
    setup: Setup,
    /// By the name of the volume or folder.
    ledgers: BTreeMap<&'static str, Ledger>,
    removed: Option<usize>,
    backups: Backups,
    /// Hosts that keep other apps away from the data of a snapshot.
    frozen_for_snapshot: BTreeSet<usize>,
    n_automatic_restores: usize,
    /// When the last fault ended.
    settled_since: Moment,
    n_ticks: u32,
    n_writes: u32,
    /// The last trace output for each host, or `None` if tracing is off.
    traced: Option<Vec<String>>,
}

/// Returns the steps of a seed. They do not depend on results, so any of them can be left out.
fn sequence(setup: Setup, seed: u64) -> Vec<Step> {
    let mut rng = Rng::new(seed);
    let has_failing_disks = matches!(setup.hosts, Hosts::Auto(_) | Hosts::TwoCopies);
    let step = |_| {
        let mut below = |n: usize| rng.below(n as u64) as usize;
        let (at, host, number) = (below(setup.n_hosts()), below(setup.n_hosts()), below(3) as u32);
        let blog_share = if setup.shared.is_folder() { 2 } else { 4 };
        let app = if below(blog_share) == 0 { App::Blog } else { App::Shop };

        // That covers all writes of a move.
        let (n_writes, mishap) =
            (below(14 * setup.data().len()) as u32, Mishap::ALL[below(Mishap::ALL.len())]);
        let weighted = [
            (5, Action::Up(app, number)),
            (1, Action::Up(app, RENAMED)),
            (2, Action::Down(app)),
            (1, Action::DownWithVolumes(app)),
            (2, Action::Stop(app)),
            (1, Action::Remove(app)),
            (2, Action::Start(app)),
            (3, Action::Restart(app)),
            (1, Action::Scale(app, number)),
            (2, Action::Rollback(app)),
            (5, Action::Update(app, number == 0)),
            (3, Action::RollbackWithData(app)),
            (1, Action::Rehearse(app)),
            (6, Action::Move(host, number == 0)),
            (5, Action::Promote),
            (2, Action::Prune),
            (3, Action::BackUp),
            (3, Action::Restore),
            (2, Action::RunJob),
            (1, Action::Drain(host)),
            (1, Action::RemoveHost(host)),
            (3, Action::PowerOffOwner),
            (1, Action::PowerOff(host)),
            (1, Action::Isolate(host)),
            (1, Action::KillAgent(host)),
            (1, Action::HangAgent(host)),
            (1, Action::FillDisk(host)),
            (3, Action::StallDisk(host)),
            (4, Action::Interrupt(n_writes, mishap)),
            (1, Action::InterruptUpdate(number, Mishap::PowerCut)),
            (1, Action::InterruptUpdate(number, Mishap::Crash)),
            (6, Action::Heal),
        ];
        let of_witness = [
            (5, Action::Unplug(host)),
            (2, Action::CutWitness(host)),
            (3, Action::PowerOn(host)),
            (4, Action::Heal),
        ];
        let of_witness = of_witness.into_iter().filter(|_| setup.has_witness());
        let of_auto = [
            (4, Action::LoseDisk),
            (2, Action::LoseDiskOf(host)),
            (2, Action::Isolate(host)),
            (3, Action::Heal),
        ];
        let of_auto = of_auto.into_iter().filter(|_| has_failing_disks);
        let all: Vec<Action> = weighted
            .into_iter()
            .chain(of_witness)
            .chain(of_auto)
            .flat_map(|(n, action)| vec![action; n])
            .collect();
        (at, all[below(all.len())], [0, 200, 1_500, 8_000, 20_000][below(5)])
    };
    let mut steps: Vec<Step> = (0..N_STEPS).map(step).collect();
    // Most mishaps would otherwise find no step to interrupt, and most promotions no dead host.
    for index in (0..N_STEPS).rev().step_by(2) {
        let (at, action, millis) = steps[index];
        let next = match action {
            Action::Interrupt(..) => Action::Move(at, false),
            Action::PowerOffOwner if millis >= 8_000 => Action::Promote,
            // With failing disks, few snapshots last until a random rollback.
            Action::Update(app, false) if millis >= 8_000 && has_failing_disks => {
                Action::RollbackWithData(app)
            }
            _ => continue,
        };
        steps.insert(index + 1, (at, next, millis));
    }
    steps
}

impl Model {
    fn ledger(&mut self, name: &str) -> &mut Ledger {
        self.ledgers.get_mut(name).expect("it is part of the setup")
    }

    /// Returns the name of the shared data, as passed to moves and promotions.
    fn shared(&self) -> &'static str {
        self.setup.data()[0]
    }

    fn members(&self) -> impl Iterator<Item = usize> + use<> {
        let removed = self.removed;
        (0..self.world.hosts.len()).filter(move |host| Some(*host) != removed)
    }

    /// Returns the host with the newest write to the shared data.
    fn owner(&self) -> Option<usize> {
        self.members()
            .max_by_key(|host| self.world.contents.of(*host, self.shared()).last().copied())
    }

    /// Returns true if no host has a fault.
    fn is_healthy(&self) -> bool {
        let works = |host| self.world.can_reach(host, host) && !self.world.hosts[host].is_disk_full;
        self.world.network.cut.is_empty()
            && self.world.contents.unplugged.is_empty()
            && self.world.contents.bad_disks.is_empty()
            && self.world.contents.mishaps.is_empty()
            && self.world.hosts.iter().all(|host| host.writes.stall.is_none())
            && self.members().all(works)
    }

    /// Returns the time until no agent hangs.
    fn hang_remaining(&self) -> Duration {
        let pause_ends = self.world.hosts.iter().map(|host| host.paused_until);
        pause_ends.fold(self.world.now, Moment::max).since(self.world.now)
    }

    /// Advances time while containers write and agents reconcile volumes.
    fn advance(&mut self, time: Duration) {
        let until = self.world.now + time;
        while self.world.now < until {
            self.world.run_for(TICK_INTERVAL.min(until.since(self.world.now)));
            self.n_ticks += 1;
            self.follow_takeovers();
            self.trace();
            for host in self.members() {
                self.setup.data().iter().for_each(|name| self.write(host, name));
                self.world.reconcile_folders(host);
                self.world.reconcile_volumes(host, self.n_ticks.is_multiple_of(TICKS_PER_COPY));
                self.apply_protection(host);
                self.continue_snapshots(host);
            }
            self.continue_restore();
            if !self.is_healthy() {
                self.settled_since = self.world.now;
            }
        }
        for (name, ledger) in self.ledgers.iter().filter(|(_, ledger)| !ledger.is_deleting) {
            for write in ledger.confirmed.last().into_iter().chain(&ledger.rescued) {
                let mut all = self.world.contents.all();
                let is_kept =
                    all.any(|(host, writes)| Some(host) != self.removed && writes.contains(write));
                assert!(is_kept, "no disk has write {write} to `{name}`");
            }
        }
    }

    /// Gives up the writes that the copy of a new automatic takeover lacks.
    fn follow_takeovers(&mut self) {
        let World { contents, index, .. } = &self.world;
        for (name, ledger) in self.ledgers.iter_mut().filter(|_| self.setup.is_auto()) {
            // When a partition ends, a plan from the other side can win until a coordinator has merged both.
            let facts = self.world.cores().flat_map(|core| core.state().facts());
            let plans = facts.filter_map(|(.., fact)| fact.as_plan());
            // The owner must not resume between the vote and the plan either.
            let reports = self.world.cores().flat_map(|core| core.state().standbys());
            let ballots = reports.flat_map(|(_, report)| &report.votes.ballots);
            let won = ballots.filter(|it| it.set.volumes.contains(*name)).flat_map(|it| &it.won);
            let mut takeovers = plans
                .filter_map(|plan| plan.takeovers.get(*name))
                .chain(won.map(|(_, takeover)| takeover));
            let Some(new) = takeovers.find(|takeover| takeover.number > ledger.n_takeovers) else {
                continue;
            };
            let host = index[&new.host];
            // Until the copy has been installed, other files may be under its name, such as those of a failed move.
            let copy = Some(self.world.successor_files(host, name)).filter(|it| !it.is_empty());
            let copy = copy.unwrap_or_else(|| contents.of(host, name));
            ledger.confirmed.retain(|write| copy.contains(write));
            ledger.n_takeovers = new.number;
        }
    }

    /// Prints what has changed on the hosts, if this is the replay of a failure.
    fn trace(&mut self) {
        let Some(before) = &mut self.traced else { return };
        for (host, before) in self.world.hosts.iter().zip(before) {
            let volumes = host.engine.volumes().unwrap_or_default().into_iter().map(|one| one.name);
            let containers = host.engine.truth(self.world.now).into_iter();
            let containers =
                containers.map(|container| format!("{} {:?}", container.name, container.state));
            let known = host.core.iter().flat_map(|core| {
                let plans = core.state().plans().map(|plan| {
                    let hosts: Vec<_> =
                        plan.assignments.iter().map(|assignment| &assignment.host).collect();
                    let Plan { app, pins, waiting, takeovers, .. } = plan;
                    let takeovers =
                        takeovers.iter().map(|(name, one)| (name, one.number, one.moved));
                    format!(
                        "{app} {pins:?} on {hosts:?} {waiting:?} {:?}",
                        Vec::from_iter(takeovers)
                    )
                });
                let own = core.state().standbys_of(&host.id).map(|own| {
                    let moves = own.moves.sets.iter().map(|set| {
                        let stage = own.moves.operation(set).map(|operation| operation.stage);
                        (&set.from, &set.to, stage, own.moves.role(set), &set.failure)
                    });
                    let moves = Vec::from_iter(moves);
                    let votes =
                        own.votes.ballots.iter().map(|it| (it.claim(), it.vote.claim.is_none()));
                    let votes = Vec::from_iter(votes);
                    format!(
                        "handed over {:?}, took over {:?}, moves {moves:?}, votes {votes:?}",
                        own.handed_over, own.done
                    )
                });
                let view = core.view();
                let reasons = view.statuses_of(&host.id).filter_map(|status| status.reason.clone());
                plans.chain(own).chain(reasons).collect::<Vec<_>>()
            });
            let now = volumes.chain(containers).chain(known).collect::<Vec<_>>().join(", ");
            if now != *before {
                println!("{:>7} {}: {now}", self.world.now.0, host.id);
                *before = now;
            }
        }
    }

    fn write(&mut self, host: usize, name: &str) {
        let writers = self.world.users(host, name);
        if !self.world.hosts[host].powered
            || writers.is_empty()
            || self.world.contents.lacks_disk(host, name)
        {
            return;
        }
        // Nobody relies on a write unless a client can reach a healthy container. Runs need no client.
        let state = self.world.hosts[host].core.as_ref().map(Core::state);
        let is_confirmed = writers.iter().any(|writer| {
            assert!(
                !writer.replica.app.as_str().ends_with(REHEARSAL_SUFFIX),
                "a rehearsal mounts `{name}`"
            );
            let plan = state.and_then(|state| state.plan(&writer.replica.app));
            let is_blocked = plan.map_or_else(
                || {
                    self.world.cores().any(|core| {
                        core.state().plan(&writer.replica.app).is_some_and(Plan::blocks_traffic)
                    })
                },
                Plan::blocks_traffic,
            );
            !["db", "uploads"].contains(&writer.replica.service.as_str())
                || writer.spec.image != BROKEN_IMAGE && !is_blocked
        });
        let winner = state.and_then(|state| state.winner(&writers[0].replica.app));
        let winner = winner.map(|winner| winner.id().clone());
        let writes = self.world.contents.volumes.entry((host, name.to_owned())).or_default();
        let Ledger { confirmed, rescued, is_deleting, discarded, .. } =
            self.ledgers.get_mut(name).expect("it is part of the setup");
        let is_discarded =
            discarded.get(&host).is_some_and(|known| winner.is_none_or(|id| known.contains(&id)));
        if !is_discarded {
            discarded.remove(&host);
        }
        // A copy with the last write has all earlier ones, since this check precedes each write.
        let lost = confirmed.last().filter(|last| !*is_deleting && !writes.contains(last));
        assert_eq!(lost, None, "a container on host {host} lacks a confirmed write to `{name}`");
        self.n_writes += 1;
        writes.insert(self.n_writes);
        match is_discarded {
            true => *rescued = Some(self.n_writes),
            false => confirmed.extend(is_confirmed.then_some(self.n_writes)),
        }
    }

    fn set_disk_full(&mut self, host: usize, is_full: bool) {
        self.world.hosts[host].is_disk_full = is_full;
        self.world.hosts[host].disk.files.set_room(is_full.then_some(0));
    }

    /// Ends partitions, frees disks and restarts agents, and restores the power if asked to.
    fn clear_faults(&mut self, with_power: bool) {
        self.world.network.cut.clear();
        self.world.witness.cut.clear();
        self.world.contents.unplugged.clear();
        self.world.contents.bad_disks.clear();
        self.world.contents.mishaps.clear();
        for host in self.members() {
            self.set_disk_full(host, false);
            self.world.end_stall(host);
            if with_power || self.world.hosts[host].powered {
                self.revive(host);
            }
        }
    }

    /// Starts a host or its agent, unless they are running.
    fn revive(&mut self, host: usize) {
        if self.world.hosts[host].core.is_none() {
            self.set_disk_full(host, false);
            self.world.power_on(host);
        }
    }

    /// Returns `None` if a command was refused, or a fault was impossible.
    fn act(&mut self, at: usize, action: Action) -> Option<()> {
        let is_on = |host: usize| self.world.hosts[host].powered.then_some(host);
        // Documented limit: nothing stops the containers of a host that is cut off while its agent is down.
        let is_auto = self.setup.is_auto();
        let is_cut = !self.world.network.cut.is_empty();
        let lacks_agent =
            self.members().filter_map(is_on).any(|host| !self.world.can_reach(host, host));
        match action {
            Action::KillAgent(_) | Action::HangAgent(_) if is_auto && is_cut => return None,
            Action::Isolate(_) | Action::Unplug(_) if is_auto && lacks_agent => return None,
            Action::Unplug(host) => self.world.unplug(host),
            Action::CutWitness(host) => self.world.witness.cut = [host].into(),
            Action::PowerOn(host) => self.revive(host),
            Action::PowerOffOwner => self.world.power_off(is_on(self.owner()?)?),
            Action::LoseDisk => return self.act(at, Action::LoseDiskOf(self.owner()?)),
            Action::LoseDiskOf(host) => _ = self.world.contents.unplugged.insert(host),
            Action::PowerOff(host) => self.world.power_off(is_on(host)?),
            Action::Isolate(host) => self.world.isolate(host),
            Action::KillAgent(host) => self.world.kill_agent(host),
            Action::HangAgent(host) => self.world.pause(host, HANG_DURATION),
            Action::StallDisk(host) => self.world.stall_disk(host),
            Action::FillDisk(host) => self.set_disk_full(host, true),
            Action::Interrupt(n_writes, mishap) => {
                self.world.contents.mishaps.insert(Activity::Other, (n_writes, mishap));
            }
            Action::InterruptUpdate(n_writes, mishap) => {
                self.world.contents.mishaps.insert(Activity::Update, (n_writes, mishap));
            }
            Action::Heal => self.clear_faults(true),
            _ => {
                // The command would wait for these disks.
                self.members().for_each(|host| self.world.end_stall(host));
                let n_hosts = self.world.hosts.len();
                let mut hosts = (at..at + n_hosts).map(|host| host % n_hosts);
                let at = hosts.find(|host| self.world.can_reach(*host, *host))?;
                // Like other faults, a mishap comes between commands.
                let mishaps = std::mem::take(&mut self.world.contents.mishaps);
                let accepted = self.command(at, action);
                self.world.contents.mishaps = mishaps;
                return accepted;
            }
        }
        Some(())
    }

    fn command(&mut self, at: usize, action: Action) -> Option<()> {
        match action {
            Action::Up(app, version) => self.up(at, app, version),
            Action::Down(app) => self.down(at, app, Intent::Remove),
            Action::DownWithVolumes(app) => {
                // A partitioned container would keep writing data that the user has discarded.
                self.clear_faults(false);
                self.advance(self.hang_remaining() + Duration::from_secs(15));
                self.down(at, app, Intent::RemoveWithVolumes)
            }
            Action::Stop(app) => self.hold(at, app, Held::Stopped),
            Action::Remove(app) => self.hold(at, app, Held::Removed),
            Action::Start(app) => self.start(at, app),
            Action::Restart(app) => self.restart(at, app),
            Action::Scale(app, count) => self.scale(at, app, count),
            Action::Rollback(app) => self.rollback(at, app),
            Action::Update(app, is_broken) => self.update(at, app, is_broken),
            Action::RollbackWithData(app) => self.roll_back_with_data(at, app),
            Action::Rehearse(app) => self.rehearse(at, app),
            Action::Move(to, waits) => self.move_volume(at, to, waits),
            Action::Promote => self.promote(at),
            Action::Prune => self.prune(at),
            Action::BackUp => self.back_up(at),
            Action::Restore => self.restore(at),
            Action::RunJob => self.run_job(at),
            Action::Drain(host) => self.set_availability(at, host, Availability::Drain),
            Action::RemoveHost(host) => self.remove_host(at, host),
            Action::PowerOffOwner
            | Action::PowerOff(_)
            | Action::Isolate(_)
            | Action::Unplug(_)
            | Action::CutWitness(_)
            | Action::PowerOn(_)
            | Action::KillAgent(_)
            | Action::HangAgent(_)
            | Action::FillDisk(_)
            | Action::StallDisk(_)
            | Action::LoseDisk
            | Action::LoseDiskOf(_)
            | Action::Interrupt(..)
            | Action::InterruptUpdate(..)
            | Action::Heal => unreachable!("it is no command"),
        }
    }
}

impl Model {
    /// Starts the apps of a setup, and waits for their standby copies.
    fn launch(setup: Setup, seed: u64, is_traced: bool) -> Self {
        let mut world = World::new(seed, setup.n_hosts());
        if setup.has_witness() {
            world.set_witness(0, Some("first"));
        }
        // Commands on both sides of a partition may give a generation to two hosts.
        world.diverged = true;
        let mut model = Model {
            world,
            setup,
            ledgers: setup.data().iter().map(|name| (*name, Ledger::default())).collect(),
            removed: None,
            backups: Backups::default(),
            frozen_for_snapshot: BTreeSet::new(),
            n_automatic_restores: 0,

            settled_since: Moment(0),
            n_ticks: 0,
            n_writes: 0,
            traced: is_traced.then(|| vec![String::new(); setup.n_hosts()]),
        };
        if setup.shared.is_folder() {
            model.protect();
        }
        model.advance(Duration::from_secs(5));
        model.up(0, App::Shop, 0).expect("nothing is in the way");
        if setup.shared.is_folder() {
            model.advance(Duration::from_secs(5));
            model.up(1, App::Blog, 0).expect("it joins the folder");
        }
        model.advance(Duration::from_secs(15));
        model
    }

    /// Takes a step. Returns its kind if it was accepted.
    fn take(&mut self, (at, action, millis): Step) -> Option<String> {
        if self.traced.is_some() {
            println!("{:>7} step {action:?}", self.world.now.0);
        }
        let kind = format!("{action:?}").split('(').next().unwrap_or_default().to_owned();
        let accepted = self.act(at, action).map(|()| kind);
        self.advance(Duration::from_millis(millis));
        accepted
    }

    /// Ends all faults, after which the app has to run.
    fn recover(&mut self) {
        self.clear_faults(true);
        self.advance(self.hang_remaining() + Duration::from_secs(20));
        let at = self.members().next().expect("two are left");
        for host in self.members() {
            self.set_availability(at, host, Availability::Active);
        }
        self.act(0, Action::Down(App::Blog));
        let runs_again = (0..6).any(|attempt| {
            if attempt == 4 && self.ledger(VOLUME).confirmed.is_empty() {
                // Hosts that missed a `down -v` may have different copies, of which `up` chooses none.
                self.act(0, Action::DownWithVolumes(App::Shop));
                // Repeating that command does not delete what it has spared for a concurrent one.
                self.act(0, Action::Prune);
            }
            self.undo_interrupted_update(at, App::Shop);

            let (is_up, before) = (self.act(0, Action::Up(App::Shop, 0)).is_some(), self.n_writes);
            self.advance(Duration::from_secs(15));
            is_up && self.n_writes > before
        });
        assert!(runs_again, "the app does not run although all faults are over");
    }
}

/// Runs steps, and returns the kinds of those that were accepted, and of the automatic takeovers and
/// restores that they caused. Panics if an invariant does not hold.
fn run(setup: Setup, seed: u64, steps: &[Step], is_traced: bool) -> Vec<String> {
    let mut model = Model::launch(setup, seed, is_traced);
    let mut accepted: Vec<String> = steps.iter().filter_map(|step| model.take(*step)).collect();
    model.recover();
    let n_takeovers = model.ledgers[model.shared()].n_takeovers as usize;
    accepted.extend(vec!["Takeover".to_owned(); n_takeovers]);
    accepted.extend(vec!["Mishap".to_owned(); model.world.contents.n_mishaps]);
    accepted.extend(vec!["AutomaticRestore".to_owned(); model.n_automatic_restores]);
    accepted
}

/// Returns the failure message if the steps fail.
fn failure(setup: Setup, seed: u64, steps: &[Step]) -> Option<String> {
    let panic = catch_unwind(|| run(setup, seed, steps, false)).err()?;
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    Some(text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default())
}

/// Removes steps as long as the sequence still fails.
fn shrink(setup: Setup, seed: u64, mut steps: Vec<Step>) -> Vec<Step> {
    for size in [8, 4, 2, 1, 1] {
        let mut end = steps.len();
        while end > 0 {
            let start = end.saturating_sub(size);
            let rest = [&steps[..start], &steps[end..]].concat();
            if failure(setup, seed, &rest).is_some() {
                steps = rest;
            }
            end = start;
        }
    }
    steps
}

/// Runs the sequences of some seeds, and prints how often each kind of step took effect.
pub(crate) fn explore(setup: Setup, seeds: Range<u64>) {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let mut failed = Vec::new();
    for seed in seeds.clone() {
        match catch_unwind(|| run(setup, seed, &sequence(setup, seed), false)) {
            Ok(accepted) => {
                accepted.into_iter().for_each(|kind| *counts.entry(kind).or_default() += 1)
            }
            Err(_) => failed.push(seed),
        }
    }
    if let Some(seed) = failed.first().copied() {
        println!("data: seeds {failed:?} fail");
        let steps = shrink(setup, seed, sequence(setup, seed));
        let _ = catch_unwind(|| run(setup, seed, &steps, true));
        panic!(
            "{}\nshrunk: ({seed}, &{steps:?})",
            failure(setup, seed, &steps).unwrap_or_default()
        );
    }
    println!("data: seeds {seeds:?}, accepted {counts:?}");
    if seeds.end - seeds.start >= SEEDS {
        assert!(
            !setup.is_auto() || counts["Takeover"] > counts["Promote"],
            "no takeover was automatic"
        );
        let kinds = "Move Promote Prune Rollback DownWithVolumes Restore RunJob Update RollbackWithData Rehearse Mishap";
        for kind in
            kinds.split(' ').chain((setup.shared == Shared::Volume).then_some("AutomaticRestore"))
        {
            assert!(counts.contains_key(kind), "no `{kind}` took effect");
        }
    }
}

/// Runs the sequences that once failed.
pub(crate) fn replay_regressions() {
    for (name, seed, steps) in regressions::ALL {
        println!("{name}");
        run(Setup { hosts: Hosts::Three, shared: Shared::Volume }, *seed, steps, true);
    }
    for (name, (hosts, shared), seed, steps) in regressions::WITH_WITNESS_OR_FOLDER {
        println!("{name}");
        run(Setup { hosts: *hosts, shared: *shared }, *seed, steps, true);
    }
}

/// Takes the leader app down, then immediately powers off the host with the shared data.
pub(crate) fn fail_over_without_the_leader() {
    let steps = [(0, Action::Down(App::Shop), 0), (0, Action::PowerOffOwner, 40_000)];
    let accepted = run(Setup { hosts: Hosts::Witness, shared: Shared::Folder }, 1, &steps, true);
    assert_eq!(accepted, ["Down", "PowerOffOwner", "Takeover"]);
}

/// Unplugs the disk of a folder that the database does not mount. Its writes would not survive the failover.
pub(crate) fn stop_the_set_of_a_missing_folder() {
    let setup = Setup { hosts: Hosts::Auto(3), shared: Shared::FolderOfOtherService };
    let mut model = Model::launch(setup, 1, true);
    let owner = model.owner().expect("the app runs");
    model.take((0, Action::LoseDisk, 5_000)).expect("the disk has no standby copy");
    assert!(!model.world.is_mounted(owner, VOLUME), "the database keeps writing");
    model.take((0, Action::Heal, 10_000));
    assert!(model.world.is_mounted(owner, VOLUME), "the database has not resumed");
}

/// Rolls an update back on an owner that is cut off. The standby copy has taken over, so its files must stay as they are.
pub(crate) fn roll_back_without_a_lease() {
    let mut model = Model::launch(Setup { hosts: Hosts::Auto(3), shared: Shared::Volume }, 1, true);
    let owner = model.owner().expect("the app runs");
    model.take((owner, Action::Update(App::Shop, false), 60_000)).expect("nothing is in the way");
    model.take((owner, Action::Isolate(owner), 40_000)).expect("its agent runs");
    let before = model.world.contents.of(owner, VOLUME);
    model.take((owner, Action::RollbackWithData(App::Shop), 20_000)).expect("it has a snapshot");
    assert_eq!(model.world.contents.of(owner, VOLUME), before);
    model.recover();
}
