//! Converts cron expressions for CronJobs, which have five fields, accept only 0 for Sunday, and do not support `L`,
//! `W`, `#` and `+`.

use muster_model::cron::{Days, Times};

/// A schedule of a CronJob.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CronSchedule {
    /// The expression.
    pub(crate) schedule: String,
    /// Whether seconds other than 0 were dropped.
    pub(crate) had_seconds: bool,
}

/// Converts an expression; `times` are its times. `None` if Kubernetes has no equivalent.
pub(crate) fn convert(cron: &str, times: &Times) -> Option<CronSchedule> {
    let fields: Vec<&str> = cron.split_whitespace().collect();
    let (seconds, fields) = match fields.as_slice() {
        [seconds, rest @ ..] if rest.len() == 5 => (*seconds, rest),
        all => ("0", all),
    };
    let had_seconds = seconds.chars().any(|c| c != '0');
    let [minute, hour, day, month, weekday] = fields else {
        // A macro such as `@daily`. Kubernetes accepts only lower case.
        let schedule = cron.trim().to_ascii_lowercase();
        return Some(CronSchedule { schedule, had_seconds });
    };
    let (day, weekday) = days(day, weekday, &times.days()?)?;
    Some(CronSchedule { schedule: format!("{minute} {hour} {day} {month} {weekday}"), had_seconds })
}

/// Converts the day-of-month and day-of-week fields. Kubernetes requires a day to match both if one of them contains
/// `*` or `*/1`, and either of them otherwise.
fn days(day: &str, weekday: &str, days: &Days) -> Option<(String, String)> {
    let day = (days.of_month.len() < 31).then(|| day.to_owned());
    let weekday = (days.of_week.len() < 7).then(|| weekdays(weekday, &days.of_week));
    let any = || "*".to_owned();
    match (day, weekday) {
        (Some(day), Some(weekday)) => (!days.needs_both).then_some((day, weekday)),
        (day, weekday) if days.needs_both => {
            Some((day.unwrap_or_else(any), weekday.unwrap_or_else(any)))
        }
        // Every day matches one of them.
        (_, _) => Some((any(), any())),
    }
}

/// Returns the day-of-week field as it is written, or its numbers if Sunday is the end of a week.
fn weekdays(field: &str, numbers: &[u16]) -> String {
    if field.contains('7') || field.to_ascii_uppercase().contains("-SUN") {
        let numbers: Vec<String> = numbers.iter().map(u16::to_string).collect();
        return numbers.join(",");
    }
    field.trim_start_matches('+').to_owned()
}

#[cfg(test)]
mod tests {
    use muster_model::{Concurrency, MissedFires, Schedule, WallSeconds};
    use proptest::prelude::*;

    use super::*;

    const DAY: u64 = 86_400;
    /// Names of weekdays. The index is the number of the day.
    const WEEKDAY_NAMES: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

    /// The times of an expression; `None` if it is invalid.
    fn times(cron: &str) -> Option<Times> {
        let (concurrency, missed_fires) = (Concurrency::Forbid, MissedFires::One);
        let cron = cron.to_owned();
        Times::of(&Schedule { cron, timezone: None, concurrency, missed_fires }).ok()
    }

    #[track_caller]
    fn check(cron: &str, expected: Option<&str>) {
        let found = convert(cron, &times(cron).unwrap());
        assert_eq!(found.map(|it| it.schedule).as_deref(), expected, "{cron}");
    }

    #[test]
    fn sunday_is_0() {
        check("0 3 * * 7", Some("0 3 * * 0"));
        check("0 3 * * 5-7", Some("0 3 * * 0,5,6"));
        check("0 3 * * FRI-sun", Some("0 3 * * 0,5,6"));
        check("0 3 * * 0-7/3", Some("0 3 * * 0,3,6"));
        check("0 3 * * 1,7", Some("0 3 * * 0,1"));
        check("0 3 * * 1-7", Some("0 3 * * *"));
    }

