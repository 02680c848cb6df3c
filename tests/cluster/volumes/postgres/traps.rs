//! The ways in which a received log could lose rows silently, block a database elsewhere, or fill a disk.

use super::database::{Database, IN_SYNC, N_ATTEMPTS, RECEIVED, Session, Setup, VOLUMES, now_ms};
use crate::support::{LONG_TIMEOUT, wait_for};
use crate::volumes::snapshots::RESTIC;

const END_IS_MISSING: &str = "commits of `shop/db` are missing (the end of the log is missing)";

/// Returns the paths of the segments on the standby host, oldest first.
fn segments(db: &Database, standby: &str) -> Vec<String> {
    let find =
        format!("find {RECEIVED} -name '0000000*' -printf '%f %p\\n' | sort | cut -d ' ' -f 2");
    // A file can disappear during the search.
    db.shell(standby, &db.folder, &find).stdout.lines().map(str::to_owned).collect()
}

/// Starts new segments, with commits in each.
fn switch_segments(db: &Database, n_segments: usize) {
    for _ in 0..n_segments {
        db.sql("SELECT pg_switch_wal()");
        db.await_commits();
    }
}

/// Powers off the writer and damages the standby's disk while its agent is down, so only the takeover can detect it.
fn damage_while_agent_is_down(db: &Database, (writer, standby): (&str, &str), script: &str) {
    let n_ends = || db.output_of(standby, "agent").matches("recorded the end of a log").count();
    let before = n_ends();
    db.cut_power(writer);
    wait_for("the standby has recorded the end of the log", LONG_TIMEOUT, || n_ends() > before);
    db.control(&["stop", standby, "agent", "KILL"]);
    db.run_on(standby, script);
    db.start_agent(standby);
}

/// Waits until `ps` says why the database does not start.
#[track_caller]
fn await_blocked_failover(db: &Database, standby: &str, reason: &str) {
    wait_for(reason, LONG_TIMEOUT, || {
        db.shell(standby, &db.folder, "MUSTER ps --json").stdout.contains(reason)
    });
    assert!(db.containers(standby, "db").is_empty(), "it has started without its commits");
}

/// Snapshots a standby's log, and returns a script that restores the snapshot.
fn save_log(db: &Database, standby: &str) -> String {
    let save = format!("mkdir -p /srv/old && cp -a {RECEIVED}/. /srv/old");
    // A segment can be pruned meanwhile.
    wait_for("the log is saved", LONG_TIMEOUT, || db.shell(standby, &db.folder, &save).code == 0);
    format!("rm -r {RECEIVED}/* && cp -a /srv/old/. {RECEIVED}")
}

#[test]
fn missing_segment_blocks_the_failover_until_its_loss_is_accepted() {
    let rules = "sync: true, every: 1h, failover: auto";
    let db = Database::start(Setup { rules, ..Setup::THREE_HOSTS });
    let session = (0..N_ATTEMPTS).find_map(|_| {
        let session = db.await_in_sync();
        switch_segments(&db, 3);
        (!db.has_ended(&session)).then_some(session)
    });
    let session = session.expect("a session lasts for three segments");
    let (standby, segments) = (&session.standby, segments(&db, &session.standby));
    let [.., earlier, newest] = &segments[..] else { panic!("too few segments: {segments:?}") };
    damage_while_agent_is_down(
        &db,
        (&session.writer, standby),
        &format!("mv {earlier} {newest} /srv"),
    );
    await_blocked_failover(&db, standby, END_IS_MISSING);
    db.run_on(standby, &format!("mv /srv/*.partial {newest}"));
    await_blocked_failover(
        &db,
        standby,
        "commits of `shop/db` are missing (the log is damaged or has a gap",
    );

    db.run_on(standby, "MUSTER volume forget --yes shop_data");
    db.await_commits();
    assert!(!db.take_lost().is_empty(), "the segment was not needed");
    wait_for("`ps` reports the loss", LONG_TIMEOUT, || {
        db.run_on(standby, "MUSTER ps --json").contains("and may have lost the last")
    });
    db.await_event("`shop/db` may have lost the commits");
}

