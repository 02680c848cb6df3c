//! `muster git ls` and `muster git status`.

use data_encoding::{BASE64, BASE64_NOPAD};
use sha2::{Digest, Sha256};

use crate::deploy::submit;
use crate::errors::{CliError, CliResult, Outcome, if_found};
use crate::ui::show::Column;
use crate::ui::{printer, show, wrap};
use crate::{Context, args};
use muster_api::client::Client;
use muster_api::{GitPlan, GitState, GitView, short_commit};
use muster_model::AppName;

/// Width of the labels of `status`.
const LABEL_WIDTH: usize = 10;

pub(super) async fn list(context: &Context) -> CliResult {
    let all = context.client().git_sources().await?;
    let columns = [
        Column::new("APP"),
        Column::new("STATE"),
        Column::new("RUNNING"),
        Column::new("LATEST"),
        Column::new("BRANCH"),
        Column::new("CHECKED").optional(1),
        Column::new("REPOSITORY").optional(2),
    ];
    context.print_list(&all, |git| git.app.as_str(), &columns, row)?;
    for git in &all {
        if let Some(error) = git.error.as_deref().and_then(|error| error.lines().next()) {
            context.printer.warn(&format!("app `{}`: {error}", git.app));
        }
    }
    // Older agents do not know the request.
    let monorepos = if_found(context.client().monorepos().await)?.unwrap_or_default();
    for monorepo in &monorepos {
        let url = &monorepo.url;
        // If the monorepo has apps, they show the error.
        if let Some(error) = monorepo.error.as_ref().filter(|_| monorepo.apps.is_empty()) {
            context.printer.warn(&format!("`{url}`: {}", error.lines().next().unwrap_or_default()));
        }
        for (folder, problem) in &monorepo.problems {
            let mut lines = problem.lines();
            context.printer.warn(&format!(
                "folder `{folder}` of `{url}`: {}",
                lines.next().unwrap_or_default()
            ));
            lines.for_each(|line| context.printer.say(line));
        }
        print_notes(&monorepo.notes, context);
    }
    if all.is_empty() && monorepos.is_empty() {
        context.printer.say("no app follows a branch; add one with `muster git add URL`");
    }
    Ok(Outcome::Done)
}

fn row(view: &GitView) -> Vec<String> {
    let commit = |id: &Option<String>| show::or_dash(id.as_deref().map_or("", short_commit));
    vec![
        view.app.to_string(),
        state_label(view.state).to_owned(),
        commit(&view.running_commit),
        commit(&view.latest_commit),
        view.branch.clone(),
        show::or_dash(&view.checked.map(ago).unwrap_or_default()),
        view.url.clone(),
    ]
}

fn state_label(state: GitState) -> &'static str {
    match state {
        GitState::Syncing => "syncing",
        GitState::Failed => "failed",
        GitState::Pending => "pending",
        GitState::Drifted => "drifted",
        GitState::Progressing => "progressing",
        GitState::Synced => "synced",
    }
}

fn ago(time: u64) -> String {
    format!("{} ago", show::age(args::now().0.saturating_sub(time)))
}

pub(super) async fn show(app: &AppName, context: &Context) -> CliResult {
    let view = context.client().git_source(app).await?;
    if context.json {
        return context.finish_with_json(&view);
    }
    let width = printer::stdout_width().map_or(usize::MAX, usize::from);
    for (label, text) in fields(&view) {
        for (index, line) in text.lines().enumerate() {
            let label = if index == 0 { label } else { "" };
            let line = format!("{label:LABEL_WIDTH$}{}", printer::line(line));
            context.printer.data(&wrap::lines(&line, LABEL_WIDTH, width).join("\n"))?;
        }
    }
    if let Some(plan) = &view.pending_plan {
        if !plan.changes.is_empty() {
            let table = show::plan(&plan.changes, printer::stdout_width());
            context.printer.data(&format!("\n{table}\n"))?;
        }
        print_summary(plan, context);
    }
    print_next_steps(&view, context);
    Ok(Outcome::Done)
}

