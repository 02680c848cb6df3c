//! Simulates an undiscovered bug with records that this version cannot process. Agents panic, restart and continue
//! without them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use muster_logic::core::{Core, Effect, Event, Now};
use muster_logic::state::quarantine::Suspect;
use muster_model::{AppName, Fact, HostWanted, Intent, Revision, ServiceName};

use crate::simulator::apps::{removed, shop, shop_name};
use crate::simulator::run::{Run, SETTLE_TIMEOUT};
use crate::simulator::world::{SimEvent, World};

/// Time for an agent to restart in-process.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// Name of the label and the service that make cores panic.
const POISON: &str = "poison";

fn poisoned() -> AppName {
    AppName::from("poisoned")
}

/// A core that panics when it reads the label of a host, and when it plans an app with the service.
fn buggy(core: &mut Core, now: Now, event: Event, out: &mut Vec<Effect>) {
    core.handle(now, event, out);
    let state = core.state();
    let is_label = |fact: &Fact| match fact {
        Fact::Wanted(HostWanted { labels: Some(labels), .. }) => labels.contains_key(POISON),
        _ => false,
    };
    assert!(!state.facts().any(|(_, _, fact)| is_label(fact)), "the first bug of this test");
    let revision = state.winner(&poisoned());
    let is_bad = revision
        .is_some_and(|revision| revision.deployments.contains_key(&ServiceName::from(POISON)));
    let plans = core.coordinator(&poisoned()) == core.me() && state.may_be_planned(&poisoned());
    assert!(!(is_bad && plans), "the second bug of this test");
}

impl World {
    /// Handles a panic in a host's core.
    pub(crate) fn handle_panic(&mut self, index: usize, found: BTreeSet<Suspect>) {
        self.kill_agent(index);
        self.hosts[index].quarantine = found;
        self.schedule(RESTART_DELAY, SimEvent::Restart { host: index });
    }

    fn quarantine(&self, index: usize) -> BTreeSet<Suspect> {
        let core = self.hosts[index].core.as_ref();
        core.map(|core| core.state().quarantine().clone()).unwrap_or_default()
    }
}

/// An app of one service.
fn other_app(service: &str) -> Revision {
    let mut web = shop(1, "1").deployments[&ServiceName::from("web")].clone();
    web.depends_on.clear();
    web.networks.clear();
    let deployments = BTreeMap::from([(service.into(), web)]);
    Revision { app: poisoned(), deployments, ..removed(Intent::Run) }
}

fn label(run: &mut Run, number: u64, name: &str) {
    let labels = Some(BTreeMap::from([(name.to_owned(), String::new())]));
    let wanted = HostWanted { number, labels, ..HostWanted::default() };
    let host = run.world.hosts[0].id.clone();
    assert!(run.world.change(0, Event::Wanted(host, wanted)), "the disk takes it");
}

/// Every host gets a label that makes it panic; then one of them plans an app that does.
pub(crate) fn poison_reaches_all_hosts(run: &mut Run) {
    run.world.bug = Some(buggy);
    let before: Vec<_> = run.world.running_of("web").map(|container| container.id).collect();
    label(run, 1, POISON);
    let record = |suspect: &Suspect| matches!(suspect, Suspect::Record(..));
    let all_ignore = |world: &World| {
        (0..world.hosts.len()).all(|host| world.quarantine(host).iter().any(record))
    };
    run.expect_within(SETTLE_TIMEOUT, "not every host ignores the label", all_ignore);
    run.expect_settled("beside a label that nobody can read");
    let after: Vec<_> = run.world.running_of("web").map(|container| container.id).collect();
    assert_eq!(after, before, "containers were replaced");

    run.up(&other_app(POISON), "up");
    let is_frozen = |world: &World| {
        let is_it = |one: &Suspect| matches!(one, Suspect::Planning(app, _) if *app == poisoned());
        (0..world.hosts.len()).any(|host| world.quarantine(host).iter().any(is_it))
    };
    run.expect_within(SETTLE_TIMEOUT, "nobody stopped to plan the App", is_frozen);
    // Other apps can be changed, and hosts pass on what they ignore.
    run.deploy(&shop(4, "2"), "beside an App that nobody can plan");
    for host in run.world.running() {
        let state = host.core().state();
        assert!(state.winner(&poisoned()).is_some(), "{} lost the App", host.name);
        assert_eq!(state.plan(&poisoned()), None, "{} has a Plan", host.name);
        assert!(state.plan(&shop_name()).is_some(), "{} has no Plan of the shop", host.name);
    }

    // Records that replace the poisoned ones are processed again.
    run.up(&other_app("fine"), "up");
    label(run, 2, "fine");
    let labelled = run.world.hosts[0].id.clone();
    let is_cured = |world: &World| {
        world.running().count() == world.hosts.len()
            && world.running().all(|host| {
                let view = host.core().view();
                let labelled = view.hosts.get(&labelled);
                view.plans.contains_key(&poisoned())
                    && labelled.is_some_and(|host| host.labels().contains_key("fine"))
            })
    };
    run.expect_within(SETTLE_TIMEOUT, "the good ones are not read", is_cured);
}
