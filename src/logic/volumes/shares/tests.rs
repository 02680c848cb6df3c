//! Which replicas are single writers, and when another host may take over.

use super::*;
use crate::testing::{Cluster, bind, constraint, deployment, host, revision, templates, volume};
use muster_model::{HostStandbys, Mount};

const SHARE: &str = "/mnt/nas/db";

/// A service that writes to a share of hosts 2 and 3.
fn db(replicas: u32) -> Deployment {
    let mut db = deployment("db", replicas);
    db.container.mounts = vec![bind(SHARE)];
    db.placement.shared.insert(SHARE.to_owned(), [host(2), host(3)].into());
    db
}

fn changed(replicas: u32, change: impl FnOnce(&mut Deployment)) -> Deployment {
    let mut db = db(replicas);
    change(&mut db);
    db
}

#[test]
fn single_writer_requires_exclusive_write_access() {
    let on_host = constraint("node.hostname", "h");
    let own_folders = |db: &mut Deployment| {
        db.container.mounts = vec![bind("/mnt/nas/{{.Task.Slot}}")];
        db.container.templates = Some(templates("db"));
        let hosts = |n| (format!("/mnt/nas/{n}"), [host(2), host(3)].into());
        db.placement.shared = [1, 2].map(hosts).into();
    };
    let reads = Mount { read_only: true, ..bind(SHARE) };
    for (case, db, is_movable) in [
        ("one replica", db(1), Some(true)),
        ("nfs volume", changed(1, |db| db.container.mounts = vec![volume("nfs")]), Some(true)),
        ("a folder each", changed(2, own_folders), Some(true)),
        ("local volume", changed(1, |db| db.container.mounts.push(volume("a"))), Some(false)),
        ("constraint", changed(1, |db| db.placement.constraints.push(on_host)), Some(false)),
        ("two replicas", db(2), None),
        ("read-only", changed(1, |db| db.container.mounts = vec![reads]), None),
        ("start-first", changed(1, |db| db.update.start_first = Some(true)), None),
        ("local path", changed(1, |db| db.placement.shared.clear()), None),
    ] {
        let mut shop = revision(1, &[("db", db.clone())]);
        if let Some(nfs) = shop.volumes.get_mut("nfs") {
            nfs.driver_opts.insert("type".to_owned(), "nfs4".to_owned());
        }
        let found = single_writer(&shop, &db, 1);
        assert_eq!(found.map(|writer| writer.is_movable), is_movable, "{case}");
    }
}

/// Returns a cluster in which the writer's host has died, the assignment, and the number of that host.
fn failed(is_fenced: bool) -> (Cluster, Assignment, usize) {
    let mut cluster = Cluster::new(3);
    cluster.submit(revision(1, &[("db", db(1))]));
    let old = cluster.settle().assignments.remove(0);
    let n = if old.host == host(2) { 2 } else { 3 };
    if is_fenced {
        let writers = [old.replica.clone()].into();
        cluster.report_standbys(n, &HostStandbys { writers, ..HostStandbys::default() });
    }
    cluster.kill(n);
    (cluster, old, n)
}

/// Makes host 1 report that the fencing time of a host has passed.
fn report_lost(cluster: &mut Cluster, n: usize) {
    let lost = [(host(n), cluster.state.last_version(&host(n)))].into();
    cluster.report_standbys(1, &HostStandbys { lost, ..HostStandbys::default() });
}

#[test]
fn single_writer_leaves_a_dead_host_only_once_it_has_stopped() {
    for (is_fenced, is_lost, is_removed, moves) in [
        (true, false, false, false),
        (true, true, false, true),
        // An older agent keeps it running when it is cut off.
        (false, true, false, false),
        (false, false, true, true),
    ] {
        let (mut cluster, old, n) = failed(is_fenced);
        if is_lost {
            report_lost(&mut cluster, n);
        }
        if is_removed {
            cluster.remove(n);
        }
        cluster.plan();
        let plan = cluster.settle();
        assert_eq!(plan.assignments[0].host != old.host, moves, "{plan:?}");
        assert_eq!(plan.waiting.is_empty(), moves, "{plan:?}");
        assert!(plan.away.is_empty(), "the old copy never returns: {plan:?}");
        let is_held = cluster.look(|view| other_writer(view, &old.replica, &host(5 - n)).is_some());
        assert_eq!(is_held, !moves);
        assert_eq!(cluster.look(|view| writers_on(view, &old.host)).is_empty(), moves);
    }
}

#[test]
fn lost_host_may_write_again_after_reporting() {
    let (mut cluster, old, n) = failed(true);
    report_lost(&mut cluster, n);
    assert!(cluster.look(|view| has_stopped(view, &old.host, &old.replica)));
    cluster.change(n, |facts| facts.disk_full = true);
    assert!(!cluster.look(|view| has_stopped(view, &old.host, &old.replica)));
}

#[test]
fn without_automatic_failover_the_reason_names_the_command() {
    let (cluster, old, n) = failed(true);
    let message = cluster.look(|view| explain(view, &old)).unwrap();
    assert!(
        message.contains(SHARE) && message.ends_with(&format!("forget --force name{n}`")),
        "{message}"
    );
}
