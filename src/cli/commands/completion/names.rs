//! Finds names for completion in the Compose file, in the cluster and on this machine.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgMatches, CommandFactory};
use tokio::runtime::Builder;
use tokio::time::timeout;

use crate::Cli;
use crate::args::{CommonProjectArgs, ProjectArgs};
use crate::connection::contexts::ContextStore;
use crate::connection::remote::{self, ConnectionOptions};
use crate::deploy::load;
use muster_api::client::{Client, ClientError};
use muster_model::{SealedRevision, StoredKind};

/// Maximum time to wait for the cluster after the user has pressed Tab.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);

/// A kind of name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NameKind {
    App,
    Config,
    Context,
    Host,
    Image,
    Job,
    Network,
    Person,
    Profile,
    Secret,
    Service,
    Volume,
}

/// The project and the cluster in which to look for names.
#[derive(Debug)]
pub(super) struct NameSource {
    project: ProjectArgs,
    connection: ConnectionOptions,
}

impl NameSource {
    /// Finds the project and the cluster in an unfinished command line.
    pub(super) fn from_args(args: &[OsString]) -> Self {
        let matches = Cli::command().ignore_errors(true).try_get_matches_from(args).ok();
        let all = |id: &str| values(matches.as_ref(), id);
        let paths = |id: &str| all(id).into_iter().map(PathBuf::from).collect::<Vec<PathBuf>>();
        let rest = CommonProjectArgs {
            project_name: all("project_name").pop(),
            project_directory: paths("project_directory").pop(),
            profiles: all("profiles"),
            env_files: paths("env_files"),
            ..CommonProjectArgs::default()
        };
        let connection =
            ConnectionOptions { socket: paths("socket").pop(), context: all("context").pop() };
        Self { project: ProjectArgs { files: paths("files"), rest }, connection }
    }

    /// Returns the sorted names. Ignores errors, and a cluster that does not respond.
    pub(super) fn names(&self, kind: NameKind) -> Vec<String> {
        // Do not read the Compose file from standard input, because that would block the shell.
        let is_in_file = [NameKind::Service, NameKind::Job, NameKind::Profile].contains(&kind);
        if is_in_file && self.project.files.iter().any(|file| file.as_os_str() == "-") {
            return Vec::new();
        }
        let mut names = self.local_names(kind);
        if let Ok(runtime) = Builder::new_current_thread().enable_all().build() {
            let remote =
                runtime.block_on(async { timeout(LOOKUP_TIMEOUT, self.cluster_names(kind)).await });
            names.extend(remote.ok().and_then(Result::ok).unwrap_or_default());
            runtime.shutdown_background();
        }
        names.into_iter().collect()
    }

    /// Returns the names in files on this machine.
    fn local_names(&self, kind: NameKind) -> BTreeSet<String> {
        let file = || load::load(&self.project, &[], None).ok().map(|loaded| loaded.project);
        match kind {
            NameKind::Context => {
                let names = ContextStore::for_user().and_then(|all| all.names().ok());
                names.into_iter().flatten().collect()
            }
            NameKind::Service => {
                let all =
                    file().map(|file| file.all_services().map(|(name, _)| name.clone()).collect());
                all.unwrap_or_default()
            }
            NameKind::Job => {
                file().map(|file| file.jobs.keys().cloned().collect()).unwrap_or_default()
            }
            NameKind::Profile => {
                let file = file();
                let services = file.iter().flat_map(|file| file.all_services());
                services.flat_map(|(_, service)| service.profiles.iter().cloned()).collect()
            }
            NameKind::App
            | NameKind::Config
            | NameKind::Host
            | NameKind::Image
            | NameKind::Network
            | NameKind::Person
            | NameKind::Secret
            | NameKind::Volume => BTreeSet::new(),
        }
    }

    /// Returns the names in the cluster.
    async fn cluster_names(&self, kind: NameKind) -> Result<BTreeSet<String>, ClientError> {
        let Some(client) = self.client() else { return Ok(BTreeSet::new()) };
        Ok(match kind {
            NameKind::Context | NameKind::Profile => BTreeSet::new(),
            NameKind::App => client.apps().await?.iter().map(|app| app.app.to_string()).collect(),
            NameKind::Host => client.nodes().await?.into_iter().map(|node| node.name).collect(),
            NameKind::Person => {
                client.operators().await?.into_iter().map(|operator| operator.name).collect()
            }
            NameKind::Network => {
                client.networks().await?.into_iter().map(|network| network.name).collect()
            }
            NameKind::Service => {
                let revision = self.revision(&client).await?;
                let services = revision.iter().flat_map(|revision| revision.deployments.keys());
                services.map(ToString::to_string).collect()
            }
            NameKind::Job => {
                let revision = self.revision(&client).await?;
                let jobs = revision.iter().flat_map(|revision| revision.jobs.keys());
                jobs.map(ToString::to_string).collect()
            }
            NameKind::Image => {
                let hosts = client.images().await?.hosts;
                let images = hosts.into_iter().flat_map(|host| host.images);
                let names = images.flat_map(|view| view.image.references);
                names.filter(|name| !name.contains('@')).collect()
            }
            NameKind::Volume => {
                let hosts = client.volumes().await?.hosts;
                let volumes = hosts.into_iter().flat_map(|host| host.volumes);
                volumes.map(|view| view.volume.name).collect()
            }
            NameKind::Secret => stored(&client, StoredKind::Secret).await?,
            NameKind::Config => stored(&client, StoredKind::Config).await?,
        })
    }

    fn client(&self) -> Option<Client> {
        let (socket, remote) = remote::select_agent(self.connection.clone()).ok()?;
        Some(match remote {
            Some(elsewhere) => elsewhere.client(),
            None => Client::new(socket),
        })
    }

    async fn revision(&self, client: &Client) -> Result<Option<SealedRevision>, ClientError> {
        match load::app_name(&self.project) {
            Ok(app) => client.revision(&app).await.map(Some),
            Err(_) => Ok(None),
        }
    }
}

async fn stored(client: &Client, kind: StoredKind) -> Result<BTreeSet<String>, ClientError> {
    let all = client.stored().await?.into_iter();
    Ok(all.filter(|file| file.name.kind == kind).map(|file| file.name.name).collect())
}

/// Returns the values of an option, whether it was given before or after the command.
fn values(matches: Option<&ArgMatches>, id: &str) -> Vec<String> {
    let (mut all, mut level) = (Vec::new(), matches);
    while let Some(matches) = level {
        let own = matches.try_get_raw(id).ok().flatten().into_iter().flatten();
        all.extend(own.map(|value| value.to_string_lossy().into_owned()));
        level = matches.subcommand().map(|(_, below)| below);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn project_and_cluster_are_parsed_from_a_partial_command() {
        for (message, files, project, context) in [
            ("muster -f a.yaml -p shop logs w", &["a.yaml"][..], Some("shop"), None),
            ("muster --context lab exec -p shop ", &[], Some("shop"), Some("lab")),
            ("muster -f a.yaml up -f b.yaml --unknown ", &["a.yaml", "b.yaml"], None, None),
            ("muster", &[], None, None),
        ] {
            let args: Vec<OsString> = message.split(' ').map(OsString::from).collect();
            let known = NameSource::from_args(&args);
            let found: Vec<&str> =
                known.project.files.iter().filter_map(|file| file.to_str()).collect();
            let name = known.project.rest.project_name.as_deref();
            assert_eq!((found.as_slice(), name), (files, project), "{message}");
            assert_eq!(known.connection.context.as_deref(), context, "{message}");
        }
    }
}
