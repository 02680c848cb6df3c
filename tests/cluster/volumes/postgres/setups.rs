//! Synchronous copies with other versions and configurations, and during maintenance.

use super::database::{Database, IN_SYNC, Setup, now_ms};
use crate::support::{LONG_TIMEOUT, fetch, wait_for};

#[test]
fn version_13_loses_no_commit() {
    if fetch("postgresql=13.23").is_some() {
        Database::start(Setup { version: 13, ..Setup::THREE_HOSTS }).assert_survives_power_cut();
    }
}

#[test]
fn version_18_loses_no_commit_on_two_hosts() {
    if fetch("postgresql=18.6").is_some() {
        Database::start(Setup { version: 18, ..Setup::TWO_HOSTS }).assert_survives_power_cut();
    }
}

/// Immich's image writes such a file, and has another superuser.
#[test]
fn own_config_file_works_if_it_includes_that_of_the_volume() {
    const ISOLATED: &str = r#"command: [sh, -c, "echo \"listen_addresses = '*'\" >/etc/own.conf &&
        exec docker-entrypoint.sh -c config_file=/etc/own.conf"],"#;
    const INCLUDING: &str = r#"command: [sh, -c, "echo \"include_if_exists '$$PGDATA/postgresql.conf'\" >/etc/own.conf &&
        exec docker-entrypoint.sh -c config_file=/etc/own.conf"],"#;
    let setup = Setup { environment: "POSTGRES_USER: immich,", ..Setup::THREE_HOSTS };
    let db = Database::start(Setup { keys: ISOLATED, ..setup });
    wait_for("the reason is listed", LONG_TIMEOUT, || {
        let list = db.volumes("h1");
        assert!(!list.contains(IN_SYNC), "{list}");
        list.contains("declined") && list.contains("config_file")
    });
    db.await_commits();
    db.update(Setup { keys: INCLUDING, ..setup });
    db.assert_survives_power_cut();
}

#[test]
fn copy_gets_in_sync_again_after_maintenance() {
    let db = Database::start(Setup::THREE_HOSTS);
    db.set_up_backups();
    let check = |name: &str, action: &dyn Fn(&str, &str)| {
        let session = db.await_in_sync();
        let since = now_ms();
        action(&session.writer, &session.standby);
        db.await_commits();
        db.await_in_sync();
        println!("postgres_gap_ms {name} {}", db.longest_gap(since));
    };
    let command = |name: &str, line: &str| check(name, &|_, _| drop(db.run(line)));
    check("nothing", &|_, standby| db.await_copy(standby));
    check("restart_of_standby_agent", &|_, standby| db.restart_agent(standby, "TERM"));
    check("restart_of_writer_agent", &|writer, _| db.restart_agent(writer, "TERM"));
    check("crash_of_standby_agent", &|_, standby| db.restart_agent(standby, "KILL"));
    check("crash_of_writer_agent", &|writer, _| db.restart_agent(writer, "KILL"));
    command("backup", "MUSTER backup run");
    command("restart_of_container", "MUSTER restart db");
    check("crash_of_container", &|writer, _| {
        db.docker(writer, &["kill", &db.containers(writer, "db")[0]]);
    });
    check("move", &|_, standby| drop(db.run(&format!("MUSTER volume mv shop_data {standby}"))));
    let change = "sed -i 's/environment: {/& A: b,/' compose.yaml";
    command(
        "update_with_rehearsal_and_snapshot",
        &format!("{change} && MUSTER up --rehearse --snapshot"),
    );
    db.assert_nothing_lost();

    // These commands go back in time, so the standby has a log that the database must never replay.
    for line in ["MUSTER rollback --with-data --yes", "MUSTER restore --yes"] {
        db.run(line);
        db.await_commits();
        assert!(!db.take_lost().is_empty(), "`{line}` has kept the newer rows");
        let lost_host = db.assert_survives_power_cut();
        db.power_on(&lost_host);
        db.await_in_sync();
    }
}
