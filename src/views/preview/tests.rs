//! Previews of changes, and the effect of further changes on rollouts.

use super::*;
use muster_api::{ErrorKind, RolloutDecision};
use muster_logic::revisions::next::{SubmitOptions, next_revision};
use muster_logic::testing::{Cluster, app, deployment, host, revision};
use muster_model::{
    Condition, ContainerAction, ContainerRequest, Dependency, Deployment, FailureAction, FileSpec,
    Health, Held, Hold, HostId, ManualReplicas, Phase, RolloutOrder, Stage, UpdatePolicy,
};

fn web(image: &str, replicas: u32) -> Revision {
    revision(0, &[("web", deployment(image, replicas))])
}

/// Returns a cluster of one host that runs `first`.
fn settled(first: Revision) -> Cluster {
    let mut cluster = Cluster::new(1);
    cluster.submit(Revision { sequence: 1, ..first });
    cluster.settle();
    cluster
}

/// Returns a cluster in which `b` was rolled back to `a`.
fn rolled_back() -> Cluster {
    let mut cluster = Cluster::new(1);
    cluster.submit(Revision { sequence: 1, ..web("a", 2) });
    let old = cluster.settle().assignments[0].spec_hash.clone();
    cluster.submit(Revision { sequence: 2, ..web("b", 2) });
    for _ in 0..20 {
        cluster.report(|status| {
            if status.spec_hash != old {
                (status.health, status.ready) = (Health::Unhealthy, false);
            }
        });
        cluster.plan();
    }
    let stage = cluster.current().rollouts[&"web".into()].stage;
    assert_eq!(stage, Stage::RolledBack);
    cluster
}

fn plain(me: &HostId) -> SubmitOptions<'_> {
    SubmitOptions::new(me, "up", WallSeconds(7))
}

fn next(
    cluster: &Cluster,
    requested: Revision,
    options: &SubmitOptions<'_>,
) -> Result<Option<Revision>, ApiError> {
    next_revision(&cluster.state, requested, options).map_err(revision_error)
}

fn attempt(revision: &Revision) -> u32 {
    revision.deployments[&"web".into()].attempt
}

#[test]
fn rolled_back_revision_is_retried_on_request() {
    let (mut cluster, me) = (rolled_back(), host(1));
    let (plain, retry) = (plain(&me), SubmitOptions { retry: true, ..plain(&me) });
    assert_eq!(next(&cluster, web("b", 2), &plain), Ok(None), "nothing is to change");
    let again = next(&cluster, web("b", 2), &retry).unwrap().unwrap();
    assert_eq!((again.sequence, attempt(&again)), (3, 1));
    let scaled = next(&cluster, web("b", 3), &plain).unwrap().unwrap();
    assert_eq!(attempt(&scaled), 0, "another number is no other try");
    let other = next(&cluster, web("c", 2), &retry).unwrap().unwrap();
    assert_eq!(attempt(&other), 0);
    // An unrelated change keeps the current attempt.
    cluster.submit(again);
    let scaled = next(&cluster, web("b", 3), &plain).unwrap().unwrap();
    assert_eq!(attempt(&scaled), 1);
}

#[test]
fn replica_out_of_restarts_is_retried_on_request() {
    let (mut cluster, me) = (settled(web("a", 1)), host(1));
    let (plain, retry) = (plain(&me), SubmitOptions { retry: true, ..plain(&me) });
    assert_eq!(next(&cluster, web("a", 1), &retry), Ok(None), "it runs");
    cluster.report(|status| {
        (status.phase, status.ready, status.exit_code) = (Phase::Failed, false, Some(1));
    });
    assert_eq!(next(&cluster, web("a", 1), &plain), Ok(None));
    let again = next(&cluster, web("a", 1), &retry).unwrap().unwrap();
    assert_eq!(attempt(&again), 1);
}

/// Returns `web` with a change.
fn web_with(change: impl FnOnce(&mut Deployment)) -> Revision {
    let mut revision = web("a", 2);
    change(revision.deployments.get_mut(&"web".into()).unwrap());
    revision
}

#[test]
fn container_request_is_numbered_and_survives_later_changes() {
    let (mut cluster, me) = (settled(web("a", 2)), host(1));
    let options = plain(&me);
    let restart = ContainerRequest { number: 0, action: ContainerAction::restart(None) };
    let again = || web_with(|web| web.request = Some(restart.clone()));
    let number = |revision: &Revision| {
        revision.deployments[&"web".into()].request.as_ref().map(|request| request.number)
    };
    let first = next(&cluster, again(), &options).unwrap().unwrap();
    assert_eq!(number(&first), Some(2));
    cluster.submit(first);
    assert_eq!(next(&cluster, web("a", 2), &options), Ok(None), "`up` changes nothing");
    let second = next(&cluster, again(), &options).unwrap().unwrap();
    assert_eq!(number(&second), Some(3), "each one counts");
}

