//! `muster git add --all`: shows the plans of all folders, and waits until their apps run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use futures_util::{StreamExt, stream};

use super::status;
use super::wait::{WaitArgs, failure};
use crate::Context;
use crate::deploy::stored;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::progress_line::ProgressLine;
use crate::ui::{show, terminal};
use muster_api::{GitRequest, MonorepoAccepted, MonorepoPreview, MonorepoRequest, MonorepoView};

/// Maximum number of apps that are watched at the same time.
const WATCHED_MAX: usize = 8;
const STATUS_HINT: &str = "the deployment continues in the background; check with `muster git ls`";

pub(super) struct Options {
    pub(super) dry_run: bool,
    pub(super) yes: bool,
    pub(super) wait: WaitArgs,
}

pub(super) async fn follow(request: GitRequest, options: &Options, context: &Context) -> CliResult {
    let client = context.client();
    let preview = client.plan_monorepo(&request).await?;
    if options.dry_run {
        context.print_if_json(&preview)?;
    }
    let MonorepoPreview { branch, commit, subject, plans, problems, notes, known_hosts } = preview;
    status::print_commit((&branch, &commit, &subject), known_hosts.as_deref(), context);
    plans.values().for_each(|plan| status::print_plan(plan, context));
    status::print_notes(&notes, context);
    if options.dry_run || plans.is_empty() && !problems.is_empty() {
        return finish(folder_errors(&problems));
    }
    let mut changed = Vec::new();
    for plan in plans.values().filter(|_| !request.approve) {
        changed.extend(
            status::takes_over(plan, &request.url, &client).await?.then(|| plan.app.clone()),
        );
    }
    if !changed.is_empty() {
        context.printer.say(&format!(
            "this will take over existing apps and their data: {}",
            show::quoted_list(&changed)
        ));
        terminal::confirm(options.yes, &context.printer).await?;
    }
    context.set_interrupt_hint(STATUS_HINT);
    let known_hosts = request.known_hosts.clone().or(known_hosts);
    let settings = GitRequest { branch: Some(branch), known_hosts, ..request };
    let take_over: BTreeSet<_> =
        plans.into_values().filter(|plan| plan.from.is_some()).map(|plan| plan.app).collect();
    let set = client.set_monorepo(&MonorepoRequest { settings, take_over }).await?;
    stored::report(set.accepted.stored, "the Git source is stored", context);
    if options.wait.detach {
        context.printer.say(STATUS_HINT);
        context.print_if_json(&set)?;
        return finish(folder_errors(&problems));
    }
    until_done(&set, &options.wait, context).await
}

async fn until_done(set: &MonorepoAccepted, wait: &WaitArgs, context: &Context) -> CliResult {
    let (client, start) = (context.client(), Instant::now());
    let line = ProgressLine::new(&context.printer, "repository");
    line.set_message("building and submitting the apps");
    let is_done = |view: &MonorepoView| view.id == set.id && view.handled >= set.accepted.request;
    let view = wait.poll(async || Ok(client.monorepos().await?.into_iter().find(is_done))).await?;
    let late = || {
        CliError::cluster(format!(
            "the apps are still not deployed after {}",
            show::elapsed(wait.timeout)
        ))
    };
    let view = view.ok_or_else(|| late().hint(STATUS_HINT))?;
    let read = view.error.as_deref().map_or(Ok(()), |error| Err(failure(error)));
    line.finish(&read);
    read?;
    let silent = context.silent();
    let apps = stream::iter(view.apps.values()).map(async |app| {
        let line = ProgressLine::new(&context.printer, app.as_str());
        line.set_message("waiting");
        let result = wait.until_done(app, set.accepted, &silent).await.map(drop);
        line.finish(&result);
        result.map_err(|error| error.within(app.as_str()))
    });
    let results: Vec<_> = apps.buffer_unordered(WATCHED_MAX).collect().await;
    let mut errors: Vec<CliError> = results.into_iter().filter_map(Result::err).collect();
    let n_following = view.apps.len() - errors.len();
    errors.extend(folder_errors(&view.problems));
    context.print_if_json(&view)?;
    for app in
        client.git_sources().await?.iter().filter(|one| view.apps.values().any(|it| *it == one.app))
    {
        status::print_next_steps(app, context);
    }
    context.printer.say(&format!(
        "{} following `{}`, {} failed, after {}",
        show::count(n_following, "app"),
        view.branch,
        errors.len(),
        show::elapsed(start.elapsed())
    ));
    finish(errors)
}

fn folder_errors(problems: &BTreeMap<String, String>) -> Vec<CliError> {
    problems.iter().map(|(folder, problem)| failure(problem).within(folder)).collect()
}

fn finish(errors: Vec<CliError>) -> CliResult {
    if errors.is_empty() { Ok(Outcome::Done) } else { Err(CliError::all(errors)) }
}
