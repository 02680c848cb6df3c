//! The source of a move: accepts the order, cancels it while that is possible, and hands the data over.

use std::collections::{BTreeMap, BTreeSet};

use muster_data::{DataId, Input, Kind, Outcome, Request, RequestId};

use super::progress::waiting_orders;
use super::protocol::{Draft, absence, missing_item};
use super::{Move, records};
use crate::view::ClusterView;
use crate::volumes::handover::is_in_transit;
use crate::volumes::planned_revision;
use crate::volumes::snapshots::sources::mounts;
use crate::volumes::standby::fallback;
use muster_model::{AppName, HostId, Intent, MovedData, RevisionId, Rng, SetMove};

impl Draft<'_> {
    /// Forgets the moves that have not committed, so that their orders are accepted again.
    ///
    /// Containers start again as soon as a move is cancelled, even if the disk rejects that write. So the stored stage
    /// does not prove that the target's copy is still current.
    pub(crate) fn reset_outgoing(&mut self) {
        for set in self.outgoing() {
            if self.report.moves.open_operation(&set).is_some_and(|it| it.is_cancellable()) {
                self.remove(&set);
            }
        }
    }

    /// Cancels obsolete moves, advances active moves and closes finished moves.
    pub(crate) fn update_outgoing(&mut self) {
        let view = self.view;
        for set in self.outgoing() {
            let Some(operation) = self.report.moves.open_operation(&set) else { continue };
            if let Some(reason) = obstacle(view, &set, operation.is_cancellable()) {
                self.set_failure(&set, reason);
                self.forget(&set);
            }
        }
        self.observe();
        for set in self.outgoing() {
            match self.report.moves.operation(&set).map(|operation| operation.outcome()) {
                Some(None) => continue,
                Some(Some(outcome)) if self.report.moves.role(&set).is_some() => {
                    self.close(&set, outcome)
                }
                Some(Some(_)) | None => {}
            }
            if !records::is_ordered(view, &set) {
                self.remove(&set);
            }
        }
    }

    /// Turns orders into operations. `is_busy` holds for data that a backup or restore is working on.
    pub(crate) fn accept_orders(&mut self, rng: &mut Rng, is_busy: impl Fn(&str) -> bool) {
        let view = self.view;
        let mut orders: BTreeMap<(AppName, HostId), Vec<Move>> = BTreeMap::new();
        for one in waiting_orders(view).into_iter().filter(|one| one.from == *view.me) {
            orders.entry((one.app.clone(), one.to.clone())).or_default().push(one);
        }
        for ((app, to), items) in orders {
            let moves = &self.report.moves;
            let must_wait = |name: &String| {
                is_busy(name)
                    || is_in_transit(view, name)
                    || moves.sets.iter().any(|set| {
                        set.from == *view.me && set.has(name) && moves.role(set).is_some()
                    })
            };
            if !items.iter().any(|one| must_wait(&one.spec.name)) {
                self.open(describe(view, (app, to), items, rng));
            }
        }
    }

    /// Records the handover of all items, and that their old files can stand in for a standby copy.
    pub(super) fn record_commit(&mut self, set: &SetMove) {
        self.report.handed_over.extend(set.names().map(|name| (name.clone(), set.to.clone())));
        self.report.fallbacks.extend(fallback::left_by(self.view, set));
    }

    fn outgoing(&self) -> Vec<SetMove> {
        self.report.moves.sets.iter().filter(|set| set.from == *self.view.me).cloned().collect()
    }

    fn open(&mut self, set: SetMove) {
        self.report.moves.sets.push(set.clone());
        let submitted =
            self.apply(Input::Adopt(set.items.keys().copied().collect())).and_then(|()| {
                let holdings = self.report.moves.ledger.holdings.iter();
                let own = holdings.filter(|holding| holding.items.keys().eq(set.items.keys()));
                let epochs = own.flat_map(|holding| holding.items.clone()).collect();
                self.apply(Input::Submit(Request {
                    id: set.id,
                    epochs,
                    kind: Kind::Move { to: set.to.clone() },
                }))
            });
        if let Err(refusal) = submitted {
            self.set_failure(&set, cause(self.view, &set).unwrap_or_else(|| refusal.to_string()));
            self.forget(&set);
        }
    }

    fn close(&mut self, set: &SetMove, outcome: Outcome) {
        let has_committed =
            self.report.moves.operation(set).is_some_and(|it| !it.committed.is_empty());
        if outcome != Outcome::Done {
            let reason = cause(self.view, set).unwrap_or_else(|| "it was interrupted".to_owned());
            self.set_failure(set, reason);
            if has_committed {
                // The target has resigned without ever having been the owner.
                self.report.handed_over.retain(|name, _| !set.has(name));
            }
        }
        self.forget(set);
    }
}

