//! A standby host loses its copy before it has taken over.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_data_steps::damage::{self, Blocked};
use muster_data_steps::{Host, recovery, request};
use muster_logic::core::Event;
use muster_logic::volumes::aside::{APP, Reason, SetAsideVolume};
use muster_logic::volumes::standby::damage::Damage;
use muster_model::{VolumeSpec, WallSeconds};

use super::agent::Mishap;
use super::contents::{Writes, standby};
use super::{Action, App, FOLDER, Hosts, Model, Setup, Shared, VOLUME};

/// Long enough for a failover.
const RECOVERY_TIME: Duration = Duration::from_secs(45);

/// The app neither starts empty by itself, nor stays down once a user has given the copy up.
pub(crate) fn waits_until_it_is_given_up() {
    let mut model = Model::launch(Setup { hosts: Hosts::Auto(3), shared: Shared::Volume }, 1, true);
    let source = model.owner().expect("the app runs");
    let has_copy = |host: &usize| !model.world.contents.copied(*host, VOLUME).is_empty();
    let keeper = model.members().find(has_copy).expect("it has a standby copy");
    model.world.contents.bad_disks.insert(keeper);
    model.world.power_off(source);
    model.advance(RECOVERY_TIME);
    assert_eq!(model.ledger(VOLUME).n_takeovers, 1);
    assert!(blocked(&mut model, keeper).is_empty(), "a copy that is still there can be given up");

    model.world.delete_volume(keeper, &standby(VOLUME)).expect("nothing uses it");
    model.world.contents.bad_disks.clear();
    model.advance(RECOVERY_TIME);
    assert!(!model.world.is_mounted(keeper, VOLUME), "the app has started empty");
    let found = Blocked { number: 1, damage: vec![Damage::Missing] };
    assert_eq!(blocked(&mut model, keeper), [(VOLUME.to_owned(), found.clone())].into());

    let last = model.ledger(VOLUME).confirmed.pop_last().expect("the app has written");
    model.ledger(VOLUME).confirmed.clear();
    let give_up = async move |agent| damage::give_up(&agent, VOLUME, &found).await;
    model.world.run_step(keeper, give_up).unwrap();
    model.advance(2 * RECOVERY_TIME);
    assert!(model.world.is_mounted(keeper, VOLUME), "the app stays down");
    model.recover();
    let mut aside = model.world.contents.aside.iter();
    assert!(aside.any(|(host, writes)| *host == source && writes.contains(&last)));
}

/// Either of two copies loses its files after the host or the disk with the original has failed.
pub(crate) fn intact_copy_takes_over() {
    let faults = [Action::PowerOffOwner, Action::LoseDisk];
    for (fault, index) in faults.into_iter().flat_map(|fault| [(fault, 0), (fault, 1)]) {
        let mut model =
            Model::launch(Setup { hosts: Hosts::TwoCopies, shared: Shared::Folder }, 1, true);
        let has_copy = |host: &usize| !model.world.contents.copied(*host, FOLDER).is_empty();
        let keepers = Vec::from_iter(model.members().filter(has_copy));
        let (damaged, intact) = (keepers[index], keepers[1 - index]);
        // The first verification is over by then.
        model.take((0, fault, 10_000)).expect("the app runs");
        let copies = model.world.contents.copies.iter_mut().filter(|((on, _), _)| *on == damaged);
        copies.for_each(|(_, (_, parts))| _ = parts.remove(FOLDER));
        model.advance(RECOVERY_TIME);
        assert!(model.world.is_mounted(intact, FOLDER), "the app stays down after {fault:?}");
    }
}

/// The chosen standby host fails too, before or after it has installed its copy. The other copy needs a user's request.
pub(crate) fn other_copy_takes_over_on_request() {
    for is_installed in [false, true] {
        let (mut model, [source, chosen, other]) = fail_twice(is_installed);
        assert!(!model.world.is_mounted(other, FOLDER), "an earlier copy has taken over by itself");
        model.take((other, Action::Promote, 10_000)).expect("it has a copy");
        model.revive(source);
        model.revive(chosen);
        model.advance(RECOVERY_TIME);
        for name in model.setup.data() {
            assert!(model.world.is_mounted(other, name), "`{name}` is not in use");
        }
    }
}

