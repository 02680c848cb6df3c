//! Properties of merging, and the results of comparing digests.

use proptest::prelude::*;
use serde_json::json;

use super::State;
use super::transfers::Transfers;
use crate::message::{Delta, Want};
use muster_model::testing::{app, deployment, host, revision};
use muster_model::{
    Fact, HostId, Moment, Plan, Record, RecordBody, RecordKey, RevisionId, SealedRevision,
    StoreWrite, Version, WallSeconds,
};

fn state(me: &str) -> State {
    State::new(HostId::from(me), 1, Vec::new(), Vec::new())
}

/// Returns a record written by a host with this version.
fn record(owner: usize, key: u8, epoch: u64, counter: u64) -> Record {
    let key = match key {
        0 => RecordKey::Host,
        1 => RecordKey::Replicas(app()),
        _ => RecordKey::Plan(app()),
    };
    let body = json!({ "said": [epoch, counter], "unknown to this version": true });
    Record {
        owner: host(owner),
        key,
        version: Version { epoch, counter },
        body: RecordBody::of(&body),
    }
}

/// Returns the record with which host 3 removes another one.
fn removal_of(removed: usize) -> Record {
    let key = RecordKey::Removed(host(removed));
    Record { key, body: RecordBody::of(&true), ..record(3, 0, 1, 1) }
}

fn records() -> impl Strategy<Value = Vec<Record>> {
    let one = (1..4_usize, 0..3_u8, 0..3_u64, 0..5_u64);
    prop::collection::vec(one, 0..20)
        .prop_map(|all| all.into_iter().map(|(o, k, e, c)| record(o, k, e, c)).collect())
}

fn revisions() -> impl Strategy<Value = Vec<SealedRevision>> {
    let one = (1..30_u64, 0..3_u32);
    prop::collection::vec(one, 0..12).prop_map(|all| {
        let revision = |(sequence, n)| revision(sequence, &[("web", deployment("a", n))]).into();
        all.into_iter().map(revision).collect()
    })
}

fn deltas() -> impl Strategy<Value = Delta> {
    (records(), revisions()).prop_map(|(records, revisions)| Delta { records, revisions })
}

fn merged(deltas: &[&Delta]) -> State {
    let mut state = state("me");
    for delta in deltas {
        state.merge((*delta).clone());
    }
    state
}

fn same_state(a: &State, b: &State) -> bool {
    let (x, y) = (a.digest(0, Vec::new(), false), b.digest(0, Vec::new(), false));
    let is_equal = a.everything() == b.everything() && x == y && a.differences(&y).is_none();
    is_equal && a.summary() == expected_summary(a) && b.summary() == expected_summary(a)
}

/// Returns the expected value of [`State::summary`].
fn expected_summary(state: &State) -> u64 {
    state.hashes().fold(0, |sum, (_, hash)| sum ^ hash)
}

proptest! {
    #[test]
    fn merging_is_commutative_associative_and_idempotent(
        a in deltas(), b in deltas(), c in deltas()
    ) {
        let state = merged(&[&a, &b, &c]);
        prop_assert!(same_state(&state, &merged(&[&c, &b, &a])));
        let mut both = b.clone();
        both.records.extend(c.records.clone());
        both.revisions.extend(c.revisions.clone());
        prop_assert!(same_state(&state, &merged(&[&a, &both])));
        prop_assert!(same_state(&state, &merged(&[&a, &b, &a, &c, &b, &a])));
    }

    #[test]
    fn record_version_never_decreases(before in records(), after in records()) {
        let mut state = state("me");
        state.merge(Delta { records: before, revisions: Vec::new() });
        let held: Vec<Record> = state.records().cloned().collect();
        state.merge(Delta { records: after, revisions: Vec::new() });
        for old in held {
            let new = state.records().find(|record| record.owner == old.owner && record.key == old.key);
            prop_assert!(new.is_some_and(|new| new.version >= old.version));
        }
    }

    #[test]
    fn two_hosts_converge_in_one_exchange(a in deltas(), b in deltas()) {
        let (mut left, mut right) = (merged(&[&a]), merged(&[&b]));
        // Two rounds: a revision that was rejected as too old stays rejected on both sides.
        for _ in 0..2 {
            let digest = left.digest(0, Vec::new(), true);
            let Some(have) = right.differences(&digest) else { break };
            let (give, want) = left.exchange(&have);
            let (give, back) = (left.supply(&give), right.supply(&want));
            right.merge(give);
            left.merge(back);
        }
        prop_assert!(same_state(&left, &right));
        let have = right.differences(&left.digest(0, Vec::new(), false));
        prop_assert!(have.is_none());
    }
}

#[test]
fn unreadable_body_is_kept_and_forwarded() {
    let mut state = state("me");
    let strange = record(2, 0, 1, 1);
    state.merge(Delta { records: vec![strange.clone()], revisions: Vec::new() });
    assert_eq!(state.facts().count(), 0, "it counts for nothing here");
    let want = Want::record(host(2), RecordKey::Host);
    assert_eq!(state.supply(&want).records, [strange]);
}

