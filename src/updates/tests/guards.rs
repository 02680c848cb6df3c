//! What a policy passes over, which services move together, and when an image counts as up to date.

use serde_json::{Value, json};

use super::*;
use crate::vetting;
use muster_docker::ImageConfig;
use muster_model::LocalPin;

impl World {
    fn status(&self) -> String {
        let mut all = self.cluster.look(|view| report::outdated(view, self.now)).services;
        all.remove(0).status.unwrap_or_default()
    }

    /// Checks with a registry whose `latest` is this version, and returns the first status.
    fn with_latest(&mut self, version: &str) -> String {
        self.check(|answer| answer.latest = Some((version.to_owned(), Some(version.to_owned()))));
        self.status()
    }
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part) && text.is_empty() == part.is_empty(), "`{text}` lacks `{part}`");
}

#[test]
fn status_says_why_an_image_is_not_known_to_be_up_to_date() {
    for (tag, others, expected) in [
        ("1.2.3", &["1.2.2", "1.3.0-rc1", "1.2.4-a1b2c3d", "1.2", "20250101"][..], ""),
        ("1.2.3", &[], ""),
        ("latest", &["2.0"], ""),
        ("1.2.3-alpine", &["1.2.3", "1.2.2-alpine"], ""),
        (
            "1.2.3-buster",
            &["1.2.2-buster", "1.4.0"],
            "no newer tag has the same form, but there is `1.4.0`",
        ),
        ("1.2.3-build7", &["1.2.4-build9"], "but there is `1.2.4-build9`"),
        ("v1.2.3", &["v1.2.2", "1.3.0"], "but there is `1.3.0`"),
        ("1.0.0-beta.8", &["1.0.0"], "but there is `1.0.0`"),
        ("sha-4f2a9c1", &[], "only its digest was checked"),
    ] {
        let mut world = World::new(&format!("app:{tag}"), UpdateLevel::Minor);
        world.publish(others);
        world.expect("");
        assert_has(&world.status(), expected);
    }
    type Change = fn(&mut Answer);
    let cases: [(Change, &str); 5] = [
        (|it| it.problem = Some("busy".to_owned()), "the last check failed"),
        (|it| it.tags = Some(Vec::new()), "does not list this tag"),
        (|it| it.extent.is_cut = true, "too many tags"),
        (|it| it.digests.values_mut().for_each(|it| *it = None), "no longer has this tag"),
        (|it| it.has.values_mut().for_each(|it| *it = false), "`muster pull` and `muster up`"),
    ];
    for (change, expected) in cases {
        let mut world = World::new("app:1.0", UpdateLevel::Off);
        world.check(change);
        assert_has(&world.status(), expected);
    }
    let mut world = World::new("app:1.0", UpdateLevel::Off);
    world.check(|_| {});
    world.now.0 += 30 * DAY;
    assert_has(&world.status(), "the last check was 30 days ago");
}

#[test]
fn digest_from_the_registry_stays_known_after_it_is_deleted() {
    let mut world = World::new("app", UpdateLevel::Digest);
    let pinned = world.registry["latest"].clone();
    world.publish(&["latest"]);
    assert!(world.due(Trigger::Schedule)[0].knows(&pinned));
}

#[test]
fn copied_image_has_the_digest_that_another_host_knows() {
    let mut world = World::with("app:1.0.0", UpdateLevel::Patch, |file| {
        let (version, host) = (ImageVersion::new(7, ""), muster_logic::testing::host(1));
        let local = Some(LocalPin { version, host, platform: "linux/amd64".to_owned() });
        file[0].1.container.set_image_pin(Some(&ImagePin {
            tag: "app:1.0.0".to_owned(),
            local,
            digest: None,
        }));
    });
    assert_has(&world.status(), "built or loaded locally");
    let references = ["other@sha256:0".to_owned(), format!("app@{}", world.registry["1.0.0"])];
    world.cluster.change(2, |facts| {
        facts.image_versions = [(ImageVersion::new(7, ""), references.into())].into()
    });
    world.publish(&["1.0.1"]);
    world.expect("1.0.0 -> 1.0.1");
}

