//! Scheduled times, and the effect of clock changes.

use std::cell::Cell;

use jiff::Timestamp;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

thread_local! {
    /// Number of days that searches have tested.
    pub(super) static DAYS_TESTED: Cell<u32> = const { Cell::new(0) };
}

fn schedule(cron: &str, timezone: Option<&str>) -> Schedule {
    Schedule {
        cron: cron.to_owned(),
        timezone: timezone.map(str::to_owned),
        concurrency: Default::default(),
        missed_fires: Default::default(),
    }
}

fn at(text: &str) -> WallSeconds {
    let at: Timestamp = text.parse().unwrap();
    WallSeconds(at.as_second() as u64)
}

#[track_caller]
fn check(cron: &str, zone: Option<&str>, from: &str, expected: &[&str]) {
    let times = Times::of(&schedule(cron, zone)).unwrap();
    let mut now = at(from);
    for expected in expected {
        now = times.after(now).unwrap();
        assert_eq!(now, at(expected), "`{cron}` after {from}");
        assert_eq!(times.until(now), Some(now));
        assert_eq!(times.until(WallSeconds(now.0 + 1)), Some(now));
    }
}

#[test]
fn times_match_crontab_and_default_to_utc() {
    check("*/10 * * * *", None, "2026-11-29T15:01:00Z", &["2026-11-29T15:10:00Z"]);
    check("0 3 * * *", None, "2026-11-29T15:01:00Z", &["2026-11-30T03:00:00Z"]);
    check("0 3 * * *", Some("Europe/Paris"), "2026-11-29T15:01:00Z", &["2026-11-30T02:00:00Z"]);
    check("*/20 * * * * *", None, "2026-11-29T15:01:01Z", &["2026-11-29T15:01:20Z"]);
    check("@daily", None, "2026-11-29T15:01:00Z", &["2026-11-30T00:00:00Z"]);
    // One of the two conditions is sufficient.
    let both = ["2026-12-01T00:00:00Z", "2026-12-04T00:00:00Z"];
    check("0 0 1 * 5", None, "2026-11-29T00:00:00Z", &both);
    check("0 0 29 2 *", None, "2026-11-29T00:00:00Z", &["2028-02-29T00:00:00Z"]);
    for sunday in ["0 0 * * 0", "0 0 * * 7", "0 0 * * sun"] {
        check(sunday, None, "2026-11-29T00:00:00Z", &["2026-12-06T00:00:00Z"]);
    }
}

#[test]
fn days_are_numbers_unless_they_differ_between_months() {
    let days = |cron: &str| Times::of(&schedule(cron, None)).unwrap().days();
    let found = |of_month: &[u16], of_week: &[u16], needs_both| {
        Some(Days { of_month: of_month.to_vec(), of_week: of_week.to_vec(), needs_both })
    };
    let every: Vec<u16> = (1..=31).collect();
    assert_eq!(days("0 0 * * FRI-SUN"), found(&every, &[0, 5, 6], true));
    assert_eq!(days("0 0 1,15 * 7"), found(&[1, 15], &[0], false));
    assert_eq!(days("0 0 1,15 * +7"), found(&[1, 15], &[0], true));
    for cron in ["0 0 L * *", "0 0 LW * *", "0 0 15W * *", "0 0 * * 5#2", "0 0 * * 5L"] {
        assert_eq!(days(cron), None, "{cron}");
    }
}

#[test]
fn zone_names_are_canonical() {
    for (input, expected) in [(None, "UTC"), (Some("europe/paris"), "Europe/Paris")] {
        assert_eq!(Times::of(&schedule("0 3 * * *", input)).unwrap().zone(), expected);
    }
}

#[test]
fn repeated_or_skipped_dst_hour_fires_once() {
    let zone = Some("Europe/Berlin");
    // There is no 02:30 on 29 March 2026.
    let spring = ["2026-03-29T01:30:00Z", "2026-03-30T00:30:00Z"];
    let times = Times::of(&schedule("30 2 * * *", zone)).unwrap();
    let mut now = at("2026-03-28T12:00:00Z");
    let mut found = Vec::new();
    while now < at("2026-03-30T12:00:00Z") {
        now = times.after(now).unwrap();
        found.push(now);
    }
    assert!(found.contains(&at(spring[1])), "{found:?}");
    assert!(found.len() <= 3, "{found:?}");
    // 02:30 occurs twice on 25 October 2026.
    check(
        "30 2 * * *",
        zone,
        "2026-10-24T12:00:00Z",
        &["2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"],
    );
}

