//! `muster migrate`. The steps are in `muster-migrate`.

mod app;
mod display;
mod helper_app;
mod inventory;

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use serde::Serialize;

use self::app::App;
use self::display::Display;
use super::export::conversion::{self, Conversion};
use super::export::options::{CheckArgs, ExportFormat, ManifestArgs};
use super::export::{self, folder};
use crate::Context;
use crate::args::{self, ProjectArgs};
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::terminal;
use muster_compose::Loaded;
use muster_compose::project::MountType;
use muster_files::context::digest;
use muster_kubernetes::{DataSource, Disk, Format, Migration, RealDisk, Secrets, convert};
use muster_migrate::{
    Action, Apply, Cutover, Error, Event, Frontend, Journal, Kubectl, Phase, Problem, PullSecret,
    Record, Request, Source, SourceKind, Summary,
};
use muster_translate::Verdict;

/// Move a running project to Kubernetes, with its images and data
///
/// The project can run under Docker Compose or on muster. Needs `kubectl`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
After an interruption, run the same command again. If the target does not become ready, the source
is started again. The source's data is never changed or deleted.")]
pub(crate) struct MigrateArgs {
    /// Context of the target in your kubeconfig
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    kube_context: String,
    /// Format of the export that is applied
    #[arg(long, value_enum, value_name = "FORM", default_value = "kubernetes")]
    to: ExportFormat,
    /// Folder for the export and the progress [default: `kubernetes` in the project's folder]
    #[arg(short, long, value_name = "FOLDER")]
    output: Option<PathBuf>,
    /// Do not copy this volume or path; can be repeated
    #[arg(long, value_name = "DATA")]
    leave_behind: Vec<String>,
    /// Maximum time until the target is ready
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = args::duration)]
    timeout: Duration,
    /// Stop the target, and start the source again with its old data
    #[arg(long)]
    rollback: bool,
    /// Only check and show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    checks: CheckArgs,
    #[command(flatten)]
    choices: ManifestArgs,
    #[command(flatten)]
    project: ProjectArgs,
}

/// Output of `--json`.
#[derive(Serialize)]
struct MigrateOutput<'a> {
    app: &'a str,
    state: State,
    target: &'a Kubectl,
    folder: String,
    plan: Option<serde_json::Value>,
    #[serde(flatten)]
    summary: Option<Summary>,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Planned,
    Migrated,
    Unchanged,
    RolledBack,
}

pub(crate) async fn run(
    mut args: MigrateArgs,
    global: ProjectArgs,
    context: &Context,
) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    args.project = global.merge(args.project);
    let options = args.choices.options();
    if options.secrets == Secrets::Stub {
        let error = CliError::new(Kind::Usage, "`--secrets sealed-stub` would apply empty Secrets");
        return Err(error.hint("create them in the cluster, and use `--secrets external`"));
    }
    if args.project.files.iter().any(|file| file == Path::new("-")) {
        let error = CliError::new(Kind::Usage, "cannot migrate a Compose file from standard input");
        return Err(error.hint("save it to a file"));
    }
    let loaded = load::load(&args.project, &[], Some(context))?;
    crate::deploy::encrypted::reject(&loaded)?;
    let project = &loaded.project;
    let folder = args.output.clone().unwrap_or_else(|| project.working_dir.join("kubernetes"));
    let folder = resolve(&std::path::absolute(folder)?);
    let (mut journal, record) = Journal::open(&folder)?;
    let binding = record.as_ref().filter(|one| args.rollback || one.phase != Phase::Preparing);
    let namespace = options.namespace.or(binding.map(|one| one.target.namespace.clone()));
    let target = Kubectl::new(&args.kube_context, namespace.as_deref()).await?;
    let record = record.map(|record| record.select(&project.name, &target)).transpose()?.flatten();
    if args.rollback && record.is_none() {
        let message = format!("`{}` has no migration to this namespace", folder.display());
        return Err(CliError::user(message)
            .hint("use the same `-o` and `--namespace` as for the migration"));
    }
    let app = App::new(project, &args.project, context);
    let source: &dyn Source = match record.as_ref().filter(|one| one.phase != Phase::Preparing) {
        Some(Record { source: SourceKind::Muster, .. }) => &app,
        Some(Record { source: SourceKind::DockerCompose, .. }) => &app.docker,
        None => app.or_compose_project().await?,
    };
    let display = Display::new(&context.printer);
    let mut session = Session {
        args: &args,
        loaded: &loaded,
        context,
        folder,
        target,
        source,
        display,
        conversion: None,
    };
    // Handle Ctrl-C here, so that the helper containers are removed.
    context.is_attached.store(true, Ordering::Relaxed);
    let result = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => Err(context.interrupted()),
        result = session.run(&mut journal, record) => result,
    };
    session.display.clear();
    // Lets the caller see that signal first. The next one ends the command.
    tokio::task::yield_now().await;
    context.is_attached.store(false, Ordering::Relaxed);
    if let Err(error) = source.close().await {
        context
            .printer
            .warn(&format!("cannot remove the helper containers: {}", CliError::from(error)));
    }
    result
}

