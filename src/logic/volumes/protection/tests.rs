//! Surveys of small clusters.

mod merge;

use super::*;
use crate::placement::locate::LocateInput;
use crate::testing::{Cluster, bind, host, host_number, mounting, revision, standby_copy, volume};
use crate::volumes::admission::{Admitted, admit};
use crate::volumes::removal::Removal;
use crate::volumes::standby::{groups, written_groups};
use crate::volumes::uses::local_uses;
use muster_model::{
    AnonymousVolume, DataChoice, DataCopy, HostStandbys, Intent, Mount, StandbyRules,
};

const PROJECT: &str = "/srv/shop";
const DATA: &str = "/srv/shop/data";

fn shop(sequence: u64, mounts: &[Mount]) -> Revision {
    let mut all = revision(sequence, &[("db", mounting(mounts))]);
    all.data.folder = Some(PROJECT.to_owned());
    all
}

fn survey(cluster: &Cluster, choices: &[(&str, bool)]) -> Survey {
    let choices =
        choices.iter().map(|(name, is_included)| ((*name).to_owned(), *is_included)).collect();
    let settings = Protection { standby: Some(StandbyRules::default()), choices };
    cluster.look(|view| {
        Survey::of(view, Proposal { settings: Some(&settings), ..Proposal::default() })
    })
}

/// Runs `up` on host 1, while these hosts have these paths, each with other content.
fn up(cluster: &Cluster, revision: Revision, paths: &[(usize, &str)]) -> Admitted {
    let alive =
        (1..=2).map(host).filter(|id| cluster.look(|view| view.liveness(id)) == Liveness::Alive);
    let mut found: BTreeMap<_, _> = alive.map(|id| (id, DataCopies::new())).collect();
    for (n, path) in paths {
        found.get_mut(&host(*n)).unwrap().insert((*path).to_owned(), DataCopy::default());
    }
    let (sealed, here) = (SealedRevision::new(revision.clone()), host(1));
    cluster.look(|view| {
        admit(
            LocateInput {
                view,
                revision: &sealed,
                here: Some(&here),
                folder: Some(PROJECT),
                found: &found,
            },
            revision,
        )
    })
}

fn choosing(mut revision: Revision, path: &str, choice: DataChoice) -> Revision {
    revision.data.choices.insert(path.to_owned(), choice);
    revision
}

#[test]
fn paths_are_copied_by_location_and_choice() {
    let check = |paths: &[&str], choices: &[(&str, bool)], expected: &str| {
        let file = shop(1, &Vec::from_iter(paths.iter().map(|path| bind(path))));
        let annotated = survey(&Cluster::running(2, file.clone()), choices).annotated(&file);
        let copied =
            groups(&annotated.into()).into_iter().flat_map(|group| group.volumes.into_keys());
        assert_eq!(Vec::from_iter(copied).join(" "), expected, "{paths:?} {choices:?}");
    };
    check(&[DATA, "/srv/shop/data/db"], &[], DATA);
    check(&[DATA, "/var/log", "/dev/dri", "/srv/shop/app.sock", "/"], &[("/srv", true)], DATA);
    check(&[PROJECT], &[], "");
    check(&[DATA, "/media/films"], &[], "");
    check(&[DATA, "/media/films"], &[("/media", false)], DATA);
    check(&["/media/a", "/media/b"], &[("/media", true), ("/media/b", false)], "/media/a");
    check(&[DATA, "/srv"], &[("/srv", false)], DATA);
    check(&[DATA, "/srv/shop/cache"], &[("/srv/shop/cache", false)], DATA);
}

#[test]
fn file_overrides_the_default() {
    let rules = |file| survey(&Cluster::running(2, file), &[]).sets[0].rules;
    let mut file = shop(1, &[volume("db"), bind(DATA)]);
    assert_eq!(rules(choosing(file.clone(), "shop_db", DataChoice::Exclude)), None);
    let own = Some(StandbyRules { copies: 2, every: 3600, auto: true, sync: false });
    file.volumes.get_mut("db").unwrap().standby = own;
    assert_eq!(rules(file), own);
}

