//! Power cuts and partitions at random moments, one after another, under a client that keeps committing.
//! `MUSTER_CUTS` is the number of power cuts, which three labs share. Partitions come on top.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;
use std::{env, thread};

use super::database::{Database, N_ATTEMPTS, Session, Setup, now_ms};
use crate::support::{LONG_TIMEOUT, fetch, wait_for};

const N_CUTS_DEFAULT: usize = 50;
const N_LABS: usize = 3;
/// The interval of the copies, so that faults meet each phase of an update.
const DELAY_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Writer,
    Standby,
    /// The standby returns alone, so it must have flushed what it has confirmed.
    WriterThenStandby,
    /// The writer returns alone.
    StandbyThenWriter,
    /// The client still reaches the writer, but no host does.
    IsolatedWriter,
    /// Only the writer and the standby cannot reach each other.
    BrokenLink,
}

const WITH_MAJORITY: [Fault; 8] = [
    Fault::Writer,
    Fault::Standby,
    Fault::WriterThenStandby,
    Fault::IsolatedWriter,
    Fault::Writer,
    Fault::StandbyThenWriter,
    Fault::BrokenLink,
    Fault::Writer,
];
const WITH_WITNESS: [Fault; 5] =
    [Fault::Writer, Fault::Standby, Fault::Writer, Fault::BrokenLink, Fault::StandbyThenWriter];

impl Fault {
    fn is_power_cut(self) -> bool {
        !matches!(self, Self::IsolatedWriter | Self::BrokenLink)
    }

    fn causes_takeover(self) -> bool {
        matches!(self, Self::Writer | Self::WriterThenStandby | Self::IsolatedWriter)
    }

    fn inject(self, db: &Database, Session { writer, standby, .. }: &Session) {
        match self {
            Self::Writer => db.cut_power(writer),
            Self::Standby => db.cut_power(standby),
            Self::WriterThenStandby | Self::StandbyThenWriter => {
                let [first, second] =
                    if self.causes_takeover() { [writer, standby] } else { [standby, writer] };
                db.cut_power(first);
                // Longer than the writer waits for its standby, or shorter.
                sleep_randomly(DELAY_MAX * 2 / 3);
                db.cut_power(second);
                db.power_on(second);
                // One of two hosts does not start data alone that the other one may have continued with.
                if db.n_hosts == 2 {
                    db.power_on(first);
                }
            }
            Self::IsolatedWriter => {
                let others = db.hosts().into_iter().filter(|it| it != writer && it != standby);
                for host in others.chain([standby.clone()]) {
                    db.control(&["partition", writer, &host]);
                }
            }
            Self::BrokenLink => {
                db.control(&["partition", writer, standby]);
                sleep_randomly(DELAY_MAX * 3);
            }
        }
    }
}

fn repair(db: &Database, writer: &str) {
    for host in db.hosts() {
        db.control(&["rejoin", writer, &host]);
        if !db.running_hosts().contains(&host) {
            db.power_on(&host);
        }
    }
}

/// Removes what takeovers have set aside, which would fill the disks.
fn remove_old_data(db: &Database) {
    for host in db.hosts() {
        let names =
            db.docker(&host, &["volume", "ls", "--quiet", "--filter", "name=shop_data.old-"]);
        for name in names.lines() {
            db.run_on(&host, &format!("MUSTER volume rm --yes --host {host} {name}"));
        }
    }
}

fn sleep_randomly(max: Duration) {
    let permille = RandomState::new().hash_one(()) % 1000;
    thread::sleep(max * u32::try_from(permille).expect("it is small") / 1000);
}

