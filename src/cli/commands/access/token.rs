//! `muster access token`.

use std::time::Duration;

use crate::args::ProjectArgs;
use crate::connection::remote::TOKEN_VARIABLE;
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::reconnect::warn_unresponsive;
use crate::ui::show;
use crate::ui::show::Column;
use crate::{Context, args};
use muster_api::{DeployTokenRequest, RemoveToken, TokenRequest, TokenView};
use muster_model::AppName;
use muster_swarm::{DeployToken, Token, TokenError};

/// Manage tokens for new hosts and CI jobs, and invitations
#[derive(Debug, clap::Args)]
pub(crate) struct TokenArgs {
    #[command(subcommand)]
    command: TokenCommand,
}

#[derive(Debug, clap::Subcommand)]
enum TokenCommand {
    /// Print a token for a new host, or with `-p` for a CI job
    ///
    /// With a deploy token in `MUSTER_DEPLOY_TOKEN`, commands have the role `deployer` in that app,
    /// and need no context.
    Create {
        /// Create a deploy token for this app
        #[arg(short = 'p', long, value_name = "NAME", conflicts_with = "reusable")]
        project_name: Option<String>,
        /// Name of the deploy token in the history and the audit log [default: APP-ci]
        #[arg(long, value_name = "NAME", requires = "project_name")]
        name: Option<String>,
        /// Number of hosts that can join with it
        #[arg(long, value_name = "N", default_value_t = 1,
              value_parser = clap::value_parser!(u32).range(1..=1000))]
        reusable: u32,
        /// How long it is valid. For a deploy token, the default is 365d
        #[arg(long, value_name = "TIME", default_value = "15m", value_parser = args::duration,
              default_value_if("project_name", clap::builder::ArgPredicate::IsPresent, "365d"))]
        ttl: Duration,
    },
    /// List join tokens, deploy tokens and invitations
    ///
    /// It asks all hosts, and never shows a secret.
    Ls,
    /// Revoke a token or an invitation
    ///
    /// Hosts and people that have already used it keep their access. A deploy token stops working on all
    /// hosts.
    Rm {
        /// An id from `muster access token ls`, the name of a deploy token, or the token itself
        token: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

pub(crate) async fn run(args: TokenArgs, global: ProjectArgs, context: &Context) -> CliResult {
    match args.command {
        TokenCommand::Create { project_name: Some(app), name, ttl, reusable: _ } => {
            create_for_ci(AppName::new(app), name, ttl, context).await
        }
        TokenCommand::Create { project_name: None, name: _, ttl, reusable } => {
            if global.rest.project_name.is_some() {
                context
                    .printer
                    .warn("this token admits a host; for a deploy token, put `-p` after `create`");
            }
            create(reusable, ttl, context).await
        }
        TokenCommand::Ls => list(context).await,
        TokenCommand::Rm { token, dry_run } => remove(token, dry_run, context).await,
    }
}

async fn create(uses: u32, ttl: Duration, context: &Context) -> CliResult {
    if ttl.as_secs() == 0 {
        return Err(CliError::user("a token must be valid for at least a second"));
    }
    let request = TokenRequest { ttl_seconds: ttl.as_secs(), uses };
    let token = context.client().create_token(&request).await?;
    if context.json {
        return context.finish_with_json(&token);
    }
    context.printer.data(&token.token)?;
    let time = show::age(token.ttl_seconds);
    let hosts = match token.uses {
        1 => "one host".to_owned(),
        uses => show::count(uses as usize, "host"),
    };
    context.printer.say(&format!(
        "valid for {hosts}, for {time}; on that host, run `muster agent install`, then `muster cluster join TOKEN`"
    ));
    Ok(Outcome::Done)
}

async fn create_for_ci(
    app: AppName,
    name: Option<String>,
    ttl: Duration,
    context: &Context,
) -> CliResult {
    context.set_interrupt_hint("it may have been created; check with `muster access token ls`");
    let name = name.unwrap_or_else(|| format!("{app}-ci"));
    let request = DeployTokenRequest { app, name, ttl_seconds: ttl.as_secs() };
    let (client, app) = (context.client(), &request.app);
    let issued = client.create_deploy_token(&request).await?;
    super::roles::warn_if_restricted(app, context).await;
    if context.json {
        return context.finish_with_json(&issued);
    }
    context.printer.data(&issued.token)?;
    let (app, name, expires) = (request.app, request.name, show::time(issued.expires));
    context.printer.say(&format!(
        "can deploy app `{app}` until {expires}; set it as `{TOKEN_VARIABLE}` in the CI job, and \
         revoke it with `muster access token rm {name}`"
    ));
    Ok(Outcome::Done)
}

async fn list(context: &Context) -> CliResult {
    let all = context.client().tokens().await?;
    let columns = ["ID", "FOR", "EXPIRES", "CREATED BY", "HOST"].map(Column::new);
    context.print_list(&all.tokens, |token| &token.id, &columns, row)?;
    warn_unresponsive(&context.printer, &all.silent);
    Ok(Outcome::Done)
}

fn row(token: &TokenView) -> Vec<String> {
    let admits = match (&token.name, token.role, &token.project) {
        (Some(name), _, Some(project)) => format!("{name} (deploys {project})"),
        (Some(name), Some(role), None) => format!("{name} ({role})"),
        (_, _, _) => show::count(token.uses_left as usize, "host"),
    };
    let (expires, created_by) = (show::time(token.expires), show::or_dash(&token.created_by));
    vec![token.id.clone(), admits, expires, created_by, token.host.clone()]
}

async fn remove(token: String, dry_run: DryRun, context: &Context) -> CliResult {
    let id = match token.parse::<Token>() {
        Ok(token) => token.id(),
        Err(TokenError::NotAToken) if DeployToken::has_prefix(&token) => {
            let damaged = CliError::user("the deploy token is damaged")
                .hint("use its id from `muster access token ls`");
            DeployToken::parse(&token).ok_or(damaged)?.credentials.id().to_string()
        }
        Err(TokenError::NotAToken) => token,
        Err(error) => return Err(CliError::user(error.to_string()).hint(error.hint())),
    };
    if dry_run.is_set() {
        let all = context.client().tokens().await?;
        warn_unresponsive(&context.printer, &all.silent);
        let is_named = |one: &&TokenView| one.project.is_some() && one.name.as_ref() == Some(&id);
        // The error does not repeat the argument, which may be a damaged secret.
        let found =
            all.tokens.iter().find(|one| one.id == id || is_named(one)).ok_or_else(|| {
                CliError::user("there is no such token")
                    .hint("list them with `muster access token ls`")
            })?;
        return dry_run::finish(&[format!("revoke {}", describe(found))], context);
    }
    context.set_interrupt_hint("it may have been revoked; check with `muster access token ls`");
    let removed = context.client().remove_token(&RemoveToken { id }).await?;
    context.print_if_json(&removed)?;
    context.printer.say(&format!("revoked {}", describe(&removed)));
    Ok(Outcome::Done)
}

fn describe(token: &TokenView) -> String {
    let TokenView { id, name, project, host, .. } = token;
    match name {
        Some(name) if project.is_some() => format!("deploy token `{name}`"),
        Some(name) => format!("invitation `{id}` for `{name}` on host `{host}`"),
        None => format!("token `{id}` on host `{host}`"),
    }
}