#[test]
fn apps_share_a_path_only_on_the_same_host() {
    for (n, expected) in [(1, vec![None]), (2, vec![Some(Blocker::Ambiguous(DATA.to_owned())); 2])]
    {
        let mut cluster = Cluster::running(2, shop(1, &[bind(DATA)]));
        let mut plan = cluster.current();
        plan.assignments[0].host = host(n);
        cluster.planned_for("wiki", plan, |_| ());
        assert_eq!(
            Vec::from_iter(survey(&cluster, &[]).sets.into_iter().map(|set| set.blocker)),
            expected
        );
    }
}

#[test]
fn new_app_starts_beside_its_excluded_path() {
    let mut cluster = Cluster::new(2);
    let file = choosing(shop(1, &[bind(DATA), bind("/media")]), DATA, DataChoice::Include);
    let admitted = up(&cluster, choosing(file, "/media", DataChoice::Exclude), &[(2, "/media")]);
    assert_eq!(cluster.deploy(Revision::clone(&admitted.revision)).assignments[0].host, host(2));
}

#[test]
fn new_mount_cannot_end_existing_copies() {
    let mut cluster = Cluster::new(2);
    let file = |mounts: &[Mount]| choosing(shop(1, mounts), DATA, DataChoice::Include);
    cluster.deploy(Revision::clone(&up(&cluster, file(&[bind(DATA)]), &[]).revision));
    let refused = up(&cluster, file(&[bind(DATA), bind("/media")]), &[]).conflicts;
    assert!(refused[0].hint().contains("volume include /media"), "{refused:?}");
    let outer = choosing(file(&[bind(DATA), bind(PROJECT)]), PROJECT, DataChoice::Include);
    assert!(up(&cluster, outer, &[]).conflicts[0].to_string().contains("would become a part of"));
}

#[test]
fn new_mount_needs_a_free_path_on_another_host() {
    const OWN: &str = "/srv/shop/own";
    let mut cluster = Cluster::new(2);
    let file = |mounts: &[Mount]| choosing(shop(1, mounts), DATA, DataChoice::Include);
    cluster.deploy(Revision::clone(&up(&cluster, file(&[bind(DATA)]), &[]).revision));
    let conflicts = |paths| up(&cluster, file(&[bind(DATA), bind(OWN)]), paths).conflicts;
    assert_eq!(conflicts(&[(1, DATA), (1, OWN)]), []);
    let refused = conflicts(&[(1, DATA), (1, OWN), (2, OWN)]);
    assert!(refused[0].to_string().contains("also exists on host `name2`"), "{refused:?}");

    cluster.add_volume(1, DATA);
    let handed_over = [(DATA.to_owned(), host(1))].into();
    cluster.report_standbys(2, &HostStandbys { handed_over, ..HostStandbys::default() });
    cluster.kill(2);
    let conflicts = |paths| up(&cluster, file(&[bind(DATA), bind(OWN)]), paths).conflicts;
    assert_eq!(conflicts(&[(1, DATA), (1, OWN)]), []);
    let refused = conflicts(&[(1, DATA)]);
    assert!(refused[0].to_string().contains("`name2` is not responding"), "{refused:?}");
}

#[test]
fn folder_of_another_app_stays_with_the_shared_one() {
    const OWN: &str = "/srv/shop/own";
    let file = |mounts: &[Mount]| choosing(shop(1, mounts), DATA, DataChoice::Include);
    let mut cluster = Cluster::new(2);
    let both = up(&cluster, file(&[bind(DATA), bind(OWN)]), &[]).revision;
    let plan = cluster.deploy(Revision::clone(&both));
    cluster.planned_for("wiki", plan, |_| ());
    let located = up(&cluster, file(&[bind(DATA)]), &[(1, DATA), (2, OWN)]).located;
    assert!(located.data.values().eq([&host(1); 2]), "{located:?}");
}

#[test]
fn new_app_finds_a_folder_that_has_moved() {
    let mut cluster = Cluster::new(2);
    cluster.add_volume(2, DATA);
    let handed_over = [(DATA.to_owned(), host(2))].into();
    cluster.report_standbys(1, &HostStandbys { handed_over, ..HostStandbys::default() });
    let alone = up(&cluster, shop(1, &[bind(DATA)]), &[]).located;
    assert!(alone.data.values().eq([&host(2)]), "{alone:?}");
    let apart = up(&cluster, shop(1, &[bind(DATA), bind("/media")]), &[(1, "/media")]).located;
    assert!(apart.unplaced[0].to_string().contains("which is on `name2`"), "{apart:?}");
}

