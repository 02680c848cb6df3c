//! Stored secrets while hosts are partitioned, offline or removed.

use std::time::Duration;

use muster_logic::core::{Core, Event};
use muster_model::{Fact, StoredChange, StoredInfo, StoredKind, StoredName};

use crate::simulator::run::Run;

/// Size of a secret of 500 KiB in base64.
const LARGE_SECRET_SIZE: usize = 680_000;

fn name() -> StoredName {
    StoredName { kind: StoredKind::Secret, name: "key".to_owned() }
}

/// Sets or removes the secret on a host.
fn store(run: &mut Run, host: usize, letter: Option<char>) {
    let size = if run.rng.below(2) == 0 { 8 } else { LARGE_SECRET_SIZE };
    let text = |letter: char| String::from_iter(std::iter::repeat_n(letter, size));
    let file = letter.map(|letter| (StoredInfo::default(), text(letter)));
    run.world.event(host, Event::Stored(Box::new(StoredChange { name: name(), file })));
}

/// Returns the first letter of the content that a host has.
fn stored(core: &Core) -> Option<char> {
    core.state().stored_text(&name()).and_then(|text| text.chars().next())
}

/// Asserts that all running hosts have this value, and no part of any other.
fn expect(run: &mut Run, letter: Option<char>, when: &str) {
    run.expect_agreement(when);
    for host in run.world.running() {
        let core = host.core();
        assert_eq!(stored(core), letter, "{} {when}", host.name);
        let mut facts = core.state().facts();
        let is_left = |text: &str| text.chars().next().is_some_and(|c| Some(c) != letter);
        let left = facts.any(|(_, _, fact)| match fact {
            Fact::Stored(piece) => is_left(&piece.text),
            _ => false,
        });
        assert!(!left, "{} has an old content {when}", host.name);
    }
}

/// Both sides of a partition change one secret. One change wins on all hosts, and the other leaves nothing.
pub(crate) fn two_writers(run: &mut Run) {
    let first = run.random_host();
    store(run, first, Some('a'));
    expect(run, Some('a'), "after it was created");
    for _ in 0..3 {
        let (one, other) = run.random_split();
        run.world.partition(&one, &other);
        store(run, one[0], Some('b'));
        store(run, other[0], Some('c'));
        run.wait_millis(100, 20_000);
        run.world.network.cut.clear();
        run.expect_agreement("after a partition");
        let core = run.world.hosts[one[0]].core();
        let winner = stored(core);
        assert!(matches!(winner, Some('b' | 'c')), "{winner:?}");
        expect(run, winner, "after a partition");
    }
}

/// A secret is removed while a host that stored it is away. It does not come back with the host.
pub(crate) fn removed_while_offline(run: &mut Run) {
    let away = run.random_host();
    store(run, away, Some('a'));
    expect(run, Some('a'), "after it was created");
    run.world.power_off(away);
    run.world.run_for(Duration::from_secs(20));
    let online = (away + 1) % run.n_hosts();
    store(run, online, None);
    run.world.run_for(Duration::from_secs(2));
    run.world.power_on(away);
    run.world.fault_counts.returns += 1;
    run.world.run_for(Duration::from_secs(20));
    expect(run, None, "after the host is back");
    store(run, online, Some('b'));
    expect(run, Some('b'), "after it was created again");
}

/// What a host stored outlives its removal from the cluster.
pub(crate) fn removed_host(run: &mut Run) {
    let gone = run.random_host();
    store(run, gone, Some('a'));
    expect(run, Some('a'), "after it was created");
    run.world.power_off(gone);
    run.world.run_for(Duration::from_secs(20));
    let id = run.world.hosts[gone].id.clone();
    let online = (gone + 1) % run.n_hosts();
    run.world.event(online, Event::Removed(id));
    expect(run, Some('a'), "after its host was removed");
    store(run, online, Some('b'));
    expect(run, Some('b'), "after it was changed");
}
