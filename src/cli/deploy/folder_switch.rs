//! Prevents a service from silently switching to different data. With Docker Compose, `./data` is one folder wherever the
//! command runs, and can be renamed. In a cluster, it may be a volume, a folder of a host, or files of this machine.

use super::desired::DesiredApp;
use crate::Context;
use crate::errors::{CliError, ErrorMessage, Kind, if_found};
use crate::ui::terminal;
use muster_api::CURRENT_SOURCE;
use muster_api::client::Client;
use muster_compose::has_project;
use muster_model::{ContainerSpec, Intent, Mount, MountSource, Revision, is_within};

/// A mount whose data changes.
#[derive(Debug, PartialEq, Eq)]
struct Switch {
    message: String,
    /// Name in Docker of the volume with the old data, unless a host's folder has it.
    volume: Option<String>,
}

/// Asks before a project replaces the data behind a folder, unless the user has agreed already.
///
/// # Errors
///
/// If the user declines, or there is no terminal.
pub(super) async fn confirm(
    wanted: &DesiredApp,
    client: &Client,
    context: &Context,
) -> Result<(), CliError> {
    // Git deployments are unattended, so there is nobody to ask.
    if wanted.may_switch_data || wanted.source.is_none() {
        return Ok(());
    }
    let new = &wanted.translation.revision;
    let old = match if_found(client.revision(&new.app).await)? {
        Some(old) if old.intent != Intent::Run => {
            if_found(client.revision_at(&new.app, "previous").await)?
        }
        old => old,
    };
    let mut found = old.map(|old| switches(&old, new, &wanted.folder)).unwrap_or_default();
    if found.iter().any(|switch| switch.volume.is_some()) {
        let all = client.volumes().await?;
        let names = || all.hosts.iter().flat_map(|host| &host.volumes).map(|it| &it.volume.name);
        let may_exist = |name: &String| !all.silent.is_empty() || names().any(|it| it == name);
        found.retain(|switch| switch.volume.as_ref().is_none_or(may_exist));
    }
    if let Some(other) = other_project(wanted, client).await {
        let message = format!(
            "app `{}` has the data of the project in `{other}`; if this is another one, give it its own `name`",
            new.app
        );
        found.push(Switch { message, volume: None });
    }
    let complaint = |switch: Switch| ErrorMessage { message: switch.message, hint: None };
    let mut complaints: Vec<ErrorMessage> = found.into_iter().map(complaint).collect();
    let Some(last) = complaints.last_mut() else { return Ok(()) };
    if terminal::can_prompt() {
        complaints.iter().for_each(|complaint| context.printer.warn(&complaint.message));
        return terminal::confirm(false, &context.printer).await;
    }
    last.hint = Some(
        "deploy from the same place and with the same mount as before, or accept this with `muster up --yes`, which \
         keeps the old data"
            .to_owned(),
    );
    Err(CliError { kind: Kind::User, complaints, excerpt: None })
}

/// Returns the folder that the app was deployed from, if that is another project on this machine with the same name.
async fn other_project(wanted: &DesiredApp, client: &Client) -> Option<String> {
    wanted.translation.folders.first()?;
    let source = client.source(&wanted.translation.revision.app, CURRENT_SOURCE).await.ok()?.source;
    let [old, new] =
        [&source.directory, &wanted.folder].map(|path| std::fs::canonicalize(path).ok());
    let is_other = source.remote && !source.folders.is_empty() && old != new && has_project(&old?);
    is_other.then_some(source.directory)
}

/// Returns the mounts whose data changes. `home` is the project folder of `new`.
fn switches(old: &Revision, new: &Revision, home: &str) -> Vec<Switch> {
    let mut found = Vec::new();
    for (service, deployment) in &new.deployments {
        let Some(before) = old.deployments.get(service) else { continue };
        for Mount { target, source, .. } in &before.container.mounts {
            let next = Next::at(target, &deployment.container, new, home);
            let (was, volume) = match (source, &next) {
                (MountSource::Volume { name, .. }, Some(next)) if next.key() != Some(name) => {
                    let Some(folder) = old.folder_of_volume(name) else { continue };
                    let volume = old.volume_names(name, 0, None).into_iter().next();
                    (format!("the cluster's `{folder}`"), volume)
                }
                (MountSource::Bind { path, .. }, Some(Next::Volume { folder, .. }))
                    if path.ends_with(folder.trim_start_matches('.')) =>
                {
                    (format!("`{path}` on a host"), None)
                }
                _ => continue,
            };
            let Some(next) = next.as_ref().map(Next::describe) else { continue };
            let message =
                format!("`{service}` has its data for `{target}` in {was}, but would get {next}");
            found.push(Switch { message, volume });
        }
    }
    found
}

/// What a path of the project becomes.
enum Next<'a> {
    Volume { key: &'a String, folder: String },
    HostFolder(&'a str),
    Files,
}

impl<'a> Next<'a> {
    /// Returns `None` if the container has no path of the project at this target.
    fn at(
        target: &str,
        container: &'a ContainerSpec,
        revision: &Revision,
        home: &str,
    ) -> Option<Self> {
        if container.files.iter().any(|file| file.mount.as_deref() == Some(target)) {
            return Some(Self::Files);
        }
        match &container.mounts.iter().find(|mount| mount.target == target)?.source {
            MountSource::Volume { name, .. } => {
                Some(Self::Volume { key: name, folder: revision.folder_of_volume(name)? })
            }
            MountSource::Bind { path, .. } => {
                is_within(path, home).then_some(Self::HostFolder(path))
            }
            MountSource::Tmpfs { .. } | MountSource::Anonymous => None,
        }
    }

    fn key(&self) -> Option<&'a String> {
        match self {
            Self::Volume { key, .. } => Some(key),
            Self::HostFolder(_) | Self::Files => None,
        }
    }

    fn describe(&self) -> String {
        match self {
            Self::Volume { folder, .. } => format!("a separate copy of this machine's `{folder}`"),
            Self::HostFolder(path) => format!("the folder `{path}` of this host"),
            Self::Files => "the files of this machine".to_owned(),
        }
    }
}