#[test]
fn stale_folder_is_not_used_even_through_another_path() {
    let mut cluster = Cluster::new(2);
    cluster.deploy(Revision::clone(&up(&cluster, shop(1, &[bind(DATA)]), &[]).revision));
    (1..=2).for_each(|n| cluster.add_volume(n, DATA));
    cluster.report_standbys(
        1,
        &HostStandbys {
            handed_over: [(DATA.to_owned(), host(2))].into(),
            ..HostStandbys::default()
        },
    );
    let inner = "/srv/shop/data/db";
    let found = [(1, DATA), (2, DATA), (1, inner), (2, inner), (1, PROJECT)];
    for path in [DATA, inner] {
        let located = up(&cluster, shop(2, &[bind(path)]), &found).located;
        assert!(located.data.values().eq([&host(2)]), "{located:?}");
    }
    let outer =
        up(&cluster, choosing(shop(2, &[bind(PROJECT)]), PROJECT, DataChoice::Include), &found);
    assert!(outer.conflicts[0].to_string().contains("is incomplete"));
}

#[test]
fn replica_with_an_earlier_revision_counts_as_a_writer() {
    let file = shop(1, &[bind(DATA)]);
    let mut cluster = Cluster::running(2, file.clone());
    let old = cluster.current().assignments.remove(0);
    cluster.deploy(survey(&cluster, &[]).annotated(&Revision { sequence: 2, ..file }));
    assert_eq!(cluster.look(|view| written_groups(view, &old, &mounting(&[bind(DATA)]))).len(), 1);
}

#[test]
fn volume_cannot_pass_for_a_folder() {
    let mut file = shop(1, &[volume("db")]);
    file.volumes.get_mut("db").unwrap().name = "/root".to_owned();
    assert_eq!(
        up(&Cluster::new(2), file, &[]).conflicts[0].to_string(),
        "invalid volume name `/root`"
    );
}

#[test]
fn anonymous_volume_stays_managed_until_its_replica_has_followed() {
    let (file, name) = (shop(1, &[]), "shop_db-1_0123456789ab");
    let mut cluster = Cluster::running(2, file.clone());
    let from = host_number(&cluster.current().assignments[0].host);
    let volume = AnonymousVolume {
        app: file.app.clone(),
        service: "db".into(),
        key: "anonymous:db/1:/data".into(),
    };
    cluster
        .change(from, |facts| facts.anonymous_volumes = [(name.to_owned(), volume.clone())].into());
    cluster.deploy(survey(&cluster, &[]).annotated(&Revision { sequence: 2, ..file }));
    cluster.change(3 - from, |facts| facts.anonymous_volumes = [(name.to_owned(), volume)].into());
    cluster.report_standbys(
        from,
        &HostStandbys {
            handed_over: [(name.to_owned(), host(3 - from))].into(),
            ..HostStandbys::default()
        },
    );
    let is_managed = |cluster: &Cluster| {
        cluster.look(|view| Survey::of(view, Proposal::default())).sets[0].is_active
    };
    assert!(is_managed(&cluster));
    assert_eq!(cluster.settle().assignments[0].host, host(3 - from));
    assert!(!is_managed(&cluster));
}

#[test]
fn shared_folder_keeps_its_copies_when_its_project_is_down() {
    let mut cluster = Cluster::new(2);
    let plan = cluster.deploy(Revision::clone(&up(&cluster, shop(1, &[bind(DATA)]), &[]).revision));
    cluster.planned_for("wiki", plan, |wiki| wiki.data.folder = None);
    cluster.submit(Revision { intent: Intent::Remove, ..revision(2, &[]) });
    assert!(survey(&cluster, &[]).sets[0].is_active);
    assert!(!survey(&cluster, &[(DATA, false)]).sets[0].is_active);
}

