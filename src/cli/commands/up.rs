//! `muster up`.

use std::io::{self, IsTerminal};
use std::time::Duration;

use super::image::registry;
use super::watch::WatchConfig;
use super::{pull, scale};
use crate::Context;
use crate::args::{ProjectArgs, Timeout, TimeoutParser};
use crate::build::{self, Mode};
use crate::compose_cli::drop_in::Dialect;
use crate::deploy::desired::{DesiredApp, Selection};
use crate::deploy::failures::earlier_failures;
use crate::deploy::follow::Until;
use crate::deploy::foreground::{OutputArgs, Session};
use crate::deploy::submit::{self, ApplyOutput, Wait, apply, apply_until};
use crate::deploy::{autostart, exits, folders, rehearsal, single_host, snapshot, unprotected};
use crate::errors::{CliError, CliResult, Outcome, if_found};
use crate::ui::slow::explained;
use muster_api::client::Client;
use muster_api::edits::{ApplyOptions, Recreate, manually_stopped};
use muster_api::{Advice, AppDetail, PlanPreview, SubmitRequest};
use muster_model::{Deployment, Revision};

/// Run a Compose file on the cluster
///
/// Shows the changes, applies them, and waits until all replicas are serving. If standard error is not a terminal, it
/// also waits until new replicas have proven stable, so that a crash fails a script. The cluster rolls back a failed
/// update in either case. If no agent is running, `up` starts one and creates a single-host cluster.
///
/// With an output option other than `--no-color` and `-t`, it stays in the foreground like `docker compose up`: it
/// prints the output of the containers until all have exited, and stops them on Ctrl-C.
#[derive(Debug, clap::Args)]
pub(crate) struct UpArgs {
    #[command(flatten)]
    what: CommonArgs,
    /// Do not wait until all replicas are running
    #[arg(short, long)]
    detach: bool,
    /// Wait until new replicas have proven stable and old ones are gone, even with `--detach`
    #[arg(long)]
    wait: bool,
    /// Return once all replicas are serving, as in a terminal
    #[arg(long)]
    no_monitor: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Do not start services that are not running yet, like `muster create`
    #[arg(long)]
    no_start: bool,
    /// Make a local copy of the app's data first, for `muster rollback --with-data`. All services stop briefly
    #[arg(long, conflicts_with_all = ["no_start", "watch"])]
    snapshot: bool,
    /// First run the new version on a clone of the data, in isolation. The app is only changed if that becomes ready
    #[arg(long, conflicts_with_all = ["no_start", "watch", "dry_run"])]
    rehearse: bool,
    /// Then update containers when source files change, like `muster watch`
    #[arg(short, long, conflicts_with_all = ["detach", "wait", "dry_run", "no_start"])]
    watch: bool,
    /// Maximum time to wait until all replicas are running. In the foreground, there is no limit by default
    #[arg(long, visible_alias = "wait-timeout", value_name = "TIME", default_value = "10m",
        value_parser = TimeoutParser)]
    timeout: Timeout,
    #[command(flatten)]
    output: OutputArgs,
}

/// Default of `--timeout`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(600);

impl UpArgs {
    /// Returns the arguments without any further options.
    fn new(what: CommonArgs) -> Self {
        Self {
            what,
            detach: false,
            wait: false,
            no_monitor: false,
            dry_run: false,
            no_start: false,
            snapshot: false,
            rehearse: false,
            watch: false,
            timeout: Timeout { duration: DEFAULT_TIMEOUT, is_explicit: false },
            output: OutputArgs::default(),
        }
    }

    /// Returns true for `--dry-run`.
    #[cfg(test)]
    pub(crate) fn is_dry_run(&self) -> bool {
        self.dry_run
    }

    /// Returns true if the command prints the output of the containers until they exit.
    fn stays_in_foreground(&self, dialect: Dialect) -> bool {
        let returns = self.detach || self.wait || self.no_start || self.dry_run;
        !returns && (self.output.is_requested() || dialect == Dialect::Compose)
    }
}

