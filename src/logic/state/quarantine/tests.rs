//! Tests with cores that have a bug.

use super::*;
use crate::Delta;
use crate::host::operation::Observation;
use crate::testing::{deployment, facts, host, revision};
use muster_model::{
    Fact, HostFacts, Moment, Record, RecordBody, RecordKey, Revision, SealedRevision, Version,
    WallSeconds,
};

const POISON: &str = "poison";

fn at(millis: u64) -> Now {
    Now { moment: Moment(millis), wall: WallSeconds(0) }
}

fn app(name: &str, sequence: u64) -> SealedRevision {
    let web = [("web", deployment("nginx", 1))];
    Revision { app: name.into(), ..revision(sequence, &web) }.into()
}

/// Returns the properties reported by another host.
fn record(counter: u64, name: &str) -> Record {
    let body = RecordBody::of(&HostFacts { name: name.to_owned(), ..facts(2) });
    Record { owner: host(2), key: RecordKey::Host, version: Version { epoch: 1, counter }, body }
}

/// Returns a core that knows three apps and another host.
fn core(quarantine: BTreeSet<Suspect>, name: &str) -> Core {
    let start = Start::new(host(1), "10.208.0.0/12".parse().unwrap(), facts(1));
    let revisions = ["blog", POISON, "shop"].map(|name| app(name, 1)).into();
    Core::new(at(1), Start { revisions, records: vec![record(1, name)], quarantine, ..start })
}

fn observed() -> Event {
    Event::Observed(Observation::default())
}

fn learned(delta: Delta) -> Event {
    Event::Learned(Box::new(delta))
}

fn checked(core: &Core, is_good: impl Fn(&Fact) -> bool) {
    assert!(core.state().facts().all(|(_, _, fact)| is_good(fact)), "the bug of this test");
}

/// Panics when it plans an app.
fn panics_planning(core: &mut Core, now: Now, event: Event, out: &mut Vec<Effect>) {
    core.handle(now, event, out);
    let plans = core.state().may_be_planned(&POISON.into());
    let winner = core.state().winner(&POISON.into()).map(|revision| revision.sequence);
    assert!(!(plans && winner == Some(1)), "the bug of this test");
}

/// Panics when it knows a plan of an app by any coordinator.
fn panics_on_plan(core: &mut Core, now: Now, event: Event, out: &mut Vec<Effect>) {
    core.handle(now, event, out);
    checked(core, |fact| !matches!(fact, Fact::Plan(plan) if plan.app.as_str() == POISON));
}

/// Panics when it knows a host with a certain name.
fn panics_on_host(core: &mut Core, now: Now, event: Event, out: &mut Vec<Effect>) {
    core.handle(now, event, out);
    checked(core, |fact| fact.as_host().is_none_or(|facts| !facts.name.starts_with(POISON)));
}

fn always_panics(_: &mut Core, _: Now, _: Event, _: &mut Vec<Effect>) {
    panic!("the bug of this test");
}

/// Returns what the next core has to ignore after the first event.
#[track_caller]
fn quarantined(name: &str, run: Handle) -> BTreeSet<Suspect> {
    let mut core = core(BTreeSet::new(), name);
    handle(&mut core, at(2), observed(), &mut Vec::new(), run, false).unwrap_err()
}

#[test]
fn row_51_minimal_panic_cause_is_quarantined() {
    let [whole, planning] = Suspect::of_revision(&app(POISON, 1));
    assert_eq!(quarantined("good", panics_planning), BTreeSet::from([planning]));
    assert_eq!(quarantined("good", panics_on_plan), BTreeSet::from([whole]));
    let bad = Suspect::of_record(&record(1, POISON)).unwrap();
    assert_eq!(quarantined(POISON, panics_on_host), BTreeSet::from([bad]));
    assert!(quarantined("good", always_panics).is_empty(), "no fact is to blame");
}

#[test]
fn row_51_guarded_core_does_not_panic_again() {
    let (mut core, mut out) = (core(BTreeSet::new(), POISON), Vec::new());
    handle(&mut core, at(2), observed(), &mut out, panics_on_host, true).unwrap();
    assert_eq!(core.state().quarantine().len(), 1);
}

#[test]
fn row_51_restarted_core_skips_quarantined_data_without_loss() {
    let quarantine = quarantined("good", panics_planning);
    let mut core = core(quarantine.clone(), "good");
    let mut out = Vec::new();
    handle(&mut core, at(2), observed(), &mut out, panics_planning, false).unwrap();
    let is_planned = |core: &Core, app: &str| core.state().plan(&app.into()).is_some();
    assert!(is_planned(&core, "blog") && is_planned(&core, "shop") && !is_planned(&core, POISON));
    assert_eq!(core.state().everything().revisions.len(), 3);
    assert_eq!(core.state_problems().len(), 1);
    // The same revision changes nothing, but the next one is tried.
    let again = Delta { revisions: vec![app(POISON, 1)], ..Delta::default() };
    handle(&mut core, at(3), learned(again), &mut out, panics_planning, false).unwrap();
    assert_eq!(core.state().quarantine(), &quarantine);
    let next = Event::Submitted(Box::new(app(POISON, 2)));
    handle(&mut core, at(4), next, &mut out, panics_planning, false).unwrap();
    assert!(core.state().quarantine().is_empty() && is_planned(&core, POISON));
}

#[test]
fn row_51_newer_versions_of_a_quarantined_record_are_tried_safely() {
    let mut core = core(quarantined(POISON, panics_on_host), POISON);
    let names =
        |core: &Core| core.state().hosts().map(|(_, facts)| facts.name.clone()).collect::<Vec<_>>();
    let mut out = Vec::new();
    for (counter, name, expected) in
        [(2, "poison again", &["name1"][..]), (3, "good", &["name1", "good"][..])]
    {
        let delta = Delta { records: vec![record(counter, name)], ..Delta::default() };
        let event = learned(delta.clone());
        handle(&mut core, at(counter), event, &mut out, panics_on_host, false).unwrap();
        handle(&mut core, at(counter), observed(), &mut out, panics_on_host, false).unwrap();
        assert_eq!(names(&core), expected);
        assert_eq!(core.state().quarantine().len(), 2 - expected.len(), "only what is there");
        assert!(core.state().everything().records.contains(&delta.records[0]), "it is passed on");
    }
}

#[test]
fn row_51_startup_panic_quarantines_its_cause() {
    fn new(now: Now, start: Start) -> Core {
        let core = Core::new(now, start);
        checked(&core, |fact| fact.as_host().is_none_or(|facts| facts.name != POISON));
        core
    }
    let start = Start::new(host(1), "10.208.0.0/12".parse().unwrap(), facts(1));
    let start = Start { revisions: vec![app("blog", 1)], ..start };
    let good = begin(at(1), Start { records: vec![record(1, "good")], ..start.clone() }, new);
    assert!(good.state().quarantine().is_empty());
    let bad = begin(at(1), Start { records: vec![record(1, POISON)], ..start }, new);
    let expected = Suspect::of_record(&record(1, POISON)).unwrap();
    assert_eq!(bad.state().quarantine(), &BTreeSet::from([expected]));
    assert!(bad.state().winner(&"blog".into()).is_some());
}
