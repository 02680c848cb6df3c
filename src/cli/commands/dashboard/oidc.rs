//! Single sign-on: the options of `muster dashboard enable`, and `muster dashboard allow`.

use std::path::PathBuf;

use clap::ValueEnum;

use crate::Context;
use crate::commands::access::people::RoleArg;
use crate::commands::cluster::passphrase::first_line;
use crate::deploy::stored;
use crate::errors::{CliError, CliResult, Kind};
use crate::ui::printer;
use crate::ui::show::{self, Column};
use muster_api::{AccountView, AllowAccount, SetOidc};
use muster_model::Role;

/// The issuer that turns single sign-on off.
const NONE: &str = "none";

#[derive(Debug, clap::Args)]
pub(super) struct OidcArgs {
    /// URL of an OpenID Connect provider for single sign-on, or `none` [default: as before]
    #[arg(long, value_name = "ISSUER")]
    oidc: Option<String>,
    /// Id of the dashboard at the provider
    #[arg(long, value_name = "ID", requires = "oidc")]
    client_id: Option<String>,
    /// File with the client's secret in its first line [default: as before, or none]
    #[arg(long, value_name = "FILE", requires = "client_id")]
    client_secret_file: Option<PathBuf>,
    /// Let the members of a group of the provider sign in with a role; can be repeated
    #[arg(long = "group", value_name = "GROUP=ROLE", requires = "client_id", value_parser = group)]
    groups: Vec<(String, Role)>,
}

fn group(text: &str) -> Result<(String, Role), String> {
    let parts = text.rsplit_once('=').filter(|(group, _)| !group.is_empty());
    let parsed =
        parts.and_then(|(group, role)| Some((group, RoleArg::from_str(role, false).ok()?)));
    let (group, role) = parsed.ok_or("use `GROUP=operator`, `GROUP=viewer` or `GROUP=member`")?;
    Ok((group.to_owned(), role.into()))
}

impl OidcArgs {
    /// Makes the requested change, if there is one, and returns a message about it.
    pub(super) async fn apply(self, context: &Context) -> Result<Option<String>, CliError> {
        let Self { oidc: Some(issuer), client_id, client_secret_file, groups } = self else {
            return Ok(None);
        };
        if issuer == NONE {
            context.client().unset_oidc().await?;
            return Ok(Some("single sign-on is off, and its sessions have ended".to_owned()));
        }
        let client_id = client_id.ok_or_else(|| {
            CliError::new(Kind::Usage, "`--oidc` needs `--client-id`")
                .hint("register the dashboard at the provider, which then shows the id")
        })?;
        let client_secret = client_secret_file.map(|path| first_line("client's secret", &path));
        let message = format!(
            "people can sign in through {issuer} once you allow them with `muster dashboard allow`{}; its redirect \
             URI is the dashboard's address with a final `/`",
            if groups.is_empty() { "" } else { ", or if they are in one of the groups" },
        );
        let (client_secret, groups) = (client_secret.transpose()?, groups.into_iter().collect());
        context.client().set_oidc(&SetOidc { issuer, client_id, client_secret, groups }).await?;
        Ok(Some(message))
    }
}

pub(super) async fn allow(request: &AllowAccount, context: &Context) -> CliResult {
    let allowed = context.client().allow_account(request).await?;
    if context.json {
        return context.finish_with_json(&allowed);
    }
    let (name, role) = (&allowed.account.name, role(&allowed.account));
    let message = format!("the account signs in as `{name}` with the role {role}");
    let outcome = stored::finish(allowed.stored, &message, context);
    if allowed.account.role == Some(Role::Member) {
        super::explain_members(name, context);
    }
    outcome
}

fn role(account: &AccountView) -> String {
    account.role.map_or("of its groups".to_owned(), |role| role.to_string())
}

/// Prints the accounts below another table. Older agents have none.
pub(super) async fn list(context: &Context) -> Result<(), CliError> {
    let accounts = match context.client().oidc().await {
        _ if context.json || context.quiet() => return Ok(()),
        Err(error) if error.is_unsupported() => return Ok(()),
        result => result?.accounts,
    };
    let row = |it: &AccountView| {
        let role = if it.blocked { "(revoked)".to_owned() } else { role(it) };
        vec![it.name.clone(), role, it.subject.clone(), it.added_by.clone()]
    };
    let (columns, rows) = (
        ["ACCOUNT", "ROLE", "SUBJECT", "ALLOWED BY"].map(Column::new),
        Vec::from_iter(accounts.iter().map(row)),
    );
    if !rows.is_empty() {
        context
            .printer
            .data(&format!("\n{}", show::table(&columns, &rows, printer::stdout_width())))?;
    }
    Ok(())
}
