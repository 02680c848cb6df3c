//! Runs a test against both receivers: the one that writes to the copy, and the journal.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::time::{Duration, SystemTime};

use super::*;
use crate::send::send_at;

/// How a copy is updated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UpdateMode {
    Direct,
    Journal,
}

/// A folder and its copy.
pub(super) struct Fixture {
    pub(super) from: PathBuf,
    pub(super) to: PathBuf,
    pub(super) mode: UpdateMode,
    /// Whether the sender's messages lack the fields that older versions do not have.
    pub(super) is_old_sender: bool,
    root: TempDir,
}

/// What an update cost.
#[derive(Debug)]
pub(super) struct Cost {
    /// Paths of the requested files.
    pub(super) requested: Vec<String>,
    /// Size of the requests in bytes.
    pub(super) request_bytes: usize,
    pub(super) received: u64,
    pub(super) total: u64,
}

impl Fixture {
    pub(super) fn new(mode: UpdateMode) -> Self {
        let root = tempfile::tempdir_in("/var/tmp").unwrap();
        let [from, to] = ["from", "to"].map(|name| root.path().join(name));
        [&from, &to].into_iter().for_each(|folder| fs::create_dir(folder).unwrap());
        Self { from, to, mode, is_old_sender: false, root }
    }

    pub(super) fn both() -> [Self; 2] {
        [UpdateMode::Direct, UpdateMode::Journal].map(Self::new)
    }

    pub(super) fn journal(&self) -> io::Result<Journal> {
        Journal::begin(self.root.path(), &self.root.path().join("journal"))
    }

    /// Connects a receiver to the sender.
    pub(super) fn connect(
        &self,
        receive: impl FnOnce((&mut dyn Read, &UnixStream)) -> io::Result<()>,
    ) -> io::Result<()> {
        let (here, there) = UnixStream::pair().unwrap();
        // Even the latest changes are long past for the sender.
        let now = SystemTime::now() + Duration::from_secs(60);
        std::thread::scope(|scope| {
            let sender = scope.spawn(|| send_at(now, &self.from, Pass::Early, &here, &here));
            let received = match self.is_old_sender {
                true => receive((&mut LegacySender { from: &there, message: [].into() }, &there)),
                false => receive((&mut &there, &there)),
            };
            there.shutdown(Shutdown::Both).unwrap();
            received.and(sender.join().unwrap())
        })
    }

    /// Updates the copy. `tap` gets the requests as well.
    pub(super) fn run(&self, progress: &Progress, tap: impl Write) -> io::Result<()> {
        if self.mode == UpdateMode::Direct {
            return self.connect(|(from, to)| {
                receive(&self.to, Pass::Early, (from, Tee(to, tap)), progress)
            });
        }
        let mut journal = self.journal()?;
        self.connect(|(from, to)| {
            journal.receive("to", Pass::Last, (from, Tee(to, tap)), progress)
        })?;
        self.commit(journal)
    }

    pub(super) fn commit(&self, journal: Journal) -> io::Result<()> {
        journal.commit("")?;
        apply(self.root.path(), &self.root.path().join("journal")).map(drop)
    }

    #[track_caller]
    pub(super) fn update(&self) -> Cost {
        let (progress, mut requests) = (Progress::default(), Vec::new());
        self.run(&progress, &mut requests).unwrap();
        let (mut requested, mut rest) = (Vec::new(), requests.as_slice());
        while let (wire::ReceiverMessage::Content { path, runs, .. }, _) =
            wire::read(&mut rest).unwrap()
        {
            assert_eq!(runs, !self.is_old_sender);
            requested.push(path.0.display().to_string());
        }
        requested.sort();
        let [received, total, done] =
            [progress.received, progress.total, progress.done].map(|bytes| bytes.into_inner());
        assert_eq!(done, total);
        Cost { requested, request_bytes: requests.len(), received, total }
    }

    #[track_caller]
    pub(super) fn error(&self) -> String {
        self.run(&Progress::default(), io::sink()).unwrap_err().to_string()
    }

    #[track_caller]
    pub(super) fn check(&self) {
        assert_eq!(content(&self.to), content(&self.from), "{:?}", self.mode);
    }
}

struct Tee<A, B>(A, B);

impl<A: Write, B: Write> Write for Tee<A, B> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(bytes).and(self.1.write_all(bytes)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Turns messages into those of an older sender.
struct LegacySender<'s> {
    from: &'s UnixStream,
    message: std::collections::VecDeque<u8>,
}

impl Read for LegacySender<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.message.is_empty() {
            let (mut item, bytes) = wire::read(&mut self.from)?;
            match &mut item {
                wire::Item::File(listed) => (listed.stamp, listed.allocated) = (None, None),
                wire::Item::ContentEnd { stamp, .. } => *stamp = None,
                _ => {}
            }
            wire::write(&mut self.message, &item, &bytes)?;
            self.message.make_contiguous();
        }
        self.message.read(buffer)
    }
}

/// Runs the calling test again in a process of its own, without root's privileges if `is_unprivileged`. Returns true
/// in that process.
pub(super) fn run_isolated(is_unprivileged: bool) -> bool {
    use std::os::unix::process::CommandExt;
    const CHILD_ENV: &str = "MUSTER_TEST_OWN_PROCESS";
    const NOBODY_UID: u32 = 65534;
    if std::env::var_os(CHILD_ENV).is_some() {
        return true;
    }
    let mut test = Command::new("/proc/self/exe");
    test.args(["--exact", "--nocapture", std::thread::current().name().unwrap()])
        .env(CHILD_ENV, "1");
    if is_unprivileged && rustix::process::geteuid().is_root() {
        test.uid(NOBODY_UID).gid(NOBODY_UID);
    }
    let output = test.stderr(Stdio::inherit()).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains(" 1 passed"), "{printed}");
    false
}
