//! Copies folders of this machine to new volumes, for a cluster that is elsewhere. A volume that exists is data of the
//! cluster, and is never overwritten.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::desired::DesiredApp;
use super::{load, submit};
use crate::Context;
use crate::copy;
use crate::errors::CliError;
use crate::ui::show;
use muster_api::client::Client;
use muster_api::{Advice, FillVolume, PlanPreview};
use muster_model::{Intent, SealedRevision};
use muster_os::Stat;
use muster_translate::{Folder, committed_files};

/// Maximum size of a folder in bytes. For more, `up` on a host uses the folder in place.
const BYTES_MAX: u64 = 10_000_000_000;
/// Maximum size of the names of a file's extended attributes in bytes.
const XATTR_NAMES_MAX: usize = 64 * 1024;
/// The label that Docker sets itself.
const SELINUX_XATTR: &[u8] = b"security.selinux";
/// Prefix of the attributes that macOS adds to most files.
const MACOS_XATTRS: &[u8] = b"com.apple.";

/// A folder and its volume.
struct FolderVolume<'w> {
    folder: &'w Folder,
    /// The path as in the Compose file.
    name: String,
    /// Name of the volume in Docker.
    volume: String,
    /// Whether the cluster has the volume.
    exists: bool,
    /// Whether the folder itself has changed since the app last did, for example its owner.
    is_touched: bool,
    stats: FolderStats,
}

/// Content of a folder.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct FolderStats {
    /// The folder itself; `None` if it does not exist.
    own: Option<Stat>,
    files: usize,
    /// Size without holes.
    bytes: u64,
    /// Number of files and folders with extended attributes or ACLs, and the first of them.
    with_xattrs: Option<(usize, PathBuf)>,
}

impl FolderVolume<'_> {
    fn is_copied(&self) -> bool {
        !self.exists && self.stats.own.is_some()
    }

    /// Returns what happens with the folder, if it has anything that users may expect in the container.
    fn advice(&self) -> Option<Advice> {
        let Self { folder: Folder { service, git, path, .. }, name, stats, .. } = self;
        if git.is_some() {
            committed_files(path.as_ref()).next()?;
            let message = format!("`{name}` is a volume, which only the first commit fills");
            let hint =
                format!("if `{service}` only reads it, add `:ro`, so that each commit updates it");
            return Some(Advice { message, hint: Some(hint) });
        }
        let (message, hint) = match (self.exists, stats.files) {
            (false, 0) => return None,
            (false, files) => {
                let size = format!("{}, {}", show::count(files, "file"), show::bytes(stats.bytes));
                (format!("`{name}` ({size}) is copied once to the cluster"), None)
            }
            (true, 0) if !self.is_touched => return None,
            (true, 0) => (
                format!(
                    "the cluster has its own `{name}`, whose owner and mode are not copied again"
                ),
                Some(format!(
                    "change them with `muster run --rm -u root --entrypoint chown {service} …`"
                )),
            ),
            (true, _) => (
                format!("the cluster has its own `{name}`, so this folder is not copied again"),
                Some("copy files with `muster cp`".to_owned()),
            ),
        };
        Some(Advice { message, hint })
    }

    /// Returns what the copy loses, if anything.
    fn warning(&self) -> Option<Advice> {
        let (n, first) = self.stats.with_xattrs.as_ref().filter(|_| self.is_copied())?;
        let more = if *n > 1 { format!(" and {} more", n - 1) } else { String::new() };
        let message = format!(
            "the extended attributes and ACLs of `{}`{more} are not copied",
            first.display()
        );
        let hint = "set them again in the volume if the service needs them".to_owned();
        Some(Advice { message, hint: Some(hint) })
    }
}

/// Returns what `up` does with the folders that services write to.
///
/// # Errors
///
/// If a folder cannot be read or is too large, or the agent does not respond.
pub(crate) async fn notes(
    wanted: &DesiredApp,
    revision: &SealedRevision,
    client: &Client,
) -> Result<Vec<Advice>, CliError> {
    let found = find(wanted, revision, client).await?;
    Ok(found.iter().flat_map(|volume| [volume.advice(), volume.warning()]).flatten().collect())
}

