//! Test cases for locating data: what hosts have, and the result.

use super::*;
use crate::testing::{Cluster, bind, constraint, deployment, host, revision, templates, volume};
use muster_model::{DataCopy, Mount, Placement, VolumeSpec, WallSeconds};

type Found = BTreeMap<HostId, DataCopies>;

/// The host on which `up` is run, unless a case specifies another host.
const LOCAL_HOST: usize = 1;

/// Data on three hosts: `1:a 3:` means content `a` on host 1 and an empty folder on host 3. A host with `?` does not
/// respond.
fn found(name: &str, text: &str) -> Found {
    let mut found: Found = (1..=3).map(|n| (host(n), DataCopies::new())).collect();
    for word in text.split_whitespace() {
        let (n, content) = word.split_at(1);
        let id = host(n.parse().unwrap());
        if content == "?" {
            found.remove(&id);
            continue;
        }
        let content = content.strip_prefix(':').unwrap();
        let copy = DataCopy {
            empty: content.is_empty(),
            system: content == "system",
            fingerprint: Some(content.to_owned()),
            shared: content.starts_with("nas"),
            ..DataCopy::default()
        };
        found.get_mut(&id).unwrap().insert(name.to_owned(), copy);
    }
    found
}

fn app(mounts: &[Mount]) -> Revision {
    let mut notes = deployment("notes", 1);
    notes.container.mounts.extend(mounts.iter().cloned());
    let mut revision = revision(1, &[("notes", notes)]);
    revision.origin.host = HostId::new("");
    revision
}

fn run_locate(cluster: &Cluster, revision: &Revision, found: &Found) -> (Located, Revision) {
    run_locate_in(None, cluster, revision, Some(LOCAL_HOST), found)
}

/// Like `run_locate`, for a project in `folder` on `origin_host`.
fn run_locate_in(
    folder: Option<&str>,
    cluster: &Cluster,
    revision: &Revision,
    origin_host: Option<usize>,
    found: &Found,
) -> (Located, Revision) {
    let (sealed, origin_host) = (SealedRevision::new(revision.clone()), origin_host.map(host));
    cluster.look(|view| {
        let input =
            LocateInput { view, revision: &sealed, here: origin_host.as_ref(), folder, found };
        let located = locate(input);
        let settled = located.settle(input, revision.clone());
        (located, settled)
    })
}

/// Runs the app after `up` on host `last`, then submits it again on host 1.
#[track_caller]
fn check(mount: &Mount, external: bool, cases: &[(&str, Option<usize>, &str)]) {
    check_from(None, mount, external, cases);
}

/// Like `check`, for a project in this folder.
#[track_caller]
fn check_from(
    folder: Option<&str>,
    mount: &Mount,
    external: bool,
    cases: &[(&str, Option<usize>, &str)],
) {
    for (text, last, expected) in cases {
        let mut cluster = Cluster::new(3);
        let mut requested = app(std::slice::from_ref(mount));
        requested.volumes.values_mut().for_each(|spec| spec.external = external);
        if let Some(last) = last {
            let mut before = requested.clone();
            before.origin.host = host(*last);
            let notes = before.deployments.get_mut(&"notes".into()).unwrap();
            notes.placement.data_host = Some(host(*last));
            cluster.deploy(before);
        }
        let name =
            requested.volumes.values().next().map_or("/srv/notes", |spec| spec.name.as_str());
        let (located, _) =
            run_locate_in(folder, &cluster, &requested, Some(LOCAL_HOST), &found(name, text));
        let message = match (located.unplaced.first(), located.data.values().next()) {
            (Some(unplaced), _) => unplaced.to_string(),
            (None, Some(host)) => host.to_string(),
            (None, None) => "any".to_owned(),
        };
        assert!(message.contains(expected), "{text}, last on {last:?}: {message}, not {expected}");
    }
}

