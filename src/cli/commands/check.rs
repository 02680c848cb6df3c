//! `muster check`.

use serde::Serialize;

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::printer::{self, Paint};
use crate::ui::show;
use muster_kubernetes::RealDisk;
use muster_translate::check::{ReportRow, Summary, report_from};
use muster_translate::{Note, Verdict};

/// Maximum length of a line, however wide the terminal is.
const WIDTH_MAX: usize = 100;
/// Indentation of reasons.
const INDENT: &str = "      ";

/// Check a Compose file; needs no agent
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit code 1 means that a key is refused, or with `--strict` also ignored or approximated.")]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Also list keys that work as the Compose Specification says
    #[arg(long)]
    all: bool,
    /// Fail unless every key works as the Compose Specification says
    #[arg(long)]
    strict: bool,
    /// Where the app will run
    #[arg(long, value_enum, default_value = "cluster")]
    target: Target,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Target {
    /// A cluster of Docker hosts
    Cluster,
    /// Kubernetes, through `muster export`
    Kubernetes,
}

/// Output of `--json`.
#[derive(Debug, Serialize)]
struct CheckOutput<'a> {
    app: &'a str,
    summary: Summary,
    keys: Vec<&'a ReportRow>,
}

pub(crate) fn run(args: CheckArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let loaded = load::load(&global.merge(args.project), &[], Some(context))?;
    let rows = match args.target {
        Target::Cluster => report_from(&loaded, context.remote().is_some()),
        Target::Kubernetes => {
            muster_kubernetes::report(&loaded, &RealDisk, &Default::default()).rows
        }
    };
    let summary = Summary::of(&rows);
    // A supported key can still need something from the user, such as a secret in the cluster.
    let is_shown = |note: &Note| note.verdict != Verdict::Done || note.remedy.is_some();
    let shown = rows.iter().filter(|row| args.all || is_shown(&row.note));
    let shown: Vec<&ReportRow> = shown.collect();
    if context.json {
        let app = loaded.project.name.as_str();
        context.printer.json(&CheckOutput { app, summary, keys: shown })?;
    } else if !context.quiet() {
        let width = printer::stdout_width().map_or(WIDTH_MAX, usize::from).min(WIDTH_MAX);
        context.printer.data(&render(&shown, summary, width))?;
    }
    verdict(summary, args.strict)
}

/// Returns an error if the file does not pass.
fn verdict(summary: Summary, strict: bool) -> CliResult {
    let Summary { done: _, approximated, ignored, refused } = summary;
    if refused > 0 {
        let keys = show::count(refused, "key");
        return Err(CliError::user(format!("the app cannot be run: {keys} refused")));
    }
    if strict && approximated + ignored > 0 {
        let keys = show::count(approximated + ignored, "key");
        let message = format!("{keys} not handled as the Compose Specification requires");
        return Err(CliError::user(message).hint("remove `--strict` to accept this"));
    }
    Ok(Outcome::Done)
}

/// Formats a section for each verdict, and groups keys with the same reason. The summary comes
/// last.
fn render(rows: &[&ReportRow], summary: Summary, width: usize) -> String {
    let mut text = String::new();
    let file = common_file(rows);
    if let Some(file) = file {
        text.push_str(&format!("{}\n\n", Paint::Bold.on(printer::line(file))));
    }
    for part in rows.chunk_by(|a, b| a.note.verdict == b.note.verdict) {
        let Some(first) = part.first() else { continue };
        text.push_str(&heading(first.note.verdict));
        text.push('\n');
        for group in groups(part) {
            text.push_str(&render_group(&group, file.is_some(), width));
        }
        text.push('\n');
    }
    let Summary { done, approximated, ignored, refused } = summary;
    let counts = [
        (done, "done", Paint::Green),
        (approximated, "approximated", Paint::Cyan),
        (ignored, "ignored", Paint::Yellow),
        (refused, "refused", Paint::Red),
    ];
    let counts = counts.map(|(count, word, paint)| {
        let message = format!("{count} {word}");
        if count == 0 { Paint::Dim.on(message) } else { paint.on(message) }
    });
    text.push_str(&counts.join(", "));
    text
}

/// Returns the file that contains all keys, if there is one.
fn common_file<'a>(rows: &[&'a ReportRow]) -> Option<&'a str> {
    let mut files = rows.iter().filter_map(|row| row.location.as_ref()).map(|at| &*at.file);
    let first = files.next()?;
    files.all(|file| file == first).then_some(first)
}

fn heading(verdict: Verdict) -> String {
    let (paint, message) = match verdict {
        Verdict::Refused => (Paint::Red, "prevent the app from running"),
        Verdict::Ignored => (Paint::Yellow, "have no effect"),
        Verdict::Approximated => (Paint::Cyan, "work with a difference"),
        Verdict::Done => (Paint::Green, "work as the Compose Specification says"),
    };
    format!("{}: {message}", paint.on(verdict))
}

/// Groups keys with the same reason, in the order of the file.
fn groups<'a>(rows: &[&'a ReportRow]) -> Vec<Vec<&'a ReportRow>> {
    let mut groups: Vec<Vec<&ReportRow>> = Vec::new();
    for row in rows {
        let message_of = |row: &ReportRow| (row.note.reason.clone(), row.note.remedy.clone());
        match groups.iter_mut().find(|group| message_of(group[0]) == message_of(row)) {
            Some(group) => group.push(row),
            None => groups.push(vec![row]),
        }
    }
    groups
}

fn render_group(group: &[&ReportRow], is_one_file: bool, width: usize) -> String {
    let location = |row: &ReportRow| match row.location.as_ref() {
        Some(at) if is_one_file => format!("line {}", at.line),
        Some(at) => format!("{}:{}", printer::line(&at.file), at.line),
        None => String::new(),
    };
    let wide = group.iter().map(|row| location(row).chars().count()).max().unwrap_or_default();
    let mut text = String::new();
    for row in group {
        let location = format!("{:<wide$}", location(row));
        let location =
            if wide == 0 { String::new() } else { format!("{}  ", Paint::Dim.on(location)) };
        text.push_str(&format!("  {location}{}\n", printer::line(&row.note.path)));
    }
    let Some(first) = group.first() else { return text };
    if !first.note.reason.is_empty() {
        text.push_str(&show::wrap_text(&first.note.reason, INDENT, INDENT, width));
    }
    if let Some(remedy) = &first.note.remedy {
        let hint = format!("{INDENT}hint: ");
        let lines = show::wrap_text(remedy, &hint, &format!("{INDENT}      "), width);
        text.push_str(&lines.replacen("hint:", &Paint::Cyan.on("hint:"), 1));
    }
    text
}
