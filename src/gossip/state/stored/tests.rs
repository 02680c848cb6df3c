//! Which version applies, and what is left of the others.

use super::*;
use crate::message::{Delta, Want};
use muster_model::testing::host;
use muster_model::{StoredKind, WallSeconds};

fn name() -> StoredName {
    StoredName { kind: StoredKind::Secret, name: "key".to_owned() }
}

fn state(me: usize) -> State {
    State::new(host(me), 1, Vec::new(), Vec::new())
}

fn text(letter: char, pieces: usize) -> String {
    std::iter::repeat_n(letter, PIECE_MAX * (pieces - 1) + 1).collect()
}

fn store(state: &mut State, text: &str) {
    let info = StoredInfo { updated: WallSeconds(1), ..StoredInfo::default() };
    state.store(&StoredChange { name: name(), file: Some((info, text.to_owned())) });
}

#[test]
fn draft_matches_the_later_write() {
    let mut a = state(1);
    let file = Some((StoredInfo::default(), text('x', 3)));
    let change = StoredChange { name: name(), file };
    let contents = |records: Vec<Record>| -> Vec<_> {
        records.into_iter().map(|record| (record.owner, record.key, record.body)).collect()
    };
    let draft = contents(a.draft_stored(&change));
    assert_eq!(draft.len(), 3);
    assert_eq!(draft, contents(a.store(&change)));
}

fn remove(state: &mut State) {
    state.store(&StoredChange { name: name(), file: None });
}

/// Exchanges everything until nothing is new, as gossip does.
fn settle(states: &mut [&mut State]) {
    for _ in 0..4 {
        states.iter_mut().for_each(|state| _ = state.withdraw_obsolete_pieces());
        let all: Vec<Delta> = states.iter().map(|state| state.everything()).collect();
        for state in states.iter_mut() {
            all.iter().for_each(|delta| _ = state.merge(delta.clone()));
        }
    }
    let digests: Vec<_> = states.iter().map(|state| state.summary()).collect();
    assert!(digests.windows(2).all(|pair| pair[0] == pair[1]), "they hold different state");
}

/// Returns the size of the contents in all records: of the current version, and of others.
fn bytes(state: &State) -> usize {
    let pieces = state.facts().filter_map(|(_, _, fact)| match fact {
        Fact::Stored(piece) => Some(piece.text.len()),
        _ => None,
    });
    pieces.sum()
}

#[test]
fn large_content_round_trips_in_page_sized_records() {
    let mut a = state(1);
    let text = text('x', 5);
    store(&mut a, &text);
    assert_eq!(a.stored_text(&name()), Some(text));
    assert_eq!(a.records().count(), 5);
    assert!(a.records().all(|record| record.body.size() < super::super::PAGE_BYTES));
}

#[test]
fn new_content_replaces_old_on_every_host_once_complete() {
    let (mut a, mut b) = (state(1), state(2));
    store(&mut a, &text('a', 3));
    settle(&mut [&mut a, &mut b]);
    store(&mut b, &text('b', 2));
    // Only the first part arrives.
    let first = Want::record(host(2), RecordKey::Stored(PieceKey { name: name(), index: 0 }));
    a.merge(b.supply(&first));
    assert_eq!(a.withdraw_obsolete_pieces(), [], "the other host may be gone");
    assert_eq!(a.stored_text(&name()), None);
    settle(&mut [&mut a, &mut b]);
    for state in [&a, &b] {
        assert_eq!(state.stored_text(&name()), Some(text('b', 2)));
        assert_eq!(bytes(state), text('b', 2).len());
    }
}

#[test]
fn returning_host_does_not_resurrect_a_removed_object() {
    let (mut a, mut b, mut away) = (state(1), state(2), state(3));
    store(&mut away, "old");
    settle(&mut [&mut a, &mut b, &mut away]);
    remove(&mut a);
    settle(&mut [&mut a, &mut b]);
    assert_eq!(b.stored_info(&name()), None);
    settle(&mut [&mut a, &mut b, &mut away]);
    for state in [&a, &b, &away] {
        assert_eq!(state.stored().count(), 0);
        assert_eq!(bytes(state), 0);
    }
    store(&mut b, "new");
    settle(&mut [&mut a, &mut b, &mut away]);
    assert_eq!(away.stored_text(&name()).as_deref(), Some("new"));
}

#[test]
fn removed_hosts_objects_survive_and_old_versions_are_pruned() {
    for takes_over in [false, true] {
        let (mut a, mut b, mut gone) = (state(1), state(2), state(3));
        store(&mut gone, &text('x', 2));
        settle(&mut [&mut a, &mut b, &mut gone]);
        a.write(RecordKey::Removed(host(3)), &Fact::Removed);
        if takes_over {
            assert_eq!(a.take_over_stored(&host(3)).len(), 2);
        }
        settle(&mut [&mut a, &mut b]);
        assert_eq!(b.stored_text(&name()), Some(text('x', 2)), "{takes_over}");
        store(&mut b, "new");
        settle(&mut [&mut a, &mut b]);
        // The removed host does not know about its removal.
        let records = gone.everything();
        a.merge(records);
        for state in [&a, &b] {
            assert_eq!(bytes(state), "new".len(), "{takes_over}");
            assert_eq!(state.stored_text(&name()).as_deref(), Some("new"));
        }
        assert_eq!(a.summary(), b.summary());
    }
}
