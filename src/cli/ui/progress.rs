//! Shows the progress of replicas: a progress bar for each on a terminal, otherwise a line for each
//! step.

use std::collections::{BTreeMap, BTreeSet};

use indicatif::{ProgressBar, ProgressStyle};

use super::printer::{Paint, Printer};
use super::show;
use muster_api::ReplicaView;
use muster_model::Phase;

/// Maximum number of progress bars. Ready replicas are left out first.
pub(crate) const BARS_MAX: usize = 20;

/// A replica can be listed twice: the old one and its replacement.
type Key = (String, bool);

type Name = fn(&ReplicaView) -> String;

/// Progress of some replicas.
pub(crate) struct Progress<'p> {
    printer: &'p Printer,
    /// Formats the name of a replica.
    name: Name,
    /// Progress bars by replica, on a terminal.
    bars: BTreeMap<Key, ProgressBar>,
    /// Last message for each replica.
    last_messages: BTreeMap<Key, String>,
    /// Failures already printed, so that retries do not repeat them.
    failures: BTreeSet<(Key, u32, String)>,
}

/// State of a replica or service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Succeeded,
    Failed,
    InProgress,
}

impl Status {
    /// Returns the symbol, or `None` while in progress.
    pub(super) fn symbol(self) -> Option<String> {
        match self {
            Self::Succeeded => Some(Paint::Green.on("✓")),
            Self::Failed => Some(Paint::Red.on("✗")),
            Self::InProgress => None,
        }
    }
}

impl<'p> Progress<'p> {
    /// Creates an empty progress display for replicas of one app.
    pub(crate) fn new(printer: &'p Printer) -> Self {
        Self::named(printer, show::replica_name)
    }

    /// Creates an empty progress display for replicas of several apps.
    pub(crate) fn for_many_apps(printer: &'p Printer) -> Self {
        Self::named(printer, |replica| replica.replica.to_string())
    }

    fn named(printer: &'p Printer, name: Name) -> Self {
        let (bars, last_messages, failures) = Default::default();
        Self { printer, name, bars, last_messages, failures }
    }

    /// Shows the current state of the replicas.
    pub(crate) fn update(&mut self, replicas: &[ReplicaView]) {
        if self.printer.can_move() {
            self.draw(replicas);
        } else {
            self.print_changes(replicas);
        }
    }

    /// Replaces the progress bars with normal text.
    pub(crate) fn finish(self, last: Option<&[ReplicaView]>) {
        if !self.printer.can_move() {
            return;
        }
        for bar in self.bars.values() {
            bar.finish_and_clear();
        }
        self.printer.clear();
        let Some(replicas) = last else { return };
        let shown = self.select_visible(replicas);
        for replica in &shown {
            let (symbol, line) = (status(replica).symbol(), self.line(replica, &shown));
            self.printer.say(&format!("{} {line}", symbol.unwrap_or_else(|| "-".to_owned())));
        }
    }

    fn draw(&mut self, replicas: &[ReplicaView]) {
        let shown = self.select_visible(replicas);
        let keys: BTreeSet<Key> = shown.iter().map(|replica| self.key(replica)).collect();
        self.bars.retain(|key, bar| {
            let keep = keys.contains(key);
            if !keep {
                bar.finish_and_clear();
            }
            keep
        });
        for replica in &shown {
            let bar = self.bar(self.key(replica));
            match status(replica).symbol() {
                Some(symbol) => {
                    bar.set_style(style("{prefix} {wide_msg}"));
                    bar.set_prefix(self.printer.moving(&symbol));
                }
                None => bar.set_style(style("{spinner} {wide_msg}")),
            }
            bar.set_message(self.printer.moving(&self.line(replica, &shown)));
            bar.tick();
        }
    }

    /// Returns the bar of a replica. A new one is inserted in the order of the names.
    fn bar(&mut self, key: Key) -> ProgressBar {
        if let Some(bar) = self.bars.get(&key) {
            return bar.clone();
        }
        let before = self.bars.range(..key.clone()).next_back().map(|(_, bar)| bar.clone());
        let bar = ProgressBar::new_spinner();
        let bar = match before {
            Some(before) => self.printer.bars().insert_after(&before, bar),
            None => self.printer.bars().insert(0, bar),
        };
        self.bars.insert(key, bar.clone());
        bar
    }