#[test]
fn invalid_schedule_fails_with_the_reason() {
    let problem = |cron: &str, zone| Times::of(&schedule(cron, zone)).unwrap_err();
    for never in ["0 0 30 2 *", "0 0 31 4,6,9,11 *", "0 0 0 31 2 *"] {
        assert_eq!(problem(never, None), CronProblem::Never, "{never}");
    }
    for wrong in
        ["", "* * * *", "60 * * * *", "* 25 * * *", "a * * * *", "0 0 0 1 1 * 2030", "*/0 * * * *"]
    {
        let found = problem(wrong, None);
        assert!(matches!(found, CronProblem::Unreadable { .. }), "`{wrong}`: {found:?}");
        assert!(!found.to_string().ends_with('.'), "{found}");
    }
    let zone = problem("0 0 * * *", Some("Europe/Atlantis"));
    assert_eq!(zone.to_string(), "there is no time zone `Europe/Atlantis`");
}

#[test]
fn rare_times_are_found() {
    let from = "2026-11-29T00:00:00Z";
    check(
        "0 0 * 2 1#5",
        None,
        from,
        &["2044-02-29T00:00:00Z", "2072-02-29T00:00:00Z", "2112-02-29T00:00:00Z"],
    );
    // The clock always skips this time.
    check("30 2 * 3 0L", Some("Europe/Berlin"), from, &["2027-03-28T01:00:00Z"]);
    let times = Times::of(&schedule("* * * * *", None)).unwrap();
    for late in [u64::MAX, i64::MAX as u64, 1 << 40].map(WallSeconds) {
        assert_eq!((times.after(late), times.until(late)), (None, None));
    }
}

#[test]
fn rare_and_impossible_schedules_test_few_days() {
    let berlin = Some("Europe/Berlin");
    for (cron, zone, is_due, days_max) in [
        ("0 0 30 2 *", None, false, 400),
        ("0 0 31 2,4,6,9,11 *", berlin, false, 2_100),
        ("0 0 1 * +1#2", None, false, 5_200),
        (", * * * *", None, false, 0),
        ("* * 2 * 3 0L", berlin, false, 3_000),
        ("0 0 29 2 *", berlin, true, 500),
        ("* * * * 2 1#5", berlin, true, 1_500),
        ("30 2 * 3 0L", berlin, true, 200),
    ] {
        DAYS_TESTED.set(0);
        let (schedule, now) = (schedule(cron, zone), at("2027-01-04T00:00:00Z"));
        let (fired, _) = due(&schedule, None, now);
        let n_days = DAYS_TESTED.get();
        assert!(fired.next.is_some() == is_due && n_days <= days_max, "`{cron}`: {n_days} days");
        // Later plans use the result.
        assert_eq!((due(&schedule, Some(fired), now).0, DAYS_TESTED.get()), (fired, n_days));
        assert_eq!(Times::of(&schedule).err(), (!is_due).then_some(CronProblem::Never));
    }
}

#[test]
fn times_before_the_first_check_are_not_due() {
    let minutely = schedule("* * * * *", None);
    let (fired, found) = due(&minutely, None, WallSeconds(100));
    assert_eq!(
        (fired, found),
        (Fired { until: WallSeconds(100), next: Some(WallSeconds(120)) }, None)
    );
    assert_eq!(due(&minutely, Some(fired), WallSeconds(119)), (fired, None));
    let (next, found) = due(&minutely, Some(fired), WallSeconds(121));
    assert_eq!(found, Some(Due { at: WallSeconds(120), missed: false }));
    assert_eq!(due(&minutely, Some(next), WallSeconds(121)), (next, None), "once");
}

