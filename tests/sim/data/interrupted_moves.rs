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
    /// On the host with a standby copy.
    Standby,
    /// On the source again, with its old files, after the move had committed.
    Fallback,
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
    let has_failed_over = model.ledgers[model.shared()].n_takeovers > 0;
    let outcome = match Vec::from_iter(hosts.iter().map(Vec::as_slice))[..] {
        [[host]] if *host == source && has_failed_over => Outcome::Fallback,
        [[host]] if *host == source => Outcome::Source,
        [[host]] if *host == target => Outcome::Target,
        [[_]] => Outcome::Standby,
        [[]] => panic!("the services stay down"),
        _ => panic!("the set is split: {hosts:?}"),
    };
    model.recover();
    Some(outcome)
}

/// Powers off the target at increasing delays after the commit, and returns the outcomes.
pub(crate) fn target_dies_after_the_commit(setup: Setup) -> BTreeSet<Outcome> {
    let outcome = |n_steps: u64| {
        let mut model = Model::launch(setup, n_steps, true);
        let source = model.owner().expect("the apps run");
        let target = model.world.others(source)[0];
        model.take((source, Action::Move(target, false), 0)).expect("nothing is in the way");
        let record = |model: &Model| {
            let core = model.core(source);
            core.state().standbys_of(core.me()).cloned().unwrap_or_default()
        };
        for _ in 0..1_000 {
            if record(&model).handed_over.is_empty() {
                model.advance(Duration::from_millis(20));
            }
        }
        model.advance(Duration::from_millis(100 * n_steps * n_steps));
        let is_fallback = !record(&model).fallbacks.is_empty();
        println!("{n_steps}: the source has a fallback: {is_fallback}");
        model.world.power_off(target);
        model.advance(RECOVERY_TIME);
        let runs = |host: &usize| setup.data().iter().all(|it| model.world.is_mounted(*host, it));
        let host = model.members().find(runs).expect("the services run again");
        model.recover();
        if is_fallback && host == source { Outcome::Fallback } else { Outcome::Standby }
    };
    (0..12).map(outcome).collect()
}
