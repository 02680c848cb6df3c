//! `muster volume`.

use muster::api::{DatabaseState, DatabaseSync, ProtectionPlan};

use crate::harness::{Cluster, check};

const FILE: &str =
    "services: {db: {image: 'postgres:17', volumes: ['data:/data']}}\nvolumes: {data: {}}\n";

#[test]
fn volumes_are_listed_with_their_apps() {
    let cluster = Cluster::new(FILE);
    cluster.succeeds("up -d");
    // The age of the fake's backup depends on today's date.
    let listed = cluster.succeeds("volume ls").stdout;
    let age = listed.split_whitespace().find(|word| word.ends_with('d')).unwrap();
    let table = "\
APP    VOLUME   HOST    SIZE   STANDBY COPY   BACKUP
shop   data     alpha   5MB    none           AGE ago

OTHER VOLUME   HOST    SIZE   STATE
shop_old       alpha   5MB    data of app `shop`, not in use
";
    check(&cluster.run("volume ls"), 0, &table.replace("AGE", age), "");
    check(&cluster.run("volume ls -q"), 0, "shop_data\nshop_old\n", "");
    assert_eq!(cluster.json("volume ls --json")["hosts"][0]["volumes"][1]["size"], 5_000_000);
}

#[test]
fn volume_is_found_by_the_name_in_its_file() {
    let cluster = Cluster::new(FILE);
    cluster.succeeds("up -d");
    cluster.run("volume rm -y data").assert_exit(1, "`shop_data` stays on host `alpha`");
    for line in ["-p blog volume rm -y data", "volume rm -y data -p blog"] {
        cluster.run(line).assert_exit(1, "no host has volume");
    }
    cluster.run("volume rm -y alpha:shop_old shop_data").assert_exit(1, "once for each host");
    cluster.run("volume prune -p shop").assert_exit(2, "unexpected argument");
    assert_eq!(cluster.json("volume failover --dry-run --json data")["volume"], "shop_data");
}

#[test]
fn failover_and_recover_refuse_each_other_but_promote_does_both() {
    let (cluster, copy) = (Cluster::new(FILE), "shop_data.old-20260621-143000");
    let hint = format!("`muster volume recover {copy}`");
    cluster.run(&format!("volume failover -y {copy}")).assert_exit(1, &hint);
    cluster.run("volume recover -y shop_data").assert_exit(1, "`muster volume failover shop_data`");
    assert!(!cluster.agent.state().is_promoted);
    for (command, name, source) in
        [("failover", "shop_data", "with the copy from"), ("recover", copy, "with the local copy")]
    {
        let plan = cluster.succeeds(&format!("volume {command} --dry-run {name}")).stdout;
        assert!(plan.contains(source), "{plan}");
        assert_eq!(cluster.succeeds(&format!("volume promote --dry-run {name}")).stdout, plan);
    }
}

#[test]
fn include_and_exclude_leave_standby_copies_on_or_off() {
    for (command, is_off, copies) in [("include", true, Some(0)), ("exclude", false, None)] {
        let cluster = Cluster::new(FILE);
        let plan = ProtectionPlan { changed: is_off, ..ProtectionPlan::default() };
        cluster.agent.state().protection_plans = vec![plan];
        cluster.succeeds(&format!("volume {command} -y /srv/a /srv/b/"));
        let request = cluster.agent.state().protected.pop().unwrap().change;
        let choices = ["/srv/a", "/srv/b"].map(|path| (path.to_owned(), command == "include"));
        assert_eq!(
            (request.dry_run, request.copies, request.choices),
            (false, copies, choices.into())
        );
    }
}

#[test]
fn only_unused_volumes_are_removed() {
    let cluster = Cluster::new(FILE);
    let kept = cluster.run("volume rm -y shop_data");
    let why = "error: `shop_data` stays on host `alpha`: container `shop-db-1.1` uses it\n  hint: \
               remove its app first with `muster down`\n";
    check(&kept, 1, "", why);
    let none = cluster.run("volume rm -y other");
    let why = "error: no host has volume `other`\n  hint: run `muster volume ls` to see all \
               volumes\n";
    check(&none, 1, "", why);
    check(&cluster.run("volume rm -q --dry-run shop_old"), 0, "alpha: shop_old (5MB)\n", "");
    check(&cluster.run("volume rm -qy shop_old"), 0, "alpha: shop_old (5MB)\n", "");
    check(&cluster.run("volume prune -qy"), 0, "alpha: shop_old (5MB)\n", "");
}