#[test]
fn recovery_completes_a_blocked_failover_with_all_originals() {
    let rules = "sync: true, every: 1h, failover: auto";
    let db = Database::start(Setup { rules, has_files: true, ..Setup::THREE_HOSTS });
    let Session { writer, standby, .. } = &db.await_in_sync();
    db.docker_exec(writer, "db", "touch /files/upload && sync -f /files");
    db.await_commits();
    let part = format!("{VOLUMES}/shop_data.standby/_data/shop_files");
    damage_while_agent_is_down(
        &db,
        (writer, standby),
        &format!("rm -r {RECEIVED}/* && touch {part}/stray"),
    );
    let ps = || db.shell(standby, &db.folder, "MUSTER ps --json").stdout;
    wait_for("the failover is blocked", LONG_TIMEOUT, || ps().contains("cannot fail over"));
    let again = db.shell(standby, &db.folder, "MUSTER volume failover --dry-run shop_data");
    assert!(again.stderr.contains("is still failing over"), "{}", again.stderr);
    db.power_on(writer);
    wait_for("the old host has both originals", LONG_TIMEOUT, || {
        let list = db.volumes(standby);
        ps().contains("volume recover") && list.contains("shop_files.old-")
    });
    assert!(db.run_on(standby, "MUSTER volume ls").contains("`files` has not failed over yet"));

    db.run_on(
        standby,
        "MUSTER volume recover --yes $(MUSTER volume ls -q | grep -o 'shop_data.old-.*')",
    );
    assert_eq!(db.docker_exec(standby, "db", "ls /files"), "upload");
    db.await_commits();
    db.assert_nothing_lost();
    db.await_event("went down: the original data was recovered");
}

/// What is left is a valid log, in the same segment. The damaged files must not hide that from the user.
#[test]
fn log_that_was_rolled_back_blocks_the_failover() {
    let rules = "sync: true, every: 1h, failover: auto";
    let db = Database::start(Setup { rules, ..Setup::THREE_HOSTS });
    let Session { writer, standby, .. } = &db.await_in_sync();
    let roll_back = save_log(&db, standby);
    db.await_commits();
    let stray = format!("{VOLUMES}/shop_data.standby/_data/shop_data/stray");
    damage_while_agent_is_down(&db, (writer, standby), &format!("{roll_back} && touch {stray}"));
    let both = format!("have changed in name, size or time, and {END_IS_MISSING}");
    await_blocked_failover(&db, standby, &both);
    assert!(db.run_on(standby, "MUSTER volume forget --dry-run --json shop_data").contains(&both));

    db.run_on(standby, "MUSTER volume forget --yes shop_data");
    db.await_commits();
    assert!(!db.take_lost().is_empty(), "the rollback has lost no commit");
    db.await_event("`shop/db` may have lost data of any age");
}

#[test]
fn log_that_is_damaged_under_the_receiver_ends_the_session() {
    let rules = "sync: true, every: 1h, failover: auto";
    let db = Database::start(Setup { rules, ..Setup::THREE_HOSTS });
    let newest = |standby: &str| segments(&db, standby).pop().expect("the log has a segment");
    let damages: [&dyn Fn(&str) -> String; 2] = [&|standby| save_log(&db, standby), &|standby| {
        format!("dd if=/dev/zero of={} bs=1M count=16 conv=notrunc", newest(standby))
    }];
    for damage in damages {
        let session @ Session { standby, .. } = &db.await_in_sync();
        let n_failures =
            || db.output_of(standby, "agent").matches("cannot receive the log").count();
        let (script, before) = (damage(standby), n_failures());
        db.await_commits();
        db.run_on(standby, &script);
        wait_for("the standby gives the log up", LONG_TIMEOUT, || n_failures() > before);
        wait_for("the session has ended", LONG_TIMEOUT, || db.has_ended(session));
    }
    db.assert_survives_power_cut();
}

#[test]
fn damaged_copy_is_repaired_long_before_its_next_update() {
    let rules = "sync: true, every: 1h, failover: auto";
    let db = Database::start(Setup { rules, ..Setup::THREE_HOSTS });
    let part = format!("{VOLUMES}/shop_data.standby/_data/shop_data");
    let rot = "cp -p global/pg_control /srv/time && printf rot | dd of=global/pg_control bs=1 seek=200 conv=notrunc \
               && touch -r /srv/time global/pg_control";
    for (damage, finding) in
        [(rot, "`pg_control` is damaged"), ("rm PG_VERSION", "a standby copy is damaged")]
    {
        let Session { standby, .. } = &db.await_in_sync();
        db.run_on(standby, &format!("cd {part} && {damage}"));
        wait_for("the copy has been repaired", LONG_TIMEOUT, || {
            let log = db.output_of(standby, "agent");
            log.split_once(finding).is_some_and(|(_, rest)| rest.contains("updated a standby copy"))
        });
    }
    db.assert_survives_power_cut();
}

