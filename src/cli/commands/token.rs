//! `muster token`.

use std::time::Duration;

use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::reconnect::warn_unresponsive;
use crate::ui::show;
use crate::ui::show::Column;
use crate::{Context, args};
use muster_api::{RemoveToken, TokenRequest, TokenView};
use muster_swarm::{Token, TokenError};

/// Create tokens for new hosts; list and revoke tokens and invitations
#[derive(Debug, clap::Args)]
pub(crate) struct TokenArgs {
    #[command(subcommand)]
    command: TokenCommand,
}

#[derive(Debug, clap::Subcommand)]
enum TokenCommand {
    /// Print a token for a new host
    Create {
        /// Number of hosts that can join with it
        #[arg(long, value_name = "N", default_value_t = 1,
              value_parser = clap::value_parser!(u32).range(1..=1000))]
        reusable: u32,
        /// How long it is valid
        #[arg(long, value_name = "TIME", default_value = "15m", value_parser = args::duration)]
        ttl: Duration,
    },
    /// List the tokens for hosts and the invitations for people that can still be used
    ///
    /// It asks all hosts, and never shows a secret.
    Ls,
    /// Revoke a token or an invitation
    ///
    /// Hosts and people that have already used it keep their access.
    Rm {
        /// An id from `muster token ls`, or the token itself
        token: String,
    },
}

pub(crate) async fn run(args: TokenArgs, context: &Context) -> CliResult {
    match args.command {
        TokenCommand::Create { reusable, ttl } => create(reusable, ttl, context).await,
        TokenCommand::Ls => list(context).await,
        TokenCommand::Rm { token } => remove(token, context).await,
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
        "valid for {hosts}, for {time}; on that host, run `muster agent install`, then `muster join TOKEN`"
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
    let admits = match (&token.name, token.role) {
        (Some(name), Some(role)) => format!("{name} ({role})"),
        (_, _) => show::count(token.uses_left as usize, "host"),
    };
    let (expires, created_by) = (show::time(token.expires), show::or_dash(&token.created_by));
    vec![token.id.clone(), admits, expires, created_by, token.host.clone()]
}

async fn remove(token: String, context: &Context) -> CliResult {
    let id = match token.parse::<Token>() {
        Ok(token) => token.id(),
        Err(TokenError::NotAToken) => token,
        Err(error) => return Err(CliError::user(error.to_string()).hint(error.hint())),
    };
    context.set_interrupt_hint("it may have been revoked; check with `muster token ls`");
    let removed = context.client().remove_token(&RemoveToken { id }).await?;
    context.print_if_json(&removed)?;
    let TokenView { id, name, host, .. } = removed;
    context.printer.say(&match name {
        Some(name) => format!("revoked invitation `{id}` for `{name}` on host `{host}`"),
        None => format!("revoked token `{id}` on host `{host}`"),
    });
    Ok(Outcome::Done)
}
