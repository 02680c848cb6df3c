//! Shows the progress of services: a progress bar for each on a terminal, otherwise a line for each
//! step of a replica.

use std::collections::{BTreeMap, BTreeSet};

use indicatif::{ProgressBar, ProgressStyle};

use super::printer::Printer;
use super::progress::{BARS_MAX, Progress, Status};
use muster_api::{AppDetail, ReplicaView, RolloutView};
use muster_model::{Health, Held, Phase, ServiceName, Stage};

/// Progress of the services of an app.
pub(crate) struct Bars<'p> {
    printer: &'p Printer,
    /// Used without a terminal.
    plain: Progress<'p>,
    bars: BTreeMap<ServiceName, ProgressBar>,
}

/// Progress of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Line {
    service: ServiceName,
    status: Status,
    ready: u32,
    desired: u32,
    /// State and reason.
    message: String,
}

impl<'p> Bars<'p> {
    /// Creates an empty progress display.
    pub(crate) fn new(printer: &'p Printer) -> Self {
        Self { printer, plain: Progress::new(printer), bars: BTreeMap::new() }
    }

    /// Shows the current state of the app.
    pub(crate) fn update(&mut self, detail: &AppDetail) {
        if self.printer.can_move() {
            self.draw(&lines(detail));
        } else {
            self.plain.update(&detail.replicas);
        }
    }

    /// Says what is still pending, unless the progress bars show it.
    pub(crate) fn remind(&self, detail: &AppDetail) {
        let pending = lines(detail).into_iter().filter(|line| line.status != Status::Succeeded);
        for Line { service, message, .. } in pending.filter(|_| !self.printer.can_move()) {
            self.printer.say(&format!("still waiting for `{service}`: {message}"));
        }
    }

    /// Replaces the progress bars with normal text.
    pub(crate) fn finish(self, last: Option<&AppDetail>) {
        if !self.printer.can_move() {
            return;
        }
        self.bars.values().for_each(ProgressBar::finish_and_clear);
        self.printer.clear();
        let lines = last.map(lines).unwrap_or_default();
        let width = longest(&lines);
        for Line { service, status, ready, desired, message } in &lines {
            let symbol = status.symbol().unwrap_or_else(|| "-".to_owned());
            let name = format!("{:width$}", service.as_str());
            self.printer.say(&format!("{symbol} {name}  {ready}/{desired}  {message}"));
        }
    }

    fn draw(&mut self, lines: &[Line]) {
        let shown: BTreeSet<&ServiceName> = lines.iter().map(|line| &line.service).collect();
        self.bars.retain(|service, bar| {
            let keep = shown.contains(service);
            if !keep {
                bar.finish_and_clear();
            }
            keep
        });
        let width = longest(lines);
        for line in lines {
            let bar = self.bar(&line.service);
            let symbol = line.status.symbol().map(|symbol| self.printer.moving(&symbol));
            let head = symbol.as_deref().unwrap_or("{spinner}");
            let template = format!("{head} {{prefix}}  {{bar:12}} {{pos}}/{{len}}  {{wide_msg}}");
            let style = ProgressStyle::with_template(&template)
                .expect("no symbol has braces")
                .progress_chars("━╸─");
            bar.set_style(style);
            bar.set_prefix(self.printer.moving(&format!("{:width$}", line.service.as_str())));
            bar.set_length(u64::from(line.desired));
            bar.set_position(u64::from(line.ready));
            bar.set_message(self.printer.moving(&line.message));
            bar.tick();
        }
    }

    /// Returns the bar of a service. A new one is inserted in the order of the names.
    fn bar(&mut self, service: &ServiceName) -> ProgressBar {
        if let Some(bar) = self.bars.get(service) {
            return bar.clone();
        }
        let before = self.bars.range(..service).next_back().map(|(_, bar)| bar.clone());
        let bar = ProgressBar::new(0);
        let bar = match before {
            Some(before) => self.printer.bars().insert_after(&before, bar),
            None => self.printer.bars().insert(0, bar),
        };
        self.bars.insert(service.clone(), bar.clone());
        bar
    }
}

fn longest(lines: &[Line]) -> usize {
    lines.iter().map(|line| line.service.as_str().chars().count()).max().unwrap_or_default()
}

