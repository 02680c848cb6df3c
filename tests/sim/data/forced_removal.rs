//! `host forget --force` fails over and removes the host at once, so other hosts may hear of either first.

use std::time::Duration;

use muster_data_steps::{Host, request};
use muster_logic::core::Event;
use muster_model::VolumeSpec;

use super::{Action, App, BLOG_VOLUME, Hosts, Model, Setup, Shared, VOLUME};

/// Both apps continue on the standby copy, although earlier moves have left old files on the other hosts. `route` lists
/// the target of each move as an offset from the first owner.
pub(crate) fn passes_over_old_files(n_hosts: usize, route: &[usize], seed: u64) {
    let setup = Setup { hosts: Hosts::Auto(n_hosts), shared: Shared::FolderOfOtherService };
    let mut model = Model::launch(setup, seed, true);
    let first = model.owner().expect("the app runs");
    for to in route.iter().map(|offset| (first + offset) % n_hosts) {
        model.take((to, Action::Move(to, true), 10_000)).expect("nothing is in the way");
    }
    create_old_volumes(&mut model);
    // Long enough for the host to count as dead, but not for an automatic failover.
    model.take((0, Action::PowerOffOwner, 8_000)).expect("the app runs");
    let others = model.world.others(model.owner().expect("its disk has the data"));
    let at = others[seed as usize % others.len()];

    let old = model.request_promotion(at).expect("it has a standby copy");
    assert!(model.world.change(at, Event::Removed(model.world.hosts[old].id.clone())));
    model.removed = Some(old);
    model.advance(Duration::from_secs(30));
    let owner = model.owner().expect("a host is left");
    for volume in [VOLUME, BLOG_VOLUME] {
        assert!(model.world.is_mounted(owner, volume), "`{volume}` is not in use on the new host");
    }
}

/// The apps in `down` go down in that order. After the removal, they start on the standby copy in the same order.
pub(crate) fn fails_over_apps_that_are_down(shared: Shared, down: &[App], seed: u64) {
    let mut model = Model::launch(Setup { hosts: Hosts::Three, shared }, seed, true);
    for app in down {
        model.take((0, Action::Down(*app), 10_000)).expect("the app runs");
    }
    model.take((0, Action::PowerOffOwner, 8_000)).expect("the host is on");
    let others = model.world.others(model.owner().expect("its disk has the data"));
    let at = others[seed as usize % others.len()];

    let old = model.request_promotion(at).expect("it has a standby copy");
    assert!(model.world.change(at, Event::Removed(model.world.hosts[old].id.clone())));
    model.removed = Some(old);
    model.advance(Duration::from_secs(10));
    let n_before = model.n_writes;
    for app in down {
        model.take((at, Action::Up(*app, 0), 10_000)).expect("its data is on one host");
    }
    let owner = model.owner().expect("a host is left");
    for name in model.setup.data() {
        assert!(model.world.is_mounted(owner, name), "`{name}` is not in use on the new host");
        assert!(model.world.contents.of(owner, name).iter().any(|write| *write < n_before));
    }
}

/// One app starts during the other app's takeover, while a third host has stale files.
pub(crate) fn up_waits_for_the_takeover_of_another_app() {
    let mut model = Model::launch(Setup { hosts: Hosts::Three, shared: Shared::Folder }, 1, true);
    for app in [App::Shop, App::Blog] {
        model.take((0, Action::Down(app), 10_000)).expect("the app runs");
    }
    let others = model.world.others(model.owner().expect("its disk has the data"));
    let has_copy = |host: &usize| !model.world.contents.copied(*host, VOLUME).is_empty();
    let (keepers, stale): (Vec<_>, Vec<_>) = others.into_iter().partition(has_copy);
    create_old_volumes(&mut model);
    for name in model.setup.data() {
        model.world.contents.volumes.insert((stale[0], (*name).to_owned()), [1].into());
    }
    model.take((0, Action::PowerOffOwner, 8_000)).expect("the host is on");
    model.world.contents.bad_disks.insert(keepers[0]);
    let old = model.request_promotion(stale[0]).expect("it has a standby copy");
    assert!(model.world.change(stale[0], Event::Removed(model.world.hosts[old].id.clone())));
    model.removed = Some(old);
    model.advance(Duration::from_secs(1));
    model.take((stale[0], Action::Up(App::Shop, 0), 5_000)).expect("its data has one owner");
    model.take((0, Action::Heal, 30_000));
    assert!(model.world.is_mounted(keepers[0], VOLUME), "the app stays down");
}

/// A host that has joined again has old volumes, but no record of where their data went.
fn create_old_volumes(model: &mut Model) {
    for host in model.members() {
        for (app, name) in [("shop", VOLUME), ("blog", BLOG_VOLUME)] {
            let volume =
                request(app, "data", VolumeSpec { name: name.to_owned(), ..VolumeSpec::default() });
            model.world.run_step(host, async |agent| agent.create(&volume).await).unwrap();
        }
        model.world.observe(host);
    }
}
