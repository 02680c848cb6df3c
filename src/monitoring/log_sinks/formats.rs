//! Encodes log lines for syslog, Loki and files. Pure.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde_json::json;

use muster_api::LogLine;
use muster_docker::leading_time;

/// Priorities of syslog: the facility `daemon`, with the severities `info` and `err`, as Docker's own driver sends
/// them.
const INFO: u8 = 3 * 8 + 6;
const ERROR: u8 = 3 * 8 + 3;
/// Maximum lengths of the fields HOSTNAME and APP-NAME in RFC 5424.
const HOST_MAX: usize = 255;
const APP_MAX: usize = 48;

/// A line with its time.
#[derive(Debug, Clone)]
pub struct Entry {
    /// When the line was written.
    pub time: Timestamp,
    /// The line, without the time in its text.
    pub line: LogLine,
}

impl Entry {
    /// Takes the time from the start of a line. Parts of a very long line may have none, and get `otherwise`.
    pub fn new(mut line: LogLine, otherwise: Timestamp) -> Self {
        let (time, length) = leading_time(line.line.as_bytes()).unwrap_or((otherwise, 0));
        line.line.drain(..length);
        Self { time, line }
    }

    fn stream(&self) -> &'static str {
        if self.line.stderr { "stderr" } else { "stdout" }
    }

    /// Returns a message in the format of RFC 5424.
    pub(super) fn syslog(&self) -> String {
        let LogLine { replica, host, stderr, line, container: _ } = &self.line;
        let field = |text: &str, max| {
            let letters = text.chars().map(|c| if c.is_ascii_graphic() { c } else { '_' });
            letters.take(max).collect::<String>()
        };
        let priority = if *stderr { ERROR } else { INFO };
        let app = field(&format!("{}-{}", replica.app, replica.service), APP_MAX);
        let (host, index) = (field(host, HOST_MAX), replica.index);
        format!("<{priority}>1 {:.6} {host} {app} {index} - - {line}", self.time)
    }

    /// Returns a line of JSON.
    pub(super) fn json(&self) -> String {
        let LogLine { replica, host, stderr: _, line, container } = &self.line;
        let object = json!({
            "time": self.time, "host": host, "app": replica.app, "service": replica.service,
            "replica": replica.index, "container": container, "stream": self.stream(), "line": line,
        });
        format!("{object}\n")
    }
}

/// Returns a request for Loki's push API. The container is no label, as each would create a stream of its own.
pub(super) fn loki(entries: &[Entry]) -> String {
    let mut streams: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for entry in entries {
        let LogLine { replica, host, line, .. } = &entry.line;
        let value = (entry.time.as_nanosecond().to_string(), line);
        streams.entry((replica, host, entry.stream())).or_default().push(value);
    }
    let streams = streams.into_iter().map(|((replica, host, stream), values)| {
        let labels = json!({
            "app": replica.app, "service": replica.service, "replica": replica.index.to_string(),
            "host": host, "stream": stream,
        });
        json!({ "stream": labels, "values": values })
    });
    json!({ "streams": streams.collect::<Vec<_>>() }).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::ReplicaId;

    fn entry(stderr: bool, text: &str) -> Entry {
        let line = LogLine {
            replica: ReplicaId { app: "shop".into(), service: "web".into(), index: 2 },
            host: "my host".to_owned(),
            stderr,
            line: format!("2026-01-02T03:04:05.123456789Z {text}"),
            container: Some("c0ffee".to_owned()),
        };
        Entry::new(line, Timestamp::UNIX_EPOCH)
    }

    #[test]
    fn syslog_gets_microseconds_and_fields_without_spaces() {
        let expected = "<27>1 2026-01-02T03:04:05.123456Z my_host shop-web 2 - - no disk";
        assert_eq!(entry(true, "no disk").syslog(), expected);
    }

    #[test]
    fn loki_gets_one_stream_for_each_output() {
        let request = loki(&[entry(false, "a"), entry(true, "b"), entry(false, "c")]);
        let request: serde_json::Value = serde_json::from_str(&request).unwrap();
        let time = "1767323045123456789";
        let labels = json!({
            "app": "shop", "service": "web", "replica": "2", "host": "my host", "stream": "stdout",
        });
        assert_eq!(
            request["streams"][1],
            json!({"stream": labels, "values": [[time, "a"], [time, "c"]]})
        );
        assert_eq!(request["streams"][0]["values"], json!([[time, "b"]]));
    }
}
