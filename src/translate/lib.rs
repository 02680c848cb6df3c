//! Translates a Compose project to a revision. Pure, except that it reads the files of configs and secrets, and the
//! files that services mount from the project folder.
//!
//! No key is dropped silently. Each has a verdict in [`table`], and every verdict other than "done" becomes a [`Note`].
//! Notes also report other facts that users should know.

pub mod check;
pub mod completion;
mod deprecated;
pub mod docker_run;
pub mod extensions;
#[doc(hidden)]
pub mod replay;
#[doc(hidden)]
pub mod secret_detection;
pub mod source;
pub mod table;
mod used_keys;
mod used_objects;
mod verdict;

mod build;
mod container;
mod deployment;
mod files;
mod folders;
mod jobs;
mod keys;
mod limits;
mod networks;
mod placement;
mod pods;
mod scope;
mod secret_variables;
mod service;
mod templates;
mod volumes;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

pub use self::container::hooks::ComposeHook;
pub use self::extensions::health::read as read_checks;
pub use self::used_keys::LocationIndex;
pub use build::{Build, BuildContext, SecretSource};
pub use files::content_of;
pub use files::encrypted::encrypted_file;
pub use folders::checkout::{Checkout, RepositoryFolder, RepositoryFolders, committed_files};
pub use folders::{Folder, GitFolder};
pub use verdict::{AppliedBy, Cell, Note, Notes, Row, Verdict};

use self::files::project_files::ProjectFiles;
use self::networks::{addresses, names, ports};
pub use crate::deprecated::*;
use muster_compose::project::{Project, Service};
use muster_model::{
    AppName, HostId, Intent, Origin, PullPolicy, Revision, ServiceName, WallSeconds,
};
use scope::Scope;
use serde_json::Value;

/// Origin of a revision.
#[derive(Debug, Clone, PartialEq)]
pub struct Context {
    /// The host where the command ran, which has the bind mounts.
    pub host: HostId,
    /// Whether the command runs on a machine outside the cluster.
    pub remote: bool,
    /// Name of the command.
    pub command: String,
    /// Time according to that host.
    pub at: WallSeconds,
}

/// A project translated for the cluster, and the differences.
#[derive(Debug, Clone, PartialEq)]
pub struct Translation {
    /// The desired state. The agent sets the sequence and parents. If there are refusals, it is
    /// incomplete and must not be submitted.
    pub revision: Revision,
    /// Images to build first. The revision contains their references until
    /// [`Translation::set_built_image`] replaces them.
    pub builds: Vec<Build>,
    /// Keys that are approximated or ignored, and other notes, in the order of the file.
    pub notes: Vec<Note>,
    /// Reasons why the project cannot run. Empty if it can.
    pub refusals: Vec<Note>,
    /// Used only by `up` in the foreground.
    pub foreground: Foreground,
    /// Folders of a machine outside the cluster whose content new volumes get.
    pub folders: Vec<Folder>,
}

/// Settings of services that only matter while a command prints their output.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Foreground {
    /// Services without a restart policy. Docker Compose does not restart them.
    pub without_policy: BTreeSet<ServiceName>,
    /// Services whose output is not printed (`attach: false`).
    pub silent: BTreeSet<ServiceName>,
}

impl Foreground {
    fn of(project: &Project) -> Self {
        let named = |is_it: fn(&Service) -> bool| {
            let found = project.services.iter().filter(|(_, service)| is_it(service));
            found.map(|(key, _)| ServiceName::new(key)).collect()
        };
        Self {
            without_policy: named(|service| {
                let deploy = service.deploy.as_ref();
                let has_policy = deploy.is_some_and(|deploy| deploy.restart_policy.is_some());
                service.restart.as_deref().is_none_or(str::is_empty) && !has_policy
            }),
            silent: named(|service| service.other.get("attach") == Some(&Value::Bool(false))),
        }
    }
}

impl Translation {
    /// Sets the built image of a service. Does nothing for an unknown service.
    pub fn set_built_image(&mut self, service: &str, reference: &str) {
        let name = ServiceName::new(service);
        let deployments = &mut self.revision.deployments;
        let deployment = deployments
            .get_mut(&name)
            .or_else(|| self.revision.jobs.get_mut(&name).map(|job| &mut job.deployment));
        if let Some(deployment) = deployment {
            let name = std::mem::replace(&mut deployment.container.image, reference.to_owned());
            // The image is not in any registry.
            deployment.container.pull_policy = PullPolicy::Missing;
            let steps = deployment.container.hooks.pre_start.iter_mut();
            for step in steps.filter(|step| step.container.image == name) {
                step.container.image = reference.to_owned();
                step.container.pull_policy = PullPolicy::Missing;
            }
        }
    }
}

