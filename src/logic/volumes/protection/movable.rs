//! Decides what moves together with a volume or folder, and whether it can move now.

use std::collections::BTreeSet;

use super::{Blocker, Proposal, Survey, outdated_host};
use crate::view::ClusterView;
use crate::volumes::moves;
use crate::volumes::uses::host_of_data;
use muster_model::{AppName, HostId, Revision};

/// The data set of a volume or folder that a user wants to move.
#[derive(Debug)]
pub struct MovableSet {
    /// The revision of the set's leader, with all data of the set.
    pub revision: Revision,
    /// All apps that use the set.
    pub apps: BTreeSet<AppName>,
    /// The host that has the volume or folder.
    pub from: HostId,
    /// Why the set cannot move now.
    pub obstacle: Option<MoveObstacle>,
}

/// Why a data set cannot move.
#[derive(Debug)]
pub enum MoveObstacle {
    /// The set cannot be copied.
    Blocked(Blocker),
    /// This app also uses the set, and is being updated.
    Updating(AppName),
}

/// Returns what moves with a volume or path, or `None` if the `volumes` of one app say all of it.
pub fn movable_set(view: &ClusterView<'_>, name: &str) -> Option<MovableSet> {
    if outdated_host(view).is_some() {
        return None;
    }
    let survey = Survey::of(view, Proposal { moving: Some(name), ..Proposal::default() });
    let set = survey.with_data(name)?;
    let revision = survey.annotated(view.state.winner(&set.leader)?);
    let current = Survey::of(view, Proposal::default());
    let obstacle = match &set.blocker {
        Some(Blocker::PerReplica(_) | Blocker::Global(_) | Blocker::Driver(_)) => return None,
        Some(blocker) => Some(MoveObstacle::Blocked(blocker.clone())),
        // Followers cannot be updated mid-move. Skip them so that the move can still be cancelled.
        None if moves::unfinished(view).iter().any(|one| set.data.contains_key(&one.spec.name)) => {
            None
        }
        None => set
            .apps()
            .into_iter()
            .find(|app| **app != set.leader && !current.is_applied(view, app))
            .map(|app| MoveObstacle::Updating(app.clone())),
    };
    // After an interrupted move, the rest of the set may be on another host.
    let from = host_of_data(view, &set.leader, name).or_else(|| set.host.clone())?;
    Some(MovableSet { revision, apps: set.apps().into_iter().cloned().collect(), from, obstacle })
}