#[test]
fn writable_path_stays_on_the_host_with_its_content() {
    let cases = [
        ("", None, "h1"),
        ("3:a", None, "h3"),
        ("1: 3:a", None, "h3"),
        ("1:a 3:a", None, "h1"),
        ("1:a 3:a", Some(3), "h3"),
        ("1:a 3:b", None, "differs between `name1` and `name3`"),
        ("1:a 3:b", Some(1), "h1"),
        ("1:a 3:b", Some(3), "differs between `name1` and `name3`"),
        ("2:a 3:b", Some(3), "h3"),
        ("1:a 2:a 3:b", Some(2), "h2"),
        ("", Some(3), "h3"),
        ("2:a", Some(3), "h2"),
        ("1:a 3?", Some(3), "h3"),
        ("3?", None, "h1"),
        ("1:system 2:system 3:system", None, "h1"),
        ("1:system 2:system 3:system", Some(2), "h2"),
        ("1:system 2:system 3?", Some(3), "h3"),
        // An older version cannot report its data, and uses its own files.
        ("1? 3:a", None, "h1"),
        ("1? 3:a", Some(3), "h3"),
        ("1? 2:system 3:system", None, "h1"),
    ];
    check(&bind("/srv/notes"), false, &cases);
}

#[test]
fn shared_path_is_usable_on_all_hosts_that_mount_it() {
    let mut cluster = Cluster::new(3);
    let requested = app(&[bind("/mnt/nas")]);
    for (text, expected) in [
        ("1:nas 2: 3:", &[1][..]),
        ("1:nas 3:nas", &[1, 3]),
        // Host 3 may only be down for a moment. Host 2 has other files now.
        ("1:nas 2:a 3?", &[1, 3]),
    ] {
        let found = found("/mnt/nas", text);
        let (located, settled) = run_locate(&cluster, &requested, &found);
        let hosts: Vec<HostId> = expected.iter().map(|n| host(*n)).collect();
        let shared: Vec<HostId> = located.shared.into_values().flatten().collect();
        assert_eq!(shared, hosts, "{text}");
        assert_eq!(located.data.is_empty(), hosts.len() > 1, "{text}: tied to no host");
        if hosts.len() > 1 {
            cluster.deploy(settled);
            let plan = cluster.look(|view| view.plans[&requested.app].clone());
            assert!(
                plan.assignments.iter().all(|assignment| hosts.contains(&assignment.host)),
                "{text}"
            );
        }
    }
}

#[test]
fn unmounted_share_falls_back_to_local_files_only_after_down() {
    let requested = app(&[bind("/mnt/nas")]);
    for (is_down, text, is_shared) in [
        (false, "", true),
        (false, "1:", true),
        (false, "1:a", true),
        (false, "1: 2:nas", true),
        (true, "1:", true),
        (true, "1:a", false),
    ] {
        let mut cluster = Cluster::new(3);
        let (_, settled) = run_locate(&cluster, &requested, &found("/mnt/nas", "1:nas"));
        cluster.deploy(settled);
        if is_down {
            cluster.submit(Revision { intent: Intent::Remove, ..revision(2, &[]) });
        }
        let (located, settled) = run_locate(&cluster, &requested, &found("/mnt/nas", text));
        assert_eq!(located.unplaced, [], "{text}");
        let hosts = settled
            .deployments
            .values()
            .find_map(|deployment| deployment.placement.shared.get("/mnt/nas"));
        assert_eq!(
            hosts.map(|hosts| hosts.contains(&host(1))),
            is_shared.then_some(true),
            "{text}"
        );
    }
}

#[test]
fn read_only_path_uses_the_submitting_host() {
    let cases = [
        ("", None, "h1"),
        ("3:a", None, "h3"),
        ("1:a 3:b", Some(3), "h1"),
        ("1:a 3:a", Some(3), "h3"),
        ("1:a 3?", Some(3), "h1"),
        ("2:a 3:b", None, "differs between `name2` and `name3`"),
    ];
    check(&Mount { read_only: true, ..bind("/srv/notes") }, false, &cases);
}

