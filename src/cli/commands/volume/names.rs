//! The names that Compose files use for data, such as `db` and `./data`. Hosts only know Docker names and absolute paths.

use std::collections::BTreeSet;

use futures_util::future::join_all;

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::{folder_owner, load};
use crate::errors::CliError;
use crate::ui::show;
use muster_api::VolumeView;
use muster_api::client::Client;
use muster_compose::has_project;
use muster_logic::volumes::protection::is_host_path;
use muster_logic::volumes::{moves, standby};
use muster_model::{
    AppName, Deployment, Mount, MountSource, Revision, ServiceName, StandbyRules, clean_path,
    is_path_name, is_within, relative_to,
};

/// Folders in which the common images of PostgreSQL keep their data.
const POSTGRES_FOLDERS: [&str; 2] = ["/var/lib/postgresql", "/bitnami/postgresql"];

/// A volume or path that a service mounts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MountedData {
    pub(crate) app: AppName,
    pub(crate) service: ServiceName,
    /// The Docker name or absolute path.
    pub(crate) name: String,
    /// The name in the Compose file.
    pub(crate) in_file: String,
    pub(crate) is_writable: bool,
    pub(crate) is_on_file_server: bool,
    /// Whether the service, if it is PostgreSQL, keeps its database here.
    pub(crate) has_database: bool,
    /// The rules of its standby copies, if it gets any.
    pub(crate) standby: Option<StandbyRules>,
}

/// The data that apps mount.
#[derive(Debug, Clone, Default)]
pub(crate) struct DataNames(pub(crate) Vec<MountedData>);

impl DataNames {
    /// Reads the revisions of all apps. Data of an app that cannot be read keeps its Docker name.
    pub(crate) async fn load(client: &Client) -> Self {
        let apps = client.apps().await.unwrap_or_default();
        let revisions = join_all(apps.iter().map(|summary| client.revision(&summary.app))).await;
        Self(revisions.iter().flatten().flat_map(|revision| Self::of(revision).0).collect())
    }

    pub(crate) fn of(revision: &Revision) -> Self {
        let mut all = Vec::new();
        for (service, deployment) in revision.all_deployments() {
            for mount in deployment.mounts() {
                for (name, in_file) in names_of(revision, mount) {
                    all.push(MountedData {
                        app: revision.app.clone(),
                        service: service.clone(),
                        is_writable: !mount.read_only,
                        is_on_file_server: deployment.placement.shared.contains_key(&name),
                        has_database: may_have_database(deployment, mount),
                        standby: revision.data_spec(&name).and_then(|(_, spec)| spec.standby),
                        name,
                        in_file,
                    });
                }
            }
        }
        Self(all)
    }

    /// Returns the mounts of a volume or path.
    pub(crate) fn mounts_of(&self, name: &str) -> impl Iterator<Item = &MountedData> {
        self.0.iter().filter(move |data| data.name == name)
    }

    /// Returns the name in the Compose file, or `name` itself unless all files agree on one.
    pub(crate) fn in_file<'n>(&'n self, name: &'n str) -> &'n str {
        let all = BTreeSet::from_iter(self.mounts_of(name).map(|data| data.in_file.as_str()));
        all.first().copied().filter(|_| all.len() == 1).unwrap_or(name)
    }

    /// Like [`Self::in_file`], for data in a backup, which the cluster may no longer have.
    pub(crate) fn in_backup(&self, name: &str, apps: &BTreeSet<AppName>) -> String {
        match self.in_file(name) {
            same if same == name => show::backed_up_volume(name, apps),
            in_file => in_file.to_owned(),
        }
    }
}

/// Returns the volumes or the path behind a mount, each with its name in the file.
fn names_of(revision: &Revision, mount: &Mount) -> Vec<(String, String)> {
    if let Some(path) = revision.mounted_path(&mount.source) {
        let path = revision.data.folder_of(&path).cloned().unwrap_or(path);
        if is_host_path(&path) || path.contains("{{") {
            return Vec::new();
        }
        let inside = revision.data.folder.as_ref().and_then(|folder| relative_to(&path, folder));
        let in_file = inside.filter(|rest| !rest.is_empty()).map(|rest| format!("./{rest}"));
        return vec![(path.clone(), in_file.unwrap_or(path))];
    }
    let MountSource::Volume { name: key, .. } = &mount.source else { return Vec::new() };
    let in_file = |name: &String| match revision.volumes.get(key) {
        Some(spec) if spec.name == *name => {
            revision.folder_of_volume(key).unwrap_or_else(|| key.clone())
        }
        // Each replica has its own.
        _ => name.strip_prefix(&format!("{}_", revision.app)).unwrap_or(name).to_owned(),
    };
    let names = revision.volume_names(key, 0, None);
    names.iter().map(|name| (name.clone(), in_file(name))).collect()
}