/// Arguments of `up` and `create`.
#[derive(Debug, Default, clap::Args)]
pub(super) struct CommonArgs {
    #[command(flatten)]
    selection: Selection,
    /// Build images even if nothing changed
    #[arg(long, conflicts_with = "no_build")]
    build: bool,
    /// Do not build images; a missing one is an error
    #[arg(long)]
    no_build: bool,
    /// Also replace unchanged containers, one after another
    #[arg(long, conflicts_with = "no_recreate")]
    force_recreate: bool,
    /// Also replace unchanged containers of services that others depend on
    #[arg(long, conflicts_with = "no_recreate")]
    always_recreate_deps: bool,
    /// Do not change existing services, even if the file has changed
    #[arg(long)]
    no_recreate: bool,
    /// Pull newer versions of images first, like `muster pull`
    #[arg(long, value_name = "POLICY", value_enum)]
    pull: Option<Pull>,
    /// Number of replicas of a service, instead of that in the file
    #[arg(long = "scale", value_name = "SERVICE=N", value_parser = scale::parse_target)]
    scale: Vec<(String, u32)>,
    /// Do not ask before a change that gives a service different data, or endangers a database
    #[arg(short = 'y', long)]
    yes: bool,
}

/// When to pull images.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Pull {
    /// Check the registry for all images
    Always,
    /// Follow `pull_policy` (default)
    #[value(aliases = ["policy", "build", "if_not_present"])]
    Missing,
    #[value(hide = true)]
    Never,
}

/// Deploys the services, but leaves new and changed services stopped.
pub(super) async fn without_starting(
    common: CommonArgs,
    timeout: Duration,
    dry_run: bool,
    global: ProjectArgs,
    context: &Context,
) -> CliResult {
    let timeout = Timeout { duration: timeout, is_explicit: true };
    let args = UpArgs { wait: true, no_start: true, timeout, dry_run, ..UpArgs::new(common) };
    bring_up(args, global, context).await
}

/// Runs services for `muster watch`, and does not wait for them.
///
/// # Errors
///
/// If a build fails, or the change is refused.
pub(crate) async fn start(
    project: ProjectArgs,
    services: Vec<String>,
    context: &Context,
) -> Result<(), CliError> {
    let selection = Selection::new(project, services, false);
    up_detached(CommonArgs { selection, ..CommonArgs::default() }, context).await
}

/// Builds and replaces services whose source has changed, without their dependencies. Does not wait for them.
///
/// # Errors
///
/// If a build fails, or the change is refused.
pub(crate) async fn rebuild(
    project: ProjectArgs,
    services: Vec<String>,
    mut scale: Vec<(String, u32)>,
    context: &Context,
) -> Result<(), CliError> {
    scale.retain(|(service, _)| services.contains(service));
    let selection = Selection::new(project, services, true);
    up_detached(CommonArgs { selection, scale, ..CommonArgs::default() }, context).await
}

async fn up_detached(common: CommonArgs, context: &Context) -> Result<(), CliError> {
    let args = UpArgs { detach: true, ..UpArgs::new(common) };
    bring_up(args, ProjectArgs::default(), context).await.map(|_| ())
}

pub(crate) async fn run(args: UpArgs, global: ProjectArgs, context: &Context) -> CliResult {
    // `--dry-run` before the command escapes the parser's check for conflicts.
    if !args.watch || args.dry_run {
        return bring_up(args, global, context).await;
    }
    let (project, services) = args.what.selection.parts(&global);
    let watching = WatchConfig::load(project, services, args.what.scale.clone(), context).await?;
    let args = UpArgs { detach: true, ..args };
    let up = async { bring_up(args, global, context).await.map(|_| true) };
    watching.run(up, context).await
}

