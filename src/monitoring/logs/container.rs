//! Reads a container's log and returns each line once, even if the container or Docker restarts.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::StreamExt;
use tokio::sync::mpsc;

use muster_api::{LogLine, LogsReader};
use muster_docker::dynamic::Engine;
use muster_docker::{EngineError, LogOptions};
use muster_model::{Container, ContainerState};

/// Capacity of the channel to the reader. A slow reader slows down the containers' log streams.
pub const QUEUE_SIZE: usize = 256;
/// Polling interval for new and restarted containers while following.
pub const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum length of a line; longer ones are split.
const LINE_MAX: usize = 64 * 1024;
/// Length of a short container id, as Docker displays it.
const SHORT_ID_LENGTH: usize = 12;

/// The log of one container.
pub struct Reader {
    /// The engine that has the container.
    pub engine: Arc<dyn Engine>,
    /// The container to read.
    pub container: Container,
    /// Name of the host.
    pub host: String,
    /// The query, and how far it was read.
    pub reader: LogsReader,
    /// Receives the lines.
    pub lines: mpsc::Sender<LogLine>,
}

/// How a log stream from Docker ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StreamEnd {
    /// The reader disconnected.
    ReaderClosed,
    /// The container exited, or the log was read to its end.
    Finished,
    /// The connection to Docker broke.
    ConnectionLost,
}

/// An incomplete line.
#[derive(Debug, Default)]
struct PartialLine {
    /// Timestamp; empty unless requested.
    time: String,
    bytes: BytesMut,
}

impl Reader {
    /// Reads until the reader disconnects, or to the end of the log unless it is followed. `now` returns the last
    /// known state of the container, or `None` if it was removed.
    pub async fn run(mut self, now: impl Fn(&str) -> Option<Container>) {
        loop {
            let query = self.reader.ask();
            let resume = query.resume.get(short_id(&self.container.id)).copied();
            let options = LogOptions {
                follow: query.follow,
                tail: query.tail,
                timestamps: query.timestamps,
                since: query.since.max(resume),
            };
            let end = self.read(options).await;
            if end == StreamEnd::ReaderClosed || !query.follow {
                return;
            }
            // Docker closes a followed log when the container exits, but the agent may restart the container.
            loop {
                tokio::select! {
                    () = self.lines.closed() => return,
                    () = tokio::time::sleep(POLL_INTERVAL) => {}
                }
                let Some(container) = now(&self.container.id) else { return };
                let runs = container.state == ContainerState::Running;
                let is_new_start = container.started != self.container.started;
                self.container = container;
                if runs || is_new_start || end == StreamEnd::ConnectionLost {
                    break;
                }
            }
        }
    }

    async fn read(&mut self, options: LogOptions) -> StreamEnd {
        let mut stream = self.engine.logs(&self.container.id, options);
        let mut parts = [PartialLine::default(), PartialLine::default()];
        let end = loop {
            // Both branches are cancel-safe.
            let chunk = tokio::select! {
                () = self.lines.closed() => return StreamEnd::ReaderClosed,
                chunk = stream.next() => chunk,
            };
            let chunk = match chunk {
                Some(Ok(chunk)) => chunk,
                Some(Err(error)) => {
                    tracing::debug!(
                        replica = %self.container.replica, %error,
                        "a log stream ended"
                    );
                    break classify_error(&error);
                }
                None => break StreamEnd::Finished,
            };
            let part = &mut parts[usize::from(chunk.stderr)];
            if part.bytes.is_empty() {
                part.time = chunk.time;
            }
            part.bytes.extend_from_slice(&chunk.bytes);
            while let Some(line) = take_line(&mut part.bytes) {
                if !self.send(chunk.stderr, &part.time, line).await {
                    return StreamEnd::ReaderClosed;
                }
            }
        };
        if end == StreamEnd::ConnectionLost {
            // An incomplete line is sent again in full.
            return end;
        }
        for (stderr, part) in [false, true].into_iter().zip(parts) {
            let line = String::from_utf8_lossy(&part.bytes).into_owned();
            if !line.is_empty() && !self.send(stderr, &part.time, line).await {
                return StreamEnd::ReaderClosed;
            }
        }
        end
    }

    /// Sends a line unless it was sent before. Returns false if the reader has disconnected.
    async fn send(&mut self, stderr: bool, time: &str, line: String) -> bool {
        let line = LogLine {
            replica: self.container.replica.clone(),
            host: self.host.clone(),
            stderr,
            line: if time.is_empty() { line } else { format!("{time} {line}") },
            container: Some(short_id(&self.container.id).to_owned()),
        };
        match self.reader.take(line) {
            Some(line) => self.lines.send(line).await.is_ok(),
            None => true,
        }
    }
}

/// Returns the short id of a container.
pub fn short_id(id: &str) -> &str {
    id.get(..SHORT_ID_LENGTH).unwrap_or(id)
}

fn classify_error(error: &EngineError) -> StreamEnd {
    match error {
        EngineError::Unreachable { .. } | EngineError::TimedOut { .. } => StreamEnd::ConnectionLost,
        // The container was removed, or its log driver does not support reading.
        EngineError::Refused { .. }
        | EngineError::NoImage { .. }
        | EngineError::Denied { .. }
        | EngineError::Version { .. } => StreamEnd::Finished,
    }
}

