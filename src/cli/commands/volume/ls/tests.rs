//! Tests of the tables, from what hosts list.

use serde_json::{Value, json};

use super::*;
use crate::commands::volume::names::MountedData;
use muster_model::{Snapshot, WallSeconds};

const NOW: u64 = 1_800_000_000;

fn volume(name: &str, more: Value) -> Value {
    let mut view = json!({
        "name": name, "driver": "local", "app": "shop", "size": 5_000_000, "containers": [], "apps": [],
    });
    let Value::Object(more) = more else { unreachable!("fields are given as an object") };
    more.into_iter().for_each(|(key, value)| view[key] = value);
    view
}

fn used(name: &str) -> Value {
    volume(name, json!({"apps": ["shop"], "containers": ["shop-db-1"]}))
}

fn described(name: &str, about: &str) -> Value {
    volume(name, json!({"about": about}))
}

fn hosts(all: &[&[Value]]) -> Value {
    let host = |(index, volumes)| json!({"host": format!("h{}", index + 1), "volumes": volumes});
    json!({"hosts": Vec::from_iter(all.iter().enumerate().map(host)), "silent": []})
}

fn backups(host: &str, volumes: Value) -> Value {
    json!({"settings": null, "hosts": [{"host": host, "volumes": volumes}]})
}

/// Compares the output at 80 columns. The file of `shop` has the volume `db` and the folder `./data`.
#[track_caller]
fn check(all: Value, backups: Option<Value>, expected: &str) {
    check_with(all, backups, None, expected);
}

#[track_caller]
fn check_with(all: Value, backups: Option<Value>, snapshots: Option<&[Snapshot]>, expected: &str) {
    let mounted = |name: &str, in_file: &str| MountedData {
        app: "shop".into(),
        service: "db".into(),
        name: name.to_owned(),
        in_file: in_file.to_owned(),
        is_writable: true,
        is_on_file_server: false,
        has_database: in_file == "db",
        standby: None,
    };
    let names = DataNames(vec![mounted("shop_db", "db"), mounted("/srv/shop/data", "./data")]);
    let all = serde_json::from_value(all).unwrap();
    let backups = backups.map(|backups| serde_json::from_value(backups).unwrap());
    let path = UnlistedData { name: "/srv/shop/data".to_owned(), host: "h1".to_owned() };
    let (unlisted, backups, now) =
        ([(path, Some(12_000))].into(), backups.as_ref(), WallSeconds(NOW));
    let listing =
        rows::of(&Sources { all: &all, names: &names, unlisted, backups, snapshots, now });
    assert_eq!(render(&listing, Some(80)), expected.trim_start_matches('\n'));
}

#[test]
fn unprotected_data_has_the_names_of_its_file() {
    let expected = "
APP    VOLUME   HOST   SIZE   STANDBY COPY   BACKUP
shop   ./data   h1     12kB   none           none
shop   db       h1     5MB    none           none";
    let lost_and_found = volume("lost+found", json!({"app": null}));
    check(hosts(&[&[used("shop_db"), lost_and_found]]), Some(backups("h1", json!([]))), expected);
}

#[test]
fn each_part_of_a_standby_copy_is_beside_its_data() {
    let about = "standby copy from `h1`, 40 s old, with `/srv/shop/data`, `shop_db`";
    let copies = ["shop_db.standby", "/srv/shop/.data.standby-0123abcd"];
    let mut all = hosts(&[
        &[used("shop_db"), used("/srv/shop/data")],
        &copies.map(|name| described(name, about)),
    ]);
    all["databases"] = json!([{"app": "shop", "service": "db", "host": "h1", "standby": "h2", "state": "in_sync"}]);
    let saved = json!([
        {"volume": "shop_db", "apps": [], "last": NOW - 120},
        {"volume": "/srv/shop/data", "apps": [], "last": NOW - 7200, "failure": "disk full"},
    ]);
    let expected = "
APP    VOLUME   HOST   SIZE   STANDBY COPY   BACKUP
shop   ./data   h1     5MB    h2, 40 s old   failed; last 2h ago
shop   db       h1     5MB    h2, in sync    2m ago";
    check(all, Some(backups("h1", saved)), expected);
}