#[test]
fn pre_releases_are_not_installed() {
    let mut world = World::new("app:1.2.0-rc1", UpdateLevel::Minor);
    world.publish(&["1.3.0-rc1"]);
    world.expect("`1.3.0-rc1` is a pre-release");

    let mut world = World::new("caddy:2.10-alpine", UpdateLevel::Minor);
    world.publish(&["2.11-alpine"]);
    world.now.0 += 90 * DAY;
    assert_has(&world.with_latest("2.10.2"), "may be a pre-release: `latest` is still `2.10.2`");
    assert_has(&world.with_latest("2.11.1"), "updating to `2.11-alpine`");

    let mut world = World::new("n8n:1.1.0", UpdateLevel::Minor);
    world.publish(&["1.1.1", "1.2.0", "1.3.0"]);
    assert_has(&world.with_latest("1.2.0"), "updating to `1.2.0`");
    assert_has(&world.with_latest("1.0.0"), "may be a pre-release");
    world.now.0 += 30 * DAY;
    assert_has(&world.with_latest("1.0.0"), "updating to `1.3.0`");
}

#[test]
fn rejected_image_is_passed_over_for_the_next_best() {
    let mut world = World::new("app:1.2.2", UpdateLevel::Minor);
    world.publish(&["1.8.1259"]);
    world.check(|_| {});
    let mut decisions = world.decisions();
    let (service, image) = decisions.due().map(|(a, b)| (a.clone(), b.clone())).next().unwrap();
    decisions.reject(&service, &image, "is old".to_owned(), world.now);
    store(&mut world.cluster.state, store::journal_name(&app()), &decisions.journal);
    world.expect("`1.8.1259` is old");
    world.publish(&["1.3.0"]);
    world.expect("1.2.2 -> 1.3.0");
}

#[test]
fn configuration_shows_older_builds_pre_releases_and_other_c_libraries() {
    let at = |year: u32| json!({"created": format!("{year}-01-01T00:00:00Z")});
    let env = |variable: &str| json!({"config": {"Env": [variable]}});
    let label = |name: &str, value: &str| json!({"config": {"Labels": {name: value}}});
    let version = |value| label("org.opencontainers.image.version", value);
    let [bookworm, trixie] =
        ["PG_VERSION=16.4-1.pgdg120+2", "PG_VERSION=16.10-1.pgdg13+1"].map(env);
    let alpine =
        json!({"history": [{"created_by": "ADD alpine-minirootfs-3.22.1-x86_64.tar.gz /"}]});
    let layers = |top: &str| json!({"rootfs": {"diff_ids": ["base", top]}});
    for (image, tag, old, new, expected) in [
        ("app:1.2.2", "1.8.1259", at(2023), at(2022), "was built before"),
        ("app:latest", "latest", at(2023), at(2022), "was built before"),
        ("app:1.2.2", "1.2.3", at(2023), at(2023), ""),
        ("app:1.2.2", "1.2.3", at(2023), at(1970), ""),
        (
            "caddy:2.10",
            "2.11",
            at(1970),
            version("v2.11.0-beta.1"),
            "is the pre-release `v2.11.0-beta.1`",
        ),
        ("caddy:2", "2", at(1970), version("v2.11.0-beta.1"), "is the pre-release"),
        ("caddy:2.10", "2.11", at(1970), version("v2.11.1"), ""),
        ("app:2.10", "2.11", at(1970), version("9.0.0-beta"), ""),
        ("postgres:16.4", "16.10", bookworm.clone(), trixie.clone(), "from Debian 12 to Debian 13"),
        (
            "pgvector/pgvector:pg16",
            "pg16",
            bookworm.clone(),
            trixie.clone(),
            "from Debian 12 to Debian 13",
        ),
        ("postgres:16", "16", bookworm.clone(), env("PG_VERSION=16.9-1.pgdg12+1"), ""),
        ("postgres:16", "16", Value::Null, trixie, "may have another C library"),
        ("postgres:16", "16", layers("old"), layers("new"), ""),
        ("postgres:16-bookworm", "16-bookworm", Value::Null, bookworm, ""),
        ("timescale/timescaledb:2.14.1-pg16", "2.15.0-pg16", alpine.clone(), alpine, ""),
        (
            "bitnami/postgresql:16",
            "16",
            env("OS_FLAVOUR=debian-11"),
            env("OS_FLAVOUR=debian-12"),
            "to Debian 12",
        ),
        ("mariadb:11.4", "11.4", Value::Null, at(2023), ""),
        ("app:1", "1", Value::Null, label("diun.enable", "false"), "opts out of updates"),
    ] {
        let mut service =
            services::all(&World::new(image, UpdateLevel::Minor).cluster.state).remove(0);
        service.has_own_level = false;
        let old = old.is_object().then(|| ImageConfig::from_json(&old));
        let found = vetting::objection(&service, tag, old.as_ref(), &ImageConfig::from_json(&new));
        assert_has(&found.unwrap_or_default(), expected);
    }
}

