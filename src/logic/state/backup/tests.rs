//! Backups of small clusters, and the initial state after a restore.

use super::*;
use crate::testing::{Cluster, app, deployment, host, revision, volume};
use muster_model::{
    BACKUP_FORMAT, BackupError, OtherKey, Overlay, Revision, RunAction, RunRequest, WallSeconds,
};

fn backup_of(state: &State) -> Backup {
    let Delta { records, revisions } = saved(state);
    Backup {
        format: BACKUP_FORMAT,
        made: WallSeconds(7),
        muster: "0.1.0".to_owned(),
        host: "name1".to_owned(),
        cluster: "abc".to_owned(),
        pool: "10.208.0.0/12".parse().unwrap(),
        overlay: Overlay::Quic,
        authority: RecordBody::of(&"secret"),
        records,
        revisions,
    }
}

/// Two hosts with a web service anywhere, and a database whose volume is on host 2.
fn shop() -> Cluster {
    let mut cluster = Cluster::new(2);
    cluster.change(2, |facts| {
        facts.volumes.insert("shop_data".to_owned());
        facts.labels.insert("disk".to_owned(), "ssd".to_owned());
    });
    let mut db = deployment("db", 1);
    db.container.mounts.push(volume("data"));
    cluster.deploy(revision(1, &[("db", db), ("web", deployment("web", 2))]));
    cluster
}

fn read(value: &serde_json::Value) -> Result<Backup, BackupError> {
    Backup::read(&serde_json::to_vec(value).unwrap())
}

#[test]
fn backup_lists_its_contents_and_excluded_data() {
    let cluster = shop();
    let contents = Contents::of(&backup_of(&cluster.state));
    assert_eq!(contents.apps(), [app()]);
    let names: Vec<&str> = contents.hosts().iter().map(|(_, facts)| facts.name.as_str()).collect();
    assert_eq!(names, ["name1", "name2"]);
    let left = ExcludedData {
        app: app(),
        data: "shop_data".to_owned(),
        host: "name2".to_owned(),
        id: host(2),
    };
    assert_eq!(contents.left(), [left].into());
    assert_eq!(contents.labels("name2"), [("disk".to_owned(), "ssd".to_owned())].into());
    assert_eq!(contents.labels("name3"), BTreeMap::new());
}

#[test]
fn removed_app_is_not_started_but_can_be_restored() {
    let mut cluster = shop();
    let before = cluster.state.winner(&app()).unwrap().id().clone();
    let gone = Revision { intent: Intent::Remove, ..revision(2, &[]) };
    cluster.submit(gone);
    let contents = Contents::of(&backup_of(&cluster.state));
    assert!(contents.apps().is_empty());
    assert!(contents.left().is_empty());
    assert_eq!(contents.newest(&app()).unwrap().id(), &before);
}

#[test]
fn ephemeral_records_are_excluded() {
    let mut cluster = shop();
    let wish = RunAction::Forget { name: "seed".into(), run: 1 };
    cluster.ask(2, &[RunRequest { number: 1, wish, by: None }]);
    let all = cluster.state.everything().records;
    let is_asked = |record: &Record| matches!(record.key, RecordKey::Asked(_));
    assert!(all.iter().any(is_asked));
    let kept = backup_of(&cluster.state).records;
    assert!(!kept.iter().any(is_asked));
    assert!(!kept.iter().any(|record| matches!(record.key, RecordKey::Replicas(_))));
    assert!(kept.iter().any(|record| matches!(record.key, RecordKey::Plan(_))));
}

#[test]
fn restore_keeps_old_hosts_unless_excluded() {
    let cluster = shop();
    let contents = Contents::of(&backup_of(&cluster.state));
    let me = HostId::from("new");
    let founding = contents.found(&me, &[]).unwrap();
    let members: Vec<&HostId> = founding.members.iter().map(|(id, _)| id).collect();
    assert_eq!(members, [&host(1), &host(2)]);
    assert_eq!(founding.subnets.len(), 2);

    let founding = contents.found(&me, &["name2".to_owned()]).unwrap();
    assert_eq!(founding.members.len(), 2);
    assert_eq!(founding.subnets.len(), 1);
    let state = State::new(me.clone(), 1, founding.records, Vec::new());
    assert!(state.is_removed(&host(2)) && !state.is_removed(&host(1)));
    let known: BTreeSet<&HostId> = state.records().map(|record| &record.owner).collect();
    assert!(known.contains(&me));

    let unknown = contents.found(&me, &["nas".to_owned()]).unwrap_err();
    assert_eq!(unknown.to_string(), "the backup has no host `nas`");
    assert_eq!(unknown.known, ["name1", "name2"]);
}

#[test]
fn data_from_newer_versions_is_preserved() {
    let cluster = shop();
    let mut text = serde_json::to_value(backup_of(&cluster.state)).unwrap();
    text["rows"][0]["body"]["later"] = "field".into();
    let record = serde_json::json!({
        "owner": "h1", "key": {"moon": "phase"}, "version": {"epoch": 1, "counter": 99}, "body": [1],
    });
    text["rows"].as_array_mut().unwrap().push(record);
    text["revisions"][0]["later"] = "field".into();
    text["authority"] = serde_json::json!({ "later": "field" });
    text["later"] = "field".into();
    let backup = read(&text).unwrap();
    let founding = Contents::of(&backup).found(&"new".into(), &[]).unwrap();
    let records = serde_json::to_string(&founding.records).unwrap();
    assert!(records.contains(r#""later":"field""#), "{records}");
    let other = OtherKey::Of([("moon".to_owned(), "phase".to_owned())].into());
    assert!(founding.records.iter().any(|record| record.key == RecordKey::Other(other.clone())));
    let revisions = serde_json::to_string(&backup.revisions).unwrap();
    assert!(revisions.contains(r#""later":"field""#), "{revisions}");
    assert!(serde_json::to_string(&backup.authority).unwrap().contains("later"));
}

#[test]
fn unknown_format_is_rejected() {
    let newer = serde_json::json!({ "format": BACKUP_FORMAT + 1, "muster": "9.0.0", "rows": 1 });
    let error = read(&newer).unwrap_err();
    assert!(matches!(&error, BackupError::Newer { muster, .. } if muster == "9.0.0"), "{error:?}");
    let error = read(&serde_json::json!({ "name": "shop" })).unwrap_err();
    assert!(matches!(error, BackupError::Other(_)), "{error:?}");
    let part = serde_json::json!({ "format": BACKUP_FORMAT, "muster": "0.2.0" });
    let error = read(&part).unwrap_err();
    assert!(matches!(error, BackupError::Unreadable { .. }), "{error:?}");
}