    #[test]
    fn compatible_expression_is_unchanged() {
        for cron in ["0 3 * * MON-FRI", "*/5 0-6 1,15 JAN-mar 1-5/2", "0 3 1 * sun", "@daily"] {
            check(cron, Some(cron));
        }
        check("@Daily", Some("@daily"));
        check("0 0 3 ? * 1", Some("0 3 * * 1"));
        let with_seconds = |cron: &str| convert(cron, &times(cron).unwrap()).unwrap().had_seconds;
        assert!(with_seconds("30 0 3 * * *") && with_seconds("*/10 * * * * *"));
        assert!(!with_seconds("00 0 3 * * *") && !with_seconds("0 3 * * *"));
    }

    #[test]
    fn full_day_range_is_a_wildcard_only_if_both_fields_must_match() {
        check("0 3 */1 * 1", Some("0 3 * * *"));
        check("0 3 15 * 0-6", Some("0 3 * * *"));
        check("0 3 1-31 * +1", Some("0 3 * * 1"));
        check("0 3 15 * +*", Some("0 3 15 * *"));
    }

    #[test]
    fn some_schedules_have_no_equivalent() {
        let crons = [
            "0 3 L * *",
            "0 3 LW * *",
            "0 3 15W * *",
            "0 3 * * FRI#2",
            "0 3 * * 5L",
            "0 3 1-7 * +MON",
        ];
        for cron in crons {
            check(cron, None);
        }
    }

    /// The numbers in a field as Kubernetes reads it (`getField` of robfig/cron), and whether it is a `*`.
    fn selected(field: &str, min: u64, max: u64) -> (Vec<u64>, bool) {
        let number = |text: &str| {
            let named = WEEKDAY_NAMES.iter().position(|name| name.eq_ignore_ascii_case(text));
            let value = named.map_or_else(|| text.parse().unwrap(), |day| day as u64);
            assert!((min..=max).contains(&value), "{field}");
            value
        };
        let (mut found, mut is_star) = (Vec::new(), false);
        for part in field.split(',') {
            let (range, step) = part.split_once('/').unwrap_or((part, "1"));
            let step: usize = step.parse().unwrap();
            let (first, last) = match range.split_once('-') {
                _ if range == "*" => (min, max),
                Some((first, last)) => (number(first), number(last)),
                None => (number(range), number(range)),
            };
            assert!(first <= last, "{field}");
            is_star |= range == "*" && step == 1;
            found.extend((first..=last).step_by(step));
        }
        (found, is_star)
    }

    /// The days of 1970 on which Kubernetes runs a job.
    fn kubernetes_days(cron: &str) -> Vec<u64> {
        let fields: Vec<&str> = cron.split(' ').collect();
        let (days, any_day) = selected(fields[2], 1, 31);
        let (weekdays, any_weekday) = selected(fields[4], 0, 6);
        let months = [31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
        let dates = months.into_iter().flat_map(|n_days| 1..=n_days);
        let due = dates.zip(0..).filter(|(date, day)| {
            // 1 January 1970 was a Thursday.
            let matches = [days.contains(date), weekdays.contains(&((day + 4) % 7))];
            match any_day || any_weekday {
                true => matches == [true, true],
                false => matches != [false, false],
            }
        });
        due.map(|(_, day)| day).collect()
    }

    /// The same days as muster runs it.
    fn muster_days(times: &Times) -> Vec<u64> {
        let first = times.until(WallSeconds(0)).filter(|at| at.0 == 0);
        let first = first.or_else(|| times.after(WallSeconds(0)));
        let due = std::iter::successors(first, |at| times.after(*at));
        due.take_while(|at| at.0 < 365 * DAY).map(|at| at.0 / DAY).collect()
    }

    proptest! {
        // A file of failures beside `src/core` would be taken for a crate.
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn jobs_run_on_the_same_days(
            day in "(\\*|\\?|\\*/[1-9]|[1-9]|[1-9]-[12][0-9](/[1-5])?|1-31|L|15W)(,[12][0-9]|,\\*)?",
            weekday in "\\+?(\\*|\\?|\\*/[1-7]|[0-7]|[0-3]-[4-7](/[1-3])?|MON|sun|TUE-SUN|5L|1#2)(,[0-7])?",
        ) {
            let cron = format!("0 0 {day} * {weekday}");
            let Some(times) = times(&cron) else { return Ok(()) };
            let Some(converted) = convert(&cron, &times) else { return Ok(()) };
            let found = kubernetes_days(&converted.schedule);
            prop_assert_eq!(found, muster_days(&times), "{} as {}", cron, converted.schedule);
        }
    }
}