/// The standby fails first, so it cannot record where the log ends.
#[test]
fn unverified_log_is_not_reported_as_complete() {
    let db = Database::start(Setup::THREE_HOSTS);
    let Session { writer, standby, .. } = &db.await_in_sync();
    // Otherwise, the writer could end the session before it fails.
    db.control(&["stop", writer, "agent", "STOP"]);
    db.cut_power(standby);
    db.cut_power(writer);
    db.power_on(standby);
    db.await_event("the standby was down too and cannot verify its end");
    db.await_commits();
    db.assert_nothing_lost();
}

#[test]
fn copy_that_is_newer_than_the_log_keeps_its_rows() {
    let db = Database::start(Setup::THREE_HOSTS);
    let Session { writer, standby, .. } = &db.await_in_sync();
    let roll_back = save_log(&db, standby);
    db.await_commits();
    // So the copy has every confirmed commit.
    db.control(&["stop", "outside", "client", "STOP"]);
    db.await_copy(standby);
    damage_while_agent_is_down(&db, (writer, standby), &roll_back);
    wait_for("the database has failed over", LONG_TIMEOUT, || {
        // An idle server writes to its log too. If it has done so since the copy, the failover is blocked.
        db.shell(standby, &db.folder, "MUSTER volume forget --yes shop_data");
        !db.containers(standby, "db").is_empty()
    });
    db.control(&["stop", "outside", "client", "CONT"]);
    db.await_commits();
    db.assert_nothing_lost();
}

#[test]
fn failed_disk_loses_no_commit_although_another_copy_is_newer() {
    let rules = "sync: true, every: 10s, copies: 2";
    let db = Database::start(Setup { rules, ..Setup::THREE_HOSTS });
    let Session { writer, standby, .. } = db.await_in_sync();
    let other = db.hosts().into_iter().find(|host| ![&writer, &standby].contains(&host));
    db.await_copy(&other.expect("there are three"));
    db.await_commits();
    db.control(&["disk", &writer, VOLUMES, "unplug"]);
    db.await_event(&format!(
        "to `{standby}`, because the data on `{writer}` is missing: `shop/db` kept every commit"
    ));
    db.await_commits();
    db.assert_nothing_lost();
}

/// muster stops the server itself, which must not count as a gap between sessions.
#[test]
fn loss_of_other_data_fails_over_with_every_commit() {
    let db = Database::start(Setup { has_files: true, ..Setup::THREE_HOSTS });
    let Session { writer, standby, .. } = db.await_in_sync();
    db.run_on(&writer, &format!("mv {VOLUMES}/shop_files/_data {VOLUMES}/shop_files/lost"));
    db.await_event("`shop/db` kept every commit");
    assert_eq!(db.writer(), standby);
    db.await_commits();
    db.assert_nothing_lost();
}

#[test]
fn missing_disk_is_awaited_only_if_it_has_commits_that_no_log_has() {
    let db = Database::start(Setup::THREE_HOSTS);
    let reboot_without_disk = |host: &str| {
        db.cut_power(host);
        db.control(&["disk", host, VOLUMES, "unplug"]);
        db.power_on(host);
    };
    let Session { writer, .. } = db.await_in_sync();
    // A planned stop releases the commits.
    db.control(&["stop", &writer, "agent", "TERM"]);
    db.await_commits();
    reboot_without_disk(&writer);
    wait_for("the database waits, and `ps` says why", LONG_TIMEOUT, || {
        let list = db.shell(&writer, &db.folder, "MUSTER ps --json").stdout;
        list.contains(", which may lack the last commits of `shop/db`")
    });
    db.cut_power(&writer);
    db.control(&["disk", &writer, VOLUMES, "plug"]);
    db.power_on(&writer);
    let session = db.await_in_sync();
    assert_eq!(session.writer, writer);
    db.assert_nothing_lost();

    reboot_without_disk(&writer);
    db.await_commits();
    assert_eq!(db.writer(), session.standby);
    db.assert_nothing_lost();
}