#[test]
fn project_files_use_the_submitting_host() {
    let cases = [
        ("", None, "h1"),
        ("1:a 3:b", None, "h1"),
        ("1:a 3:b", Some(3), "h1"),
        ("1:a 3?", Some(3), "h1"),
        ("1:a 3:a", Some(3), "h3"),
        // No service starts with an empty folder.
        ("3:b", None, "h3"),
        ("1: 3:b", Some(3), "h3"),
        ("2:a 3:b", None, "differs between `name2` and `name3`"),
    ];
    for folder in ["/srv", "/srv/notes", "/"] {
        check_from(Some(folder), &bind("/srv/notes"), false, &cases);
    }
    let differs = [("1:a 3:b", None, "differs between `name1` and `name3`")];
    check_from(Some("/srv/note"), &bind("/srv/notes"), false, &differs);
}

#[test]
fn modified_project_folder_counts_as_data() {
    let requested = app(&[bind("/srv/notes")]);
    let mut before = requested.clone();
    (before.origin.host, before.origin.at) = (host(3), WallSeconds(100));
    let cluster = Cluster::running(3, before);
    for (changed, expected) in [(100, Some(host(1))), (101, None)] {
        let mut all = found("/srv/notes", "1:a 3:b");
        let copy = all.get_mut(&host(3)).unwrap().get_mut("/srv/notes").unwrap();
        copy.changed = Some(WallSeconds(changed));
        let (located, _) =
            run_locate_in(Some("/srv"), &cluster, &requested, Some(LOCAL_HOST), &all);
        assert_eq!(located.data.values().next(), expected.as_ref(), "changed at {changed}");
        assert_eq!(located.unplaced.is_empty(), expected.is_some(), "changed at {changed}");
    }
}

#[test]
fn abandoned_copy_is_reported() {
    let requested = app(&[bind("/srv/notes")]);
    let mut before = requested.clone();
    before.origin.host = host(3);
    let cluster = Cluster::running(3, before);
    let notes = |text: &str| {
        let all = found("/srv/notes", text);
        let (located, _) =
            run_locate_in(Some("/srv"), &cluster, &requested, Some(LOCAL_HOST), &all);
        notes_of(&located)
    };
    let expected = "`/srv/notes` will be used on `name1`; the copy on `name3`, which was used \
                    before, stays there";
    assert_eq!(notes("1:a 3:b"), [expected]);
    assert_eq!(notes("1:a 3?"), [expected]);
    assert!(notes("1:a 3:a").is_empty());
    assert!(notes("1:a 3:").is_empty());
}

#[test]
fn external_volume_must_exist() {
    let cases = [
        ("", None, "`shop_data`, which does not exist on any host"),
        ("3?", None, "`name3` did not respond and may have it"),
        ("2:", None, "h2"),
        ("3:a", None, "h3"),
        ("2: 3:a", None, "h3"),
        ("1:a 3:b", None, "differs between `name1` and `name3`"),
        ("1:a 3:b", Some(3), "h3"),
        ("3?", Some(3), "h3"),
        ("1?", None, "h1"),
    ];
    check(&volume("data"), true, &cases);
}

#[test]
fn new_volume_may_be_created_on_any_host() {
    let cases = [
        ("", None, "any"),
        ("2:", None, "any"),
        ("3:a", None, "h3"),
        ("1:a 3:b", None, "differs"),
        ("1:a 3:b", Some(3), "h3"),
        ("1:a", Some(3), "h1"),
    ];
    check(&volume("data"), false, &cases);
}

fn on(value: &str) -> Placement {
    Placement { constraints: vec![constraint("node.hostname", value)], ..Placement::default() }
}