#[test]
fn volume_moves_only_if_its_app_can() {
    let cluster = Cluster::new(FILE);
    for (line, why) in [
        ("volume mv other beta", "error: no host has volume `other`"),
        ("volume mv shop_old beta", "error: no app uses volume `shop_old`"),
        ("volume mv shop_data omega", "error: there is no host `omega`"),
    ] {
        let output = cluster.run(line);
        assert!(output.code == 1 && output.stderr.starts_with(why), "{line}: {output:?}");
    }
}

#[test]
fn standby_promotion_requires_confirmation() {
    let cluster = Cluster::new(FILE);
    let preview = cluster.run("volume promote --dry-run shop_data");
    let found = "`shop_data` will continue on host `beta` with the copy from ";
    assert!(preview.code == 0 && preview.stdout.starts_with(found), "{preview:?}");
    assert_eq!(cluster.json("volume promote --dry-run --json shop_data")["age_seconds"], 240);

    let unsure = cluster.run("volume promote shop_data");
    assert!(unsure.code != 0 && unsure.stderr.contains("--yes"), "{unsure:?}");
    cluster.succeeds("up -d");
    let done = cluster.run("volume promote -y shop_data beta");
    let message = "the volume is failing over to host `beta`\n";
    done.assert_exit(0, message);
}

fn database(service: &str, state: DatabaseState, reason: Option<&str>) -> DatabaseSync {
    DatabaseSync {
        app: "shop".into(),
        service: service.into(),
        host: "alpha".to_owned(),
        standby: reason.is_none().then(|| "beta".to_owned()),
        state,
        reason: reason.map(str::to_owned),
    }
}

fn sync_plan(databases: &[DatabaseSync]) -> ProtectionPlan {
    let (auto, sync, changed, databases) = (true, true, true, databases.to_vec());
    ProtectionPlan { copies: 1, every: 60, auto, sync, changed, databases, ..Default::default() }
}

#[test]
fn databases_are_listed_with_their_state_and_reason() {
    let cluster = Cluster::new(FILE);
    cluster.agent.state().databases = vec![
        database("a", DatabaseState::InSync, None),
        database("b", DatabaseState::CatchingUp, None),
        database("c", DatabaseState::Behind, Some("`beta` is silent")),
        database("d", DatabaseState::Declined, Some("`fsync` is off")),
    ];
    let notes = "

the copy of `shop/a` on `beta` is in sync
the copy of `shop/b` on `beta` is catching up
the copy of `shop/c` is behind: `beta` is silent
`sync` is declined for `shop/d`: `fsync` is off
";
    let listed = cluster.succeeds("volume ls");
    assert!(listed.stdout.contains(notes), "{listed:?}");
    check(&cluster.run("volume ls -q"), 0, "shop_data\nshop_old\n", "");
    let declined = &cluster.json("volume ls --json")["databases"][3];
    assert_eq!([&declined["state"], &declined["reason"]], ["declined", "`fsync` is off"]);
}

#[test]
fn protect_with_sync_explains_it_and_waits_for_the_database() {
    let cluster = Cluster::new(FILE);
    let [catching_up, in_sync] = [DatabaseState::CatchingUp, DatabaseState::InSync]
        .map(|state| sync_plan(&[database("db", state, None)]));
    cluster.agent.state().protection_plans = vec![sync_plan(&[]), catching_up, in_sync];
    let done = cluster.run("volume protect --sync -y");
    for part in ["a second host", "stall for up to 6 s", "up to 1m older", "is catching up\n"] {
        done.assert_exit(0, part);
    }
    assert!(done.stderr.ends_with("the copy of `shop/db` on `beta` is in sync\n"), "{done:?}");
}

