//! The output of removed containers, kept on disk within limits for each service.
//!
//! A container's output is split into numbered parts, so that the oldest can be deleted. Each is a file named
//! `APP+SERVICE+REPLICA+CONTAINER+PART.log`. Its lines begin with `1` for standard output or `2` for standard error,
//! followed by the time.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::container::{QUEUE_SIZE, Reader, short_id};
use muster_api::{LogLine, LogsQuery, LogsReader};
use muster_docker::dynamic::Engine;
use muster_model::{Container, ReplicaId};
use muster_runtime::config::KeepLogs;
use muster_runtime::supervisor::Supervisor;

/// Folder in the agent's data directory.
const FOLDER: &str = "logs";
/// Maximum size of a part in bytes. One is in memory while it is written or read.
const PART_MAX: u64 = 1 << 20;
/// Minimum number of parts that fit into the limit, so that deleting one loses little.
const PARTS_MIN: u64 = 8;
/// Space that even the smallest file takes. Counting it limits the number of files.
const BLOCK_SIZE: u64 = 4096;
/// Size of a typical line in bytes, to ask Docker for no more lines than can be kept.
const TYPICAL_LINE_SIZE: u64 = 80;
/// How long the removal of a container waits for Docker to open its log.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long it then waits for the rest. Docker continues to read the open log of a removed container, so a long log
/// need not delay the container's replacement.
const FINISH_TIMEOUT: Duration = Duration::from_millis(250);
/// Interval between deletions of old files.
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);

/// The saved output on this host. Clones share it.
#[derive(Debug, Clone)]
pub struct Archive {
    folder: Arc<Path>,
    limits: KeepLogs,
    supervisor: Supervisor,
}

/// A part of a container's output.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Part {
    /// When it was saved.
    saved: SystemTime,
    /// Short id of the container.
    pub container: String,
    number: u32,
    /// The replica that the container belonged to.
    pub replica: ReplicaId,
    size: u64,
    path: PathBuf,
}

impl Part {
    fn of(entry: &fs::DirEntry) -> Option<Self> {
        let name = entry.file_name().into_string().ok()?;
        let fields: Vec<&str> = name.strip_suffix(".log")?.split('+').collect();
        let [app, service, index, container, number] = fields[..] else { return None };
        let metadata = entry.metadata().ok()?;
        Some(Self {
            saved: metadata.modified().ok()?,
            container: container.to_owned(),
            number: number.parse().ok()?,
            replica: ReplicaId {
                app: app.into(),
                service: service.into(),
                index: index.parse().ok()?,
            },
            size: metadata.len().next_multiple_of(BLOCK_SIZE),
            path: entry.path(),
        })
    }

    /// Returns its lines, each with its time, and whether they are from standard error.
    pub(super) async fn lines(&self) -> Vec<(bool, String)> {
        // It may have been deleted since it was listed.
        let bytes = tokio::fs::read(&self.path).await.unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        // After a crash, the last line may be incomplete.
        let lines = text.split_inclusive('\n');
        let lines = lines.filter_map(|line| line.strip_suffix('\n')?.split_once(' '));
        lines.map(|(output, line)| (output == "2", line.to_owned())).collect()
    }
}

impl Archive {
    /// Opens the archive, and deletes old files from now on.
    pub fn start(data_dir: &Path, limits: KeepLogs, supervisor: &Supervisor) -> Self {
        let folder = data_dir.join(FOLDER).into();
        let archive = Self { folder, limits, supervisor: supervisor.clone() };
        supervisor.keep_running_with("old logs", &archive, |archive| async move {
            loop {
                archive.blocking(Self::prune).await;
                sleep(SWEEP_INTERVAL).await;
            }
        });
        archive
    }

    /// Returns all parts, oldest first.
    pub async fn parts(&self) -> Vec<Part> {
        self.blocking(Self::list).await.unwrap_or_default()
    }

    /// Saves the output of a stopped container. Returns when the container may be removed. Errors are only logged, so
    /// that a full disk does not prevent that. `mask` hides secrets, which may be unknown by the time the lines are read.
    pub async fn save(
        &self,
        engine: Arc<dyn Engine>,
        container: Container,
        mask: impl Fn(&mut LogLine) + Send + 'static,
    ) {
        if self.limits.size == 0 || self.limits.age.is_zero() {
            return;
        }
        let tail =
            Some(u32::try_from(self.limits.size.div_ceil(TYPICAL_LINE_SIZE)).unwrap_or(u32::MAX));
        let ReplicaId { app, service, index } = &container.replica;
        let name = format!("{app}+{service}+{index}+{}", short_id(&container.id));
        let query = LogsQuery { tail, timestamps: true, ..LogsQuery::new(app.clone()) };
        let (lines, inbox) = mpsc::channel(QUEUE_SIZE);
        let reader = LogsReader::new(query, 0);
        let reader = Reader { engine, container, host: String::new(), reader, lines };
        let (opened, is_open) = oneshot::channel();
        let archive = self.clone();
        let task = self.supervisor.spawn("save log", async move {
            tokio::join!(reader.run(|_| None), archive.write_all(name, inbox, opened, mask))
        });
        // The log is read either way.
        let _ = timeout(OPEN_TIMEOUT, is_open).await;
        let _ = timeout(FINISH_TIMEOUT, task).await;
    }

