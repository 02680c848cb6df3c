//! Clustered databases, in which each replica has its own number, name and volume.

use std::collections::BTreeMap;

use crate::support::{
    Cluster, CommandOutput, HOSTS, LONG_TIMEOUT, SHORT_TIMEOUT, example, wait_for,
};

pub(crate) const APP: &str = "etcd-cluster";
pub(crate) const IMAGE: &str = "quay.io/coreos/etcd:v3.5.21";

/// Each replica writes its number into its own volume.
const NOTES: &str = "services:
  notes:
    image: busybox:1
    hostname: notes-{{.Task.Slot}}
    environment: { NUMBER: 'no. {{.Task.Slot}} on {{.Node.Hostname}}' }
    command: sh -c 'echo $$NUMBER $$(hostname) >>/data/starts; exec sleep 100000'
    volumes: ['data:/data']
    deploy: { replicas: 2 }
    stop_signal: SIGKILL
volumes:
  data: { name: 'notes-{{.Task.Slot}}' }
";

/// The host and container of each replica, by its number.
pub(crate) type Members = BTreeMap<u32, (String, String)>;

/// Waits until `count` replicas are ready.
#[track_caller]
pub(crate) fn members(cluster: &Cluster, app: &str, count: usize) -> Members {
    let mut members = Members::new();
    wait_for(&format!("{count} replicas of `{app}` are ready"), LONG_TIMEOUT, || {
        let replicas = cluster.ps("h1", app).map(|app| app.replicas).unwrap_or_default();
        let ready = replicas.into_iter().filter_map(|replica| {
            let container = replica.past.id.filter(|_| replica.ready)?;
            Some((replica.replica.index, (replica.host, container)))
        });
        members = ready.collect();
        members.len() == count
    });
    members
}

fn etcdctl(
    cluster: &Cluster,
    (host, container): &(String, String),
    arguments: &[&str],
) -> CommandOutput {
    let exec = ["docker", "exec", container.as_str(), "etcdctl"];
    cluster.exec(host, &[&exec, arguments].concat())
}

/// Waits until a member has a value, without asking the others.
#[track_caller]
pub(crate) fn await_value(cluster: &Cluster, member: &(String, String), key: &str, value: &str) {
    let get = ["get", "--consistency=s", "--print-value-only", key];
    wait_for(&format!("{member:?} has `{key}`"), LONG_TIMEOUT, || {
        etcdctl(cluster, member, &get).stdout.trim() == value
    });
}

/// Writes as soon as the members have a leader.
#[track_caller]
pub(crate) fn write(cluster: &Cluster, member: &(String, String), key: &str, value: &str) {
    wait_for(&format!("{member:?} accepts `{key}`"), LONG_TIMEOUT, || {
        etcdctl(cluster, member, &["put", key, value]).stdout.trim() == "OK"
    });
}

/// Where the volume of each member is.
fn volumes(cluster: &Cluster) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for host in HOSTS {
        let names = cluster.docker(host, &["volume", "ls", "-q", "--filter", "name=etcd-data-"]);
        for name in names.lines() {
            assert_eq!(
                found.insert(name.to_owned(), host.to_owned()),
                None,
                "`{name}` is there once"
            );
        }
    }
    found
}

#[test]
fn database_members_discover_each_other_and_survive_host_loss() {
    let cluster = Cluster::with_images(3, &[IMAGE]);
    cluster.muster_in("h1", &example(APP), &["up"]).success();
    let first = members(&cluster, APP, 3);
    assert_eq!(cluster.spread(&HOSTS, "etcd").len(), 3, "{first:?}");
    let places = volumes(&cluster);
    for (index, (host, _)) in &first {
        assert_eq!(places.get(&format!("etcd-data-{index}")), Some(host), "{places:?}");
    }
    write(&cluster, &first[&1], "colour", "blue");
    first.values().for_each(|member| await_value(&cluster, member, "colour", "blue"));

    // A restarted agent finds nothing to change.
    cluster.restart_agent("h1", "KILL");
    cluster.await_alive("h1", 3);
    cluster.await_settled("h1", APP);
    assert_eq!(members(&cluster, APP, 3), first, "nothing was replaced");

    let (lost, (dead, _)) = first.iter().find(|(_, (host, _))| host == "h3").expect("one is there");
    cluster.control(&["kill", dead]);
    let left: Vec<_> = first.iter().filter(|(index, _)| *index != lost).collect();
    write(&cluster, left[0].1, "colour", "green");
    left.iter().for_each(|(_, member)| await_value(&cluster, member, "colour", "green"));
    let expected = format!("`etcd-data-{lost}` is on `h3`, which is not responding");
    wait_for("it is said what the replica waits for", LONG_TIMEOUT, || {
        let replicas = cluster.ps("h1", APP).map(|app| app.replicas).unwrap_or_default();
        replicas.iter().any(|replica| replica.reason.as_ref() == Some(&expected))
    });
    assert_eq!(cluster.spread(&["h1", "h2"], "etcd").values().sum::<usize>(), 2);

    cluster.boot(dead);
    cluster.await_settled("h1", APP);
    let back = members(&cluster, APP, 3);
    back.values().for_each(|member| await_value(&cluster, member, "colour", "green"));

    let file = std::fs::read_to_string(example(APP).join("compose.yaml")).expect("it is there");
    let changed =
        file.replace("ETCD_DATA_DIR", "ETCD_AUTO_COMPACTION_RETENTION: 1h\n      ETCD_DATA_DIR");
    cluster.up("h2", APP, &changed, &["--wait"]);
    let updated = members(&cluster, APP, 3);
    for (index, member) in &updated {
        assert_ne!(member.1, back[index].1, "replica {index} was replaced");
        await_value(&cluster, member, "colour", "green");
    }
    write(&cluster, &updated[&2], "colour", "red");
    assert_eq!(volumes(&cluster), places, "each has its volume");

    cluster.muster("h1", &["down", "-v", "-p", APP]).success();
    wait_for("the volumes are gone", SHORT_TIMEOUT, || volumes(&cluster).is_empty());
}

#[test]
fn per_replica_volume_moves_with_its_replica_only() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    let folder = cluster.up("h1", "notes", NOTES, &[]);
    let before = members(&cluster, "notes", 2);
    let (unmoved, from) = (&before[&1].0, &before[&2].0);
    let to =
        HOSTS.into_iter().find(|host| host != unmoved && host != from).expect("there are three");
    let moved = cluster.muster_in("h1", &folder, &["volume", "mv", "notes-2", to]);
    moved.success();
    let after = members(&cluster, "notes", 2);
    assert_eq!(after[&1], before[&1], "the other replica runs on");
    assert_eq!(after[&2].0, to);
    let starts = cluster.docker(to, &["exec", &after[&2].1, "cat", "/data/starts"]);
    let expected = [from, to].map(|host| format!("no. 2 on {host} notes-2"));
    assert!(starts.lines().eq(expected), "{starts}");

    // A replica that is scaled back up gets its old volume, which is kept in the meantime.
    cluster.muster_in("h1", &folder, &["scale", "notes=1"]).success();
    let pruned = cluster.muster("h1", &["volume", "prune", "--yes"]);
    assert!(!pruned.stdout.contains(&format!("{to}: notes-2")), "{pruned:?}");
    cluster.muster_in("h1", &folder, &["scale", "notes=2"]).success();
    let again = members(&cluster, "notes", 2);
    assert_eq!(again[&2].0, to);
    let starts = cluster.docker(to, &["exec", &again[&2].1, "cat", "/data/starts"]);
    assert_eq!(starts.lines().count(), 3, "{starts}");
}
