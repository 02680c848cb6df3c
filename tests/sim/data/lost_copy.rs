//! A standby host loses its copy after a plan has chosen it, and before it has taken over.

use std::time::Duration;

use muster_data_steps::damage::{self, Blocked};
use muster_logic::volumes::standby::damage::Damage;

use super::contents::standby;
use super::{Action, Hosts, Model, Setup, Shared, VOLUME};

/// Long enough for a failover.
const RECOVERY_TIME: Duration = Duration::from_secs(45);

/// The app neither starts empty by itself, nor stays down once a user has given the copy up.
pub(crate) fn waits_until_it_is_given_up() {
    let mut model = Model::launch(Setup { hosts: Hosts::Auto(3), shared: Shared::Volume }, 1, true);
    let source = model.owner().expect("the app runs");
    let has_copy = |host: &usize| !model.world.contents.copied(*host, VOLUME).is_empty();
    let keeper = model.members().find(has_copy).expect("it has a standby copy");
    let blocked = |model: &mut Model| {
        model.world.run_step(keeper, async |agent| damage::blocked(&agent).await).unwrap()
    };
    model.world.contents.bad_disks.insert(keeper);
    model.world.power_off(source);
    model.advance(RECOVERY_TIME);
    assert_eq!(model.ledger(VOLUME).n_takeovers, 1);
    assert!(blocked(&mut model).is_empty(), "a copy that is still there can be given up");

    // The empty volume is from the failed attempts.
    for name in [standby(VOLUME), VOLUME.to_owned()] {
        model.world.delete_volume(keeper, &name).expect("nothing uses it");
    }
    model.world.contents.bad_disks.clear();
    model.advance(RECOVERY_TIME);
    assert!(!model.world.is_mounted(keeper, VOLUME), "the app has started empty");
    let found = Blocked { number: 1, damage: Damage::Missing };
    assert_eq!(blocked(&mut model), [(VOLUME.to_owned(), found.clone())].into());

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
