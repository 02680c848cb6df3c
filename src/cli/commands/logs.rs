//! `muster logs`.

use std::collections::BTreeMap;

use futures_util::StreamExt;

use super::ps;
use crate::args::{ProjectArgs, ProjectArgsLong};
use crate::deploy::load;
use crate::errors::{CliError, Kind, Outcome};
use crate::ui::printer;
use crate::ui::printer::Paint;
use crate::ui::reconnect::{next, report_host, resume};
use crate::ui::show::log_name;
use crate::{Context, args};
use muster_api::client::Client;
use muster_api::{
    AccessForm, ApiError, AppDetail, FollowItem, Grep, LogLine, LogsQuery, LogsReader, Previous,
};
use muster_docker::{BoxStream, leading_time};
use muster_model::{ReplicaId, ServiceName};

const PALETTE: [Paint; 5] = [Paint::Cyan, Paint::Yellow, Paint::Green, Paint::Magenta, Paint::Blue];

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

pub(crate) async fn run(
    args: LogsArgs,
    global: ProjectArgs,
    context: &Context,
) -> Result<Outcome, CliError> {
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

/// How to print lines.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Style {
    /// Whether to start each line with the name of the replica.
    pub(crate) prefixes: bool,
    pub(crate) coloured: bool,
}

/// Prints the output of replicas, up to `until` in seconds since 1970.
///
/// # Errors
///
/// If the agent does not respond, or the output is closed.
pub(crate) async fn print(
    query: LogsQuery,
    until: Option<u64>,
    detail: &AppDetail,
    style: Style,
    context: &Context,
) -> Result<Outcome, CliError> {
    let known = detail.replicas.iter().map(|replica| &replica.replica);
    let known = known.filter(|replica| {
        (query.services.is_empty() || query.services.contains(&replica.service))
            && query.index.is_none_or(|index| index == replica.index)
    });
    let mut prefixes = Prefixes::new(style);
    known.for_each(|replica| _ = prefixes.register(replica));
    Output::new(query, until, prefixes, context).read().await?;
    Ok(Outcome::Done)
}

/// Prints the output of replicas. After an interruption, it continues where it stopped.
pub(crate) struct Output<'c> {
    context: &'c Context,
    client: Client,
    follow: bool,
    timestamps: bool,
    until: Option<u64>,
    access: Option<AccessForm>,
    /// Applied here too, because older agents send all lines.
    grep: Option<Grep>,
    has_printed: bool,
    prefixes: Prefixes,
    reader: LogsReader,
    lines: Option<BoxStream<Result<FollowItem<LogLine>, ApiError>>>,
}

impl<'c> Output<'c> {
    /// Selects the output to print, up to `until` in seconds since 1970.
    pub(crate) fn new(
        query: LogsQuery,
        until: Option<u64>,
        prefixes: Prefixes,
        context: &'c Context,
    ) -> Self {
        let LogsQuery { follow, timestamps, access, .. } = query;
        // The response has no field for the time, only the text of the line.
        let query = LogsQuery { timestamps: timestamps || until.is_some(), ..query };
        // The agent rejects an invalid pattern.
        let grep = Grep::of(&query).ok().flatten();
        let reader = LogsReader::new(query, args::now().0);
        let client = context.client();
        Self {
            context,
            client,
            follow,
            timestamps,
            until,
            access,
            grep,
            has_printed: false,
            prefixes,
            reader,
            lines: None,
        }
    }

    /// Prints lines until the output ends, which never happens with `follow`. Cancel-safe.
    ///
    /// # Errors
    ///
    /// If the agent does not respond, or the output is closed.
    pub(crate) async fn read(&mut self) -> Result<(), CliError> {
        loop {
            let lines = match &mut self.lines {
                Some(lines) => lines,
                None => self.lines.insert(self.client.all_logs(&self.reader.ask()).await?),
            };
            match next(lines, self.follow).await {
                None => return Ok(()),
                Some(Ok(FollowItem::Line(line))) => self.print(line)?,
                Some(Ok(FollowItem::Host(note))) => report_host(&self.context.printer, &note),
                Some(Err(error)) => {
                    let (client, reader) = (&self.client, &mut self.reader);
                    let open = async || client.all_logs(&reader.ask()).await;
                    let opened = resume(&self.context.printer, self.follow, error, open).await?;
                    self.lines = Some(opened);
                }
            }
        }
    }

