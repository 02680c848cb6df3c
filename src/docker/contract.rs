//! Requirements for every [`Engine`], as checks that run against the fake in unit tests and against a real daemon in
//! cluster tests. A successful check leaves nothing behind except for the built image, because an [`Engine`] cannot
//! remove images.

mod builds;
mod copy;
mod hints;
mod images;
mod interactive;
mod lifecycle;
mod logs;
mod networks;
mod shell;

use std::fmt;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::time::Duration;

use futures_util::StreamExt;
use ipnet::Ipv4Net;
use tokio::time::{Instant, sleep};

use super::fake::{Behaviour, FakeExec, FakeExit, FakeImage};
use super::{CreateContainer, CreateNetwork, Engine, EngineError, LogOptions};
pub use crate::deprecated::contract::*;
use muster_model::{Container, ContainerSpec, ContainerState, Generation, NetworkSpec, ReplicaId};

/// Timeout. A real daemon on a busy machine takes seconds to start a container.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Settings for the checks.
#[derive(Debug, Clone)]
pub struct Base {
    /// An existing image with `sh`, `sleep`, `cat`, `stat`, `stty`, `true` and `false` of busybox in its `PATH`.
    pub image: String,
    /// Prefix of all created names, so that concurrent runs do not conflict.
    pub prefix: String,
    /// Range for the subnets of created networks: at least an unused /24.
    pub pool: Ipv4Net,
    /// Whether commands are real, or scripted by [`scripted_image`].
    pub programs: Programs,
}

/// Whether commands are real.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Programs {
    /// They are real.
    Real,
    /// They are scripted, so checks that need a real process are skipped.
    Scripted,
}

/// Why a check failed.
#[derive(Debug)]
pub struct CheckFailure(String);

impl fmt::Display for CheckFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<EngineError> for CheckFailure {
    fn from(error: EngineError) -> Self {
        let detail = match &error {
            EngineError::Unreachable { detail, .. } | EngineError::NoImage { detail, .. } => {
                detail.as_str()
            }
            EngineError::TimedOut { .. }
            | EngineError::Denied { .. }
            | EngineError::Refused { .. }
            | EngineError::Version { .. } => "",
        };
        Self(format!("{error} {detail}"))
    }
}

/// Result of a check.
#[derive(Debug)]
pub struct Outcome {
    /// Description of the requirement.
    pub name: &'static str,
    /// Whether it is met.
    pub result: Result<(), CheckFailure>,
    /// Duration of the check.
    pub took: Duration,
}

/// Runs every check that `base` allows, in sequence.
pub async fn run_all(engine: &impl Engine, base: &Base) -> Vec<Outcome> {
    let mut outcomes = lifecycle::run_all(engine, base).await;
    outcomes.extend(hints::run_all(engine, base).await);
    outcomes.extend(networks::run_all(engine, base).await);
    outcomes.extend(images::run_all(engine, base).await);
    outcomes.extend(logs::run_all(engine, base).await);
    outcomes.extend(interactive::run_all(engine, base).await);
    outcomes.extend(copy::run_all(engine, base).await);
    match base.programs {
        Programs::Real => {
            outcomes.extend(shell::run_all(engine, base).await);
            outcomes.extend(run_builds(engine, base).await);
        }
        Programs::Scripted => {}
    }
    outcomes
}

/// Runs the checks of image builds, which need real programs.
pub async fn run_builds(engine: &impl Engine, base: &Base) -> Vec<Outcome> {
    builds::run_all(engine, base).await
}

/// Runs a check and measures its duration. Boxed, because a future with all checks would overflow the stack.
fn run_check<'c>(
    name: &'static str,
    check: impl Future<Output = Result<(), CheckFailure>> + 'c,
) -> Pin<Box<dyn Future<Output = Outcome> + 'c>> {
    Box::pin(async move {
        let start = Instant::now();
        let result = check.await;
        Outcome { name, result, took: start.elapsed() }
    })
}

/// Runs `sleep` as process 1, which only SIGKILL stops.
const SLEEP_FOREVER: [&str; 2] = ["sleep", "3600"];
/// Exits with 0 on SIGTERM.
const EXIT_ON_SIGTERM: [&str; 3] =
    ["sh", "-c", "trap 'exit 0' TERM; echo ready; while :; do sleep 0.1; done"];
/// Writes to both outputs and fails.
const FAILING: [&str; 3] = ["sh", "-c", "echo out; echo err >&2; exit 3"];
/// Exits after half a second.
const SHORT_LIVED: [&str; 2] = ["sleep", "0.5"];
/// Prints the size of its terminal once a line is entered.
const PRINT_TTY_SIZE: [&str; 3] = ["sh", "-c", "read line; exec stty size"];
/// Writes first, then returns its input.
const ECHO_INPUT: [&str; 3] = ["sh", "-c", "echo first; cat; exit 4"];
/// Exits with 7 on a hangup of its terminal.
const EXIT_ON_SIGHUP: [&str; 3] =
    ["sh", "-c", "trap 'exit 7' HUP; echo ready; while :; do sleep 0.1; done"];
/// A program that does not exist.
const MISSING_PROGRAM: [&str; 1] = ["nosuch"];