/// Copies the folders whose volumes do not exist yet to the hosts where their services will run.
///
/// # Errors
///
/// If a folder cannot be copied, or the plan has refusals.
pub(crate) async fn send(
    wanted: &DesiredApp,
    revision: &SealedRevision,
    client: &Client,
    context: &Context,
) -> Result<CopiedFolders, CliError> {
    let found = find(wanted, revision, client).await?;
    let line = |Advice { message, hint }| match hint {
        Some(hint) => format!("{message}; {hint}"),
        None => message,
    };
    for one in &found {
        one.advice().into_iter().for_each(|advice| context.printer.say(&line(advice)));
        one.warning().into_iter().for_each(|warning| context.printer.warn(&line(warning)));
    }
    let new: Vec<&FolderVolume<'_>> = found.iter().filter(|volume| volume.is_copied()).collect();
    let copied = CopiedFolders(new.iter().map(|one| format!("folder {}", one.name)).collect());
    if new.is_empty() {
        return Ok(copied);
    }
    submit::check_refusals(&client.plan_project(revision, &wanted.folder).await?)?;
    // A replica that waits for a dependency has no host yet.
    let mut at_once = load::edit_revision(revision)?;
    at_once.deployments.values_mut().for_each(|deployment| deployment.depends_on.clear());
    let preview = client.plan_project(&at_once.into(), &wanted.folder).await?;
    for FolderVolume { folder, volume, stats, .. } in new {
        let host = match host_of(&preview, folder) {
            Some(host) => host,
            None => client.status().await?.name,
        };
        let path = Path::new(&folder.path);
        let stat = stats.own.unwrap_or_default();
        let request = FillVolume {
            app: revision.app.clone(),
            key: folder.volume.clone(),
            name: volume.clone(),
            service: folder.service.clone(),
            host,
            owner: (stat.uid, stat.gid),
            mode: stat.mode,
        };
        copy::fill(context, client, path, &request).await?;
    }
    Ok(copied)
}

/// Plan subjects of the folders copied by [`send`].
pub(crate) struct CopiedFolders(Vec<String>);

impl CopiedFolders {
    /// Marks the folders as copied in the plan, which would otherwise report their new volumes as existing data.
    pub(crate) fn mark(&self, preview: &mut PlanPreview) {
        for change in preview.changes.iter_mut().filter(|it| self.0.contains(&it.subject)) {
            "copied from this machine".clone_into(&mut change.reason);
        }
    }
}

/// Returns the host where a service that mounts the folder will run.
fn host_of(preview: &PlanPreview, folder: &Folder) -> Option<String> {
    let prefix = format!("{}/", folder.service);
    let mut matching = preview.changes.iter().filter(|change| change.subject.starts_with(&prefix));
    matching.find(|change| !change.host.is_empty()).map(|change| change.host.clone())
}

async fn find<'w>(
    wanted: &'w DesiredApp,
    revision: &SealedRevision,
    client: &Client,
) -> Result<Vec<FolderVolume<'w>>, CliError> {
    let folders = wanted.translation.folders.iter();
    let folders =
        folders.filter_map(|folder| Some((folder, revision.volumes.get(&folder.volume)?)));
    let folders: Vec<_> = folders.map(|(one, spec)| (one, spec.name.clone())).collect();
    if folders.is_empty() {
        return Ok(Vec::new());
    }
    let current = match client.revision(&revision.app).await {
        Ok(current) => Some(current).filter(|current| current.intent == Intent::Run),
        Err(error) if error.is_not_found() => None,
        Err(error) => return Err(error.into()),
    };
    let all = client.volumes().await?;
    let is_there = |name: &str| {
        let mut volumes = all.hosts.iter().flat_map(|host| &host.volumes);
        volumes.any(|volume| volume.volume.name == name)
    };
    let mut found = Vec::new();
    for (folder, volume) in folders {
        let is_used = current.iter().flat_map(|current| current.volumes.values());
        // While a copy is incomplete, the volume has another name.
        let is_whole = is_there(&volume) && !is_there(&format!("{volume}.incoming"));
        let exists = is_whole || is_used.into_iter().any(|spec| spec.name == volume);
        let path = PathBuf::from(&folder.path);
        let measured = tokio::task::spawn_blocking(move || scan(&path)).await;
        let stats =
            measured.unwrap_or_else(|error| Err(CliError::cluster(format!("bug: {error}"))))?;
        let name = revision.folder_of_volume(&folder.volume).unwrap_or_else(|| folder.path.clone());
        let since = current.as_ref().map_or(0, |current| current.origin.at.0);
        let is_touched = stats.own.is_some_and(|own| own.ctime > since);
        let one = FolderVolume { folder, name, volume, exists, is_touched, stats };
        if let Some(silent) = all.silent.first().filter(|_| one.is_copied()) {
            let message = format!(
                "host `{}` is not responding and may already have the data of `{}`",
                silent.host,
                if folder.git.is_some() { &one.name } else { &folder.path }
            );
            return Err(CliError::cluster(message)
                .hint("try again when it is back, or remove it with `muster host forget`"));
        }
        if one.is_copied() && one.stats.bytes > BYTES_MAX {
            let (bytes, most) = (show::bytes(one.stats.bytes), show::bytes(BYTES_MAX));
            let message = format!("`{}` is {bytes}, but at most {most} can be copied", folder.path);
            return Err(CliError::user(message)
                .hint("copy it to a host, and run `up` there, or use a named volume"));
        }
        found.push(one);
    }
    Ok(found)
}

