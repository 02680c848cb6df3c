//! Prevents a service from silently switching to different data. With Docker Compose, `./data` is one folder wherever the
//! command runs, and can be renamed. In a cluster, it may be a volume, a folder of a host, or files of this machine.

use std::collections::BTreeMap;
use std::path::Path;

use super::data_mounts::{Change, DataMounts};
use super::desired::DesiredApp;
use super::folder_owner::{self, Project};
use crate::Context;
use crate::errors::{CliError, ErrorMessage, Kind, if_found};
use crate::ui::terminal;
use muster_api::SilentHost;
use muster_api::client::Client;
use muster_engine_requests::anonymous_names;
use muster_model::{
    AppName, CommandKind, ContainerSpec, Deployment, Intent, Mount, MountSource, ReplicaId,
    Revision, ServiceName, VolumeSpec, clean_path, is_path_name, is_within, split_reference,
};
use muster_updates::databases;

/// A mount whose data changes.
#[derive(Debug, PartialEq, Eq)]
struct Switch {
    message: String,
    /// The volume or path with the old data. If no host has it, nothing is left behind.
    volume: Option<String>,
}

/// Asks before a project replaces the data behind a folder. With `yes`, only warns.
///
/// # Errors
///
/// If the user declines, or there is no terminal.
pub(super) async fn confirm(
    wanted: &DesiredApp,
    yes: bool,
    context: &Context,
) -> Result<(), CliError> {
    let messages = describe(wanted, &context.client()).await?;
    if messages.is_empty() || yes || terminal::can_prompt() {
        messages.iter().for_each(|message| context.printer.warn(message));
        return terminal::confirm(messages.is_empty() || yes, &context.printer).await;
    }
    let complaint = |message| ErrorMessage { message, hint: None };
    let complaints = messages.into_iter().map(complaint).collect();
    Err(CliError { kind: Kind::User, complaints, excerpt: None }
        .hint("if this is intended, run `muster up --yes`; no data is deleted"))
}

/// Returns a message for each mount that would switch to different data, or endanger a database.
///
/// # Errors
///
/// If the agent does not respond.
pub(crate) async fn describe(
    wanted: &DesiredApp,
    client: &Client,
) -> Result<Vec<String>, CliError> {
    let new = &wanted.translation.revision;
    let project =
        wanted.source.as_ref().filter(|it| !it.folders.is_empty()).map(|source| Project {
            translation: &wanted.translation,
            source,
            folder: wanted.folder.as_ref(),
            is_partial: !wanted.selected.is_empty(),
        });
    let Some(current) = if_found(client.revision(&new.app).await)? else {
        let mut messages = shared_databases(None, wanted);
        if let Some(project) = &project {
            messages.extend(folder_owner::rename_warning(project, client).await?);
        }
        return Ok(messages);
    };
    let current: &Revision = &current;
    let previous = match current.intent {
        Intent::Remove => if_found(client.revision_at(&new.app, "previous").await)?,
        Intent::Run | Intent::RemoveWithVolumes => None,
    };
    let last_run = previous.as_deref().or(Some(current)).filter(|it| it.intent == Intent::Run);
    let mut found = Vec::new();
    if let Some(old) = last_run {
        found.extend(switches(old, wanted));
        found.extend(changed_driver_options(old, new));
    }
    let anonymous = replaced_anonymous_volumes(current, wanted);
    // `down -v` lists the folders that it keeps. Listing volumes is slow on hosts with much data.
    let has_kept = current.intent == Intent::Remove
        || current.volumes.keys().any(|name| current.folder_of_volume(name).is_some());
    if last_run.is_none() && has_kept
        || !anonymous.is_empty()
        || found.iter().any(|switch| switch.volume.is_some())
    {
        let all = client.volumes().await?;
        let views = || all.hosts.iter().flat_map(|host| &host.volumes);
        // A path has a description while it is missing, as after the project folder was renamed.
        let present = || views().filter(|it| it.about.is_none() || !is_path_name(&it.volume.name));
        let may_exist =
            |name: &String| !all.silent.is_empty() || present().any(|it| it.volume.name == *name);
        if last_run.is_none() {
            let own = views().filter(|it| it.volume.app.as_ref() == Some(&new.app));
            let kept = own.filter_map(|it| Some((it.volume.name.clone(), it.folder.clone()?)));
            let listed = current.volumes.keys().filter(|name| may_exist(name));
            let listed = listed.filter_map(|it| Some((it.clone(), current.folder_of_volume(it)?)));
            found = switches_from_kept(&kept.chain(listed).collect(), wanted);
        }
        found.retain(|switch| switch.volume.as_ref().is_none_or(may_exist));
        for AnonymousVolume { service, target, names } in anonymous {
            let has = if let Some(name) =
                names.iter().find(|name| present().any(|it| it.volume.name == **name))
            {
                format!("has its data for `{target}` in the anonymous volume `{name}`")
            } else if let Some(host) = silent_host(&new.app, service, &all.silent, client).await? {
                format!(
                    "may have data for `{target}` in an anonymous volume on the unreachable host `{host}`"
                )
            } else {
                continue;
            };
            let message = format!("`{service}` {has}, which the new mount would replace");
            found.push(Switch { message, volume: None });
        }
    }
    let mut messages: Vec<String> = found.into_iter().map(|switch| switch.message).collect();
    if let Some(project) = &project {
        messages.extend(folder_owner::takeover_warning(project, last_run, client).await?);
    }
    messages.extend(shared_databases(last_run, wanted));
    Ok(messages)
}

