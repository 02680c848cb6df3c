//! Small clusters in which only the content of secrets changes.

use crate::testing::{Cluster, deployment, host, revision, short};
use muster_model::{
    Condition, Dependency, Deployment, FileSpec, Generation, Plan, Reload, Revision, Stage,
};

fn secret(content: &str) -> FileSpec {
    FileSpec {
        target: "/run/secrets/key".to_owned(),
        content: content.to_owned(),
        uid: 0,
        gid: 0,
        mode: 0o444,
        secret: true,
        external: None,
        mount: None,
    }
}

/// Two replicas with this secret.
fn web(content: &str, signal: Option<&str>) -> Deployment {
    let mut web = deployment("a", 2);
    web.reload = signal.map(str::to_owned);
    web.container.files = vec![secret(content)];
    web
}

fn with(sequence: u64, web: Deployment) -> Revision {
    revision(sequence, &[("web", web)])
}

/// A cluster that runs the secret `old`.
fn cluster(signal: Option<&str>) -> Cluster {
    Cluster::running(2, with(1, web("old", signal)))
}

fn generations(plan: &Plan) -> Vec<Generation> {
    plan.assignments.iter().map(|a| a.generation).collect()
}

/// Returns the replicas with another spec than `hash`.
fn changed(plan: &Plan, hash: &str) -> Vec<bool> {
    plan.assignments.iter().map(|a| a.spec_hash != hash).collect()
}

#[test]
fn new_secret_rolls_out_without_replacing_containers() {
    let mut cluster = cluster(Some("SIGHUP"));
    let before = cluster.current();
    let old = before.assignments[0].spec_hash.clone();
    cluster.submit(with(2, web("new", Some("SIGHUP"))));
    let first = cluster.plan().expect("a secret changed");
    assert_eq!(changed(&first, &old), [true, false], "{:?}", short(&first));
    let reload = Reload { made_from: old.clone(), signal: "SIGHUP".to_owned() };
    assert_eq!(first.assignments[0].reload, Some(reload.clone()));
    // The first replica still has its old files, so the next one waits.
    cluster.report(|status| status.spec_hash.clone_from(&old));
    assert_eq!(cluster.plan(), None);
    let after = cluster.settle();
    assert_eq!(changed(&after, &old), [true, true]);
    assert_eq!(generations(&after), generations(&before), "{:?}", short(&after));
    assert!(after.rollouts.is_empty(), "{:?}", after.rollouts);
    // Revert the change, like `muster rollback`.
    let back = cluster.deploy(with(3, web("old", Some("SIGHUP"))));
    assert_eq!(changed(&back, &old), [false, false]);
    assert_eq!(generations(&back), generations(&before));
    assert_eq!(back.assignments[1].reload, Some(reload));
}

#[test]
fn non_file_changes_replace_the_container() {
    let hup = Some("SIGHUP");
    let mut moved = web("new", hup);
    moved.container.files[0].target = "/key".to_owned();
    let mut image = web("new", hup);
    image.container.image = "b".to_owned();
    for (case, next) in
        [("no signal", web("new", None)), ("another place", moved), ("another image", image)]
    {
        let mut cluster = cluster(hup);
        let before = cluster.current();
        let after = cluster.deploy(with(2, next));
        let is_newer = generations(&after).iter().zip(generations(&before)).all(|(a, b)| *a > b);
        assert!(is_newer, "{case}: {:?}", short(&after));
        assert!(after.assignments.iter().all(|a| a.reload.is_none()), "{case}");
    }
}

#[test]
fn older_host_replaces_instead_of_reloading() {
    let mut cluster = cluster(Some("SIGHUP"));
    let before = cluster.current();
    let older = before.assignments[0].host.clone();
    let index = usize::from(older == host(2)) + 1;
    cluster.change(index, |facts| facts.reloads = false);
    let after = cluster.deploy(with(2, web("new", Some("SIGHUP"))));
    for (old, new) in before.assignments.iter().zip(&after.assignments) {
        assert_eq!(new.generation > old.generation, old.host == older, "{:?}", short(&after));
    }
}

#[test]
fn unhealthy_reload_is_rolled_back() {
    let mut cluster = cluster(Some("SIGHUP"));
    let old = cluster.current().assignments[0].spec_hash.clone();
    cluster.submit(with(2, web("bad", Some("SIGHUP"))));
    cluster.plan().expect("a secret changed");
    let plan = cluster.settle_with(|status| {
        if status.spec_hash != old {
            // Its host cannot write the files.
            status.spec_hash.clone_from(&old);
            status.failures = 2;
            status.reason = Some("cannot update its files: no space left".to_owned());
        }
    });
    let rollout = &plan.rollouts[&"web".into()];
    assert_eq!(rollout.stage, Stage::RolledBack);
    let reason = "replica `web/1` cannot update its files: no space left";
    assert_eq!(rollout.reason.as_deref(), Some(reason));
    assert_eq!(changed(&plan, &old), [false, false]);
}

#[test]
fn reload_does_not_restart_dependents() {
    let both = |sequence, content| {
        let mut app = deployment("app", 1);
        let on = Dependency { condition: Condition::Started, required: true, restart: true };
        app.depends_on = [("web".into(), on)].into();
        revision(sequence, &[("web", web(content, Some("SIGHUP"))), ("app", app)])
    };
    let mut cluster = Cluster::new(2);
    let before = cluster.deploy(both(1, "old"));
    let after = cluster.deploy(both(2, "new"));
    assert_eq!(generations(&after), generations(&before), "{:?}", short(&after));
}
