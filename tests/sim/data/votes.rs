//! Injects faults during a takeover vote, then brings the old owner back.

use std::time::Duration;

use muster_logic::Rng;
use muster_logic::core::{Core, Event};
use muster_model::{Moment, WallSeconds};

use super::{Action, FOLDER, Hosts, Model, Setup, Shared};
use crate::simulator::apps::shop_name;
use crate::simulator::world::World;

/// Long enough for a failover, or for the old owner to resume.
const RECOVERY_MILLIS: u64 = 45_000;

/// The stages of an automatic takeover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Claimed,
    Won,
    Planned,
}

/// Returns the first host that has reached a stage.
fn first_to_reach(world: &World, stage: Stage) -> Option<usize> {
    world.hosts.iter().position(|host| {
        let Some(state) = host.core.as_ref().map(Core::state) else { return false };
        let mut ballots = state.standbys_of(&host.id).into_iter().flat_map(|it| &it.votes.ballots);
        match stage {
            Stage::Claimed => ballots.any(|it| it.claim().claimant == host.id),
            Stage::Won => ballots.any(|it| it.won.is_some()),
            Stage::Planned => state.plans().any(|plan| !plan.takeovers.is_empty()),
        }
    })
}

/// Applies a fault to the owner, and runs until just before the takeover is due. Returns the owner and the standby host.
fn fail_owner(n_hosts: usize, fault: Action) -> (Model, usize, usize) {
    let mut model =
        Model::launch(Setup { hosts: Hosts::Auto(n_hosts), shared: Shared::Folder }, 1, true);
    let owner = model.owner().expect("the apps run");
    let standby =
        model.members().find(|host| !model.world.contents.copied(*host, FOLDER).is_empty());
    model.take((0, fault, 17_000)).expect("the apps run");
    (model, owner, standby.expect("a host has a copy"))
}

fn run_until(model: &mut Model, stage: Stage) -> usize {
    let until = model.world.now + Duration::from_millis(RECOVERY_MILLIS);
    model.world.run_until(until, |world| first_to_reach(world, stage).is_some());
    first_to_reach(&model.world, stage).unwrap_or_else(|| panic!("no takeover was {stage:?}"))
}

/// Brings the owner back with its disk, and returns true if it resumes.
fn resumes(model: &mut Model, owner: usize) -> bool {
    model.world.contents.unplugged.clear();
    model.take((0, Action::PowerOn(owner), RECOVERY_MILLIS));
    model.world.is_mounted(owner, FOLDER)
}

/// Cuts off the first host that reaches a stage, before it can tell anybody. The owner only resumes if no majority has
/// voted, and its later writes survive when the partition heals.
pub(crate) fn cut_off_at(stage: Stage, n_hosts: usize) {
    for fault in [Action::PowerOffOwner, Action::LoseDisk] {
        let (mut model, owner, standby) = fail_owner(n_hosts, fault);
        let hidden = run_until(&mut model, stage);
        model.world.isolate(hidden);
        model.world.drop_messages_from(hidden);
        let has_won = stage != Stage::Claimed;
        assert_eq!(resumes(&mut model, owner), !has_won, "{fault:?} on {n_hosts} hosts");
        model.take((0, Action::Heal, RECOVERY_MILLIS));
        let writer = if has_won { standby } else { owner };
        assert!(model.world.is_mounted(writer, FOLDER), "{fault:?} on {n_hosts} hosts");
        model.recover();
    }
}

/// Fills or stalls the disk of the standby host, which only notices when it tries to store its claim. That claim must
/// not take effect once the disk works again.
pub(crate) fn claim_on_a_failing_disk(n_hosts: usize) {
    let (mut rehearsal, ..) = fail_owner(n_hosts, Action::PowerOffOwner);
    run_until(&mut rehearsal, Stage::Claimed);
    for fault in [Action::FillDisk, Action::StallDisk] {
        let (mut model, owner, standby) = fail_owner(n_hosts, Action::PowerOffOwner);
        model.world.run_until(Moment(rehearsal.world.now.0 - 1), |_| false);
        let fault = fault(standby);
        model.take((0, fault, 0));
        assert_eq!(run_until(&mut model, Stage::Claimed), standby);
        model.advance(Duration::from_millis(RECOVERY_MILLIS));
        assert!(resumes(&mut model, owner), "{fault:?} on {n_hosts} hosts");
        model.take((0, Action::Heal, RECOVERY_MILLIS));
        assert!(model.world.is_mounted(owner, FOLDER), "{fault:?} on {n_hosts} hosts");
    }
}

