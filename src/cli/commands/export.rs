//! `muster export`.

pub(crate) mod conversion;
pub(crate) mod folder;
pub(crate) mod options;
pub(crate) mod validate;
pub(crate) mod variants;

use std::path::PathBuf;

use serde::Serialize;

use self::conversion::Conversion;
use self::options::{CheckArgs, ExportFormat, ManifestArgs};
use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::printer::Paint;
use crate::ui::show;
use muster_kubernetes::{Export, RealDisk, Report};
use muster_translate::Verdict;
use muster_translate::check::{ReportRow, Summary};

/// Convert the project into Kubernetes objects; needs no agent
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The folder is written completely or not at all. Your own files in it stay. If you changed a file of
an earlier export, the next export stops, unless you give `--force`.")]
pub(crate) struct ExportArgs {
    /// Format of the output
    #[arg(long, value_enum, value_name = "FORM", required_unless_present = "validate")]
    to: Option<ExportFormat>,
    /// Folder to write
    #[arg(short, long, value_name = "FOLDER", required_unless_present_any = ["validate", "stdout"])]
    output: Option<PathBuf>,
    /// Print the objects instead
    #[arg(long, conflicts_with = "output")]
    stdout: bool,
    /// Check the manifests in this folder, whether or not muster wrote them
    #[arg(long, value_name = "FOLDER", conflicts_with_all = ["to", "output", "stdout"])]
    validate: Option<PathBuf>,
    #[command(flatten)]
    checks: CheckArgs,
    #[command(flatten)]
    choices: ManifestArgs,
    #[command(flatten)]
    project: ProjectArgs,
}

/// Output of `--json`.
#[derive(Debug, Serialize)]
struct ExportOutput<'a> {
    app: &'a str,
    summary: Summary,
    files: Vec<&'a str>,
    keys: Vec<&'a ReportRow>,
}

pub(crate) async fn run(args: ExportArgs, global: ProjectArgs, context: &Context) -> CliResult {
    if let Some(folder) = &args.validate {
        return validate::run(folder, context);
    }
    if args.stdout && args.to != Some(ExportFormat::Kubernetes) {
        let error = CliError::new(Kind::Usage, "only `--to kubernetes` can be printed");
        return Err(error.hint("write other formats with `-o FOLDER`"));
    }
    let project_args = global.merge(args.project);
    let loaded = load::load(&project_args, &[], Some(context))?;
    crate::deploy::encrypted::reject(&loaded)?;
    let (format, output) = (args.to.unwrap_or(ExportFormat::Kubernetes), args.output.as_deref());
    let conversion = Conversion::prepare((&project_args, &loaded), format, &args.choices, output);
    let export = conversion.await?.export(&RealDisk)?;
    if args.checks.strict {
        check_strict(&export.report, context)?;
    }
    if args.stdout {
        context.ignore_json("manifests are printed as YAML");
        context.printer.raw(&conversion::stream(&export))?;
    } else if let Some(output) = &args.output {
        folder::write(output, &export.files, args.checks.force)?;
    }
    let app = loaded.project.name.as_str();
    print_report(&export, (app, args.output.as_deref()), args.stdout, context)?;
    Ok(Outcome::Done)
}

/// Prints the report to standard error, or everything as JSON.
fn print_report(
    export: &Export,
    (app, output): (&str, Option<&std::path::Path>),
    stdout: bool,
    context: &Context,
) -> Result<(), CliError> {
    let Report { rows, summary } = &export.report;
    let differing = || rows.iter().filter(|row| row.note.verdict != Verdict::Done);
    if context.json && !stdout {
        let files = export.files.iter().map(|file| file.path.as_str()).collect();
        let keys = differing().collect();
        return context.printer.json(&ExportOutput { app, summary: *summary, files, keys });
    }
    for row in differing() {
        context.printer.say(&line(row));
    }
    let Summary { done, approximated, ignored, refused } = *summary;
    let files = show::count(export.files.len(), "file");
    let location = output.map_or_else(String::new, |path| format!(" in `{}`", path.display()));
    context.printer.say(&format!(
        "{files}{location}; keys: {done} exact, {approximated} approximated, {} not carried over",
        ignored + refused
    ));
    Ok(())
}

pub(super) fn line(row: &ReportRow) -> String {
    let word = match row.note.verdict {
        Verdict::Ignored | Verdict::Refused => Paint::Yellow.on("warning:"),
        Verdict::Done | Verdict::Approximated => Paint::Cyan.on("note:"),
    };
    let location = row.location.as_ref();
    let location = location.map_or_else(String::new, |at| format!(" at {}:{}", at.file, at.line));
    let hint = row.note.remedy.as_ref();
    let hint = hint
        .map_or_else(String::new, |message| format!("\n  {} {message}", Paint::Cyan.on("hint:")));
    let (path, verdict, reason) = (&row.note.path, row.note.verdict, &row.note.reason);
    format!("{word} `{path}`{location} is {verdict}: {reason}{hint}")
}

/// Returns an error if a key is not carried over exactly.
pub(super) fn check_strict(report: &Report, context: &Context) -> Result<(), CliError> {
    let Summary { done: _, approximated, ignored, refused } = report.summary;
    if approximated + ignored + refused == 0 {
        return Ok(());
    }
    for row in report.rows.iter().filter(|row| row.note.verdict != Verdict::Done) {
        context.printer.say(&line(row));
    }
    let keys = show::count(approximated + ignored + refused, "key");
    let error = CliError::user(format!("{keys} would not be carried over exactly"));
    Err(error.hint("remove `--strict` to accept this"))
}
