//! Predicted effects of draining a host, compared with the following plans.

use std::collections::BTreeSet;

use super::*;
use crate::testing::{Cluster, deployment, host, mounting, revision, volume};
use muster_model::{Availability, HostWanted};

fn drained(number: u64) -> HostWanted {
    HostWanted { number, availability: Availability::Drain, labels: None }
}

/// Returns lines such as `web/1: moves to h2` for every replica that leaves host 1.
fn describe_drain(cluster: &Cluster) -> Vec<String> {
    let leavers = cluster.look(|view| drain_outcomes(view, &host(1)));
    let one = |(replica, fate): &(ReplicaId, DrainOutcome)| {
        let fate = match fate {
            DrainOutcome::Moves(to) => format!("moves to {to}"),
            DrainOutcome::Ends => "ends".to_owned(),
            DrainOutcome::HasData { data, fits: Some(fits) } => {
                format!("has {data}, fits on {fits}")
            }
            DrainOutcome::HasData { data, fits: None } => format!("has {data}"),
            DrainOutcome::NoHostFits(waiting) => waiting.to_string(),
        };
        format!("{}/{}: {fate}", replica.service, replica.index)
    };
    leavers.iter().map(one).collect()
}

#[test]
fn drain_reports_an_outcome_per_replica() {
    let mut cluster = Cluster::new(2);
    let mut every = deployment("every", 1);
    every.replicas = Replicas::Global;
    let mut db = deployment("db", 1);
    db.container.mounts.push(volume("data"));
    cluster.add_volume(1, "shop_data");
    let mut large = deployment("large", 2);
    large.container.resources.memory_reserved = 5 << 30;
    let web = deployment("web", 4);
    cluster.deploy(revision(1, &[("db", db), ("every", every), ("large", large), ("web", web)]));
    assert_eq!(describe_drain(&cluster), [""; 0], "nothing leaves an active host");
    cluster.want(2, 1, drained(1));
    let description = describe_drain(&cluster);
    let begin = |message: &str| description.iter().filter(|line| line.contains(message)).count();
    assert_eq!(begin("db/1: has shop_data, fits on h2"), 1, "{description:?}");
    assert_eq!(begin("every/1: ends"), 1, "{description:?}");
    assert_eq!(
        begin("drained (`name1`), not enough free CPU or memory (`name2`)"),
        1,
        "{description:?}"
    );
    assert!(begin("moves to h2") >= 1, "{description:?}");
}

#[test]
fn drain_preview_matches_the_plan() {
    let mut cluster = Cluster::running(3, revision(1, &[("web", deployment("web", 6))]));
    cluster.want(3, 1, drained(1));
    let expected: BTreeSet<String> = describe_drain(&cluster).into_iter().collect();
    assert_eq!(expected.len(), 2, "{expected:?}");
    let plan = cluster.settle();
    let moved = plan.assignments.iter().filter(|a| a.generation.0 > 1);
    let moved: BTreeSet<String> = moved
        .map(|a| format!("{}/{}: moves to {}", a.replica.service, a.replica.index, a.host))
        .collect();
    assert_eq!(moved, expected);
    assert_eq!(describe_drain(&cluster), [""; 0]);
}

#[test]
fn data_of_an_app_is_drained_to_one_host() {
    let mut cluster = Cluster::new(5);
    let names = ["a", "b", "c", "d"];
    names.iter().for_each(|name| cluster.add_volume(1, &format!("shop_{name}")));
    cluster.deploy(revision(1, &names.map(|name| (name, mounting(&[volume(name)])))));
    cluster.want(2, 1, drained(1));
    let description = describe_drain(&cluster);
    let targets: BTreeSet<_> =
        description.iter().map(|line| line.split_once("fits on ").unwrap().1).collect();
    assert_eq!((description.len(), targets.len()), (4, 1), "{description:?}");
}