#[test]
fn renamed_service_is_awaited_until_it_is_in_sync() {
    let db = Database::start(Setup::THREE_HOSTS);
    let Session { writer, .. } = db.await_in_sync();
    // muster looks for the server in `PGDATA`, so no session begins.
    let keys =
        "entrypoint: [env, PGDATA=/var/lib/postgresql/data, docker-entrypoint.sh, postgres],";
    let hidden = Setup { keys, environment: "PGDATA: /tmp,", ..Setup::THREE_HOSTS };
    let renamed = hidden.compose_file().replace("  db:", "  renamed:");
    db.up(&writer, "shop", &renamed, &["--yes"]);
    db.await_commits();
    db.cut_power(&writer);
    wait_for("the database waits, and `ps` says why", LONG_TIMEOUT, || {
        let list = db.shell(&db.running_hosts()[0], &db.folder, "MUSTER ps --json").stdout;
        list.contains("may lack the last commits of `shop/renamed`")
    });

    db.power_on(&writer);
    db.up(&writer, "shop", &Setup::THREE_HOSTS.compose_file(), &["--yes"]);
    db.assert_survives_power_cut();
}

#[test]
fn server_with_a_slow_entrypoint_stays_a_database() {
    let db = Database::start(Setup::THREE_HOSTS);
    db.load_everywhere(&["busybox:1"]);
    let Session { writer, .. } = db.await_in_sync();
    let keys = "entrypoint: [sh, -c, 'until test -e /go; do sleep 1; done; \
                exec docker-entrypoint.sh postgres'],";
    let browser = "services:\n  browser: { image: 'busybox:1', command: sleep 1d, \
                   stop_signal: SIGKILL, volumes: ['data:/srv'] }";
    let file = Setup { keys, ..Setup::THREE_HOSTS }.compose_file().replace("services:", browser);
    db.up(&writer, "shop", &file, &["--detach"]);
    wait_for("only the database is behind", LONG_TIMEOUT, || {
        let list = db.shell(&writer, &db.folder, "MUSTER ps --json").stdout;
        assert!(!list.contains("no service with that data is PostgreSQL"), "{list}");
        list.contains("`shop/db` is behind: no PostgreSQL server runs in its container")
            && !list.contains("`shop/browser` is behind")
    });

    db.docker_exec(&writer, "db", "touch /go");
    db.await_in_sync();
    db.assert_nothing_lost();
}

#[test]
fn volume_commits_under_plain_docker_and_from_a_backup() {
    let db = Database::start(Setup::TWO_HOSTS);
    db.set_up_backups();
    let Session { writer, .. } = db.await_in_sync();
    db.await_commits();
    db.run("MUSTER backup run");
    // Without its agent, nobody can tidy up the volume.
    db.control(&["stop", &writer, "agent", "KILL"]);
    let id = db.containers(&writer, "db").remove(0);
    db.docker(&writer, &["rm", "--force", &id]);
    let restic = format!(
        "docker run --rm -v $PWD:/shop -v restored:/to {RESTIC} -r /shop/nas -p /shop/pass"
    );
    db.run_on(
        &writer,
        &format!("{restic} restore latest:/shop_data --path /shop_data --target /to"),
    );

    for volume in ["shop_data", "restored"] {
        let mount = format!("{volume}:/var/lib/postgresql/data");
        let id = db.docker(&writer, &["run", "--detach", "--volume", &mount, "postgres:15"]);
        let sql = |text| {
            db.exec(&writer, &["docker", "exec", &id, "psql", "-AtqU", "postgres", "-c", text])
        };
        wait_for("the server has the table", LONG_TIMEOUT, || sql("TABLE log LIMIT 1").code == 0);
        assert_eq!(sql("SHOW synchronous_standby_names").success(), "", "{volume}");
        assert_eq!(sql("TABLE pg_replication_slots").success(), "", "{volume}");
        sql("INSERT INTO log VALUES (0)").success();
    }
}

#[test]
fn log_is_pruned_and_a_full_disk_blocks_no_commit() {
    let db = Database::start(Setup { disk_megabytes: 800, ..Setup::TWO_HOSTS });
    let Session { writer, standby, .. } = db.await_in_sync();
    switch_segments(&db, 5);
    wait_for("old segments are deleted", LONG_TIMEOUT, || {
        (1..=2).contains(&segments(&db, &standby).len())
    });

    db.await_in_sync();
    let since = now_ms();
    wait_for("the copy is no longer in sync", LONG_TIMEOUT, || {
        // Pruning makes room again.
        db.control(&["disk", &standby, VOLUMES, "fill"]);
        switch_segments(&db, 2);
        !db.volumes(&writer).contains(IN_SYNC)
    });
    println!("postgres_gap_ms full_standby_disk {}", db.longest_gap(since));
    db.control(&["disk", &standby, VOLUMES, "free"]);
    db.assert_survives_power_cut();
}