async fn bring_up(args: UpArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let command = if args.no_start { "create" } else { "up" };
    let in_foreground = args.stays_in_foreground(context.dialect);
    let CommonArgs {
        selection,
        build,
        no_build,
        force_recreate,
        always_recreate_deps,
        no_recreate,
        pull,
        scale,
        yes,
    } = args.what;
    if pull == Some(Pull::Never) {
        let message = "`--pull never` is not supported";
        return Err(CliError::user(message).hint("set `pull_policy: never` in the Compose file"));
    }
    let mut options = ApplyOptions {
        scale,
        no_recreate,
        no_start: args.no_start,
        recreate: match (force_recreate, always_recreate_deps) {
            (true, _) => Recreate::All,
            (false, true) => Recreate::Dependencies,
            (false, false) => Recreate::Changed,
        },
        on_exit: in_foreground.then(|| args.output.on_exit()),
        may_complete: context.dialect == Dialect::Compose,
        ..ApplyOptions::default()
    };
    let mut wanted = DesiredApp::load(selection, global, command, context).await?;
    let client = context.client();
    if args.dry_run {
        let (preview, _) = wanted.preview(&client, &options).await?;
        submit::print_plan(&preview, context)?;
        if args.snapshot && !preview.changes.is_empty() {
            snapshot::show_plan(&preview.app, &client, context).await?;
        }
        return Ok(Outcome::Done);
    }
    autostart::ensure_agent(context, &client).await?;
    wanted.confirm_data(yes, context).await?;
    let mode = match (build, no_build) {
        (true, _) => Mode::Always,
        (false, true) => Mode::Never,
        (false, false) => Mode::Missing,
    };
    build::build_images(context, &client, &mut wanted.translation, mode).await?;
    let mut session = None;
    let before = if_found(client.app(&wanted.translation.revision.app).await)?;
    // In the foreground, the last command has shown how its containers ended.
    for failure in before.iter().filter(|_| !in_foreground).flat_map(earlier_failures) {
        context.printer.warn(&format!("since the last change, {failure}"));
    }
    if !args.no_start {
        options.stopped = before.as_ref().map(manually_stopped).unwrap_or_default();
    }
    let completed = before.as_ref().filter(|_| !args.no_start).map(exits::completed);
    options.again = completed.unwrap_or_default();
    if !in_foreground && !options.may_complete {
        let deployments = &wanted.translation.revision.deployments;
        // muster cannot tell whether the files in a mounted folder have changed, such as those of migrations.
        let may_differ = |it: &Deployment| it.life.is_endless() && it.has_binds();
        options.again.retain(|service| deployments.get(service).is_some_and(may_differ));
    }
    if in_foreground {
        let (selected, translation) = (wanted.selected.clone(), &wanted.translation);
        session =
            Some(Session::new(&args.output, selected, translation, before.as_ref(), context)?);
    }
    let pulls_all = pull == Some(Pull::Always);
    let monitored = std::mem::take(&mut wanted.monitored);
    let (mut request, preview) =
        plan_request(wanted, (&options, pulls_all), command, &client, context).await?;
    submit::show_plan(&preview, context)?;
    if let Some(before) = before.as_ref().filter(|_| !args.no_start) {
        note_skipped(before, &request.revision, &preview, context);
    }
    if (args.snapshot || args.rehearse) && preview.changes.is_empty() {
        context.printer.say("nothing has changed; skipping the local copy and rehearsal");
    }
    if args.rehearse && !preview.changes.is_empty() {
        rehearsal::run(&request, args.timeout.duration, &client, context).await?;
    }
    if args.snapshot && !preview.changes.is_empty() {
        snapshot::prepare(&mut request, &client, context).await?;
    }
    if let Some(session) = session {
        return session.run(request, args.timeout.explicit()).await;
    }
    // Docker Compose also waits until the containers are running.
    let detach = args.detach && !args.wait && context.dialect == Dialect::Muster;
    let wait = Wait::from_flags(detach, args.timeout.duration);
    let wait = if args.wait { wait } else { wait.for_dialect(context.dialect) };
    let app = request.revision.app.clone();
    let first = (before.is_none() && !args.no_start).then(|| request.revision.clone());
    // Scripts rely on the exit code, and scripts that read the JSON also rely on the final state of the app.
    let returns_early = args.no_monitor || io::stderr().is_terminal();
    let applied = match wait {
        Wait::Ready(limit) if returns_early && !args.wait && !context.json => {
            let until = Some((Until::Serving(&monitored), limit));
            apply_until(context, &client, request, until).await?
        }
        Wait::Ready(_) | Wait::Started(_) | Wait::No => {
            apply(context, &client, request, wait).await?
        }
    };
    if detach {
        context.printer.say(&crate::deploy::failures::status_hint(&app));
    }
    submit::finish(&applied, app.as_str(), context)?;
    for warning in applied.app.iter().flat_map(|app| &app.warnings) {
        context.printer.warn(warning);
    }
    single_host::report_remote(applied.app.as_ref(), &client, context).await?;
    if let Some(revision) = &first {
        unprotected::report(revision, &client, context).await;
    }
    Ok(Outcome::Done)
}

