//! Predictions for small clusters.

use super::*;
use muster_logic::testing::{
    Cluster, app, bind, constraint, dependency, deployment, host, mounting, revision, standby_copy,
    volume,
};
use muster_model::{
    Condition, HostBackups, HostStandbys, Intent, Mount, PullPolicy, Revision, StandbyRules,
    VolumeBackup,
};

const NOW: WallSeconds = WallSeconds(130);

fn prediction(cluster: &Cluster, index: usize) -> Prediction {
    cluster.look(|view| predict(view, &host(index), NOW))
}

/// A cluster with a database on host 1, which is also the host that predicts.
fn database(n_hosts: usize, mount: Mount, standby: Option<StandbyRules>) -> Cluster {
    let mut db = mounting(&[mount]);
    db.placement.data_host = Some(host(1));
    let mut shop = revision(1, &[("db", db)]);
    shop.volumes.values_mut().for_each(|spec| spec.standby = standby);
    let mut cluster = Cluster::running(n_hosts, shop);
    cluster.report_standbys(
        1,
        &HostStandbys { voters: (1..=n_hosts).map(host).collect(), ..HostStandbys::default() },
    );
    cluster
}

#[test]
fn predicted_moves_match_the_plan_after_the_failure() {
    let mut cluster = Cluster::running(3, revision(1, &[("web", deployment("web", 6))]));
    let predicted = prediction(&cluster, 2);
    assert_eq!(predicted.summary, "2 replicas move");
    cluster.kill(2);
    let plan = cluster.settle();
    for impact in predicted.impacts {
        let actual =
            plan.assignments.iter().find(|one| one.replica.to_string() == impact.subject).unwrap();
        assert_eq!(impact.to, Some(cluster.look(|view| view.host_name(&actual.host))));
    }
}

#[test]
fn standby_takes_over_only_with_auto_failover_and_a_majority() {
    for (n_hosts, auto, is_third_dead, outcome) in [
        (3, true, false, "moves"),
        (3, false, false, "waits"),
        (2, true, false, "waits"),
        (3, true, true, "waits"),
    ] {
        let mut cluster = database(
            n_hosts,
            volume("data"),
            Some(StandbyRules { auto, ..StandbyRules::default() }),
        );
        assert_eq!(
            prediction(&cluster, 1).summary,
            "1 volume or path has no copy, 1 replica waits"
        );
        cluster.report_standbys(2, &standby_copy(1, 100));
        if is_third_dead {
            cluster.kill(3);
        }
        assert_eq!(
            prediction(&cluster, 1).summary,
            format!("1 replica {outcome}, writes of the last 30 s are lost")
        );
    }
}

#[test]
fn second_failure_stops_writers_or_takes_the_last_copy() {
    for (dead, summary) in [(3, "1 replica waits"), (1, "1 volume or path has no copy")] {
        let mut cluster = database(
            3,
            volume("data"),
            Some(StandbyRules { auto: true, ..StandbyRules::default() }),
        );
        cluster.report_standbys(2, &standby_copy(1, 100));
        assert_eq!(prediction(&cluster, 2).impacts, []);
        let predicted = cluster.look(|view| {
            let mut view = view.clone();
            view.hosts.get_mut(&host(dead)).unwrap().liveness = Liveness::Dead;
            predict(&view, &host(2), NOW)
        });
        assert_eq!(predicted.summary, summary);
    }
}

#[test]
fn sidecar_moves_with_its_main() {
    let mut sidecar = deployment("sidecar", 2);
    sidecar.joins = Some("web".into());
    sidecar.depends_on.insert("web".into(), dependency(Condition::Started));
    let cluster =
        Cluster::running(2, revision(1, &[("web", deployment("web", 2)), ("sidecar", sidecar)]));
    assert_eq!(prediction(&cluster, 2).summary, "2 replicas move");
}

#[test]
fn path_of_an_app_that_is_down_still_counts() {
    let mut cluster =
        Cluster::running(2, revision(1, &[("web", mounting(&[bind("/srv/photos")]))]));
    cluster.deploy(Revision { intent: Intent::Remove, ..revision(2, &[]) });
    assert_eq!(prediction(&cluster, 1).summary, "1 volume or path has no copy");
}

#[test]
fn backup_limits_the_loss_of_a_volume_but_not_of_a_path() {
    let backup = VolumeBackup { last: Some(WallSeconds(40)), ..VolumeBackup::default() };
    let report = HostBackups {
        volumes: [("shop_data".to_owned(), backup)].into(),
        ..HostBackups::default()
    };
    for (mount, summary) in [
        (volume("data"), "1 replica waits, writes of the last 90 s are lost"),
        (bind("/srv/photos"), "1 volume or path has no copy, 1 replica waits"),
    ] {
        let mut cluster = database(2, mount, None);
        cluster.report_backups(1, &report);
        assert_eq!(prediction(&cluster, 1).summary, summary);
        assert_eq!(prediction(&cluster, 2).impacts, []);
    }
}

#[test]
fn replica_waits_for_an_image_that_no_survivor_has() {
    let mut web = deployment("web", 2);
    web.container.pull_policy = PullPolicy::Never;
    let cluster = Cluster::running(2, revision(1, &[("web", web)]));
    assert_eq!(prediction(&cluster, 2).impacts[0].detail, "no other host has its image `web`");
}

#[test]
fn lost_protection_is_reported_until_it_is_back() {
    let mut cluster = database(3, volume("data"), Some(StandbyRules::default()));
    let apps = |regressions: &mut Regressions, cluster: &Cluster, is_reported| {
        Vec::from_iter(regressions.observe(&[prediction(cluster, 1)], |_| is_reported).into_keys())
    };
    let mut regressions = Regressions::default();
    assert_eq!(apps(&mut regressions, &cluster, false), [], "it was never protected");
    for _ in 0..2 {
        cluster.report_standbys(2, &standby_copy(1, 100));
        assert_eq!(apps(&mut regressions, &cluster, true), []);
        cluster.report_standbys(2, &HostStandbys::default());
        assert_eq!(apps(&mut regressions, &cluster, false), [app()]);
        assert_eq!(apps(&mut regressions, &cluster, true), [app()]);
    }
    assert_eq!(
        apps(&mut Regressions::default(), &cluster, true),
        [app()],
        "a new sender continues"
    );
}

#[test]
fn spread_app_is_named_with_the_move_that_joins_it() {
    let spread = |other: &str, is_constrained: bool| {
        let on = |index: usize, name: &str| {
            let mut one = mounting(&[volume(name)]);
            one.placement.data_host = Some(host(index));
            let here = constraint("node.hostname", &format!("name{index}"));
            one.placement.constraints.extend((index == 1 || is_constrained).then_some(here));
            one
        };
        let cluster =
            Cluster::running(3, revision(1, &[("db", on(1, "rows")), (other, on(2, "files"))]));
        assert!(!prediction(&cluster, 3).summary.contains("spread"));
        let Prediction { summary, impacts, .. } = prediction(&cluster, 1);
        let remedy = impacts.into_iter().find(|impact| impact.subject == "shop");
        assert_eq!(summary.ends_with("app `shop` is spread over several hosts"), remedy.is_some());
        remedy.and_then(|impact| impact.remedy)
    };
    assert_eq!(
        spread("web", false).unwrap(),
        "join its data with `muster volume mv shop_files name1`"
    );
    assert_eq!((spread("web", true), spread("db-replica", false)), (None, None));
}