/// Deploys `web` and `worker`.
fn pair(web: &str, worker: &str, change: impl FnOnce(&mut Deployment)) -> World {
    World::with(web, UpdateLevel::Minor, |file| {
        let mut second = file[0].1.clone();
        second.container.image = worker.to_owned();
        change(&mut second);
        file.push(("worker", second));
    })
}

#[test]
fn images_with_one_version_are_updated_together() {
    let mut world = pair("a/server:v1.1.0", "b/worker:v1.1.0-cuda", |_| {});
    world.publish(&["v1.1.1"]);
    world.expect("`v1.1.1` is waiting for `worker`, which shares its version");
    world.publish(&["v1.1.1-cuda", "v1.1.2-cuda"]);
    world.expect("auto-update web v1.1.0 -> v1.1.1, worker v1.1.0-cuda -> v1.1.1-cuda");

    world.publish(&["v1.1.2", "v1.1.3", "v1.1.3-cuda"]);
    world.check(|_| {});
    let mut decisions = world.decisions();
    let image = decisions.due().last().unwrap().1.clone();
    decisions.postpone(Some(&image), "no platform", world.now);
    store(&mut world.cluster.state, store::journal_name(&app()), &decisions.journal);
    world.expect("`v1.1.3-cuda` was skipped: no platform");

    type Change = fn(&mut Deployment);
    let cases: [(_, _, Change, _); 5] = [
        (
            "a/web:1.1",
            "a/tool:1.1",
            |it| it.life = Life::OneShot,
            "web 1.1 -> 1.2, worker 1.1 -> 1.2",
        ),
        (
            "a/web:1.1",
            "a/tool:1.1",
            |it| it.auto_update.level = None,
            "its level `off` offers no such",
        ),
        ("a/web:1.1", "b/tool:1.1", |it| it.auto_update.level = None, "auto-update web 1.1 -> 1.2"),
        ("redis:1.1", "nginx:1.1", |it| it.auto_update.level = None, "auto-update web 1.1 -> 1.2"),
        ("a/web:1.1", "a/web:1.1", |it| it.auto_update.level = None, "auto-update web 1.1 -> 1.2"),
    ];
    for (web, worker, change, expected) in cases {
        let mut world = pair(web, worker, change);
        world.publish(&["1.2"]);
        world.expect(expected);
    }
}

#[test]
fn labels_of_other_tools_turn_the_inherited_policy_off() {
    for (label, value, own, expected) in [
        (
            "com.centurylinklabs.watchtower.enable",
            "false",
            None,
            "watchtower.enable` turns updates off",
        ),
        ("com.centurylinklabs.watchtower.monitor-only", "True", None, "turns updates off"),
        ("diun.enable", "0", None, "turns updates off"),
        ("diun.enable", "true", None, "updating"),
        ("diun.enable", "false", Some(UpdateLevel::Patch), "updating"),
    ] {
        let mut world = World::with("db:1.0.0", UpdateLevel::Off, |file| {
            file[0].1.auto_update.level = own;
            file[0].1.container.labels.insert(label.to_owned(), value.to_owned());
        });
        let rules = UpdateRules { level: Some(UpdateLevel::Minor), ..UpdateRules::default() };
        store(
            &mut world.cluster.state,
            store::policy_name(),
            &ImagePolicy { rules, weekly_report: None },
        );
        world.publish(&["1.0.1"]);
        world.check(|_| {});
        assert_has(&world.status(), expected);
    }
}

#[test]
fn odd_tags_of_public_images_do_not_mislead_a_policy() {
    for (image, others, latest, expected) in [
        ("linuxserver/jellyfin:10.11.4", &["2021.12.16"][..], "10.11.4", ""),
        ("octoprint/octoprint:1.6.1", &["5512.0.0"], "1.6.1", ""),
        ("emby/embyserver:4.9.0.12", &["4.9.0.9"], "4.9.0.12", ""),
        ("duplicati/duplicati:2.2.0.3", &["2.2.0.105"], "2.2.0.3", "may be a pre-release"),
        ("docker.io/library/redis:7.2.4", &["7.2.5"], "7.2.5", "updating to `7.2.5`"),
    ] {
        let mut world = World::new(image, UpdateLevel::Minor);
        world.publish(others);
        assert_has(&world.with_latest(latest), expected);
        let listed = world.cluster.look(|view| report::outdated(view, world.now));
        assert_eq!(listed.services[0].newer().is_empty(), expected.is_empty(), "{image}");
    }
}
