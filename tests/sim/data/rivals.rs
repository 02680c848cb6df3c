//! Takeovers of the same data on the two sides of a partition.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Action, App, FOLDER, Hosts, Model, Setup, Shared};

/// Long enough for a failover.
const RECOVERY_TIME: Duration = Duration::from_secs(45);

/// Cuts off the standby host with this index, where the leader app goes down, so that the other app plans the takeover.
/// Once the partition is over, both apps run on one host, and the other side's files have been set aside.
pub(crate) fn one_takeover_wins(index: usize) {
    let mut model =
        Model::launch(Setup { hosts: Hosts::TwoCopies, shared: Shared::Folder }, 1, true);
    let has_copy = |host: &usize| !model.world.contents.copied(*host, FOLDER).is_empty();
    let keepers = Vec::from_iter(model.members().filter(has_copy));
    let (isolated, connected) = (keepers[index], keepers[1 - index]);
    model.take((0, Action::Isolate(isolated), 0));
    model.take((0, Action::PowerOffOwner, 10_000)).expect("the apps run");
    model.take((isolated, Action::Down(App::Shop), 2_000)).expect("the app runs");
    for host in [isolated, connected] {
        model.request_promotion(host).expect("it has a standby copy");
    }
    model.advance(Duration::from_secs(5));
    let plans = keepers.iter().flat_map(|host| model.core(*host).state().plans());
    let planners = plans.filter(|plan| plan.takeovers.contains_key(FOLDER)).map(|plan| &plan.app);
    assert_eq!(BTreeSet::from_iter(planners).len(), 2, "one app has planned both takeovers");

    model.take((0, Action::Heal, 20_000));
    model.take((connected, Action::Up(App::Shop, 1), 0)).expect("its data has one owner");
    model.advance(RECOVERY_TIME);
    let owner = model.owner().expect("a host has the data");
    for name in model.setup.data() {
        assert!(model.world.is_mounted(owner, name), "`{name}` is not in use on the winner");
        let originals = model.members().filter(|host| model.world.has_volume(*host, name));
        assert_eq!(Vec::from_iter(originals), [owner], "hosts with `{name}`");
    }
}