/// Repeats the faults until this lab has had its share of the power cuts, and prints a line for each.
fn check(setup: Setup, faults: &[Fault]) {
    let n_cuts = env::var("MUSTER_CUTS").map(|n| n.parse().expect("`MUSTER_CUTS` is a number"));
    let mut n_cuts_left = n_cuts.unwrap_or(N_CUTS_DEFAULT).div_ceil(N_LABS);
    let db = Database::start(Setup { has_churn: true, disk_megabytes: 4000, ..setup });
    let (mut faults, mut n_repeats) = (faults.iter().cycle().peekable(), 0);
    while n_cuts_left > 0 {
        let fault = **faults.peek().expect("it is a cycle");
        let session = db.await_in_sync();
        remove_old_data(&db);
        sleep_randomly(DELAY_MAX);
        let since = now_ms();
        fault.inject(&db, &session);
        let gap = db.longest_gap(since);
        if fault.causes_takeover() && db.has_ended(&session) {
            // There was no promise, so this fault does not count.
            let n_lost = db.take_lost().len();
            println!("postgres_fault {fault:?} after the end of the session: lost {n_lost}");
            n_repeats += 1;
            assert!(n_repeats < N_ATTEMPTS, "each session ended before the fault");
        } else {
            db.assert_nothing_lost();
            println!("postgres_fault {fault:?} gap_ms {gap} rows {} lost 0", db.commits().len());
            n_cuts_left -= usize::from(fault.is_power_cut());
            n_repeats = 0;
            faults.next();
        }
        repair(&db, &session.writer);
        db.await_commits();
        db.assert_nothing_lost();
    }
}

#[test]
fn faults_lose_no_row_on_three_hosts() {
    let environment = "POSTGRES_INITDB_ARGS: --data-checksums,";
    check(Setup { environment, ..Setup::THREE_HOSTS }, &WITH_MAJORITY);
}

#[test]
fn faults_lose_no_row_with_version_18() {
    if fetch("postgresql=18.6").is_some() {
        check(Setup { version: 18, ..Setup::THREE_HOSTS }, &WITH_MAJORITY);
    }
}

#[test]
fn faults_lose_no_row_with_a_witness() {
    check(Setup::TWO_HOSTS, &WITH_WITNESS);
}

/// Each change ends the session differently. Restarts repeat, because either side may close the connection first.
#[test]
fn power_cut_right_after_a_planned_change_loses_no_row() {
    let db = Database::start(Setup::THREE_HOSTS);
    for change in ["restart", "restart", "restart", "the writer's agent", "the standby's agent"] {
        let Session { writer, standby, .. } = db.await_in_sync();
        match change {
            "restart" => drop(db.run("MUSTER restart")),
            "the writer's agent" => db.restart_agent(&writer, "TERM"),
            _ => db.restart_agent(&standby, "TERM"),
        }
        db.await_commits();
        let log = db.output_of(&writer, "agent");
        let end = log.lines().rfind(|line| line.contains("ending synchronous replication"));
        assert!(end.is_some_and(|line| line.contains("Interrupted")), "{change}: {end:?}");
        let since = now_ms();
        db.cut_power(&writer);
        let mut outcome = "";
        wait_for("the database waits or fails over", LONG_TIMEOUT, || {
            let list = db.shell(&standby, &db.folder, "MUSTER ps --json").stdout;
            if list.contains("may lack the last commits") {
                outcome = "waits";
            } else if db.commits().iter().any(|commit| commit.began > since + 10_000) {
                outcome = "fails over";
            }
            !outcome.is_empty()
        });
        println!("postgres_fault Writer after {change}: {outcome}");
        db.power_on(&writer);
        db.await_commits();
        db.assert_nothing_lost();
    }
}

/// Shows that the other tests can fail.
#[test]
fn power_cut_loses_rows_without_sync() {
    let rules = "every: 10s, failover: auto";
    let db = Database::start(Setup { rules, has_churn: true, ..Setup::THREE_HOSTS });
    let writer = db.writer();
    let has_copy = |host: &String| db.output_of(host, "agent").contains("updated a standby copy");
    let mut standby = None;
    wait_for("a first copy", LONG_TIMEOUT, || {
        standby = db.hosts().into_iter().find(has_copy);
        standby.is_some()
    });
    db.await_copy(&standby.expect("it was awaited"));
    db.await_commits();
    db.cut_power(&writer);
    db.await_commits();
    let n_lost = db.take_lost().len();
    println!("postgres_fault Writer without sync: rows {} lost {n_lost}", db.commits().len());
    assert!(n_lost > 0);
}
