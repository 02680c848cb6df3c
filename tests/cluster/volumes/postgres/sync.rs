//! The promise of `x-standby: {sync: true}`. These tests guard each landing; the other modules are in
//! `make test-postgres`.

use super::database::{Database, IN_SYNC, Session, Setup, now_ms};
use crate::support::{LONG_TIMEOUT, wait_for};

#[test]
fn power_cut_loses_no_commit_and_a_new_copy_gets_in_sync() {
    let db = Database::start(Setup::THREE_HOSTS);
    let lost_host = db.assert_survives_power_cut();
    db.await_event("`shop/db` kept every commit");
    let standby = db.await_in_sync().standby;
    assert_ne!(standby, lost_host);
    let volumes = db.docker(&standby, &["volume", "ls", "--quiet"]);
    assert_eq!(volumes, "shop_data.standby", "the receiver has no anonymous volume");
}

#[test]
fn commits_go_on_when_the_setup_is_declined_or_the_standby_fails() {
    let keys = "command: -c synchronous_commit=off,";
    let db = Database::start(Setup { keys, ..Setup::TWO_HOSTS });
    wait_for("the reason and an ordinary copy are listed", LONG_TIMEOUT, || {
        let list = db.volumes("h1");
        assert!(!list.contains(IN_SYNC), "{list}");
        ["declined", "synchronous_commit", " old "].iter().all(|it| list.contains(it))
    });

    db.update(Setup::TWO_HOSTS);
    let session = db.await_in_sync();
    let since = now_ms();
    db.cut_power(&session.standby);
    println!("postgres_standby_failure_ms {}", db.longest_gap(since));
    // Commits have been confirmed without the standby, so this must already be true.
    let list = db.volumes(&session.writer);
    assert!(!list.contains(IN_SYNC), "{list}");
    wait_for("the end is logged, which other tests rely on", LONG_TIMEOUT, || {
        db.has_ended(&session)
    });
}

#[test]
fn power_cut_right_after_a_move_loses_no_commit() {
    let db = Database::start(Setup::TWO_HOSTS);
    let Session { writer: old, standby: new, .. } = db.await_in_sync();
    // Another volume with the name of the copy keeps the new host from getting in sync.
    db.docker(&old, &["volume", "create", "shop_data.standby"]);
    db.run(&format!("MUSTER volume mv shop_data {new}"));
    db.await_commits();
    db.cut_power(&new);
    wait_for("the database waits, and `ps` says why", LONG_TIMEOUT, || {
        let list = db.shell(&old, &db.folder, "MUSTER ps --json").stdout;
        list.contains("may lack the last commits of `shop/db`")
    });

    db.docker(&old, &["volume", "rm", "shop_data.standby"]);
    db.power_on(&new);
    assert_eq!(db.await_in_sync().writer, new);
    db.assert_nothing_lost();
}
