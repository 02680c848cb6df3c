//! Rehearsals in small clusters.

use super::*;
use muster_logic::testing::{Cluster, bind, host, mounting, revision, volume};
use muster_model::{DataChoice, ManagedData, Mount, MountSource, PublishedPort, VolumeSpec};

const DATA: &str = "/srv/shop/data";

fn shop(change: impl FnOnce(&mut Deployment)) -> Revision {
    let mut db = mounting(&[volume("data")]);
    change(&mut db);
    revision(1, &[("db", db)])
}

fn plan(file: &Revision) -> Result<Rehearsal, RehearsalError> {
    let mut cluster = Cluster::running(1, file.clone());
    file.volumes.values().for_each(|spec| cluster.add_volume(1, &spec.name));
    cluster.look(|view| Rehearsal::of(view, &file.clone().into()))
}

#[test]
fn nothing_leads_to_a_rehearsal_or_out_of_it() {
    let mut file = shop(|db| {
        db.replicas = Replicas::Count(3);
        db.container_name = Some("postgres".to_owned());
        db.container.labels.insert("traefik.enable".to_owned(), "true".to_owned());
        let port = serde_json::json!({"published": 5432, "target": 5433, "protocol": "tcp", "mode": "ingress"});
        db.ports = vec![serde_json::from_value::<PublishedPort>(port).unwrap()];
    });
    file.networks.values_mut().for_each(|network| network.shared = Some("proxy".to_owned()));
    let (copy, notes) = plan(&file).unwrap().revision(&BTreeMap::new());
    assert!(copy.is_rehearsal() && copy.app.as_str() == "shop-rehearsal");
    assert!(copy.networks.values().all(|network| network.internal && network.shared.is_none()));
    let db = &copy.deployments[&ServiceName::from("db")];
    assert!(db.ports.is_empty() && db.container.labels.is_empty() && db.container_name.is_none());
    assert_eq!(
        (db.replicas, &db.container.expose),
        (Replicas::Count(1), &vec!["5433/tcp".to_owned()])
    );
    assert!(db.networks.values().all(|attachment| attachment.aliases == ["postgres"]));
    assert_eq!(db.placement.constraints[0].value, host(1).as_str());
    assert_eq!(Vec::from_iter(notes), ["other apps are not reachable on network `default`"]);
}

#[test]
fn real_data_is_never_writable() {
    let read_only = |mount| Mount { read_only: true, ..mount };
    let mut file = shop(|db| {
        db.container.mounts.extend([volume("cache"), read_only(volume("models"))]);
        let paths = ["/srv/shop/data/db", "/media", "/etc/localtime", "/var/run/docker.sock"];
        db.container.mounts.extend(paths.map(bind));
    });
    file.volumes.get_mut("cache").unwrap().backup.skip = true;
    file.data.choices.insert("/media".to_owned(), DataChoice::Exclude);
    let spec = VolumeSpec { name: DATA.to_owned(), ..VolumeSpec::default() };
    file.data
        .managed
        .insert(DATA.to_owned(), ManagedData { key: DATA.to_owned(), spec, leader: None });
    let rehearsal = plan(&file).unwrap();
    assert!(rehearsal.clones()[&host(1)].keys().eq([DATA, "shop_data"]));
    let (copy, _) = rehearsal.revision(&[(DATA.to_owned(), "/clone".to_owned())].into());
    let mounts = copy.deployments.values().flat_map(Deployment::mounts).map(|mount| {
        let source = match &mount.source {
            MountSource::Volume { name, .. } => copy.volumes[name].name.clone(),
            other => copy.mounted_path(other).unwrap(),
        };
        format!("{source}{}", if mount.read_only { ":ro" } else { "" })
    });
    let clone = rehearsal.clone_name("shop_data");
    let expected =
        [&clone, "shop_cache:ro", "shop_models:ro", "/clone/db", "/media:ro", "/etc/localtime:ro"];
    assert_eq!(Vec::from_iter(mounts), expected);
    assert!(
        copy.volumes.values().all(|spec| spec.external != (spec.name == clone)),
        "`down -v` keeps them"
    );
}

#[test]
fn service_that_could_reach_the_host_is_refused() {
    for change in [
        (|db| db.container.privileged = true) as fn(&mut Deployment),
        |db| db.container.cap_add = vec!["cap_sys_admin".to_owned()],
        |db| db.container.network_mode = Some("host".to_owned()),
        |db| db.container.pid = Some("host".to_owned()),
        |db| db.replicas = Replicas::Global,
    ] {
        assert!(matches!(plan(&shop(change)), Err(RehearsalError::Unsupported(..))));
    }
}

#[test]
fn only_old_rehearsals_are_abandoned() {
    let (mut copy, _) = plan(&shop(|_| {})).unwrap().revision(&BTreeMap::new());
    let after = |seconds| WallSeconds(copy.origin.at.0 + seconds);
    let (soon, late) = (after(3600), after(3601));
    assert!(!is_abandoned(&copy, soon) && is_abandoned(&copy, late));
    copy.origin.command = "up".to_owned();
    assert!(!is_abandoned(&copy, late));
}
