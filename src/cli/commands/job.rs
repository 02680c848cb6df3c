//! `muster job`.

use futures_util::StreamExt;
use jiff::Timestamp;

use super::run::parse_variables;
use crate::Context;
use crate::args::{ProjectArgs, ProjectArgsLong};
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::follow_run::{attach, logs_query, outcome};
use crate::ui::show;
use crate::ui::show::Column;
use muster_api::client::ClientError;
use muster_api::{ForgetRun, JobView, RunName, RunView, StartRun, one_of};
use muster_model::{AppName, Extras, RunState, ServiceName};

/// Manage jobs and their runs
#[derive(Debug, clap::Args)]
pub(crate) struct JobArgs {
    #[command(subcommand)]
    command: JobCommand,
}

#[derive(Debug, clap::Subcommand)]
enum JobCommand {
    /// List jobs, or the runs of one job
    Ls(LsArgs),
    /// Run a job now
    Run(StartArgs),
    /// Print the output of a run, by default of the last one
    Logs(LogsArgs),
    /// Delete a run with its output; stop it first if it is active
    Rm(RmArgs),
}

#[derive(Debug, clap::Args)]
struct LsArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Job, or `SERVICE-run` for containers of `muster run`
    #[arg(value_name = "JOB")]
    job: Option<String>,
}

#[derive(Debug, clap::Args)]
struct StartArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Print its output until it ends, and return its exit code
    #[arg(long)]
    wait: bool,
    /// Set a variable; without a value, use that of this machine
    #[arg(short, long = "env", value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// Name of the job
    #[arg(value_name = "JOB")]
    job: String,
}

#[derive(Debug, clap::Args)]
struct LogsArgs {
    #[command(flatten)]
    project: ProjectArgsLong,
    /// Continue with new output until it ends
    #[arg(short = 'f', long)]
    follow: bool,
    /// Job, or `SERVICE-run` for containers of `muster run`
    #[arg(value_name = "JOB")]
    job: String,
    /// Number of the run
    #[arg(value_name = "RUN")]
    run: Option<u32>,
}

#[derive(Debug, clap::Args)]
struct RmArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Job, or `SERVICE-run` for containers of `muster run`
    #[arg(value_name = "JOB")]
    job: String,
    /// Number of the run
    #[arg(value_name = "RUN")]
    run: u32,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn run(args: JobArgs, global: ProjectArgs, context: &Context) -> CliResult {
    match args.command {
        JobCommand::Ls(args) => ls(args, global, context).await,
        JobCommand::Run(args) => start(args, global, context).await,
        JobCommand::Logs(args) => logs(args, global, context).await,
        JobCommand::Rm(args) => rm(args, global, context).await,
    }
}

async fn ls(args: LsArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    let jobs = context.client().jobs(&app).await?;
    let Some(name) = args.job else {
        let columns = [
            Column::new("JOB"),
            Column::wrapping("TRIGGERS"),
            Column::wrapping("LAST RUN"),
            Column::new("NEXT"),
            Column::wrapping("LEFT OUT"),
        ];
        context.print_list(&jobs, |job| job.name.as_str(), &columns, job_row)?;
        if jobs.is_empty() {
            context.printer.say(&format!("app `{app}` has no jobs"));
        }
        return Ok(Outcome::Done);
    };
    let job = find(jobs, &app, &name)?;
    let columns = [
        Column::new("RUN"),
        Column::new("STATE"),
        Column::wrapping("CAUSE"),
        Column::new("HOST"),
        Column::new("BEGAN"),
        Column::new("TOOK"),
        Column::new("EXIT"),
        Column::wrapping("REASON"),
    ];
    let runs: Vec<(String, &RunView)> =
        job.runs.iter().map(|run| (run.run.to_string(), run)).collect();
    if context.json {
        return context.finish_with_json(&job.runs);
    }
    context.print_list(&runs, |(number, _)| number, &columns, |(_, run)| run_row(run))?;
    if runs.is_empty() {
        context.printer.say(&format!("job `{name}` has not run yet"));
    }
    Ok(Outcome::Done)
}

/// Returns a job by name.
///
/// # Errors
///
/// If the app does not have it.
fn find(jobs: Vec<JobView>, app: &AppName, name: &str) -> Result<JobView, CliError> {
    let known: Vec<String> = jobs.iter().map(|job| job.name.to_string()).collect();
    jobs.into_iter().find(|job| job.name.as_str() == name).ok_or_else(|| {
        CliError::user(format!("app `{app}` has no job `{name}`"))
            .hint(one_of(name, known.iter().map(String::as_str)))
    })
}

