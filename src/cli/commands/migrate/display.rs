//! Shows the plan, progress and errors of a migration.

use std::cell::RefCell;
use std::path::Path;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::errors::{CliError, ErrorMessage, Kind};
use crate::ui::printer::{self, Paint, Printer};
use crate::ui::show::{self, Column};
use muster_migrate::{
    Error, Event, Kubectl, Phase, Plan, PlannedCopy, Problem, Request, SourceKind, Summary,
};

/// Refresh interval of the spinner.
const TICK_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Display<'a> {
    printer: &'a Printer,
    /// The current activity on a terminal.
    spinner: RefCell<Option<ProgressBar>>,
    /// The last activity that was printed without a terminal.
    status: RefCell<String>,
}

impl<'a> Display<'a> {
    pub(super) fn new(printer: &'a Printer) -> Self {
        Self { printer, spinner: RefCell::default(), status: RefCell::default() }
    }

    pub(super) fn clear(&self) {
        if let Some(spinner) = self.spinner.take() {
            spinner.finish_and_clear();
        }
    }

    pub(super) fn show(&self, event: Event<'_>) {
        let line = match event {
            Event::Status(text) => return self.set_status(text),
            Event::Sending(name, sent, total) => {
                let done = self.printer.can_move().then(|| format!("{} of ", show::bytes(sent)));
                // Without a terminal, concurrent copies would alternate in the log.
                if done.is_some() || sent == 0 {
                    self.set_status(&format!(
                        "copying `{name}`: {}{}",
                        done.unwrap_or_default(),
                        show::bytes(total)
                    ));
                }
                return;
            }
            Event::Step(number, title) => {
                format!("{} {title}", Paint::Cyan.on(format!("[{number}/5]")))
            }
            Event::Message(text) => format!("  {text}"),
            Event::Copied { name, sent, n_verified } => {
                let verified = n_verified.map(|n| format!("; verified {}", show::count(n, "path")));
                format!(
                    "  copied {} of `{name}`{}",
                    show::bytes(sent),
                    verified.unwrap_or_default()
                )
            }
        };
        self.clear();
        self.printer.say(&line);
    }

    fn set_status(&self, text: &str) {
        if self.printer.can_move() {
            let new = || {
                let style = ProgressStyle::with_template("{spinner} {wide_msg}")
                    .expect("the template is valid");
                let spinner = self.printer.bars().add(ProgressBar::new_spinner().with_style(style));
                spinner.enable_steady_tick(TICK_INTERVAL);
                spinner
            };
            self.spinner
                .borrow_mut()
                .get_or_insert_with(new)
                .set_message(self.printer.moving(text));
        } else if self.status.replace(text.to_owned()) != text {
            self.printer.say(&format!("  {text}"));
        }
    }

    /// `is_data` selects standard output.
    pub(super) fn plan(
        &self,
        plan: &Plan,
        request: &Request<'_>,
        folder: &Path,
        is_data: bool,
    ) -> Result<(), CliError> {
        let Kubectl { context, namespace, server } = &request.target;
        let source = match plan.source {
            SourceKind::DockerCompose => "under Docker Compose",
            SourceKind::Muster => "on muster",
        };
        let new = if plan.creates_namespace { "new " } else { "" };
        let mut rows = vec![
            ("from", format!("`{}` {source}", request.project.name)),
            (
                "to",
                format!("{new}namespace `{namespace}` of `{context}` ({server}, {})", plan.version),
            ),
            ("write", folder.display().to_string()),
        ];
        rows.extend(plan.images.iter().map(|image| ("push", image.clone())));
        if let Some(secret) = &request.pull_secret {
            rows.push((
                "store",
                format!(
                    "your login for {} in Secret `{}`",
                    show::quoted_list(&plan.logins),
                    secret.name
                ),
            ));
        }
        for PlannedCopy { name, host, bytes, claim, claim_size } in &plan.data {
            let host = host.as_ref().map(|host| format!(" on `{host}`")).unwrap_or_default();
            rows.push((
                "copy",
                format!(
                    "`{name}`{host} ({}) to claim `{claim}` ({claim_size})",
                    show::bytes(*bytes)
                ),
            ));
        }
        rows.push((
            "stop",
            match plan.stops.is_empty() {
                true => "nothing: the source is not running".to_owned(),
                false => show::quoted_list(&plan.stops),
            },
        ));
        rows.push((
            "apply",
            show::list(plan.kinds.iter().map(|(kind, n)| format!("{kind} ({n})"))),
        ));
        let text: String = rows
            .iter()
            .map(|(verb, text)| format!("\n  {verb:6} {}", printer::line(text)))
            .collect();
        match is_data {
            true => self.printer.data(&text)?,
            false => self.printer.say_lines(&text),
        }
        self.printer.say("");
        for note in &plan.notes {
            self.printer.say(&format!("{} {note}", Paint::Cyan.on("note:")));
        }
        Ok(())
    }

    pub(super) fn rollback_plan(&self, phase: Phase, Kubectl { context, namespace, .. }: &Kubectl) {
        match phase {
            Phase::Preparing => {
                self.printer.say("the source is not stopped; only the helper pods will be removed")
            }
            Phase::Stopping => self.printer.say("the source will be started again"),
            Phase::Applying | Phase::Done | Phase::RollingBack => {
                self.printer.say(&format!(
                    "the project's workloads and routes in namespace `{namespace}` of \
                     `{context}` will be deleted, and the source started again"
                ));
                self.printer
                    .warn("data written on Kubernetes stays in the claims, and is not copied back");
            }
        }
    }

    pub(super) fn addresses(&self, summary: &Summary) -> Result<(), CliError> {
        let rows: Vec<_> = summary
            .addresses
            .iter()
            .map(|(name, all)| vec![name.clone(), show::list(all)])
            .collect();
        let columns = [Column::new("SERVICE"), Column::wrapping("ADDRESSES")];
        if !rows.is_empty() {
            self.printer.say("");
            self.printer.data(&show::table(&columns, &rows, printer::stdout_width()))?;
            self.printer.say("");
        }
        Ok(())
    }
}

impl From<Error> for CliError {
    fn from(Error { problems, excerpt }: Error) -> Self {
        let kind =
            if problems.iter().any(Problem::is_external) { Kind::Cluster } else { Kind::User };
        let message =
            |problem: &Problem| ErrorMessage { message: problem.to_string(), hint: problem.hint() };
        Self { kind, complaints: problems.iter().map(message).collect(), excerpt }
    }
}

impl From<CliError> for Error {
    fn from(CliError { kind, complaints, excerpt }: CliError) -> Self {
        let problem = |ErrorMessage { message, hint }| Problem::Caller {
            message,
            hint,
            is_external: kind == Kind::Cluster,
        };
        Self { problems: complaints.into_iter().map(problem).collect(), excerpt }
    }
}