/// Returns the labels and texts of `status`. Empty texts are not shown.
fn fields(view: &GitView) -> Vec<(&'static str, String)> {
    let commit = |id: &Option<String>, subject: &Option<String>| {
        let subject = subject.as_ref().map(|subject| format!(" {subject}")).unwrap_or_default();
        id.as_ref().map(|id| format!("{}{subject}", short_commit(id))).unwrap_or_default()
    };
    let checked = view.checked.map(|time| format!(", last {}", ago(time))).unwrap_or_default();
    let every = jiff::SignedDuration::from_secs(view.every_seconds.try_into().unwrap_or(i64::MAX));
    vec![
        ("app", view.app.to_string()),
        ("state", state_label(view.state).to_owned()),
        ("url", view.url.clone()),
        ("branch", view.branch.clone()),
        ("path", view.path.clone()),
        ("rights", if view.confined { "confined to the app" } else { "" }.to_owned()),
        ("polled", format!("every {every:#} by {}{checked}", view.host)),
        ("running", show::or_dash(&commit(&view.running_commit, &view.running_subject))),
        ("approver", view.approved_by.clone().unwrap_or_default()),
        ("latest", commit(&view.latest_commit, &None)),
        ("pending", commit(&view.pending_commit, &view.pending_subject)),
        ("drift", view.drift.join("\n")),
        ("error", view.error.clone().unwrap_or_default()),
        ("notes", view.notes.join("\n")),
    ]
}

/// Prints the commands that approve a pending commit and undo drift.
pub(super) fn print_next_steps(view: &GitView, context: &Context) {
    let app = &view.app;
    if let Some(commit) = view.pending_commit.as_deref().map(short_commit) {
        context.printer.say(&format!(
            "commit {commit} is waiting for approval: run `muster git approve {app} {commit}`"
        ));
    }
    if !view.drift.is_empty() {
        context.printer.say(&format!("undo the manual changes with `muster git sync {app}`"));
    }
}

/// Prints a plan to standard error.
pub(super) fn print_plan(plan: &GitPlan, context: &Context) {
    submit::show_changes(&plan.changes, context);
    print_summary(plan, context);
}

fn print_summary(plan: &GitPlan, context: &Context) {
    let summary = match (show::plan_summary(&plan.changes), plan.more_changes) {
        (summary, _) if summary.is_empty() => "no replica would change".to_owned(),
        (summary, 0) => summary,
        (summary, n_more) => format!("{summary}, and {n_more} more"),
    };
    context.printer.say(&format!("app `{}`: {summary}", plan.app));
    print_notes(&plan.notes, context);
}

/// Returns true if the repository at `url` would change a running app that follows no branch yet, or get folders that
/// hold the data of another source.
pub(super) async fn takes_over(
    plan: &GitPlan,
    url: &str,
    client: &Client,
) -> Result<bool, CliError> {
    let source = client.git_sources().await?.into_iter().find(|git| git.app == plan.app);
    if plan.changes.is_empty() || source.as_ref().is_some_and(|source| source.url == url) {
        return Ok(false);
    }
    if source.is_none() {
        if plan.from.is_some() && client.apps().await?.iter().any(|app| app.app == plan.app) {
            return Ok(true);
        }
        if !plan.changes.iter().any(|change| change.subject.starts_with("folder ")) {
            return Ok(false);
        }
    }
    let all = client.volumes().await?;
    let mut volumes = all.hosts.iter().flat_map(|host| &host.volumes);
    Ok(volumes.any(|it| it.folder.is_some() && it.volume.app.as_ref() == Some(&plan.app)))
}

/// Prints the newest commit of a branch with its subject, and the keys of an SSH server that are trusted from now on.
pub(super) fn print_commit(
    (branch, commit, subject): (&str, &str, &str),
    known_hosts: Option<&str>,
    context: &Context,
) {
    for key in known_hosts.iter().flat_map(|keys| keys.lines()).filter_map(fingerprint) {
        context.printer.say(&format!("trusting the key of the SSH server: {key}"));
    }
    context.printer.say(&format!("branch `{branch}` is at {}: {subject}", short_commit(commit)));
}

/// Prints notes to standard error.
pub(super) fn print_notes(notes: &[String], context: &Context) {
    for note in notes {
        context.printer.say(&format!("{} {note}", printer::Paint::Cyan.on("note:")));
    }
}

/// Returns the type and fingerprint of a line of `known_hosts`, as `ssh-keygen -l` prints it.
fn fingerprint(line: &str) -> Option<String> {
    let mut words = line.split_whitespace().skip(1);
    let (kind, key) = (words.next()?, BASE64.decode(words.next()?.as_bytes()).ok()?);
    Some(format!("{kind} SHA256:{}", BASE64_NOPAD.encode(&Sha256::digest(key))))
}