/// Returns a host of a service that did not list its volumes.
async fn silent_host(
    app: &AppName,
    service: &ServiceName,
    silent: &[SilentHost],
    client: &Client,
) -> Result<Option<String>, CliError> {
    if silent.is_empty() {
        return Ok(None);
    }
    let replicas = client.app(app).await?.replicas.into_iter();
    let mut hosts = replicas.filter(|it| it.replica.service == *service).map(|it| it.host);
    Ok(hosts.find(|host| silent.iter().any(|it| it.host == *host)))
}

/// Runs [`databases::newly_shared`] on all services that the app would have.
fn shared_databases(old: Option<&Revision>, wanted: &DesiredApp) -> Vec<String> {
    let file = &wanted.translation.revision;
    // The host keeps a run from starting a second server.
    if file.origin.kind() == CommandKind::Run {
        return Vec::new();
    }
    let Some(mut merged) = old.filter(|_| !wanted.selected.is_empty()).cloned() else {
        return databases::newly_shared(old, file);
    };
    merged.deployments.extend(file.deployments.clone());
    merged.volumes.extend(file.volumes.clone());
    databases::newly_shared(old, &merged)
}

/// Like [`switches`], for an app whose history is gone. `kept` maps volume names to their folders.
fn switches_from_kept(kept: &BTreeMap<String, String>, wanted: &DesiredApp) -> Vec<Switch> {
    let new = &wanted.translation.revision;
    let added = new.volumes.iter().filter(|(_, spec)| !kept.contains_key(&spec.name));
    let added = added.filter_map(|(key, _)| Some((key, new.folder_of_volume(key)?))).next();
    let is_bound = |path: &str| {
        let mut mounts = new.all_deployments().flat_map(|(_, deployment)| deployment.mounts());
        mounts.any(|it| matches!(&it.source, MountSource::Bind { path: own, .. } if own == path))
    };
    let unused = kept.iter().filter(|(name, _)| new.volumes.values().all(|it| it.name != **name));
    let switch = |(name, folder): (&String, &String)| {
        let path = clean_path(&format!("{}/{folder}", wanted.folder));
        let next = match added.clone() {
            _ if is_bound(&path) => ProjectPath::HostFolder(&path),
            _ if wanted.source.as_ref().is_some_and(|it| it.mounts.contains(&path)) => {
                ProjectPath::Files
            }
            added => added.map(|(key, folder)| ProjectPath::Volume { key, folder })?,
        };
        let (app, next) = (&new.app, next.describe());
        let message =
            format!("app `{app}` has data in the cluster's `{folder}`, but would get {next}");
        Some(Switch { message, volume: Some(name.clone()) })
    };
    unused.filter_map(switch).collect()
}

/// Returns the mounts whose data changes.
fn switches(old: &Revision, wanted: &DesiredApp) -> Vec<Switch> {
    let (new, mut found) = (&wanted.translation.revision, Vec::new());
    for (service, Deployment { container, .. }) in &new.deployments {
        let own = old.deployments.get(service).map(|it| &it.container);
        let Some(before) = own.or_else(|| predecessor(container, old, wanted)) else { continue };
        let (was, now) = (DataMounts::of(before, old), DataMounts::of(container, new));
        let switch = |change: Change| Switch {
            message: format!("`{service}` {}", change.description),
            // `volume ls` omits paths outside the project, so assume that every path holds data.
            volume: Some(change.data).filter(|name| !is_path_name(name)),
        };
        for mount in &before.mounts {
            let next = ProjectPath::at(&mount.target, container, new, &wanted.folder);
            let in_project = next.and_then(|next| project_switch(service, mount, old, &next));
            found.extend(in_project.or_else(|| was.change(mount, &now).map(switch)));
        }
        found.extend(was.pgdata_change(&now).map(switch));
    }
    found
}

