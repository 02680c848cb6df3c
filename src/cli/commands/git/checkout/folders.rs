//! The folders of a checkout that are volumes: finds the app's volumes, notices when a commit changes their files, and
//! prepares the content of new volumes.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{lchown, symlink};
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};

use crate::errors::{CliError, if_found};
use muster_api::client::Client;
use muster_api::{CheckoutJob, RepositoryFolder, RepositoryFolders};
use muster_model::{AppName, Intent, Revision, SealedRevision, VolumeSpec};
use muster_translate::{Checkout, Folder, GitFolder, Translation, committed_files};

/// Number of bytes of a hash that are stored.
const HASH_BYTES: usize = 12;

pub(super) fn top(job: &CheckoutJob) -> &Path {
    job.top.as_ref().unwrap_or(&job.root)
}

/// Describes the checkout, with the data that the app has.
pub(super) async fn describe(
    job: &CheckoutJob,
    app: &AppName,
    client: &Client,
) -> Result<Checkout, CliError> {
    let mut checkout = Checkout::new(&job.root, top(job), job.former.as_deref());
    checkout.share(job.repository.clone(), job.known.clone());
    let Some(current) = if_found(client.revision(app).await)? else { return Ok(checkout) };
    if current.intent == Intent::Run {
        checkout.remember(&current, |_| true);
        return Ok(checkout);
    }
    let (last, exists) = (last_run(app, client).await?, may_exist(client).await?);
    checkout.remember(last.as_ref().unwrap_or(&current), exists);
    Ok(checkout)
}

/// Returns a function that is false for a volume that no host has.
async fn may_exist(client: &Client) -> Result<impl Fn(&str) -> bool, CliError> {
    let all = client.volumes().await?;
    Ok(move |name: &str| {
        let mut views = all.hosts.iter().flat_map(|host| &host.volumes);
        !all.silent.is_empty() || views.any(|view| view.volume.name == name)
    })
}

/// Returns a warning if a new app of a monorepo looks like an app without a source under a new name.
pub(super) async fn rename_warning(
    new: &Revision,
    client: &Client,
) -> Result<Option<String>, CliError> {
    if new.volumes.is_empty() || if_found(client.revision(&new.app).await)?.is_some() {
        return Ok(None);
    }
    if !client.monorepos().await?.iter().flat_map(|it| it.apps.values()).any(|app| *app == new.app)
    {
        return Ok(None);
    }
    let (sources, all) = (client.git_sources().await?, client.volumes().await?);
    // An app that is down still has its data, and a running app may have its data on a host that does not respond.
    let views = all.hosts.iter().flat_map(|host| &host.volumes);
    let mut apps = BTreeSet::from_iter(views.filter_map(|view| view.volume.app.clone()));
    apps.extend(client.apps().await?.into_iter().map(|summary| summary.app));
    apps.retain(|app| sources.iter().all(|source| source.app != *app));
    for app in apps {
        let Some(old) = last_run(&app, client).await? else { continue };
        let is_renamed = |(key, spec): (&String, &VolumeSpec)| {
            new.volumes.get(key).is_some_and(|ours| ours.name != spec.name)
        };
        if old.deployments.keys().all(|name| new.deployments.contains_key(name))
            && old.volumes.iter().any(is_renamed)
        {
            return Ok(Some(format!(
                "app `{app}` has the same services and volumes; if you renamed its folder, add `name: {app}` to the \
                 Compose file, or app `{}` starts without its data",
                new.app
            )));
        }
    }
    Ok(None)
}

/// Returns the revision that an app runs, or ran before `down`.
async fn last_run(app: &AppName, client: &Client) -> Result<Option<SealedRevision>, CliError> {
    let last = match if_found(client.revision(app).await)? {
        Some(current) if current.intent == Intent::Remove => {
            if_found(client.revision_at(app, "previous").await)?
        }
        current => current,
    };
    Ok(last.filter(|it| it.intent == Intent::Run))
}

/// Returns what the cluster stores about the folders of a translation.
pub(super) async fn records(
    job: &CheckoutJob,
    translation: &Translation,
    client: &Client,
) -> Result<RepositoryFolders, CliError> {
    let mut records = RepositoryFolders::new();
    let own = job.known.get(&translation.revision.app);
    for Folder { path, git, .. } in &translation.folders {
        let Some(GitFolder { place, record, shipped, .. }) = git else { continue };
        let content = hash(job, path.as_ref(), shipped).map_err(|error| failed(place, &error))?;
        let mut known = own.into_iter().chain(job.known.values()).flat_map(|it| it.values());
        let known = known.find(|known| known.volume == record.volume);
        let filled = known.map_or(&content, |known| &known.filled).clone();
        records.insert(place.clone(), RepositoryFolder { content, filled, ..record.clone() });
    }
    if !job.inspect && records.values().any(RepositoryFolder::is_outdated) {
        let exists = may_exist(client).await?;
        for new in records.values_mut().filter(|record| !exists(&record.volume)) {
            new.filled.clone_from(&new.content);
        }
    }
    Ok(records)
}