fn job_row(job: &JobView) -> Vec<String> {
    let mut triggers: Vec<String> =
        job.schedules.iter().map(|schedule| schedule.text.clone()).collect();
    if job.manual {
        triggers.insert(0, "manual".to_owned());
    }
    let last = job.runs.first().map(|run| match (run.ended, run.state.is_over()) {
        (Some(ended), true) => format!("{} {} {}", run.run, run.state, time(ended)),
        (_, _) => format!("{} {}", run.run, run.state),
    });
    let next = job.schedules.iter().filter_map(|schedule| schedule.next).min();
    let left_out = job.left_out.as_ref().map(|run| format!("{}: {}", time(run.at), run.why));
    vec![
        job.name.to_string(),
        show::or_dash(&triggers.join(", ")),
        show::or_dash(&last.unwrap_or_default()),
        show::or_dash(&next.map(time).unwrap_or_default()),
        show::or_dash(&left_out.unwrap_or_default()),
    ]
}

fn run_row(run: &RunView) -> Vec<String> {
    let cause = match (run.due, &run.asked_by) {
        (Some(due), _) => format!("due {}", time(due)),
        (None, Some(by)) => format!("asked by {by}"),
        (None, None) => String::new(),
    };
    let took = run.began.zip(run.ended).map(|(start, ended)| ended.saturating_sub(start));
    vec![
        run.run.to_string(),
        run.state.to_string(),
        cause,
        show::or_dash(&run.host),
        show::or_dash(&run.began.map(time).unwrap_or_default()),
        show::or_dash(&took.map(show::age).unwrap_or_default()),
        show::or_dash(&run.exit_code.map(|code| code.to_string()).unwrap_or_default()),
        show::or_dash(run.reason.as_deref().unwrap_or_default()),
    ]
}

/// Formats a Unix time in UTC, like schedules.
fn time(seconds: u64) -> String {
    let at = i64::try_from(seconds).ok().and_then(|at| Timestamp::from_second(at).ok());
    at.map(|at| at.to_string()).unwrap_or_default()
}

async fn start(args: StartArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was run");
    let app = load::app_name(&global.merge(args.project))?;
    let client = context.client();
    find(client.jobs(&app).await?, &app, &args.job)?;
    let request = StartRun {
        app: app.clone(),
        of: ServiceName::new(&args.job),
        command: None,
        entrypoint: None,
        environment: parse_variables(&args.env)?,
        user: None,
        working_dir: None,
        attended: None,
        extras: Extras::default(),
    };
    let start = client.start_run(&request).await?;
    let hint = format!("show its output with `muster job logs {} {}`", start.name, start.run);
    context.set_interrupt_hint(format!("run {} continues; {hint}", start.run));
    if args.wait {
        return outcome(&attach(context, &client, &app, &start).await?);
    }
    context.print_if_json(&start)?;
    context.printer.say(&format!("started run {} of job `{}`; {hint}", start.run, start.name));
    Ok(Outcome::Done)
}

async fn logs(args: LogsArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    let client = context.client();
    let job = find(client.jobs(&app).await?, &app, &args.job)?;
    let start = |run: &&RunView| run.state != RunState::Announced && run.state != RunState::Queued;
    let run = match args.run {
        Some(number) => job.runs.iter().find(|run| run.run == number),
        None => job.runs.iter().find(start),
    };
    let Some(run) = run else {
        let message = match args.run {
            Some(number) => format!("job `{}` has no run {number}", args.job),
            None => format!("job `{}` has not run yet", args.job),
        };
        let hint = format!("list its runs with `muster job ls {}`", args.job);
        return Err(CliError::user(message).hint(hint));
    };
    let name = RunName { name: job.name.clone(), run: run.run };
    if args.follow && !run.state.is_over() {
        attach(context, &client, &app, &name).await?;
        return Ok(Outcome::Done);
    }
    let mut lines = client.logs(&logs_query(&app, &name, false)).await?;
    while let Some(line) = lines.next().await {
        let line = line.map_err(ClientError::Refused)?;
        context.print_output(&line)?;
    }
    Ok(Outcome::Done)
}

async fn rm(args: RmArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    if args.dry_run.is_set() {
        let job = find(context.client().jobs(&app).await?, &app, &args.job)?;
        dry_run::require("run", &args.run.to_string(), job.runs.iter().map(|run| run.run))?;
        return dry_run::finish(
            &[format!("remove run {} of job `{}`", args.run, job.name)],
            context,
        );
    }
    let request = ForgetRun { app, name: ServiceName::new(&args.job), run: args.run };
    let removed = context.client().forget_run(&request).await?;
    context.print_if_json(&removed)?;
    let RunName { name, run } = removed;
    context.printer.say(&format!("removed run {run} of job `{name}`"));
    Ok(Outcome::Done)
}