    fn print_changes(&mut self, replicas: &[ReplicaView]) {
        for replica in replicas {
            let message = match replica.phase {
                // Ignore the amount of copied data, which changes every few seconds.
                Some(Phase::Pulling) => describe(&ReplicaView { reason: None, ..replica.clone() }),
                _ => describe(replica),
            };
            if self.last_messages.get(&self.key(replica)) == Some(&message) {
                continue;
            }
            let reason = replica.reason.as_ref().and_then(|it| it.split("; retrying").next());
            let failure = reason.map(|it| (self.key(replica), replica.restarts, it.to_owned()));
            if let Some(failure) = failure.filter(|_| !replica.ready) {
                if self.failures.contains(&failure) {
                    continue;
                }
                // Pending replicas also retry, and would repeat their reason.
                let will_retry =
                    status(replica) == Status::Failed || replica.phase == Some(Phase::Pending);
                self.failures.extend(will_retry.then_some(failure));
            }
            let name = (self.name)(replica);
            let host = match replica.host.as_str() {
                "" => String::new(),
                host => format!(" on {host}"),
            };
            self.printer.say(&format!("{name}{host}: {message}"));
            self.last_messages.insert(self.key(replica), message);
        }
        let now: BTreeSet<Key> = replicas.iter().map(|replica| self.key(replica)).collect();
        let gone: Vec<Key> =
            self.last_messages.keys().filter(|key| !now.contains(*key)).cloned().collect();
        for key in gone {
            let still = replicas.iter().any(|replica| (self.name)(replica) == key.0);
            if !still {
                self.printer.say(&format!("{}: gone", key.0));
            }
            self.last_messages.remove(&key);
        }
    }

    /// Formats name, host and state in columns that fit all of `shown`.
    fn line(&self, replica: &ReplicaView, shown: &[&ReplicaView]) -> String {
        let longest = |text: &dyn Fn(&ReplicaView) -> String| {
            shown.iter().map(|replica| text(replica).chars().count()).max().unwrap_or_default()
        };
        let (name, host) = ((self.name)(replica), show::or_dash(&replica.host));
        let name_width = longest(&self.name);
        let host_width = longest(&|one| show::or_dash(&one.host));
        format!("{name:<name_width$}  {host:<host_width$}  {}", describe(replica))
    }

    fn key(&self, replica: &ReplicaView) -> Key {
        ((self.name)(replica), replica.current)
    }

    /// Returns all replicas, or if there are too many, a selection that prefers unready replicas.
    fn select_visible<'r>(&self, replicas: &'r [ReplicaView]) -> Vec<&'r ReplicaView> {
        let mut chosen: Vec<&ReplicaView> = replicas.iter().collect();
        if chosen.len() > BARS_MAX {
            // A stable sort keeps the order of the lines.
            chosen.sort_by_key(|replica| status(replica) == Status::Succeeded);
            chosen.truncate(BARS_MAX);
            chosen.sort_by_key(|replica| self.key(replica));
        }
        chosen
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).expect("the templates are constants")
}

fn status(replica: &ReplicaView) -> Status {
    match replica.phase {
        _ if replica.held.is_some() => Status::Succeeded,
        Some(Phase::Failed | Phase::Backoff) => Status::Failed,
        Some(Phase::Completed) => Status::Succeeded,
        Some(Phase::Running) if replica.ready && replica.current => Status::Succeeded,
        Some(
            Phase::Running | Phase::Pending | Phase::Pulling | Phase::Starting | Phase::Stopping,
        )
        | None => Status::InProgress,
    }
}

/// Describes the state of a replica with its reason.
pub(crate) fn describe(replica: &ReplicaView) -> String {
    let mut message = show::phase(replica);
    if replica.phase == Some(Phase::Pulling) {
        message = format!("{message} {}", replica.image);
    }
    if !replica.current && replica.ready && replica.reason.is_none() {
        message.push_str(", being removed");
    }
    match &replica.reason {
        Some(reason) if replica.phase.is_none() => reason.clone(),
        Some(reason) => format!("{message}: {reason}"),
        None => message,
    }
}
