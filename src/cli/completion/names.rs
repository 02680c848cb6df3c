//! Finds names for completion in the Compose file, in the cluster and on this machine.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgMatches, CommandFactory};
use tokio::runtime::Builder;
use tokio::time::timeout;

use crate::api::client::{Client, ClientError};
use crate::cli::args::{ProjectArgs, ProjectRest};
use crate::cli::contexts::Contexts;
use crate::cli::elsewhere::{self, Said};
use crate::cli::{Cli, project};
use crate::model::{SealedRevision, StoredKind};

/// Maximum time to wait for the cluster after the user has pressed Tab.
const PATIENCE: Duration = Duration::from_millis(500);

/// A kind of name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Noun {
    App,
    Config,
    Context,
    Host,
    Image,
    Job,
    Network,
    Operator,
    Profile,
    Secret,
    Service,
    Volume,
}

/// The project and the cluster in which to look for names.
#[derive(Debug)]
pub(super) struct Known {
    project: ProjectArgs,
    said: Said,
}

impl Known {
    /// Finds the project and the cluster in an unfinished command line.
    pub(super) fn of_words(words: &[OsString]) -> Self {
        let matches = Cli::command().ignore_errors(true).try_get_matches_from(words).ok();
        let all = |id: &str| values(matches.as_ref(), id);
        let paths = |id: &str| all(id).into_iter().map(PathBuf::from).collect::<Vec<PathBuf>>();
        let rest = ProjectRest {
            project_name: all("project_name").pop(),
            project_directory: paths("project_directory").pop(),
            profiles: all("profiles"),
            env_files: paths("env_files"),
            ..ProjectRest::default()
        };
        let said = Said { socket: paths("socket").pop(), context: all("context").pop() };
        Self { project: ProjectArgs { files: paths("files"), rest }, said }
    }

    /// Returns the sorted names. Ignores errors, and a cluster that does not respond.
    pub(super) fn names(&self, noun: Noun) -> Vec<String> {
        // Do not read the Compose file from standard input, because that would block the shell.
        let is_in_file = [Noun::Service, Noun::Job, Noun::Profile].contains(&noun);
        if is_in_file && self.project.files.iter().any(|file| file.as_os_str() == "-") {
            return Vec::new();
        }
        let mut names = self.here(noun);
        if let Ok(runtime) = Builder::new_current_thread().enable_all().build() {
            let there = runtime.block_on(async { timeout(PATIENCE, self.there(noun)).await });
            names.extend(there.ok().and_then(Result::ok).unwrap_or_default());
            runtime.shutdown_background();
        }
        names.into_iter().collect()
    }

    /// Returns the names in files on this machine.
    fn here(&self, noun: Noun) -> BTreeSet<String> {
        let file = || project::load(&self.project, &[], None).ok().map(|loaded| loaded.project);
        match noun {
            Noun::Context => {
                let names = Contexts::of_user().and_then(|all| all.names().ok());
                names.into_iter().flatten().collect()
            }
            Noun::Service => {
                let all =
                    file().map(|file| file.all_services().map(|(name, _)| name.clone()).collect());
                all.unwrap_or_default()
            }
            Noun::Job => file().map(|file| file.jobs.keys().cloned().collect()).unwrap_or_default(),
            Noun::Profile => {
                let file = file();
                let services = file.iter().flat_map(|file| file.all_services());
                services.flat_map(|(_, service)| service.profiles.iter().cloned()).collect()
            }
            Noun::App
            | Noun::Config
            | Noun::Host
            | Noun::Image
            | Noun::Network
            | Noun::Operator
            | Noun::Secret
            | Noun::Volume => BTreeSet::new(),
        }
    }

    /// Returns the names in the cluster.
    async fn there(&self, noun: Noun) -> Result<BTreeSet<String>, ClientError> {
        let Some(client) = self.client() else { return Ok(BTreeSet::new()) };
        Ok(match noun {
            Noun::Context | Noun::Profile => BTreeSet::new(),
            Noun::App => client.apps().await?.iter().map(|one| one.app.to_string()).collect(),
            Noun::Host => client.nodes().await?.into_iter().map(|one| one.name).collect(),
            Noun::Operator => client.operators().await?.into_iter().map(|one| one.name).collect(),
            Noun::Network => client.networks().await?.into_iter().map(|one| one.name).collect(),
            Noun::Service => {
                let revision = self.revision(&client).await?;
                let services = revision.iter().flat_map(|one| one.deployments.keys());
                services.map(ToString::to_string).collect()
            }
            Noun::Job => {
                let revision = self.revision(&client).await?;
                let jobs = revision.iter().flat_map(|one| one.jobs.keys());
                jobs.map(ToString::to_string).collect()
            }
            Noun::Image => {
                let hosts = client.images().await?.hosts;
                let images = hosts.into_iter().flat_map(|host| host.images);
                let names = images.flat_map(|view| view.image.references);
                names.filter(|name| !name.contains('@')).collect()
            }
            Noun::Volume => {
                let hosts = client.volumes().await?.hosts;
                let volumes = hosts.into_iter().flat_map(|host| host.volumes);
                volumes.map(|view| view.volume.name).collect()
            }
            Noun::Secret => stored(&client, StoredKind::Secret).await?,
            Noun::Config => stored(&client, StoredKind::Config).await?,
        })
    }

    fn client(&self) -> Option<Client> {
        let (socket, elsewhere) = elsewhere::chosen(self.said.clone()).ok()?;
        Some(match elsewhere {
            Some(elsewhere) => elsewhere.client(),
            None => Client::new(socket),
        })
    }

    async fn revision(&self, client: &Client) -> Result<Option<SealedRevision>, ClientError> {
        match project::app_name(&self.project) {
            Ok(app) => client.revision(&app).await.map(Some),
            Err(_) => Ok(None),
        }
    }
}

async fn stored(client: &Client, kind: StoredKind) -> Result<BTreeSet<String>, ClientError> {
    let all = client.stored().await?.into_iter();
    Ok(all.filter(|one| one.name.kind == kind).map(|one| one.name.name).collect())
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
    fn the_project_and_the_cluster_are_found_in_an_unfinished_command() {
        for (words, files, project, context) in [
            ("muster -f a.yaml -p shop logs w", &["a.yaml"][..], Some("shop"), None),
            ("muster --context lab exec -p shop ", &[], Some("shop"), Some("lab")),
            ("muster -f a.yaml up -f b.yaml --unknown ", &["a.yaml", "b.yaml"], None, None),
            ("muster", &[], None, None),
        ] {
            let typed: Vec<OsString> = words.split(' ').map(OsString::from).collect();
            let known = Known::of_words(&typed);
            let found: Vec<&str> =
                known.project.files.iter().filter_map(|file| file.to_str()).collect();
            let name = known.project.rest.project_name.as_deref();
            assert_eq!((found.as_slice(), name), (files, project), "{words}");
            assert_eq!(known.said.context.as_deref(), context, "{words}");
        }
    }
}