fn take_line(part: &mut BytesMut) -> Option<String> {
    let (length, skip) = match part.iter().position(|byte| *byte == b'\n') {
        Some(end) => (end, 1),
        None if part.len() >= LINE_MAX => (LINE_MAX, 0),
        None => return None,
    };
    let mut line = part.split_to(length);
    let _ = part.split_to(skip);
    if line.last() == Some(&b'\r') {
        line.truncate(line.len() - 1);
    }
    Some(String::from_utf8_lossy(&line).into_owned())
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use muster_api::LogsQuery;
    use muster_docker::fake::{Behaviour, FakeEngine, FakeHost, FakeImage, web};

    #[track_caller]
    fn check(pieces: &[&str], lines: &[&str], rest: &str) {
        let mut part = BytesMut::new();
        let mut found = Vec::new();
        for piece in pieces {
            part.extend_from_slice(piece.as_bytes());
            while let Some(line) = take_line(&mut part) {
                found.push(line);
            }
        }
        assert_eq!(found, lines);
        assert_eq!(part, rest.as_bytes());
    }

    #[test]
    fn lines_are_reassembled_from_chunks() {
        check(&["a\nb", "c\n", "d"], &["a", "bc"], "d");
        check(&["windows\r\n\n"], &["windows", ""], "");
    }

    #[test]
    fn overlong_line_is_split() {
        let long = "x".repeat(LINE_MAX + 1);
        check(&[&long], &[&"x".repeat(LINE_MAX)], "x");
    }

    /// A followed container and the lines read so far.
    struct Fixture {
        engine: FakeEngine,
        id: String,
        inbox: mpsc::Receiver<LogLine>,
    }

    impl Fixture {
        /// Starts to follow at this second.
        async fn new(query: LogsQuery, start: u64, written: &[(i64, &str)]) -> Self {
            let engine = FakeEngine::default();
            engine.with(|host| host.add_image("web:1", FakeImage::new(Behaviour::default())));
            let id = engine.run(&web()).await.unwrap();
            let (lines, inbox) = mpsc::channel(64);
            let followed = Self { engine: engine.clone(), id, inbox };
            for (second, text) in written {
                followed.write(*second, text);
            }
            let container = engine.containers().await.unwrap().remove(0);
            let reader = Reader {
                engine: Arc::new(engine.clone()),
                container: container.clone(),
                host: "alpha".to_owned(),
                reader: LogsReader::new(query, start),
                lines,
            };
            // While Docker is down, the last known state applies.
            tokio::spawn(reader.run(move |_| match engine.with(|host| host.containers()) {
                Ok(mut all) => all.pop(),
                Err(_) => Some(container.clone()),
            }));
            followed
        }

        fn write(&self, second: i64, text: &str) {
            let at = Timestamp::from_second(second).unwrap();
            self.engine.with(|host| host.write(&self.id, at, text));
        }

        async fn next(&mut self) -> String {
            self.inbox.recv().await.expect("it is followed").line
        }
    }

    fn follow() -> LogsQuery {
        LogsQuery { follow: true, ..LogsQuery::new("shop".into()) }
    }

    #[tokio::test(start_paused = true)]
    async fn follow_continues_after_container_restart() {
        let mut log = Fixture::new(follow(), 0, &[(5, "one"), (5, "one"), (5, "two")]).await;
        assert_eq!([log.next().await, log.next().await, log.next().await], ["one", "one", "two"]);
        log.engine.stop_within(&log.id, None).await.unwrap();
        tokio::time::sleep(POLL_INTERVAL * 4).await;
        log.engine.start(&log.id).await.unwrap();
        for text in ["two", "three"] {
            log.write(5, text);
        }
        assert_eq!([log.next().await, log.next().await], ["two", "three"]);
        assert!(log.inbox.try_recv().is_err(), "nothing comes twice");
    }

    #[tokio::test(start_paused = true)]
    async fn docker_outage_loses_no_lines() {
        let query = LogsQuery { tail: Some(1), timestamps: true, ..follow() };
        let mut log = Fixture::new(query, 6, &[(5, "old"), (5, "last")]).await;
        assert_eq!(log.next().await, "1970-01-01T00:00:05Z last");
        log.engine.with(|host: &mut FakeHost| host.set_up(false));
        tokio::time::sleep(POLL_INTERVAL * 4).await;
        log.write(6, "meanwhile");
        log.engine.with(|host| host.set_up(true));
        assert_eq!(log.next().await, "1970-01-01T00:00:06Z meanwhile");
        log.write(7, "after");
        assert_eq!(log.next().await, "1970-01-01T00:00:07Z after");
        assert!(log.inbox.try_recv().is_err(), "nothing comes twice");
    }

    #[tokio::test(start_paused = true)]
    async fn stream_ends_without_follow() {
        let query = LogsQuery { notes: true, ..LogsQuery::new("shop".into()) };
        let mut log = Fixture::new(query, 6, &[(5, "one")]).await;
        let line = log.inbox.recv().await.unwrap();
        assert_eq!(line.line, "one");
        assert!(log.id.starts_with(&line.container.unwrap()));
        assert_eq!(log.inbox.recv().await, None);
    }
}
