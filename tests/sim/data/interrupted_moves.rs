//! Interrupts one move after each of its writes, and checks what happens without any further command.

use std::collections::BTreeSet;
use std::time::Duration;

use super::agent::Mishap;
use super::{Action, Hosts, Model, Setup, Shared};

const SETUP: Setup = Setup { hosts: Hosts::Auto(3), shared: Shared::FolderOfOtherService };

/// Long enough for a failover.
const RECOVERY_TIME: Duration = Duration::from_secs(45);

/// Where the services run afterwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    Source,
    Target,
    /// On the third host, from its standby copy.
    Standby,
    /// Nowhere, because the data belongs to the target, which is off.
    AwaitsTarget,
}

/// Returns the outcomes of a mishap after each write of a move.
pub(crate) fn outcomes(mishap: Mishap) -> BTreeSet<Outcome> {
    (0..).map_while(|n_writes| outcome(mishap, n_writes)).collect()
}

/// Returns `None` if the move ends before the mishap.
fn outcome(mishap: Mishap, n_writes: u32) -> Option<Outcome> {
    println!("{mishap:?} after {n_writes} writes");
    let mut model = Model::launch(SETUP, u64::from(n_writes), false);
    let source = model.owner().expect("the apps run");
    let has_copy = |host: &usize| !model.world.contents.copied(*host, model.shared()).is_empty();
    let (standby, target): (Vec<usize>, Vec<usize>) =
        model.world.others(source).into_iter().partition(has_copy);
    let (standby, target) = (standby[0], target[0]);
    model.take((standby, Action::Move(target, false), 0)).expect("nothing is in the way");
    model.take((standby, Action::Interrupt(n_writes, mishap), 0));
    model.advance(RECOVERY_TIME);
    (model.world.contents.n_mishaps > 0).then_some(())?;

    let world = &model.world;
    let hosts_of =
        |name| Vec::from_iter(model.members().filter(|host| world.is_mounted(*host, name)));
    let hosts: BTreeSet<Vec<usize>> = SETUP.data().iter().copied().map(hosts_of).collect();
    let outcome = match Vec::from_iter(hosts.iter().map(Vec::as_slice))[..] {
        [[host]] if *host == source => Outcome::Source,
        [[host]] if *host == target => Outcome::Target,
        [[_]] => Outcome::Standby,
        [[]] => {
            let record = model.core(standby).state().standbys_of(&world.hosts[source].id);
            let has_committed =
                record.is_some_and(|record| record.handed_over.len() == SETUP.data().len());
            assert!(has_committed && !world.hosts[target].powered, "the services stay down");
            Outcome::AwaitsTarget
        }
        _ => panic!("the set is split: {hosts:?}"),
    };
    model.recover();
    Some(outcome)
}
