//! `muster backup` and `muster restore`, with a fake agent.

use crate::harness::{Cluster, check};

/// A cluster with a repository.
fn cluster() -> Cluster {
    let cluster = Cluster::new("services: {db: {image: 'postgres:17'}}\n");
    cluster.sandbox.write("pass", "a b c\n");
    let set = cluster.run("backup set /mnt/nas --password-file pass");
    let message = "volumes are backed up to `/mnt/nas`: only with `muster backup run`\nstore the \
                 password outside the cluster too; without it, nobody can read the backups\n";
    check(&set, 0, "", message);
    cluster
}

#[test]
fn settings_reach_the_agent_and_credentials_come_from_files() {
    let cluster = cluster();
    cluster.sandbox.write("keys", "AWS_ACCESS_KEY_ID=me\n");
    let options = "--env-file keys --schedule @daily --timezone Europe/Berlin --keep-daily 3";
    let set = cluster.run(&format!("backup set /mnt/nas {options}"));
    check(&set, 0, "", "volumes are backed up to `/mnt/nas`: `@daily Europe/Berlin`\n");
    let settings = cluster.agent.state().backups.clone().unwrap();
    assert_eq!(settings.password, None, "it is known");
    assert_eq!(settings.environment.unwrap()["AWS_ACCESS_KEY_ID"], "me");
    assert_eq!(settings.keep.map(|keep| (keep.daily, keep.weekly)), Some((3, 0)));
    let other = cluster.run("backup set /mnt/other");
    let why = "error: a new repository needs a password\n  hint: use `--password-file FILE`\n";
    check(&other, 2, "", why);
    cluster.run("backup rm").assert_exit(0, "the repository is kept");
    let why = "error: no backup repository is configured\n";
    check(&cluster.run("backup run"), 1, "", why);
}

#[test]
fn server_keys_come_from_files_and_hosts_without_access_are_listed() {
    let cluster = cluster();
    for (file, text) in [("key", "one"), ("known", "two"), ("ca", "three"), ("own", "four")] {
        cluster.sandbox.write(file, text);
    }
    let files = "--ssh-key key --known-hosts known --cacert ca --tls-client-cert own";
    let set =
        cluster.run(&format!("backup set rest:https://me:word@nas/ --password-file pass {files}"));
    let message =
        "warning: host `beta` cannot use the repository: cannot reach the repository server";
    set.assert_exit(0, message);
    let settings = cluster.agent.state().backups.clone().unwrap();
    let texts = [
        settings.ssh_key,
        settings.known_hosts,
        settings.ca_certificate,
        settings.client_certificate,
    ];
    assert_eq!(texts.map(Option::unwrap), ["one", "two", "three", "four"]);
}

#[test]
fn backup_lists_included_and_excluded_data() {
    let cluster = cluster();
    let table = "\
VOLUME      HOST    SIZE   NEW   SNAPSHOT
shop_data   alpha   5MB    1MB   cccc3333
";
    let left_out = "not included:\n  `/srv/photos` of app `shop`: it is not a volume\n";
    check(&cluster.run("backup run shop"), 0, table, left_out);
    let why = "error: cannot back up volume `shop_data` on host `beta`: the disk is full\n";
    check(&cluster.run("backup run"), 3, table, &format!("{left_out}{why}"));
}

#[test]
fn backups_are_listed_with_problems() {
    let cluster = cluster();
    let output = cluster.run("backup ls shop");
    let words: Vec<&str> = output.stdout.split_whitespace().collect();
    assert!(output.code == 0 && words.starts_with(&["TIME", "APP", "VOLUME"]), "{output:?}");
    assert!(words.ends_with(&["shop", "shop_data", "alpha", "5MB", "bbbb2222"]), "{output:?}");
    let warning = "warning: the last backup of volume `shop_data` on `beta` failed at";
    assert!(output.stderr.contains(warning), "{output:?}");
    check(&cluster.run("backup ls -q"), 0, "aaaa1111\nbbbb2222\n", "");
    assert_eq!(cluster.run("backup ls other -q").stdout, "");
    assert_eq!(cluster.json("backup ls --json")["snapshots"][0]["id"], "aaaa1111");
    assert_eq!(cluster.json("backup ls --format json")[1]["Snapshot"], "bbbb2222");
    let checked = cluster.run("backup check").stderr;
    assert!(checked.starts_with("the repository is intact and has 2 backups\n"), "{checked}");
}

#[test]
fn restore_asks_before_replacing_data() {
    let cluster = cluster();
    cluster.succeeds("up -d");
    cluster.run("restore shop").assert_exit(1, "will be replaced");
    let partial = "the other data of app `shop` stays as it is now";
    assert!(cluster.run("restore shop --dry-run --volume data").stderr.contains(partial));
    let whole = cluster.run("restore shop --dry-run");
    assert!(whole.code == 0 && !whole.stderr.contains(partial), "{whole:?}");
    assert_eq!(cluster.agent.state().restored_volumes, []);
    let restored = cluster.run("restore shop -y --at aaaa1111 --volume data --host alpha");
    assert!(restored.stderr.ends_with("restored 1 volume\n"), "{restored:?}");
    assert!(restored.stderr.contains("volume `shop_cache` has no matching backup"), "{restored:?}");
    let requests = cluster.agent.state().restored_volumes.clone();
    assert_eq!(requests.len(), 1);
    assert_eq!(
        (requests[0].at.as_deref(), requests[0].host.as_deref()),
        (Some("aaaa1111"), Some("alpha"))
    );
    cluster.succeeds("restore -y --at 2026-12-22T19:48:30Z");
    assert_eq!(cluster.agent.state().restored_volumes[1].until, Some(1_797_968_910));
}
