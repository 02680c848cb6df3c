//! `muster cluster backup`.

use std::path::PathBuf;

use serde::Serialize;

use super::file::{Target, seal};
use super::passphrase::PassphraseArgs;
use crate::Context;
use crate::errors::{CliResult, Outcome};
use crate::ui::show;
use muster_logic::state::backup::{Contents, ExcludedData};
use muster_model::AppName;

/// Save the cluster's state and keys to a file, encrypted with a passphrase
///
/// Works on any host. The backup contains the cluster's CA, all apps with their revisions, configs and secrets,
/// jobs, people and the settings of hosts. It does not contain volumes (see `muster backup`), images or join tokens.
/// The file and its passphrase give full control over the cluster, including adding hosts, so store them separately.
/// The `age` program can decrypt the file too.
#[derive(Debug, clap::Args)]
pub(crate) struct BackupArgs {
    /// File to write, readable only by you; `-` is standard output
    file: PathBuf,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    passphrase: PassphraseArgs,
}

/// Output of `--json`.
#[derive(Debug, Serialize)]
struct BackupOutput<'a> {
    file: &'a PathBuf,
    bytes: usize,
    cluster: &'a str,
    apps: Vec<AppName>,
    hosts: Vec<&'a str>,
    operators: Vec<String>,
    not_saved: Vec<ExcludedItem>,
}

/// A volume or path that is not in the backup.
#[derive(Debug, Serialize)]
struct ExcludedItem {
    app: AppName,
    data: String,
    host: String,
}

pub(super) async fn run(args: BackupArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was written");
    let target = Target::new(args.file.clone(), args.force, context)?;
    let backup = context.client().backup().await?;
    let passphrase = args.passphrase.get(true, context).await?;
    let sealed = seal(&backup, passphrase)?;
    target.write(&sealed)?;
    let contents = Contents::of(&backup);
    let left = contents.left();
    let hosts = contents.hosts().into_iter().map(|(_, host)| host.name.as_str());
    let saved = BackupOutput {
        file: &args.file,
        bytes: sealed.len(),
        cluster: &backup.cluster,
        apps: contents.apps(),
        hosts: hosts.collect(),
        operators: contents.operators(),
        not_saved: left.iter().cloned().map(ExcludedItem::from).collect(),
    };
    if context.json {
        return context.finish_with_json(&saved);
    }
    context.printer.say(&format!(
        "saved cluster `{}`: {}, {}, {}; {}",
        saved.cluster,
        show::count(saved.apps.len(), "app"),
        show::count(saved.hosts.len(), "host"),
        match saved.operators.len() {
            1 => "1 person".to_owned(),
            n_people => format!("{n_people} people"),
        },
        show::bytes(sealed.len() as u64)
    ));
    if !left.is_empty() {
        context.printer.say("not included, because it is stored on the hosts:");
        super::report_excluded(&left, context);
        context.printer.say(
            "back up volumes with `muster backup`, and files with `muster cp SERVICE:PATH - >FILE`",
        );
    }
    Ok(Outcome::Done)
}

impl From<ExcludedData> for ExcludedItem {
    fn from(left: ExcludedData) -> Self {
        let ExcludedData { app, data, host, id: _ } = left;
        Self { app, data, host }
    }
}
