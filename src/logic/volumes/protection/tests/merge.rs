//! A database and the files of another service, which are one set while nothing speaks against it.

use super::*;
use crate::testing::constraint;
use crate::volumes::standby::keepers;
use muster_model::{DataLoss, Deployment, Replicas, StandbyCopy, WallSeconds};

const ROWS: &str = "shop_rows";
const MERGED: &str = "/srv/shop/data shop_rows";
const APART: &str = "/srv/shop/data, shop_rows";

fn photos(sequence: u64, change: impl FnOnce(&mut Deployment)) -> Revision {
    let mut db = mounting(&[volume("rows")]);
    change(&mut db);
    let mut file = revision(sequence, &[("db", db), ("web", mounting(&[bind(DATA)]))]);
    file.volumes.values_mut().for_each(|spec| spec.standby = Some(StandbyRules::default()));
    choosing(file, DATA, DataChoice::Include)
}

fn submitted(cluster: &Cluster, file: Revision) -> SealedRevision {
    let admitted = up(cluster, file, &[]);
    assert!(admitted.conflicts.is_empty() && admitted.located.unplaced.is_empty(), "{admitted:?}");
    admitted.revision
}

/// Lists the data of each standby copy.
fn copies(revision: &SealedRevision) -> String {
    let all =
        groups(revision).into_iter().map(|it| Vec::from_iter(it.volumes.into_keys()).join(" "));
    Vec::from_iter(all.collect::<BTreeSet<_>>()).join(", ")
}

/// Returns three hosts that run the app on the first. Without `merges`, an older version has deployed it.
fn running(merges: bool) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.change(2, |facts| facts.merges_data = merges);
    cluster.deploy(Revision::clone(&submitted(&cluster, photos(1, |_| ()))));
    [DATA, ROWS].iter().for_each(|name| cluster.add_volume(1, name));
    cluster
}

fn report_copy(cluster: &mut Cluster, on: usize, name: &str, volumes: &[&str], size: u64) {
    let volumes = volumes.iter().map(|name| (*name).to_owned()).collect();
    let copy = StandbyCopy { size, ..StandbyCopy::new(volumes, host(1), WallSeconds(100), 0) };
    let copies = [(name.to_owned(), copy)].into();
    cluster.report_standbys(on, &HostStandbys { copies, ..HostStandbys::default() });
}

#[test]
fn new_app_is_one_set_unless_that_would_cost_protection() {
    let check = |file: Revision, expected: &str| {
        assert_eq!(copies(&submitted(&Cluster::new(2), file)), expected);
    };
    check(photos(1, |_| ()), MERGED);
    check(
        photos(1, |db| db.placement.constraints.push(constraint("node.hostname", "name1"))),
        APART,
    );
    check(photos(1, |db| db.container.resources.memory_reserved = 1), APART);
    check(photos(1, |db| db.replicas = Replicas::Count(0)), APART);
    check(choosing(photos(1, |_| ()), DATA, DataChoice::Exclude), ROWS);
    let auto = DataChoice::Rules(StandbyRules { auto: true, ..StandbyRules::default() });
    check(choosing(photos(1, |_| ()), DATA, auto), APART);
}

#[test]
fn existing_data_on_two_hosts_stays_apart() {
    let admitted = up(&Cluster::new(2), photos(1, |_| ()), &[(1, DATA), (2, ROWS)]);
    assert!(admitted.located.unplaced.is_empty(), "{admitted:?}");
    assert_eq!(copies(&admitted.revision), APART);
}

#[test]
fn running_app_is_merged_once_all_its_data_exists() {
    for (n_replicas, expected) in [(0, APART), (1, MERGED)] {
        let file = |sequence| {
            photos(sequence, |db| {
                db.replicas = Replicas::Count(n_replicas);
                db.container.resources.memory_reserved = 1;
            })
        };
        let mut cluster = Cluster::new(2);
        cluster.deploy(Revision::clone(&submitted(&cluster, file(1))));
        assert_eq!(copies(&submitted(&cluster, file(2))), expected);
    }
}

#[test]
fn upgrade_merges_the_sets_into_the_largest_copy() {
    let mut cluster = running(false);
    let before = submitted(&cluster, photos(2, |_| ()));
    assert_eq!(copies(&before), APART);
    let folder_copy = groups(&before).iter().find(|it| it.contains(DATA)).unwrap().copy_name();
    cluster.change(2, |facts| facts.merges_data = true);
    for (large, small) in [(2, 3), (3, 2)] {
        report_copy(&mut cluster, large, &folder_copy, &[DATA], 1 << 40);
        report_copy(&mut cluster, small, ROWS, &[ROWS], 1 << 20);
        let after = submitted(&cluster, photos(2, |_| ()));
        let [group] = &groups(&after)[..] else { panic!("{}", copies(&after)) };
        assert_eq!(group.copy_name(), folder_copy);
        cluster.look(|view| {
            assert_eq!(keepers(view, (&after, group), &host(1), WallSeconds(100)), [&host(large)]);
        });
    }
}

#[test]
fn failed_host_keeps_the_sets_that_its_copies_have() {
    for (merges, copied, expected) in
        [(false, &[ROWS][..], APART), (true, &[ROWS][..], APART), (true, &[DATA, ROWS][..], MERGED)]
    {
        let mut cluster = running(merges);
        cluster.change(2, |facts| facts.merges_data = true);
        report_copy(&mut cluster, 2, ROWS, copied, 1);
        let missing = [(DATA.to_owned(), DataLoss::new("has disappeared"))];
        cluster.change(1, |facts| facts.missing_data = missing.into());
        let winner = cluster.state.winner(&"shop".into()).unwrap();
        let annotated =
            cluster.look(|view| Survey::of(view, Proposal::default()).annotated(winner));
        assert_eq!(copies(&annotated.into()), expected, "{merges} {copied:?}");
    }
}

#[test]
fn blocked_path_leaves_the_set_unless_it_has_a_copy() {
    let mut cluster = running(true);
    let blocked = [(DATA.to_owned(), "cannot be used".to_owned())];
    cluster.change(1, |facts| facts.blocked_paths = blocked.into());
    assert_eq!(copies(&submitted(&cluster, photos(2, |_| ()))), APART);
    report_copy(&mut cluster, 2, ROWS, &[DATA, ROWS], 1);
    assert_eq!(copies(&submitted(&cluster, photos(2, |_| ()))), MERGED);
}