#[test]
fn clock_jump_fires_once_and_correction_suppresses_nothing() {
    let minutely = schedule("* * * * *", None);
    let hourly = schedule("0 * * * *", None);
    let known =
        |until| Some(Fired { until: WallSeconds(until), next: Some(WallSeconds(until + 60)) });
    let year = 365 * 24 * 3_600;
    let (after, found) = due(&minutely, known(600), WallSeconds(600 + 10 * year + 7));
    assert_eq!(found, Some(Due { at: WallSeconds(600 + 10 * year), missed: false }));
    // If the clock is set back by more than the tolerance, it continues from there.
    let (back, found) = due(&minutely, Some(after), WallSeconds(610));
    assert_eq!((back.until, found), (WallSeconds(610), None));
    assert!(due(&minutely, Some(back), WallSeconds(661)).1.is_some());
    // If the clock is set back by less, no time is due again.
    let ahead = Some(Fired { until: WallSeconds(3_600), next: Some(WallSeconds(7_200)) });
    assert_eq!(due(&hourly, ahead, WallSeconds(3_000)).1, None);
    assert_eq!(due(&hourly, ahead, WallSeconds(3_700)).1, None);
    let late = due(&hourly, ahead, WallSeconds(7_200 + MISFIRE_THRESHOLD + 1)).1;
    assert_eq!(late, Some(Due { at: WallSeconds(7_200), missed: true }));
}

#[test]
fn stored_schedule_with_an_empty_list_entry_stays_due() {
    let next = |text| Times::of(&schedule(text, None)).unwrap().after(REFERENCE_TIME);
    assert_eq!(next("0 3 * * 1,"), next("0 3 * * 1"));
}

proptest! {
    /// Hosts with an older version use the parser's search.
    #[test]
    fn times_around_clock_changes_match_those_of_the_parser(
        time in select(&["30 2", "0 0", "*/20 1-3", "15,45 *", "*/20 59 1", "0 2,3", "0 3"][..]),
        date in select(&["* * *", "L * *", "15W * *", "1 * 5", "* * 0", "* 2,10 1#2", "29 2 *"][..]),
        zone in select(&["Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "UTC"][..]),
        n_changes in 0_usize..4,
        shift in prop_oneof![-2_i64..2, -8_000_i64..8_000, -9_000_000_i64..9_000_000],
    ) {
        let text = format!("{time} {date}");
        let times = Times::of(&schedule(&text, Some(zone))).unwrap();
        let zone = croner_jiff::tz::TimeZoneDatabase::bundled().get(zone).unwrap();
        let start = croner_jiff::Timestamp::from_second(1_800_000_000).unwrap();
        let change = zone.following(start).nth(n_changes).map_or(start, |it| it.timestamp());
        let now = (change + croner_jiff::SignedDuration::from_secs(shift)).to_zoned(zone);
        let cron: croner::Cron = text.parse().unwrap();
        let seconds = |at: &croner_jiff::Zoned| WallSeconds(at.timestamp().as_second() as u64);
        let next = cron.find_next_occurrence(&now, false).unwrap();
        prop_assert_eq!(times.after(seconds(&now)), Some(seconds(&next)));
        prop_assert_eq!(times.until(seconds(&next)), Some(seconds(&next)));
        let last = times.until(seconds(&now)).unwrap();
        prop_assert!(last <= seconds(&now));
        prop_assert_eq!(times.after(last), Some(seconds(&next)));
    }

    /// Whatever the clock does, no time is due twice unless the clock is set back by more than [`SKEW`], and each check
    /// returns at most one.
    #[test]
    fn scheduled_time_never_fires_twice(steps in prop::collection::vec(-3_000_i64..20_000, 1..60), n in 1_u32..59) {
        let schedule = schedule(&format!("*/{n} * * * *"), None);
        let (mut now, mut latest) = (1_800_000_000_i64, 0_u64);
        let mut highest = now;
        let mut known = None;
        for step in steps {
            now = (now + step).max(highest - SKEW as i64);
            highest = now.max(highest);
            let (fired, found) = due(&schedule, known, WallSeconds(now as u64));
            if let Some(due) = found {
                prop_assert!(due.at.0 > latest && due.at.0 <= now as u64);
                latest = due.at.0;
            }
            prop_assert!(known.is_none_or(|known: Fired| fired.until >= known.until));
            known = Some(fired);
        }
    }
}
