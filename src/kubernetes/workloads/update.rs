//! `update_config` as the update strategy of a workload.

use crate::draft::Draft;
use crate::object::{Amount, RollingUpdate, Strategy};
use crate::unit::Unit;
use muster_compose::project::{Service, UpdateConfig};

/// Maximum seconds of an update, beyond the time that a pod must be ready. The default of the API.
pub(super) const DEADLINE_SECONDS: u64 = 600;

/// How pods are replaced.
pub(super) struct UpdatePolicy<'a>(Option<&'a UpdateConfig>);

impl<'a> UpdatePolicy<'a> {
    pub(super) fn from_service(service: &'a Service) -> Self {
        Self(service.deploy.as_ref().and_then(|deploy| deploy.update_config.as_ref()))
    }

    fn order(&self) -> Option<&str> {
        self.0?.order.as_deref()
    }

    pub(super) fn starts_first(&self) -> bool {
        self.order() == Some("start-first")
    }

    pub(super) fn stops_first(&self) -> bool {
        self.order() == Some("stop-first")
    }

    /// Notes that a rolling update does not wait for terminating pods.
    pub(super) fn report_overlap(&self, draft: &mut Draft<'_>, unit: &Unit) {
        if self.stops_first() {
            let reason = "a new pod starts while the old one is still stopping";
            draft.approximated(unit, "deploy.update_config.order", reason, "");
        }
    }

    /// `is_alone`: two pods should not share the volume or port. `is_exclusive`: not even if the file asks for it.
    pub(super) fn strategy(&self, is_alone: bool, is_exclusive: bool) -> Strategy {
        let starts_first = self.starts_first();
        if is_exclusive || (is_alone && !starts_first) {
            return Strategy { kind: "Recreate".to_owned(), rolling_update: None };
        }
        let (surge, unavailable) =
            match self.0.filter(|config| config.parallelism.is_some() || config.order.is_some()) {
                // The defaults are spelled out: a later change to `Recreate` only removes fields that were applied.
                None => (Amount::Percent("25%"), Amount::Percent("25%")),
                Some(config) if starts_first => (amount(config), Amount::Count(0)),
                Some(config) => (Amount::Count(0), amount(config)),
            };
        let rolling_update =
            Some(RollingUpdate { max_surge: Some(surge), max_unavailable: Some(unavailable) });
        Strategy { kind: "RollingUpdate".to_owned(), rolling_update }
    }

    /// Notes that `update_config` has no effect if only one pod can use the volume.
    pub(super) fn report_ignored(&self, draft: &mut Draft<'_>, unit: &Unit) {
        if self.0.is_some_and(|config| config.parallelism.is_some() || config.order.is_some()) {
            let reason = "only one pod can use its volume or port: the old pod stops before \
                          the new one starts";
            draft.approximated(unit, "deploy.update_config", reason, "");
        }
    }

    pub(super) fn daemon_set_strategy(&self) -> Option<Strategy> {
        let config = self.0.filter(|config| config.parallelism.is_some())?;
        let max_unavailable = Some(amount(config));
        let rolling_update = Some(RollingUpdate { max_surge: None, max_unavailable });
        Some(Strategy { kind: "RollingUpdate".to_owned(), rolling_update })
    }

    /// How long a pod has to be ready before the next is replaced.
    pub(super) fn min_ready_seconds(&self) -> Option<u64> {
        let config = self.0?;
        let longest = config.delay.max(config.monitor)?;
        // The API's number has 31 bits.
        let seconds = longest.as_secs().min(i32::MAX as u64 - DEADLINE_SECONDS);
        (seconds > 0).then_some(seconds)
    }
}

fn amount(config: &UpdateConfig) -> Amount {
    match config.parallelism {
        Some(0) => Amount::Percent("100%"),
        Some(count) => Amount::Count(count.min(i32::MAX as u32)),
        None => Amount::Count(1),
    }
}
