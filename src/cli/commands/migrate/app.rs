//! A muster app as the source of a migration.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{helper_app, inventory};
use crate::Context;
use crate::args::ProjectArgs;
use crate::build::{Mode, build_images};
use crate::commands::export::conversion::compose_args;
use crate::deploy::desired::{DesiredApp, Selection};
use crate::deploy::lifecycle::Change;
use crate::deploy::submit::Wait;
use crate::errors::{CliError, if_found};
use muster_api::PushImage;
use muster_api::client::ClientError;
use muster_compose::project::Project;
use muster_kubernetes::BuiltImage;
use muster_migrate::{
    DockerCompose, Inventory, Place, Problem, Result, Shell, Source, SourceKind, read_snapshot,
};
use muster_model::{AppName, Held, Intent, Schedule, ServiceName};

/// Maximum time to stop or start the app, as for `muster stop`.
const WAIT: Wait = Wait::Ready(Duration::from_secs(600));

pub(super) struct App<'a> {
    name: AppName,
    args: &'a ProjectArgs,
    /// Prints nothing.
    context: Context,
    /// Reads the folders of this machine that a revision includes instead of mounting them.
    pub(super) docker: DockerCompose,
    /// Whether this command may have to remove a helper app.
    has_helpers: Cell<bool>,
}

/// The app before the stop.
#[derive(Default, Serialize, Deserialize)]
struct Saved {
    running: BTreeSet<ServiceName>,
    schedules: BTreeMap<ServiceName, Vec<Schedule>>,
}

impl<'a> App<'a> {
    pub(super) fn new(project: &Project, args: &'a ProjectArgs, context: &Context) -> Self {
        let (name, docker) =
            (AppName::new(&project.name), DockerCompose::new(project, compose_args(args)));
        Self { name, args, context: context.silent(), docker, has_helpers: Cell::new(false) }
    }

    /// Returns this app, or the Docker Compose project with its name, whichever runs or exists.
    pub(super) async fn or_compose_project(&self) -> Result<&dyn Source> {
        let (local, project) = (self.docker.inventory().await, self.name.to_string());
        let runs_here = local.as_ref().is_ok_and(|local| !local.running.is_empty());
        match self.exists().await {
            Ok(true) if !runs_here => Ok(self),
            Ok(true) if !self.inventory().await?.running.is_empty() => {
                Err(Problem::TwoSources { project }.into())
            }
            Err(error) if !runs_here => Err(error),
            Ok(_) | Err(_) => match local?.exists {
                true => Ok(&self.docker),
                false => Err(Problem::NotFound { project }.into()),
            },
        }
    }

    async fn exists(&self) -> Result<bool> {
        match if_found(self.context.client().revision(&self.name).await) {
            Ok(revision) => Ok(revision.is_some_and(|revision| revision.intent == Intent::Run)),
            Err(ClientError::NoAgent { .. }) => Ok(false),
            Err(ClientError::Refused(error))
                if error.kind == muster_api::ErrorKind::NotInCluster =>
            {
                Ok(false)
            }
            Err(error) => Err(CliError::from(error).into()),
        }
    }
}

#[async_trait(?Send)]
impl Source for App<'_> {
    fn kind(&self) -> SourceKind {
        SourceKind::Muster
    }

    async fn inventory(&self) -> Result<Inventory> {
        // A killed command may have left helpers behind.
        self.has_helpers.set(true);
        Ok(inventory::read(&self.context.client(), &self.name).await?)
    }

    async fn open(&self, mounts: &[(Place, String)]) -> Result<Vec<Rc<dyn Shell>>> {
        let (remote, local): (Vec<_>, Vec<_>) =
            mounts.iter().cloned().partition(|(place, _)| place.host.is_some());
        let mut local = self.docker.open(&local).await?.into_iter();
        let mut remote = helper_app::start(&self.name, &remote, &self.context).await?.into_iter();
        let next = |(place, _): &(Place, String)| {
            if place.host.is_some() { remote.next() } else { local.next() }
        };
        Ok(mounts.iter().filter_map(next).collect())
    }

    async fn close(&self) -> Result<()> {
        self.docker.close().await?;
        if self.has_helpers.take() {
            helper_app::remove(&self.name, &self.context).await?;
        }
        Ok(())
    }

    async fn publish(&self, image: &BuiltImage) -> Result<()> {
        let (context, client) = (&self.context, self.context.client());
        let mut translation =
            DesiredApp::load(Selection::default(), self.args.clone(), "migrate", context)
                .await?
                .translation;
        build_images(context, &client, &mut translation, Mode::Missing).await?;
        let built = translation.revision.deployment(&ServiceName::new(&image.service));
        let built = built.ok_or(Problem::SourceChanged)?.container.image.clone();
        let pushed =
            client.push_image(&PushImage { image: built, target: image.remote.clone() }).await;
        let hint = "check `--image-prefix`, and log in with `muster image registry login`";
        Ok(pushed.map_err(|error| CliError::from(error).hint(hint))?)
    }

    async fn snapshot(&self, earlier: &Value) -> Result<Value> {
        let mut saved: Saved = read_snapshot(earlier)?;
        let revision = Change::of(&self.name, &[], &self.context).await?.revision;
        let running = revision.deployments.into_iter().filter(|(_, one)| one.held.is_none());
        saved.running.extend(running.map(|(name, _)| name));
        let scheduled = revision.jobs.into_iter().filter(|(_, job)| !job.schedule.is_empty());
        saved.schedules.extend(scheduled.map(|(name, job)| (name, job.schedule)));
        Ok(json!(saved))
    }

    async fn stop(&self) -> Result<()> {
        let mut change = Change::of(&self.name, &[], &self.context).await?;
        change.hold(Held::Stopped, None);
        change.revision.jobs.values_mut().for_each(|job| job.schedule.clear());
        change.apply("migrate", "stopped", WAIT, &self.context).await?;
        Ok(())
    }

    async fn start(&self, snapshot: &Value) -> Result<()> {
        let Saved { running, schedules } = read_snapshot(snapshot)?;
        self.has_helpers.set(true);
        let mut change = Change::of(&self.name, &[], &self.context).await?;
        for (_, deployment) in change.selected().filter(|(name, _)| running.contains(*name)) {
            deployment.held = None;
        }
        for (name, schedule) in schedules {
            change.revision.jobs.entry(name).and_modify(|job| job.schedule = schedule);
        }
        change.apply("migrate --rollback", "started", WAIT, &self.context).await?;
        Ok(())
    }
}
