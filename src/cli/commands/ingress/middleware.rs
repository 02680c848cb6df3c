//! `muster ingress middleware`.

use std::convert::Infallible;
use std::path::PathBuf;

use crate::Context;
use crate::deploy::stored;
use crate::errors::{CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::show::{self, Column};
use crate::ui::text_file::read;
use muster_api::{MiddlewareChange, MiddlewareView};
use muster_model::{DefaultMiddleware, STORED_SUFFIX};

#[derive(Debug, clap::Subcommand)]
pub(super) enum MiddlewareCommand {
    /// List the stored middlewares
    Ls,
    /// Store or replace the middlewares of a file
    ///
    /// Sites use them with `middlewares: [NAME]` in `x-ingress`, or as `NAME@file` in Traefik labels.
    Add {
        /// YAML with keys of `x-ingress` under `middlewares.NAME`, or with Traefik's `http.middlewares`
        file: PathBuf,
    },
    /// Remove a middleware; sites that still use it refuse all requests
    Rm {
        /// Name of the middleware
        #[arg(value_parser = plain_name)]
        name: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Apply a stored middleware to all sites
    ///
    /// Replaces the previous default and its exceptions. No container is restarted.
    Default {
        /// Name of the middleware
        #[arg(value_parser = plain_name, required_unless_present = "off")]
        name: Option<String>,
        /// Leave out the sites of an app or service, such as the login page; can be repeated
        #[arg(long, value_name = "APP[/SERVICE]")]
        except: Vec<String>,
        /// Remove the default
        #[arg(long, conflicts_with_all = ["name", "except"])]
        off: bool,
    },
}

fn plain_name(text: &str) -> Result<String, Infallible> {
    Ok(text.trim_end_matches(STORED_SUFFIX).to_ascii_lowercase())
}

pub(super) async fn run(command: MiddlewareCommand, context: &Context) -> CliResult {
    let (change, action) = match command {
        MiddlewareCommand::Ls => return ls(context).await,
        MiddlewareCommand::Add { file } => (MiddlewareChange::Add(read(&file)?), "stored"),
        MiddlewareCommand::Rm { name, dry_run } if dry_run.is_set() => {
            let all = context.client().middlewares().await?.middlewares;
            return dry_run::remove("middleware", &name, all.iter().map(|one| &one.name), context);
        }
        MiddlewareCommand::Rm { name, dry_run: _ } => (MiddlewareChange::Remove(name), "removed"),
        MiddlewareCommand::Default { name, except, off: _ } => {
            let default = DefaultMiddleware { name, except: except.into_iter().collect() };
            (MiddlewareChange::Default(default), "stored the default")
        }
    };
    context.set_interrupt_hint("it may be partly done; run the command again");
    let changed = context.client().change_middlewares(&change).await?;
    context.print_if_json(&changed)?;
    let message = match changed.names.is_empty() {
        true => "removed the default".to_owned(),
        false => format!("{action} {}", show::quoted_list(&changed.names)),
    };
    stored::report(changed.stored, &message, context);
    for warning in &changed.warnings {
        context.printer.warn(warning);
    }
    Ok(Outcome::Done)
}

async fn ls(context: &Context) -> CliResult {
    let all = context.client().middlewares().await?;
    if context.json {
        return context.finish_with_json(&all);
    }
    let DefaultMiddleware { name, except } = &all.default;
    let row = |one: &MiddlewareView| {
        let default = match (name.as_ref() == Some(&one.name), except.is_empty()) {
            (false, _) => "-".to_owned(),
            (true, true) => "yes".to_owned(),
            (true, false) => format!("except {}", Vec::from_iter(except.clone()).join(", ")),
        };
        vec![one.name.clone(), one.settings.join(", "), default]
    };
    let columns = ["NAME", "SETTINGS", "DEFAULT"].map(Column::new);
    context.print_list(&all.middlewares, |one| &one.name, &columns, row)?;
    for MiddlewareView { name, problem, .. } in &all.middlewares {
        if let Some(problem) = problem {
            context.printer.warn(&format!("`{name}` closes its sites: {problem}"));
        }
    }
    Ok(Outcome::Done)
}