    /// Skips everything that has been written so far.
    ///
    /// # Errors
    ///
    /// If the agent does not respond.
    pub(crate) async fn skip(&mut self) -> Result<(), CliError> {
        let (tail, timestamps) = (Some(1), true);
        let query = LogsQuery { follow: false, tail, timestamps, ..self.reader.ask() };
        let mut lines = self.client.all_logs(&query).await?;
        // Hosts that do not respond can be ignored here.
        while let Some(told) = lines.next().await {
            if let FollowItem::Line(line) = told? {
                self.reader.skip(&line);
            }
        }
        Ok(())
    }

    /// Prints everything that has been written so far.
    ///
    /// # Errors
    ///
    /// If the agent does not respond, or the output is closed.
    pub(crate) async fn catch_up(&mut self) -> Result<(), CliError> {
        // Close the followed stream, which would repeat these lines.
        self.lines = None;
        let query = LogsQuery { follow: false, ..self.reader.ask() };
        let mut lines = self.client.all_logs(&query).await?;
        while let Some(told) = lines.next().await {
            if let FollowItem::Line(line) = told? {
                self.print(line)?;
            }
        }
        Ok(())
    }

    fn print(&mut self, line: LogLine) -> Result<(), CliError> {
        let line = self.reader.take(line);
        let line = line.filter(|line| self.grep.as_ref().is_none_or(|grep| grep.matches(line)));
        let line = line.and_then(|line| before(self.until, self.timestamps, line));
        let Some(line) = line else { return Ok(()) };
        self.has_printed = true;
        if self.access == Some(AccessForm::Json) {
            return self.context.printer.raw(&format!("{}\n", line.line));
        }
        if self.context.json {
            return self.context.printer.json_line(&line);
        }
        self.context.printer.raw(&format!("{}{}\n", self.prefixes.prefix(&line), line.line))
    }
}

/// Returns a line if it was written before `until`. Removes its time unless `timestamps` is set.
fn before(until: Option<u64>, timestamps: bool, mut line: LogLine) -> Option<LogLine> {
    let Some(until) = until else { return Some(line) };
    let (time, length) = leading_time(line.line.as_bytes())?;
    if !timestamps {
        line.line.drain(..length);
    }
    u64::try_from(time.as_second()).is_ok_and(|second| second < until).then_some(line)
}

/// Prefixes such as `web-1 | `, with a colour for each replica.
#[derive(Debug)]
pub(crate) struct Prefixes {
    on: bool,
    coloured: bool,
    width: usize,
    paints: BTreeMap<ReplicaId, Paint>,
}

impl Prefixes {
    pub(crate) fn new(style: Style) -> Self {
        let Style { prefixes: on, coloured } = style;
        Self { on, coloured, width: 0, paints: BTreeMap::new() }
    }

    /// Chooses the colour of a replica, and widens the column of names if necessary.
    pub(crate) fn register(&mut self, replica: &ReplicaId) -> Paint {
        self.width = self.width.max(log_name(replica).chars().count());
        let next = PALETTE[self.paints.len() % PALETTE.len()];
        *self.paints.entry(replica.clone()).or_insert(next)
    }

    fn prefix(&mut self, line: &LogLine) -> String {
        if !self.on {
            return String::new();
        }
        let paint = self.register(&line.replica);
        let prefix = format!("{:<width$} |", log_name(&line.replica), width = self.width);
        let prefix = if self.coloured { paint.on(prefix) } else { prefix };
        printer::block(&prefix) + " "
    }
}
