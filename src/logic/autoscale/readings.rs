//! Provides the current values for each rule from the measurements that hosts report. Does not measure anything itself.

use std::collections::BTreeMap;

use super::Reading;
use crate::view::{ClusterView, HostView};
pub use muster_model::Basis;
use muster_model::{
    AppName, Assignment, Autoscale, Fact, Fetched, HostId, Liveness, Measured, MeasuredReplica,
    Peak, Plan, RecordKey, ScaleMetric, ScaleRule, ScaleTarget, ServiceName,
};

/// Reported values are rounded to this fraction of the target, so that they are only sent again after a relevant
/// change, and the error stays below the tolerance of a rule.
const ROUNDING_STEPS: f64 = 20.0;

/// Rounds a value relative to its target before it is reported. Invalid values stay unchanged.
pub fn rounded(value: f64, aim: f64) -> f64 {
    let step = aim / ROUNDING_STEPS;
    if !value.is_finite() || !step.is_normal() || step <= 0.0 {
        return value;
    }
    // Rounds to a power of ten, which keeps the serialized value short.
    let digits = step.log10().floor().clamp(-12.0, 12.0) as i32;
    if digits < 0 {
        let parts = 10_f64.powi(-digits);
        return (value * parts).round() / parts;
    }
    let whole = 10_f64.powi(digits);
    (value / whole).round() * whole
}

/// Returns the replicas of a service that receive traffic, by index.
pub fn serving<'p>(
    view: &ClusterView<'_>,
    plan: &'p Plan,
    service: &ServiceName,
) -> Vec<&'p Assignment> {
    let assignments = service_replicas(Some(plan), service);
    let mut assignments: Vec<_> =
        assignments.filter(|assignment| view.serves(assignment)).collect();
    assignments.sort_by_key(|assignment| assignment.replica.index);
    assignments
}

/// Returns the replicas of a service, except for those that are being replaced or have completed.
pub(crate) fn service_replicas<'p>(
    plan: Option<&'p Plan>,
    service: &ServiceName,
) -> impl Iterator<Item = &'p Assignment> + use<'p> {
    let all = plan.map(|plan| plan.of_service(service)).unwrap_or_default();
    all.iter().filter(|a| !a.outgoing && !a.done)
}

/// Returns the current value for each rule.
pub fn readings(
    view: &ClusterView<'_>,
    app: &AppName,
    service: &ServiceName,
    rules: &Autoscale,
    basis: Basis,
) -> Vec<Reading> {
    let known = MetricReader { view, app, service, basis, reports: live_reports(view, app) };
    rules.rules.iter().map(|rule| known.reading(rule)).collect()
}

/// Returns the resources that were sufficient for a replica of a service, as reported by live hosts.
pub fn peaks(view: &ClusterView<'_>, app: &AppName, service: &ServiceName) -> Vec<Peak> {
    peaks_of(&live_reports(view, app), service)
}

/// Returns them from the given reports.
pub(crate) fn peaks_of(reports: &BTreeMap<&HostId, &Measured>, service: &ServiceName) -> Vec<Peak> {
    reports.values().filter_map(|measured| measured.peaks.get(service).copied()).collect()
}

/// Returns the reports of live hosts about an app.
pub(crate) fn live_reports<'v>(
    view: &ClusterView<'v>,
    app: &AppName,
) -> BTreeMap<&'v HostId, &'v Measured> {
    let facts = view.state.cluster_facts().filter_map(|(owner, key, fact)| match (key, fact) {
        (RecordKey::Measured(of), Fact::Measured(measured)) if of == app => Some((owner, measured)),
        (_, _) => None,
    });
    facts.filter(|(owner, _)| view.liveness(owner) != Liveness::Dead).collect()
}

/// Returns true if requests on a live host wait for a replica of a service.
pub fn is_awaited(view: &ClusterView<'_>, app: &AppName, service: &ServiceName) -> bool {
    live_reports(view, app).values().any(|report| report.awaited.contains(service))
}

