//! The loop of `muster watch`: copies changes to the containers, and rebuilds or restarts services. Errors do not end
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until};

use super::WatchConfig;
use super::report::{Update, report_copied};
use super::sync::Replica;
use super::sync_state::{ContainerKey, Deliveries, Delivery};
use crate::Context;
use crate::commands::up;
use crate::deploy::lifecycle::Change;
use crate::errors::{CliError, Kind};
use crate::ui::show;
use muster_api::AppDetail;
use muster_api::client::Client;
use muster_files::watch::observer::{Inbox, Observer};
use muster_files::watch::rules::{Action, Work, initial_sync, plan_work};
use muster_files::watch::tree::{DirtyPaths, Tree, TreeDiff};
use muster_model::{Phase, ServiceName};

/// Interval between checks for new containers.
const POLL_INTERVAL: Duration = Duration::from_millis(700);
/// Maximum number of concurrent deliveries. Lower than the limit of sessions between hosts, so that other users can
/// still open some.
const DELIVERIES_MAX: usize = 8;
/// Number of consecutive failures of a replica after which the error is reported.
const FAILURE_REPORT_THRESHOLD: u32 = 3;

/// A finished job.
enum JobResult {
    Compared(Box<Tree<Observer>>, TreeDiff),
    /// The state of the app, and when it was requested.
    Polled(Instant, Result<AppDetail, CliError>),
    Delivered(ServiceName, Delivery, Result<Vec<CliError>, CliError>),
    CommandDone(Command),
    /// A restart or an update of services was submitted. For rebuilt services, includes the number of the last change
    /// before the build.
    Applied(BTreeMap<ServiceName, Option<u64>>, Result<(), CliError>),
}

/// A command of a rule in a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Command {
    rule: usize,
    index: u32,
}

/// A watched service.
#[derive(Debug, Default)]
struct Service {
    deliveries: Deliveries,
    restart: bool,
    rebuild: bool,
    /// Changed paths that were not reported yet, and when the first delivery started.
    unreported: BTreeSet<String>,
    started: Option<Instant>,
    /// The last error, which is not repeated.
    error: Option<String>,
}

/// All state of the loop.
pub(super) struct Session<'c> {
    context: &'c Context,
    client: Client,
    config: WatchConfig,
    /// `None` during a comparison.
    tree: Option<Box<Tree<Observer>>>,
    inbox: Inbox,
    services: BTreeMap<ServiceName, Service>,
    jobs: FuturesUnordered<LocalBoxFuture<'c, JobResult>>,
    n_deliveries: usize,
    is_polling: bool,
    /// Whether an image is being built or a change of the app is being submitted. Only one runs at a time.
    is_applying: bool,
    update: Option<Update>,
    /// Running commands, and whether to run them again afterwards.
    commands: BTreeMap<Command, bool>,
}

impl<'c> Session<'c> {
    /// Reads all files and starts to watch them.
    ///
    /// # Errors
    ///
    /// If not all folders can be watched.
    pub(super) async fn begin(config: WatchConfig, context: &'c Context) -> Result<Self, CliError> {
        let inbox = Inbox::default();
        let tree = Tree::new(Arc::clone(&config.rules), Observer::new(inbox.clone())?);
        let all = DirtyPaths { all: true, ..DirtyPaths::default() };
        let (tree, TreeDiff { changes: _, errors }) = compare(Box::new(tree), all).await?;
        for error in errors.into_iter().map(CliError::from) {
            if error.kind == Kind::Cluster {
                return Err(error);
            }
            context.printer.error(&error);
        }
        let services = config.rules.iter().map(|rule| (rule.service.clone(), Service::default()));
        Ok(Self {
            context,
            client: context.client(),
            services: services.collect(),
            config,
            tree: Some(tree),
            inbox,
            jobs: FuturesUnordered::new(),
            n_deliveries: 0,
            is_polling: false,
            is_applying: false,
            update: None,
            commands: BTreeMap::new(),
        })
    }

    /// Reports when the update of the app has finished, or its problems.
    pub(super) fn await_update(&mut self) {
        self.update = Some(Update::begin());
    }

