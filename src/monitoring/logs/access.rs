//! Reads the access log of this host's ingress.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::container::POLL_INTERVAL;
use muster_api::{AccessForm, LogLine, LogsQuery};
use muster_ingress::access::Access;
use muster_model::ReplicaId;

/// Time in the common log format.
const TIME_FORMAT: &str = "%d/%b/%Y:%H:%M:%S %z";
/// Source of the lines, in place of a container.
const SOURCE: &str = "access";

/// Streams the requests to the services of an app from the previous and the current log.
pub async fn read(
    [old, new]: [PathBuf; 2],
    (query, format): (LogsQuery, AccessForm),
    host: String,
    to: mpsc::Sender<LogLine>,
) {
    let mut follower = Follower { path: new, query, format, host, open: None };
    let first = move || {
        let mut lines = follower.lines_of(&old).unwrap_or_default();
        lines.extend(follower.new_lines());
        (follower, lines)
    };
    let Ok((mut follower, mut lines)) = tokio::task::spawn_blocking(first).await else { return };
    if let Some(tail) = follower.query.tail {
        lines.drain(..lines.len().saturating_sub(tail as usize));
    }
    loop {
        for line in lines.drain(..) {
            if to.send(line).await.is_err() {
                return;
            }
        }
        if !follower.query.follow {
            return;
        }
        tokio::select! {
            () = to.closed() => return,
            () = sleep(POLL_INTERVAL) => {}
        }
        let next = move || {
            let lines = follower.new_lines();
            (follower, lines)
        };
        let Ok(read) = tokio::task::spawn_blocking(next).await else { return };
        (follower, lines) = read;
    }
}

/// Reads a log as it grows, also when a new one takes its place.
struct Follower {
    path: PathBuf,
    query: LogsQuery,
    format: AccessForm,
    host: String,
    /// The open file with its inode, and the start of a line that is not complete yet.
    open: Option<(BufReader<File>, u64, Vec<u8>)>,
}

impl Follower {
    /// Returns the lines since the last call.
    fn new_lines(&mut self) -> VecDeque<LogLine> {
        let mut lines = VecDeque::new();
        let mut open = self.open.take();
        if let Some((file, _, start)) = &mut open {
            // Without access to the file, there is nothing new.
            _ = self.read_remaining(file, start, &mut lines);
        }
        // The ingress may have started a new log.
        let now = File::open(&self.path).and_then(|file| Ok((file.metadata()?.ino(), file)));
        if let Ok((inode, file)) = now
            && open.as_ref().is_none_or(|(_, known, _)| *known != inode)
        {
            let (mut file, mut start) = (BufReader::new(file), Vec::new());
            _ = self.read_remaining(&mut file, &mut start, &mut lines);
            open = Some((file, inode, start));
        }
        self.open = open;
        lines
    }

    fn lines_of(&self, path: &Path) -> io::Result<VecDeque<LogLine>> {
        let (mut file, mut lines) = (BufReader::new(File::open(path)?), VecDeque::new());
        self.read_remaining(&mut file, &mut Vec::new(), &mut lines)?;
        Ok(lines)
    }

    fn read_remaining(
        &self,
        file: &mut BufReader<File>,
        start: &mut Vec<u8>,
        lines: &mut VecDeque<LogLine>,
    ) -> io::Result<()> {
        while file.read_until(b'\n', start)? > 0 {
            if start.ends_with(b"\n") {
                lines.extend(self.line(start));
                start.clear();
            }
        }
        Ok(())
    }

    /// Returns a line in the requested form, or `None` if the query excludes it.
    fn line(&self, text: &[u8]) -> Option<LogLine> {
        let access: Access = serde_json::from_slice(text).ok()?;
        let query = &self.query;
        let index = access.replica.unwrap_or_default();
        let is_wanted = access.app == query.app
            && (query.services.is_empty() || query.services.contains(&access.service))
            && query.index.is_none_or(|wanted| wanted == index)
            && query.since.is_none_or(|since| access.time / 1000 >= since);
        if !is_wanted {
            return None;
        }
        let time = Timestamp::from_millisecond(i64::try_from(access.time).ok()?).ok()?;
        let line = match self.format {
            AccessForm::Common => format_combined(&access, time),
            AccessForm::Json => String::from_utf8_lossy(text.trim_ascii_end()).into_owned(),
        };
        let line = if query.timestamps { format!("{time:.9} {line}") } else { line };
        Some(LogLine {
            replica: ReplicaId { app: access.app, service: access.service, index },
            host: self.host.clone(),
            stderr: false,
            line,
            container: query.notes.then(|| format!("{SOURCE}@{}", self.host)),
        })
    }
}

/// Formats a request in the combined log format of Apache and nginx, with the host name and the duration after it.
fn format_combined(access: &Access, time: Timestamp) -> String {
    let text = |text: &Option<String>| {
        text.as_deref().map_or_else(|| "-".to_owned(), |text| text.replace(['"', '\\'], "?"))
    };
    let Access { client, method, path, protocol, status, bytes, host, ms, .. } = access;
    let time = ZonedDateTime::new(time, TimeZone::system()).strftime(TIME_FORMAT).to_string();
    let (user, referer, agent) = (text(&access.user), text(&access.referer), text(&access.agent));
    format!(
        "{client} - {user} [{time}] \"{method} {path} HTTP/{protocol}\" {status} {bytes} \
         \"{referer}\" \"{agent}\" {host} {ms}ms"
    )
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;

    use super::*;

    fn line(app: &str, path: &str) -> String {
        let access = Access {
            time: 1_797_968_910_123,
            client: [10, 0, 0, 7].into(),
            user: None,
            host: "a.example".to_owned(),
            method: "GET".to_owned(),
            path: path.to_owned(),
            protocol: "2".to_owned(),
            status: 200,
            bytes: 12,
            ms: 1.5,
            app: app.into(),
            service: "web".into(),
            replica: Some(2),
            referer: None,
            agent: Some("curl \"8\"".to_owned()),
        };
        serde_json::to_string(&access).unwrap() + "\n"
    }

    fn follower(path: PathBuf) -> Follower {
        let query = LogsQuery { timestamps: true, ..LogsQuery::new("shop".into()) };
        Follower { path, query, format: AccessForm::Common, host: "h1".to_owned(), open: None }
    }

    #[test]
    fn log_is_followed_across_rotation() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let mut follower = follower(path.clone());
        assert!(follower.new_lines().is_empty());
        let (first, second) = (line("shop", "/1"), line("shop", "/2"));
        fs::write(&path, format!("{first}{}{}", line("blog", "/"), &second[..9])).unwrap();
        let new = follower.new_lines();
        assert_eq!(new.len(), 1);
        assert!(
            new[0].line.starts_with("2026-12-22T19:48:30.123000000Z 10.0.0.7 - - ["),
            "{new:?}"
        );
        let end = "\"GET /1 HTTP/2\" 200 12 \"-\" \"curl ?8?\" a.example 1.5ms";
        assert!(new[0].line.ends_with(end), "{new:?}");
        let mut file = File::options().append(true).open(&path).unwrap();
        file.write_all(&second.as_bytes()[9..]).unwrap();
        fs::rename(&path, folder.path().join("log.1")).unwrap();
        fs::write(&path, line("shop", "/3")).unwrap();
        let new = follower.new_lines();
        assert_eq!(new.len(), 2, "the rest of the old log and the new one: {new:?}");
        assert!(follower.new_lines().is_empty());
    }
}