#[test]
fn constraint_selects_the_host() {
    let cases = [
        ("1:a 3:b", "h3"),
        (
            "1:a 2:b",
            "which is on `name1` and `name2`, but placement constraints exclude this location",
        ),
        ("1:a", "`name1`, but placement constraints exclude this location"),
        // An empty folder created by a user is a valid choice too.
        ("1:a 3:", "h3"),
        ("", "h3"),
        ("1:a 3?", "h3"),
    ];
    for (text, expected) in cases {
        let mut requested = app(&[bind("/srv/notes")]);
        requested.deployments.get_mut(&"notes".into()).unwrap().placement = on("name3");
        let (located, _) = run_locate(&Cluster::new(3), &requested, &found("/srv/notes", text));
        let message = match located.unplaced.first() {
            Some(unplaced) => unplaced.to_string(),
            None => located.data.values().next().unwrap().to_string(),
        };
        assert!(message.contains(expected), "{text}: {message}, not {expected}");
    }
}

#[test]
fn constraint_may_select_an_unreachable_host() {
    let mut requested = app(&[volume("data")]);
    requested.volumes.values_mut().for_each(|spec| spec.external = true);
    let all = found("shop_data", "3?");
    let locate_for = |requested: &Revision| run_locate(&Cluster::new(3), requested, &all).0;
    let expected = "if it is on `name3`, select that host: `deploy: {placement: {constraints: \
                    [node.hostname == name3]}}`; otherwise, create it on another one: `docker \
                    volume create shop_data`";
    assert_eq!(locate_for(&requested).unplaced[0].hint(), expected);
    requested.deployments.get_mut(&"notes".into()).unwrap().placement = on("name3");
    let located = locate_for(&requested);
    assert_eq!((located.data.values().next(), located.notes.len()), (Some(&host(3)), 0));
}

#[test]
fn services_sharing_data_are_colocated_or_rejected() {
    let with = |mounts: &[Mount]| {
        let mut deployment = deployment("a", 1);
        deployment.container.mounts.extend(mounts.iter().cloned());
        deployment
    };
    let requested = revision(
        1,
        &[
            ("app", with(&[volume("static")])),
            ("proxy", with(&[volume("static"), bind("/root/shop/proxy.py")])),
        ],
    );
    let requested = Revision { origin: app(&[]).origin, ..requested };
    let mut all = found("/root/shop/proxy.py", "1:a 3:a");
    let (located, settled) = run_locate(&Cluster::new(3), &requested, &all);
    assert!(located.data.values().all(|on| *on == host(1)), "{located:?}");
    let data_host_of = |settled: &Revision, service: &str| {
        settled.deployments[&service.into()].placement.data_host.clone()
    };
    assert_eq!((&settled.origin.host, data_host_of(&settled, "app")), (&host(1), None));
    let copy = DataCopy::default();
    all.get_mut(&host(3)).unwrap().insert("shop_static".to_owned(), copy.clone());
    let (located, settled) = run_locate(&Cluster::new(3), &requested, &all);
    assert_eq!(located.bound[&"app".into()], "shop_static");
    assert_eq!((&settled.origin.host, data_host_of(&settled, "app")), (&host(3), Some(host(3))));
    all.get_mut(&host(3)).unwrap().remove("/root/shop/proxy.py");
    let (located, _) = run_locate(&Cluster::new(3), &requested, &all);
    let expected = "services `app` and `proxy` share data and have to run on one host, but need \
                    `/root/shop/proxy.py`, which is on `name1`, and `shop_static`, which is on \
                    `name3`";
    assert_eq!(located.unplaced[0].to_string(), expected);
}