fn describe(
    view: &ClusterView<'_>,
    (app, to): (AppName, HostId),
    items: Vec<Move>,
    rng: &mut Rng,
) -> SetMove {
    let mut new_id = || u128::from(rng.next_u64()) << 64 | u128::from(rng.next_u64());
    let takeover = items.iter().map(|one| records::last_takeover(view, &one.spec.name)).max();
    // Sorted, so that the items keep their order in messages.
    let ids: BTreeSet<DataId> = items.iter().map(|_| DataId(new_id())).collect();
    let items = items.into_iter().map(|Move { key, spec, services, replica, .. }| MovedData {
        key,
        spec,
        services,
        replica,
    });
    let mut set = SetMove {
        items: ids.into_iter().zip(items).collect(),
        id: RequestId(new_id()),
        app,
        from: view.me.clone(),
        to,
        revisions: BTreeMap::new(),
        takeover: takeover.unwrap_or_default(),
        synced_at: None,
        checksums: BTreeMap::new(),
        failure: None,
    };
    set.revisions = revisions(view, &set);
    set
}

/// Returns the current revisions of the app that ordered a move, and of the other running apps that mount an item.
fn revisions(view: &ClusterView<'_>, set: &SetMove) -> BTreeMap<AppName, RevisionId> {
    let users = view.plans.values().filter(|plan| {
        let revision = planned_revision(view, &plan.app).filter(|_| plan.intent == Intent::Run);
        plan.app == set.app || revision.is_some_and(|it| set.names().any(|name| mounts(it, name)))
    });
    users.map(|plan| (plan.app.clone(), plan.revision.clone())).collect()
}

/// Returns why an open move has to be dropped, for reasons that the protocol does not know of.
fn obstacle(view: &ClusterView<'_>, set: &SetMove, is_cancellable: bool) -> Option<String> {
    if records::is_superseded(view, set) {
        return Some("a standby copy has taken over".to_owned());
    }
    if is_cancellable {
        let mut current = revisions(view, set).into_iter();
        let (app, _) = current.find(|(app, revision)| set.revisions.get(app) != Some(revision))?;
        return Some(format!("app `{app}` was changed"));
    }
    // The handover stays. Whether it counts now depends on which volumes the target has.
    let is_lost = view.state.is_removed(&set.to)
        || records::of(view, &set.to).is_some_and(|target| target.set(set.id).is_none());
    is_lost.then(|| format!("host `{}` no longer knows of the move", view.host_name(&set.to)))
}

/// Returns why the protocol has refused or ended a move.
fn cause(view: &ClusterView<'_>, set: &SetMove) -> Option<String> {
    let name = view.host_name(&set.to);
    let reported =
        records::of(view, &set.to).and_then(|target| target.set(set.id)?.failure.as_ref());
    reported
        .map(|reason| format!("on host `{name}`: {reason}"))
        .or_else(|| missing_item(view, set))
        .or_else(|| absence(view, &set.to).map(|absence| format!("host `{name}` {absence}")))
}
