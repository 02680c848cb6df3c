//! `muster up` in the foreground: prints the output of the containers until they exit, and stops them when the user
//! interrupts the command or one container exits. [`super::exits`] decides when the command ends.

mod options;

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

pub(crate) use self::options::OutputArgs;
use super::exits;
use super::exits::{Exit, ExitRules, ExitTracker};
use super::follow::{self, RESPONSE_TIMEOUT, is_transient};
use super::lifecycle::Change;
use super::submit::{Wait, apply, submit};
use crate::Context;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::console;
use crate::ui::interactive::exit_outcome;
use crate::ui::logs::Output;
use crate::ui::progress_bars::Bars;
use crate::ui::show;
use muster_api::client::Client;
use muster_api::{AppDetail, AppProgress, SubmitRequest};
use muster_model::{AppName, Condition, Held, Intent, ServiceName};
use muster_translate::Translation;

/// Maximum time to wait for the containers to stop, in addition to their grace periods.
const STOP_TIMEOUT: Duration = Duration::from_secs(600);

/// A command in the foreground.
pub(crate) struct Session<'c> {
    context: &'c Context,
    client: Client,
    app: AppName,
    /// Services to stop at the end; empty means all.
    selected: Vec<String>,
    grace: Option<u32>,
    /// `None` if no output is printed.
    output: Option<Output<'c>>,
    /// See [`exits::rerun_delay`].
    submit_at: Instant,
    exits: ExitTracker,
}

/// Something that the command reacts to.
enum Event {
    /// Containers have exited.
    Exits(Vec<Exit>),
    /// All containers have exited.
    Complete,
    /// The user has interrupted the command.
    Interrupted,
}

impl<'c> Session<'c> {
    /// Selects what to print. `before` is the state of the app before the command.
    ///
    /// # Errors
    ///
    /// If an option names an unknown service.
    pub(crate) fn new(
        args: &OutputArgs,
        selected: Vec<String>,
        translation: &Translation,
        before: Option<&AppDetail>,
        context: &'c Context,
    ) -> Result<Self, CliError> {
        let revision = &translation.revision;
        let printed =
            args.attached_services(revision, &selected, &translation.foreground.silent)?;
        let dependencies =
            revision.deployments.values().flat_map(|deployment| &deployment.depends_on);
        let awaited = dependencies
            .filter(|(_, dependency)| dependency.condition == Condition::CompletedSuccessfully);
        let rules = ExitRules {
            on_exit: args.on_exit(),
            exit_code_from: args.exit_code_from.as_ref().map(ServiceName::new),
            services: match selected.as_slice() {
                [] => printed.clone(),
                some => some.iter().map(ServiceName::new).collect(),
            },
            awaited: awaited.map(|(name, _)| name.clone()).collect(),
        };
        let output = (!printed.is_empty()).then(|| args.output(revision, &printed, context));
        Ok(Self {
            context,
            client: context.client(),
            app: revision.app.clone(),
            selected,
            grace: args.grace,
            output,
            submit_at: Instant::now() + before.map(exits::rerun_delay).unwrap_or_default(),
            exits: ExitTracker::new(rules, before),
        })
    }

    /// Submits the revision, and prints the output until all containers have exited or are stopped. `limit` is the
    /// maximum time until they have started.
    ///
    /// # Errors
    ///
    /// If the change is refused, a container cannot start, or the agent does not respond.
    pub(crate) async fn run(
        mut self,
        request: SubmitRequest,
        limit: Option<Duration>,
    ) -> CliResult {
        if let Some(output) = self.output.as_mut().filter(|_| request.expected.is_some()) {
            output.skip().await?;
        }
        tokio::time::sleep_until(self.submit_at.into()).await;
        let submitted = submit(self.context, &self.client, &request).await?;
        let mut signals = Signals::install(self.context)?;
        let mut watch = AppWatcher::new(self.context, &self.app, submitted.sequence, limit);
        let mut updates = AppProgress::new(&self.client, &self.app);
        let is_interrupted = loop {
            // All branches are cancel-safe.
            let event = tokio::select! {
                error = read(&mut self.output) => return Err(error),
                event = watch.next(&mut updates, &mut self.exits) => event?,
                () = signals.next() => Event::Interrupted,
            };
            match event {
                Event::Exits(exits) => {
                    // Print the last lines of the containers before the messages.
                    catch_up(&mut self.output).await?;
                    exits.iter().for_each(|exit| self.context.printer.say(&exit.describe()));
                    if self.exits.trigger().is_some() {
                        break false;
                    }
                }
                Event::Complete => {
                    watch.finish();
                    catch_up(&mut self.output).await?;
                    return Ok(exit_outcome(self.exits.code()));
                }
                Event::Interrupted => break true,
            }
        };
        drop(updates);
        watch.finish();
        let is_interrupted = self.stop(&mut signals).await? || is_interrupted;
        catch_up(&mut self.output).await?;
        Ok(if is_interrupted { Outcome::Interrupted } else { exit_outcome(self.exits.code()) })
    }

    /// Stops the services. If the user interrupts this, kills them and returns true.
    async fn stop(&mut self, signals: &mut Signals) -> Result<bool, CliError> {
        let start = Instant::now();
        let printer = &self.context.printer;
        printer.say("stopping the services; press Ctrl-C to kill them");
        let mut state = Held::Stopped;
        loop {
            let halted = halt(self.context, &self.app, &self.selected, state, self.grace);
            tokio::select! {
                error = read(&mut self.output) => return Err(error),
                detail = halted => {
                    if let Some(detail) = detail? {
                        self.exits.observe(&detail);
                    }
                    let time = show::elapsed(start.elapsed());
                    printer.say(&format!("stopped app `{}` after {time}", self.app));
                    return Ok(state == Held::Killed);
                }
                () = signals.next() => {
                    if state == Held::Killed {
                        return Err(self.context.interrupted());
                    }
                    state = Held::Killed;
                    printer.say("killing the services");
                }
            }
        }
    }
}

