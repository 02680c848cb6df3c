//! Policies on a small cluster: what they install, what holds them back, and how they combine with users' commands.

mod guards;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use data_encoding::BASE64;
use serde::Serialize;

use crate::checks::{self, Answer, Trigger};
use crate::policy::Decision;
use crate::rollout::AppDecisions;
use crate::services::{self, ImageName};
use crate::{databases, lineage, pulled, report, source, store};
use muster_api::ImagePolicy;
use muster_logic::revisions::compare::fingerprint;
use muster_logic::revisions::next::{SubmitOptions, next_revision};
use muster_logic::state::State;
use muster_logic::testing::{Cluster, app, deployment, revision, volume};
use muster_model::{
    Deployment, ImagePin, ImageVersion, Intent, Life, PULL_INTERVAL_LABEL, Phase, Revision, Stage,
    StoredChange, StoredInfo, StoredKind, StoredName, UpdateLevel, UpdateRules, WallSeconds,
};

const DAY: u64 = 24 * 3600;

pub(crate) fn store(state: &mut State, name: StoredName, content: &impl Serialize) {
    let text = BASE64.encode(&serde_json::to_vec(content).unwrap());
    state.store(&StoredChange { name, file: Some((StoredInfo::default(), text)) });
}

/// A cluster with the app `shop`, and a registry.
struct World {
    cluster: Cluster,
    /// The digest of each tag.
    registry: BTreeMap<String, String>,
    /// The services in the Compose file.
    file: Vec<(&'static str, Deployment)>,
    now: WallSeconds,
}

impl World {
    /// Deploys `image` as the service `web`.
    fn new(image: &str, level: UpdateLevel) -> Self {
        Self::with(image, level, |_| {})
    }