/// Both failed hosts are removed without a failover, and the apps start over.
pub(crate) fn other_copy_outlives_the_removal_of_both_hosts() {
    let (mut model, [source, chosen, other]) = fail_twice(true);
    let last = model.world.contents.copied(other, VOLUME).pop_last().expect("it has a copy");
    model.ledgers.values_mut().for_each(|ledger| ledger.confirmed.clear());
    for host in [source, chosen] {
        assert!(model.world.change(other, Event::Removed(model.world.hosts[host].id.clone())));
    }
    model.advance(Duration::from_secs(10));
    model.take((other, Action::Up(App::Shop, 0), 45_000)).expect("nothing is in the way");
    assert!(model.world.is_mounted(other, VOLUME), "the app has not started over");
    let mut all = model.world.contents.all();
    assert!(all.any(|(host, writes)| host == other && writes.contains(&last)));
}

/// Cuts the power of the owner, and then of its successor before that has been copied. Returns those two hosts, and the
/// one with the other copy.
fn fail_twice(is_installed: bool) -> (Model, [usize; 3]) {
    let setup = Setup { hosts: Hosts::TwoCopies, shared: Shared::Folder };
    let mut model = Model::launch(setup, 1, true);
    let source = model.owner().expect("the app runs");
    let has_copy = |host: &usize| !model.world.contents.copied(*host, FOLDER).is_empty();
    let keepers = Vec::from_iter(model.members().filter(has_copy));
    model.world.contents.bad_disks.extend(keepers.iter().filter(|_| !is_installed));
    model.world.power_off(source);
    let chosen = |model: &Model| {
        let mut plans = model.core(keepers[0]).state().plans();
        let host = model.world.index[&plans.find_map(|plan| plan.takeovers.get(FOLDER))?.host];
        (!is_installed || model.world.is_mounted(host, FOLDER)).then_some(host)
    };
    let deadline = model.world.now + RECOVERY_TIME;
    while chosen(&model).is_none() {
        assert!(model.world.now < deadline, "nothing has failed over");
        // Postpones the next update of the other copy.
        model.n_ticks = 0;
        model.advance(Duration::from_millis(500));
    }
    let chosen = chosen(&model).expect("it was awaited");
    let other = keepers.into_iter().find(|host| *host != chosen).expect("there are two copies");
    model.world.power_off(chosen);
    model.world.contents.bad_disks.clear();
    model.advance(RECOVERY_TIME);
    (model, [source, chosen, other])
}

/// The files of the copy disappear on a host that still has an old volume of the same name.
pub(crate) fn old_volume_does_not_stand_in() {
    let mut model = Model::launch(Setup { hosts: Hosts::Witness, shared: Shared::Volume }, 1, true);
    let keeper = model.owner().expect("the app runs");
    let source = model.world.others(keeper)[0];
    model.take((keeper, Action::Move(source, true), 20_000)).expect("nothing is in the way");
    assert!(model.world.has_volume(keeper, VOLUME), "the move has left no old volume");
    model.world.contents.bad_disks.insert(keeper);
    model.world.power_off(source);
    model.advance(RECOVERY_TIME);
    assert_eq!(model.ledger(VOLUME).n_takeovers, 1);

    let copy = model.world.contents.copies.get_mut(&(keeper, standby(VOLUME)));
    copy.expect("it has a standby copy").1.clear();
    model.world.contents.bad_disks.clear();
    model.advance(RECOVERY_TIME);
    assert!(!model.world.is_mounted(keeper, VOLUME), "the app has started on old data");
}

/// The failed attempts of a takeover leave an empty volume, which must not pass for the copy once that is gone.
pub(crate) fn empty_volume_does_not_stand_in() {
    let (model, keeper, _) = block_takeover(Shared::Volume);
    assert!(model.world.has_volume(keeper, VOLUME), "the attempts have left no volume");
    assert!(!model.world.is_mounted(keeper, VOLUME), "the app has started empty");
}

