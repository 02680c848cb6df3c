//! Copies files from the disk, or a tar stream from standard input, into containers.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use indicatif::ProgressBar;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;

use super::pack::{Packing, pack};
use super::rules::{Here, Landing, Spot, Target, landing, split};
use super::wire::{Replicas, Sent, ended, is_gone};
use super::{Done, Manner, bar, incomplete};
use crate::api::{Frame, Frames, Looked};
use crate::cli::Context;
use crate::cli::converse::standard;
use crate::cli::errors::CliError;
use crate::model::{PathKind, PathStat};

/// Size of a read from standard input in bytes.
const PIECE: usize = 64 * 1024;

/// What to copy.
enum Source<'s> {
    /// A path on this machine.
    Path {
        spot: &'s Spot,
        at: PathBuf,
        is_folder: bool,
    },
    Stream,
}

/// Copies `from` into the replicas, one after the other. Returns the replicas and the result for
/// each. Files in a stream are not counted.
pub(super) async fn run(
    context: &Context,
    replicas: &Replicas,
    (indices, to): (&[Option<u32>], &Spot),
    from: &Here,
    manner: Manner,
) -> Result<(Vec<Looked>, Done, bool), CliError> {
    let source = match from {
        Here::Path(spot) => source(spot, manner.follows)?,
        Here::Stream if indices.len() > 1 => {
            let words = "cannot copy standard input to several replicas";
            return Err(CliError::user(words).hint("choose one with `--index`, or copy a file"));
        }
        Here::Stream => Source::Stream,
    };
    let (mut all, mut done) = (Vec::new(), Done::default());
    for index in indices {
        match one(context, replicas, (*index, to), &source, manner).await {
            Ok((looked, copied)) => {
                all.push(looked);
                done = copied;
            }
            Err(error) if all.is_empty() => return Err(error),
            Err(error) => {
                let have: Vec<String> = all.iter().map(|one| one.index.to_string()).collect();
                return Err(error
                    .hint(format!("use one of the replicas that have it: {}", have.join(", "))));
            }
        }
    }
    Ok((all, done, matches!(source, Source::Path { .. })))
}

fn source(spot: &Spot, follows: bool) -> Result<Source<'_>, CliError> {
    let failed = |error: io::Error| CliError::user(format!("cannot read `{}`: {error}", spot.path));
    let path = Path::new(&spot.path);
    // Always follow a link if the path refers to its folder.
    let follows = follows || spot.asks_folder;
    let at = if follows { path.canonicalize().map_err(failed)? } else { path.to_owned() };
    let found = fs::symlink_metadata(&at).map_err(failed)?;
    let is_folder = found.is_dir();
    if !is_folder && !found.is_file() && !found.is_symlink() {
        return Err(CliError::user(format!(
            "`{}` is neither a file, a folder nor a link",
            spot.path
        ))
        .hint("copy its output with `muster exec -T SERVICE tee FILE`"));
    }
    Ok(Source::Path { spot, at, is_folder })
}

async fn one(
    context: &Context,
    replicas: &Replicas,
    (index, to): (Option<u32>, &Spot),
    source: &Source<'_>,
    manner: Manner,
) -> Result<(Looked, Done), CliError> {
    let looked = replicas.look(index, &to.path).await?;
    let (place, target) = settle(replicas, &looked, to).await?;
    let (folder, packing) = match source {
        Source::Stream if target == Target::Folder => (place, None),
        Source::Stream => {
            let words = format!(
                "folder `{}` does not exist, so a stream cannot be unpacked there",
                to.path
            );
            return Err(CliError::user(words).hint("create the folder, or choose another one"));
        }
        Source::Path { spot, at, is_folder } => {
            let (folder, name) = match landing((spot, *is_folder), (to, target))? {
                Landing::Content => (place, None),
                Landing::Below => (place, Some(spot.split().1.to_owned())),
                Landing::At => {
                    let (folder, name) = split(&place);
                    (folder.to_owned(), Some(name.to_owned()))
                }
            };
            (folder, Some(Packing { from: at.clone(), name, owners: manner.owners, sparse: false }))
        }
    };
    let (sender, frames) = replicas.write(looked.index, folder).await?;
    context.if_interrupted("the copy is incomplete");
    let words = format!("copying to `{}/{}` on `{}`", replicas.service, looked.index, looked.host);
    let bar = bar(context, &words);
    let done = match packing {
        Some(packing) => from_disk((sender, frames), move |sent| pack(&packing, sent), &bar).await,
        None => from_input((sender, frames), &bar).await,
    };
    bar.finish_and_clear();
    Ok((looked, done.map_err(incomplete)?))
}

