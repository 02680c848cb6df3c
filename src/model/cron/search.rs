//! Finds the times of a parsed cron expression in bounded work. The parser's own search walks through thousands of
//! years, and through each second that a clock skips.
//!
//! All numbers are seconds since 1970. A local time is an instant plus the offset of the time zone.

use std::ops::RangeInclusive;

use croner::{Cron, CronPattern, JobType, Weekday};
use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

const DAY: i64 = 86_400;
/// Maximum distance of a search. The rarest date, 29 February on a certain day of the week, recurs within 40 years.
const HORIZON: i64 = 41 * 366 * DAY;
/// A leap year and a common one, which have all lengths of months.
const SAMPLE_YEARS: [i16; 2] = [2024, 2025];

/// A cron expression that matches some date, with its time zone.
#[derive(Debug, Clone)]
pub(super) struct Search {
    pub(super) pattern: CronPattern,
    pub(super) zone: TimeZone,
    /// Whether the schedule has a single time of day. That time is due once even if the clock skips or repeats it.
    is_fixed: bool,
    hours: Vec<u16>,
    minutes: Vec<u16>,
    seconds: Vec<u16>,
}

impl Search {
    /// Returns `None` if no calendar has such a date and time.
    pub(super) fn new(cron: Cron, zone: TimeZone) -> Option<Self> {
        let is_fixed = cron.determine_job_type() == JobType::FixedTime;
        let pattern = cron.pattern;
        let [hours, minutes, seconds] =
            [&pattern.hours, &pattern.minutes, &pattern.seconds].map(|field| field.values());
        let has_time = [&hours, &minutes, &seconds].iter().all(|values| !values.is_empty());
        let search = Self { pattern, zone, is_fixed, hours, minutes, seconds };
        (has_time && search.has_date()).then_some(search)
    }

    /// Whether a day matches only depends on the length of its month and the day of the week on which that starts.
    /// Every combination occurs.
    fn has_date(&self) -> bool {
        let months = SAMPLE_YEARS.into_iter().flat_map(|year| (1..=12).map(move |n| (year, n)));
        let mut firsts = months.filter_map(|(year, month)| self.first_day(year, month));
        firsts.any(|first| (0..7).any(|weekday| self.days(first, weekday).next().is_some()))
    }

    /// Returns the first instant from `start` on.
    pub(super) fn first_from(&self, start: i64) -> Option<i64> {
        let end = timestamp(start)?.as_second() + HORIZON;
        if self.is_fixed {
            let mut all = self.local_times(start - 2 * DAY..=end).filter_map(|at| self.once(at));
            return all.find(|at| *at >= start);
        }
        // The offset is constant between two transitions.
        let mut from = start;
        while from <= end {
            let at = timestamp(from)?;
            let transition = self.zone.following(at).next();
            let next = transition.map_or(end + 1, |it| it.timestamp().as_second().max(from + 1));
            let offset = i64::from(self.zone.to_offset(at).seconds());
            if let Some(found) = self.local_times(from + offset..=next - 1 + offset).next() {
                return Some(found - offset);
            }
            from = next;
        }
        None
    }

    /// Returns the last instant up to `end`.
    pub(super) fn last_until(&self, end: i64) -> Option<i64> {
        let start = timestamp(end)?.as_second() - HORIZON;
        if self.is_fixed {
            let mut all = self.local_times(start..=end + 2 * DAY).filter_map(|at| self.once(at));
            return all.rfind(|at| *at <= end);
        }
        let mut until = end;
        while until >= start {
            let transition = self.zone.preceding(timestamp(until + 1)?).next();
            let from = transition.map_or(start, |it| it.timestamp().as_second().min(until));
            let offset = i64::from(self.zone.to_offset(timestamp(until)?).seconds());
            if let Some(found) = self.local_times(from + offset..=until + offset).next_back() {
                return Some(found - offset);
            }
            until = from - 1;
        }
        None
    }

    /// Returns the instant of a local time: the first instant of a repeated time, or the end of the gap for a skipped
    /// time.
    fn once(&self, local: i64) -> Option<i64> {
        let civil = Offset::UTC.to_datetime(timestamp(local)?);
        let instant = |offset: Offset| local - i64::from(offset.seconds());
        match self.zone.to_ambiguous_timestamp(civil).offset() {
            AmbiguousOffset::Unambiguous { offset }
            | AmbiguousOffset::Fold { before: offset, .. } => Some(instant(offset)),
            AmbiguousOffset::Gap { after, .. } => {
                let transition = self.zone.following(timestamp(instant(after))?).next();
                Some(transition?.timestamp().as_second())
            }
        }
    }

    /// Returns the matching local times in a range, in order.
    fn local_times(&self, range: RangeInclusive<i64>) -> impl DoubleEndedIterator<Item = i64> {
        let bounds = range.into_inner();
        let month_of = |at: i64| {
            let date = timestamp(at).map_or(Date::MAX, |at| Offset::UTC.to_datetime(at).date());
            i32::from(date.year()) * 12 + i32::from(date.month()) - 1
        };
        (month_of(bounds.0)..=month_of(bounds.1))
            .filter_map(move |n| {
                let first =
                    self.first_day((n / 12).try_into().ok()?, (n % 12 + 1).try_into().ok()?)?;
                Some((first, Offset::UTC.to_timestamp(first.into()).ok()?.as_second()))
            })
            .flat_map(move |(first, start)| {
                let weekday = first.weekday().to_sunday_zero_offset().unsigned_abs();
                parts(start, self.days(first, weekday.into()), DAY, bounds)
            })
            .flat_map(move |day| parts(day, self.hours.iter().copied(), 3_600, bounds))
            .flat_map(move |hour| parts(hour, self.minutes.iter().copied(), 60, bounds))
            .flat_map(move |minute| parts(minute, self.seconds.iter().copied(), 1, bounds))
    }

    /// Returns the first day of a month, if the month matches.
    fn first_day(&self, year: i16, month: i8) -> Option<Date> {
        let is_match = self.pattern.month_match(month.unsigned_abs().into()).ok()?;
        is_match.then(|| Date::new(year, month, 1).ok())?
    }

    /// Returns the matching days of a month, counted from 0, if it starts on `weekday`. Sunday is 0.
    fn days(&self, first: Date, weekday: u32) -> impl DoubleEndedIterator<Item = u16> {
        let (year, month) = (first.year().into(), first.month().unsigned_abs().into());
        (0..u16::from(first.days_in_month().unsigned_abs())).filter(move |n| {
            #[cfg(test)]
            super::tests::DAYS_TESTED.set(super::tests::DAYS_TESTED.get() + 1);
            let weekday = Weekday::from_days_from_sunday((weekday + u32::from(*n)) % 7);
            self.pattern.day_match(year, month, u32::from(*n) + 1, weekday).unwrap_or(false)
        })
    }
}

/// Returns the starts of those parts of a period that overlap the bounds, such as some hours of a day.
fn parts(
    start: i64,
    numbers: impl DoubleEndedIterator<Item = u16>,
    length: i64,
    (first, last): (i64, i64),
) -> impl DoubleEndedIterator<Item = i64> {
    let starts = numbers.map(move |n| start + i64::from(n) * length);
    starts.filter(move |start| start + length > first && *start <= last)
}

fn timestamp(seconds: i64) -> Option<Timestamp> {
    Timestamp::from_second(seconds).ok()
}
