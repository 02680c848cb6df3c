//! `muster git add`.

use std::path::PathBuf;
use std::time::Duration;

use super::wait::{WaitArgs, failure, status_hint};
use super::{monorepo, status};
use crate::Context;
use crate::args::{self, CommonProjectArgs, ProjectArgs};
use crate::deploy::stored;
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::{terminal, text_file};
use muster_api::client::ClientError;
use muster_api::{ErrorKind, GitCredential, GitPreview, GitProject, GitRequest};
use muster_model::AppName;
use muster_os::path::with_slashes;

/// Let an app or all folders follow a branch, or replace the settings
///
/// Shows the plan of the newest commit, stores the settings, and waits until the commit runs. Paths
/// of Compose files and env files are relative to `--path`. Everybody who can push to the branch
/// has the rights of an operator, unless you use `--confined` or `--approve`.
#[derive(Debug, clap::Args)]
pub(super) struct AddArgs {
    /// The repository: `https://HOST/PATH`, `git@HOST:PATH`, or on a host also an absolute path
    url: String,
    /// Branch to follow [default: the default branch]
    #[arg(short, long, value_name = "NAME")]
    branch: Option<String>,
    /// Folder or Compose file in the repository [default: its top]
    #[arg(long, value_name = "PATH")]
    path: Option<String>,
    /// Follow each folder in `--path` that has a Compose file, like `muster apply`
    #[arg(long, conflicts_with = "confined")]
    all: bool,
    /// Time between checks for new commits
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = args::duration)]
    every: Duration,
    /// Deploy a commit only after `muster git approve`
    #[arg(long)]
    approve: bool,
    /// Deploy with the rights of a member of the app. Admins of an app may use this
    #[arg(long)]
    confined: bool,
    /// Variable for the Compose file; without a value, that of this shell. Can be repeated
    #[arg(short, long = "env", value_name = "NAME[=VALUE]", value_parser = parse_variable)]
    env: Vec<(String, String)>,
    /// Read an access token for HTTPS from standard input
    #[arg(long, conflicts_with = "ssh_key")]
    token_stdin: bool,
    /// User name for the token [default: git]
    #[arg(long, value_name = "NAME", requires = "token_stdin")]
    username: Option<String>,
    /// Private SSH key without a passphrase, such as a deploy key
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<PathBuf>,
    /// Keys of the SSH server, as `ssh-keyscan` prints them [default: trust the first key]
    #[arg(long, value_name = "FILE")]
    known_hosts: Option<PathBuf>,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before changing an app that follows no branch yet, or dropping `--confined`
    #[arg(short = 'y', long)]
    yes: bool,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    project: ProjectArgs,
}

pub(super) async fn run(args: AddArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let request = args.request(global, context).await?;
    context.printer.say("fetching the latest commit");
    if args.all {
        let options = monorepo::Options { dry_run: args.dry_run, yes: args.yes, wait: args.wait };
        return monorepo::follow(request, &options, context).await;
    }
    let preview = client.plan_git(&request).await.map_err(|error| match error {
        ClientError::Refused(error) if error.message.contains('\n') => failure(&error.message),
        ClientError::Refused(error)
            if error.kind == ErrorKind::Forbidden && !args.confined && !is_path(&args.url) =>
        {
            error.hint("ask an operator; admins of an app can add `--confined`").into()
        }
        error => error.into(),
    })?;
    if args.dry_run && context.json {
        context.printer.json(&preview)?;
    }
    let GitPreview { branch, commit, subject, plan, known_hosts } = preview;
    status::print_commit((&branch, &commit, &subject), known_hosts.as_deref(), context);
    status::print_plan(&plan, context);
    if args.dry_run {
        return Ok(Outcome::Done);
    }
    if !args.approve && status::takes_over(&plan, &request.url, &client).await? {
        context
            .printer
            .say(&format!("this will take over the existing app `{}` and its data", plan.app));
        terminal::confirm(args.yes, &context.printer).await?;
    }
    let app = plan.app;
    if !args.confined && client.git_source(&app).await.is_ok_and(|source| source.confined) {
        context.printer.say(&format!(
            "the source of app `{app}` is confined; without `--confined`, it gets operator privileges"
        ));
        terminal::confirm(args.yes, &context.printer).await?;
    }
    context.set_interrupt_hint(status_hint(&app));
    let known_hosts = request.known_hosts.clone().or(known_hosts);
    let request =
        GitRequest { app: Some(app.clone()), branch: Some(branch), known_hosts, ..request };
    let accepted = client.set_git(&request).await?;
    stored::report(accepted.stored, &format!("the Git source of `{app}` is stored"), context);
    if args.confined {
        crate::commands::access::roles::warn_if_restricted(&app, context).await;
    }
    args.wait.until_done(&app, accepted, context).await
}

impl AddArgs {
    async fn request(
        &self,
        global: ProjectArgs,
        context: &Context,
    ) -> Result<GitRequest, CliError> {
        let ProjectArgs { files, rest } = global.merge(self.project.clone());
        let CommonProjectArgs { project_name, project_directory, profiles, env_files, .. } = rest;
        if project_directory.is_some() {
            let message = "`--app-directory` does not apply to a repository";
            return Err(CliError::new(Kind::Usage, message).hint("use `--path`"));
        }
        let texts = |paths: Vec<PathBuf>| {
            paths.iter().map(|one| with_slashes(&one.to_string_lossy())).collect()
        };
        Ok(GitRequest {
            app: project_name.map(AppName::new),
            url: self.url.clone(),
            branch: self.branch.clone(),
            project: GitProject {
                path: self.path.clone().unwrap_or_default(),
                files: texts(files),
                profiles,
                env_files: texts(env_files),
                variables: self.env.iter().cloned().collect(),
            },
            every_seconds: Some(self.every.as_secs()),
            approve: self.approve,
            confined: self.confined,
            credential: self.credential(context).await?,
            known_hosts: self.known_hosts.as_deref().map(text_file::read).transpose()?,
        })
    }

    async fn credential(&self, context: &Context) -> Result<Option<GitCredential>, CliError> {
        if !self.token_stdin {
            let key = self.ssh_key.as_deref().map(text_file::read).transpose()?;
            return Ok(key.map(GitCredential::SshKey));
        }
        if self.url.starts_with("http://") {
            context.printer.warn("`http://` sends the token without encryption");
        }
        let token = match terminal::can_prompt() {
            true => terminal::prompt(&context.printer, "access token: ", true).await?,
            false => terminal::secret_from_stdin("token")?,
        };
        let username = self.username.clone().unwrap_or_else(|| "git".to_owned());
        Ok(Some(GitCredential::Token { username, token }))
    }
}

/// Returns true for a repository on a host's disk, which no role may choose from elsewhere.
fn is_path(url: &str) -> bool {
    url.starts_with('/') || url.starts_with("file:")
}

/// Parses `NAME=VALUE`, or `NAME` with the value from the environment.
fn parse_variable(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some(("", _)) => Err("the name is missing: use `NAME=VALUE`".to_owned()),
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => match std::env::var(text) {
            Ok(value) => Ok((text.to_owned(), value)),
            Err(_) => Err(format!("`{text}` is not set: export it, or use `{text}=VALUE`")),
        },
    }
}
