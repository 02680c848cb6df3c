//! Runs scripts in the BusyBox containers that mount the data. Knows neither where they run, nor what the scripts do.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::mpsc::{self, Receiver, Sender};

use crate::error::{Error, Problem, Result};

/// Reads a script with its length from standard input, and leaves the rest of the input to it. As an argument, a
/// script would have to be UTF-8 and fit into a URL.
pub const INTERPRETER: [&str; 3] = [
    "sh",
    "-c",
    r#"read -r n && s=$(dd bs="$n" count=1 iflag=fullblock status=none) && eval "${s:-false}""#,
];
/// Ends the output of a script, because a lost connection can look like a normal end.
const TRAILER: &str = "/end/";
/// Timeout of a script, which handles one batch of data or lists one volume.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(3600);
/// Maximum number of buffered chunks.
const QUEUE_CAPACITY: usize = 16;
/// Maximum output in bytes: a listing of about ten million files.
const OUTPUT_MAX: usize = 1 << 30;
/// Maximum error output that is kept, in bytes.
const ERRORS_MAX: usize = 4096;

/// A way to run [`INTERPRETER`] in a container.
#[async_trait(?Send)]
pub trait Shell {
    /// Runs it once.
    async fn run(&self, input: Receiver<Bytes>, output: Sender<Bytes>) -> Result<Exit>;
}

/// Keeps a script's input open until its [`TRAILER`] has arrived. Docker drops the output that a slow client has not
/// read soon after the process exits.
struct UntilTrailer<'a>(&'a dyn Shell);

#[async_trait(?Send)]
impl Shell for UntilTrailer<'_> {
    async fn run(&self, mut script: Receiver<Bytes>, output: Sender<Bytes>) -> Result<Exit> {
        let (open_input, input) = queue(script.recv().await.unwrap_or_default());
        let (sender, mut chunks) = mpsc::channel::<Bytes>(QUEUE_CAPACITY);
        let forward = async move {
            let (mut open_input, mut tail) = (Some(open_input), Vec::<u8>::new());
            while let Some(chunk) = chunks.recv().await {
                tail.extend(&chunk[chunk.len().saturating_sub(TRAILER.len())..]);
                tail.drain(..tail.len().saturating_sub(TRAILER.len()));
                open_input.take_if(|_| tail == TRAILER.as_bytes());
                if output.send(chunk).await.is_err() {
                    break;
                }
            }
        };
        tokio::join!(self.0.run(input, sender), forward).0
    }
}

/// How a program ended.
#[derive(Debug, Default)]
pub struct Exit {
    /// Whether its exit code was 0.
    pub is_success: bool,
    errors: Vec<u8>,
}

impl Exit {
    /// Appends error output, of which the last lines are kept.
    pub fn add_errors(&mut self, chunk: &[u8]) {
        self.errors.extend_from_slice(chunk);
        if let Some(excess) = self.errors.len().checked_sub(ERRORS_MAX) {
            let rest =
                self.errors[excess..].trim_ascii_end().iter().position(|byte| *byte == b'\n');
            self.errors.drain(..excess + rest.unwrap_or_default());
        }
    }

    /// Returns the error output without warnings and the remarks of `kubectl exec`.
    pub(crate) fn lines(&self) -> Vec<String> {
        let is_noise = |line: &str| {
            line.is_empty()
                || line.starts_with("Warning:")
                || line.starts_with("command terminated")
        };
        let text = String::from_utf8_lossy(&self.errors);
        text.lines().map(str::trim).filter(|line| !is_noise(line)).map(str::to_owned).collect()
    }

    pub(crate) fn cause(&self) -> String {
        let last =
            self.lines().pop().unwrap_or_else(|| "the program ended unexpectedly".to_owned());
        last.trim_start_matches("error: ").to_owned()
    }

    pub(crate) fn check(&self, action: &str) -> Result<()> {
        if self.is_success {
            return Ok(());
        }
        let excerpt =
            Some(self.lines()).filter(|lines| lines.len() > 1).map(|lines| lines.join("\n"));
        Err(Error { excerpt, ..Error::failed(action, self.cause()) })
    }
}

/// A shell script. File names are bytes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Script(Vec<u8>);

impl Script {
    /// Starts a script in a folder. The script ends at the first error.
    pub(crate) fn within(folder: &str) -> Self {
        let mut script = Self::default();
        script.line("set -e -o pipefail; cd {}", &[folder.as_bytes()]);
        script
    }

