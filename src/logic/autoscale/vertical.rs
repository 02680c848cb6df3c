//! Vertical scaling in a cluster: collects the demand of a service's replicas for a [`Sizer`].

use super::recommender::recommended;
use super::{live_reports, peaks_of, service_replicas};
pub use crate::autoscale::sizer::{Need, Needs, Sizer, carried_on, is_capped, with_sizes};
use crate::view::ClusterView;
use muster_model::{AppName, Peak, ServiceName};
pub use muster_reconcile::limits::{fits, reserve, resize, size_spec};

/// Returns the demand of a service's replicas, as reported by hosts.
///
/// # Errors
///
/// Why it is unknown, for users.
pub fn needs(
    view: &ClusterView<'_>,
    app: &AppName,
    service: &ServiceName,
) -> Result<Needs, String> {
    let reports = live_reports(view, app);
    let mut now = Peak { cpus: 0.0, memory: 0.0 };
    let mut n_ready = 0;
    for assignment in service_replicas(view.plans.get(app).copied(), service) {
        if !view.status(assignment).is_some_and(|status| status.ready) {
            continue;
        }
        n_ready += 1;
        let by_host = reports.get(&assignment.host);
        let measured = by_host.and_then(|report| {
            let all = report.replicas.iter();
            let mut own = all.filter(|replica| replica.replica == assignment.replica);
            own.find(|replica| replica.generation == assignment.generation)
        });
        let both = measured.and_then(|replica| replica.cpus.zip(replica.memory));
        let Some((cpus, memory)) = both.filter(|(cpus, memory)| is_valid_amount(*cpus, *memory))
        else {
            let index = assignment.replica.index;
            return Err(format!("`{service}/{index}` has not been measured yet"));
        };
        now = Peak { cpus: now.cpus.max(cpus), memory: now.memory.max(memory) };
    }
    if n_ready == 0 {
        return Err("no replica is ready".to_owned());
    }
    let peaks = peaks_of(&reports, service);
    let peak = recommended(peaks.iter()).filter(|peak| is_valid_amount(peak.cpus, peak.memory));
    let Some(peak) = peak else {
        return Err("there are not enough measurements yet".to_owned());
    };
    Ok(Needs {
        cpu_millis: Need { recommended: peak.cpus * 1000.0, now: now.cpus * 1000.0 },
        memory: Need { recommended: peak.memory, now: now.memory },
    })
}

fn is_valid_amount(cpus: f64, memory: f64) -> bool {
    [cpus, memory].iter().all(|amount| amount.is_finite() && *amount >= 0.0)
}

#[cfg(test)]
mod tests;
