//! Parses the timestamps of log lines.

use jiff::Timestamp;

/// Maximum length of a timestamp: with nanoseconds and a UTC offset instead of `Z`.
const TIMESTAMP_LEN_MAX: usize = 40;

/// Parses the timestamp before a line, as in `2026-12-22T19:48:30.123456789Z hello`. Returns it with its length in
/// bytes, including the space after it.
pub fn leading_time(line: &[u8]) -> Option<(Timestamp, usize)> {
    let end = line.iter().take(TIMESTAMP_LEN_MAX).position(|byte| *byte == b' ')?;
    let time = std::str::from_utf8(&line[..end]).ok()?.parse().ok()?;
    Some((time, end + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leading_time_requires_a_timestamp_and_a_space() {
        let cases = [
            ("2026-12-22T19:48:30.123456789Z hello", Some((1_797_968_910_123_456_789, 31))),
            ("2026-12-22T20:48:30+01:00 ", Some((1_797_968_910_000_000_000, 26))),
            ("2026-12-22T19:48:30Z", None),
            ("2026-12-22 hello", None),
            ("hello 2026-12-22T19:48:30Z ", None),
            ("", None),
        ];
        for (line, expected) in cases {
            let found = leading_time(line.as_bytes());
            let found = found.map(|(time, length)| (time.as_nanosecond(), length));
            assert_eq!(found, expected, "{line}");
        }
    }
}