#[test]
fn host_with_a_restored_disk_supersedes_its_old_records() {
    let mut state = State::new(host(1), 3, Vec::new(), Vec::new());
    state.write(RecordKey::Replicas(app()), &Fact::Replicas(Vec::new()));
    let merged = state.merge(Delta { records: vec![record(1, 1, 9, 4)], revisions: Vec::new() });
    assert_eq!(merged.news.records[0].version, Version { epoch: 10, counter: 1 });
    assert!(matches!(&merged.writes[0], StoreWrite::Record(record) if record.version.epoch == 10));
}

#[test]
fn restart_republishes_records_with_a_higher_epoch() {
    let records = vec![Record { body: RecordBody::of(&json!([])), ..record(1, 1, 4, 7) }];
    let state = State::new(host(1), 2, records, Vec::new());
    let versions: Vec<Version> = state.records().map(|record| record.version).collect();
    assert_eq!(versions, [Version { epoch: 5, counter: 1 }]);
}

#[test]
fn winner_has_the_highest_sequence_then_the_highest_id() {
    let mut state = state("me");
    let one = revision(2, &[("web", deployment("a", 1))]);
    let two = revision(2, &[("web", deployment("b", 1))]);
    let mut late = revision(1, &[]);
    late.origin.at = WallSeconds(u64::MAX);
    let [one, two, late] = [one, two, late].map(SealedRevision::new);
    for revision in [&one, &two, &late] {
        state.add_revision(revision.clone());
    }
    let (high, low) = if one.id() > two.id() { (&one, &two) } else { (&two, &one) };
    assert_eq!(state.winner(&app()).map(|winner| winner.id()), Some(high.id()));
    assert_eq!(state.conflicts(&app()), [low.id().clone()]);
}

/// Returns a plan without replicas.
fn plan_of(coordinator: usize, number: u64, revision: &SealedRevision) -> Plan {
    let plan = json!({
        "app": app(), "number": number, "home": host(coordinator), "revision": revision.id(),
        "intent": "run",
    });
    serde_json::from_value(plan).unwrap()
}

#[test]
fn plan_waits_for_its_revision_unless_superseded() {
    let mut state = state("me");
    let revision = SealedRevision::new(revision(1, &[("web", deployment("a", 1))]));
    let plan = |owner, number| plan_record(owner, number, &revision);
    let early = state.merge(Delta { records: vec![plan(2, 7)], revisions: Vec::new() });
    assert!(early.is_empty() && early.writes.is_empty() && state.plan(&app()).is_none());
    let want = Want {
        records: [(host(2), RecordKey::Plan(app()))].into(),
        revisions: [(app(), revision.id().clone())].into(),
    };
    assert_eq!(early.early, want);
    let both = Delta { records: vec![plan(2, 7)], revisions: vec![revision.clone()] };
    assert_eq!(state.merge(both).early, Want::default());
    assert_eq!(state.plan(&app()).map(|plan| plan.number), Some(7));
    // An obsolete plan needs nothing: its revisions may be deleted everywhere.
    let unknown = RevisionId::from("0".repeat(64).as_str());
    let mut old = plan(3, 6);
    old.body = RecordBody::of(&Plan { revision: unknown, ..plan_of(3, 6, &revision) });
    assert!(!state.merge(Delta { records: vec![old], revisions: Vec::new() }).is_empty());
}

#[test]
fn old_revisions_are_pruned_from_disk() {
    let mut state = state("me");
    for sequence in 1..=12 {
        state.add_revision(revision(sequence, &[]));
    }
    assert_eq!(state.revisions(&app()).count(), 11);
    let forgotten = state.take_forgotten();
    assert!(matches!(forgotten.as_slice(), [StoreWrite::ForgetRevision { .. }]));
    assert!(state.add_revision(revision(1, &[])).is_empty(), "it does not come back");
}

#[test]
fn records_of_a_removed_host_are_ignored() {
    let mut state = state("me");
    let removal = removal_of(2);
    let before =
        Delta { records: vec![record(2, 0, 1, 1), record(3, 0, 1, 2)], revisions: Vec::new() };
    state.merge(before);
    state.merge(Delta { records: vec![removal], revisions: Vec::new() });
    assert!(state.is_removed(&host(2)));
    assert!(state.records().all(|record| record.owner != host(2)));
    assert_eq!(state.summary(), expected_summary(&state));
    let later = state.merge(Delta { records: vec![record(2, 0, 9, 9)], revisions: Vec::new() });
    assert!(later.is_empty());
}

/// Returns a plan written by `owner`.
fn plan_record(owner: usize, number: u64, revision: &SealedRevision) -> Record {
    let body = RecordBody::of(&plan_of(owner, number, revision));
    Record { body, ..record(owner, 2, 1, number) }
}

