//! Messages about updates of the app and copied files.

use std::collections::BTreeSet;

use tokio::time::Instant;

use crate::ui::printer::Printer;
use crate::ui::show;
use muster_api::AppDetail;
use muster_model::{Phase, ServiceName};

/// Number of copied paths in a message.
const LISTED_MAX: usize = 3;

/// An update of the app in progress. It may not finish until the user has fixed the code.
#[derive(Debug)]
pub(super) struct Update {
    started: Instant,
    /// The reported problems of replicas.
    reported: BTreeSet<String>,
}

impl Update {
    pub(super) fn begin() -> Self {
        Self { started: Instant::now(), reported: BTreeSet::new() }
    }

    /// Reports new problems or the end of the update. Returns true at the end. `requested_at` is when the state of the
    /// app was requested: a state from before the update says nothing about it.
    pub(super) fn report(
        &mut self,
        requested_at: Instant,
        detail: &AppDetail,
        printer: &Printer,
    ) -> bool {
        if requested_at < self.started {
            return false;
        }
        if detail.settled {
            let time = show::elapsed(self.started.elapsed());
            printer.say(&format!("app `{}` is up after {time}", detail.summary.app));
            return true;
        }
        for replica in &detail.replicas {
            let has_failed = matches!(replica.phase, Some(Phase::Failed | Phase::Backoff));
            let reason = replica.reason.as_ref().filter(|_| has_failed || replica.stuck);
            let Some(reason) = reason else { continue };
            let message =
                format!("`{}/{}`: {reason}", replica.replica.service, replica.replica.index);
            if self.reported.insert(message.clone()) {
                printer.warn(&message);
            }
        }
        false
    }
}

/// Reports paths that were copied to all replicas of a service.
pub(super) fn report_copied(
    printer: &Printer,
    service: &ServiceName,
    paths: BTreeSet<String>,
    start: Instant,
) {
    let n_paths = paths.len();
    let mut named: Vec<String> = paths.into_iter().take(LISTED_MAX).collect();
    if n_paths > LISTED_MAX {
        named.push(format!("{} more", n_paths - LISTED_MAX));
    }
    let time = show::elapsed(start.elapsed());
    printer.say(&format!("synced to `{service}` in {time}: {}", named.join(", ")));
}
