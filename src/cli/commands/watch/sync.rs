//! Copies changes into a container, and runs commands there.

use std::path::PathBuf;

use futures_util::StreamExt;
use tokio::sync::mpsc;

use super::sync_state::{Delivery, Removals};
use crate::copy::write_each;
use crate::errors::{CliError, Kind};
use muster_api::client::Client;
use muster_api::{ApiError, ExecRequest, Frame};
use muster_docker::stream_of;
use muster_model::{AppName, Hook, ServiceName};

/// Maximum length of the arguments of one command in bytes. A request must fit into a header.
const ARGUMENTS_MAX: usize = 24 * 1024;
/// Maximum length of a printed line in bytes.
const LINE_MAX: usize = 16 * 1024;
/// Maximum number of files that a container may refuse before the whole delivery fails.
const REFUSED_MAX: usize = 5;
/// Exit codes of an engine for a program that does not exist or cannot be run.
const EXEC_FAILURE_CODES: [i64; 2] = [126, 127];

/// A replica of a service.
#[derive(Debug, Clone)]
pub(super) struct Replica {
    pub(super) client: Client,
    pub(super) app: AppName,
    pub(super) service: ServiceName,
    pub(super) index: u32,
}

impl Replica {
    /// Applies changes to the files of the replica. Returns the errors of files that were skipped.
    ///
    /// # Errors
    ///
    /// If the replica cannot be changed at the moment.
    pub(super) async fn deliver(&self, delivery: &Delivery) -> Result<Vec<CliError>, CliError> {
        let mut skipped = Vec::new();
        let Removals { trees, files, folders } = Removals::of(delivery);
        for (program, paths) in [
            (&["rm", "-rf", "--"][..], trees),
            (&["rm", "-f", "--"], files),
            (&["rmdir", "--"], folders),
        ] {
            // Only a missing `rm` matters. A path that cannot be deleted may be in use, or contain other files.
            for arguments in chunks(&paths) {
                let command: Vec<String> =
                    program.iter().map(|word| (*word).to_owned()).chain(arguments).collect();
                let user = Some("0:0".to_owned());
                let code = self.run(Hook { command, user, ..Hook::default() }, |_| {}).await?;
                if EXEC_FAILURE_CODES.contains(&code) {
                    let message = format!(
                        "cannot delete files in `{}/{}`: its image has no `{}`",
                        self.service, self.index, program[0]
                    );
                    skipped.push(CliError::user(message).hint("use the `rebuild` action instead"));
                    break;
                }
            }
        }
        let written = delivery.changes.iter().filter(|(_, _, change)| change.after.is_some());
        let items = written.map(|(target, source, _)| (PathBuf::from(source), target.clone()));
        self.write(items.collect(), &mut skipped).await?;
        Ok(skipped)
    }

    /// Writes files. If the container refuses some of them, writes the others.
    async fn write(
        &self,
        items: Vec<(PathBuf, String)>,
        skipped: &mut Vec<CliError>,
    ) -> Result<(), CliError> {
        let to = (&self.app, &self.service, self.index);
        let mut n_refused = 0;
        let mut waiting = vec![items];
        while let Some(mut items) = waiting.pop() {
            if items.is_empty() {
                continue;
            }
            match write_each(&self.client, to, items.clone()).await {
                Ok(unread) => skipped.extend(unread),
                Err(error) if error.kind != Kind::User => return Err(error),
                Err(error) if items.len() == 1 => {
                    n_refused += 1;
                    if n_refused == REFUSED_MAX {
                        return Err(error);
                    }
                    let message = format!("cannot copy `{}`: {error}", items[0].0.display());
                    skipped.push(CliError::user(message));
                }
                Err(_) => {
                    let rest = items.split_off(items.len() / 2);
                    waiting.extend([rest, items]);
                }
            }
        }
        Ok(())
    }

    /// Runs a command, and passes each line of its output to `on_line`. Returns its exit code.
    ///
    /// # Errors
    ///
    /// If it cannot be started, or the connection is lost.
    pub(super) async fn run(
        &self,
        hook: Hook,
        mut on_line: impl FnMut(&str),
    ) -> Result<i64, CliError> {
        let request = ExecRequest {
            app: self.app.clone(),
            service: self.service.clone(),
            index: Some(self.index),
            hook,
            terminal: None,
            detach: false,
        };
        // Keep the sender alive, because dropping it ends the session.
        let (input_tx, input) = mpsc::channel(1);
        input_tx.send(Frame::InputEnd).await.map_err(|_| CliError::cluster("bug: closed input"))?;
        let mut output = self.client.exec(&request, stream_of(input)).await?;
        let mut held = Vec::new();
        while let Some(frame) = output.next().await {
            match frame? {
                Frame::Output(bytes) | Frame::Errors(bytes) => {
                    held.extend_from_slice(&bytes);
                    while let Some(length) = line_length(&held) {
                        let line: Vec<u8> = held.drain(..length).collect();
                        on_line(String::from_utf8_lossy(&line).trim_end_matches(['\n', '\r']));
                    }
                }
                Frame::Ended(code) => {
                    if !held.is_empty() {
                        on_line(&String::from_utf8_lossy(&held));
                    }
                    return Ok(code);
                }
                Frame::Failed(error) => return Err(error.into()),
                Frame::Begun
                | Frame::Alive
                | Frame::Input(_)
                | Frame::InputEnd
                | Frame::Resize(_) => {}
            }
        }
        Err(ApiError::cluster("the connection closed before the command exited").into())
    }
}

/// Returns the length of the first line, if it is complete or too long.
fn line_length(held: &[u8]) -> Option<usize> {
    let end = held.iter().position(|byte| *byte == b'\n').map(|at| at + 1);
    end.or_else(|| (held.len() > LINE_MAX).then_some(LINE_MAX))
}

/// Splits arguments so that each command is short enough.
fn chunks(paths: &[String]) -> Vec<Vec<String>> {
    let mut chunks: Vec<Vec<String>> = Vec::new();
    let mut length = ARGUMENTS_MAX;
    for path in paths {
        // JSON escapes can take up to six bytes per character.
        let needed =
            3 + path.chars().map(|c| if c < ' ' { 6 } else { 2 * c.len_utf8() }).sum::<usize>();
        match chunks.last_mut() {
            Some(chunk) if length + needed <= ARGUMENTS_MAX => {
                chunk.push(path.clone());
                length += needed;
            }
            Some(_) | None => {
                chunks.push(vec![path.clone()]);
                length = needed;
            }
        }
    }
    chunks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_paths_need_several_commands() {
        assert_eq!(chunks(&[]).len(), 0);
        let paths: Vec<String> =
            (0..1000).map(|n| format!("/app/{n}/{}", "x".repeat(60))).collect();
        let chunks = chunks(&paths);
        assert!(chunks.len() > 1);
        assert_eq!(chunks.concat(), paths);
        let longest = chunks.iter().map(|chunk| serde_json::to_vec(chunk).unwrap().len()).max();
        assert!(longest.unwrap() <= ARGUMENTS_MAX + 2);
    }

    #[test]
    fn output_is_split_into_lines() {
        assert_eq!(line_length(b"one\ntwo"), Some(4));
        assert_eq!(line_length(b"one"), None);
        assert_eq!(line_length(&vec![b'x'; LINE_MAX + 1]), Some(LINE_MAX));
    }
}