/// Translates the enabled services and jobs.
pub fn translate(project: &Project, context: &Context) -> Translation {
    translate_from(project, context, None)
}

/// Translates a project in a temporary Git checkout, or in the folder at a path. Relative paths are handled as if they
/// were on a remote machine; all other paths are host paths.
pub fn translate_checkout(
    project: &Project,
    context: &Context,
    checkout: impl Into<Checkout>,
) -> Translation {
    let context = Context { remote: true, ..context.clone() };
    translate_from(project, &context, Some(&checkout.into()))
}

fn translate_from(
    project: &Project,
    context: &Context,
    checkout: Option<&Checkout>,
) -> Translation {
    translate_within_limits(project, context, checkout).unwrap_or_else(|refusal| Translation {
        revision: empty(project, context),
        builds: Vec::new(),
        notes: Vec::new(),
        refusals: vec![refusal],
        foreground: Foreground::default(),
        folders: Vec::new(),
    })
}

/// Returns a revision without services.
fn empty(project: &Project, context: &Context) -> Revision {
    Revision {
        app: AppName::new(&project.name),
        sequence: 0,
        parents: Vec::new(),
        intent: Intent::Run,
        deployments: BTreeMap::new(),
        jobs: BTreeMap::new(),
        networks: BTreeMap::new(),
        volumes: BTreeMap::new(),
        data: Default::default(),
        origin: Origin {
            host: context.host.clone(),
            command: context.command.clone(),
            at: context.at,
            by: None,
            asked: None,
            snapshot: None,
        },
    }
}

/// Stops at the first limit that makes it unsafe to continue.
fn translate_within_limits(
    project: &Project,
    context: &Context,
    checkout: Option<&Checkout>,
) -> Result<Translation, Note> {
    limits::check_counts(project)?;
    let mut notes = Notes::default();
    keys::add_notes(project, &mut notes);
    let mut builds = Vec::new();
    let mut deployments = BTreeMap::new();
    let root = checkout.map(|checkout| checkout.root.as_str());
    let mut project_files = ProjectFiles::new(project, context.remote, root);
    limits::check_copies(project, &mut project_files)?;
    files::encrypted::add_notes(project, root, &mut project_files, &mut notes);
    let (changed, folders) = match context.remote {
        true => folders::convert(project, checkout, &mut project_files, &mut notes),
        false => (Cow::Borrowed(project), Vec::new()),
    };
    let project = &*changed;
    let awaited = &deployment::awaited_services(project);
    for (key, service) in &project.services {
        let (section, notes, project_files) = ("services", &mut notes, &mut project_files);
        let mut scope = Scope { project, section, key, service, awaited, project_files, notes };
        builds.extend(build::convert(&mut scope));
        let deployment = deployment::convert(&mut scope);
        deployments.insert(ServiceName::new(key), deployment);
    }
    pods::align_replicas(&mut deployments);
    ports::refuse_conflicts(&deployments, &mut notes);
    let (jobs, more_builds) = jobs::convert(project, &mut project_files, &mut notes);
    builds.extend(more_builds);
    let builds = build::sort_by_dependency(builds);
    networks::add_links(project, &mut deployments, &mut notes);
    networks::note_host_gateways(&deployments, &mut notes);
    extensions::ingress::add(project, &mut deployments, &mut notes);
    let mut revision = Revision {
        networks: networks::used_networks(project, &deployments, &jobs, &mut notes),
        volumes: volumes::mounted(project, &deployments, &jobs, &mut notes),
        deployments,
        jobs,
        ..empty(project, context)
    };
    revision.data.choices = extensions::standby::choices(project, &revision.volumes, &mut notes);
    limits::check_revision(&revision)?;
    secret_variables::attach(project, &mut revision, &builds, &mut notes);
    names::add_notes(project, &revision, &mut notes);
    files::add_notes(project, &mut notes);
    extensions::egress::add_notes(project, &revision, &mut notes);
    addresses::check(project, &mut notes);
    let (notes, refusals) = notes.into_parts();
    let foreground = Foreground::of(project);
    Ok(Translation { revision, builds, notes, refusals, foreground, folders })
}

#[cfg(any(test, feature = "testing"))]
pub mod samples;
#[cfg(test)]
mod tests;
