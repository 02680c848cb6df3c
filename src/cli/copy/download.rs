//! Copies files from a container to the disk, or as a tar stream to standard output.

use std::io::{self, IsTerminal};

use tokio::fs::File;
use tokio::io::AsyncWriteExt;

use super::wire::{Replicas, chunk_channel, is_receiver_closed, receive};
use super::{CopyOptions, bar, incomplete};
use crate::Context;
use crate::errors::CliError;
use crate::ui::console::dup_stdio;
use muster_api::{Frames, StatResponse};
use muster_files::copy::CopyStats;
use muster_files::copy::rules::{CopyPath, Destination, LocalEnd, destination, split};
use muster_files::copy::unpack::{UnpackOptions, resolve_path, unpack};
use muster_model::{PathKind, PathStat};

/// Source path with links resolved, and whether it is a folder.
struct Source {
    path: String,
    is_folder: bool,
}

/// Copies `from` out of a replica. Returns the replica and the result. Files in a stream are not
/// counted.
pub(crate) async fn run(
    context: &Context,
    replicas: &Replicas,
    (index, from): (Option<u32>, &CopyPath),
    to: &LocalEnd,
    options: CopyOptions,
) -> Result<(Vec<StatResponse>, CopyStats, bool), CliError> {
    if *to == LocalEnd::Stream {
        check_stream(context)?;
    }
    let stat = replicas.stat(index, &from.path).await?;
    let source = source(replicas, &stat, from, options.follows).await?;
    let is_content = from.is_content && source.is_folder;
    let (_, base) = split(&source.path);
    let base = (!is_content).then(|| base.to_owned());
    let unpacking = match to {
        LocalEnd::Stream => None,
        LocalEnd::Path(spot) => {
            let (resolved, target) = resolve_path(&spot.path)?;
            let root = match destination((from, source.is_folder), (spot, target))? {
                Destination::Content | Destination::Exact => resolved,
                Destination::Child => resolved.join(from.split().1),
            };
            let owners = options.owners;
            Some(UnpackOptions { root, base, is_folder: source.is_folder, owners })
        }
    };
    let path = match is_content {
        true => format!("{}/.", source.path.trim_end_matches('/')),
        false => source.path,
    };
    let (_held, frames) = replicas.read(stat.index, path).await?;
    context.set_interrupt_hint("the copy is incomplete");
    let message = format!("copying from `{}/{}` on `{}`", replicas.service, stat.index, stat.host);
    let bar = bar(context, &message);
    let (copied, is_counted) = match unpacking {
        Some(unpacking) => (to_disk(frames, unpacking, &bar).await, true),
        None => (to_output(frames, dup_stdio(io::stdout())?, &bar).await, false),
    };
    bar.finish_and_clear();
    Ok((vec![stat], copied?, is_counted))
}

pub(crate) fn check_stream(context: &Context) -> Result<(), CliError> {
    if context.json {
        let message = "`--json` and `-` both use standard output";
        return Err(CliError::user(message).hint("remove one of them"));
    }
    if io::stdout().is_terminal() {
        let message = "cannot write a tar stream to a terminal";
        return Err(CliError::user(message).hint("redirect it with `>FILE` or `| tar -t`"));
    }
    Ok(())
}

async fn source(
    replicas: &Replicas,
    stat: &StatResponse,
    from: &CopyPath,
    follows: bool,
) -> Result<Source, CliError> {
    let missing = |path: &str| {
        let StatResponse { index, host, .. } = stat;
        let message =
            format!("`{path}` does not exist in replica {index} of `{}`", replicas.service);
        CliError::user(format!("{message} on `{host}`"))
    };
    let found = stat.found.as_ref().ok_or_else(|| missing(&from.path))?;
    let (path, found) = match found {
        PathStat { kind: PathKind::Link, target: Some(target), .. }
            if follows || from.must_be_folder =>
        {
            let target_stat = replicas.stat(Some(stat.index), target).await?.found;
            (target.clone(), target_stat.ok_or_else(|| missing(target))?)
        }
        found => (from.path.clone(), found.clone()),
    };
    Ok(Source { path, is_folder: found.kind == PathKind::Folder })
}

async fn to_disk(
    frames: Frames,
    unpacking: UnpackOptions,
    bar: &indicatif::ProgressBar,
) -> Result<CopyStats, CliError> {
    let (to, chunks) = chunk_channel();
    let unpacked = write_on_thread(move || Ok(unpack(&unpacking, chunks)?));
    let fed = async move {
        receive(frames, async |piece| {
            bar.inc(piece.len() as u64);
            // The unpacking thread has finished, or reports its own error.
            let _ = to.send(Some(piece)).await;
            Ok(())
        })
        .await?;
        let _ = to.send(None).await;
        Ok::<_, CliError>(())
    };
    let (mut unpacked, mut fed) = (std::pin::pin!(unpacked), std::pin::pin!(fed));
    // When one future fails, the others are no longer needed.
    let done = tokio::select! {
        fed = &mut fed => match fed {
            Ok(()) => unpacked.await,
            Err(error) => Err(error),
        },
        done = &mut unpacked => match done {
            Ok(done) => fed.await.map(|()| done),
            Err(error) => Err(error),
        },
    };
    done.map_err(incomplete)
}

/// Runs work that blocks on the disk.
pub(crate) async fn write_on_thread(
    work: impl FnOnce() -> Result<CopyStats, CliError> + Send + 'static,
) -> Result<CopyStats, CliError> {
    let result = tokio::task::spawn_blocking(work).await;
    result.unwrap_or_else(|error| Err(CliError::cluster(format!("bug: {error}"))))
}

/// Writes a tar stream to standard output or a file.
pub(crate) async fn to_output(
    frames: Frames,
    mut output: File,
    bar: &indicatif::ProgressBar,
) -> Result<CopyStats, CliError> {
    let mut bytes = 0;
    let written = receive(frames, async |piece| {
        bar.inc(piece.len() as u64);
        bytes += piece.len() as u64;
        Ok(output.write_all(&piece).await?)
    })
    .await;
    // Write the data received so far.
    let flushed = output.flush().await;
    written.map_err(|error| if is_receiver_closed(&error) { error } else { incomplete(error) })?;
    flushed?;
    Ok(CopyStats { bytes, ..CopyStats::default() })
}