#[test]
fn removed_coordinators_plan_applies_until_replaced() {
    let removal = removal_of(2);
    let records = |records: &[&Record]| Delta {
        records: records.iter().map(|record| (*record).clone()).collect(),
        revisions: Vec::new(),
    };
    let revision = SealedRevision::new(revision(1, &[("web", deployment("a", 1))]));
    let number = |state: &State| state.plan(&app()).map(|plan| plan.number);
    let (old, new) = (plan_record(2, 5, &revision), plan_record(3, 6, &revision));
    let mut one = state("me");
    one.add_revision(revision.clone());
    one.merge(records(&[&old, &removal]));
    assert_eq!(number(&one), Some(5), "without it every replica would be placed anew");
    // A host that learns about the removal first ends in the same state.
    let mut other = state("me");
    other.add_revision(revision.clone());
    other.merge(records(&[&removal, &old]));
    assert!(same_state(&one, &other));
    one.merge(records(&[&new]));
    assert_eq!(number(&one), Some(6));
    assert!(one.records().all(|record| record.owner != host(2)), "it is of no use any more");
    let forgotten = one.take_forgotten();
    let key = RecordKey::Plan(app());
    assert!(forgotten.contains(&StoreWrite::ForgetRecord { owner: host(2), key }), "{forgotten:?}");
    // It does not return from a host that still has it, either.
    one.merge(records(&[&old]));
    other.merge(records(&[&new]));
    assert!(same_state(&one, &other));
}

#[test]
fn row_25_lost_decisions_are_recovered_from_peers() {
    let mut before = state("me");
    let revision = SealedRevision::new(revision(1, &[("web", deployment("a", 1))]));
    before.add_revision(revision.clone());
    let plan = |number| Fact::Plan(Box::new(plan_of(1, number, &revision)));
    before.write(RecordKey::Plan(app()), &plan(1));
    let kept: Vec<Record> = before.records().cloned().collect();
    before.write(RecordKey::Plan(app()), &plan(2));
    before.write(RecordKey::Removed(host(3)), &Fact::Removed);
    let mut peer = state("peer");
    peer.merge(before.everything());
    // The disk contains the first plan and the epoch of that time, or nothing at all.
    for records in [kept, Vec::new()] {
        let mut after = State::new(HostId::from("me"), 2, records, Vec::new());
        let merged = after.merge(peer.everything());
        assert!(!merged.writes.is_empty(), "what came back is kept");
        assert_eq!(after.plan(&app()).map(|plan| plan.number), Some(2));
        assert!(after.is_removed(&host(3)));
        let mut other = peer.clone();
        other.merge(after.everything());
        assert!(same_state(&after, &other));
    }
}

#[test]
fn row_25_lost_reports_can_be_withdrawn() {
    let mut before = state("me");
    before.write(RecordKey::Replicas(app()), &Fact::Replicas(Vec::new()));
    let mut peer = state("peer");
    peer.merge(before.everything());
    let mut after = State::new(HostId::from("me"), 1, Vec::new(), Vec::new());
    after.merge(peer.everything());
    assert_eq!(after.apps_told_of(), [app()], "it is known that we spoke of it");
    let withdrawn = after.withdraw(RecordKey::Replicas(app())).expect("it can be taken back");
    peer.merge(Delta { records: vec![withdrawn], revisions: Vec::new() });
    assert!(peer.facts_of(&HostId::from("me")).next().is_none(), "nobody holds it any more");
    assert!(same_state(&after, &peer));
    // Messages of others never change this host's own records.
    let mut ours = state("me");
    ours.write(RecordKey::Replicas(app()), &Fact::Replicas(Vec::new()));
    let held: Vec<Record> = ours.records().cloned().collect();
    let forged = Record { version: Version { epoch: 1, counter: 1 }, ..record(1, 1, 0, 0) };
    let forged = Record { owner: HostId::from("me"), ..forged };
    ours.merge(Delta { records: vec![forged], revisions: Vec::new() });
    assert_eq!(ours.records().cloned().collect::<Vec<_>>(), held);
}

#[test]
fn idle_transfers_resume_after_a_timeout_an_offer_or_the_loss_of_a_source() {
    let [a, b] = ["a", "b"].map(HostId::from);
    let asked = |transfers: &mut Transfers, millis| {
        let hosts: String =
            transfers.next(Moment(millis)).iter().map(|(host, _)| host.as_str()).collect();
        assert!(transfers.next(Moment(millis)).is_empty());
        hosts
    };
    let mut transfers = Transfers::default();
    for host in [&a, &b] {
        transfers.offer(host, Want::record(a.clone(), RecordKey::Host));
    }
    assert_eq!(asked(&mut transfers, 0), "a");
    assert_eq!(asked(&mut transfers, 5000), "a");
    transfers.retain_hosts(&[b.clone()].into());
    assert_eq!(asked(&mut transfers, 5000), "b");
    transfers.add(&b, Want::record(b.clone(), RecordKey::Host));
    assert_eq!(asked(&mut transfers, 5000), "b");
}
