//! `muster watch`, and `muster up --watch`: keeps containers up to date while somebody edits the source.
//!
//! [`muster_files::watch`] finds the changes. [`sync_state`] tracks which container needs which of them, and [`sync`]
//! copies them. [`session`] is the main loop, and [`report`] prints the messages.

mod load;
mod report;
mod session;
mod sync;
mod sync_state;

use std::sync::Arc;

use self::session::Session;
use super::up;
use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load::{load_with_stored, stored_variables};
use crate::errors::{CliError, CliResult};
use muster_files::watch::rules::Rule;
use muster_model::AppName;

/// Update containers when source files change
///
/// Follows the rules in `develop.watch` of the Compose file: copies changed files into all replicas, runs commands,
/// restarts services or rebuilds images. Starts the services first, like `muster up`. They keep running when this
/// command ends.
#[derive(Debug, clap::Args)]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Do not build and start the services first
    #[arg(long)]
    no_up: bool,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

/// What to watch.
#[derive(Debug)]
pub(crate) struct WatchConfig {
    app: AppName,
    project: ProjectArgs,
    /// Numbers of replicas that override the file, for rebuilds.
    scale: Vec<(String, u32)>,
    rules: Arc<Vec<Rule>>,
}

impl WatchConfig {
    /// Reads the rules of the given services, or of all services if none are given.
    ///
    /// # Errors
    ///
    /// If the Compose file is invalid or has no rules for them.
    pub(crate) async fn load(
        project: ProjectArgs,
        services: &[String],
        scale: Vec<(String, u32)>,
        context: &Context,
    ) -> Result<Self, CliError> {
        let stored = stored_variables(&context.client()).await?.unwrap_or_default();
        let loaded = load_with_stored(&project, services, stored, None)?.project;
        let rules = load::rules(&loaded, &services.iter().cloned().collect(), context)?;
        Ok(Self { app: AppName::new(loaded.name), project, scale, rules: Arc::new(rules) })
    }

    /// Runs `up`, then watches until the command is interrupted. `up` returns whether it has changed the app; it does
    /// not wait for the replicas, which may not start until the user has fixed the code.
    ///
    /// # Errors
    ///
    /// If `up` fails, or files cannot be watched.
    pub(crate) async fn run(
        self,
        up: impl Future<Output = Result<bool, CliError>>,
        context: &Context,
    ) -> CliResult {
        // Start now, so that changes made while the services start are not missed.
        let mut session = Session::begin(self, context).await?;
        if up.await? {
            session.await_update();
        }
        context.set_interrupt_hint("");
        match session.run().await {}
    }
}

pub(crate) async fn run(args: WatchArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let WatchArgs { project, no_up, services } = args;
    let project = global.merge(project);
    let watching = WatchConfig::load(project.clone(), &services, Vec::new(), context).await?;
    let app = watching.app.clone();
    let up = async {
        if no_up {
            // Fail now if the app does not exist.
            context.client().app(&app).await?;
            return Ok(false);
        }
        up::start(project, services, context).await.map(|()| true)
    };
    watching.run(up, context).await
}