    /// Adds a line in which `{}` stands for the quoted paths.
    pub(crate) fn line(&mut self, template: &str, paths: &[&[u8]]) -> &mut Self {
        for (index, part) in template.split("{}").enumerate() {
            if index > 0 {
                let quoted: Vec<Vec<u8>> = paths.iter().map(|path| quote(path)).collect();
                self.0.extend(quoted.join(&b' '));
            }
            self.0.extend(part.bytes());
        }
        self.0.push(b'\n');
        self
    }

    /// The parentheses make a truncated script a syntax error. It only exits at the end of its input.
    fn framed(&self, trailer: &str) -> Bytes {
        let end = format!("); s=$?; printf '{trailer}'; cat >/dev/null; exit $s");
        let text = [b"(\n", &self.0[..], end.as_bytes()].concat();
        [format!("{}\n", text.len()).into_bytes(), text].concat().into()
    }

    /// Returns how the script ended, and its complete output.
    pub(crate) async fn attempt(&self, shell: &dyn Shell, action: &str) -> Result<(Exit, Vec<u8>)> {
        let (exit, mut output) =
            capture(&UntilTrailer(shell), self.framed(TRAILER), action, SCRIPT_TIMEOUT).await?;
        if !output.ends_with(TRAILER.as_bytes()) {
            return Err(Error::failed(action, exit.cause()));
        }
        output.truncate(output.len() - TRAILER.len());
        Ok((exit, output))
    }

    /// Returns the output of a script that has to succeed.
    pub(crate) async fn call(&self, shell: &dyn Shell, action: &str) -> Result<Vec<u8>> {
        let (exit, output) = self.attempt(shell, action).await?;
        exit.check(action).map(|()| output)
    }
}

fn quote(path: &[u8]) -> Vec<u8> {
    let parts: Vec<&[u8]> = path.split(|byte| *byte == b'\'').collect();
    [b"'", &parts.join(&b"'\\''"[..])[..], b"'"].concat()
}

/// Returns a queue that starts with a chunk.
fn queue(first: Bytes) -> (Sender<Bytes>, Receiver<Bytes>) {
    let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
    sender.try_send(first).expect("the queue is empty");
    (sender, receiver)
}

pub(crate) async fn within<T>(
    limit: Duration,
    action: &str,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let late = |_| Problem::Timeout { action: action.to_owned(), seconds: limit.as_secs() };
    tokio::time::timeout(limit, work).await.map_err(late)?
}

/// Runs a program with some input, and collects its output.
pub(crate) async fn capture(
    shell: &dyn Shell,
    input: Bytes,
    action: &str,
    limit: Duration,
) -> Result<(Exit, Vec<u8>)> {
    let (_, input) = queue(input);
    let (output, mut chunks) = mpsc::channel::<Bytes>(QUEUE_CAPACITY);
    let collect = async {
        let mut all = Vec::new();
        while let Some(chunk) = chunks.recv().await {
            all.extend_from_slice(&chunk);
            if all.len() > OUTPUT_MAX {
                return Err(Error::failed(
                    action,
                    format!("the output exceeds {OUTPUT_MAX} bytes"),
                ));
            }
        }
        Ok(all)
    };
    within(limit, action, async { tokio::try_join!(shell.run(input, output), collect) }).await
}

/// Connects the output of one script to the input of another, and returns how both ended.
pub(crate) async fn pipe(
    (from, reader): (&dyn Shell, &Script),
    (to, writer): (&dyn Shell, &Script),
    action: &str,
    mut count: impl FnMut(u64),
) -> Result<(Exit, Exit)> {
    let from = UntilTrailer(from);
    let (_, reader_input) = queue(reader.framed(TRAILER));
    let (sender, writer_input) = queue(writer.framed(""));
    let (output, mut chunks) = mpsc::channel::<Bytes>(QUEUE_CAPACITY);
    let forward = async move {
        while let Some(chunk) = chunks.recv().await {
            count(chunk.len() as u64);
            // Read to the end even if the writer has failed, so that the reader does not get the blame.
            let _ = sender.send(chunk).await;
        }
        Ok(())
    };
    let (no_output, _) = mpsc::channel(1);
    let all = async {
        tokio::try_join!(from.run(reader_input, output), to.run(writer_input, no_output), forward)
    };
    let (read, written, ()) = within(SCRIPT_TIMEOUT, action, all).await?;
    Ok((read, written))
}
