//! Reads the output of removed containers from the archive.

use std::collections::VecDeque;

use tokio::sync::mpsc;

use super::archive::Part;
use muster_api::{LogLine, LogsQuery};
use muster_docker::leading_time;

/// Sends the requested lines of `parts`, one container after the other. Stops when the reader disconnects.
pub async fn read(
    mut parts: Vec<Part>,
    query: &LogsQuery,
    host: &str,
    to: &mpsc::Sender<LogLine>,
) -> Result<(), mpsc::error::SendError<()>> {
    while let Some(first) = parts.first() {
        let container = first.container.clone();
        let since = query.since.max(query.resume.get(&container).copied()).unwrap_or_default();
        let own: Vec<Part> = parts.extract_if(.., |part| part.container == container).collect();
        let mut last = VecDeque::new();
        for part in own {
            for (stderr, mut line) in part.lines().await {
                let Some((time, length)) = leading_time(line.as_bytes()) else { continue };
                if u64::try_from(time.as_second()).unwrap_or_default() < since {
                    continue;
                }
                if !query.timestamps {
                    line.drain(..length);
                }
                let (replica, host) = (part.replica.clone(), host.to_owned());
                let container = query.notes.then(|| container.clone());
                let line = LogLine { replica, host, stderr, line, container };
                match query.tail {
                    None => to.reserve().await?.send(line),
                    Some(tail) => {
                        last.push_back(line);
                        last.drain(..last.len().saturating_sub(tail as usize));
                    }
                }
            }
        }
        for line in last {
            to.reserve().await?.send(line);
        }
    }
    Ok(())
}
