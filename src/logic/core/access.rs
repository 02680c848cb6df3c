//! Decides whether this host may write its data: through a replica, or by replacing the files. The modules next to this
//! one supply the facts.

use std::collections::{BTreeMap, BTreeSet};

use super::Core;
use super::fence::{Fenced, Fencing};
use super::freeze::{Freeze, is_frozen};
use super::handover::{may_have_stale_data, stale_reason};
use super::shares::awaits_other_writer;
use super::snapshots::stop_reason;
use crate::host::Desired;
use crate::host::operation::{Failure, Observation};
use crate::view::ClusterView;
use crate::volumes::missing::{blocker, uses};
use crate::volumes::standby::Group;
use crate::volumes::standby::votes::contested;
use muster_model::{AppName, Generation, Held, Hold, ReplicaId, is_within};

/// What another host may be writing to.
#[derive(Debug, Clone, Default)]
pub(super) struct NotOwned {
    /// Volumes and folders that a standby copy may have replaced.
    data: BTreeSet<String>,
    /// The replicas that mount such data, or data that has moved.
    replicas: BTreeSet<(ReplicaId, Generation)>,
}

impl NotOwned {
    /// Returns true if a standby copy may have replaced a volume or folder, or a part of it.
    pub(super) fn contains(&self, name: &str) -> bool {
        self.data.iter().any(|data| is_within(name, data) || is_within(data, name))
    }
}

/// Why a replica may not run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Blocked {
    /// This host has no lease on the data.
    Fenced(Fenced),
    /// The data is on another host, or may be.
    NotOwner(&'static str),
    /// This host owns the data, but it is missing or reserved for a snapshot.
    Unavailable(&'static str),
    /// A backup, a restore or a standby update needs the data quiesced for a moment.
    Frozen,
}

/// The data that is locked on this host, by what locks it.
pub(super) struct Locks {
    /// Backups, restores and standby updates.
    pub(super) frozen: BTreeMap<String, Freeze>,
    /// Moves.
    pub(super) moving: BTreeMap<String, Freeze>,
    /// Failovers that begin unless missing data returns.
    pub(super) leaving: Vec<Group>,
}

/// Everything that can keep a replica away from its data.
pub(super) struct Access<'a> {
    view: &'a ClusterView<'a>,
    seen: &'a Observation,
    locks: Locks,
    contested: Vec<&'a String>,
    may_be_stale: bool,
}

impl<'a> Access<'a> {
    pub(super) fn new(view: &'a ClusterView<'a>, seen: &'a Observation, locks: Locks) -> Self {
        let contested = contested(view).into_keys().collect();
        Self { view, seen, locks, contested, may_be_stale: may_have_stale_data(view) }
    }

    /// Stops the replicas that may not write.
    pub(super) fn enforce(&self, desired: &mut [Desired<'_>], fencing: &Fencing) -> NotOwned {
        let data = fencing.unleased.iter().chain(self.contested.iter().copied()).cloned().collect();
        let mut replicas = BTreeSet::new();
        for (index, item) in desired.iter_mut().enumerate() {
            let fenced = fencing.verdicts.get(index).copied().flatten();
            let Err(blocked) = self.may_write(item, fenced) else { continue };
            if matches!(blocked, Blocked::Fenced(_) | Blocked::NotOwner(_)) {
                replicas.insert((item.assignment.replica.clone(), item.assignment.generation));
            }
            blocked.stop(item);
        }
        NotOwned { data, replicas }
    }

    /// Returns the most serious reason why a replica may not run.
    fn may_write(&self, item: &Desired<'_>, fenced: Option<Fenced>) -> Result<(), Blocked> {
        let Self { view, seen, locks, contested, may_be_stale } = self;
        if let Some(fenced) = fenced {
            return Err(Blocked::Fenced(fenced));
        }
        if awaits_other_writer(view, seen, item) {
            return Err(Blocked::NotOwner("waiting for its container on another host to stop"));
        }
        if is_frozen(view, seen, item, &locks.moving) {
            return Err(Blocked::NotOwner("its data is moving to another host"));
        }
        if let Some(reason) = may_be_stale.then(|| stale_reason(view, item)).flatten() {
            return Err(Blocked::NotOwner(reason));
        }
        if contested.iter().any(|volume| uses(view, item.assignment, volume)) {
            return Err(Blocked::NotOwner("a standby copy may have taken over its data"));
        }
        if blocker(view, item.assignment).is_some() {
            return Err(Blocked::Unavailable("its data is missing"));
        }
        let mut leaving = locks.leaving.iter().flat_map(|group| group.volumes.keys());
        if leaving.any(|volume| uses(view, item.assignment, volume)) {
            return Err(Blocked::Unavailable(
                "data that is copied with its own is missing; both fail over unless it is back soon",
            ));
        }
        if let Some(reason) = stop_reason(view, &item.assignment.replica) {
            return Err(Blocked::Unavailable(reason));
        }
        if is_frozen(view, seen, item, &locks.frozen) {
            return Err(Blocked::Frozen);
        }
        Ok(())
    }
}

impl Blocked {
    fn stop(self, item: &mut Desired<'_>) {
        match self {
            Self::Fenced(Fenced { reason, stop_secs, overrides_plans, is_overdue }) => {
                item.keep_stopped(Some(stop_secs));
                item.kept_out = Some(reason);
                item.undecided &= !overrides_plans;
                if is_overdue {
                    item.hold = Some(Hold { state: Held::Killed, timeout: None });
                }
            }
            Self::NotOwner(reason) | Self::Unavailable(reason) => {
                item.keep_stopped(None);
                item.kept_out = Some(reason);
            }
            Self::Frozen => item.keep_stopped(None),
        }
    }
}

impl Core {
    /// Checks a start that was ordered earlier. The replica or its data may have left this host since, for example
    /// during a slow pull.
    ///
    /// # Errors
    ///
    /// If the container may not start.
    pub fn may_start(&self, replica: &ReplicaId, generation: Generation) -> Result<(), Failure> {
        let mut assigned =
            self.state.plan(&replica.app).into_iter().flat_map(|it| it.of_replica(replica));
        if assigned.any(|one| one.host == self.me && one.generation == generation)
            && !self.not_owned.replicas.contains(&(replica.clone(), generation))
        {
            return Ok(());
        }
        Err(Failure::waiting("it may not start on this host now".to_owned()))
    }

    /// Returns false if a standby copy may have taken over a volume or folder. Files that are restored here would then be
    /// set aside as soon as this host learns of that.
    pub fn has_lease(&self, name: &str) -> bool {
        !self.not_owned.contains(name)
    }

    /// Returns true if replicas of an app may not start here, because another host may be writing to their data.
    pub fn is_fenced(&self, app: &AppName) -> bool {
        self.not_owned.replicas.iter().any(|(replica, _)| replica.app == *app)
    }
}
