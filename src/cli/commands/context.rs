//! `muster context`.

use std::net::SocketAddr;

use serde::Serialize;

use crate::connection::contexts::{ContextStore, StoredContext};
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::printer;
use crate::ui::show::{self, Column};
use crate::{Context, args};
use muster_api::Greeting;
use muster_model::{HostId, Role};
use muster_runtime::telemetry::chain;
use muster_swarm::{Remote, Token, TokenError, enrol};

/// Manage a cluster from a machine that is not one of its hosts
#[derive(Debug, clap::Args)]
pub(crate) struct ContextArgs {
    #[command(subcommand)]
    command: ContextCommand,
}

#[derive(Debug, clap::Subcommand)]
enum ContextCommand {
    /// Accept an invitation
    ///
    /// Creates a key, which never leaves this machine, and has the cluster certify it. Both are in
    /// `$XDG_CONFIG_HOME/muster/contexts` or `~/.config/muster/contexts`, readable only by you.
    Add {
        /// Name for the cluster on this machine
        name: String,
        /// Invitation that `muster access invite` printed
        token: String,
    },
    /// List your contexts; the current one is marked
    Ls,
    /// Choose the context for later commands
    ///
    /// `--socket`, `--context`, `MUSTER_SOCKET` and `MUSTER_CONTEXT` take precedence, in this
    /// order.
    Use {
        /// Name of the context
        #[arg(required_unless_present = "none", conflicts_with = "none")]
        name: Option<String>,
        /// Use this machine's agent again
        #[arg(long)]
        none: bool,
    },
    /// Show your name, role and hosts in a context
    Show {
        /// Name of the context [default: the current one]
        name: Option<String>,
    },
    /// Update the address of a cluster after all its hosts have moved
    ///
    /// Give one host; the others are found through it. It must be a host that the context knows, or the first host of a
    /// cluster restored with `muster cluster restore`.
    Move {
        /// Name of the context
        name: String,
        /// Address and UDP port of a host
        #[arg(value_name = "ADDRESS:PORT")]
        address: SocketAddr,
    },
    /// Delete a context and its key
    ///
    /// This does not tell the cluster: `muster access rm` ends your access there.
    Rm {
        /// Name of the context
        name: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

/// A context in the output.
#[derive(Debug, Serialize)]
pub(crate) struct ContextView {
    name: String,
    in_use: bool,
    cluster: String,
    operator: String,
    role: Role,
    id: HostId,
    /// Unix time.
    expires: u64,
    members: Vec<(HostId, SocketAddr)>,
}

impl ContextView {
    fn new(name: &str, kept: &StoredContext, context: &Context) -> Self {
        let credentials = &kept.credentials;
        Self {
            name: name.to_owned(),
            in_use: context.remote().is_some_and(|used| used.name() == name),
            cluster: credentials.cluster().to_owned(),
            operator: credentials.name().to_owned(),
            role: credentials.role(),
            id: credentials.id().clone(),
            expires: credentials.ends().0,
            members: kept.members.clone(),
        }
    }
}

pub(crate) async fn run(args: ContextArgs, context: &Context) -> CliResult {
    let contexts = ContextStore::for_user()
        .ok_or_else(|| CliError::user("cannot store contexts without a home directory"))?;
    match args.command {
        ContextCommand::Add { name, token } => add(&contexts, &name, &token, context).await,
        ContextCommand::Ls => list(&contexts, context),
        ContextCommand::Use { name, none: _ } => {
            contexts.set_current(name.as_deref())?;
            context.print_if_json(&serde_json::json!({ "name": name }))?;
            let message = match name {
                Some(name) => format!("now using context `{name}`"),
                None => "now using the agent on this machine".to_owned(),
            };
            context.printer.say(&message);
            Ok(Outcome::Done)
        }
        ContextCommand::Show { name } => show_one(&contexts, name, context),
        ContextCommand::Move { name, address } => move_to(&contexts, &name, address, context).await,
        ContextCommand::Rm { name, dry_run } if dry_run.is_set() => {
            dry_run::remove("context", &name, contexts.names()?, context)
        }
        ContextCommand::Rm { name, dry_run: _ } => {
            contexts.remove(&name)?;
            context.print_if_json(&serde_json::json!({ "name": name }))?;
            context.printer.say(&format!("removed context `{name}` and its key"));
            Ok(Outcome::Done)
        }
    }
}

async fn add(contexts: &ContextStore, name: &str, token: &str, context: &Context) -> CliResult {
    let shown = accept(contexts, name, token, context).await?;
    context.print_if_json(&shown)?;
    let ContextView { operator, role, cluster, .. } = &shown;
    context.printer.say(&format!(
        "you are `{operator}`, {role} of cluster `{cluster}`, until {}; the certificate \
         auto-renews when you run commands",
        show::time(shown.expires)
    ));
    context.printer.say(&format!(
        "use it with `--context {name}`, or make it the default: `muster context use {name}`"
    ));
    Ok(Outcome::Done)
}

/// Accepts an invitation and stores the context.
///
/// # Errors
///
/// If the name is taken, or the cluster rejects the invitation.
pub(crate) async fn accept(
    contexts: &ContextStore,
    name: &str,
    token: &str,
    context: &Context,
) -> Result<ContextView, CliError> {
    let token: Token = token
        .parse()
        .map_err(|error: TokenError| CliError::user(chain(&error)).hint(error.hint()))?;
    // Check this before the token is used up.
    if contexts.contains(name)? {
        return Err(CliError::user(format!("context `{name}` already exists"))
            .hint(format!("choose another name, or remove it with `muster context rm {name}`")));
    }
    context.set_interrupt_hint(
        "the invitation may have been used; check with `muster access ls` in the cluster",
    );
    let enrolled = enrol(&token).await.map_err(|error| {
        CliError::user(format!("the invitation was rejected: {}", chain(&error)))
            .hint_if(error.hint_for_operator())
    })?;
    let greeting: Result<Greeting, _> = serde_json::from_slice(&enrolled.welcome);
    let announced = greeting.map(|greeting| greeting.members).unwrap_or_default();
    // Uses the address at which the issuer answered, whichever address the issuer announces.
    let first = (enrolled.issuer, enrolled.issuer_address);
    let others = announced.into_iter().filter(|(id, _)| *id != first.0);
    let members = std::iter::once(first.clone()).chain(others).collect();
    let kept = StoredContext::new(enrolled.credentials, members, args::now().0);
    contexts.write(name, &kept)?;
    Ok(ContextView::new(name, &kept, context))
}

/// Connects to a member at an address and stores the address.
async fn move_to(
    contexts: &ContextStore,
    name: &str,
    address: SocketAddr,
    context: &Context,
) -> CliResult {
    let StoredContext { credentials, members, .. } = contexts.read(name)?;
    let addresses: Vec<_> = members.iter().map(|(host, _)| (host.clone(), address)).collect();
    let reached = Remote::reach(&credentials, &addresses).await;
    let remote = reached.map_err(|error| {
        CliError::cluster(format!("context `{name}`: {}", chain(&error))).hint(
            "check that an agent is running there; if this machine knows none of its hosts, ask \
             for a new invitation from `muster access invite NAME`",
        )
    })?;
    let host = remote.host().clone();
    remote.close().await;
    let mut others = members;
    others.retain(|(id, _)| *id != host);
    let members = std::iter::once((host, address)).chain(others).collect();
    // The next command fetches the addresses of all members.
    let moved = StoredContext::new(credentials, members, 0);
    contexts.write(name, &moved)?;
    context.print_if_json(&ContextView::new(name, &moved, context))?;
    context.printer.say(&format!("context `{name}` now uses {address}"));
    Ok(Outcome::Done)
}

fn list(contexts: &ContextStore, context: &Context) -> CliResult {
    let mut all = Vec::new();
    for name in contexts.names()? {
        match contexts.read(&name) {
            Ok(kept) => all.push(ContextView::new(&name, &kept, context)),
            Err(error) => context.printer.warn(&error.to_string()),
        }
    }
    let columns = [
        Column::new("NAME"),
        Column::new("CLUSTER"),
        Column::new("PERSON"),
        Column::new("ROLE"),
        Column::new("EXPIRES").optional(1),
        Column::new("HOSTS"),
    ];
    context.print_list(&all, |one| &one.name, &columns, row)?;
    match context.remote() {
        Some(used) if !all.iter().any(|context| context.in_use) => {
            context.printer.warn(&format!("the current context `{}` does not exist", used.name()));
        }
        Some(_) => {}
        None => {
            let socket = context.socket.display();
            context.printer.say(&format!("using the agent on `{socket}` and no context"));
        }
    }
    Ok(Outcome::Done)
}

fn row(context: &ContextView) -> Vec<String> {
    vec![
        format!("{}{}", context.name, if context.in_use { " *" } else { "" }),
        context.cluster.clone(),
        context.operator.clone(),
        context.role.to_string(),
        show::time(context.expires),
        context.members.len().to_string(),
    ]
}

fn show_one(contexts: &ContextStore, name: Option<String>, context: &Context) -> CliResult {
    let used = || context.remote().map(|used| used.name().to_owned());
    let name = name.or_else(used).ok_or_else(|| {
        CliError::user("no current context").hint("list them with `muster context ls`")
    })?;
    let shown = ContextView::new(&name, &contexts.read(&name)?, context);
    if context.json {
        return context.finish_with_json(&shown);
    }
    let ContextView { name: _, in_use, cluster, operator, role, id, expires: _, members } = &shown;
    let in_use = if *in_use { "yes" } else { "no" };
    let mut lines = vec![
        format!("context   {name}"),
        format!("in use    {in_use}"),
        format!("cluster   {cluster}"),
        format!("person    {operator} ({id})"),
        format!("role      {role}"),
        format!("expires   {}", show::time(shown.expires)),
    ];
    lines.extend(members.iter().map(|(id, address)| format!("host      {address} ({id})")));
    lines.iter().try_for_each(|line| context.printer.data(&printer::line(line)))?;
    Ok(Outcome::Done)
}
