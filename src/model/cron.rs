//! Determines when a job is due: cron expressions with time zones. Reads no clock: the time is an argument, and the
//! time zone database is built in, so that all hosts get the same result.

mod search;

use std::fmt;

use croner::parser::{CronParser, Seconds, Year};
use jiff::tz::{TimeZone, TimeZoneDatabase};

use self::search::Search;
pub use crate::deprecated::cron::*;
use crate::{Fired, Schedule, WallSeconds};

/// Delay after which a scheduled time counts as missed, because no host was running or the clock was wrong. Shorter
/// delays occur when another coordinator takes over or is busy.
pub const MISFIRE_THRESHOLD: u64 = 60;
/// Tolerated clock difference between hosts, so that no scheduled time is processed twice. A clock that was further
/// ahead was wrong: without this limit, a clock that was once set to 2036 would block a job for years.
pub const SKEW: u64 = 3_600;
/// A time from which a schedule must be due again: 1 January 2026. Time zones had other rules long before.
const REFERENCE_TIME: WallSeconds = WallSeconds(1_767_225_600);

/// The times of a schedule.
#[derive(Debug, Clone)]
pub struct Times {
    search: Search,
}

/// Why a schedule is invalid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CronProblem {
    /// The cron expression is invalid.
    Unreadable {
        /// The parser's error.
        why: String,
    },
    /// The time zone does not exist.
    UnknownZone {
        /// Name of the time zone.
        zone: String,
    },
    /// The date never occurs, such as 30 February, or the clock always skips the time.
    Never,
}

impl fmt::Display for CronProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable { why } => write!(f, "it is not a valid cron expression: {why}"),
            Self::UnknownZone { zone } => write!(f, "there is no time zone `{zone}`"),
            Self::Never => f.write_str("it is never due: there is no such day"),
        }
    }
}

/// The days on which a schedule is due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Days {
    /// Days of the month, from 1.
    pub of_month: Vec<u16>,
    /// Days of the week. Sunday is 0.
    pub of_week: Vec<u16>,
    /// Whether a day must match both lists instead of either one.
    pub needs_both: bool,
}

impl Times {
    /// Parses a schedule.
    ///
    /// # Errors
    ///
    /// Why it is invalid.
    pub fn of(schedule: &Schedule) -> Result<Self, CronProblem> {
        let parser =
            CronParser::builder().seconds(Seconds::Optional).year(Year::Disallowed).build();
        let cron = parser.parse(&schedule.cron).map_err(|error| CronProblem::Unreadable {
            why: normalize_message(&error.to_string()),
        })?;
        let zone = match schedule.timezone.as_deref().filter(|zone| !zone.is_empty()) {
            None => TimeZone::UTC,
            Some(name) => TimeZoneDatabase::bundled()
                .get(name)
                .map_err(|_| CronProblem::UnknownZone { zone: name.to_owned() })?,
        };
        let times = Self { search: Search::new(cron, zone).ok_or(CronProblem::Never)? };
        times.after(REFERENCE_TIME).map(|_| times).ok_or(CronProblem::Never)
    }

    /// Returns the IANA name of the time zone, as written in the time zone database.
    pub fn zone(&self) -> &str {
        self.search.zone.iana_name().unwrap_or("UTC")
    }

    /// Returns the first time after `at`, if there is one.
    pub fn after(&self, at: WallSeconds) -> Option<WallSeconds> {
        wall(self.search.first_from(i64::try_from(at.0).ok()?.checked_add(1)?)?)
    }

    /// Returns the last time up to `at`, if there is one.
    pub fn until(&self, at: WallSeconds) -> Option<WallSeconds> {
        wall(self.search.last_until(i64::try_from(at.0).ok()?)?)
    }

    /// Returns the days on which the schedule is due. `None` if the days differ between months, because of `L`, `W` or
    /// `#`.
    pub fn days(&self) -> Option<Days> {
        let pattern = &self.search.pattern;
        let (of_month, of_week) = (&pattern.days, &pattern.days_of_week);
        let has_star = pattern.is_dom_wildcard() || pattern.is_dow_wildcard();
        (!of_month.has_modifiers() && !of_week.has_modifiers()).then(|| Days {
            of_month: of_month.values(),
            of_week: of_week.values(),
            needs_both: has_star || pattern.matches_dom_and_dow(),
        })
    }
}

fn wall(seconds: i64) -> Option<WallSeconds> {
    u64::try_from(seconds).ok().map(WallSeconds)
}

/// Removes the full stop, and starts in lower case.
fn normalize_message(text: &str) -> String {
    let text = text.trim_end_matches('.');
    let mut letters = text.chars();
    let first = letters.next().map(|first| first.to_lowercase().to_string()).unwrap_or_default();
    first + letters.as_str()
}

/// A scheduled time that is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Due {
    /// The time; if several were missed, the last one.
    pub at: WallSeconds,
    /// Whether the scheduled time was missed.
    pub missed: bool,
}

/// Returns the scheduled time that is due now, and the new progress of the schedule. Returns at most one time, however
/// the clock jumps.
pub fn due(schedule: &Schedule, known: Option<Fired>, now: WallSeconds) -> (Fired, Option<Due>) {
    let is_sane = |known: &Fired| known.until.0 <= now.0.saturating_add(SKEW);
    let Some(known) = known.filter(is_sane) else {
        let times = Times::of(schedule).ok();
        let next = times.and_then(|times| times.after(now));
        return (Fired { until: now, next }, None);
    };
    if known.next.is_none_or(|next| next > now) {
        return (known, None);
    }
    let Ok(times) = Times::of(schedule) else { return (Fired { next: None, ..known }, None) };
    let Some(at) = times.until(now).filter(|at| *at > known.until) else {
        return (Fired { next: times.after(now), ..known }, None);
    };
    let missed = now.0.saturating_sub(at.0) > MISFIRE_THRESHOLD;
    (Fired { until: at, next: times.after(at) }, Some(Due { at, missed }))
}

#[cfg(test)]
mod tests;