#[test]
fn data_of_a_silent_host_is_known_from_its_copies() {
    let about = "standby copy from `h9`, 3 min old";
    let copies = [
        "shop_db.standby",
        "/srv/shop/.data.standby-0123abcd",
        "folder-data-0123456789abcdef.standby",
    ];
    let expected = "
APP    VOLUME   HOST   SIZE   STANDBY COPY    BACKUP
shop   ./data   h9     -      h1, 3 min old   -
shop   db       h9     -      h1, 3 min old   -";
    check(hosts(&[&copies.map(|name| described(name, about))]), None, expected);
}

#[test]
fn after_a_failover_the_backup_counts_but_the_other_copy_does_not() {
    let about = "standby copy from `h9`, 3 min old; unusable until it is updated from `h1`";
    let all = hosts(&[&[used("shop_db")], &[described("shop_db.standby", about)]]);
    let saved = json!([{"volume": "shop_db", "apps": [], "last": NOW - 120}]);
    let expected = "
APP    VOLUME   HOST   SIZE   STANDBY COPY   BACKUP
shop   ./data   h1     12kB   none           none
shop   db       h1     5MB    h2, outdated   2m ago";
    check(all, Some(backups("h9", saved)), expected);
}

#[test]
fn after_a_failover_from_a_missing_disk_the_repository_knows_the_backup() {
    let gone = json!({"apps": ["shop"], "size": null, "about": "has disappeared", "used_on": "h2"});
    let all = hosts(&[&[volume("shop_db", gone)], &[used("shop_db")]]);
    let stored = json!([{"id": "1", "at": NOW - 120, "host": "h1", "volume": "shop_db", "apps": [], "path": ""}]);
    let stored: Vec<Snapshot> = serde_json::from_value(stored).unwrap();
    let expected = "
APP    VOLUME   HOST   SIZE   STANDBY COPY   BACKUP
shop   ./data   h1     12kB   none           none
shop   db       h2     5MB    none           2m ago

OTHER VOLUME   HOST   SIZE   STATE
shop_db        h1     -      has disappeared";
    check_with(all, Some(backups("h2", json!([]))), Some(&stored), expected);
}

#[test]
fn local_copies_and_everything_else_are_listed_apart() {
    let local = |name, about| volume(name, json!({"app": "muster.former", "about": about}));
    let first = [
        volume("shop_db", json!({"apps": ["shop"], "size": null, "about": "has disappeared"})),
        local("shop_db.old-20270115-080000", "old data, replaced by a standby copy"),
        local("shop_db.old-20270114-080000", "snapshot from before an update; deleted in 6 days"),
        volume("db", json!({"app": null})),
    ];
    let second = [
        volume("blog_db", json!({"used_on": "h3"})),
        volume("shop_db.standby", json!({})),
        described("wiki_db.standby", "standby copy from `h1`, 2 days old"),
    ];
    let expected = "
APP    VOLUME    HOST   SIZE      STANDBY COPY   BACKUP
shop   ./data    h1     12kB      none           -
shop   shop_db   h1     missing   none           -

h1: `shop_db` has disappeared

LOCAL COPY                    HOST   SIZE   REASON
h2:blog_db                    h2     5MB    data moved to `h3`
shop_db.old-20270114-080000   h1     5MB    before an update; deleted in 6 days
shop_db.old-20270115-080000   h1     5MB    left by a failover

OTHER VOLUME      HOST   SIZE   STATE
db                h1     5MB    unused
shop_db.standby   h2     5MB    incomplete standby copy
wiki_db.standby   h2     5MB    standby copy from `h1`, 2 days old";
    check(hosts(&[&first, &second]), None, expected);
}
