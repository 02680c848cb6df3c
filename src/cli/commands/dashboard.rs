//! `muster dashboard`.

mod oidc;
mod open;

use std::time::Duration;

use super::access::people::RoleArg;
use super::ingress;
use crate::deploy::stored;
use crate::errors::{CliError, CliResult, Outcome, if_found};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::show;
use crate::ui::show::Column;
use crate::{Context, args};
use muster_api::{AllowAccount, DashboardSettings, LinkRequest, NameRequest, SessionView};
use muster_model::Role;

/// Default TCP port of the shared dashboard.
pub(crate) const DEFAULT_PORT: u16 = 7443;

/// Open the dashboard in a browser, or share it
///
/// Without a subcommand, it serves the dashboard on this machine with your own permissions, and prints a link that
/// works once. For phones and other people, use `enable` and `link`.
#[derive(Debug, clap::Args)]
pub(crate) struct DashboardArgs {
    #[command(subcommand)]
    command: Option<DashboardCommand>,
    /// Port on this machine; by default, a free one
    #[arg(long)]
    port: Option<u16>,
    /// Only print the link
    #[arg(long)]
    no_open: bool,
}

#[derive(Debug, clap::Subcommand)]
enum DashboardCommand {
    /// Serve the dashboard on all hosts over HTTPS
    ///
    /// Each `--name` gets its certificate like a site. Addresses get one from the cluster's own CA; see `muster ingress ca`.
    /// With `--oidc`, the port and the names stay as they are unless you give others.
    Enable {
        /// TCP port on all hosts
        #[arg(long, default_value_t = DEFAULT_PORT)]
        port: u16,
        /// A host name or IPv4 address that leads to the hosts; links use the first. Can be repeated
        #[arg(long = "name", value_name = "HOST")]
        names: Vec<String>,
        #[command(flatten)]
        oidc: oidc::OidcArgs,
    },
    /// Let a single sign-on account sign in as a person
    Allow {
        /// Name of the person, also in apps and the audit log
        name: String,
        /// The provider's id of the account; the sign-in page shows it when it refuses one
        subject: String,
        /// By default, the role of the person, or `member` for a new name
        #[arg(long, value_enum)]
        role: Option<RoleArg>,
    },
    /// Stop serving the dashboard on the hosts, and end all sessions
    Disable(DryRun),
    /// Print a link that signs in one browser
    ///
    /// It is a secret and works once.
    Link {
        /// Name of the person, also in the audit log; by default, yours
        name: Option<String>,
        /// Role in the session; by default, the role of the person, or `member` for a new name
        #[arg(long, value_enum)]
        role: Option<RoleArg>,
        /// Lead to the address of this host, instead of the dashboard's name
        #[arg(long, value_name = "HOST")]
        host: Option<String>,
        /// How long the link is valid
        #[arg(long, value_name = "TIME", default_value = "15m", value_parser = args::duration)]
        ttl: Duration,
        /// How long the session lasts
        #[arg(long, value_name = "TIME", default_value = "12h", value_parser = args::duration)]
        session: Duration,
    },
    /// List sessions, unused links, and the accounts for single sign-on
    Sessions,
    /// Sign a person out, and block their links and account
    Revoke {
        /// Name of the person
        name: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

pub(crate) async fn run(args: DashboardArgs, context: &Context) -> CliResult {
    let DashboardArgs { command, port, no_open } = args;
    let Some(command) = command else {
        return open::run(port.unwrap_or(0), !no_open, context).await;
    };
    if port.is_some() || no_open {
        return Err(CliError::user("`--port` and `--no-open` do not apply before a subcommand")
            .hint("set the port of the hosts with `muster dashboard enable --port PORT`"));
    }
    let client = context.client();
    match command {
        DashboardCommand::Allow { name, subject, role } => {
            oidc::allow(&AllowAccount { name, subject, role: role.map(Role::from) }, context).await
        }
        DashboardCommand::Enable { mut port, mut names, oidc } => {
            // Single sign-on comes first, because it is the most likely to be refused.
            if let Some(message) = oidc.apply(context).await? {
                context.printer.say(&message);
                if let Some(old) = client.dashboard().await?.settings {
                    port = if port == DEFAULT_PORT { old.port } else { port };
                    names = if names.is_empty() { old.names } else { names };
                }
            }
            let changed = client.set_dashboard(Some(&DashboardSettings { port, names })).await?;
            let outcome = stored::finish(changed, "the settings are stored", context);
            context.printer.say(&format!(
                "all hosts serve the dashboard on port {port}; sign in with `muster dashboard link`"
            ));
            ingress::ls::report_dashboard(context).await;
            ingress::ca::warn_about_scope(context).await;
            outcome
        }
        DashboardCommand::Disable(dry_run) if dry_run.is_set() => {
            let view = client.dashboard().await?;
            let sessions = show::count(view.sessions.len(), "session");
            let change =
                view.settings.map(|_| format!("disable the dashboard, and end {sessions}"));
            dry_run::finish(change.as_slice(), context)
        }
        DashboardCommand::Disable(_) => match client.set_dashboard(None).await? {
            unchanged if !unchanged.changed && !context.json => {
                context.printer.say("the hosts do not serve the dashboard; nothing to do");
                Ok(Outcome::Done)
            }
            changed => stored::finish(changed, "the dashboard is disabled", context),
        },
        DashboardCommand::Link { name, role, host, ttl, session } => {
            let (ttl_seconds, session_seconds) = (ttl.as_secs(), session.as_secs());
            let role = role.map(Role::from);
            link(&LinkRequest { name, role, host, ttl_seconds, session_seconds }, context).await
        }
        DashboardCommand::Sessions => {
            let view = client.dashboard().await?;
            let columns = ["NAME", "ROLE", "FROM", "EXPIRES", "INVITED BY"].map(Column::new);
            context.print_list(&view.sessions, |one| &one.name, &columns, row)?;
            oidc::list(context).await?;
            if view.settings.is_none() {
                context.printer.say("the hosts do not serve the dashboard");
            }
            Ok(Outcome::Done)
        }
        DashboardCommand::Revoke { name, dry_run } if dry_run.is_set() => {
            preview_revocation(&name, context).await
        }
        DashboardCommand::Revoke { name, dry_run: _ } => {
            let message = format!("the sessions of `{name}` have ended");
            stored::finish(client.revoke_sessions(&NameRequest { name }).await?, &message, context)
        }
    }
}

async fn preview_revocation(name: &str, context: &Context) -> CliResult {
    let client = context.client();
    let sessions = client.dashboard().await?.sessions;
    // Older agents have no accounts.
    let accounts = if_found(client.oidc().await)?.map(|view| view.accounts).unwrap_or_default();
    let names = sessions.iter().map(|one| &one.name).chain(accounts.iter().map(|one| &one.name));
    dry_run::require("session or account of", name, names)?;
    let count = show::count(sessions.iter().filter(|one| one.name == name).count(), "session");
    let mut changes = vec![format!("end {count} of `{name}`")];
    if accounts.iter().any(|account| account.name == name) {
        changes.push(format!("block the account of `{name}`"));
    }
    dry_run::finish(&changes, context)
}

async fn link(request: &LinkRequest, context: &Context) -> CliResult {
    let link = context.client().create_link(request).await?;
    if context.json {
        return context.finish_with_json(&link);
    }
    context.printer.data(&link.url)?;
    let (ttl, session) = (show::age(request.ttl_seconds), show::age(request.session_seconds));
    let (name, role) = (&link.name, link.role);
    context.printer.say(&format!(
        "valid once, for {ttl}; signs in `{name}` with the role `{role}` for {session}"
    ));
    if role == Role::Member && request.name.is_some() {
        explain_members(name, context);
    }
    Ok(Outcome::Done)
}

fn explain_members(name: &str, context: &Context) {
    context.printer.say(&format!(
        "a member only sees its apps; add one with `muster access grant APP {name} ROLE`"
    ));
}

fn row(session: &SessionView) -> Vec<String> {
    let SessionView { name, role, invited_by, from, expires } = session;
    let from = from.clone().unwrap_or_else(|| "(unused link)".to_owned());
    vec![name.clone(), role.to_string(), from, show::time(*expires), invited_by.clone()]
}