#[test]
fn protect_with_sync_fails_unless_every_database_is_in_sync() {
    let declined = database("db", DatabaseState::Declined, Some("`fsync` is off"));
    let catching_up = database("db", DatabaseState::CatchingUp, None);
    let unchecked = ProtectionPlan { unchecked: vec!["shop/db".to_owned()], ..sync_plan(&[]) };
    for (plan, error) in [
        (sync_plan(&[declined]), "`sync` is declined for `shop/db`: `fsync` is off"),
        (sync_plan(&[catching_up]), "the copy of `shop/db` on `beta` is catching up"),
        (sync_plan(&[]), "`--sync` protects nothing yet: no running service is PostgreSQL"),
        (unchecked, "cannot tell whether `shop/db` is PostgreSQL"),
    ] {
        let cluster = Cluster::new(FILE);
        cluster.agent.state().protection_plans = vec![plan];
        let failed = cluster.run("volume protect --sync -y --timeout 1ms");
        failed.assert_exit(1, &format!("error: {error}\n"));
        assert!(!failed.stderr.contains("in sync"), "{failed:?}");
        cluster.succeeds("volume protect --every 1m -y");
    }
}

#[test]
fn no_sync_does_not_turn_copies_on() {
    for (is_off, copies) in [(true, Some(0)), (false, None)] {
        let cluster = Cluster::new(FILE);
        let plan = ProtectionPlan { changed: is_off, ..ProtectionPlan::default() };
        cluster.agent.state().protection_plans = vec![plan];
        cluster.succeeds("volume protect --no-sync -y");
        let request = cluster.agent.state().protected.pop().unwrap();
        assert_eq!(
            (request.change.dry_run, request.sync, request.change.copies),
            (false, Some(false), copies)
        );
    }
}

#[test]
fn promotion_promises_every_commit_only_in_sync() {
    let cluster = Cluster::new(FILE);
    let promise =
        "`shop/db` is in sync and loses no commit, but any other data is up to 4m older\n";
    for state in [DatabaseState::InSync, DatabaseState::CatchingUp] {
        cluster.agent.state().databases = vec![database("db", state, None)];
        let plan = cluster.succeeds("volume promote --dry-run shop_data").stdout;
        assert_eq!(plan.ends_with(promise), state == DatabaseState::InSync, "{plan}");
    }
}

#[test]
fn only_the_first_up_with_data_says_what_is_unprotected() {
    let off = || vec![ProtectionPlan { changed: true, ..ProtectionPlan::default() }];
    let cluster = Cluster::new(FILE);
    cluster.agent.state().protection_plans = off();
    let line = "note: `shop` has data, but no backup (`muster backup set`), no standby copy \
                (`muster volume protect`), no alert channel (`muster alert add`)\n";
    let first = cluster.succeeds("up");
    assert!(first.stderr.ends_with(line), "{first:?}");
    assert!(cluster.agent.state().protected.iter().all(|request| request.change.dry_run));
    assert!(!cluster.succeeds("up --force-recreate").stderr.contains("has data"));

    let own_rules = FILE.replace("data: {}", "data: {x-standby: {every: 1m}}");
    let read_only = FILE.replace(":/data", ":/data:ro");
    for (file, line, absent) in [
        (FILE, "up --json", "has data"),
        (FILE, "up --quiet", "has data"),
        (FILE, "create", "has data"),
        (read_only.as_str(), "up", "has data"),
        (own_rules.as_str(), "up", "no standby copy"),
    ] {
        let cluster = Cluster::new(file);
        cluster.agent.state().protection_plans = off();
        let ended = cluster.succeeds(line);
        assert!(!ended.stderr.contains(absent), "{line}: {ended:?}");
    }
}

#[test]
fn first_up_succeeds_although_a_setting_cannot_be_read() {
    // Without a plan, the fake agent fails the request for standby copies.
    let said = Cluster::new(FILE).succeeds("up").stderr;
    assert!(said.contains("no backup") && !said.contains("standby"), "{said}");
}
