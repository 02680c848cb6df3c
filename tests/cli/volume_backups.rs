//! `muster backup` and `muster restore`, with a fake agent.

mod apps;
mod files;

use muster::api::{AppBackupsView, SavedVolume, TestedBackup};

use crate::harness::{Cluster, check};

/// A cluster with a repository.
fn cluster() -> Cluster {
    let cluster = Cluster::new(
        "services: {db: {image: 'postgres:17', volumes: ['data:/data'], scale: 3}}\nvolumes: {data: {}}\n",
    );
    cluster.sandbox.write("pass", "a b c\n");
    let set = cluster.run("backup set /mnt/nas --password-file pass");
    let message = "volumes are backed up to `/mnt/nas` only with `muster backup run`\n\
                   backups that are kept: 7 daily, 5 weekly, 12 monthly\n\
                   it has backups of `shop`; `muster restore --all` brings them back\n\
                   store the password outside the cluster too; without it, nobody can read the backups\n";
    check(&set, 0, "", message);
    cluster
}

/// A cluster with a repository that runs the app.
fn running() -> Cluster {
    let cluster = cluster();
    cluster.succeeds("up -d");
    cluster
}

/// Returns the lines of a table, with single spaces between the cells, and `[TIME]` for times.
fn rows(text: &str) -> Vec<String> {
    let cell = |word| if str::ends_with(word, 'Z') { "[TIME]" } else { word };
    text.lines().map(|line| Vec::from_iter(line.split_whitespace().map(cell)).join(" ")).collect()
}

#[test]
fn list_fails_for_an_unknown_app() {
    let cluster = running();
    cluster.succeeds("backup ls shop");
    let typo = cluster.run("backup ls shpo");
    typo.assert_exit(1, "there is no app `shpo`");
    typo.assert_exit(1, "`shop`");
}

#[test]
fn one_retention_option_leaves_the_others_alone() {
    let set = cluster().run("backup set /mnt/nas --keep-last 2 --keep-weekly 0");
    assert!(set.stderr.contains("kept: 2 newest, 7 daily, 12 monthly\n"), "{set:?}");
}

