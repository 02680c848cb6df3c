//! Tracks whether an endpoint was removed on all hosts: a host that is about to stop a container asks the others to
//! confirm that their kernels have applied the plan without it. Does not stop containers, and does not wait forever:
//! [`super::super::host`] has the timeout.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::{Core, Effect, Now};
use crate::host::ACK_RETRY_INTERVAL;
use crate::{Applied, Message};
use muster_model::{AppName, HostId, Moment};

/// Confirmations of this host and the others.
#[derive(Debug, Clone, Default)]
pub(super) struct Acknowledgements {
    /// The latest applied plan by app and host, as far as reported.
    applied: BTreeMap<AppName, BTreeMap<HostId, u64>>,
    /// Requests by other hosts.
    requests: BTreeMap<(AppName, HostId), (u64, SocketAddr)>,
    /// The last request to the others and its time, by app.
    last_requested: BTreeMap<AppName, (u64, Moment)>,
    /// Increases with every confirmation.
    changes: u64,
}

impl Acknowledgements {
    /// Returns a number that increases with every confirmation.
    pub(super) fn changes(&self) -> u64 {
        self.changes
    }

    fn record(&mut self, app: &AppName, host: &HostId, plan: u64) -> bool {
        let acked = self.applied.entry(app.clone()).or_default().entry(host.clone()).or_default();
        let is_news = *acked < plan;
        *acked = plan.max(*acked);
        self.changes += u64::from(is_news);
        is_news
    }

    /// Returns the latest plan that all `hosts` have applied, or 0 if one of them has not reported any.
    pub(super) fn lowest<'h>(&self, app: &AppName, hosts: impl Iterator<Item = &'h HostId>) -> u64 {
        // For most apps, no container is being stopped and there are no confirmations.
        let Some(acked) = self.applied.get(app) else { return 0 };
        let acked_by = |host: &HostId| acked.get(host).copied().unwrap_or_default();
        hosts.map(acked_by).min().unwrap_or_default()
    }
}

impl Core {
    /// Processes a host's confirmation that its kernel has applied a plan.
    pub(super) fn handle_applied(&mut self, from: &HostId, applied: &Applied) {
        // Ignore apps from which no container is being removed here.
        if self.machine.leaving().contains_key(&applied.app) {
            self.acknowledgements.record(&applied.app, from, applied.plan);
        }
    }

    /// Processes a host's request to be notified when our kernel has applied a plan.
    pub(super) fn handle_ask_applied(
        &mut self,
        from: &HostId,
        address: SocketAddr,
        applied: Applied,
    ) {
        self.acknowledgements.requests.insert((applied.app, from.clone()), (applied.plan, address));
    }

    /// Returns true if the kernel's configuration is up to date.
    fn is_network_applied(&self) -> bool {
        self.network.is_some() && self.unconfirmed.is_empty()
    }

    /// Records what our own kernel has applied. Returns whether a local container was waiting for it.
    pub(super) fn record_local_ack(&mut self) -> bool {
        let leaving = self.machine.leaving();
        if leaving.is_empty() || !self.is_network_applied() {
            return false;
        }
        let mut is_news = false;
        for app in leaving.into_keys() {
            let plan = self.state.plan(&app).map_or(0, |plan| plan.number);
            is_news |= self.acknowledgements.record(&app, &self.me, plan);
        }
        is_news
    }

    /// Asks all other hosts to confirm the plans for which stopping containers wait.
    pub(super) fn request_acks(&mut self, now: Now, out: &mut Vec<Effect>) {
        let leaving = self.machine.leaving();
        self.acknowledgements.applied.retain(|app, _| leaving.contains_key(app));
        self.acknowledgements.last_requested.retain(|app, _| leaving.contains_key(app));
        for (app, plan) in leaving {
            let requested = self.acknowledgements.last_requested.get(&app);
            if requested.is_some_and(|(n, at)| *n >= plan && now.moment < *at + ACK_RETRY_INTERVAL)
            {
                continue;
            }
            let acked = self.acknowledgements.applied.get(&app);
            let has_acked =
                |host: &HostId| acked.and_then(|acked| acked.get(host)).is_some_and(|n| *n >= plan);
            let silent: Vec<HostId> =
                self.not_dead().filter(|host| !has_acked(host)).cloned().collect();
            for host in silent {
                let applied = Applied { app: app.clone(), plan };
                self.send(&host, Message::AskApplied(applied), out);
            }
            self.acknowledgements.last_requested.insert(app, (plan, now.moment));
        }
    }

    /// Notifies the hosts that wait for our kernel to apply a plan.
    pub(super) fn send_acks(&mut self, out: &mut Vec<Effect>) {
        if self.acknowledgements.requests.is_empty() || !self.is_network_applied() {
            return;
        }
        let wanted = std::mem::take(&mut self.acknowledgements.requests);
        for ((app, host), (plan, address)) in wanted {
            match self.state.plan(&app).map(|ours| ours.number) {
                Some(ours) if ours >= plan => {
                    let message = Message::Applied(Applied { app, plan: ours });
                    out.push(Effect::Send { to: host, address, message });
                }
                Some(_) | None => {
                    self.acknowledgements.requests.insert((app, host), (plan, address));
                }
            }
        }
    }
}