#[test]
fn plan_shows_that_up_starts_a_stopped_service() {
    let (mut cluster, me) = (settled(web("a", 2)), host(1));
    let held = Some(Hold { state: Held::Stopped, timeout: None });
    let stopped = next(&cluster, web_with(|web| web.held = held), &plain(&me)).unwrap().unwrap();
    cluster.submit(stopped);
    cluster.plan();
    let up = next(&cluster, web("a", 2), &plain(&me)).unwrap().unwrap();
    let changes = cluster.look(|view| changes_of(view, &up.clone().into()));
    let actual: Vec<(&str, &str)> =
        changes.iter().map(|change| (change.subject.as_str(), change.reason.as_str())).collect();
    let reason = "it was stopped, and starts again";
    assert_eq!(actual, [("web/1", reason), ("web/2", reason)]);
}

#[test]
fn older_host_cannot_stop_containers() {
    let (mut cluster, me) = (Cluster::new(1), host(1));
    cluster.change(1, |facts| facts.holds = false);
    cluster.submit(Revision { sequence: 1, ..web("a", 2) });
    cluster.settle();
    let held = Some(Hold { state: Held::Stopped, timeout: None });
    let refused = next(&cluster, web_with(|web| web.held = held), &plain(&me)).unwrap_err();
    assert_eq!(refused.message, "host `name1` runs an older version, which cannot do this");
}

#[test]
fn revision_records_its_author_and_host() {
    let (cluster, me, other_host) = (rolled_back(), host(1), host(2));
    let options = SubmitOptions { by: Some("anna"), asked: Some(&other_host), ..plain(&me) };
    let created = next(&cluster, web("c", 2), &options);
    let origin = created.unwrap().unwrap().origin;
    assert_eq!((origin.by.as_deref(), origin.asked), (Some("anna"), Some(host(2))));
    assert_eq!((origin.host, origin.at), (host(1), WallSeconds(7)));
    let options = SubmitOptions { asked: Some(&me), ..plain(&me) };
    let created = next(&cluster, web("c", 2), &options).unwrap().unwrap();
    assert_eq!(created.origin.asked, None, "that is where its files are");
}

#[test]
fn decision_requires_a_rollout_and_survives_unrelated_changes() {
    let decided = |order| RolloutDecision { service: "web".into(), order };
    let (me, promote) = (host(1), decided(RolloutOrder::Promote));
    let (plain, promoting) = (plain(&me), SubmitOptions { order: Some(&promote), ..plain(&me) });
    let error_message = |result: Result<Option<Revision>, ApiError>| result.unwrap_err().message;
    let cluster = rolled_back();
    let late = next(&cluster, web("b", 2), &promoting);
    assert_eq!(error_message(late), "the update of service `web` is already being rolled back");
    let mut cluster = Cluster::new(1);
    let update = UpdatePolicy { failure_action: FailureAction::Pause, ..UpdatePolicy::default() };
    let with = |image: &str, replicas| {
        let mut revision = web(image, replicas);
        revision.deployments.get_mut(&"web".into()).unwrap().update = update;
        revision
    };
    cluster.submit(Revision { sequence: 1, ..with("a", 2) });
    cluster.settle();
    let none = next(&cluster, with("a", 2), &promoting);
    assert_eq!(error_message(none), "service `web` is not being updated");
    let unknown = RolloutDecision { service: "mail".into(), order: RolloutOrder::Abort };
    let unknown = next(&cluster, with("a", 2), &SubmitOptions { order: Some(&unknown), ..plain });
    assert_eq!(error_message(unknown), format!("app `{}` has no service `mail`", app()));
    cluster.submit(Revision { sequence: 2, ..with("b", 2) });
    cluster.plan().unwrap();
    cluster.report(|status| {
        if status.generation.0 == 2 {
            (status.health, status.ready) = (Health::Unhealthy, false);
        }
    });
    cluster.plan().unwrap();
    let forced = next(&cluster, with("b", 2), &promoting).unwrap().unwrap();
    let order = |revision: &Revision| revision.deployments[&"web".into()].order;
    assert_eq!(order(&forced), Some(RolloutOrder::Force), "some failed, and it goes on");
    cluster.submit(forced);
    let scaled = next(&cluster, with("b", 3), &plain).unwrap().unwrap();
    assert_eq!(order(&scaled), Some(RolloutOrder::Force));
    let other = next(&cluster, with("c", 3), &plain).unwrap().unwrap();
    assert_eq!(order(&other), None);
}