/// Returns the folder that a path leads to, if the commit has it.
fn committed(job: &CheckoutJob, path: &Path) -> Option<PathBuf> {
    let (real, top) = (fs::canonicalize(path).ok()?, fs::canonicalize(top(job)).ok()?);
    real.starts_with(top).then_some(real)
}

/// Hashes the files of a folder, except for the `shipped` ones. Returns an empty text if there are none.
fn hash(job: &CheckoutJob, path: &Path, shipped: &[String]) -> io::Result<String> {
    let Some(folder) = committed(job, path) else { return Ok(String::new()) };
    let names =
        committed_files(&folder).filter_map(|it| Some(it.strip_prefix(&folder).ok()?.to_owned()));
    let mut names = Vec::from_iter(
        names.filter(|name| !shipped.iter().any(|it| path.join(name) == Path::new(it))),
    );
    if names.is_empty() {
        return Ok(String::new());
    }
    names.sort();
    let (mut hash, mut buffer) = (Sha256::new(), vec![0; 64 << 10]);
    for name in names {
        let path = folder.join(&name);
        let metadata = fs::symlink_metadata(&path)?;
        hash.update(name.as_os_str().as_bytes());
        hash.update(format!("\0{} {:o}\0", metadata.len(), muster_os::Stat::of(&metadata).mode));
        if metadata.is_symlink() {
            hash.update(fs::read_link(&path)?.as_os_str().as_bytes());
            continue;
        }
        let mut file = File::open(&path)?;
        while let n @ 1.. = file.read(&mut buffer)? {
            hash.update(&buffer[..n]);
        }
    }
    Ok(HEXLOWER.encode(&hash.finalize()[..HASH_BYTES]))
}

/// Gives new volumes the owner of their service. Volumes that other apps may mount are created before the app is
/// submitted, so that those apps find the host. Works on copies, because other apps use the same checkout.
pub(super) async fn prepare(
    job: &CheckoutJob,
    translation: &mut Translation,
    client: &Client,
) -> Result<(), CliError> {
    let is_special = |git: &GitFolder| git.owner.is_some() || !git.record.is_own;
    if job.top.is_none() || !translation.folders.iter().flat_map(|it| &it.git).any(is_special) {
        return Ok(());
    }
    let copies = top(job).with_file_name("copies").join(translation.revision.app.as_str());
    let all = client.volumes().await?;
    let volumes = Vec::from_iter(all.hosts.iter().flat_map(|host| &host.volumes));
    for Folder { path, volume, git, .. } in &mut translation.folders {
        let Some(git) = git.as_ref().filter(|git| is_special(git)) else { continue };
        let (from, to) = (committed(job, path.as_ref()), copies.join(volume));
        let exists = volumes.iter().any(|view| view.volume.name == git.record.volume);
        if exists || from.is_some() && git.owner.is_none() {
            continue;
        }
        let copied =
            fs::create_dir_all(&copies).and_then(|()| copy(from.as_deref(), &to, git.owner));
        copied.map_err(|error| failed(&git.place, &error))?;
        *path = to.to_string_lossy().into_owned();
    }
    Ok(())
}

/// Copies a folder, or creates an empty one.
fn copy(from: Option<&Path>, to: &Path, owner: Option<(u32, u32)>) -> io::Result<()> {
    let mut waiting = vec![(from.map(Path::to_owned), to.to_owned())];
    while let Some((from, to)) = waiting.pop() {
        match from {
            Some(from) if from.is_symlink() => symlink(fs::read_link(from)?, &to)?,
            Some(from) if from.is_file() => _ = fs::copy(from, &to)?,
            from => {
                fs::create_dir(&to)?;
                fs::set_permissions(&to, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
                for entry in from.map(fs::read_dir).transpose()?.into_iter().flatten() {
                    let entry = entry?;
                    waiting.push((Some(entry.path()), to.join(entry.file_name())));
                }
            }
        }
        if let Some((user, group)) = owner {
            lchown(&to, Some(user), Some(group))?;
        }
    }
    Ok(())
}

fn failed(place: &str, error: &io::Error) -> CliError {
    CliError::cluster(format!("cannot prepare the folder `{place}` of the repository: {error}"))
}
