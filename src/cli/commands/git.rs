//! `muster git`: apps that follow a Git branch.

mod add;
#[cfg(target_os = "linux")]
mod checkout;
mod monorepo;
mod status;
mod wait;
mod webhook;

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::stored;
use crate::errors::{CliError, CliResult};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::terminal;
use muster_api::{ApproveCommit, RepositoryUrl, short_commit};
use muster_model::AppName;
use wait::WaitArgs;

/// Keep an app at a Git branch
///
/// The cluster polls the repository, and deploys each new commit like `muster up`.
#[derive(Debug, clap::Args)]
pub(crate) struct GitArgs {
    #[command(subcommand)]
    command: GitCommand,
}

#[derive(Debug, clap::Subcommand)]
enum GitCommand {
    #[command(alias = "git")]
    Add(Box<add::AddArgs>),
    /// List the apps that follow a branch
    Ls,
    /// Show the running commit, drift, and any pending plan
    Status {
        /// Name of the app
        app: String,
    },
    /// Deploy the commit that waits for approval
    ///
    /// Shows its plan and asks for confirmation, unless the commit is named.
    Approve {
        /// Name of the app
        app: String,
        /// Only approve this commit, without confirmation
        commit: Option<String>,
        /// Do not ask for confirmation
        #[arg(short = 'y', long)]
        yes: bool,
        #[command(flatten)]
        wait: WaitArgs,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Check the branch now, and undo manual changes
    ///
    /// Retries a commit that failed. A commit that waits for approval keeps waiting.
    Sync {
        /// Name of the app
        app: String,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Stop following the branch; the app keeps running
    Rm {
        /// Name of the app, or the URL of a repository that is followed with `--all`
        app: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
    Webhook(webhook::WebhookArgs),
    /// Plan or apply a checkout for an agent
    #[command(hide = true)]
    #[cfg(target_os = "linux")]
    Checkout {
        /// Apply changes to data that `up` would ask about
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) async fn run(args: GitArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let client = context.client();
    match args.command {
        GitCommand::Add(args) => add::run(*args, global, context).await,
        GitCommand::Ls => status::list(context).await,
        GitCommand::Status { app } => status::show(&AppName::new(app), context).await,
        GitCommand::Approve { app, commit, yes, wait, dry_run } => {
            let app = AppName::new(app);
            let commit = confirm_commit(&app, commit, yes || dry_run.is_set(), context).await?;
            if dry_run.is_set() {
                let change = format!("approve commit {} for app `{app}`", short_commit(&commit));
                return dry_run::finish(&[change], context);
            }
            let accepted = client.approve_git(&app, &ApproveCommit { commit }).await?;
            stored::report(accepted.stored, "the commit is approved", context);
            wait.until_done(&app, accepted, context).await
        }
        GitCommand::Sync { app, wait } => {
            let app = AppName::new(app);
            let accepted = client.sync_git(&app).await?;
            stored::report(accepted.stored, "asked the cluster to check the repository", context);
            wait.until_done(&app, accepted, context).await
        }
        GitCommand::Rm { app, dry_run } if dry_run.is_set() => {
            let known: Vec<String> = match app.contains(['/', ':']) {
                true => client.monorepos().await?.into_iter().map(|one| one.url).collect(),
                false => {
                    client.git_sources().await?.iter().map(|one| one.app.to_string()).collect()
                }
            };
            dry_run::remove("Git source", &app, known, context)
        }
        GitCommand::Rm { app: url, dry_run: _ } if url.contains(['/', ':']) => {
            let removed = client.remove_monorepo(&RepositoryUrl { url }).await?;
            let outcome = stored::finish(removed, "the Git source was removed", context);
            context.printer.say("its apps are unchanged; `muster down -p APP` removes one");
            outcome
        }
        GitCommand::Webhook(args) => webhook::run(args, context).await,
        GitCommand::Rm { app, dry_run: _ } => {
            let removed = client.remove_git(&AppName::new(&app)).await?;
            let message = format!("the Git source for `{app}` was removed");
            let outcome = stored::finish(removed, &message, context);
            context
                .printer
                .say(&format!("the app is unchanged; `muster down -p {app}` removes it"));
            outcome
        }
        #[cfg(target_os = "linux")]
        GitCommand::Checkout { yes } => checkout::run(yes, context).await,
    }
}

/// Shows the plan of the pending commit, and returns the commit that the user approves.
async fn confirm_commit(
    app: &AppName,
    named: Option<String>,
    yes: bool,
    context: &Context,
) -> Result<String, CliError> {
    context.set_interrupt_hint("nothing was changed");
    let view = context.client().git_source(app).await?;
    let is_meant = |pending: &String| {
        named.as_ref().is_none_or(|it| pending.starts_with(&it.to_ascii_lowercase()))
    };
    let Some((pending, plan)) = view.pending_commit.filter(is_meant).zip(view.pending_plan) else {
        // The agent knows whether a failed commit only lacks an approval.
        if let Some(commit) = named {
            context.set_interrupt_hint(wait::status_hint(app));
            return Ok(commit);
        }
        if let Some(error) = view.error.filter(|_| view.blocked) {
            return Err(wait::failure(&error));
        }
        return Err(CliError::user(format!("no commit of app `{app}` is waiting for approval"))
            .hint(format!("check with `muster git status {app}`")));
    };
    let subject = view.pending_subject.unwrap_or_default();
    context.printer.say(&format!("pending commit {}: {subject}", short_commit(&pending)));
    status::print_plan(&plan, context);
    terminal::confirm(yes || named.is_some(), &context.printer).await?;
    context.set_interrupt_hint(wait::status_hint(app));
    Ok(named.unwrap_or(pending))
}