/// Names the completed services that do not run again, although they would with Docker Compose.
fn note_skipped(before: &AppDetail, revision: &Revision, plan: &PlanPreview, context: &Context) {
    for service in exits::completed(before) {
        let deployment = revision.deployments.get(&service);
        let is_asked = |it: &Deployment| it.request.as_ref().is_some_and(|it| it.number == 0);
        let is_skipped = deployment.is_some_and(|it| it.life.is_endless() && !is_asked(it));
        if is_skipped && !plan.changes_replicas_of(&service) {
            let message = format!("`{service}` has completed and is unchanged, so it is skipped");
            let hint = Some(format!("run it again with `muster start {service}`"));
            submit::show_advice(&Advice { message, hint }, context);
        }
    }
}

/// Pulls images, copies folders from a laptop, prints the changes, and returns the request to apply them. With
/// `pulls_all`, also pulls images that a host already has.
///
/// # Errors
///
/// If an image cannot be pulled, or the plan has refusals.
pub(crate) async fn prepare_request(
    wanted: DesiredApp,
    options: (&ApplyOptions, bool),
    command: &str,
    client: &Client,
    context: &Context,
) -> Result<SubmitRequest, CliError> {
    let (request, preview) = plan_request(wanted, options, command, client, context).await?;
    submit::show_plan(&preview, context).map(|()| request)
}

/// Like [`prepare_request`], but returns the plan instead of showing it.
pub(crate) async fn plan_request(
    mut wanted: DesiredApp,
    (options, pulls_all): (&ApplyOptions, bool),
    command: &str,
    client: &Client,
    context: &Context,
) -> Result<(SubmitRequest, PlanPreview), CliError> {
    wanted.confirm_data(false, context).await?;
    let revision = wanted.revision(client, options).await?;
    registry::share(&revision, client, context).await?;
    pull::for_up(&wanted.translation, pulls_all, client, context).await?;
    let copied = folders::send(&wanted, &revision, client, context).await?;
    let plan = client.plan_project(&revision, &wanted.folder);
    let mut preview = explained(&context.printer, "registries and hosts to answer", plan).await?;
    copied.mark(&mut preview);
    let mut source = wanted.source.map(Box::new);
    if let Some(source) = &mut source {
        source.may_complete = options.may_complete;
        source.deduplicate(&revision);
    }
    if source.take_if(|source| !source.fits()).is_some() {
        context.printer.warn(
            "the Compose and env files are too large for the cluster to keep; back them up yourself",
        );
    }
    // Refers to the revision of the plan, so that the shown changes are applied.
    let request = SubmitRequest::new(revision, preview.from.clone(), command).retrying();
    Ok((SubmitRequest { folder: Some(wanted.folder), source, ..request }, preview))
}

/// Applies a project like `muster up` with default options. Waits for `until`, if that is given with a time limit.
///
/// # Errors
///
/// If a build fails, the change is refused, or the app is not up in time.
pub(crate) async fn apply_project(
    mut wanted: DesiredApp,
    command: &str,
    until: Option<(Until<'_>, Duration)>,
    context: &Context,
) -> Result<ApplyOutput, CliError> {
    let client = context.client();
    build::build_images(context, &client, &mut wanted.translation, Mode::Missing).await?;
    let before = if_found(client.app(&wanted.translation.revision.app).await)?;
    let stopped = before.as_ref().map(manually_stopped).unwrap_or_default();
    let options = ApplyOptions { stopped, ..ApplyOptions::default() };
    let request = prepare_request(wanted, (&options, false), command, &client, context).await?;
    apply_until(context, &client, request, until).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(clap::Parser)]
    struct Up {
        #[command(flatten)]
        args: UpArgs,
    }

    #[test]
    fn explicit_default_timeout_applies_in_the_foreground() {
        let timeout = |line: &str| <Up as clap::Parser>::parse_from(line.split(' ')).args.timeout;
        assert_eq!((timeout("up").duration, timeout("up").explicit()), (DEFAULT_TIMEOUT, None));
        assert_eq!(timeout("up --timeout 10m").explicit(), Some(DEFAULT_TIMEOUT));
        assert_eq!(timeout("up --wait-timeout 600").explicit(), Some(DEFAULT_TIMEOUT));
    }
}
