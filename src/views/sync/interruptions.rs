//! Finds the databases whose protection is reduced, for alerts.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{active, describe_reduced, services};
use muster_logic::view::ClusterView;
use muster_logic::volumes::standby::groups;
use muster_logic::volumes::standby::health::running_apps;
use muster_logic::volumes::standby::sync::report;
use muster_model::{HostId, Moment, Plan, SealedRevision, ServiceName};

/// With this many interruptions within [`WINDOW`], a copy is unreliable. An upgrade of both its hosts causes two.
const INTERRUPTIONS_MAX: usize = 5;
const WINDOW: Duration = Duration::from_secs(3600);

/// Remembers when copies stopped being in sync. Each interruption may be too short for an alert of its own.
#[derive(Debug, Default)]
pub struct Interruptions(BTreeMap<String, History>);

#[derive(Debug, Default)]
struct History {
    /// The session in which the copy was last in sync.
    session: Option<(HostId, u64)>,
    /// When the copy recovered from its latest interruptions.
    recovered: Vec<Moment>,
    /// The last known reason for an interruption.
    reason: Option<String>,
}

impl Interruptions {
    /// Returns a message for each database that is not in sync, or that often is not.
    pub fn observe(&mut self, view: &ClusterView<'_>, now: Moment) -> BTreeMap<String, String> {
        let (mut before, mut messages) = (std::mem::take(&mut self.0), BTreeMap::new());
        for app @ (revision, _) in running_apps(view) {
            for database in active(revision, &services(view, app)) {
                let name = database.name();
                let mut history = before.remove(&name).unwrap_or_default();
                history.reason = database.reason.clone().or(history.reason);
                history.recovered.retain(|at| now.since(*at) < WINDOW);
                let Some(host) = host_of(app, &database.service) else { continue };
                let message = if database.is_in_sync() {
                    let session = report(view, host).and_then(|it| it.ledger.sessions.get(&name));
                    history.continues(session.map(|session| (host.clone(), session.id)), now);
                    history.describe(&name)
                } else {
                    Some(describe_reduced(database))
                };
                messages.extend(message.map(|message| (name.clone(), message)));
                self.0.insert(name, history);
            }
        }
        messages
    }
}

impl History {
    fn continues(&mut self, session: Option<(HostId, u64)>, now: Moment) {
        if self.session.is_some() && self.session != session {
            self.recovered.push(now);
        }
        self.session = session;
    }

    fn describe(&self, name: &str) -> Option<String> {
        let n = self.recovered.len();
        let reason = self.reason.as_ref().map(|it| format!(": {it}")).unwrap_or_default();
        (n >= INTERRUPTIONS_MAX).then(|| {
            format!(
                "the protection is reduced: the copy of `{name}` has fallen behind {n} times within an hour{reason}"
            )
        })
    }
}

fn host_of<'p>(
    (revision, plan): (&SealedRevision, &'p Plan),
    service: &ServiceName,
) -> Option<&'p HostId> {
    groups(revision).iter().find(|group| group.services.contains(service))?.host(&plan.pins)
}
