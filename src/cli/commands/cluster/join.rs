//! `muster cluster join`.

use std::io::{BufRead, Read};

use super::init;
use crate::errors::{CliError, CliResult, Outcome};
use crate::{Context, args};
use muster_api::JoinRequest;

/// Maximum length of a token in bytes.
const TOKEN_MAX: u64 = 16 * 1024;

/// Add this host to a cluster
#[derive(Debug, clap::Args)]
pub(crate) struct JoinArgs {
    /// Token that `muster access token create` printed; `-` reads it from standard input
    token: String,
    /// Name of this host [default: its host name]
    #[arg(long)]
    name: Option<String>,
    /// Address or DNS name where other hosts reach this one; can be repeated [default: the address they see]
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',')]
    advertise: Vec<String>,
    /// Label for placement; can be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = args::label)]
    labels: Vec<(String, String)>,
}

pub(crate) async fn run(args: JoinArgs, context: &Context) -> CliResult {
    let (advertise, advertise_more) = args::split_advertised(args.advertise);
    let request = JoinRequest {
        token: read_token(args.token)?,
        name: args.name,
        advertise,
        advertise_more,
        labels: args::labels(args.labels),
    };
    context.set_interrupt_hint("the agent may have joined; check with `muster host ls`");
    let status = context.client().join(&request).await?;
    init::report_membership(&status, "joined the cluster", context)?;
    Ok(Outcome::Done)
}

/// Reads the token. As an argument, it is visible in the process list.
fn read_token(argument: String) -> Result<String, CliError> {
    if argument != "-" {
        return Ok(argument);
    }
    let mut line = String::new();
    std::io::stdin()
        .lock()
        .take(TOKEN_MAX)
        .read_line(&mut line)
        .map_err(|error| CliError::user(format!("cannot read the token: {error}")))?;
    match line.trim() {
        "" => Err(CliError::user("there is no token on standard input")
            .hint("use something like `muster access token create --quiet | ssh HOST muster cluster join -`")),
        token => Ok(token.to_owned()),
    }
}