/// Returns a line for each service, and for services whose replicas are being removed. If there are
/// too many, ready services are left out first.
fn lines(detail: &AppDetail) -> Vec<Line> {
    let mut replicas: BTreeMap<&ServiceName, Vec<&ReplicaView>> = BTreeMap::new();
    for replica in &detail.replicas {
        replicas.entry(&replica.replica.service).or_default().push(replica);
    }
    let mut lines = Vec::new();
    for one in &detail.services {
        let matching = replicas.remove(&one.service).unwrap_or_default();
        let (status, message) =
            describe_state(&matching, one.rollout.as_ref(), one.ready >= one.wanted);
        let (service, ready, desired) = (one.service.clone(), one.ready, one.wanted);
        lines.push(Line { service, status, ready, desired, message });
    }
    for (service, left) in replicas {
        let message = format!("being removed, {} left", left.len());
        let service = service.clone();
        lines.push(Line { service, status: Status::InProgress, ready: 0, desired: 0, message });
    }
    if lines.len() > BARS_MAX {
        lines.sort_by_key(|line| line.status == Status::Succeeded);
        lines.truncate(BARS_MAX);
    }
    lines.sort_by(|a, b| a.service.cmp(&b.service));
    lines
}

/// Describes the state of a service: problems first, then what it waits for.
fn describe_state(
    replicas: &[&ReplicaView],
    rollout: Option<&RolloutView>,
    all: bool,
) -> (Status, String) {
    let mut left: BTreeMap<Blocker, Vec<&ReplicaView>> = BTreeMap::new();
    for replica in replicas {
        if let Some(step) = blocker(replica) {
            left.entry(step).or_default().push(replica);
        }
    }
    let first = left.first_key_value().map(|(step, those)| (*step, those[0], those.len()));
    let now = first.map(|(step, replica, n)| step.describe(replica, n));
    // New replicas serve, even if old ones are still stopping or the update is being monitored.
    let is_updated = all
        && first.is_none_or(|(step, ..)| step == Blocker::Leaving)
        && rollout.is_some_and(|it| it.stage == Stage::Rolling && it.updated == it.total);
    let update =
        rollout.map(|it| if is_updated { "updated".to_owned() } else { describe_update(it) });
    let message = match (update, now) {
        (Some(update), Some(now)) => format!("{update}, {now}"),
        (Some(update), None) if is_updated => format!("{update}, watching for crashes"),
        (Some(update), None) => update,
        (None, Some(now)) => now,
        (None, None) if !all => "waiting".to_owned(),
        (None, None) => {
            let is_over = |replica: &&ReplicaView| replica.phase == Some(Phase::Completed);
            let is_over = !replicas.is_empty() && replicas.iter().all(is_over);
            let hosts: BTreeSet<&str> =
                replicas.iter().map(|replica| replica.host.as_str()).collect();
            let hosts: Vec<&str> = hosts.into_iter().filter(|host| !host.is_empty()).collect();
            let on =
                if hosts.is_empty() { String::new() } else { format!(" on {}", hosts.join(", ")) };
            let held = replicas.first().and_then(|replica| replica.held).map(Held::as_str);
            format!("{}{on}", held.unwrap_or(if is_over { "completed" } else { "ready" }))
        }
    };
    let is_bad = first.is_some_and(|(step, ..)| step.is_failure())
        || rollout.is_some_and(|rollout| is_rolled_back(rollout.stage));
    let mark = match (is_bad, !is_updated && (first.is_some() || rollout.is_some() || !all)) {
        (true, _) => Status::Failed,
        (false, true) => Status::InProgress,
        (false, false) => Status::Succeeded,
    };
    (mark, message)
}

/// What prevents a replica from being ready; the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Blocker {
    Stuck,
    Failed,
    Restarting,
    Unhealthy,
    Pulling,
    Starting,
    Health,
    Pending,
    Waiting,
    Leaving,
}