/// An anonymous volume that a service may have.
struct AnonymousVolume<'a> {
    service: &'a ServiceName,
    target: &'a String,
    /// The names that the volume could have in Docker.
    names: Vec<String>,
}

/// Returns the anonymous volumes that new mounts would replace. Only the hosts know which of them exist.
fn replaced_anonymous_volumes<'a>(
    old: &'a Revision,
    wanted: &'a DesiredApp,
) -> Vec<AnonymousVolume<'a>> {
    let (new, mut found) = (&wanted.translation.revision, Vec::new());
    for (service, deployment) in &new.deployments {
        let Some(before) = old.deployments.get(service) else { continue };
        let was = DataMounts::of(&before.container, old);
        let replica = ReplicaId { app: new.app.clone(), service: service.clone(), index: 1 };
        for Mount { target, .. } in was.added_mounts(&DataMounts::of(&deployment.container, new)) {
            let names = Vec::from_iter(anonymous_names(&replica, &[], [target]));
            found.push(AnonymousVolume { service, target, names });
        }
    }
    found
}

/// Detects a rename: returns the only removed service with the same image repository.
fn predecessor<'a>(
    container: &ContainerSpec,
    old: &'a Revision,
    wanted: &DesiredApp,
) -> Option<&'a ContainerSpec> {
    let has_left = |service: &ServiceName| {
        wanted.selected.is_empty()
            && !wanted.inactive.contains(service)
            && wanted.translation.revision.deployment(service).is_none()
    };
    let left = old.deployments.iter().filter(|(service, _)| has_left(service));
    let (repository, _) = split_reference(&container.image);
    let mut same =
        left.map(|(_, it)| &it.container).filter(|it| split_reference(&it.image).0 == repository);
    same.next().filter(|_| same.next().is_none())
}

/// Detects that a mount would get another copy of a project folder.
fn project_switch(
    service: &ServiceName,
    Mount { target, source, read_only, .. }: &Mount,
    old: &Revision,
    next: &ProjectPath<'_>,
) -> Option<Switch> {
    let (was, volume) = match (source, next) {
        (MountSource::Volume { name, .. }, _) if next.key() != Some(name) => {
            let folder = old.folder_of_volume(name)?;
            (format!("the cluster's `{folder}`"), old.volume_names(name, 0, None).pop_first())
        }
        (MountSource::Bind { path, .. }, ProjectPath::Volume { folder, .. })
            if path.ends_with(folder.trim_start_matches('.')) =>
        {
            (format!("`{path}` on a host"), None)
        }
        (MountSource::Bind { path, .. }, ProjectPath::HostFolder(next))
            if path != next && !read_only && !Path::new(next).is_file() =>
        {
            (format!("`{path}`"), Some(path.clone()))
        }
        _ => return None,
    };
    let next = next.describe();
    let message = format!("`{service}` has its data for `{target}` in {was}, but would get {next}");
    Some(Switch { message, volume })
}

/// Returns the volumes whose driver or options change. Docker only applies them when it creates a volume.
fn changed_driver_options(old: &Revision, new: &Revision) -> Vec<Switch> {
    let settings = |spec: &VolumeSpec| {
        (spec.driver.clone().filter(|driver| driver != "local"), spec.driver_opts.clone())
    };
    let changed = new.volumes.values().filter(|spec| {
        let before = old.volumes.values().find(|it| it.name == spec.name);
        // Viewers do not get all options.
        let before = before.filter(|it| !it.driver_opts.values().any(|it| it.contains("(secret)")));
        before.is_some_and(|it| !it.external && !spec.external && settings(it) != settings(spec))
    });
    let switch = |VolumeSpec { name, .. }: &VolumeSpec| Switch {
        message: format!(
            "volume `{name}` would keep its old `driver` and `driver_opts`, as Docker cannot change them; \
             for the new ones, give it another name"
        ),
        volume: Some(name.clone()),
    };
    changed.map(switch).collect()
}

/// What a path of the project becomes.
enum ProjectPath<'a> {
    Volume { key: &'a String, folder: String },
    HostFolder(&'a str),
    Files,
}

impl<'a> ProjectPath<'a> {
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
            Self::Volume { folder, .. } => format!("a separate copy of the project's `{folder}`"),
            Self::HostFolder(path) => format!("the folder `{path}` of this host"),
            Self::Files => "the files of the project".to_owned(),
        }
    }
}
