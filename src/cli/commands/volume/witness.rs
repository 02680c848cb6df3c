//! The options of `muster volume protect` for the witness.

use std::path::PathBuf;

use crate::Context;
use crate::commands::run::read_variables;
use crate::errors::CliError;
use crate::ui::text_file::read;
use muster_api::{SetWitness, WitnessView};
use muster_model::shown_repository;

#[derive(Debug, clap::Args)]
pub(super) struct WitnessArgs {
    /// Let two hosts fail over: a folder that both mount from a NAS, `s3:https://host/bucket`, or `none`
    #[arg(long, value_name = "LOCATION")]
    witness: Option<String>,
    /// File with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY` for a witness on S3
    #[arg(long, value_name = "FILE", requires = "witness")]
    env_file: Option<PathBuf>,
    /// Certificate of the CA of that server, if it is not a public one
    #[arg(long, value_name = "FILE", requires = "witness")]
    cacert: Option<PathBuf>,
}

impl WitnessArgs {
    /// Describes the requested change, if there is one.
    pub(super) fn describe(&self) -> Option<String> {
        Some(match self.witness.as_deref()? {
            SetWitness::NONE => "the witness will be removed".to_owned(),
            location => format!(
                "the witness will be `{}`, if both hosts can use it",
                shown_repository(location)
            ),
        })
    }

    /// Returns whether the cluster will have a witness, if that is to change.
    pub(super) fn is_wanted(&self) -> Option<bool> {
        self.witness.as_deref().map(|location| location != SetWitness::NONE)
    }

    /// Makes the requested change, if there is one, and returns the cluster's witness.
    pub(super) async fn apply(&self, context: &Context) -> Result<WitnessView, CliError> {
        let Some(location) = self.witness.clone() else {
            return Ok(context.client().witness().await?);
        };
        let request = SetWitness {
            location,
            environment: self.env_file.as_deref().map(read_variables).transpose()?,
            ca_certificate: self.cacert.as_deref().map(read).transpose()?,
        };
        Ok(context.client().set_witness(&request).await?)
    }

    /// Prints the result of [`Self::apply`].
    pub(super) fn report(&self, view: &WitnessView, context: &Context) {
        match &view.location {
            Some(location) => context.printer.say(&format!("the witness is `{location}`")),
            None if self.witness.is_some() => context.printer.say("the cluster has no witness"),
            None => {}
        }
        view.problems.values().for_each(|problem| context.printer.warn(problem));
    }
}
