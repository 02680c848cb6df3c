//! The state of the witness, for `volume protect`, `doctor` and alerts. Pure.

use muster_api::{Finding, WitnessView};
use muster_logic::view::ClusterView;
use muster_logic::volumes::witness::{ID_LABEL, LOCATION_LABEL, label, report_of};
use muster_model::{Liveness, WitnessProblem};

/// Returns the witness. Only a cluster of two hosts uses it, so others have no problems.
pub fn overview(view: &ClusterView<'_>) -> WitnessView {
    let Some(id) = label(view.state, ID_LABEL) else { return WitnessView::default() };
    let live = view
        .hosts
        .iter()
        .filter(|(_, host)| view.hosts.len() == 2 && host.liveness != Liveness::Dead);
    let problems = live.filter_map(|(host, found)| {
        let reason = match report_of(view.state, host).filter(|report| report.id == *id) {
            None => "its agent is too old, or does not have the settings yet".to_owned(),
            Some(report) => match report.problem.as_ref()? {
                WitnessProblem::Unreachable(reason) => reason.clone(),
                WitnessProblem::NoPeerLease => {
                    format!(
                        "the lease of `{}` is missing, stale or shows a failover",
                        view.host_name(&report.peer)
                    )
                }
            },
        };
        let name = &found.facts.name;
        Some((name.clone(), format!("host `{name}` cannot use the witness: {reason}")))
    });
    WitnessView {
        location: label(view.state, LOCATION_LABEL).cloned(),
        problems: problems.collect(),
    }
}

/// Returns the findings for `doctor`.
pub fn findings(view: &ClusterView<'_>) -> Vec<Finding> {
    let WitnessView { location: Some(location), problems } = overview(view) else {
        return Vec::new();
    };
    let remedy = format!(
        "make `{location}` reachable, or set it again with `muster volume witness`; until \
         then, the loss of the other host stops services with `failover: auto`"
    );
    problems.into_values().map(|found| Finding::problem("witness", found, remedy.clone())).collect()
}