/// Resolves the links in the part of a path that exists.
fn resolve(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| match path.parent().zip(path.file_name()) {
        Some((parent, name)) => resolve(parent).join(name),
        None => path.to_owned(),
    })
}

/// One run of the command.
struct Session<'a> {
    args: &'a MigrateArgs,
    loaded: &'a Loaded,
    context: &'a Context,
    folder: PathBuf,
    target: Kubectl,
    source: &'a dyn Source,
    display: Display<'a>,
    /// Only needed before the last step.
    conversion: Option<Conversion>,
}

impl<'a> Session<'a> {
    async fn run(&mut self, journal: &mut Journal, record: Option<Record>) -> CliResult {
        let Some(record) = record else { return self.migrate(journal, None).await };
        let action = if self.args.rollback { Action::RollBack } else { record.next() };
        let (printer, phase) = (&self.context.printer, record.phase);
        let cutover = Cutover {
            record: record.clone(),
            journal,
            source: self.source,
            frontend: self,
            timeout: self.args.timeout,
        };
        match action {
            Action::Migrate => {
                if phase == Phase::Stopping {
                    printer.warn("an interrupted migration has stopped the source; continue it, or undo it with `--rollback`");
                }
                self.migrate(journal, Some(record)).await
            }
            Action::Report => {
                let summary = cutover.report().await?;
                if self.source.inventory().await.is_ok_and(|source| !source.running.is_empty()) {
                    printer.warn("the source is running again; its new data is not copied");
                }
                self.finish(State::Unchanged, None, Some(summary))
            }
            Action::Finish => {
                printer.say("the data is already copied; the export will be applied as it is");
                if !self.confirm().await? {
                    return self.finish(State::Planned, None, None);
                }
                self.finish(State::Migrated, None, Some(cutover.resume().await?))
            }
            Action::RollBack => {
                self.display.rollback_plan(phase, &self.target);
                if !self.confirm().await? {
                    return self.finish(State::Planned, None, None);
                }
                cutover.roll_back().await?;
                if !self.args.rollback {
                    let error = CliError::user(
                        "the migration is rolled back, as the interrupted command had decided",
                    );
                    return Err(error.hint("run the command again for a new attempt"));
                }
                self.finish(State::RolledBack, None, None)
            }
        }
    }

    /// Returns false for a dry run.
    async fn confirm(&self) -> Result<bool, CliError> {
        if !self.args.dry_run {
            terminal::confirm(self.args.yes, &self.context.printer).await?;
            self.context.set_interrupt_hint("run the command again to continue, or add `--rollback`; from step 4 on, the source stays stopped until then");
        }
        Ok(!self.args.dry_run)
    }

    async fn migrate(&mut self, journal: &mut Journal, earlier: Option<Record>) -> CliResult {
        let request = self.request().await?;
        self.show(Event::Step(1, "checking the source and the target"));
        let plan = request.plan(earlier).await?;
        self.display.plan(
            &plan,
            &request,
            &self.folder,
            self.args.dry_run && !self.context.json,
        )?;
        let shown = Some(serde_json::json!(plan));
        if !self.confirm().await? {
            return self.finish(State::Planned, shown, None);
        }
        let summary = muster_migrate::migrate(&request, plan, journal, self).await?;
        self.finish(State::Migrated, shown, Some(summary))
    }

