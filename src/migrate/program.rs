//! Runs `kubectl`, `helm` and `docker`. Unlike the agent's subprocesses, they stream any amount of data, and keep the
//! terminal, on which they may ask for a login.

use std::process::Stdio;
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::sync::mpsc::{Receiver, Sender};

use crate::error::{Error, Problem, Result};
use crate::shell::{Exit, Shell, capture};

/// Timeout of a program that only calls an API.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(120);
/// The capacity of a pipe on Linux, in bytes.
const CHUNK_SIZE: usize = 64 * 1024;

/// A command line.
#[derive(Debug, Clone)]
pub(crate) struct Program {
    name: &'static str,
    args: Vec<String>,
    timeout: Duration,
}

impl Program {
    pub(crate) fn new(name: &'static str) -> Self {
        Self { name, args: Vec::new(), timeout: DEFAULT_TIMEOUT }
    }

    pub(crate) fn args(mut self, args: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.args.extend(args.into_iter().map(|arg| arg.as_ref().to_owned()));
        self
    }

    /// Adds to the timeout.
    pub(crate) fn waiting(self, time: Duration) -> Self {
        Self { timeout: self.timeout.saturating_add(time), ..self }
    }

    pub(crate) fn spawn(&self) -> Result<Child> {
        let mut command = Command::new(self.name);
        command
            .args(&self.args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let failed = |cause| Problem::Spawn { program: self.name.to_owned(), cause }.into();
        command.kill_on_drop(true).spawn().map_err(|error| failed(error.to_string()))
    }

    /// Returns how the program ended, and its output. `action` completes "cannot …" in errors.
    pub(crate) async fn attempt(&self, action: &str, input: &str) -> Result<(Exit, Vec<u8>)> {
        capture(self, input.to_owned().into(), action, self.timeout).await
    }

    /// Returns the output of a program that has to succeed.
    pub(crate) async fn feed(&self, action: &str, input: &str) -> Result<String> {
        let (exit, output) = self.attempt(action, input).await?;
        exit.check(action)?;
        Ok(String::from_utf8_lossy(&output).into_owned())
    }

    pub(crate) async fn call(&self, action: &str) -> Result<String> {
        self.feed(action, "").await
    }
}

/// Parses a sequence of JSON values, and flattens arrays and the lists of Kubernetes.
pub(crate) fn parse_objects(output: &[u8], action: &str) -> Result<Vec<Value>> {
    let mut objects = Vec::new();
    for value in serde_json::Deserializer::from_slice(output).into_iter::<Value>() {
        let value = value.map_err(|error| Error::failed(action, error))?;
        match value.get("items").unwrap_or(&value).as_array() {
            Some(items) => objects.extend_from_slice(items),
            None => objects.push(value),
        }
    }
    Ok(objects)
}

/// Returns a string, or an empty one for any other value.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the items of an array, or none for any other value.
pub(crate) fn items(value: &Value) -> std::slice::Iter<'_, Value> {
    value.as_array().map(Vec::as_slice).unwrap_or_default().iter()
}

#[async_trait(?Send)]
impl Shell for Program {
    async fn run(&self, mut input: Receiver<Bytes>, output: Sender<Bytes>) -> Result<Exit> {
        let mut child = self.spawn()?;
        let pipes = child.stdin.take().zip(child.stdout.take()).zip(child.stderr.take());
        let ((mut stdin, mut stdout), mut stderr) = pipes.expect("all three are piped");
        let write = async move {
            // A program that stops reading gives the reason in its error output.
            while let Some(chunk) = input.recv().await
                && stdin.write_all(&chunk).await.is_ok()
            {}
            Ok(())
        };
        let read = async move {
            loop {
                let mut chunk = BytesMut::with_capacity(CHUNK_SIZE);
                if stdout.read_buf(&mut chunk).await? == 0
                    || output.send(chunk.freeze()).await.is_err()
                {
                    return Ok(());
                }
            }
        };
        let mut exit = Exit::default();
        let read_errors = async {
            let mut chunk = BytesMut::with_capacity(CHUNK_SIZE);
            while stderr.read_buf(&mut chunk).await? > 0 {
                exit.add_errors(&chunk);
                chunk.clear();
            }
            Ok(())
        };
        let ended = tokio::try_join!(child.wait(), write, read, read_errors);
        let (status, ..) =
            ended.map_err(|error| Error::failed(format!("run `{}`", self.name), error))?;
        exit.is_success = status.success();
        Ok(exit)
    }
}
