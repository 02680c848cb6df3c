//! Copies files from the disk, or a tar stream from standard input, into containers.

use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use indicatif::ProgressBar;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;

use super::wire::{FrameWriter, Replicas, await_completion, is_receiver_closed};
use super::{CopyOptions, bar, incomplete};
use crate::Context;
use crate::errors::CliError;
use crate::ui::console::dup_stdio;
use muster_api::{Frame, Frames, StatResponse};
use muster_files::FileError;
use muster_files::copy::CopyStats;
use muster_files::copy::pack::{PackOptions, pack};
use muster_files::copy::rules::{CopyPath, Destination, LocalEnd, Target, destination, split};
use muster_model::{PathKind, PathStat};

/// Size of a read from standard input in bytes.
const READ_BUFFER_SIZE: usize = 64 * 1024;

/// What to copy.
enum Source<'s> {
    /// A path on this machine.
    Path {
        spec: &'s CopyPath,
        resolved: PathBuf,
        is_folder: bool,
    },
    Stream,
}

/// Copies `from` into the replicas, one after the other. Returns the replicas and the result for
/// each. Files in a stream are not counted.
pub(crate) async fn run(
    context: &Context,
    replicas: &Replicas,
    (indices, to): (&[Option<u32>], &CopyPath),
    from: &LocalEnd,
    options: CopyOptions,
) -> Result<(Vec<StatResponse>, CopyStats, bool), CliError> {
    let source = match from {
        LocalEnd::Path(spot) => source(spot, options.follows)?,
        LocalEnd::Stream if indices.len() > 1 => {
            let message = "cannot copy standard input to several replicas";
            return Err(CliError::user(message).hint("choose one with `--index`, or copy a file"));
        }
        LocalEnd::Stream => Source::Stream,
    };
    let (mut all, mut done) = (Vec::new(), CopyStats::default());
    for index in indices {
        match copy_to_replica(context, replicas, (*index, to), &source, options).await {
            Ok((looked, copied)) => {
                all.push(looked);
                done = copied;
            }
            Err(error) if all.is_empty() => return Err(error),
            Err(error) => {
                let have: Vec<String> =
                    all.iter().map(|response| response.index.to_string()).collect();
                return Err(error
                    .hint(format!("use one of the replicas that have it: {}", have.join(", "))));
            }
        }
    }
    Ok((all, done, matches!(source, Source::Path { .. })))
}

fn source(spec: &CopyPath, follows: bool) -> Result<Source<'_>, CliError> {
    let failed = |error: io::Error| CliError::user(format!("cannot read `{}`: {error}", spec.path));
    let path = Path::new(&spec.path);
    // Always follow a link if the path refers to its folder.
    let follows = follows || spec.must_be_folder;
    let resolved = if follows { path.canonicalize().map_err(failed)? } else { path.to_owned() };
    let found = fs::symlink_metadata(&resolved).map_err(failed)?;
    let is_folder = found.is_dir();
    if !is_folder && !found.is_file() && !found.is_symlink() {
        return Err(CliError::user(format!(
            "`{}` is neither a file, a folder nor a link",
            spec.path
        ))
        .hint("copy its output with `muster exec -T SERVICE tee FILE`"));
    }
    Ok(Source::Path { spec, resolved, is_folder })
}

async fn copy_to_replica(
    context: &Context,
    replicas: &Replicas,
    (index, to): (Option<u32>, &CopyPath),
    source: &Source<'_>,
    options: CopyOptions,
) -> Result<(StatResponse, CopyStats), CliError> {
    let stat = replicas.stat(index, &to.path).await?;
    let (resolved, target) = resolve_path(replicas, &stat, to).await?;
    let (folder, packing) = match source {
        Source::Stream if target == Target::Folder => (resolved, None),
        Source::Stream => {
            let message = format!(
                "folder `{}` does not exist, so a stream cannot be unpacked there",
                to.path
            );
            return Err(CliError::user(message).hint("create the folder, or choose another one"));
        }
        Source::Path { spec, resolved: at, is_folder } => {
            let (folder, name) = match destination((spec, *is_folder), (to, target))? {
                Destination::Content => (resolved, None),
                Destination::Child => (resolved, Some(spec.split().1.to_owned())),
                Destination::Exact => {
                    let (folder, name) = split(&resolved);
                    (folder.to_owned(), Some(name.to_owned()))
                }
            };
            (
                folder,
                Some(PackOptions { from: at.clone(), name, owners: options.owners, sparse: false }),
            )
        }
    };
    let (sender, frames) = replicas.write(stat.index, folder).await?;
    context.set_interrupt_hint("the copy is incomplete");
    let message = format!("copying to `{}/{}` on `{}`", replicas.service, stat.index, stat.host);
    let bar = bar(context, &message);
    let done = match packing {
        Some(packing) => from_disk((sender, frames), move |sent| pack(&packing, sent), &bar).await,
        None => from_stdin((sender, frames), &bar).await,
    };
    bar.finish_and_clear();
    Ok((stat, done.map_err(incomplete)?))
}