    /// Converts the project, and prints what will differ.
    async fn request(&mut self) -> Result<Request<'a>, CliError> {
        let Self { args, loaded, source, context, .. } = *self;
        let project = &loaded.project;
        let mut conversion = Conversion::prepare(
            (&args.project, loaded),
            args.to,
            &args.choices,
            Some(&self.folder),
        )
        .await?;
        conversion.inputs.always_content_tags = true;
        let manifests = |Conversion { options, inputs, .. }: &Conversion| {
            convert(loaded, Format::Manifests, &RealDisk, options, inputs)
        };
        let mut pull_secret = None;
        if conversion.inputs.pull_secret.is_none() {
            let built = manifests(&conversion).1.images.into_iter().map(|image| image.remote);
            let pulled = conversion::units(project).into_values().filter(|one| one.build.is_none());
            let images: Vec<String> = pulled.filter_map(|one| one.image).chain(built).collect();
            pull_secret = PullSecret::find(&project.name, &images).await?;
            conversion.inputs.pull_secret = pull_secret.as_ref().map(|secret| secret.name.clone());
        }
        let ((objects, migration), files) =
            (manifests(&conversion), conversion.export(&RealDisk)?.files);
        self.check_folder(&migration)?;
        folder::check(&self.folder, &files, args.checks.force)?;
        if args.checks.strict {
            export::check_strict(&objects.report, context)?;
        }
        // This command does the manual steps of MIGRATION.md.
        let is_manual = |remedy: &String| remedy.contains("MIGRATION.md");
        for row in &objects.report.rows {
            if row.note.verdict != Verdict::Done && !row.note.remedy.as_ref().is_some_and(is_manual)
            {
                context.printer.say(&export::line(row));
            }
        }
        let apply = match args.to {
            ExportFormat::Kubernetes => Apply::Manifests,
            ExportFormat::Kustomize => Apply::Kustomize(conversion.kustomize_folder(loaded)),
            ExportFormat::Helm => Apply::Helm,
        };
        self.conversion = Some(conversion);
        let (target, manifests) = (self.target.clone(), conversion::stream(&objects));
        let (leave_behind, timeout) = (&args.leave_behind, args.timeout);
        Ok(Request {
            project,
            source,
            target,
            manifests,
            migration,
            apply,
            pull_secret,
            leave_behind,
            timeout,
        })
    }

    /// Refuses an output folder that would end up in an image, a claim or a ConfigMap.
    fn check_folder(&self, migration: &Migration) -> Result<(), Error> {
        let project = &self.loaded.project;
        let is_copied = |path: &Path| {
            path.starts_with(&project.working_dir)
                || migration.data.iter().any(|copy| copy.source == DataSource::Folder(path.into()))
        };
        for (key, service) in conversion::units(project) {
            let binds = service.volumes.iter().filter(|mount| mount.kind == MountType::Bind);
            let mut paths = binds.filter_map(|mount| mount.source.as_deref().map(Path::new));
            let user = if service
                .build
                .as_ref()
                .is_some_and(|build| digest::reads(build, &self.folder.join("secrets")))
            {
                format!("the image of service `{key}`")
            } else if paths.any(|path| is_copied(path) && self.folder.starts_with(resolve(path))) {
                format!("a mount of service `{key}`")
            } else {
                continue;
            };
            return Err(
                Problem::ExportInData { folder: self.folder.display().to_string(), user }.into()
            );
        }
        Ok(())
    }

    fn finish(
        &self,
        state: State,
        plan: Option<serde_json::Value>,
        summary: Option<Summary>,
    ) -> CliResult {
        let (app, folder) = (&self.loaded.project.name, self.folder.display().to_string());
        self.display.clear();
        if self.context.json {
            return self.context.finish_with_json(&MigrateOutput {
                app,
                state,
                target: &self.target,
                folder,
                plan,
                summary,
            });
        }
        let printer = &self.context.printer;
        summary.as_ref().map_or(Ok(()), |summary| self.display.addresses(summary))?;
        match state {
            State::Planned => printer.say("this was a dry run; nothing was changed"),
            State::Unchanged => {
                printer.say(&format!("`{app}` is already migrated; nothing was changed"))
            }
            State::RolledBack => printer.say(&format!("rolled back the migration of `{app}`")),
            State::Migrated => {
                let time = crate::ui::show::elapsed(Duration::from_millis(
                    summary.map_or(0, |one| one.downtime_ms),
                ));
                printer.say(&format!("migrated `{app}` with {time} of downtime; the source is stopped and keeps its data"));
                printer.say(&format!(
                    "the export is in `{folder}`; list the pods with `{} get pods`",
                    self.target.command_line()
                ));
            }
        }
        Ok(Outcome::Done)
    }
}

impl Frontend for Session<'_> {
    fn show(&self, event: Event<'_>) {
        self.display.show(event);
    }

    fn export(&self, disk: &dyn Disk) -> Result<Migration, Error> {
        let conversion = self.conversion.as_ref().expect("a plan has a conversion");
        folder::write(&self.folder, &conversion.export(disk)?.files, self.args.checks.force)?;
        Ok(convert(self.loaded, Format::Manifests, disk, &conversion.options, &conversion.inputs).1)
    }
}
