//! `muster logs`.

use super::ps;
use crate::args::{ProjectArgs, ProjectArgsLong};
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::logs::{Output, Prefixes, Style, print};
use crate::ui::printer;
use crate::{Context, args};
use muster_api::{AccessForm, Grep, LogsQuery, Previous};
use muster_model::ServiceName;

/// Print the output of an app's containers on all hosts
///
/// `--since`, `--until` and `--grep` also search the output of containers that were removed, for
/// example by an update.
#[derive(Debug, clap::Args)]
pub(crate) struct LogsArgs {
    #[command(flatten)]
    project: ProjectArgsLong,
    /// Continue with new output
    #[arg(short = 'f', long)]
    follow: bool,
    /// Number of lines for each replica, from the last, or `all`
    #[arg(short = 'n', long, value_name = "LINES", value_parser = parse_tail)]
    tail: Option<Tail>,
    /// Print the time of each line
    #[arg(short = 't', long)]
    timestamps: bool,
    /// Only output since a time: `10m` ago, or `2026-12-22T19:48:30Z`
    #[arg(long, value_name = "TIME", value_parser = args::parse_time)]
    since: Option<u64>,
    /// Only output before a time, in the same form
    #[arg(long, value_name = "TIME", value_parser = args::parse_time, conflicts_with = "follow")]
    until: Option<u64>,
    /// Only lines that match this regular expression; begin it with `(?i)` to ignore case
    #[arg(long, value_name = "PATTERN")]
    grep: Option<String>,
    /// Print the output of containers that were removed, instead of the current ones
    #[arg(long, conflicts_with_all = ["follow", "access"])]
    previous: bool,
    /// Number of the replica [default: all]
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,
    /// Do not print the name of the replica
    #[arg(long)]
    no_log_prefix: bool,
    /// Do not colour names
    #[arg(long)]
    no_color: bool,
    /// Print the requests to sites instead; one JSON object for each with `--json`
    #[arg(long)]
    access: bool,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
enum Tail {
    All,
    Last(u32),
}

fn parse_tail(text: &str) -> Result<Tail, String> {
    if text == "all" {
        return Ok(Tail::All);
    }
    text.parse().map(Tail::Last).map_err(|_| format!("`{text}` is neither a number nor `all`"))
}

pub(crate) async fn run(args: LogsArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    let is_search = args.since.is_some() || args.until.is_some() || args.grep.is_some();
    let query = LogsQuery {
        services: args.services.iter().map(ServiceName::new).collect(),
        follow: args.follow,
        tail: match args.tail {
            Some(Tail::Last(lines)) => Some(lines),
            Some(Tail::All) | None => None,
        },
        timestamps: args.timestamps,
        since: args.since,
        index: args.index,
        grep: args.grep,
        previous: match (args.previous, is_search) {
            (true, _) => Previous::Only,
            (false, true) => Previous::Also,
            (false, false) => Previous::No,
        },
        access: args.access.then_some(match context.json {
            true => AccessForm::Json,
            false => AccessForm::Common,
        }),
        ..LogsQuery::new(app)
    };
    let style = Style {
        prefixes: !args.no_log_prefix,
        coloured: !args.no_color && printer::stdout_has_colours(),
    };
    Grep::of(&query).map_err(|message| CliError::new(Kind::Usage, message))?;
    if args.previous {
        // The app or the services may no longer exist.
        let app = query.app.clone();
        let mut output = Output::new(query, args.until, Prefixes::new(style), context);
        output.read().await?;
        if !output.has_printed {
            context.printer.say(&format!("no saved logs found for app `{app}`"));
        }
        return Ok(Outcome::Done);
    }
    let detail = context.client().app(&query.app).await?;
    ps::check_services(&detail, &args.services)?;
    print(query, args.until, &detail, style, context).await
}