fn blocker(replica: &ReplicaView) -> Option<Blocker> {
    if replica.stuck {
        return Some(Blocker::Stuck);
    }
    if replica.held.is_some() {
        return None;
    }
    match replica.phase {
        None => Some(Blocker::Waiting),
        Some(Phase::Failed) => Some(Blocker::Failed),
        Some(Phase::Backoff) => Some(Blocker::Restarting),
        Some(Phase::Completed) => None,
        Some(Phase::Stopping) => Some(Blocker::Leaving),
        Some(_) if !replica.current => Some(Blocker::Leaving),
        Some(Phase::Pending) => Some(Blocker::Pending),
        Some(Phase::Pulling) => Some(Blocker::Pulling),
        Some(Phase::Starting) => Some(Blocker::Starting),
        Some(Phase::Running) if replica.ready => None,
        Some(Phase::Running) if replica.health == Health::Unhealthy => Some(Blocker::Unhealthy),
        Some(Phase::Running) => Some(Blocker::Health),
    }
}

impl Blocker {
    fn is_failure(self) -> bool {
        match self {
            Self::Stuck | Self::Failed | Self::Restarting => true,
            Self::Unhealthy
            | Self::Pulling
            | Self::Starting
            | Self::Health
            | Self::Pending
            | Self::Waiting
            | Self::Leaving => false,
        }
    }

    /// Describes `n` replicas in this state, with the reason of one of them.
    fn describe(self, replica: &ReplicaView, n: usize) -> String {
        let count = if n > 1 { format!("{n} ") } else { String::new() };
        let message = match self {
            Self::Stuck => format!("{count}stuck"),
            Self::Failed => format!("{count}failed"),
            Self::Restarting => format!("{count}restarting"),
            Self::Unhealthy => format!("{count}unhealthy"),
            Self::Pulling => format!("{count}pulling {}", replica.image),
            Self::Starting => format!("{count}starting"),
            Self::Health => format!("{count}waiting for health checks"),
            Self::Pending => format!("{count}waiting for the host"),
            Self::Leaving => return format!("{n} old to remove"),
            Self::Waiting => match &replica.reason {
                Some(reason) => return reason.clone(),
                None => format!("{count}waiting"),
            },
        };
        match &replica.reason {
            Some(reason) => format!("{message}: {reason}"),
            None => message,
        }
    }
}

fn describe_update(rollout: &RolloutView) -> String {
    let RolloutView { stage, from: _, updated, total, failed: _, reason, failed_container: _ } =
        rollout;
    let why = reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    match stage {
        Stage::Rolling => format!("updating {updated}/{total}"),
        Stage::Canary => format!("canary {updated}/{total}"),
        Stage::Paused => format!("paused at {updated}/{total}{why}"),
        Stage::RollingBack => format!("rolling back{why}"),
        Stage::RollbackPaused => format!("rollback failed{why}"),
        Stage::RolledBack => format!("rolled back{why}"),
    }
}