#[test]
fn removal_keeps_the_copy_of_shared_data() {
    for (mount, name) in [(bind(DATA), DATA), (volume("data"), "shop_data")] {
        let file = shop(1, &[mount]);
        let protected = survey(&Cluster::running(2, file.clone()), &[]).annotated(&file);
        let mut cluster = Cluster::running(2, protected);
        let mut report = standby_copy(1, 100);
        report.copies.values_mut().for_each(|copy| copy.volumes = [name.to_owned()].into());
        cluster.report_standbys(2, &report);
        let kept = |cluster: &Cluster| cluster.look(|view| Removal::of(view, &file.app)).copies;
        assert!(kept(&cluster).is_empty());
        cluster.planned_for("wiki", cluster.current(), |_| ());
        assert_eq!(kept(&cluster), ["shop_data.standby".to_owned()].into());
    }
}

/// Returns a cluster in which `wiki` mounts a folder of `shop`, which had these other mounts and is down.
fn with_shop_down(mounts: &[Mount]) -> Cluster {
    let mut cluster = Cluster::new(2);
    let file = shop(1, &[&[bind(DATA)], mounts].concat());
    let plan = cluster.deploy(Revision::clone(&up(&cluster, file, &[]).revision));
    [DATA, "/srv/shop/own", "shop_db"].iter().for_each(|name| cluster.add_volume(1, name));
    cluster.planned_for("wiki", plan, |wiki| {
        wiki.deployments.values_mut().for_each(|one| one.container.mounts.truncate(1));
        wiki.volumes.clear();
    });
    cluster.submit(Revision { intent: Intent::Remove, ..revision(2, &[]) });
    cluster
}

/// Returns the data of the only set, which has to be copied.
fn copied(cluster: &Cluster, choices: &[(&str, bool)]) -> String {
    let Survey { sets } = survey(cluster, choices);
    assert!(
        matches!(&sets[..], [set] if set.is_active && set.leader.as_str() == "wiki"),
        "{sets:?}"
    );
    Vec::from_iter(sets[0].data.keys().cloned()).join(" ")
}

#[test]
fn data_of_an_app_that_is_down_stays_with_a_shared_folder() {
    let mut cluster = with_shop_down(&[volume("db"), bind("/srv/shop/own")]);
    assert_eq!(copied(&cluster, &[]), "/srv/shop/data /srv/shop/own shop_db");
    let missing = [("/srv/shop/own".to_owned(), "has disappeared".to_owned())];
    cluster.change(1, |facts| facts.blocked_paths = missing.into());
    assert_eq!(copied(&cluster, &[]), "/srv/shop/data shop_db");
    cluster.change(1, |facts| _ = facts.volumes.remove("shop_db"));
    cluster.add_volume(2, "shop_db");
    assert_eq!(copied(&cluster, &[]), DATA, "its volume is already elsewhere");
}

#[test]
fn listing_names_the_app_that_mounts_data() {
    let mut cluster = with_shop_down(&[volume("db")]);
    let wiki = cluster.state.winner(&"wiki".into()).unwrap().clone();
    let annotated = survey(&cluster, &[]).annotated(&wiki);
    cluster.submit(Revision { sequence: wiki.sequence + 1, ..annotated });
    let apps = |name: &str| Vec::from_iter(cluster.look(local_uses).remove(name).unwrap().apps);
    assert_eq!((apps("shop_db"), apps(DATA)), (vec!["shop".into()], vec!["wiki".into()]));
}

#[test]
fn listing_tells_an_old_volume_from_the_one_that_a_down_app_would_use() {
    let mut cluster = Cluster::new(2);
    cluster.add_volume(2, "shop_data");
    cluster.deploy(revision(1, &[("db", mounting(&[volume("data")]))]));
    cluster.submit(Revision { intent: Intent::Remove, ..revision(2, &[]) });
    cluster.settle();
    cluster.add_volume(1, "shop_data");
    let listed = |cluster: &Cluster| {
        let users = cluster.look(local_uses).remove("shop_data").unwrap();
        (users.host, users.has_diverged, users.is_at_risk)
    };
    assert_eq!(listed(&cluster), (Some(host(2)), true, false));
    cluster.kill(2);
    assert_eq!(listed(&cluster), (Some(host(2)), true, true));
}

#[test]
fn app_that_is_down_never_blocks_a_running_one() {
    let cluster = with_shop_down(&[volume("db"), bind("/media")]);
    assert_eq!(copied(&cluster, &[]), DATA);
    assert_eq!(copied(&cluster, &[("/media", false)]), "/srv/shop/data shop_db");
    assert_eq!(copied(&cluster, &[("/media", false), ("shop_db", false)]), DATA);
}