fn may_have_database(deployment: &Deployment, mount: &Mount) -> bool {
    match deployment.container.environment.get("PGDATA") {
        Some(folder) => is_within(folder, &mount.target),
        None => POSTGRES_FOLDERS.iter().any(|folder| is_within(&mount.target, folder)),
    }
}

/// Returns true for the name of a standby copy, or of the target of a move that has not ended.
pub(super) fn is_copy(name: &str) -> bool {
    moves::destination(name).is_some() || name.ends_with(standby::SUFFIX)
}

/// Returns true for an app in the labels of a volume that muster keeps for itself.
pub(super) fn is_helper(app: &AppName) -> bool {
    app.as_str().starts_with("muster.")
}

/// Parses the name of a volume, or a path: anything with a slash, or `.`.
pub(crate) fn data_name(text: &str) -> std::io::Result<String> {
    if !text.contains('/') && !matches!(text, "" | ".") {
        return Ok(text.to_owned());
    }
    // Windows would add a drive to the path of a host.
    let path = if text.starts_with('/') { text.into() } else { std::path::absolute(text)? };
    Ok(clean_path(&path.to_string_lossy()))
}

/// Returns the Docker name or absolute path for a result of [`data_name`]. A name that a host has takes precedence over
/// one from a file. If a project is selected, only the names in its file count.
pub(super) async fn resolve(
    name: String,
    project: &ProjectArgs,
    context: &Context,
) -> Result<String, CliError> {
    let (client, here) = (context.client(), std::env::current_dir()?);
    let in_file = match relative_to(&name, &clean_path(&here.to_string_lossy())) {
        _ if !is_path_name(&name) => name.clone(),
        Some(path) => format!("./{path}"),
        None => return Ok(name),
    };
    let DataNames(mounted) = DataNames::load(&client).await;
    let mut found = BTreeSet::from_iter(
        mounted.iter().filter(|it| it.in_file == in_file).map(|it| (&it.name, &it.app)),
    );
    // Listing volumes is slow, above all while a host is failing.
    if mounted.iter().any(|it| it.name == name) || found.is_empty() && !is_path_name(&name) {
        return Ok(name);
    }
    let all = client.volumes().await?;
    let all = Vec::from_iter(all.hosts.iter().flat_map(|host| &host.volumes));
    if all.iter().any(|view| view.volume.name == name) {
        return Ok(name);
    }
    // The volume for a folder outlives its app.
    let is_folder = |view: &&&VolumeView| view.folder.as_ref() == Some(&in_file);
    let folders = all.iter().filter(is_folder);
    found.extend(folders.filter_map(|it| Some((&it.volume.name, it.volume.app.as_ref()?))));
    if !found.is_empty()
        && let Some(app) = load::selected_app(project)?
    {
        found.retain(|(_, owner)| **owner == app);
        // Outside of any project, only `-p` can have selected the app.
        let other = match is_path_name(&name) && here.ancestors().any(has_project) {
            true => folder_owner::other_project(&app, &here, &client).await?,
            false => None,
        };
        if let Some((other, (name, _))) = other.zip(found.first()) {
            let message = format!("the cluster's `{in_file}` belongs to the project in `{other}`");
            return Err(CliError::user(message)
                .hint(format!("run the command there, or name the volume `{name}`")));
        }
    }
    let names = BTreeSet::from_iter(found.into_iter().map(|(name, _)| name.clone()));
    if names.len() > 1 {
        let kind = if is_path_name(&name) { "folder" } else { "volume" };
        return Err(CliError::user(format!("several apps have a {kind} `{in_file}`"))
            .hint(format!("add `-p APP`, or name one of {}", show::quoted_list(&names))));
    }
    Ok(names.into_iter().next().unwrap_or(name))
}
