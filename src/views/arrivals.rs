//! Moves and takeovers that are not complete. Pure.

use muster_api::{Finding, MoveStatus};
use muster_logic::view::ClusterView;
use muster_logic::volumes::handover::awaits_takeover;
use muster_logic::volumes::moves::{self, Move};
use muster_model::Takeover;

/// Returns the moves that are under way or were cancelled.
pub fn statuses(view: &ClusterView<'_>) -> Vec<MoveStatus> {
    let unfinished = moves::unfinished(view).into_iter().map(|one| (one, None));
    let cancelled =
        moves::cancelled(view).into_iter().map(|(one, reason)| (one, Some(reason.to_owned())));
    let status = |(one, failure): (Move, _)| {
        let (from, to) = (view.host_name(&one.from), view.host_name(&one.to));
        MoveStatus { volume: one.spec.name, from, to, failure }
    };
    unfinished.chain(cancelled).map(status).collect()
}

/// Describes the moves in progress for `doctor`.
pub(super) fn moving(view: &ClusterView<'_>) -> Vec<Finding> {
    let finding = |one: &Move| {
        let (name, from, to) = (&one.spec.name, view.host_name(&one.from), view.host_name(&one.to));
        Finding::warning(
            "volumes",
            format!("`{name}` is still moving from `{from}` to `{to}`"),
            format!(
                "if that takes too long, check that both hosts are up, or cancel it with `{}`",
                one.cancel_command(view)
            ),
        )
    };
    moves::unfinished(view).iter().map(finding).collect()
}

/// Reports cancelled moves whose partial copies still take up space, since the command may have exited first.
pub(super) fn cancelled(view: &ClusterView<'_>) -> Vec<Finding> {
    let finding = |(one, reason): (Move, &str)| {
        let (name, from, to) = (&one.spec.name, view.host_name(&one.from), view.host_name(&one.to));
        view.has_volume(&one.to, &moves::incoming(name)).then(|| {
            Finding::warning(
                "volumes",
                format!("`{name}` has stayed on `{from}`, because its move was cancelled: {reason}"),
                format!("run `muster volume mv {name} {to}` again, or delete the partial copy with `muster volume prune`"),
            )
        })
    };
    moves::cancelled(view).into_iter().filter_map(finding).collect()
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