struct MetricReader<'k, 'v> {
    view: &'k ClusterView<'v>,
    app: &'k AppName,
    service: &'k ServiceName,
    basis: Basis,
    reports: BTreeMap<&'v HostId, &'v Measured>,
}

impl MetricReader<'_, '_> {
    fn reading(&self, rule: &ScaleRule) -> Reading {
        match &rule.metric {
            ScaleMetric::Cpu => self.per_replica(rule, self.basis.cpus, |replica| replica.cpus),
            ScaleMetric::Memory => {
                self.per_replica(rule, self.basis.memory, |replica| replica.memory)
            }
            ScaleMetric::Connections => {
                self.sum_over_hosts("connections", |_| true, |report| &report.connections)
            }
            ScaleMetric::Requests => self.sum_over_hosts(
                "requests",
                |host| host.facts.ingress,
                |report| &report.requests,
            ),
            ScaleMetric::Concurrency => self.sum_over_hosts(
                "requests",
                |host| host.facts.scales_on_concurrency,
                |it| &it.concurrency,
            ),
            ScaleMetric::Prometheus { .. }
            | ScaleMetric::Json { .. }
            | ScaleMetric::Exec { .. } => self.fetched(&rule.metric),
        }
    }

    fn per_replica(
        &self,
        rule: &ScaleRule,
        whole: Option<f64>,
        part: fn(&MeasuredReplica) -> Option<f64>,
    ) -> Reading {
        let unit = match (rule.target, whole) {
            (ScaleTarget::PerReplica(_), _) => 1.0,
            (ScaleTarget::Utilization(_), Some(whole)) => whole / 100.0,
            (ScaleTarget::Utilization(_), None) => {
                return Reading::Missing("the service has no reservation for it".to_owned());
            }
        };
        let (mut values, mut unready, mut missing) = (Vec::new(), 0, 0);
        let plan = self.view.plans.get(self.app).copied();
        for assignment in service_replicas(plan, self.service) {
            if !self.view.status(assignment).is_some_and(|status| status.ready) {
                unready += 1;
                continue;
            }
            let is_it = |replica: &&MeasuredReplica| {
                replica.replica == assignment.replica && replica.generation == assignment.generation
            };
            let report = self.reports.get(&assignment.host);
            let report = report.and_then(|measured| measured.replicas.iter().find(is_it));
            match report.and_then(part) {
                Some(value) => values.push(value / unit),
                None => missing += 1,
            }
        }
        Reading::Each { values, unready, missing }
    }

    /// Returns the sum over all hosts. Every one that counts must have reported.
    fn sum_over_hosts(
        &self,
        what: &str,
        counts: fn(&HostView<'_>) -> bool,
        part: fn(&Measured) -> &BTreeMap<ServiceName, f64>,
    ) -> Reading {
        let alive = self.view.hosts.iter().filter(|(_, host)| host.liveness == Liveness::Alive);
        let mut total = 0.0;
        for (host, _) in alive.filter(|(_, host)| counts(host)) {
            match self.reports.get(host).and_then(|report| part(report).get(self.service)) {
                Some(counted) => total += counted,
                None => {
                    let name = self.view.host_name(host);
                    return Reading::Missing(format!("`{name}` has not reported {what} yet"));
                }
            }
        }
        Reading::Total(total)
    }

    /// This host's own value takes precedence, then that of any host that has one.
    fn fetched(&self, metric: &ScaleMetric) -> Reading {
        let key = metric.key();
        let value_of =
            |measured: &&Measured| measured.numbers.get(self.service)?.get(&key).cloned();
        let own = self.reports.get(self.view.me).and_then(value_of);
        let mut others: Vec<Fetched> = self.reports.values().filter_map(value_of).collect();
        others.sort_by_key(|fetched| matches!(fetched, Fetched::Failed(_)));
        match own.or_else(|| others.into_iter().next()) {
            Some(Fetched::Number(number)) => Reading::Total(number),
            Some(Fetched::Failed(reason)) => Reading::Missing(reason),
            None => Reading::Missing("it has not been fetched yet".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests;
