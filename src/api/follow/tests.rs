//! Streams that are interrupted at any point, and the combined output.

use jiff::Timestamp;

use super::*;
use crate::ClusterEventKind;

/// Output of a container: time in milliseconds, whether to stderr, text.
type Log<'a> = &'a [(i64, bool, &'a str)];

/// Several lines have the same timestamp, and two of them are equal.
const LOG: Log<'_> = &[
    (1_000, false, "starting"),
    (1_000, true, "careful"),
    (1_000, false, "starting"),
    (1_000, false, "started"),
    (5_500, false, "one"),
    (5_500, false, "two"),
    (5_499, true, "a little late"),
    (5_500, false, "two"),
    (5_501, false, "three"),
    (9_000, false, ""),
    (9_000, false, "end"),
];

/// What a host sends when the log has this length.
fn host_response(log: Log<'_>, query: &LogsQuery, resumable: bool) -> Vec<LogLine> {
    let resumed = query.resume.get("c0ffee").filter(|_| resumable).copied();
    let since = query.since.max(resumed).unwrap_or_default() as i64;
    let lines = log.iter().filter(|(at, ..)| at / 1_000 >= since);
    let lines: Vec<LogLine> = lines
        .map(|(at, stderr, text)| {
            let time = Timestamp::from_millisecond(*at).unwrap();
            LogLine {
                replica: ReplicaId { app: "shop".into(), service: "web".into(), index: 1 },
                host: "beta".to_owned(),
                stderr: *stderr,
                line: if query.timestamps { format!("{time} {text}") } else { (*text).to_owned() },
                container: (resumable && query.notes).then(|| "c0ffee".to_owned()),
            }
        })
        .collect();
    let tail = query.tail.map_or(0, |tail| lines.len().saturating_sub(tail as usize));
    lines[tail..].to_vec()
}

fn follow() -> LogsQuery {
    LogsQuery { follow: true, ..LogsQuery::new("shop".into()) }
}

fn read(reader: &mut LogsReader, lines: &[LogLine]) -> Vec<String> {
    lines.iter().filter_map(|line| reader.take(line.clone())).map(|line| line.line).collect()
}

#[test]
fn each_line_is_read_once_across_disconnects() {
    let all: Vec<&str> = LOG.iter().map(|(_, _, text)| *text).collect();
    // Older agents do not report the container and send everything again.
    for resumable in [true, false] {
        for first in 0..=LOG.len() {
            for second in first..=LOG.len() {
                let mut reader = LogsReader::new(follow(), 0);
                let mut lines = Vec::new();
                for written in [first, second, LOG.len()] {
                    let response = host_response(&LOG[..written], &reader.ask(), resumable);
                    lines.extend(read(&mut reader, &response));
                }
                assert_eq!(lines, all, "breaks after {first} and {second} lines, {resumable}");
            }
        }
    }
}

#[test]
fn earlier_output_is_skipped() {
    for resumable in [true, false] {
        let mut reader = LogsReader::new(follow(), 0);
        let query = LogsQuery { tail: Some(1), timestamps: true, notes: true, ..follow() };
        for line in host_response(&LOG[..5], &query, resumable) {
            reader.skip(&line);
        }
        let request = reader.ask();
        assert_eq!(request.resume.len(), usize::from(resumable));
        let lines = read(&mut reader, &host_response(LOG, &request, resumable));
        assert_eq!(lines, ["two", "two", "three", "", "end"], "{resumable}");
    }
}

#[test]
fn log_resumes_shortly_before_the_disconnect() {
    let mut reader = LogsReader::new(follow(), 0);
    let query = reader.ask();
    assert_eq!(query.resume, BTreeMap::new());
    read(&mut reader, &host_response(LOG, &query, true));
    assert_eq!(reader.ask().resume, BTreeMap::from([("c0ffee".to_owned(), 8)]));
}

#[test]
fn tail_applies_only_to_the_first_request() {
    let query = LogsQuery { tail: Some(1), timestamps: true, ..follow() };
    let mut reader = LogsReader::new(query, 5);
    let request = reader.ask();
    let lines = read(&mut reader, &host_response(&LOG[..4], &request, true));
    assert_eq!(lines, ["1970-01-01T00:00:01Z started"]);
    let request = reader.ask();
    assert_eq!((request.tail, request.since), (None, Some(5)));
    assert_eq!(read(&mut reader, &host_response(LOG, &request, true)).len(), LOG.len() - 4);
}

#[test]
fn query_without_follow_is_unchanged() {
    let query = LogsQuery { tail: Some(3), ..LogsQuery::new("shop".into()) };
    let mut reader = LogsReader::new(query.clone(), 7);
    let request = reader.ask();
    assert_eq!(request, LogsQuery { notes: true, ..query });
    let lines: Vec<_> = host_response(LOG, &request, true)
        .into_iter()
        .filter_map(|line| reader.take(line))
        .collect();
    assert_eq!(lines.len(), 3);
    assert!(lines.iter().all(|line| line.container.is_none()), "nobody asked for it");
}

#[test]
fn resume_keeps_new_lines_when_the_clock_goes_back() {
    let before = &LOG[..5];
    let set_back: Vec<_> = before.iter().copied().chain([(2_000, false, "after")]).collect();
    let mut reader = LogsReader::new(follow(), 0);
    let query = reader.ask();
    read(&mut reader, &host_response(before, &query, true));
    // Docker continues after the requested line, whatever its timestamp.
    let query = reader.ask();
    let again = host_response(&set_back, &LogsQuery { resume: BTreeMap::new(), ..query }, true);
    assert_eq!(read(&mut reader, &again), ["after"]);
}

#[test]
fn cursor_state_and_resume_request_are_bounded() {
    let mut reader = LogsReader::new(follow(), 0);
    reader.ask();
    let line = host_response(LOG, &reader.query, true).remove(0);
    for n in 0..CURSORS_MAX + 7 {
        let time = Timestamp::from_second(n as i64 + 1).unwrap();
        let (line, container) = (format!("{time} hello"), Some(format!("c{n}")));
        let line = LogLine { line, container, ..host_response(LOG, &reader.query, true).remove(0) };
        assert!(reader.take(line).is_some());
    }
    assert!(reader.take(line).is_some());
    assert_eq!(reader.cursors.0.len(), CURSORS_MAX);
    let resume = reader.ask().resume;
    assert_eq!(resume.len(), RESUMED_MAX);
    assert!(resume.contains_key(&format!("c{}", CURSORS_MAX + 6)), "the newest are asked for");
}

#[test]
fn queries_and_lines_from_other_versions_are_parsed() {
    // In the original order.
    let old =
        r#"{"app":"shop","services":[],"follow":true,"tail":null,"timestamps":false,"since":null}"#;
    let query: LogsQuery = serde_json::from_str(old).unwrap();
    assert_eq!(query, follow());
    assert_eq!(
        serde_json::to_string(&query).unwrap(),
        old,
        "nothing is added that nobody asked for"
    );
    let old = r#"{"replica":{"app":"shop","service":"web","index":1},"host":"beta","stderr":false,"line":"hi"}"#;
    let line: LogLine = serde_json::from_str(old).unwrap();
    assert_eq!(serde_json::to_string(&line).unwrap(), old);
    let old = r#"{"app":null,"since":null,"follow":true}"#;
    let query: EventsQuery = serde_json::from_str(old).unwrap();
    assert_eq!(serde_json::to_string(&query).unwrap(), old);
}

fn event(at: u64, host: &str, kind: ClusterEventKind, subject: &str) -> ClusterEvent {
    let (host, subject, message) = (host.to_owned(), subject.to_owned(), String::new());
    ClusterEvent { at, host, kind, subject, app: None, message }
}

#[test]
fn replayed_events_are_deduplicated() {
    let ready = |at, host, subject| event(at, host, ClusterEventKind::ReplicaReady, subject);
    let first = [
        ready(5, "alpha", "a"),
        ready(5, "alpha", "b"),
        ready(5, "alpha", "b"),
        ready(3, "beta", "c"),
    ];
    let mut reader = EventsReader::new(EventsQuery::default());
    assert!(reader.ask().notes);
    assert!(first.iter().all(|event| reader.take(event)));
    reader.ask();
    let new = [ready(5, "alpha", "d"), ready(4, "beta", "a"), ready(4, "gamma", "a")];
    let again = first.iter().chain(&new).filter(|event| reader.take(event));
    assert_eq!(again.collect::<Vec<_>>(), new.iter().collect::<Vec<_>>());
}

#[test]
fn events_survive_an_agent_restart_within_one_second() {
    let mut reader = EventsReader::new(EventsQuery::default());
    reader.ask();
    assert!(reader.take(&event(5, "alpha", ClusterEventKind::ReplicaReady, "a")));
    reader.ask();
    for subject in ["x", "y"] {
        assert!(reader.take(&event(5, "alpha", ClusterEventKind::ReplicaReady, subject)));
    }
}

#[test]
fn cluster_wide_events_are_deduplicated_across_hosts() {
    let mut reader = EventsReader::new(EventsQuery::default());
    reader.ask();
    assert!(reader.take(&event(5, "alpha", ClusterEventKind::HostDead, "gamma")));
    reader.ask();
    assert!(!reader.take(&event(4, "beta", ClusterEventKind::HostSuspect, "gamma")));
    assert!(!reader.take(&event(5, "beta", ClusterEventKind::HostDead, "gamma")));
    assert!(reader.take(&event(9, "beta", ClusterEventKind::HostAlive, "gamma")));
}
