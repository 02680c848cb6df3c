//! `muster adopt`. The agent replaces the containers, and decides who runs the project in the end.

mod preflight;

use std::time::{Duration, Instant};

use self::preflight::{Project, Survey, projects};
use super::up;
use crate::Context;
use crate::args::{self, ProjectArgs};
use crate::build::{self, Mode};
use crate::deploy::desired::DesiredApp;
use crate::deploy::failure_logs::{failed_replicas, failure_logs};
use crate::deploy::follow::{POLL_INTERVAL, RESPONSE_TIMEOUT, is_transient};
use crate::deploy::load::TranslatedProject;
use crate::deploy::submit::{self, Wait, apply};
use crate::deploy::{autostart, load};
use crate::errors::{CliError, CliResult, Outcome, if_found};
use crate::flags::dry_run;
use crate::ui::progress_bars::Bars;
use crate::ui::show::{self, Column};
use crate::ui::{printer, terminal};
use muster_api::client::{Client, ClientError};
use muster_api::edits::ApplyOptions;
use muster_api::{AdoptProject, AppDetail, SubmitRequest, did_you_mean};
use muster_model::{AdoptionStage, AppName, ComposeContainer, Constraint, HostId};
use muster_translate::Translation;

/// Take over a project that `docker compose up` started on this host
///
/// muster replaces its containers and keeps their volumes, ports and names. Each service is interrupted for a moment.
/// If one does not start, the old containers run again. Lists all projects if there is no Compose file in the current
/// folder.
#[derive(Debug, clap::Args)]
pub(crate) struct AdoptArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    yes: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Remove the old containers of a project that was taken over
    #[arg(long)]
    clean: bool,
    /// Time after which the old containers run again unless all services are ready
    #[arg(long, value_name = "TIME", default_value = "3m", value_parser = args::duration)]
    timeout: Duration,
    /// The project [default: that of the Compose file in the current folder]
    #[arg(value_name = "PROJECT")]
    name: Option<String>,
}

pub(crate) async fn run(args: AdoptArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let mut project_args = global.merge(args.project);
    project_args.rest.project_name = args.name.or(project_args.rest.project_name);
    if args.clean && args.dry_run {
        let app = load::app_name(&project_args)?;
        return dry_run::finish(
            &[format!("remove the old containers of project `{app}`")],
            context,
        );
    }
    if args.clean {
        return clean(&load::app_name(&project_args)?, &client, context).await;
    }
    if !args.dry_run {
        autostart::ensure_agent(context, &client).await?;
    }
    let all = client.compose_containers().await?;
    let projects = projects(&all);
    let is_named = project_args.rest.project_name.is_some();
    let name = load::app_name(&project_args).ok();
    let found = projects
        .iter()
        .find(|project| name.as_ref().is_some_and(|wanted| wanted.as_str() == project.name));
    let Some(found) = found else {
        return match name.filter(|_| is_named) {
            Some(name) => Err(unknown_project(&name, &projects)),
            None => list(&projects, context),
        };
    };
    if found.running == 0 {
        let message = format!("project `{}` is not running", found.name);
        return Err(CliError::user(message)
            .hint("run `muster up` in its folder, which uses the same volumes"));
    }
    let mut matching = all.clone();
    matching.retain(|container| container.project == found.name);
    let takeover =
        Takeover { app: AppName::new(&found.name), client, context, is_dry_run: args.dry_run };
    takeover.run(&matching, found.files(project_args), args.yes, args.timeout).await
}

fn unknown_project(name: &AppName, projects: &[Project]) -> CliError {
    let known = projects.iter().map(|project| project.name.as_str());
    let hint = did_you_mean(name.as_str(), known, "list them with `docker compose ls`");
    CliError::user(format!("Docker Compose has no project `{name}` on this host")).hint(hint)
}

fn list(projects: &[Project], context: &Context) -> CliResult {
    let columns = ["PROJECT", "RUNNING", "FOLDER"].map(Column::new);
    let row = |project: &Project| {
        vec![project.name.clone(), project.running.to_string(), project.folder.clone()]
    };
    context.print_list(projects, |project| &project.name, &columns, row)?;
    context.printer.say(match projects {
        [] => "Docker Compose has no projects on this host",
        _ => "take one over with `muster adopt PROJECT`",
    });
    Ok(Outcome::Done)
}

async fn clean(app: &AppName, client: &Client, context: &Context) -> CliResult {
    let removed = client.remove_adopted(app).await?;
    context.print_if_json(&removed)?;
    let count_text = show::count(removed.len(), "old container");
    context.printer.say(&format!("removed {count_text} of project `{app}`"));
    Ok(Outcome::Done)
}

/// A project to take over.
struct Takeover<'c> {
    app: AppName,
    client: Client,
    context: &'c Context,
    is_dry_run: bool,
}