#[test]
fn revision_without_data_changes_is_unmodified() {
    let mut cluster = Cluster::new(3);
    let requested = app(&[bind("/srv/notes"), volume("data")]);
    let all = found("/srv/notes", "3:a");
    let (_, mut first) = run_locate(&cluster, &requested, &all);
    assert_eq!(first.origin.host, host(3));
    first.origin.asked = Some(host(LOCAL_HOST));
    let plan = cluster.deploy(first.clone());
    assert!(plan.assignments.iter().all(|assignment| assignment.host == host(3)), "{plan:?}");
    for origin_host in [Some(1), Some(2), Some(3), None] {
        let (located, again) = run_locate_in(None, &cluster, &requested, origin_host, &all);
        assert_eq!(
            (&again.origin.host, &again.deployments),
            (&host(3), &first.deployments),
            "{origin_host:?}"
        );
        assert_eq!(located.notes, []);
    }
}

#[test]
fn compose_volume_is_used_in_place() {
    let mut cluster = Cluster::new(3);
    let (_, settled) = run_locate(&cluster, &app(&[volume("data")]), &found("shop_data", "3:a"));
    let plan = cluster.deploy(settled);
    assert_eq!(plan.pins["shop_data"], host(3));
    assert_eq!(plan.assignments[0].host, host(3));
}

#[test]
fn per_replica_volumes_are_used_in_place() {
    let mut cluster = Cluster::new(3);
    let mut requested = app(&[volume("data")]);
    requested.volumes.get_mut("data").unwrap().name = "data-{{.Task.Slot}}".to_owned();
    let notes = requested.deployments.get_mut(&"notes".into()).unwrap();
    notes.replicas = Replicas::Count(3);
    notes.container.templates = Some(templates("notes"));
    let mut all = found("data-1", "3:a");
    all.get_mut(&host(1)).unwrap().insert("data-2".to_owned(), DataCopy::default());
    let places = |revision: &Revision| {
        let places = &revision.deployments[&"notes".into()].placement.replica_data;
        places.iter().map(|(name, place)| (name.clone(), place.host.clone())).collect::<Vec<_>>()
    };
    let (located, settled) = run_locate(&cluster, &requested, &all);
    assert_eq!(located.unplaced, []);
    let expected = [("data-1".to_owned(), host(3)), ("data-2".to_owned(), host(1))];
    assert_eq!(places(&settled), expected);
    let plan = cluster.deploy(settled);
    for (name, location) in expected {
        let index: u32 = name.strip_prefix("data-").unwrap().parse().unwrap();
        let replica =
            plan.assignments.iter().find(|assignment| assignment.replica.index == index).unwrap();
        assert_eq!((&replica.host, &plan.pins[&name]), (&location, &location));
    }
    // Another `up` changes nothing.
    assert_eq!(places(&run_locate(&cluster, &requested, &all).1).len(), 2);
    // A silent host may have the third volume.
    cluster.kill(3);
    let silent = found("data-1", "3?");
    let notes = notes_of(&run_locate(&cluster, &requested, &silent).0);
    assert!(
        notes.iter().any(|note| note.contains("service `notes-1` waits for `name3`")),
        "{notes:?}"
    );
}

fn notes_of(located: &Located) -> Vec<String> {
    located.notes.iter().map(ToString::to_string).collect()
}

#[test]
fn remote_client_requires_existing_files() {
    let cluster = Cluster::new(3);
    let requested = app(&[bind("/srv/notes")]);
    for copies in ["2:a", "2:", "1: 2:a"] {
        let (located, _) =
            run_locate_in(None, &cluster, &requested, None, &found("/srv/notes", copies));
        assert_eq!(located.data.values().next(), Some(&host(2)), "{copies}");
    }
    let (located, _) = run_locate_in(None, &cluster, &requested, None, &found("/srv/notes", ""));
    let expected = "service `notes` mounts `/srv/notes`, which does not exist on any host";
    assert_eq!(located.unplaced[0].to_string(), expected);
    // Hosts may not be queried on behalf of a viewer.
    let (located, _) = run_locate_in(None, &cluster, &requested, None, &BTreeMap::new());
    assert_eq!(located, Located::default());
}