/// Counts the files of a folder. A missing one is empty.
fn scan(folder: &Path) -> Result<FolderStats, CliError> {
    // With `.`, a link to the folder is followed.
    let (mut content, mut paths) = (FolderStats::default(), vec![folder.join(".")]);
    let mut names = vec![0; XATTR_NAMES_MAX];
    while let Some(path) = paths.pop() {
        let shown: PathBuf = path.components().collect();
        let failed = |error: io::Error| read_error(&shown, &error);
        let metadata = match fs::symlink_metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            about => about.map_err(failed)?,
        };
        content.own.get_or_insert_with(|| Stat::of(&metadata));
        if has_xattrs(&path, &mut names).map_err(failed)? {
            content.with_xattrs.get_or_insert_with(|| (0, shown.clone())).0 += 1;
        }
        if metadata.is_dir() {
            for entry in fs::read_dir(&shown).map_err(failed)? {
                paths.push(entry.map_err(failed)?.path());
            }
            continue;
        }
        content.files += 1;
        content.bytes += metadata.len().min(Stat::of(&metadata).allocated);
    }
    Ok(content)
}

/// Returns true if a file has extended attributes, which include ACLs. `names` is a buffer.
fn has_xattrs(path: &Path, names: &mut [u8]) -> io::Result<bool> {
    let length = muster_os::list_xattrs(path, names)?;
    Ok(names[..length]
        .split(|byte| *byte == 0)
        .any(|name| !name.is_empty() && name != SELINUX_XATTR && !name.starts_with(MACOS_XATTRS)))
}

fn read_error(path: &Path, error: &io::Error) -> CliError {
    CliError::user(format!("cannot read `{}`: {error}", path.display()))
        .hint("change its permissions, or use a named volume")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_count() {
        let folder = tempfile::tempdir().expect("there is room for temporary files");
        let at = |name: &str| folder.path().join(name);
        assert_eq!(scan(&at("missing")), Ok(FolderStats::default()));
        fs::create_dir(at("inner")).expect("the folder is ours");
        let own = || Some(Stat::of(&fs::metadata(folder.path()).expect("the folder is ours")));
        assert_eq!(scan(folder.path()), Ok(FolderStats { own: own(), ..FolderStats::default() }));
        fs::write(at("inner/file"), "text").expect("the folder is ours");
        assert_eq!(
            scan(folder.path()),
            Ok(FolderStats { own: own(), files: 1, bytes: 4, with_xattrs: None })
        );
    }

    #[test]
    fn scan_ignores_holes_and_detects_xattrs() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("sparse");
        fs::File::create(&path).unwrap().set_len(2 * BYTES_MAX).unwrap();
        for path in [&path, folder.path()] {
            rustix::fs::setxattr(path, "user.key", b"", rustix::fs::XattrFlags::empty()).unwrap();
        }
        let with_xattrs = Some((2, folder.path().to_owned()));
        let own = Some(Stat::of(&fs::metadata(folder.path()).unwrap()));
        assert_eq!(scan(folder.path()), Ok(FolderStats { own, files: 1, bytes: 0, with_xattrs }));
    }
}
