//! What a host looks for, and when it may stop expecting that data.

use super::*;
use crate::testing::{Cluster, app, bind, mounting, revision, volume};

fn running(mounts: &[muster_model::Mount]) -> Cluster {
    let mut shop = revision(1, &[("db", mounting(mounts))]);
    shop.origin.host = crate::testing::host(1);
    shop.data.folder = Some("/tmp/shop".to_owned());
    Cluster::running(1, shop)
}

#[test]
fn system_and_temporary_paths_are_not_looked_for() {
    let paths = ["/srv/photos", "/tmp/shop/data", "/tmp/cache", "/var/log/db", "/run/db.sock"];
    let mounts: Vec<_> = paths.into_iter().map(bind).chain([volume("data")]).collect();
    let needs = running(&mounts).look(local_needs);
    assert_eq!(Vec::from_iter(needs.keys()), ["/srv/photos", "/tmp/shop/data", "shop_data"]);
    let expected = Need { users: [(app(), 1)].into(), writes: true, is_active: true };
    assert_eq!(needs["shop_data"], expected);
}

#[test]
fn only_down_with_volumes_releases_a_folder_for_all_of_its_apps() {
    for (intent, other, is_free) in [
        (Intent::Remove, None, false),
        (Intent::RemoveWithVolumes, None, true),
        (Intent::RemoveWithVolumes, Some("gallery"), false),
    ] {
        let mut cluster = running(&[bind("/srv/photos")]);
        cluster.submit(Revision { intent, ..revision(2, &[]) });
        cluster.submit(revision(3, &[("db", mounting(&[bind("/srv/photos")]))]));
        let users =
            other.map(AppName::from).into_iter().chain([app()]).map(|app| (app, 1)).collect();
        assert_eq!(cluster.look(|view| is_released(view, &users)), is_free);
        let since = [(app(), 3)].into();
        assert!(cluster.look(|view| is_expected(view, "/srv/photos", &since)));
    }
}

#[test]
fn remedy_can_be_pasted_into_a_shell() {
    assert!(remedy("/srv/data").ends_with("`muster volume forget /srv/data`"));
    assert!(remedy("/srv/anna's data").ends_with(r"forget '/srv/anna'\''s data'`"));
}