fn is_rolled_back(stage: Stage) -> bool {
    match stage {
        Stage::Rolling | Stage::Canary => false,
        Stage::Paused | Stage::RollingBack | Stage::RollbackPaused | Stage::RolledBack => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::ServiceView;
    use muster_api::fake::samples;

    fn replica(index: u32, phase: Option<Phase>) -> ReplicaView {
        let (host, ready) = (format!("h{index}"), phase == Some(Phase::Running));
        ReplicaView { host, phase, ready, ..samples::replica("web", index) }
    }

    fn with_reason(mut replica: ReplicaView, reason: &str) -> ReplicaView {
        replica.reason = Some(reason.to_owned());
        replica
    }

    fn with_health(index: u32, health: Health) -> ReplicaView {
        ReplicaView { health, ready: false, ..replica(index, Some(Phase::Running)) }
    }

    fn old_replica(index: u32) -> ReplicaView {
        ReplicaView { current: false, ..replica(index, Some(Phase::Running)) }
    }

    fn detail(replicas: Vec<ReplicaView>, rollout: Option<(Stage, u32, &str)>) -> AppDetail {
        let is_ready = |replica: &&ReplicaView| replica.current && replica.ready;
        let ready = replicas.iter().filter(is_ready).count() as u32;
        let over =
            replicas.iter().filter(|replica| replica.phase == Some(Phase::Completed)).count();
        let service = ServiceView {
            ready: ready + over as u32,
            completed: over as u32,
            rollout: rollout.map(|(stage, updated, reason)| RolloutView {
                stage,
                from: Some(1),
                updated,
                total: 3,
                failed: 0,
                failed_container: None,
                reason: Some(reason.to_owned()).filter(|reason| !reason.is_empty()),
            }),
            ..samples::service("web", 3)
        };
        samples::detail(replicas, vec![service])
    }

    #[track_caller]
    fn check(
        replicas: &[ReplicaView],
        rollout: Option<(Stage, u32, &str)>,
        mark: Status,
        status: &str,
    ) {
        let lines = lines(&detail(replicas.to_vec(), rollout));
        let [line] = lines.as_slice() else { panic!("{lines:?}") };
        assert_eq!((line.status, line.message.as_str()), (mark, status), "{line:?}");
        assert_eq!(line.desired, 3);
    }

    #[test]
    fn service_line_lists_blockers_worst_first() {
        let runs = |index| replica(index, Some(Phase::Running));
        let pulls = |index| replica(index, Some(Phase::Pulling));
        check(&[runs(1), runs(2), runs(3)], None, Status::Succeeded, "ready on h1, h2, h3");
        check(&[runs(1), pulls(2), pulls(3)], None, Status::InProgress, "2 pulling nginx:1");
        check(&[with_reason(pulls(1), "slow")], None, Status::InProgress, "pulling nginx:1: slow");
        let starts = replica(3, Some(Phase::Starting));
        check(&[runs(1), pulls(2), starts.clone()], None, Status::InProgress, "pulling nginx:1");
        check(&[runs(1), runs(2), starts], None, Status::InProgress, "starting");
        let waits = with_reason(with_health(3, Health::Starting), "nothing answers");
        let message = "waiting for health checks: nothing answers";
        check(&[runs(1), runs(2), waits], None, Status::InProgress, message);
        let ill = with_health(3, Health::Unhealthy);
        check(&[runs(1), runs(2), ill], None, Status::InProgress, "unhealthy");
        let again = with_reason(replica(3, Some(Phase::Backoff)), "exited with code 1");
        let message = "restarting: exited with code 1";
        check(&[runs(1), pulls(2), again], None, Status::Failed, message);
        let stuck = with_reason(ReplicaView { stuck: true, ..replica(3, None) }, "no host fits");
        check(&[runs(1), pulls(2), stuck], None, Status::Failed, "stuck: no host fits");
        let waits = with_reason(replica(3, None), "waits until `db` is healthy");
        check(&[runs(1), runs(2), waits], None, Status::InProgress, "waits until `db` is healthy");
        let over = |index| replica(index, Some(Phase::Completed));
        check(&[over(1), over(2), over(3)], None, Status::Succeeded, "completed on h1, h2, h3");
        let stopped = ReplicaView { held: Some(Held::Stopped), ..over(1) };
        check(&[stopped, over(2), over(3)], None, Status::Succeeded, "stopped on h1, h2, h3");
        check(&[], None, Status::InProgress, "waiting");
    }

    #[test]
    fn update_line_shows_progress_and_result() {
        let runs = |index| replica(index, Some(Phase::Running));
        let rolling = |updated| Some((Stage::Rolling, updated, ""));
        let mixed = [runs(1), with_health(2, Health::Starting), old_replica(2), old_replica(3)];
        check(&mixed, rolling(2), Status::InProgress, "updating 2/3, waiting for health checks");
        let one_new = [runs(1), old_replica(2), old_replica(3)];
        check(&one_new, rolling(1), Status::InProgress, "updating 1/3, 2 old to remove");
        let all = [runs(1), runs(2), runs(3)];
        check(&all, rolling(3), Status::Succeeded, "updated, watching for crashes");
        let with_old = [runs(1), runs(2), runs(3), old_replica(3)];
        check(&with_old, rolling(3), Status::Succeeded, "updated, 1 old to remove");
        let back = Some((Stage::RolledBack, 0, "`web/1` exited with code 1"));
        check(&all, back, Status::Failed, "rolled back: `web/1` exited with code 1");
        check(&all, Some((Stage::Paused, 1, "")), Status::Failed, "paused at 1/3");
        check(&all, Some((Stage::Canary, 1, "")), Status::InProgress, "canary 1/3");
    }

    #[test]
    fn removed_replicas_are_shown_until_gone() {
        let mut detail = detail(vec![replica(1, Some(Phase::Stopping))], None);
        detail.services.clear();
        let lines = lines(&detail);
        assert_eq!(lines.len(), 1);
        assert_eq!((lines[0].desired, lines[0].message.as_str()), (0, "being removed, 1 left"));
    }
}
