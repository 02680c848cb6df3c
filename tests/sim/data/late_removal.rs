//! A host misses `down -v`.

use std::time::Duration;

use muster_model::Intent;

use super::{Action, App, Hosts, Model, Setup, Shared, VOLUME};
use crate::simulator::world::World;

/// How far the host's clock is behind, in seconds.
const CLOCK_ERROR: i64 = 1_000_000;

/// After any kind of outage, the host sets the volume aside instead of deleting it, although its clock says that the
/// removal has only just happened.
pub(crate) fn keeps_the_volume_as_a_local_copy() {
    for fault in [World::power_off, World::isolate, World::kill_agent] {
        let setup = Setup { hosts: Hosts::Three, shared: Shared::Volume };
        let mut model = Model::launch(setup, 1, true);
        let owner = model.owner().expect("the app runs");
        model.world.hosts[owner].clock_skew = -CLOCK_ERROR;
        fault(&mut model.world, owner);
        model.advance(Duration::from_secs(30));
        let last = *model.ledger(VOLUME).confirmed.last().expect("the app has written");
        let other = model.world.others(owner)[0];
        model.down(other, App::Shop, Intent::RemoveWithVolumes).expect("nothing is in the way");
        model.ledger(VOLUME).is_deleting = true;
        model.advance(Duration::from_secs(120));
        model.clear_faults(true);
        model.advance(Duration::from_secs(60));
        assert!(!model.world.has_volume(owner, VOLUME), "the host has ignored the removal");
        let mut aside = model.world.contents.aside.iter();
        assert!(aside.any(|(host, writes)| *host == owner && writes.contains(&last)));
    }
}

/// The other side of a partition runs `down`, `up` and `down -v`, so its removal has the higher sequence number. The
/// volume only stays if somebody has also changed the app on this side.
pub(crate) fn leaves_the_volume_of_a_concurrent_command() {
    for is_concurrent in [false, true] {
        let setup = Setup { hosts: Hosts::Three, shared: Shared::Volume };
        let mut model = Model::launch(setup, 1, true);
        let owner = model.owner().expect("the app runs");
        let other = model.world.others(owner)[0];
        model.take((owner, Action::Isolate(owner), 20_000));
        if is_concurrent {
            model.take((owner, Action::Restart(App::Shop), 5_000)).expect("it has the data");
        }
        model.take((other, Action::Down(App::Shop), 1_000)).expect("nothing is in the way");
        model.take((other, Action::Up(App::Shop, 1), 1_000)).expect("it waits for the data");
        model.down(other, App::Shop, Intent::RemoveWithVolumes).expect("nothing is in the way");
        model.ledger(VOLUME).is_deleting = true;
        model.advance(Duration::from_secs(10));
        model.take((owner, Action::Heal, 30_000));
        assert!(!model.world.is_mounted(owner, VOLUME), "the removal has lost");
        assert_eq!(model.world.has_volume(owner, VOLUME), is_concurrent);
        let mut all = model.world.contents.all();
        assert!(all.any(|(host, writes)| host == owner && writes.contains(&model.n_writes)));
    }
}
