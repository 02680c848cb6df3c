//! Saves a file or folder from a backup on this machine. Never overwrites anything, and leaves nothing after a failure.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Read};
#[cfg(unix)]
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::StreamExt;
use serde::Serialize;
use tokio::io::AsyncWriteExt;

use crate::Context;
use crate::commands::backup::lookup::{Found, Lookup, Wanted};
use crate::copy::download::{check_stream, write_on_thread};
use crate::copy::wire::chunk_channel;
use crate::copy::{bar, warn_of_skipped};
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::console::dup_stdio;
use crate::ui::show;
use muster_api::VolumeContent;
use muster_files::copy::unpack::unpack;
use muster_files::copy::{CopyStats, Ownership, UnpackOptions};
use muster_model::{AppName, Snapshot};

/// Output of `--json`.
#[derive(Debug, Serialize)]
struct DownloadOutput<'d> {
    snapshot: &'d Snapshot,
    /// Path in the snapshot.
    path: &'d str,
    output: &'d str,
    /// Number of files and links.
    files: usize,
    /// Size of the files in bytes.
    bytes: u64,
}

pub(super) async fn run(
    app: AppName,
    wanted: &Wanted,
    output: &Path,
    dry_run: bool,
    context: &Context,
) -> CliResult {
    let is_stream = output.as_os_str() == "-";
    if !is_stream && output.symlink_metadata().is_ok() {
        return Err(write_error(output, &io::ErrorKind::AlreadyExists.into()));
    }
    let found = Lookup::new(Some(app), context.client()).await?.read(wanted).await?;
    if is_stream && (context.json || is_folder(&found)) {
        check_stream(context)?;
    }
    if cfg!(windows) && !is_stream && is_folder(&found) {
        return Err(CliError::user("cannot unpack a folder from a backup safely on Windows")
            .hint("save it as an archive: use `--output - >files.tar` in cmd.exe"));
    }
    found.announce(context);
    if dry_run {
        context.print_if_json(&found)?;
        return Ok(Outcome::Done);
    }
    if is_stream {
        context.set_interrupt_hint("the output is incomplete");
        let mut stdout = dup_stdio(io::stdout())?;
        receive(&found, async |chunk| Ok(stdout.write_all(&chunk).await?), context).await?;
        stdout.flush().await?;
        return Ok(Outcome::Done);
    }
    context.set_interrupt_hint("nothing was saved");
    let stats = save(&found, output, context).await?;
    warn_of_skipped(&stats, context);
    let (output, files, bytes) = (&*output.to_string_lossy(), stats.files, stats.bytes);
    let Found { snapshot, path, .. } = &found;
    context.print_if_json(&DownloadOutput { snapshot, path, output, files, bytes })?;
    let (files, bytes) = (show::count(files, "file"), show::decimal_bytes(bytes));
    context.printer.say(&format!("saved {files}, {bytes} to `{output}`"));
    Ok(Outcome::Done)
}

fn is_folder(found: &Found) -> bool {
    matches!(found.content, VolumeContent::Folder { .. })
}

/// Passes the whole download to `write`, or fails.
async fn receive(
    found: &Found,
    mut write: impl AsyncFnMut(Bytes) -> Result<(), CliError>,
    context: &Context,
) -> Result<(), CliError> {
    let incomplete = |reason: String| {
        CliError::cluster(format!("the download is incomplete: {reason}"))
            .hint("check the agent's log, and try again")
    };
    let mut chunks = context.client().download_backup(&found.location()).await?;
    let (bar, mut received) = (bar(context, "downloading"), 0);
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| incomplete(error.to_string()))?;
        received += chunk.len() as u64;
        bar.set_position(received);
        write(chunk).await?;
    }
    bar.finish_and_clear();
    match found.content {
        VolumeContent::File { size, .. } if size != received => {
            Err(incomplete(format!("received {received} of {size} bytes")))
        }
        VolumeContent::File { .. } | VolumeContent::Folder { .. } => Ok(()),
    }
}

