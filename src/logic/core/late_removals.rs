//! Tells whether this host has learned of `down -v` as it happened, without comparing clocks.

use std::collections::{BTreeMap, BTreeSet};

use crate::revisions::next::is_concurrent;
use crate::state::State;
use crate::view::ClusterView;
use muster_model::{AppName, Intent, Liveness, RevisionId, SealedRevision};

/// How a removal has reached this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Arrival {
    /// As it happened. The volumes are deleted.
    OnTime,
    /// While this host was catching up, or from a host out of contact. The volumes are set aside.
    Late,
    /// Late, and in conflict with a change made on this side of a partition. The volumes stay in place.
    Concurrent,
}

/// Tracks `down -v` for apps with volumes on this host.
#[derive(Debug, Clone)]
pub(super) struct LateRemovals {
    /// Whether this host had caught up with the others at the last update.
    was_settled: bool,
    /// The current revision of each app at the last update, unless that was a removal. The state may delete it as soon
    /// as a removal arrives.
    before: BTreeMap<AppName, (u64, RevisionId)>,
    /// The sequence of each removal, and how it arrived.
    seen: BTreeMap<AppName, (u64, Arrival)>,
}

impl LateRemovals {
    /// Starts with the state from disk.
    pub(super) fn new(state: &State) -> Self {
        Self { was_settled: false, before: winners(state, state.apps()), seen: BTreeMap::new() }
    }

    /// Judges new removals. `volumes` are those of this host, with their apps.
    pub(super) fn update(
        &mut self,
        view: &ClusterView<'_>,
        volumes: &[(String, AppName)],
        is_settled: bool,
    ) {
        let is_in_touch = std::mem::replace(&mut self.was_settled, is_settled) && is_settled;
        let arrival = |removal: &SealedRevision| {
            let origin = &removal.origin.host;
            if origin == view.me || is_in_touch && view.liveness(origin) != Liveness::Dead {
                return Arrival::OnTime;
            }
            match self.before.get(&removal.app) {
                Some((sequence, id)) if is_concurrent(removal, *sequence, id) => {
                    Arrival::Concurrent
                }
                _ => Arrival::Late,
            }
        };
        let judge = |app: &AppName| {
            let removal =
                view.state.winner(app).filter(|it| it.intent == Intent::RemoveWithVolumes)?;
            let known = self.seen.get(app).filter(|(sequence, _)| *sequence == removal.sequence);
            Some((
                app.clone(),
                known.map_or_else(|| (removal.sequence, arrival(removal)), |it| *it),
            ))
        };
        let apps = BTreeSet::from_iter(volumes.iter().map(|(_, app)| app));
        self.seen = apps.iter().copied().filter_map(judge).collect();
        self.before = winners(view.state, apps.into_iter());
    }

    /// Returns true if this host has learned of the removal of an app late.
    pub(super) fn contains(&self, app: &AppName) -> bool {
        self.seen.get(app).is_some_and(|(_, arrival)| *arrival != Arrival::OnTime)
    }

    /// Returns the volumes of apps whose removal conflicts with a concurrent change.
    pub(super) fn contested(&self, volumes: &[(String, AppName)]) -> impl Iterator<Item = String> {
        let is_concurrent =
            |app: &AppName| matches!(self.seen.get(app), Some((_, Arrival::Concurrent)));
        volumes.iter().filter(move |(_, app)| is_concurrent(app)).map(|(name, _)| name.clone())
    }
}

fn winners<'a>(
    state: &State,
    apps: impl Iterator<Item = &'a AppName>,
) -> BTreeMap<AppName, (u64, RevisionId)> {
    let all = apps.filter_map(|app| state.winner(app));
    let kept = all.filter(|winner| winner.intent != Intent::RemoveWithVolumes);
    kept.map(|winner| (winner.app.clone(), (winner.sequence, winner.id().clone()))).collect()
}