/// Prints the output. Completes only after an error.
async fn read(output: &mut Option<Output<'_>>) -> CliError {
    match output {
        Some(output) => match output.read().await {
            Err(error) => error,
            Ok(()) => CliError::cluster("the output ended unexpectedly"),
        },
        None => std::future::pending().await,
    }
}

async fn catch_up(output: &mut Option<Output<'_>>) -> Result<(), CliError> {
    match output {
        Some(output) => output.catch_up().await,
        None => Ok(()),
    }
}

/// Stops or kills services, and returns their last state.
async fn halt(
    context: &Context,
    app: &AppName,
    services: &[String],
    state: Held,
    grace: Option<u32>,
) -> Result<Option<AppDetail>, CliError> {
    let mut change = Change::of(app, services, context).await?;
    change.hold(state, grace);
    let applied =
        apply(context, &context.client(), change.request("up"), Wait::Ready(STOP_TIMEOUT)).await?;
    Ok(applied.app)
}

/// Follows the state of the app.
struct AppWatcher<'c> {
    context: &'c Context,
    app: AppName,
    /// Sequence number of the submitted revision.
    sequence: u64,
    timeout: Option<Duration>,
    started: Instant,
    /// Last response of the agent.
    last_response: Instant,
    /// Last progress of a replica.
    last_progress: Instant,
    last: Option<AppDetail>,
    /// Progress of the start; `None` once all containers have started.
    bars: Option<Bars<'c>>,
}

impl<'c> AppWatcher<'c> {
    fn new(context: &'c Context, app: &AppName, sequence: u64, timeout: Option<Duration>) -> Self {
        let now = Instant::now();
        let (started, last_response, last_progress) = (now, now, now);
        let bars = Some(Bars::new(&context.printer));
        Self {
            context,
            app: app.clone(),
            sequence,
            timeout,
            started,
            last_response,
            last_progress,
            last: None,
            bars,
        }
    }

    /// Waits until containers have exited.
    async fn next(
        &mut self,
        updates: &mut AppProgress,
        exits: &mut ExitTracker,
    ) -> Result<Event, CliError> {
        loop {
            let detail = match updates.next().await {
                Ok(detail) => Some(detail),
                Err(error) if error.is_not_found() && self.last.is_some() => {
                    return self.on_removed(exits);
                }
                Err(error) if error.is_not_found() => None,
                Err(error)
                    if is_transient(&error) && self.last_response.elapsed() < RESPONSE_TIMEOUT =>
                {
                    self.check_timeout()?;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            self.last_response = Instant::now();
            // The agent may not have the app or the revision yet.
            let Some(detail) = detail.filter(|detail| detail.summary.sequence >= self.sequence)
            else {
                self.check_timeout()?;
                continue;
            };
            if detail.summary.intent != Intent::Run {
                return self.on_removed(exits);
            }
            let new = exits.observe(&detail);
            self.start(&detail, exits)?;
            let is_complete = exits.are_complete(&detail);
            self.last = Some(detail);
            if !new.is_empty() {
                return Ok(Event::Exits(new));
            }
            if is_complete {
                return Ok(Event::Complete);
            }
        }
    }

    /// Ends after another command has removed the app. The removal is a failure if the app had not started, or if a
    /// container was to supply the exit code.
    fn on_removed(&self, exits: &ExitTracker) -> Result<Event, CliError> {
        if self.bars.is_some() || exits.sets_exit_code() {
            return Err(follow::removed_error(&self.app));
        }
        Ok(Event::Complete)
    }

    /// Returns an error if the containers have not started in time.
    fn check_timeout(&self) -> Result<(), CliError> {
        match self.timeout.filter(|limit| self.bars.is_some() && self.started.elapsed() >= *limit) {
            Some(limit) => Err(follow::timeout_error(&self.app, limit)),
            None => Ok(()),
        }
    }

    /// Shows the progress until all containers have started.
    fn start(&mut self, detail: &AppDetail, exits: &ExitTracker) -> Result<(), CliError> {
        let Some(mut bars) = self.bars.take() else { return Ok(()) };
        bars.update(detail);
        if exits.have_started(detail) {
            bars.finish(Some(detail));
            self.context.printer.say(&format!("app `{}` is up; press Ctrl-C to stop it", self.app));
            return Ok(());
        }
        self.bars = Some(bars);
        if self.last.as_ref().is_none_or(|last| follow::has_progressed(last, detail)) {
            self.last_progress = Instant::now();
        }
        let waits = self.last_progress.elapsed() >= follow::STALL_TIMEOUT;
        let stuck = if waits { crate::deploy::failures::stall_error(detail) } else { None };
        match exits::start_error(detail, &self.app).or(stuck) {
            Some(error) => Err(error),
            None => self.check_timeout(),
        }
    }

    /// Removes the progress display.
    fn finish(&mut self) {
        if let Some(bars) = self.bars.take() {
            bars.finish(self.last.as_ref());
        }
    }
}

/// Signals that interrupt the command.
struct Signals(console::Interrupts);

impl Signals {
    /// From now on, signals no longer end the command by themselves.
    fn install(context: &Context) -> Result<Self, CliError> {
        let signals = console::interrupts()
            .map_err(|error| CliError::cluster(format!("cannot wait for signals: {error}")))?;
        context.is_attached.store(true, Ordering::Relaxed);
        Ok(Self(signals))
    }

    async fn next(&mut self) {
        let (interrupt, terminate) = &mut self.0;
        // Both branches are cancel-safe.
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}