#[test]
fn manual_scale_is_numbered_and_survives_an_update() {
    use muster_model::{Autoscale, ScaleBehavior};
    let (mut cluster, me) = (Cluster::new(1), host(1));
    let plain = plain(&me);
    let with = |image: &str, asked: Option<(u32, u32)>| {
        let mut revision = web(image, 1);
        let web = revision.deployments.get_mut(&"web".into()).expect("it is there");
        web.autoscale = Some(Autoscale {
            min: 1,
            max: 9,
            rules: Vec::new(),
            interval_ms: 15_000,
            tolerance: 0.1,
            up: ScaleBehavior::up(),
            down: ScaleBehavior::down(),
            asked: asked.map(|(replicas, number)| ManualReplicas { replicas, number }),
        });
        revision
    };
    let manual_replicas = |revision: &Revision| {
        let rules = revision.deployments[&"web".into()].autoscale.as_ref();
        rules.and_then(|rules| rules.asked).map(|manual| (manual.replicas, manual.number))
    };
    let mut submit = |revision: Revision| {
        let next = next(&cluster, revision, &plain).expect("nothing is wrong with it");
        let found = next.as_ref().map(manual_replicas);
        if let Some(next) = next {
            cluster.submit(next);
        }
        found
    };
    assert_eq!(submit(with("a", Some((4, 0)))), Some(Some((4, 1))));
    assert_eq!(submit(with("a", None)), None, "the file says nothing new");
    assert_eq!(submit(with("b", None)), Some(Some((4, 1))));
    assert_eq!(submit(with("b", Some((4, 0)))), Some(Some((4, 2))), "asked for again");
    // An older revision requests nothing any more.
    assert_eq!(submit(with("a", Some((4, 1)))), Some(Some((4, 2))));
}

#[test]
fn preview_includes_deferred_removals() {
    let mut web = deployment("web:1", 1);
    let dependency = Dependency { condition: Condition::Healthy, required: true, restart: false };
    web.depends_on.insert("db".into(), dependency);
    let mut cluster = Cluster::new(2);
    cluster.submit(revision(1, &[("db", deployment("db:1", 1)), ("web", web)]));
    cluster.settle();
    cluster.report(|status| status.container = Some("c".to_owned()));
    let shown = |requested: Revision| {
        let changes = cluster.look(|view| changes_of(view, &requested.into()));
        changes.into_iter().map(|change| (change.action, change.subject)).collect::<Vec<_>>()
    };
    let gone = ["db/1", "web/1"].map(|subject| (Action::Remove, subject.to_owned()));
    for intent in [Intent::Remove, Intent::RemoveWithVolumes] {
        let changes = shown(Revision { intent, ..revision(2, &[]) });
        assert!(gone.iter().all(|one| changes.contains(one)), "{changes:?}");
    }
    let changes = shown(revision(2, &[("other", deployment("other:1", 1))]));
    assert!(gone.iter().all(|one| changes.contains(one)), "{changes:?}");
}

#[test]
fn retried_submit_does_not_conflict_with_itself() {
    let (mut cluster, me) = (Cluster::new(1), host(1));
    cluster.submit(Revision { sequence: 1, ..web("a", 2) });
    let seen = cluster.state.winner(&app()).unwrap().id().clone();
    let options = SubmitOptions { expected: Some(&seen), retry: true, ..plain(&me) };
    let created = next(&cluster, web("b", 2), &options).unwrap().unwrap();
    cluster.submit(created);
    assert_eq!(next(&cluster, web("b", 2), &options), Ok(None));
    for (options, image) in [
        (options, "c"),
        (SubmitOptions { by: Some("anna"), ..options }, "b"),
        (SubmitOptions { command: "scale", ..options }, "b"),
    ] {
        assert_eq!(next(&cluster, web(image, 2), &options).unwrap_err().kind, ErrorKind::Conflict);
    }
}