    /// Runs until the command is interrupted.
    pub(super) async fn run(mut self) -> Infallible {
        let n_files = self.tree.as_ref().map_or(0, |tree| tree.files().count());
        let names = show::quoted_list(self.services.keys());
        let files = show::count(n_files, "file");
        self.context.printer.say(&format!("watching {files} for {names}"));
        if let Some(tree) = &self.tree {
            self.enqueue(initial_sync(&self.config.rules, tree.files()));
        }
        let mut next_poll = Instant::now();
        loop {
            self.start_jobs();
            let now = Instant::now();
            let retries =
                self.services.values().filter_map(|service| service.deliveries.retry_at());
            // Earlier ones wait for another job.
            let retry = retries.filter(|time| *time > now).min();
            tokio::select! {
                // All branches are cancel-safe.
                Some(done) = self.jobs.next() => {
                    if matches!(done, JobResult::Polled(..)) {
                        next_poll = Instant::now() + POLL_INTERVAL;
                    }
                    self.finish_job(done);
                }
                touched = self.inbox.next(), if self.tree.is_some() => {
                    if let Some(tree) = self.tree.take() {
                        self.jobs.push(Box::pin(async move {
                            match compare(tree, touched).await {
                                Ok((tree, compared)) => JobResult::Compared(tree, compared),
                                // The thread panicked, which ended the command.
                                Err(_) => pending().await,
                            }
                        }));
                    }
                }
                () = sleep_until(next_poll), if !self.is_polling => {
                    self.is_polling = true;
                    let (client, app) = (self.client.clone(), self.config.app.clone());
                    self.jobs.push(Box::pin(async move {
                        let start = Instant::now();
                        JobResult::Polled(start, client.app(&app).await.map_err(CliError::from))
                    }));
                }
                () = wait_until(retry) => {}
            }
        }
    }

    /// Starts everything that can start now.
    fn start_jobs(&mut self) {
        let now = Instant::now();
        for (name, service) in &mut self.services {
            while self.n_deliveries < DELIVERIES_MAX
                && let Some(delivery) = service.deliveries.start(now)
            {
                self.n_deliveries += 1;
                service.started.get_or_insert(now);
                let (client, app) = (self.client.clone(), self.config.app.clone());
                let index = delivery.container.index;
                let replica = Replica { client, app, service: name.clone(), index };
                self.jobs.push(Box::pin(async move {
                    let result = replica.deliver(&delivery).await;
                    JobResult::Delivered(replica.service, delivery, result)
                }));
            }
        }
        if !self.is_applying {
            self.start_change();
        }
    }

    /// Rebuilds or restarts the services that need it. A restart waits until all containers have the changes.
    fn start_change(&mut self) {
        let rebuild = self.services.iter_mut().filter(|(_, service)| service.rebuild);
        let rebuild: BTreeMap<ServiceName, Option<u64>> = rebuild
            .map(|(name, service)| {
                // The new containers make a restart unnecessary.
                (service.rebuild, service.restart) = (false, false);
                (name.clone(), Some(service.deliveries.last()))
            })
            .collect();
        let context = self.context;
        if !rebuild.is_empty() {
            self.is_applying = true;
            let (project, scale) = (self.config.project.clone(), self.config.scale.clone());
            let names: Vec<String> = rebuild.keys().map(ToString::to_string).collect();
            self.jobs.push(Box::pin(async move {
                let result = up::rebuild(project, names, scale, context).await;
                JobResult::Applied(rebuild, result)
            }));
            return;
        }
        let restart = self.services.iter_mut();
        let restart = restart.filter(|(_, one)| one.restart && one.deliveries.is_complete());
        let restart: BTreeMap<ServiceName, Option<u64>> = restart
            .map(|(name, service)| {
                service.restart = false;
                (name.clone(), None)
            })
            .collect();
        if !restart.is_empty() {
            self.is_applying = true;
            let app = self.config.app.clone();
            self.jobs.push(Box::pin(async move {
                let names: Vec<String> = restart.keys().map(ToString::to_string).collect();
                let restarted = async {
                    context.printer.say(&format!("restarting {}", names.join(", ")));
                    Change::of(&app, &names, context).await?.restart(context).await
                };
                let result = restarted.await;
                JobResult::Applied(restart, result)
            }));
        }
    }

    fn finish_job(&mut self, done: JobResult) {
        match done {
            JobResult::Compared(tree, TreeDiff { changes, errors }) => {
                self.tree = Some(tree);
                errors.into_iter().for_each(|error| self.context.printer.error(&error.into()));
                self.enqueue(plan_work(&self.config.rules, &changes));
            }
            JobResult::Polled(start, detail) => {
                self.is_polling = false;
                match detail {
                    Ok(detail) => {
                        self.set_running(&detail);
                        let printer = &self.context.printer;
                        self.update.take_if(|update| update.report(start, &detail, printer));
                    }
                    Err(error) => self.context.printer.detail(&format!("no response: {error}")),
                }
            }
            JobResult::Delivered(name, delivery, result) => {
                self.n_deliveries -= 1;
                self.finish_delivery(&name, &delivery, result);
            }
            JobResult::CommandDone(command) => {
                if self.commands.remove(&command) == Some(true) {
                    self.run_command(command);
                }
            }
            JobResult::Applied(services, result) => {
                self.is_applying = false;
                // Changing an app sets a hint for interruptions, which no longer applies.
                self.context.set_interrupt_hint("");
                let is_done = result.is_ok();
                match result {
                    Ok(()) => self.await_update(),
                    Err(error) => self.context.printer.error(&error),
                }
                for (name, built) in services {
                    let Some(service) = self.services.get_mut(&name) else { continue };
                    if let Some(upto) = built.filter(|_| is_done) {
                        let mut rules =
                            self.config.rules.iter().filter(|rule| rule.service == name);
                        let rule = rules.next();
                        let is_built = |path: &str| rule.is_some_and(|rule| rule.is_built(path));
                        service.deliveries.forget(upto, is_built);
                    }
                }
            }
        }
    }