/// Downloads to a folder beside `target`, and moves the result into place.
async fn save(found: &Found, target: &Path, context: &Context) -> Result<CopyStats, CliError> {
    let staging = Staging::beside(target).map_err(|error| write_error(target, &error))?;
    let (sender, chunks) = chunk_channel();
    let (path, in_use, is_folder) =
        (staging.content(), Arc::clone(&staging.in_use), is_folder(found));
    let shown = target.to_owned();
    let writer = write_on_thread(move || {
        let _in_use = in_use.lock();
        match is_folder {
            true => write_folder(path, chunks, &shown),
            false => write_file(&path, chunks).map_err(|error| write_error(&shown, &error)),
        }
    });
    let feed = async move {
        let closed = |_| CliError::cluster("cannot write the download");
        let send = async |chunk| sender.send(Some(chunk)).await.map_err(closed);
        match receive(found, send, context).await {
            Ok(()) => drop(sender.send(None).await),
            // The writer has failed, and reports why.
            Err(_) if sender.is_closed() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    };
    let (received, written) = tokio::join!(feed, writer);
    received?;
    let stats = written?;
    staging.publish(target, is_folder).map_err(|error| write_error(target, &error))?;
    Ok(stats)
}

fn write_file(path: &Path, mut chunks: impl Read) -> io::Result<CopyStats> {
    let mut file = create_file(path)?;
    let bytes = io::copy(&mut chunks, &mut file)?;
    file.sync_all()?;
    Ok(CopyStats { files: 1, bytes, left_out: Vec::new() })
}

fn write_folder(root: PathBuf, mut chunks: impl Read, shown: &Path) -> Result<CopyStats, CliError> {
    create_folder(&root).map_err(|error| write_error(shown, &error))?;
    let options =
        UnpackOptions { root, base: None, is_folder: true, owners: Ownership::OfTheOtherSide };
    let stats = unpack(&options, &mut chunks)?;
    // Padding can follow the last entry.
    io::copy(&mut chunks, &mut io::sink()).map_err(|error| write_error(shown, &error))?;
    Ok(stats)
}

/// A temporary folder for a download in progress. Dropping it removes it, also on Ctrl-C.
struct Staging {
    folder: PathBuf,
    /// Held by the thread that writes to the folder. That thread ends when its channel is closed.
    in_use: Arc<Mutex<()>>,
}

impl Staging {
    fn beside(target: &Path) -> io::Result<Self> {
        let folder = target.with_file_name(format!(".muster-restore-{}", std::process::id()));
        create_folder(&folder)?;
        Ok(Self { folder, in_use: Arc::default() })
    }

    fn content(&self) -> PathBuf {
        self.folder.join("content")
    }

    /// Moves the content to `target`, unless something has appeared there.
    fn publish(&self, target: &Path, is_folder: bool) -> io::Result<()> {
        // A rename replaces its target, so claim the name first.
        if is_folder {
            create_folder(target)?
        } else {
            drop(create_file(target)?)
        }
        fs::rename(self.content(), target).inspect_err(|_| {
            let _ = if is_folder { fs::remove_dir(target) } else { fs::remove_file(target) };
        })
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        let _in_use = self.in_use.lock();
        #[cfg(unix)]
        make_writable(&self.folder);
        // The command is already reporting a success, or the cause.
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Lets the user empty the read-only folders of an archive. Does not follow links.
#[cfg(unix)]
fn make_writable(folder: &Path) {
    let _ = fs::set_permissions(folder, fs::Permissions::from_mode(0o700));
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            make_writable(&entry.path());
        }
    }
}

/// Creates a new file that only the user can read, since a backup can contain secrets.
fn create_file(path: &Path) -> io::Result<fs::File> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    options.mode(0o600);
    options.write(true).create_new(true).open(path)
}

/// Like [`create_file`], for a folder.
fn create_folder(path: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    builder.mode(0o700);
    builder.recursive(false).create(path)
}

fn write_error(target: &Path, error: &io::Error) -> CliError {
    let target = target.display();
    if error.kind() == io::ErrorKind::AlreadyExists {
        return CliError::user(format!("`{target}` already exists"))
            .hint("give `--output` the name of a new file or folder");
    }
    CliError::user(format!("cannot write `{target}`: {error}"))
        .hint("check that its folder exists, is writable and has free space")
}
