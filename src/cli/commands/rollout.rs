//! `muster rollout`.

use std::time::Duration;

use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::deploy::submit::{self, Wait, apply};
use crate::errors::{CliResult, Kind, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::show;
use crate::ui::show::Column;
use crate::{Context, args};
use muster_api::{RolloutDecision, ServiceView, SubmitRequest};
use muster_model::{RolloutOrder, ServiceName};

/// Show updates, and continue or abort those that wait
#[derive(Debug, clap::Args)]
pub(crate) struct RolloutArgs {
    #[command(subcommand)]
    command: RolloutCommand,
}

#[derive(Debug, clap::Subcommand)]
enum RolloutCommand {
    /// Show the updates of an app
    Status(StatusArgs),
    /// Update the other replicas, after a canary or in spite of failures
    Promote(DecideArgs),
    /// Go back to the previous version
    Abort(DecideArgs),
}

#[derive(Debug, clap::Args)]
struct StatusArgs {
    #[command(flatten)]
    project: ProjectArgs,
}

#[derive(Debug, clap::Args)]
struct DecideArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Name of the service
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Do not wait for the result
    #[arg(short, long)]
    detach: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    timeout: Duration,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn run(args: RolloutArgs, global: ProjectArgs, context: &Context) -> CliResult {
    match args.command {
        RolloutCommand::Status(args) => status(args, global, context).await,
        RolloutCommand::Promote(args) => decide(args, RolloutOrder::Promote, global, context).await,
        RolloutCommand::Abort(args) => decide(args, RolloutOrder::Abort, global, context).await,
    }
}

async fn status(args: StatusArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    let detail = context.client().app(&app).await?;
    let updating: Vec<&ServiceView> =
        detail.services.iter().filter(|service| service.rollout.is_some()).collect();
    let columns = [
        Column::new("SERVICE"),
        Column::new("STAGE"),
        Column::new("NEW"),
        Column::new("FAILED"),
        Column::wrapping("REASON"),
    ];
    let row = |service: &&ServiceView| {
        let Some(rollout) = &service.rollout else { return vec![String::new(); 5] };
        vec![
            service.service.to_string(),
            rollout.stage.to_string(),
            format!("{}/{}", rollout.updated, rollout.total),
            rollout.failed.to_string(),
            show::or_dash(rollout.reason.as_deref().unwrap_or_default()),
        ]
    };
    context.print_list(&updating, |service| service.service.as_str(), &columns, row)?;
    if updating.is_empty() {
        context.printer.say(&format!("no service of app `{app}` is being updated"));
    }
    Ok(Outcome::Done)
}

async fn decide(
    args: DecideArgs,
    order: RolloutOrder,
    global: ProjectArgs,
    context: &Context,
) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let app = load::app_name(&global.merge(args.project))?;
    let client = context.client();
    let current = client.revision(&app).await?;
    let verb = match order {
        RolloutOrder::Promote | RolloutOrder::Force => "promote",
        RolloutOrder::Abort => "abort",
    };
    if args.dry_run.is_set() {
        let services = client.app(&app).await?.services;
        let updating = services.iter().filter(|one| one.rollout.is_some()).map(|one| &one.service);
        dry_run::require("update of service", &args.service, updating)?;
        let change = format!("{verb} the update of service `{}`", args.service);
        return dry_run::finish(&[change], context);
    }
    let command = format!("rollout {verb} {}", args.service);
    let decided = RolloutDecision { service: ServiceName::new(&args.service), order };
    let expected = Some(current.id().clone());
    let revision = load::with_origin(load::edit_revision(&current)?, &command);
    let request =
        SubmitRequest { order: Some(decided), ..SubmitRequest::new(revision, expected, command) };
    let wait = Wait::from_flags(args.detach, args.timeout);
    let aborts = order == RolloutOrder::Abort;
    let applied = match apply(context, &client, request, wait).await {
        // The rollback was requested, so it is not an error. After a timeout, the rollback may belong to an earlier
        // update.
        Err(error)
            if aborts
                && error.kind == Kind::User
                && is_rolled_back(context, &app, &args.service).await =>
        {
            context.printer.say(&error.to_string());
            if context.json {
                context.printer.json(&serde_json::json!({ "app": client.app(&app).await? }))?;
            }
            return Ok(Outcome::Done);
        }
        applied => applied?,
    };
    if args.detach {
        context.printer.say(&crate::deploy::failures::status_hint(&app));
    }
    submit::finish(&applied, app.as_str(), context)?;
    Ok(Outcome::Done)
}

async fn is_rolled_back(context: &Context, app: &muster_model::AppName, service: &str) -> bool {
    let detail = context.client().app(app).await;
    detail.is_ok_and(|detail| {
        let mut services = detail.services.iter();
        let found = services.find(|one| one.service.as_str() == service);
        let stage = found.and_then(|found| found.rollout.as_ref()).map(|rollout| rollout.stage);
        stage == Some(muster_model::Stage::RolledBack)
    })
}
