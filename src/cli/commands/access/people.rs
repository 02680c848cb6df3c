//! `muster access invite`, `ls`, `rm` and `viewers`: people who work from their own machines.

use std::time::Duration;

use crate::deploy::stored::report_copies;
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::show;
use crate::ui::show::Column;
use crate::{Context, args};
use muster_api::{OperatorRequest, OperatorView, RemoveOperatorRequest, ViewerSettings};
use muster_model::Role;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum PeopleCommand {
    /// Print an invitation for one person
    ///
    /// It is a secret and works once. On the other machine, run `muster context add NAME TOKEN`.
    #[command(alias = "create")]
    Invite {
        /// Name of the person, also in the audit log
        name: String,
        /// Role of the person
        #[arg(long, value_enum, default_value_t = RoleArg::Operator)]
        role: RoleArg,
        /// How long the invitation is valid
        #[arg(long, value_name = "TIME", default_value = "15m", value_parser = args::duration)]
        ttl: Duration,
    },
    /// List the people who have access
    Ls,
    /// Remove a person; this ends open connections within seconds
    ///
    /// It also ends the person's dashboard sessions, and the tokens, invitations and links that the person has created.
    /// Hosts and people that have already used a token or an invitation keep their access.
    Rm {
        /// Name, or id of the key
        #[arg(value_name = "PERSON")]
        operator: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Choose whether viewers see the values of variables
    ///
    /// This applies to the viewers of the cluster and of all apps, also in the dashboard. New clusters hide the
    /// values. Viewers never see secrets.
    Viewers {
        /// Show or hide the values
        #[arg(long, value_enum, value_name = "CHOICE")]
        variables: Option<Visibility>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Visibility {
    /// Viewers see names and values
    Show,
    /// Viewers only see names
    Hide,
}

/// A role, on the command line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum RoleArg {
    /// Can change everything
    Operator,
    /// Can read everything except secrets
    Viewer,
    /// Only has the roles that `muster access grant` gives to the name
    Member,
}

impl From<RoleArg> for Role {
    fn from(role: RoleArg) -> Self {
        match role {
            RoleArg::Operator => Self::Operator,
            RoleArg::Viewer => Self::Viewer,
            RoleArg::Member => Self::Member,
        }
    }
}

pub(crate) async fn run(command: PeopleCommand, context: &Context) -> CliResult {
    match command {
        PeopleCommand::Invite { name, role, ttl } => create(name, role.into(), ttl, context).await,
        PeopleCommand::Ls => list(context).await,
        PeopleCommand::Rm { operator, dry_run } if dry_run.is_set() => {
            let all = context.client().operators().await?;
            let with_id = all.iter().find(|one| one.id.as_str() == operator);
            let name = with_id.map_or(&operator, |one| &one.name);
            dry_run::remove("person", name, all.iter().map(|one| &one.name), context)
        }
        PeopleCommand::Rm { operator, dry_run: _ } => remove(operator, context).await,
        PeopleCommand::Viewers { variables } => viewers(variables, context).await,
    }
}

async fn viewers(variables: Option<Visibility>, context: &Context) -> CliResult {
    let client = context.client();
    let settings = match variables {
        Some(variables) => {
            let settings = ViewerSettings { show_variables: variables == Visibility::Show };
            client.set_viewer_settings(&settings).await.map(|_| settings)?
        }
        None => client.viewer_settings().await?,
    };
    if context.json {
        return context.finish_with_json(&settings);
    }
    context.printer.data(match settings.show_variables {
        true => "viewers see the values of environment variables",
        false => "viewers only see the names of environment variables",
    })?;
    Ok(Outcome::Done)
}

async fn create(name: String, role: Role, ttl: Duration, context: &Context) -> CliResult {
    if ttl.as_secs() == 0 {
        return Err(CliError::user("an invitation must be valid for at least a second"));
    }
    let request = OperatorRequest { name, role, ttl_seconds: ttl.as_secs() };
    let token = context.client().create_operator(&request).await?;
    if context.json {
        return context.finish_with_json(&token);
    }
    context.printer.data(&token.token)?;
    context.printer.say(&format!(
        "valid once, for {}, and makes `{}` {}; on the other machine, run `muster context add \
         NAME TOKEN`",
        show::age(token.ttl_seconds),
        token.name,
        match token.role {
            Role::Operator => "an operator",
            Role::Viewer => "a viewer",
            Role::Member => "a member",
        }
    ));
    Ok(Outcome::Done)
}

async fn list(context: &Context) -> CliResult {
    let all = context.client().operators().await?;
    let columns = [
        Column::new("NAME"),
        Column::new("ROLE"),
        Column::new("ID"),
        Column::new("INVITED BY"),
        Column::new("HOST").optional(2),
        Column::new("SINCE").optional(1),
    ];
    context.print_list(&all, |operator| &operator.name, &columns, row)?;
    Ok(Outcome::Done)
}

fn row(operator: &OperatorView) -> Vec<String> {
    let OperatorView { id, name, role, invited_by, host, since } = operator;
    let since = show::time(*since);
    let invited_by = show::or_dash(invited_by);
    vec![name.clone(), role.to_string(), id.to_string(), invited_by, host.clone(), since]
}

async fn remove(operator: String, context: &Context) -> CliResult {
    context.set_interrupt_hint("it may have been removed; check with `muster access ls`");
    let request = RemoveOperatorRequest { operator };
    let removed = context.client().remove_operator(&request).await?;
    context.print_if_json(&removed)?;
    context.printer.say(&format!("removed the access of `{}`", removed.name));
    report_copies(removed.stored, removed.alive, context);
    Ok(Outcome::Done)
}