#[test]
fn replicas_that_only_get_new_secrets_are_reloaded() {
    let revision_with = |secret: &str, signal: Option<&str>| {
        let mut requested = web("a", 2);
        let web = requested.deployments.get_mut(&"web".into()).unwrap();
        web.reload = signal.map(str::to_owned);
        web.container.files = vec![FileSpec {
            target: "/run/secrets/key".to_owned(),
            content: secret.to_owned(),
            uid: 0,
            gid: 0,
            mode: 0o444,
            secret: true,
            external: None,
            mount: None,
        }];
        requested
    };
    let cluster = settled(revision_with("old", None));
    let shown = |secret, signal| {
        let next = SealedRevision::new(Revision { sequence: 2, ..revision_with(secret, signal) });
        let changes = cluster.look(|view| changes_of(view, &next)).into_iter();
        changes.map(|change| (change.action, change.reload, change.reason)).collect::<Vec<_>>()
    };
    let reason = "only its secrets or configs changed; it receives SIGHUP";
    assert_eq!(
        shown("new", Some("SIGHUP")),
        [
            (Action::Replace, true, reason.to_owned()),
            (Action::Replace, true, format!("{reason} after other replicas")),
        ]
    );
    assert!(shown("new", None).iter().all(|(_, reload, _)| !reload));
    let [(_, reload, reason)] = &shown("old", Some("SIGHUP"))[..] else { panic!("not one change") };
    assert!(!reload && reason.starts_with("`web.x-reload"), "no replica changes: {reason}");
}

#[test]
fn finished_run_is_kept_while_its_job_exists() {
    use muster_model::{Job, Life, RestartPolicy, RunAction, RunRequest, Variant};
    let with = |image: &str, manual: bool| {
        let mut deployment = deployment(image, 1);
        (deployment.restart, deployment.life) = (RestartPolicy::Never, Life::OneShot);
        let job = Job { deployment, manual, schedule: Vec::new() };
        Revision { jobs: [("tidy".into(), job)].into(), ..web("a", 1) }
    };
    let mut cluster = settled(with("job:1", true));
    let wish = RunAction::Run { of: "tidy".into(), variant: Variant::default() };
    cluster.ask(1, &[RunRequest { number: 1, wish, by: None }]);
    cluster.plan().expect("it begins");
    cluster.report(|status| {
        if status.replica.service.as_str() == "tidy" {
            (status.phase, status.ready, status.exit_code) = (Phase::Completed, false, Some(0));
        }
    });
    cluster.plan().expect("it is over");
    let shown = |requested: Revision| {
        let next = SealedRevision::new(Revision { sequence: 2, ..requested });
        let changes = cluster.look(|view| changes_of(view, &next)).into_iter();
        changes.map(|change| (change.action, change.subject)).collect::<Vec<_>>()
    };
    let job = |action| (action, "job tidy".to_owned());
    assert_eq!(shown(with("job:1", true)), []);
    assert_eq!(shown(with("job:2", true)), [job(Action::Replace)]);
    assert_eq!(shown(with("job:1", false)), [job(Action::Replace)]);
    let gone = [(Action::Remove, "tidy/1".to_owned()), job(Action::Remove)];
    assert_eq!(shown(web("a", 1)), gone);
}

#[test]
fn replacement_lists_the_changed_settings() {
    let cluster = settled(web("a", 1));
    let reason = |change: &dyn Fn(&mut Deployment)| {
        let mut next = Revision { sequence: 2, ..web("a", 1) };
        change(next.deployments.get_mut(&"web".into()).expect("it is there"));
        let changes = cluster.look(|view| changes_of(view, &next.into()));
        changes.into_iter().map(|change| change.reason).collect::<Vec<_>>()
    };
    assert_eq!(reason(&|web| web.container.image = "b".to_owned()), ["`image` changed"]);
    let several = reason(&|web| {
        web.container.image = "b".to_owned();
        web.container.user = Some("nobody".to_owned());
        web.container.hostname = Some("web".to_owned());
        web.container.working_dir = Some("/srv".to_owned());
    });
    assert_eq!(several, ["`hostname`, `image`, `user` and 1 more changed"]);
}

#[test]
fn end_of_backups_is_listed() {
    let mut app = revision(2, &[("web", deployment("a", 1))]);
    let cluster = settled(app.clone());
    app.deployments.get_mut(&"web".into()).unwrap().backup.volumes.skip = true;
    let changes = cluster.look(|view| changes_of(view, &app.into()));
    assert_eq!(Vec::from_iter(changes.iter().map(|it| &it.subject)), ["backups of web"]);
}

#[test]
fn changed_route_is_listed_but_an_unchanged_companion_is_not() {
    let sidecar = Deployment { joins: Some("web".into()), ..deployment("b", 1) };
    let mut app = revision(2, &[("web", deployment("a", 1)), ("sidecar", sidecar)]);
    let cluster = settled(app.clone());
    app.deployments.get_mut(&"web".into()).unwrap().routes.push(Default::default());
    let changes = cluster.look(|view| changes_of(view, &app.into()));
    assert_eq!(Vec::from_iter(changes.iter().map(|it| &it.subject)), ["sites of web"]);
}