/// Returns an image for a fake engine whose commands behave like the real ones.
pub fn scripted_image() -> FakeImage {
    let forever = Behaviour { stop_delay: Duration::MAX, ..Behaviour::default() };
    let exit = FakeExit { after: Duration::from_millis(10), code: 3, oom_killed: false };
    let failing = Behaviour {
        exit: Some(exit),
        output: ("out\n".to_owned(), "err\n".to_owned()),
        ..Behaviour::default()
    };
    let exit = FakeExit { after: Duration::from_millis(500), code: 0, oom_killed: false };
    let brief = Behaviour { exit: Some(exit), ..Behaviour::default() };
    let prints = |text: &str, stop_code| Behaviour {
        output: (text.to_owned(), String::new()),
        stop_code,
        ..Behaviour::default()
    };
    let not_found = "exec: \"nosuch\": executable file not found in $PATH";
    let no_program = Behaviour { fail_start: Some(not_found.to_owned()), ..Behaviour::default() };
    let mut image = FakeImage::new(Behaviour::default());
    image.commands = vec![
        (to_args(&SLEEP_FOREVER), forever),
        (to_args(&EXIT_ON_SIGTERM), prints("ready\n", 0)),
        (to_args(&FAILING), failing),
        (to_args(&SHORT_LIVED), brief),
        (to_args(&MISSING_PROGRAM), no_program),
        (to_args(&ECHO_INPUT), prints("first\n", 4)),
        (to_args(&EXIT_ON_SIGHUP), prints("ready\n", 7)),
    ];
    let exec = |output: &str, errors: &str, code| FakeExec {
        code,
        output: output.to_owned(),
        errors: errors.to_owned(),
        ..FakeExec::default()
    };
    image.execs = vec![
        (to_args(&FAILING), exec("out\n", "err\n", 3)),
        (to_args(&MISSING_PROGRAM), exec("", not_found, 127)),
    ];
    image
}

fn to_args(command: &[&str]) -> Vec<String> {
    command.iter().map(|word| (*word).to_owned()).collect()
}

impl Base {
    fn name(&self, suffix: &str) -> String {
        format!("{}-{suffix}", self.prefix)
    }

    /// Returns a container without a network.
    fn container(&self, name: &str, command: &[&str]) -> CreateContainer {
        CreateContainer {
            name: self.name(name),
            replica: ReplicaId { app: self.prefix.as_str().into(), service: name.into(), index: 1 },
            generation: Generation(1),
            revision: "r1".to_owned(),
            spec_hash: "hash".to_owned(),
            cluster: "contract".to_owned(),
            spec: ContainerSpec {
                image: self.image.clone(),
                command: Some(to_args(command)),
                ..ContainerSpec::default()
            },
            ..crate::fake::web()
        }
    }

    /// Returns a network with the `index`-th /28 of the pool.
    fn network(&self, key: &str, index: u32) -> Result<CreateNetwork, CheckFailure> {
        let start = u32::from(self.pool.network()) + index * 16;
        let subnet = Ipv4Net::new(Ipv4Addr::from(start), 28).map_err(failure)?;
        Ok(CreateNetwork {
            app: self.prefix.clone(),
            key: key.to_owned(),
            spec: NetworkSpec { name: self.name(key), ..NetworkSpec::default() },
            subnet,
            bridge: format!("mc-{key}{index}"),
            beside: false,
        })
    }
}

/// Returns an error with `reason` unless `holds` is true.
fn ensure(holds: bool, reason: impl FnOnce() -> String) -> Result<(), CheckFailure> {
    if holds { Ok(()) } else { Err(CheckFailure(reason())) }
}

fn ensure_refused<T: fmt::Debug>(result: Result<T, EngineError>) -> Result<(), CheckFailure> {
    ensure(matches!(result, Err(EngineError::Refused { .. })), || format!("{result:?}"))
}

fn failure(reason: impl fmt::Display) -> CheckFailure {
    CheckFailure(reason.to_string())
}

/// Returns the listed container, if it exists.
async fn find(engine: &impl Engine, id: &str) -> Result<Option<Container>, CheckFailure> {
    Ok(engine.containers().await?.into_iter().find(|container| container.id == id))
}

/// Waits until the listed container satisfies a condition.
async fn wait_until(
    engine: &impl Engine,
    id: &str,
    wanted: impl Fn(&Container) -> bool,
) -> Result<Container, CheckFailure> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let found = find(engine, id).await?;
        match found {
            Some(container) if wanted(&container) => return Ok(container),
            found if Instant::now() > deadline => {
                return Err(CheckFailure(format!("waited {WAIT_TIMEOUT:?}, last seen: {found:?}")));
            }
            Some(_) | None => sleep(POLL_INTERVAL).await,
        }
    }
}

async fn wait_running(engine: &impl Engine, id: &str) -> Result<Container, CheckFailure> {
    wait_until(engine, id, |found| found.state == ContainerState::Running).await
}

async fn wait_exited(engine: &impl Engine, id: &str) -> Result<Container, CheckFailure> {
    wait_until(engine, id, |found| found.state.exit_code().is_some()).await
}

/// Returns its complete output: standard output, standard error.
async fn output(engine: &impl Engine, id: &str) -> Result<(String, String), CheckFailure> {
    let mut chunks = engine.logs(id, LogOptions::default());
    let mut texts = (String::new(), String::new());
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk?;
        let text = if chunk.stderr { &mut texts.1 } else { &mut texts.0 };
        text.push_str(&String::from_utf8_lossy(&chunk.bytes));
    }
    Ok(texts)
}