/// Resolves the links of a path in a container, and returns what is there.
async fn resolve_path(
    replicas: &Replicas,
    stat: &StatResponse,
    to: &CopyPath,
) -> Result<(String, Target), CliError> {
    let (destination, found) = match &stat.found {
        Some(PathStat { kind: PathKind::Link, target: Some(target), .. }) => {
            let target_stat = replicas.stat(Some(stat.index), target).await?.found;
            (target.clone(), target_stat)
        }
        found => (to.path.clone(), found.clone()),
    };
    let target = match found.map(|found| found.kind) {
        None => Target::Missing,
        Some(PathKind::Folder) => Target::Folder,
        Some(PathKind::File | PathKind::Link) => Target::Other,
        Some(PathKind::Other) => {
            let message = format!("`{}` is neither a file nor a folder in the container", to.path);
            return Err(CliError::user(message).hint("choose a folder, a file, or a new name"));
        }
    };
    Ok((destination, target))
}

type Channel = (mpsc::Sender<Frame>, Frames);

/// Sends what `pack` writes, and waits until it is extracted.
pub(crate) async fn from_disk<T: Send + 'static>(
    (sender, frames): Channel,
    pack: impl FnOnce(FrameWriter) -> Result<(T, FrameWriter), FileError> + Send + 'static,
    bar: &ProgressBar,
) -> Result<T, CliError> {
    let sent = FrameWriter::new(sender.clone(), bar.clone());
    let packed = async move {
        let work = move || {
            let (done, sent) = pack(sent)?;
            sent.finish();
            Ok(done)
        };
        let result = tokio::task::spawn_blocking(work).await;
        result.unwrap_or_else(|error| Err(CliError::cluster(format!("bug: {error}"))))
    };
    let done = join_transfer(packed, await_completion(frames)).await;
    // Keep the sender until now. Otherwise the agent would assume that the connection is closed.
    drop(sender);
    done
}

async fn from_stdin((sender, frames): Channel, bar: &ProgressBar) -> Result<CopyStats, CliError> {
    let passed = async {
        let failed =
            |error: io::Error| CliError::user(format!("cannot read standard input: {error}"));
        let mut input = dup_stdio(io::stdin()).map_err(failed)?;
        let (mut piece, mut bytes) = (vec![0; READ_BUFFER_SIZE], 0);
        loop {
            let length = input.read(&mut piece).await.map_err(failed)?;
            let frame = match length {
                0 => Frame::InputEnd,
                length => Frame::Input(Bytes::copy_from_slice(&piece[..length])),
            };
            // If the receiver is closed, the response contains the error.
            if sender.send(frame).await.is_err() || length == 0 {
                return Ok(CopyStats { bytes, ..CopyStats::default() });
            }
            bar.inc(length as u64);
            bytes += length as u64;
        }
    };
    join_transfer(passed, await_completion(frames)).await
}

/// Waits until everything is sent and accepted. If both fail, returns the original error.
async fn join_transfer<T>(
    sent: impl Future<Output = Result<T, CliError>>,
    answer: impl Future<Output = Result<(), CliError>>,
) -> Result<T, CliError> {
    let (mut sent, mut answer) = (std::pin::pin!(sent), std::pin::pin!(answer));
    // When one future fails, the other is no longer needed.
    tokio::select! {
        done = &mut sent => match done {
            Ok(done) => answer.await.map(|()| done),
            Err(error) if is_receiver_closed(&error) => answer.await.and(Err(CliError::cluster("closed"))),
            Err(error) => Err(error),
        },
        answer = &mut answer => match answer {
            Ok(()) => sent.await,
            Err(error) => Err(error),
        },
    }
}