#[test]
fn unreachable_hosts_are_reported_once() {
    let mut cluster = Cluster::new(3);
    let requested = app(&[bind("/srv/notes"), volume("data")]);
    let all = found("", "3?");
    let (located, settled) = run_locate(&cluster, &requested, &all);
    let expected = "`/srv/notes` and `shop_data` are not on any host that responded, and start \
                    empty; `name3` did not respond, and it may have the data";
    assert_eq!(notes_of(&located), [expected]);
    cluster.deploy(settled);
    assert_eq!(run_locate(&cluster, &requested, &all).0.notes, []);
}

#[test]
fn service_waits_for_a_dead_host_with_its_data() {
    let requested = app(&[bind("/srv/notes")]);
    let mut before = requested.clone();
    before.origin.host = host(3);
    let mut cluster = Cluster::running(3, before);
    cluster.kill(3);
    let expected = "service `notes` waits for `name3`, which has `/srv/notes` but is not \
                    responding: if it has a standby copy, run `muster volume failover /srv/notes`; \
                    to continue without this data, create it empty on another host \
                    (`mkdir -p /srv/notes`) and select that host: `deploy: {placement: \
                    {constraints: [node.hostname == HOST]}}`";
    assert_eq!(notes(&cluster, &requested, &found("", "3?")), [expected]);
    let mut decided = requested;
    decided.deployments.get_mut(&"notes".into()).unwrap().placement = on("name1");
    let (located, settled) = run_locate(&cluster, &decided, &found("/srv/notes", "1: 3?"));
    assert_eq!(located.unplaced, []);
    let plan = cluster.deploy(Revision { sequence: 2, ..settled });
    assert_eq!(plan.assignments[0].host, host(1), "{plan:?}");
}

fn notes(cluster: &Cluster, requested: &Revision, found: &Found) -> Vec<String> {
    let (located, _) = run_locate(cluster, requested, found);
    let notes = located.notes.iter();
    notes.map(|note| format!("{note}: {}", note.hint().unwrap_or_default())).collect()
}

#[test]
fn data_orphaned_by_a_change_is_reported() {
    let at = |mut mount: Mount| {
        mount.target = "/data".to_owned();
        mount
    };
    let mut before = app(&[at(volume("db")), bind("/srv/conf")]);
    before.origin.host = host(2);
    let cluster = Cluster::running(3, before);
    let all = found("shop_db", "2:a");
    let renamed = "`shop_data` replaces `shop_db` and starts empty; the data of `shop_db` stays on \
                   `name2`: to keep using its data, set `name: shop_db` for the volume `data`";
    assert_eq!(notes(&cluster, &app(&[at(volume("data"))]), &all), [renamed]);
    let dropped = "`shop_db` is no longer used; its data stays on `name2`: ";
    assert_eq!(notes(&cluster, &app(&[]), &all), [dropped]);
    // Nothing was written there.
    assert!(notes(&cluster, &app(&[]), &found("shop_db", "2:")).is_empty());
    let mut same = app(&[at(volume("data"))]);
    same.volumes.insert(
        "data".to_owned(),
        VolumeSpec { name: "shop_db".to_owned(), ..VolumeSpec::default() },
    );
    assert!(notes(&cluster, &same, &all).is_empty(), "another key for the same volume");
}

#[test]
fn data_of_a_renamed_project_is_reported() {
    let cluster = Cluster::running(3, app(&[volume("data")]));
    let mut store = app(&[volume("data")]);
    store.app = "store".into();
    store.volumes.get_mut("data").unwrap().name = "store_data".to_owned();
    let all = found("shop_data", "2:a");
    let expected = "app `shop` has the same services, and keeps its data: `shop_data` on `name2`: \
                    if you renamed the project, add `name: shop` to the Compose file to keep its \
                    data";
    assert_eq!(notes(&cluster, &store, &all), [expected]);
    let services = store.deployments.remove(&"notes".into()).unwrap();
    store.deployments.insert("other".into(), services);
    assert!(notes(&cluster, &store, &all).is_empty());
}
