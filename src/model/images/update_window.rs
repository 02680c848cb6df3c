//! The times of the week at which automatic updates may start. Reads no clock.

use std::str::FromStr;

use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};

use crate::WallSeconds;

const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
const MINUTES_PER_DAY: u32 = 24 * 60;

/// A window such as `Sat,Sun 02:00-05:00 Europe/Berlin`. The days and the time zone are optional.
#[derive(Debug, Clone)]
pub struct UpdateWindow {
    /// Whether it opens on each day, from Monday.
    days: [bool; 7],
    /// Minutes since midnight. An end before the start is on the next day.
    start: u32,
    end: u32,
    zone: TimeZone,
}

/// Why a window is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WindowError {
    /// It has the wrong form.
    #[error("`{0}` is not a time window")]
    Unreadable(String),
    /// The time zone does not exist.
    #[error("there is no time zone `{0}`")]
    UnknownZone(String),
}

impl UpdateWindow {
    /// The window that never closes.
    pub const ALWAYS: &'static str = "always";
    /// What to do about a [`WindowError`].
    pub const HINT: &'static str =
        "use something like `02:00-05:00` or `Sat,Sun 22:00-06:00 Europe/Berlin`";

    /// Returns true if it is open at this time.
    pub fn contains(&self, at: WallSeconds) -> bool {
        let at = i64::try_from(at.0).ok().and_then(|at| Timestamp::from_second(at).ok());
        let Some(time) = at.map(|at| self.zone.to_datetime(at)) else { return false };
        let day = usize::from(time.weekday().to_monday_zero_offset().unsigned_abs());
        let [hour, minute] = [time.hour(), time.minute()].map(|n| u32::from(n.unsigned_abs()));
        let minute = hour * 60 + minute;
        if self.start < self.end {
            return self.days[day] && (self.start..self.end).contains(&minute);
        }
        self.days[day] && minute >= self.start || self.days[(day + 6) % 7] && minute < self.end
    }
}

impl FromStr for UpdateWindow {
    type Err = WindowError;

    fn from_str(text: &str) -> Result<Self, WindowError> {
        let invalid = || WindowError::Unreadable(text.to_owned());
        let (days, times, zone) = match text.split_whitespace().collect::<Vec<_>>()[..] {
            [Self::ALWAYS] => (None, "00:00-24:00", None),
            [times] => (None, times, None),
            [times, zone] if times.contains(':') => (None, times, Some(zone)),
            [days, times] => (Some(days), times, None),
            [days, times, zone] => (Some(days), times, Some(zone)),
            _ => return Err(invalid()),
        };
        let days = days.map_or(Some([true; 7]), parse_days).ok_or_else(invalid)?;
        let times = times.split_once('-').and_then(|(start, end)| minutes(start).zip(minutes(end)));
        let (start, end) = times
            .filter(|(start, end)| start != end && *start < MINUTES_PER_DAY)
            .ok_or_else(invalid)?;
        let zone = zone.map_or(Ok(TimeZone::UTC), |name| {
            let zone = TimeZoneDatabase::bundled().get(name);
            zone.map_err(|_| WindowError::UnknownZone(name.to_owned()))
        })?;
        Ok(Self { days, start, end, zone })
    }
}

/// Parses `Sat,Sun` or `Mon-Fri`.
fn parse_days(text: &str) -> Option<[bool; 7]> {
    let index = |name: &str| DAYS.iter().position(|day| day.eq_ignore_ascii_case(name));
    let mut days = [false; 7];
    for range in text.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last) = (index(first)?, index(last)?);
        (0..=(last + 7 - first) % 7).for_each(|n| days[(first + n) % 7] = true);
    }
    Some(days)
}

fn minutes(text: &str) -> Option<u32> {
    let (hours, minutes) = text.split_once(':')?;
    let (hours, minutes) = (hours.parse::<u8>().ok()?, minutes.parse::<u8>().ok()?);
    let total = u32::from(hours) * 60 + u32::from(minutes);
    (minutes < 60 && total <= MINUTES_PER_DAY).then_some(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_is_open_on_its_days_in_its_time_zone() {
        // 2 January 2027 is a Saturday.
        for (window, time, expected) in [
            ("always", "2027-01-02T23:59Z", true),
            ("02:00-05:00", "2027-01-02T02:00Z", true),
            ("02:00-05:00", "2027-01-02T05:00Z", false),
            ("02:00-05:00 Europe/Berlin", "2027-01-02T01:30Z", true),
            ("02:00-05:00 Europe/Berlin", "2027-07-02T03:30Z", false),
            ("Mon-Fri 02:00-05:00", "2027-01-02T03:00Z", false),
            ("fri-mon 02:00-05:00", "2027-01-03T03:00Z", true),
            ("Sat 22:00-06:00", "2027-01-02T03:00Z", false),
            ("Sat 22:00-06:00", "2027-01-02T22:00Z", true),
            ("Wed,Sat 22:00-06:00 UTC", "2027-01-03T05:59Z", true),
        ] {
            let at = time.parse::<Timestamp>().unwrap().as_second().unsigned_abs();
            let is_open = window.parse::<UpdateWindow>().unwrap().contains(WallSeconds(at));
            assert_eq!(is_open, expected, "{window} at {time}");
        }
    }

    #[test]
    fn invalid_windows_are_refused() {
        for text in
            ["", "2-5", "02:00", "02:00-02:00", "02:60-05:00", "24:00-01:00", "Sa 02:00-05:00"]
        {
            let error = text.parse::<UpdateWindow>().unwrap_err();
            assert_eq!(error, WindowError::Unreadable(text.to_owned()));
        }
        let error = "02:00-05:00 Berlin".parse::<UpdateWindow>().unwrap_err();
        assert_eq!(error.to_string(), "there is no time zone `Berlin`");
    }
}