/// Interrupts the recovery of a blocked takeover after each of its writes. The app starts on all originals or not at all.
pub(crate) fn recovery_survives_a_crash_after_each_write(shared: Shared) {
    for n_writes in 0.. {
        let (mut model, keeper, originals) = block_takeover(shared);
        let staged = stage(&mut model, keeper, &originals, 1);
        model.act(0, Action::Interrupt(n_writes, Mishap::Crash));
        model.world.spawn(keeper, "recovery".to_owned(), async move |agent| {
            recovery::complete(&agent, &staged).await.expect("only a crash interrupts it");
        });
        let is_running = |model: &mut Model| {
            model.advance(RECOVERY_TIME);
            let mounted = originals.iter().filter(|(name, _)| model.world.is_mounted(keeper, name));
            let check = |(name, writes): &(&String, &Writes)| {
                let found = model.world.contents.of(keeper, name);
                assert!(
                    found.is_superset(writes),
                    "`{name}` is not the original after {n_writes} writes"
                );
            };
            mounted.inspect(check).count() == originals.len()
        };
        let is_complete = is_running(&mut model);
        if model.world.contents.n_mishaps == 0 {
            return assert!(is_complete, "the app stays down");
        }
        if !is_complete {
            let mut left = originals.clone();
            left.retain(|name, _| blocked(&mut model, keeper).contains_key(name));
            let staged = stage(&mut model, keeper, &left, 2);
            let again = async move |agent| recovery::complete(&agent, &staged).await;
            model.world.run_step(keeper, again).unwrap();
            assert!(is_running(&mut model), "the app stays down after {n_writes} writes");
        }
    }
}

fn blocked(model: &mut Model, keeper: usize) -> BTreeMap<String, Blocked> {
    model.world.run_step(keeper, async |agent| damage::blocked(&agent).await).unwrap()
}

/// Cuts the owner's power, and empties the copy after the first attempts of the takeover have failed. Returns the
/// standby host and the originals of the blocked volumes.
fn block_takeover(shared: Shared) -> (Model, usize, BTreeMap<String, Writes>) {
    let mut model = Model::launch(Setup { hosts: Hosts::Auto(3), shared }, 1, true);
    let source = model.owner().expect("the app runs");
    let has_copy = |host: &usize| !model.world.contents.copied(*host, model.shared()).is_empty();
    let keeper = model.members().find(has_copy).expect("it has a standby copy");
    model.world.contents.bad_disks.insert(keeper);
    model.world.power_off(source);
    model.advance(RECOVERY_TIME);
    let copies = model.world.contents.copies.iter_mut().filter(|((host, _), _)| *host == keeper);
    copies.for_each(|(_, (_, parts))| parts.clear());
    model.world.contents.bad_disks.clear();
    model.advance(RECOVERY_TIME);
    let names = blocked(&mut model, keeper).into_keys();
    let originals = BTreeMap::from_iter(
        names.map(|name| (name.clone(), model.world.contents.of(source, &name))),
    );
    assert!(originals.contains_key(model.shared()), "the takeover is not blocked");
    (model, keeper, originals)
}

/// Puts the originals into local copies, as the agent does when it fetches them. Returns their names.
fn stage(
    model: &mut Model,
    keeper: usize,
    originals: &BTreeMap<String, Writes>,
    attempt: u64,
) -> BTreeMap<String, String> {
    let reason = Reason::Incomplete;
    BTreeMap::from_iter(originals.iter().map(|(original, writes)| {
        let name =
            SetAsideVolume { original: original.clone(), reason, at: WallSeconds(attempt) }.name();
        let volume =
            request(APP, reason.key(), VolumeSpec { name: name.clone(), ..VolumeSpec::default() });
        model.world.run_step(keeper, async |agent| agent.create(&volume).await).unwrap();
        model.world.contents.volumes.insert((keeper, name.clone()), writes.clone());
        (original.clone(), name)
    }))
}