    fn with(
        image: &str,
        level: UpdateLevel,
        change: impl FnOnce(&mut Vec<(&'static str, Deployment)>),
    ) -> Self {
        let mut web = deployment(image, 1);
        web.auto_update.level = Some(level);
        let mut file = vec![("web", web)];
        change(&mut file);
        let mut world = Self {
            cluster: Cluster::new(2),
            registry: BTreeMap::new(),
            file,
            now: WallSeconds(DAY),
        };
        let tags =
            Vec::from_iter(world.file.iter().map(|(_, it)| ImageName::of(&it.container).tag));
        world.publish(&Vec::from_iter(tags.iter().map(String::as_str)));
        world.up();
        world
    }

    /// Pushes a new image for each tag.
    fn publish(&mut self, tags: &[&str]) {
        self.now.0 += 1;
        for tag in tags {
            self.registry.insert((*tag).to_owned(), format!("sha256:{tag}-{}", self.now.0));
        }
    }

    fn winner(&self) -> Revision {
        self.cluster.state.winner(&app()).unwrap().open().unwrap()
    }

    /// Submits a revision as an agent does. Returns false if nothing changes.
    fn submit(&mut self, mut revision: Revision, command: &str) -> bool {
        self.now.0 += 1;
        revision.origin.command = command.to_owned();
        let state = &self.cluster.state;
        source::resolve(state, &mut revision);
        for (name, deployment) in revision.all_deployments_mut() {
            let container = &mut deployment.container;
            if !container.image.contains('@') && container.image_pin().is_none() {
                let earlier = lineage::history(state, &app()).into_iter();
                let mut pins = earlier.filter_map(|it| it.deployment(name)?.container.image_pin());
                let digest = self.registry.get(&ImageName::of(container).tag).cloned();
                let new = ImagePin { tag: container.image.clone(), local: None, digest };
                container.set_image_pin(Some(&pins.find(|pin| pin.tag == new.tag).unwrap_or(new)));
            }
        }
        let host = revision.origin.host.clone();
        let options = SubmitOptions {
            retry: command == "up",
            ..SubmitOptions::new(&host, command, self.now)
        };
        next_revision(state, revision, &options)
            .unwrap()
            .map(|next| self.cluster.submit(next))
            .is_some()
    }

    fn up(&mut self) -> bool {
        self.command(revision(0, &self.file), "up")
    }

    fn command(&mut self, revision: Revision, command: &str) -> bool {
        let has_changed = self.submit(revision, command);
        self.settle();
        has_changed
    }

    fn down(&mut self) {
        self.command(Revision { intent: Intent::Remove, ..revision(0, &[]) }, "down");
    }

    fn roll_back_to(&mut self, sequence: u64) {
        let old = lineage::history(&self.cluster.state, &app())
            .into_iter()
            .find(|it| it.sequence == sequence);
        self.command(old.unwrap().open().unwrap(), &format!("rollback to {sequence}"));
    }

    /// Lets the rollout end. Images with a 6 in their tag crash.
    fn settle(&mut self) {
        let crashes = |it: &Deployment| ImageName::of(&it.container).tag.contains('6');
        let all = lineage::history(&self.cluster.state, &app()).into_iter().flat_map(|revision| {
            let bad = revision.deployments.iter().filter(|(_, it)| crashes(it));
            bad.filter_map(|(name, _)| revision.container_hash(name).cloned())
        });
        let bad: BTreeSet<String> = all.collect();
        self.cluster.settle_with(|status| {
            if bad.contains(&status.spec_hash) {
                (status.phase, status.ready, status.failures) = (Phase::Backoff, false, 5);
                (status.restarts, status.exit_code) = (5, Some(1));
            }
        });
    }

    fn due(&self, trigger: Trigger<'_>) -> Vec<checks::Query> {
        let state = &self.cluster.state;
        checks::due(state, &services::all(state), trigger, self.now)
    }

    fn check(&mut self, change: impl Fn(&mut Answer)) {
        self.now.0 += 600;
        for query in self.due(Trigger::User(&BTreeSet::new())) {
            let images = || query.images.iter().map(|(image, _)| image);
            let mut answer = Answer {
                digests: images()
                    .map(|it| (it.tag.clone(), self.registry.get(&it.tag).cloned()))
                    .collect(),
                has: images().map(|it| (it.digest.clone().unwrap(), true)).collect(),
                tags: Some(self.registry.keys().cloned().collect()),
                ..Answer::default()
            };
            change(&mut answer);
            let name = store::check_name(&query.last.repository);
            store(&mut self.cluster.state, name, &query.record(answer, self.now));
        }
    }

    fn decisions(&self) -> AppDecisions {
        self.cluster.look(|view| AppDecisions::of(view, &app(), self.now))
    }

    /// Does what the agent does in one round. Returns the command of the update, or why `web` gets none.
    fn round(&mut self) -> String {
        self.check(|_| {});
        let decisions = self.decisions();
        store(&mut self.cluster.state, store::journal_name(&app()), &decisions.journal);
        let digests =
            decisions.due().map(|(_, it)| (it.exact(), self.registry[&it.tag].clone())).collect();
        if let Some(update) = decisions.update(&self.cluster.state, &digests) {
            assert!(self.command(update.revision, &update.command));
            return update.command;
        }
        match decisions.services.into_iter().find(|(it, _)| it.name.as_str() == "web") {
            Some((_, Decision::Skip(reason))) => reason,
            _ => String::new(),
        }
    }

    #[track_caller]
    fn expect(&mut self, part: &str) {
        let result = self.round();
        assert!(result.contains(part) && result.is_empty() == part.is_empty(), "{result}");
    }

    /// Returns the image of `web` in the current revision.
    fn image(&self) -> ImageName {
        ImageName::of(&self.winner().deployments[&"web".into()].container)
    }

    fn pull(&mut self, tag: &str) {
        for change in pulled::changes(
            &self.cluster.state,
            (&format!("app:{tag}"), &self.registry[tag]),
            self.now,
        ) {
            self.cluster.state.store(&change);
        }
    }
}

#[test]
fn policy_installs_the_newest_image_within_its_level() {
    for (level, expected) in [
        (UpdateLevel::Off, ""),
        (UpdateLevel::Digest, "auto-update web 1.2.3-alpine (new digest)"),
        (UpdateLevel::Patch, "auto-update web 1.2.3-alpine -> 1.2.10-alpine"),
        (UpdateLevel::Minor, "auto-update web 1.2.3-alpine -> 1.3.0-alpine"),
    ] {
        let mut world = World::new("app:1.2.3-alpine", level);
        world.expect("");
        world.publish(&[
            "1.2.3-alpine",
            "1.2.4-alpine",
            "1.2.10-alpine",
            "1.3.0-alpine",
            "1.9.9",
            "2.0.0-alpine",
        ]);
        assert_eq!([world.round(), world.round()], [expected, ""]);
        let listed =
            world.cluster.look(|view| report::outdated(view, world.now)).services.remove(0);
        assert_eq!(listed.major.as_deref(), Some("2.0.0-alpine"));
    }
}

#[test]
fn service_overrides_pull_policy_and_the_cluster() {
    use UpdateLevel::{Digest, Off, Patch};
    for (own, is_daily, cluster, expected) in [
        (None, false, None, Off),
        (None, true, Some(Off), Digest),
        (None, true, Some(Patch), Patch),
        (Some(Off), true, Some(Patch), Off),
        (Some(Digest), false, Some(Patch), Digest),
    ] {
        let mut world = World::with("app:1", Off, |file| {
            file[0].1.auto_update.level = own;
            file[0]
                .1
                .container
                .labels
                .extend(is_daily.then(|| (PULL_INTERVAL_LABEL.into(), DAY.to_string())));
        });
        let rules = UpdateRules { level: cluster, ..UpdateRules::default() };
        store(
            &mut world.cluster.state,
            store::policy_name(),
            &ImagePolicy { rules, weekly_report: None },
        );
        assert_eq!(services::all(&world.cluster.state)[0].level, expected);
        assert_eq!(world.due(Trigger::Schedule).len(), usize::from(expected != Off));
        world.check(|_| {});
        world.now.0 += DAY / 2;
        assert_eq!(world.due(Trigger::Schedule).len(), usize::from(expected != Off && !is_daily));
    }
}

#[test]
fn delay_counts_for_each_version_and_the_window_applies() {
    let mut world = World::with("app:1.0.0", UpdateLevel::Patch, |file| {
        file[0].1.auto_update.after_seconds = Some(3 * DAY);
        file[0].1.auto_update.window = Some("02:00-05:00".to_owned());
    });
    world.publish(&["1.0.1"]);
    world.expect("`1.0.1` is due in 3 days");
    world.now.0 += 2 * DAY;
    world.publish(&["1.0.2"]);
    world.expect("`1.0.2` is due in 3 days");
    world.now.0 += DAY;
    world.expect("`1.0.1` is waiting for the window");
    world.now.0 += 2 * 3600;
    world.expect("1.0.0 -> 1.0.1");
    world.now.0 += 2 * DAY;
    world.expect("1.0.1 -> 1.0.2");
}

#[test]
fn unchanged_file_keeps_the_update_also_after_down() {
    let mut world = World::new("app:1.0.0", UpdateLevel::Patch);
    let deployed = fingerprint(&world.winner());
    for tag in ["1.0.1", "1.0.2"] {
        world.publish(&[tag]);
        world.expect(tag);
    }
    assert_eq!(fingerprint(&world.winner()), deployed, "it is no drift from Git");
    world.pull("1.0.0");
    assert!(!world.up());
    world.down();
    world.up();
    assert_eq!(world.image().tag, "1.0.2");

    world.file[0].1.container.image = "app:1.0.1".to_owned();
    let advice = databases::advice(&world.cluster.state, &revision(0, &world.file));
    assert!(advice[0].message.contains("goes back to `app:1.0.1`"), "{advice:?}");
    world.up();
    world.expect("`1.0.2` was rolled back");
}

#[test]
fn up_takes_the_later_of_a_pull_and_an_update() {
    let mut world = World::new("app", UpdateLevel::Digest);
    for is_pulled in [true, false, true, false] {
        world.publish(&["latest"]);
        match is_pulled {
            true => world.pull("latest"),
            false => world.expect("new digest"),
        }
        assert_eq!(world.up(), is_pulled);
        assert_eq!(world.image().digest.as_ref(), world.registry.get("latest"));
    }
    world.pull("latest");
    assert!(!world.up(), "the same image replaces nothing");
}

#[test]
fn failed_version_is_never_retried_but_its_successor_is() {
    let mut world = World::new("app:1.0.0", UpdateLevel::Patch);
    world.publish(&["1.0.1"]);
    world.expect("-> 1.0.1");
    world.publish(&["1.0.5", "1.0.6"]);
    world.expect("-> 1.0.6");
    assert_eq!(world.cluster.current().rollouts[&"web".into()].stage, Stage::RolledBack);
    world.expect("`1.0.6` was rolled back: replica `web/1`");
    let failures = report::failures(&world.cluster.state);
    assert!(
        matches!(&failures[..], [(subject, text)] if subject == "shop/web" && text.contains("`app:1.0.6`"))
    );
    world.publish(&["1.0.7"]);
    world.expect("1.0.1 -> 1.0.7");
    assert_eq!(report::failures(&world.cluster.state), []);
}

#[test]
fn up_after_a_failed_update_keeps_the_version_that_runs() {
    for goes_down in [false, true] {
        let mut world = World::new("app:1.0.0", UpdateLevel::Patch);
        for tag in ["1.0.1", "1.0.6"] {
            world.publish(&[tag]);
            world.expect(tag);
        }
        if goes_down {
            world.down();
        }
        world.up();
        assert_eq!(world.image().tag, "1.0.1");
        world.expect("`1.0.6` was rolled back");
    }
}

#[test]
fn version_that_fails_after_another_command_counts_as_failed() {
    let mut world = World::new("app:1.0.0", UpdateLevel::Patch);
    world.publish(&["1.0.6"]);
    world.check(|_| {});
    let decisions = world.decisions();
    let digests = decisions.due().map(|(_, it)| (it.exact(), world.registry[&it.tag].clone()));
    let update = decisions.update(&world.cluster.state, &digests.collect()).unwrap();
    world.submit(update.revision, &update.command);
    world.cluster.plan();
    let mut scaled = world.winner();
    scaled.deployments.values_mut().for_each(|it| it.replicas = muster_model::Replicas::Count(3));
    assert!(world.command(scaled, "scale"));
    world.down();
    world.up();
    assert_eq!(world.image().tag, "1.0.0");
}

#[test]
fn rollback_is_not_undone_even_after_the_history_is_gone() {
    for is_automatic in [true, false] {
        let mut world = World::new("app:1.0.0", UpdateLevel::Patch);
        world.publish(&["1.0.0", "1.0.1", "1.0.2"]);
        if is_automatic {
            world.expect("-> 1.0.2");
        } else {
            world.check(|_| {});
            let mut newer = world.winner();
            newer
                .deployments
                .values_mut()
                .for_each(|it| it.container.image = "app:1.0.2".to_owned());
            world.command(newer, "up");
        }
        world.roll_back_to(1);
        world.expect("`1.0.2` was rolled back");
        assert!(!world.up());

        let mut forgetful = Cluster::running(2, world.winner());
        let state = &world.cluster.state;
        store(&mut forgetful.state, store::journal_name(&app()), &store::journal(state, &app()));
        store(&mut forgetful.state, store::check_name("app"), &store::check(state, "app"));
        world.cluster = forgetful;
        world.expect("`1.0.2` was rolled back");
        world.publish(&["1.0.3"]);
        world.expect("-> 1.0.3");
    }
}

#[test]
fn update_keeps_the_scale_and_waits_for_a_quiet_cluster() {
    type Change = fn(&mut World);
    let cases: [(Change, &str); 6] = [
        (|world| world.cluster.kill(2), "is not responding"),
        (|world| world.cluster.change(2, |facts| facts.updates_images = false), "older version"),
        (|world| world.cluster.report(|status| status.ready = false), "`shop/web/1` is not ready"),
        (|world| _ = world.submit(scaled(world, 2), "scale"), "is being changed"),
        (|world| _ = world.command(scaled(world, 0), "scale"), "no running replica"),
        (
            |world| {
                let mut broken = world.winner();
                broken
                    .deployments
                    .values_mut()
                    .for_each(|it| it.container.image = "app:6".to_owned());
                world.command(broken, "up");
            },
            "the last change of `web` is not complete (rolled back)",
        ),
    ];
    fn scaled(world: &World, count: u32) -> Revision {
        let mut revision = world.winner();
        muster_api::edits::scale(&mut revision, "web", count).unwrap();
        revision
    }
    for (change, expected) in cases {
        let mut world = World::new("app:1.0.0", UpdateLevel::Patch);
        world.publish(&["1.0.1"]);
        change(&mut world);
        world.expect(expected);
    }
    let mut world = World::new("app:1.0.0", UpdateLevel::Patch);
    world.command(scaled(&world, 3), "scale");
    world.publish(&["1.0.1"]);
    world.expect("-> 1.0.1");
    assert_eq!(world.cluster.current().assignments.len(), 3);
}

#[test]
fn migrations_go_along_with_their_service() {
    let mut world = World::with("app:1.0.0", UpdateLevel::Patch, |file| {
        let once = Deployment { life: Life::OneShot, ..file[0].1.clone() };
        let mut other = once.clone();
        other.container.image = "tool:1.1.0".to_owned();
        file.extend([("migrate", once), ("other", other)]);
    });
    world.publish(&["1.0.1", "1.1.1"]);
    assert_eq!(world.round(), "auto-update migrate 1.0.0 -> 1.0.1, web 1.0.0 -> 1.0.1");
}

#[test]
fn some_images_are_only_reported() {
    for (image, tag, expected) in [
        ("app:1.0.0@sha256:mine", "1.0.1", "pinned to a digest"),
        ("postgres", "latest", "does not fix the major version"),
        ("mariadb:10.5", "10.11", "another major version"),
    ] {
        let mut world = World::new(image, UpdateLevel::Minor);
        world.publish(&[tag]);
        world.expect(expected);
    }
    let mut world = World::new("app:1.0.0", UpdateLevel::Patch);
    store(&mut world.cluster.state, StoredName::new(StoredKind::Git, "shop"), &());
    world.publish(&["1.0.1"]);
    world.expect("new tags come from its Git repository");
    world.publish(&["1.0.0"]);
    world.expect("web 1.0.0 (new digest)");
}

#[test]
fn app_with_a_volume_is_updated() {
    let mut world = World::with("app:1.0.0", UpdateLevel::Patch, |file| {
        file[0].1.container.mounts.push(volume("data"))
    });
    world.publish(&["1.0.1"]);
    world.expect("web 1.0.0 -> 1.0.1");
    world.cluster.planned_for("wiki", world.cluster.current(), |_| ());
    world.publish(&["1.0.2"]);
    world.expect("app `wiki` uses its data too");
}

#[test]
fn image_that_the_registry_never_had_is_left_alone() {
    let mut world = World::new("app:1.0.0", UpdateLevel::Patch);
    world.publish(&["1.0.0", "1.0.1"]);
    world.check(|answer| answer.has.values_mut().for_each(|has| *has = false));
    assert_eq!(world.decisions().services[0].1, Decision::Nothing);
}

#[test]
fn new_index_with_the_same_image_replaces_nothing() {
    let mut world = World::new("app", UpdateLevel::Digest);
    let old = format!("app@{}", world.registry["latest"]);
    world.publish(&["latest"]);
    let both = [old, format!("app@{}", world.registry["latest"])];
    world
        .cluster
        .change(2, |facts| facts.image_versions = [(ImageVersion::new(1, ""), both.into())].into());
    world.expect("");
}

#[test]
fn failed_check_keeps_its_results_and_honours_the_pause() {
    let mut world = World::new("app:1.0.0", UpdateLevel::Off);
    world.publish(&["1.0.1"]);
    world.check(|_| {});
    assert_eq!(world.due(Trigger::User(&BTreeSet::new())), [], "Docker Hub was just asked");
    let (problem, retry_after) = (Some("busy".to_owned()), Some(Duration::from_secs(DAY)));
    world.check(|answer| {
        *answer = Answer { problem: problem.clone(), retry_after, ..Answer::default() }
    });
    let lines = report::weekly(&world.cluster.look(|view| report::outdated(view, world.now)));
    assert_eq!(lines[0].1, "`shop/web` runs `app:1.0.0`: 1.0.1 (patch)");
    for (seconds, n_due) in [(DAY - 1, 0), (1, 1)] {
        world.now.0 += seconds;
        assert_eq!(world.due(Trigger::User(&BTreeSet::new())).len(), n_due);
    }
}

#[test]
fn refused_update_raises_an_alert_and_is_retried_later() {
    let mut world = World::new("app:1.0.0", UpdateLevel::Patch);
    world.publish(&["1.0.1"]);
    world.check(|_| {});
    let mut decisions = world.decisions();
    decisions.postpone(None, "no room", world.now);
    store(&mut world.cluster.state, store::journal_name(&app()), &decisions.journal);
    world.expect("`1.0.1` was skipped: no room");
    assert!(report::failures(&world.cluster.state)[0].1.ends_with("was skipped: no room"));
    world.now.0 += 3600;
    world.expect("-> 1.0.1");
    world.expect("");
    assert_eq!(report::failures(&world.cluster.state), []);
}
