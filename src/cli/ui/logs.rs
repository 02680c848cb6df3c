//! Prints the output of replicas, for `logs`, `attach` and `up` in the foreground.

use std::collections::BTreeMap;

use futures_util::StreamExt;

use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::printer;
use crate::ui::printer::Paint;
use crate::ui::reconnect::{next, report_host, resume};
use crate::ui::show::log_name;
use crate::{Context, args};
use muster_api::client::Client;
use muster_api::{
    AccessForm, ApiError, AppDetail, FollowItem, Grep, LogLine, LogsQuery, LogsReader,
};
use muster_docker::{BoxStream, leading_time};
use muster_model::ReplicaId;

const PALETTE: [Paint; 5] = [Paint::Cyan, Paint::Yellow, Paint::Green, Paint::Magenta, Paint::Blue];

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
) -> CliResult {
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

/// Prints the output of replicas. After an interruption, continues where the output stopped.
pub(crate) struct Output<'c> {
    context: &'c Context,
    client: Client,
    follow: bool,
    timestamps: bool,
    until: Option<u64>,
    access: Option<AccessForm>,
    /// Applied here too, because older agents send all lines.
    grep: Option<Grep>,
    pub(crate) has_printed: bool,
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
        while let Some(item) = lines.next().await {
            if let FollowItem::Line(line) = item? {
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
        while let Some(item) = lines.next().await {
            if let FollowItem::Line(line) = item? {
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
            return self.context.printer.output(&format!("{}\n", line.line));
        }
        if self.context.json {
            return self.context.printer.json_line(&line);
        }
        self.context.printer.output(&format!("{}{}\n", self.prefixes.prefix(&line), line.line))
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