impl Takeover<'_> {
    async fn run(
        self,
        containers: &[ComposeContainer],
        files: ProjectArgs,
        yes: bool,
        timeout: Duration,
    ) -> CliResult {
        let Self { app, client, context, .. } = &self;
        let running = containers.iter().filter(|container| container.running);
        let services: Vec<String> = running.map(|container| container.service.clone()).collect();
        // Compose has started the project without stored variables. The project stays on the host where it runs.
        let TranslatedProject { mut translation, folder, host: _, monitored, inactive, source } =
            load::translate_project(&files, &services, Default::default(), "adopt", context)
                .map_err(|error| error.hint("if the files have moved, specify them with `-f`"))?;
        let loaded = load::load(&files, &services, None)?;
        let hashes = muster_compose::service_hash(&loaded.project).unwrap_or_default();
        let survey = Survey::of(containers, &translation.revision, &hashes);
        self.show(&survey);
        let status = client.status().await?;
        let host = status.host.unwrap_or_else(|| HostId::new(""));
        pin_to_host(&host, &mut translation);
        let options = ApplyOptions { scale: survey.scale, ..ApplyOptions::default() };
        let desired = |translation| DesiredApp {
            translation,
            folder,
            selected: Vec::new(),
            host: None,
            monitored,
            source,
            is_offline: false,
            inactive,
            is_data_confirmed: true,
        };
        if self.is_dry_run {
            let mut wanted = desired(translation);
            let (mut preview, _) = wanted.preview(client, &options).await?;
            preflight::explain(containers, &mut preview);
            preflight::ignore_own_ports(containers, &status.name, &mut preview);
            return submit::print_plan(&preview, context).map(|_| Outcome::Done);
        }
        let (project, services) = (app.clone(), survey.services);
        let request = AdoptProject { project, services, seconds: timeout.as_secs() };
        let images = client.adopt(&request).await?.images;
        preflight::keep_images(containers, &images, &mut translation);
        build::build_images(context, client, &mut translation, Mode::Missing).await?;

        let wanted = desired(translation);
        let (submit, mut preview) =
            up::plan_request(wanted, (&options, false), "adopt", client, context).await?;
        preflight::explain(containers, &mut preview);
        submit::show_plan(&preview, context)?;
        terminal::confirm(yes, &context.printer).await?;
        // The time starts now.
        client.adopt(&request).await?;
        context.set_interrupt_hint(format!(
            "adoption continues in the background; check with `muster ps \
            -p {app}`"
        ));
        client.submit(&submit).await?;
        if let Some(error) = self.follow().await? {
            self.remove().await?;
            return Err(error);
        }
        self.release(&host, containers).await
    }

    /// Shows what is taken over.
    fn show(&self, survey: &Survey) {
        let printer = &self.context.printer;
        let columns = ["SERVICE", "CONTAINER", "PORTS", "VOLUMES"].map(Column::new);
        printer.say_lines(&show::table(&columns, &survey.rows, printer::stderr_width()));
        printer.say("");
        for note in &survey.notes {
            printer.say(&format!("{} {note}", printer::Paint::Cyan.on("note:")));
        }
    }

    /// Waits until it is clear who runs the project. Returns an error if that is Docker Compose.
    async fn follow(&self) -> Result<Option<CliError>, CliError> {
        let Self { app, client, context, .. } = self;
        let mut progress = Bars::new(&context.printer);
        let (mut heard, mut last, mut excerpt) = (Instant::now(), None, None);
        let stage = loop {
            match self.fetch_state().await {
                Ok((stage, detail)) => {
                    heard = Instant::now();
                    if let Some(detail) = &detail {
                        progress.update(detail);
                        if failed_replicas(detail).next().is_some() {
                            // A failed replica's container is removed soon.
                            excerpt = failure_logs(client, detail).await.or(excerpt);
                        }
                    }
                    last = detail.or(last);
                    match stage {
                        None | Some(AdoptionStage::Returned(_)) => break stage,
                        Some(AdoptionStage::Trying | AdoptionStage::Returning(_)) => {}
                    }
                }
                Err(error) if is_transient(&error) && heard.elapsed() < RESPONSE_TIMEOUT => {
                    context.printer.detail(&error.to_string());
                }
                Err(error) => return Err(error.into()),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        progress.finish(last.as_ref().filter(|_| stage.is_none()));
        let Some(AdoptionStage::Returned(reason)) = stage else { return Ok(None) };
        let message = format!("cannot take over project `{app}`: {reason}");
        let error = CliError::user(message)
            .hint("its old containers are running again; correct the Compose file, then try again");
        Ok(Some(CliError { excerpt, ..error }))
    }

    async fn fetch_state(&self) -> Result<(Option<AdoptionStage>, Option<AppDetail>), ClientError> {
        let stage = self.client.adoption(&self.app).await?;
        Ok((stage, if_found(self.client.app(&self.app).await)?))
    }

    /// Removes the app from the cluster.
    async fn remove(&self) -> Result<(), CliError> {
        let current = self.client.revision(&self.app).await?;
        let removal = muster_api::edits::removal(&current, false, crate::args::now());
        let request = SubmitRequest::new(removal, Some(current.id().clone()), "adopt");
        self.client.submit(&request).await?;
        Ok(())
    }

    /// Allows the services to run on other hosts, and reports the result.
    async fn release(&self, host: &HostId, containers: &[ComposeContainer]) -> CliResult {
        let Self { app, client, context, .. } = self;
        let current = client.revision(app).await?;
        let mut revision = load::with_origin(load::edit_revision(&current)?, "adopt");
        let pin = host_constraint(host);
        for deployment in revision.deployments.values_mut() {
            deployment.placement.constraints.retain(|constraint| *constraint != pin);
        }
        let request = SubmitRequest::new(revision, Some(current.id().clone()), "adopt");
        let applied = apply(context, client, request, Wait::Ready(RESPONSE_TIMEOUT)).await?;
        submit::finish(&applied, app.as_str(), context)?;
        let old = show::count(containers.len(), "old container");
        context.printer.say(&format!(
            "muster now runs project `{app}`: use `muster up` instead of `docker compose up`; {old} \
             stay stopped until you run `muster adopt --clean {app}`"
        ));
        Ok(Outcome::Done)
    }
}

/// Returns a constraint that only this host satisfies.
fn host_constraint(host: &HostId) -> Constraint {
    Constraint { attribute: "node.id".to_owned(), equal: true, value: host.to_string() }
}

/// Keeps all services on the host with the old containers.
fn pin_to_host(host: &HostId, translation: &mut Translation) {
    for deployment in translation.revision.deployments.values_mut() {
        deployment.placement.constraints.push(host_constraint(host));
    }
}
