//! `muster secret`.

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::rotate::{self, RotateArgs};
use crate::deploy::stored::{self, CreateArgs, RmArgs, Scope};
use crate::errors::{CliResult, Outcome};
use crate::ui::show::{self, Column};
use muster_api::VariableView;
use muster_model::{AppName, StoredKind};

/// Manage secrets that several apps can use
///
/// Compose files use them by name, with `external: true` under `secrets`, or as `${NAME}` if they
/// were created with `--variable`. Their content is never shown.
#[derive(Debug, clap::Args)]
pub(crate) struct SecretArgs {
    /// A secret for interpolation as `${NAME}`, instead of a file
    #[arg(long, global = true)]
    variable: bool,
    /// The only app that can use the variable [default: all]
    #[arg(short = 'p', long, value_name = "NAME", global = true, requires = "variable")]
    project_name: Option<String>,
    #[command(subcommand)]
    command: SecretCommand,
}

#[derive(Debug, clap::Subcommand)]
enum SecretCommand {
    /// Store a new secret in the cluster
    Create(CreateArgs),
    /// List secrets and the apps that use them
    Ls,
    /// Remove secrets that no app uses
    Rm(RmArgs),
    /// Change a secret and update the apps that use it
    Rotate(RotateArgs),
}

pub(crate) async fn run(args: SecretArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let project = args.project_name.or(global.rest.project_name).map(AppName::new);
    let scope = match args.variable {
        true => Scope { kind: StoredKind::Variable, project },
        false => StoredKind::Secret.into(),
    };
    match args.command {
        SecretCommand::Create(args) => stored::create(&scope, args, context).await,
        SecretCommand::Ls if args.variable => list_variables(scope.project, context).await,
        SecretCommand::Ls => stored::ls(scope.kind, context).await,
        SecretCommand::Rm(args) => stored::rm(&scope, args, context).await,
        SecretCommand::Rotate(args) => rotate::run(&scope, args, context).await,
    }
}

async fn list_variables(project: Option<AppName>, context: &Context) -> CliResult {
    let mut all = context.client().variables().await?;
    all.retain(|one| project.is_none() || one.project.is_none() || one.project == project);
    let columns = [
        Column::new("NAME"),
        Column::new("APP"),
        Column::wrapping("APPS"),
        Column::wrapping("OUTDATED"),
        Column::new("UPDATED").optional(1),
    ];
    context.print_list(&all, |variable| &variable.name, &columns, row)?;
    if all.is_empty() {
        context.printer.say("no variables; create one with `muster secret create --variable NAME`");
    } else if all.iter().any(|variable| !variable.outdated.is_empty()) {
        context.printer.say("update the outdated apps with `muster up` or `muster git sync APP`");
    }
    Ok(Outcome::Done)
}

fn row(variable: &VariableView) -> Vec<String> {
    vec![
        variable.name.clone(),
        variable.project.as_ref().map_or("(all)".to_owned(), ToString::to_string),
        show::or_dash(&show::list(&variable.apps)),
        show::or_dash(&show::list(&variable.outdated)),
        show::time(variable.updated),
    ]
}
