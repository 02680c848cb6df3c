//! Describes why and how often containers exited, and when they are restarted.

use std::time::Duration;

use super::Instance;
use muster_model::{ContainerState, Moment, WallSeconds};

/// Number of exits without a stable run in between that count as a crash loop.
const CRASH_LOOP_THRESHOLD: u32 = 3;
/// Exit code of a process killed by a signal: this plus the signal's number.
const SIGNAL_EXIT_BASE: i64 = 128;

/// The exits of a container since it was last stable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ExitStreak {
    first: Moment,
    last: Moment,
    count: u32,
    /// Reason of the last exit.
    reason: String,
}

impl Instance {
    /// Records an exit.
    pub(super) fn record_exit(&mut self, now: Moment, why: String) {
        let start = || ExitStreak { first: now, last: now, count: 0, reason: String::new() };
        let streak = self.streak.get_or_insert_with(start);
        (streak.last, streak.reason) = (now, why);
        streak.count += 1;
    }

    /// Resets the streak after the container has been running for long enough.
    pub(super) fn record_stable(&mut self) {
        self.failures = 0;
        self.streak = None;
    }

    /// Describes how often it exited, and why the last time, if it is in a crash loop.
    pub(super) fn crash_loop(&self) -> Option<String> {
        let streak = self.streak.as_ref().filter(|streak| streak.count >= CRASH_LOOP_THRESHOLD)?;
        let ExitStreak { first, last, count, reason } = streak;
        Some(format!(
            "crash loop: {count} exits in {}, {reason}",
            format_duration(last.since(*first))
        ))
    }

    /// Returns the wall-clock time of the next attempt, which does not change while that attempt is pending.
    pub(super) fn retry_time(&mut self, now: Moment, wall: WallSeconds) -> Option<WallSeconds> {
        if self.next_try <= now {
            return None;
        }
        match self.again {
            Some((moment, wall)) if moment == self.next_try => Some(wall),
            Some(_) | None => {
                let wait = self.next_try.since(now).as_millis().div_ceil(1_000);
                let at =
                    WallSeconds(wall.0.saturating_add(u64::try_from(wait).unwrap_or(u64::MAX)));
                self.again = Some((self.next_try, at));
                Some(at)
            }
        }
    }
}

/// Returns why a container exited, or `None` if it is running. `limit` is its memory limit in bytes.
pub(super) fn exit_reason(state: &ContainerState, limit: Option<u64>) -> Option<String> {
    match state {
        ContainerState::Exited { oom_killed: true, .. } => Some(match limit {
            Some(limit) => format!("killed: out of memory (limit {})", format_size(limit)),
            None => "killed: out of memory".to_owned(),
        }),
        ContainerState::Exited { code, .. } => {
            let signal = code.checked_sub(SIGNAL_EXIT_BASE).and_then(signal_name);
            let signal = signal.map(|name| format!(" ({name})")).unwrap_or_default();
            Some(format!("exited with code {code}{signal}"))
        }
        ContainerState::Paused => Some("paused".to_owned()),
        ContainerState::Lost => {
            Some("exited together with Docker, which is not responding".to_owned())
        }
        ContainerState::Created
        | ContainerState::Running
        | ContainerState::Changing
        | ContainerState::Dead => None,
    }
}

/// Returns the name of a signal that indicates a crash.
fn signal_name(number: i64) -> Option<&'static str> {
    Some(match number {
        1 => "SIGHUP",
        2 => "SIGINT",
        3 => "SIGQUIT",
        4 => "SIGILL",
        6 => "SIGABRT",
        7 => "SIGBUS",
        8 => "SIGFPE",
        9 => "SIGKILL",
        11 => "SIGSEGV",
        13 => "SIGPIPE",
        15 => "SIGTERM",
        _ => return None,
    })
}

/// Formats a size as in Compose files.
fn format_size(bytes: u64) -> String {
    const UNITS: [(u32, &str); 3] = [(30, "G"), (20, "M"), (10, "K")];
    let unit =
        UNITS.iter().find(|(shift, _)| bytes >= 1 << shift && bytes.is_multiple_of(1 << shift));
    unit.map_or_else(|| format!("{bytes}B"), |(shift, unit)| format!("{}{unit}", bytes >> shift))
}

/// Formats a duration as `40 s`, `2 min` or `3 h`.
fn format_duration(time: Duration) -> String {
    match time.as_secs() {
        seconds if seconds < 90 => format!("{} s", seconds.max(1)),
        seconds if seconds < 90 * 60 => format!("{} min", (seconds + 30) / 60),
        seconds => format!("{} h", (seconds + 1_800) / 3_600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exits_are_described_with_their_reason() {
        let exited = |code, oom_killed| ContainerState::Exited { code, oom_killed };
        let cases = [
            (exited(1, false), None, Some("exited with code 1")),
            (exited(139, false), None, Some("exited with code 139 (SIGSEGV)")),
            (exited(200, false), None, Some("exited with code 200")),
            (exited(-1, false), None, Some("exited with code -1")),
            (exited(i64::MIN, false), None, Some("exited with code -9223372036854775808")),
            (exited(137, true), Some(64 << 20), Some("killed: out of memory (limit 64M)")),
            (exited(137, true), Some(3 << 29), Some("killed: out of memory (limit 1536M)")),
            (exited(137, true), Some(100), Some("killed: out of memory (limit 100B)")),
            (exited(137, true), None, Some("killed: out of memory")),
            (ContainerState::Running, None, None),
        ];
        for (state, limit, expected) in cases {
            assert_eq!(exit_reason(&state, limit).as_deref(), expected, "{state:?}");
        }
    }

    #[test]
    fn durations_are_formatted_compactly() {
        let spans =
            [0, 89, 90, 120, 5_399, 5_400, 7_200].map(|s| format_duration(Duration::from_secs(s)));
        assert_eq!(spans, ["1 s", "89 s", "2 min", "2 min", "90 min", "2 h", "2 h"]);
    }

    #[test]
    fn retry_time_is_stable() {
        let mut instance = Instance { next_try: Moment(21_500), ..Instance::default() };
        assert_eq!(instance.retry_time(Moment(1_000), WallSeconds(100)), Some(WallSeconds(121)));
        assert_eq!(instance.retry_time(Moment(1_900), WallSeconds(101)), Some(WallSeconds(121)));
        assert_eq!(instance.retry_time(Moment(21_500), WallSeconds(121)), None);
    }
}