/// Stalls the disks of all voters once a claim has won. They still have to tell the returning owner of their votes.
pub(crate) fn voters_with_stalled_disks(n_hosts: usize) {
    let (mut model, owner, standby) = fail_owner(n_hosts, Action::PowerOffOwner);
    // With two hosts, the winner is the coordinator, and plans the takeover at once.
    run_until(&mut model, if n_hosts == 2 { Stage::Planned } else { Stage::Won });
    model.world.drop_messages_from(standby);
    model.world.others(owner).into_iter().for_each(|host| model.world.stall_disk(host));
    assert!(!resumes(&mut model, owner), "{n_hosts} hosts");
    model.take((0, Action::Heal, RECOVERY_MILLIS));
    assert!(model.world.is_mounted(standby, FOLDER), "{n_hosts} hosts");
    model.recover();
}

/// Cuts off an owner whose disk has stalled. It has to stop its services before they start elsewhere.
pub(crate) fn owner_with_a_stalled_disk(n_hosts: usize) {
    let (mut model, owner, standby) = fail_owner(n_hosts, Action::Heal);
    model.take((0, Action::StallDisk(owner), 10_000));
    model.take((0, Action::Unplug(owner), RECOVERY_MILLIS));
    assert!(!model.world.is_mounted(owner, FOLDER), "{n_hosts} hosts");
    assert!(model.world.is_mounted(standby, FOLDER), "{n_hosts} hosts");
    model.recover();
}

/// Loses the winner of a vote for good. Removing it frees its voters, and the owner with them.
pub(crate) fn removed_winner() {
    let (mut model, owner, _) = fail_owner(3, Action::PowerOffOwner);
    let winner = run_until(&mut model, Stage::Won);
    model.world.drop_messages_from(winner);
    model.take((0, Action::PowerOff(winner), 0));
    assert!(!resumes(&mut model, owner));
    let shop =
        muster_views::app(model.core(owner), &shop_name(), WallSeconds(0)).expect("it exists");
    let remedy = format!("`muster host forget --force {}`", model.world.hosts[winner].name);
    let mut reasons = shop.replicas.iter().filter_map(|replica| replica.reason.as_ref());
    assert!(reasons.any(|reason| reason.contains(&remedy)), "{:?}", shop.replicas);
    let id = model.world.hosts[winner].id.clone();
    model.world.event(owner, Event::Removed(id));
    model.removed = Some(winner);
    assert!(resumes(&mut model, owner));
}

/// Injects up to three faults right after the first claim, then brings the owner back.
pub(crate) fn random_faults(seed: u64) {
    println!("seed {seed}");
    let mut rng = Rng::new(seed);
    let mut below = |n: usize| rng.below(n as u64) as usize;
    let hosts = [Hosts::Auto(2), Hosts::Auto(3), Hosts::Auto(5), Hosts::TwoCopies][below(4)];
    let setup = Setup { hosts, shared: Shared::Folder };
    let mut model = Model::launch(setup, seed, true);
    let owner = model.owner().expect("the apps run");
    let failure = [Action::PowerOffOwner, Action::LoseDisk, Action::Unplug(owner)][below(3)];
    model.take((0, failure, 17_000));
    run_until(&mut model, Stage::Claimed);
    for _ in 0..=below(3) {
        model.advance(Duration::from_millis([0, 1, 2, 4, 8, 250][below(6)]));
        let host = below(setup.n_hosts());
        let faults = [
            Action::Isolate(host),
            Action::PowerOff(host),
            Action::KillAgent(host),
            Action::HangAgent(host),
            Action::FillDisk(host),
            Action::StallDisk(host),
            Action::LoseDiskOf(host),
        ];
        if model.take((0, faults[below(faults.len())], 0)).is_some() {
            model.world.drop_messages_from(host);
        }
    }
    model.world.contents.unplugged.remove(&owner);
    model.take((0, Action::PowerOn(owner), [1_000, 10_000, RECOVERY_MILLIS][below(3)]));
    model.recover();
}
