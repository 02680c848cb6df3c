//! Moves and takeovers that keep services waiting because the new host cannot complete them. Pure.

use muster_api::{Finding, ReplicaView};
use muster_logic::view::ClusterView;
use muster_logic::volumes::handover::awaits_takeover;
use muster_logic::volumes::moves::{self, Move};
use muster_model::{Assignment, Takeover};

/// Returns why the new host's last attempt to complete a move failed.
fn failure<'a>(view: &ClusterView<'a>, one: &Move) -> Option<&'a String> {
    view.state.standbys_of(&one.to)?.stalled.get(&moves::incoming(&one.spec.name))
}

/// Describes the moves in progress for `doctor`.
pub(super) fn moving(view: &ClusterView<'_>) -> Vec<Finding> {
    let finding = |one: &Move| {
        let (name, from, to) = (&one.spec.name, view.host_name(&one.from), view.host_name(&one.to));
        let cancel = one.cancel_command(view);
        match failure(view, one) {
            Some(reason) => Finding::problem(
                "volumes",
                format!("`{name}` cannot move from `{from}` to `{to}`: {reason}"),
                format!("the move continues once that is fixed; cancel it with `{cancel}`"),
            ),
            None => Finding::warning(
                "volumes",
                format!("`{name}` is still moving from `{from}` to `{to}`"),
                format!(
                    "if that takes too long, check that both hosts are up and that no other container on `{from}` \
                     uses it, or cancel with `{cancel}`"
                ),
            ),
        }
    };
    moves::in_progress(view).iter().map(finding).collect()
}

/// Describes the takeovers that are not complete for `doctor`. No host runs their services meanwhile.
pub fn takeover_findings(view: &ClusterView<'_>) -> Vec<Finding> {
    let finding = |(name, takeover): (&String, &Takeover)| {
        let app = awaits_takeover(view, name, &takeover.host)?;
        let (from, to) = (view.host_name(&takeover.from), view.host_name(&takeover.host));
        Some(Finding::problem(
            "volumes",
            format!("the failover of `{name}` from `{from}` to `{to}` is not complete"),
            format!("`muster -p {app} ps` shows why; until then, keep the old data on `{from}`"),
        ))
    };
    let mut all =
        Vec::from_iter(view.plans.values().flat_map(|it| &it.takeovers).filter_map(finding));
    // Apps that share data each have the takeover in their plan.
    all.sort_by(|one, other| one.found.cmp(&other.found));
    all.dedup();
    all
}

/// Explains why a replica does not run, if its data cannot move to its host.
pub(super) fn annotate(view: &ClusterView<'_>, assignment: &Assignment, shown: &mut ReplicaView) {
    let Assignment { host, replica, .. } = assignment;
    // Revisions are packed, and this is nearly always empty.
    if view.state.standbys_of(host).is_none_or(|report| report.stalled.is_empty()) {
        return;
    }
    let own = moves::planned(view, &replica.app).into_iter().filter(|one| {
        one.to == *host
            && one.services.contains(&replica.service)
            && one.replica.is_none_or(|index| index == replica.index)
    });
    let mut failed = own.filter_map(|one| Some((failure(view, &one)?, one)));
    // It does not count as stuck: the next attempt may succeed, so commands keep waiting.
    if let Some((reason, one)) = failed.next() {
        let (name, cancel) = (&one.spec.name, one.cancel_command(view));
        shown.reason =
            Some(format!("cannot move `{name}` here: {reason}; `{cancel}` cancels the move"));
    }
}
