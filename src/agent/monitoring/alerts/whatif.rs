//! Alerts for apps that would no longer survive a host's failure.

use std::time::Duration;

use super::problems::alert;
use crate::cluster::Cluster;
use muster_logic::alerts::OpenAlerts;
use muster_logic::core::Core;
use muster_model::{Alert, AlertKind, AppName, Liveness, Moment};
use muster_views::whatif::{self, Regressions};

const PREDICTION_INTERVAL: Duration = Duration::from_secs(30);
const SUBJECT_SUFFIX: &str = ".failover";

#[derive(Debug, Default)]
pub(super) struct FailoverWatch {
    regressions: Regressions,
    due: Moment,
    /// `None` without current predictions. Open alerts then stay open.
    alerts: Option<Vec<Alert>>,
}

impl FailoverWatch {
    pub(super) async fn alerts(&mut self, cluster: &Cluster, open: &OpenAlerts) -> Vec<Alert> {
        let now = cluster.core.now();
        let reported = || {
            open.values().map(|open| &open.alert).filter(|alert| {
                alert.subject.ends_with(SUBJECT_SUFFIX)
                    && !alert.subject.contains('/')
                    && alert.kind == AlertKind::ServiceUnhealthy
            })
        };
        if now.moment >= self.due {
            self.due = now.moment + PREDICTION_INTERVAL;
            let predict = move |core: &Core| {
                let view = core.view();
                // A host that is down has its own alert.
                let is_complete = view.hosts.values().all(|host| host.liveness == Liveness::Alive);
                is_complete.then(|| whatif::of_all(&view, now.wall).ok())?
            };
            let subject = |app: &AppName| format!("{app}{SUBJECT_SUFFIX}");
            self.alerts =
                cluster.core.on_snapshot(predict).await.ok().flatten().map(|predictions| {
                    let worse = self.regressions.observe(&predictions, |app| {
                        reported().any(|alert| alert.subject == subject(app))
                    });
                    // Older versions cannot read alerts of a new kind.
                    worse
                        .iter()
                        .map(|(app, message)| {
                            alert(AlertKind::ServiceUnhealthy, &subject(app), message)
                        })
                        .collect()
                });
        }
        self.alerts.clone().unwrap_or_else(|| reported().cloned().collect())
    }
}
