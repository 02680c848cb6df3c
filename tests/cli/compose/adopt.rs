//! `muster adopt`, with a fake agent on whose host Docker Compose runs a project.

use muster::model::{ComposeContainer, Intent};

use crate::harness::{Cluster, check};

/// Returns a cluster with a running project.
fn cluster(image: &str) -> Cluster {
    let cluster = Cluster::new(&format!("services: {{web: {{image: '{image}'}}}}\n"));
    let folder = cluster.sandbox.project();
    let container = |name: &str, running| ComposeContainer {
        id: name.to_owned(),
        name: name.to_owned(),
        project: "shop".to_owned(),
        service: "web".to_owned(),
        number: 1,
        running,
        image: image.to_owned(),
        files: vec![folder.join("compose.yaml").to_string_lossy().into_owned()],
        folder: folder.to_string_lossy().into_owned(),
        ..ComposeContainer::default()
    };
    cluster.agent.state().compose = vec![container("shop-web-1", true), container("old", false)];
    cluster
}

#[test]
fn running_project_moves_into_the_cluster() {
    let cluster = cluster("nginx");
    let ended = cluster.succeeds("adopt -y");
    for message in ["shop-web-1", "`web` may have been started from another", "now runs project"] {
        assert!(ended.stderr.contains(message), "{message}: {ended:?}");
    }
    let state = cluster.agent.state();
    let constraints = state.submitted.iter().map(|request| {
        let services = request.revision.deployments.values();
        services.map(|service| service.placement.constraints.len()).sum::<usize>()
    });
    // It starts where the old containers are, and may move afterwards.
    assert_eq!(constraints.collect::<Vec<_>>(), [1, 0]);
    assert_eq!(state.adopting.last().map(|request| request.seconds), Some(180));
    drop(state);
    check(&cluster.run("adopt -q --clean"), 0, "", "");
    assert_eq!(cluster.agent.state().compose.len(), 1);
}

#[test]
fn nothing_changes_without_a_confirmation() {
    let cluster = cluster("nginx");
    cluster.run("adopt shop").assert_exit(1, "--yes");
    assert!(cluster.agent.state().submitted.is_empty());
}

#[test]
fn adopted_app_is_removed_if_it_fails_to_start() {
    let cluster = cluster("broken");
    let output = cluster.run("adopt -y");
    let why = "error: cannot take over project `shop`: `web` does not start";
    output.assert_exit(1, why);
    let state = cluster.agent.state();
    assert_eq!(state.submitted.last().map(|last| last.revision.intent), Some(Intent::Remove));
}

#[test]
fn other_projects_are_listed_and_have_to_be_named() {
    let cluster = cluster("nginx");
    for container in &mut cluster.agent.state().compose {
        "blog".clone_into(&mut container.project);
        "/srv/blog".clone_into(&mut container.folder);
    }
    let table = "PROJECT   RUNNING   FOLDER\nblog      1         /srv/blog\n";
    check(&cluster.run("adopt"), 0, table, "take one over with `muster adopt PROJECT`\n");
    let why = "error: Docker Compose has no project `blogs` on this host\n  hint: did you mean \
               `blog`?\n";
    check(&cluster.run("adopt blogs"), 1, "", why);
}