/// Resolves the links of a path in a container, and returns what is there.
async fn settle(
    replicas: &Replicas,
    looked: &Looked,
    to: &Spot,
) -> Result<(String, Target), CliError> {
    let (place, found) = match &looked.found {
        Some(PathStat { kind: PathKind::Link, target: Some(target), .. }) => {
            let there = replicas.look(Some(looked.index), target).await?.found;
            (target.clone(), there)
        }
        found => (to.path.clone(), found.clone()),
    };
    let target = match found.map(|found| found.kind) {
        None => Target::Missing,
        Some(PathKind::Folder) => Target::Folder,
        Some(PathKind::File | PathKind::Link) => Target::Other,
        Some(PathKind::Other) => {
            let words = format!("`{}` is neither a file nor a folder in the container", to.path);
            return Err(CliError::user(words).hint("choose a folder, a file, or a new name"));
        }
    };
    Ok((place, target))
}

type Way = (mpsc::Sender<Frame>, Frames);

/// Sends what `pack` writes, and waits until it is extracted.
pub(super) async fn from_disk<T: Send + 'static>(
    (sender, frames): Way,
    pack: impl FnOnce(Sent) -> Result<(T, Sent), CliError> + Send + 'static,
    bar: &ProgressBar,
) -> Result<T, CliError> {
    let sent = Sent::new(sender.clone(), bar.clone());
    let packed = async move {
        let work = move || {
            pack(sent).map(|(done, sent)| {
                sent.end();
                done
            })
        };
        let ended = tokio::task::spawn_blocking(work).await;
        ended.unwrap_or_else(|error| Err(CliError::cluster(format!("bug: {error}"))))
    };
    let done = both(packed, ended(frames)).await;
    // Keep the sender until now. Otherwise the agent would assume that the connection is closed.
    drop(sender);
    done
}

async fn from_input((sender, frames): Way, bar: &ProgressBar) -> Result<Done, CliError> {
    let passed = async {
        let failed =
            |error: io::Error| CliError::user(format!("cannot read standard input: {error}"));
        let mut input = standard(io::stdin()).map_err(failed)?;
        let (mut piece, mut bytes) = (vec![0; PIECE], 0);
        loop {
            let length = input.read(&mut piece).await.map_err(failed)?;
            let frame = match length {
                0 => Frame::InputEnd,
                length => Frame::Input(Bytes::copy_from_slice(&piece[..length])),
            };
            // If the receiver is closed, the response contains the error.
            if sender.send(frame).await.is_err() || length == 0 {
                return Ok(Done { bytes, ..Done::default() });
            }
            bar.inc(length as u64);
            bytes += length as u64;
        }
    };
    both(passed, ended(frames)).await
}

/// Waits until everything is sent and accepted. If both fail, returns the original error.
async fn both<T>(
    sent: impl Future<Output = Result<T, CliError>>,
    answer: impl Future<Output = Result<(), CliError>>,
) -> Result<T, CliError> {
    let (mut sent, mut answer) = (std::pin::pin!(sent), std::pin::pin!(answer));
    // When one future fails, the other is no longer needed.
    tokio::select! {
        done = &mut sent => match done {
            Ok(done) => answer.await.map(|()| done),
            Err(error) if is_gone(&error) => answer.await.and(Err(CliError::cluster("closed"))),
            Err(error) => Err(error),
        },
        answer = &mut answer => match answer {
            Ok(()) => sent.await,
            Err(error) => Err(error),
        },
    }
}