    /// Queues the work that changes require.
    fn enqueue(&mut self, all: BTreeMap<ServiceName, Work>) {
        for (name, Work { copies, restart, rebuild }) in all {
            let Some(service) = self.services.get_mut(&name) else { continue };
            service.restart |= restart;
            service.rebuild |= rebuild;
            service.unreported.extend(copies.iter().map(|copy| copy.target.clone()));
            service.deliveries.add(copies);
        }
    }

    fn set_running(&mut self, detail: &AppDetail) {
        for (name, service) in &mut self.services {
            let replicas =
                detail.replicas.iter().filter(|replica| replica.replica.service == *name);
            let mut places: BTreeMap<u32, ContainerKey> = BTreeMap::new();
            for replica in replicas.filter(|replica| replica.phase == Some(Phase::Running)) {
                let Some(container) = replica.container.clone() else { continue };
                let index = replica.replica.index;
                // During an update, the agent chooses the new container.
                if replica.current || !places.contains_key(&index) {
                    places.insert(
                        index,
                        ContainerKey { index, host: replica.host.clone(), container },
                    );
                }
            }
            service.deliveries.set_running(places.into_values().collect());
        }
    }

    fn finish_delivery(
        &mut self,
        name: &ServiceName,
        delivery: &Delivery,
        result: Result<Vec<CliError>, CliError>,
    ) {
        let Some(service) = self.services.get_mut(name) else { return };
        let is_done = result.is_ok();
        let n_failures = service.deliveries.finish(delivery, is_done, Instant::now());
        let errors = match result {
            Ok(skipped) => skipped,
            // The container may just have been replaced.
            Err(_) if n_failures < FAILURE_REPORT_THRESHOLD => Vec::new(),
            Err(error) => vec![error],
        };
        for error in errors {
            // The same error can occur for every replica and at every attempt.
            let message = error.to_string();
            if service.error.as_ref() != Some(&message) {
                self.context.printer.error(&error);
                service.error = Some(message);
            }
        }
        if !is_done {
            return;
        }
        let actions = |action| {
            let replicas =
                delivery.rules.iter().filter(|rule| self.config.rules[**rule].action == action);
            replicas.copied().collect::<Vec<usize>>()
        };
        service.restart |= !actions(Action::SyncRestart).is_empty();
        let commands = actions(Action::SyncExec);
        if service.deliveries.is_complete()
            && let Some(start) = service.started.take()
            && !service.unreported.is_empty()
        {
            let paths = std::mem::take(&mut service.unreported);
            report_copied(&self.context.printer, name, paths, start);
            service.error = None;
        }
        for rule in commands {
            self.run_command(Command { rule, index: delivery.container.index });
        }
    }

    /// Runs the command of a rule, or lets it run again if it is still running.
    fn run_command(&mut self, command: Command) {
        if let Some(again) = self.commands.get_mut(&command) {
            *again = true;
            return;
        }
        let Command { rule, index } = command;
        let Some(hook) = self.config.rules[rule].hook.clone() else { return };
        self.commands.insert(command, false);
        let (client, app) = (self.client.clone(), self.config.app.clone());
        let replica =
            Replica { client, app, service: self.config.rules[rule].service.clone(), index };
        let printer = &self.context.printer;
        self.jobs.push(Box::pin(async move {
            let name = format!("{}/{index}", replica.service);
            let program = hook.command.first().cloned().unwrap_or_default();
            let result = replica.run(hook, |line| printer.say(&format!("{name}: {line}"))).await;
            let message = match result {
                Ok(0) => None,
                Ok(code) => Some(format!("exited with code {code}")),
                Err(error) => Some(format!("failed: {error}")),
            };
            if let Some(message) = message {
                printer.error(&CliError::user(format!("`{program}` in `{name}` {message}")));
            }
            JobResult::CommandDone(command)
        }));
    }
}

async fn wait_until(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => pending().await,
    }
}

/// Compares the tree with the disk in another thread.
async fn compare(
    mut tree: Box<Tree<Observer>>,
    touched: DirtyPaths,
) -> Result<(Box<Tree<Observer>>, TreeDiff), CliError> {
    let work = move || {
        let compared = tree.compare(&touched);
        (tree, compared)
    };
    let compared = tokio::task::spawn_blocking(work).await;
    compared.map_err(|error| CliError::cluster(format!("bug: {error}")))
}
