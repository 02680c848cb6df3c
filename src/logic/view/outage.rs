//! Views for predictions, in which a host is assumed to have lost power.

use std::time::Duration;

use super::ClusterView;
use muster_model::{HostId, Liveness};

impl<'a> ClusterView<'a> {
    /// Returns the view that the other hosts would have after a host has been silent for some time.
    pub(crate) fn during_outage(&self, host: &'a HostId, silence: Duration) -> Self {
        let mut view = Self { outage: Some((host, silence)), ..self.clone() };
        view.hosts.entry(host).and_modify(|host| host.liveness = Liveness::Dead);
        view.last_words.extend(view.statuses.remove_entry(host));
        view
    }

    /// Returns how long a host is assumed to have been silent. Always `None` outside predictions.
    pub(crate) fn assumed_outage(&self, host: &HostId) -> Option<Duration> {
        self.outage.filter(|(failed, _)| *failed == host).map(|(_, silence)| silence)
    }
}