#[test]
fn settings_reach_the_agent_and_credentials_come_from_files() {
    let cluster = cluster();
    cluster.sandbox.write("keys", "AWS_ACCESS_KEY_ID=me\n");
    let options = "--env-file keys --schedule @daily --timezone Europe/Berlin --keep-daily 3";
    let set = cluster.run(&format!("backup set /mnt/nas {options}"));
    let message = "volumes are backed up to `/mnt/nas` on the schedule `@daily Europe/Berlin`\n\
                   backups that are kept: 3 daily, 5 weekly, 12 monthly\n";
    check(&set, 0, "", message);
    let settings = cluster.agent.state().backups.clone().unwrap();
    assert_eq!(settings.password, None, "it is known");
    assert_eq!(settings.environment.unwrap()["AWS_ACCESS_KEY_ID"], "me");
    assert_eq!(settings.keep.map(|keep| (keep.daily, keep.weekly)), Some((3, 5)));
    let other = cluster.run("backup set /mnt/other");
    let why = "error: a new repository needs a password\n  hint: use `--password-file FILE`\n";
    check(&other, 2, "", why);
    cluster.run("backup off").assert_exit(0, "the repository is kept");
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
APP    VOLUME      HOST    SIZE   NEW   ID
shop   shop_data   alpha   5MB    1MB   cccc3333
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
    assert!(restored.stderr.contains("restored 1 volume\n"), "{restored:?}");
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

#[test]
fn restore_plan_shows_files_and_earlier_backups() {
    let plan = running().succeeds("restore --dry-run");
    let table = ["VOLUME HOST BACKUP ID SIZE FILES", "shop_data alpha [TIME] bbbb2222 5MB 120"];
    assert_eq!(rows(&plan.stdout), table);
    assert!(
        rows(&plan.stderr).contains(&"shop_data [TIME] aaaa1111 5MB 120".to_owned()),
        "{plan:?}"
    );
}

#[test]
fn doubtful_backup_is_only_restored_with_at_or_force() {
    let cluster = running();
    cluster.agent.state().recovery.doubt = Some("it has lost most of its files".to_owned());
    for line in ["restore -y", "restore --dry-run", "restore -y --volume data/notes.txt"] {
        cluster.refuses(line, "the newest backup of volume `shop_data` is doubtful");
        cluster.run(line).assert_exit(1, "it has lost most of its files");
    }
    let plan = cluster.exits("restore --dry-run --json", 1).stdout;
    assert!(plan.contains("\"problems\""), "{plan}");
    assert_eq!(cluster.agent.state().restored_volumes, []);
    assert_eq!(cluster.agent.state().recovery.restored_files, []);
    cluster.succeeds("restore -y --at aaaa1111");
    cluster.succeeds("restore --force --dry-run");
    assert_eq!(cluster.agent.state().recovery.n_forced, 0);
    cluster.succeeds("restore -y --force");
    assert_eq!(cluster.agent.state().recovery.n_forced, 1);
}

#[test]
fn data_without_a_backup_needs_force() {
    let cluster = running();
    cluster.succeeds("restore -y --force");
    assert_eq!(cluster.agent.state().recovery.n_forced, 0, "an older agent cannot force");
    cluster.agent.state().recovery.lacks_backup = true;
    cluster.refuses("restore -y --at aaaa1111", "volume `shop_cache` has no backup");
    cluster.run("restore -y --force").assert_exit(0, "warning: volume `shop_cache` has no backup");
    assert_eq!(cluster.agent.state().restored_volumes.len(), 2);
}

#[test]
fn definition_that_is_not_saved_fails_the_backup() {
    let cluster = cluster();
    let saved = |name: &str| SavedVolume { volume: name.to_owned(), ..SavedVolume::default() };
    cluster.agent.state().recovery.definitions =
        vec![saved("shop/definition"), saved("muster.backup/settings")];
    let output = cluster.run("backup run shop");
    output.assert_exit(0, "saved the definition of app `shop` and the cluster's settings\n");
    assert_eq!(output.stdout.lines().count(), 2, "only volumes are rows");
    cluster.agent.state().recovery.definitions[0].failure = Some("no space".to_owned());
    for line in ["backup run shop", "backup run shop --json"] {
        let why = "error: cannot back up the definition of app `shop` on host `alpha`: no space";
        cluster.run(line).assert_exit(3, why);
    }
}

#[test]
fn list_shows_the_last_test_of_each_app_and_what_needs_attention() {
    let cluster = cluster();
    let view = |app: &str, tested| AppBackupsView {
        app: app.into(),
        saved: tested,
        failure: None,
        tested,
        test_failure: None,
        unfinished_restore: None,
    };
    let text = |text: &str| Some(text.to_owned());
    cluster.agent.state().recovery.settings_failure = text("locked");
    cluster.agent.state().recovery.views = vec![
        AppBackupsView { test_failure: text("bad hash"), ..view("blog", Some(1_790_000_000)) },
        AppBackupsView { failure: text("no space"), ..view("shop", Some(1_790_000_000)) },
        AppBackupsView { unfinished_restore: text("muster restore --all"), ..view("wiki", None) },
    ];
    let shown = rows(&cluster.succeeds("backup ls").stderr);
    for line in [
        "blog [TIME] failed",
        "shop [TIME] [TIME]",
        "wiki never never",
        "warning: the last test restore of app `blog` failed: bad hash",
        "warning: the definition of app `shop` was not saved: no space",
        "warning: app `wiki` is waiting for its data; continue with `muster restore --all`",
        "warning: the cluster's settings were not saved: locked",
    ] {
        assert!(shown.contains(&line.to_owned()), "{line}: {shown:#?}");
    }
    assert!(!cluster.succeeds("backup ls shop").stderr.contains("blog"));
    check(&cluster.run("backup ls -q"), 0, "aaaa1111\nbbbb2222\n", "");
}

#[test]
fn check_of_apps_succeeds_only_if_all_of_them_pass() {
    let cluster = cluster();
    let test = |app: &str, failure: Option<&str>| TestedBackup {
        volume: format!("{app}_data"),
        apps: [app.into()].into(),
        host: "alpha".to_owned(),
        failure: failure.map(str::to_owned),
    };
    cluster.agent.state().recovery.tests = vec![test("shop", None), test("blog", Some("bad hash"))];
    let table = "BACKUP      HOST    RESULT\nshop_data   alpha   passed\n";
    check(
        &cluster.run("backup check shop"),
        0,
        table,
        "restored 1 backup as a test; all files match\n",
    );
    let why = "the test of `blog_data` on host `alpha` failed: bad hash";
    cluster.run("backup check shop blog").assert_exit(3, why);
    cluster.run("backup check blog --json").assert_exit(3, why);
    cluster.refuses("backup check shop wiki", "app `wiki` has no backup to test");
}

#[test]
fn test_interval_is_only_changed_on_request() {
    let cluster = cluster();
    assert_eq!(cluster.agent.state().recovery.test_days, None);
    cluster.run("backup set /mnt/nas --test-every 7").assert_exit(0, "at intervals of 7 days");
    assert_eq!(cluster.json("backup set /mnt/nas --json")["test_days"], 7);
    assert_eq!(cluster.json("backup set /mnt/nas --test-every 0 --json")["test_days"], 0);
}