    /// Writes lines as parts. Drops `opened` after the first line.
    async fn write_all(
        &self,
        name: String,
        mut lines: mpsc::Receiver<LogLine>,
        opened: oneshot::Sender<()>,
        mask: impl Fn(&mut LogLine),
    ) {
        let part_max = (self.limits.size / PARTS_MIN).clamp(BLOCK_SIZE, PART_MAX);
        let mut next = lines.recv().await;
        next.iter_mut().for_each(&mask);
        drop(opened);
        for number in 0_u32.. {
            let mut text = String::new();
            while let Some(line) = next.take_if(|line| {
                text.is_empty() || (text.len() + line.line.len() + "1 \n".len()) as u64 <= part_max
            }) {
                text.extend([if line.stderr { "2 " } else { "1 " }, &line.line, "\n"]);
                next = lines.recv().await;
                next.iter_mut().for_each(&mask);
            }
            if text.is_empty() {
                return;
            }
            let file = format!("{name}+{number}.log");
            if let Some(Err(error)) = self.blocking(move |this| this.write(&file, &text)).await {
                tracing::warn!(container = name, %error, "cannot save the output of a container");
                return;
            }
        }
    }

    fn write(&self, file: &str, text: &str) -> io::Result<()> {
        // The name comes from labels, which anybody with access to Docker can set.
        if file.contains('/') {
            return Err(io::ErrorKind::InvalidFilename.into());
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(self.folder.join(file))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        File::open(&self.folder)?.sync_all()?;
        self.prune();
        Ok(())
    }

    fn list(&self) -> Vec<Part> {
        let entries = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let mut parts: Vec<Part> = entries.filter_map(|entry| Part::of(&entry)).collect();
        parts.sort();
        parts
    }

    fn prune(&self) {
        for part in expired(&self.list(), self.limits, SystemTime::now()) {
            match fs::remove_file(&part.path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    tracing::warn!(file = %part.path.display(), %error, "cannot delete an old log");
                }
                Ok(()) | Err(_) => {}
            }
        }
    }

    /// Returns `None` if `work` panics.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        let this = self.clone();
        tokio::task::spawn_blocking(move || work(&this)).await.ok()
    }
}

/// Returns the parts that exceed the limits of their service. `parts` are sorted by age, oldest first.
fn expired(parts: &[Part], limits: KeepLogs, now: SystemTime) -> Vec<&Part> {
    let mut sizes = BTreeMap::new();
    let newest_first = parts.iter().rev().filter(|part| {
        let size = sizes.entry((&part.replica.app, &part.replica.service)).or_insert(0);
        *size += part.size;
        *size > limits.size || now.duration_since(part.saved).is_ok_and(|age| age > limits.age)
    });
    newest_first.collect()
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use muster_docker::fake::{Behaviour, FakeEngine, FakeImage, web};

    #[test]
    fn each_service_keeps_its_newest_output_within_the_limits() {
        let at = |second| SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        let part = |(second, service, size): (u64, &str, u64)| Part {
            saved: at(second),
            container: format!("{service}{second}"),
            number: 0,
            replica: ReplicaId { app: "shop".into(), service: service.into(), index: 1 },
            size,
            path: PathBuf::new(),
        };
        let parts = [(1, "db", 1), (50, "web", 1), (60, "web", 6), (70, "db", 9), (80, "web", 4)];
        let parts = parts.map(part);
        let limits = KeepLogs { age: Duration::from_secs(60), size: 10 };
        let gone = expired(&parts, limits, at(100));
        let gone: Vec<&str> = gone.iter().map(|part| part.container.as_str()).collect();
        assert_eq!(gone, ["web50", "db1"]);
    }

    #[tokio::test]
    async fn long_log_keeps_its_tail_without_gaps() {
        let engine = FakeEngine::default();
        engine.with(|host| host.add_image("web:1", FakeImage::new(Behaviour::default())));
        let id = engine.run(&web()).await.unwrap();
        for n in 0..1000 {
            engine.with(|host| host.write(&id, Timestamp::UNIX_EPOCH, &format!("{n:0200}")));
        }
        let (folder, supervisor) = (tempfile::tempdir().unwrap(), Supervisor::new());
        let limits = KeepLogs { size: 64 << 10, ..KeepLogs::default() };
        let archive = Archive::start(folder.path(), limits, &supervisor);
        let container = engine.containers().await.unwrap().remove(0);
        archive.save(Arc::new(engine), container, |_| {}).await;
        supervisor.stop().await;
        let mut numbers: Vec<u32> = Vec::new();
        for part in archive.parts().await {
            let lines = part.lines().await.into_iter();
            numbers.extend(
                lines.map(|(_, line)| line.split_once(' ').unwrap().1.parse::<u32>().unwrap()),
            );
        }
        assert!((250..300).contains(&numbers.len()), "{}", numbers.len());
        assert!(numbers.iter().copied().eq(numbers[0]..1000), "{numbers:?}");
    }
}
