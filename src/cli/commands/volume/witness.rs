//! `muster volume witness`, and the hidden options of `muster volume protect` that do the same.

use std::path::PathBuf;

use crate::Context;
use crate::commands::run::read_variables;
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::terminal;
use crate::ui::text_file::read;
use muster_api::{SetWitness, WitnessView};
use muster_model::shown_repository;

/// Show or set the witness, with which two hosts fail over automatically
///
/// Two hosts cannot tell a failed host from a failed network. The witness is storage that both can reach, and decides
/// which of them continues. Clusters with three or more hosts need none.
#[derive(Debug, clap::Args)]
pub(super) struct WitnessArgs {
    /// File with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY` for a witness on S3
    #[arg(long, value_name = "FILE", requires = "location")]
    env_file: Option<PathBuf>,
    /// Certificate of the CA of that server, if it is not a public one
    #[arg(long, value_name = "FILE", requires = "location")]
    cacert: Option<PathBuf>,
    #[command(flatten)]
    dry_run: DryRun,
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    yes: bool,
    /// A folder that both hosts mount from a NAS, `s3:https://host/bucket`, or `none` to remove the witness
    location: Option<String>,
}

/// The hidden options of `volume protect`.
#[derive(Debug, clap::Args)]
pub(super) struct WitnessOptions {
    /// Same as `muster volume witness`
    #[arg(long, hide = true, value_name = "LOCATION")]
    witness: Option<String>,
    /// Same as in `muster volume witness`
    #[arg(long, hide = true, value_name = "FILE", requires = "witness")]
    env_file: Option<PathBuf>,
    /// Same as in `muster volume witness`
    #[arg(long, hide = true, value_name = "FILE", requires = "witness")]
    cacert: Option<PathBuf>,
}

/// A request to set or remove the witness.
#[derive(Debug)]
pub(super) struct WitnessChange {
    location: String,
    env_file: Option<PathBuf>,
    cacert: Option<PathBuf>,
}

pub(super) async fn run(args: WitnessArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let WitnessArgs { env_file, cacert, dry_run, yes, location } = args;
    let Some(change) = WitnessOptions { witness: location, env_file, cacert }.change() else {
        return show(context).await;
    };
    if dry_run.is_set() {
        let change = match change.is_wanted() {
            true => format!("use `{}` as the witness", shown_repository(&change.location)),
            false => "remove the witness".to_owned(),
        };
        return dry_run::finish(&[change], context);
    }
    context.printer.say(&change.describe());
    terminal::confirm(yes, &context.printer).await?;
    context.set_interrupt_hint("the witness may have changed; run `muster volume witness`");
    context.print_if_json(&change.apply(context).await?)?;
    Ok(Outcome::Done)
}

async fn show(context: &Context) -> CliResult {
    let view = context.client().witness().await?;
    match &view.location {
        _ if context.json => context.printer.json(&view)?,
        Some(location) => context.printer.data(location)?,
        None => context.printer.say("the cluster has no witness"),
    }
    warn_of_problems(&view, context);
    Ok(Outcome::Done)
}

/// Warns about each host that cannot use the witness.
pub(super) fn warn_of_problems(view: &WitnessView, context: &Context) {
    view.problems.values().for_each(|problem| context.printer.warn(problem));
}

impl WitnessOptions {
    /// Returns the requested change, if there is one.
    pub(super) fn change(self) -> Option<WitnessChange> {
        let Self { witness, env_file, cacert } = self;
        Some(WitnessChange { location: witness?, env_file, cacert })
    }
}

impl WitnessChange {
    /// Returns true if the cluster will have a witness.
    pub(super) fn is_wanted(&self) -> bool {
        self.location != SetWitness::NONE
    }

    pub(super) fn describe(&self) -> String {
        match self.is_wanted() {
            true => format!(
                "the witness will be `{}`, if both hosts can use it",
                shown_repository(&self.location)
            ),
            false => "the witness will be removed".to_owned(),
        }
    }

    /// Makes the change, and reports the result.
    pub(super) async fn apply(&self, context: &Context) -> Result<WitnessView, CliError> {
        let request = SetWitness {
            location: self.location.clone(),
            environment: self.env_file.as_deref().map(read_variables).transpose()?,
            ca_certificate: self.cacert.as_deref().map(read).transpose()?,
        };
        let view = context.client().set_witness(&request).await?;
        context.printer.say(&match &view.location {
            Some(location) => format!("the witness is `{location}`"),
            None => "the cluster has no witness".to_owned(),
        });
        warn_of_problems(&view, context);
        Ok(view)
    }
}
