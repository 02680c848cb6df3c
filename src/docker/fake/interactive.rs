//! Interactive programs of the fake engine: `cat` returns its input, a script that ends in `stty size` prints the size
//! of its terminal, and others behave as defined by their image.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, DuplexStream, duplex};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, sleep_until};

use super::{FakeEngine, FakeExec, lock};
use crate::stream::generate;
use crate::{Console, ConsoleTarget, EngineError, ExecOutput, Program};
use muster_model::TerminalSize;

/// Buffer size of a program's input.
const INPUT_BUFFER_SIZE: usize = 64 * 1024;
/// 128 + SIGHUP.
const EXIT_SIGHUP: i64 = 129;

/// State of interactive sessions, which tests can inspect.
#[derive(Debug, Default)]
pub struct FakeConsoles {
    /// All sizes that were set for each terminal.
    pub resized: Vec<(ConsoleTarget, TerminalSize)>,
    /// Sessions that were hung up.
    pub hung_up: Vec<ConsoleTarget>,
    /// Number of commands that exited or whose user disconnected.
    pub left: usize,
    n_opened: u64,
    attached: BTreeSet<String>,
    /// Terminal size and hangup by command id.
    live: BTreeMap<String, watch::Sender<(Option<TerminalSize>, bool)>>,
}

/// Counts a session that has ended for any reason.
struct SessionGuard(FakeEngine, String);

impl Drop for SessionGuard {
    fn drop(&mut self) {
        let mut consoles = lock(&self.0.consoles);
        consoles.left += 1;
        consoles.live.remove(&self.1);
    }
}

type Sender = mpsc::Sender<Result<ExecOutput, EngineError>>;

impl FakeEngine {
    /// Calls a function with the state of interactive sessions.
    pub fn with_consoles<T>(&self, body: impl FnOnce(&mut FakeConsoles) -> T) -> T {
        body(&mut lock(&self.consoles))
    }

    pub(super) fn open_console(&self, id: &str, program: &Program) -> Result<Console, EngineError> {
        let script = self.with(|host| host.exec(id, &program.hook.command))?;
        let (state, seen) = watch::channel((program.terminal, false));
        let exec = self.with_consoles(|consoles| {
            consoles.n_opened += 1;
            let exec = format!("exec{}", consoles.n_opened);
            consoles.live.insert(exec.clone(), state);
            exec
        });
        let (ours, theirs) = duplex(INPUT_BUFFER_SIZE);
        let gone = SessionGuard(self.clone(), exec.clone());
        let message = program.hook.command.join(" ");
        let output = generate(|sender| async move {
            let _gone = gone;
            let mut hung_up = seen.clone();
            let result = tokio::select! {
                ended = simulate(&message, script, theirs, seen, &sender) => ended,
                _ = hung_up.wait_for(|(_, hung_up)| *hung_up) => EXIT_SIGHUP,
            };
            drop(sender.send(Ok(ExecOutput::Ended(result))).await);
        });
        let of = ConsoleTarget::Command { container: id.to_owned(), exec };
        let terminal = program.terminal.is_some();
        Ok(Console { of, terminal, input: Box::pin(ours), output })
    }

    /// Writes the image's output, returns its input, and exits at the end of the input.
    pub(super) fn attach_once(&self, id: &str) -> Result<Option<Console>, EngineError> {
        let (written, _) = self.with(|host| host.output(id))?;
        let spec = self.with(|host| host.made(id).map(|request| request.spec.clone()));
        let Some(spec) = spec.filter(|spec| spec.stdin_once) else { return Ok(None) };
        if !self.with_consoles(|consoles| consoles.attached.insert(id.to_owned())) {
            return Ok(None);
        }
        let (ours, theirs) = duplex(INPUT_BUFFER_SIZE);
        let (engine, container) = (self.clone(), id.to_owned());
        let output = generate(|sender| async move {
            drop(sender.send(Ok(ExecOutput::Output(written.into()))).await);
            let exited = async {
                let mut changes = super::Engine::changes(&engine);
                while engine.with(|host| super::is_running(host, &container)) {
                    futures_util::StreamExt::next(&mut changes).await;
                }
            };
            tokio::select! {
                () = echo(theirs, &sender) => engine.end(&container).await,
                () = exited => {}
            }
            let code = engine.with(|host| host.exit_code(&container)).unwrap_or_default();
            drop(sender.send(Ok(ExecOutput::Ended(code))).await);
        });
        let of = ConsoleTarget::Container(id.to_owned());
        Ok(Some(Console { of, terminal: spec.tty, input: Box::pin(ours), output }))
    }

    async fn end(&self, id: &str) {
        // It may be gone.
        if let Ok(at) = self.with(|host| host.stop(id, Duration::MAX)) {
            sleep_until(self.instant(at)).await;
        }
    }

    pub(super) fn record_size(&self, target: &ConsoleTarget, size: TerminalSize) {
        self.with_consoles(|consoles| {
            consoles.resized.push((target.clone(), size));
            let exec = match target {
                ConsoleTarget::Command { exec, .. } => exec,
                ConsoleTarget::Container(id) => id,
            };
            if let Some(live) = consoles.live.get(exec) {
                live.send_modify(|state| state.0 = Some(size));
            }
        });
    }

    pub(super) async fn record_hang_up(&self, target: &ConsoleTarget) {
        self.with_consoles(|consoles| consoles.hung_up.push(target.clone()));
        match target {
            ConsoleTarget::Command { exec, .. } => self.with_consoles(|consoles| {
                if let Some(live) = consoles.live.get(exec) {
                    live.send_modify(|state| state.1 = true);
                }
            }),
            ConsoleTarget::Container(id) => self.end(id).await,
        }
    }
}

async fn simulate(
    message: &str,
    script: FakeExec,
    mut stdin: DuplexStream,
    seen: watch::Receiver<(Option<TerminalSize>, bool)>,
    sender: &Sender,
) -> i64 {
    if message == "cat" {
        echo(stdin, sender).await;
        return 0;
    }
    if message.ends_with("stty size") {
        let mut line = [0; 256];
        // Either a line or the end of the input.
        let _ = stdin.read(&mut line).await;
        let size = seen.borrow().0;
        let text = size.map(|size| format!("{} {}\r\n", size.rows, size.columns));
        emit(sender, ExecOutput::Output(text.unwrap_or_default().into())).await;
        return 0;
    }
    let FakeExec { takes, code, output, errors } = script;
    sleep(takes).await;
    emit(sender, ExecOutput::Output(output.into())).await;
    emit(sender, ExecOutput::Errors(errors.into())).await;
    code
}

async fn echo(mut stdin: DuplexStream, sender: &Sender) {
    let mut piece = vec![0; INPUT_BUFFER_SIZE];
    while let Ok(length @ 1..) = stdin.read(&mut piece).await {
        emit(sender, ExecOutput::Output(Bytes::copy_from_slice(&piece[..length]))).await;
    }
}

async fn emit(sender: &Sender, chunk: ExecOutput) {
    // The user may have disconnected.
    drop(sender.send(Ok(chunk)).await);
}
