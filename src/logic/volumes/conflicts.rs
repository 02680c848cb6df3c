//! Why the state of the data keeps a revision from being accepted, and which moves are in the revision's way.

use std::collections::BTreeMap;

use super::handover::{awaits_takeover, moved_to};
use super::moves::records::committed_target;
use super::moves::{Move, in_progress, incoming, ordered, outdated_host};
use crate::view::ClusterView;
use muster_model::{AppName, DataCopies, Deployment, HostId, Liveness, SealedRevision};

/// Why a revision cannot be accepted now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Conflict {
    /// A volume has a name or key that Docker would refuse.
    #[error("invalid volume name `{volume}`")]
    InvalidName {
        /// The name.
        volume: String,
    },
    /// The revision mounts a folder of which a part is elsewhere.
    #[error("`{folder}` on host `{host}` is incomplete, because `{part}` has moved")]
    Split {
        /// The folder.
        folder: String,
        /// The path in the folder.
        part: String,
        /// Name of the host.
        host: String,
    },
    /// The revision would end the standby copies of existing data.
    #[error("`{volume}` would lose its standby copies: {reason}")]
    Unprotected {
        /// Docker name or path.
        volume: String,
        /// Why the copies would end.
        reason: String,
        /// What the user can do.
        hint: String,
    },
    /// The revision affects a volume that is moving.
    #[error("volume `{volume}` is moving from host `{from}` to `{to}`")]
    Moving {
        /// Docker name of the volume.
        volume: String,
        /// Name of the old host.
        from: String,
        /// Name of the new host.
        to: String,
        /// The command that cancels the move.
        cancel: String,
    },
    /// The revision would follow a takeover that only this host knows of.
    #[error(
        "this host cannot store the failover of volume `{volume}`, because its disk rejects writes"
    )]
    Unstored {
        /// Docker name of the volume.
        volume: String,
    },
    /// The revision moves a volume whose snapshot is being taken or restored.
    #[error("volume `{volume}` cannot move during an update with `--snapshot`")]
    Snapshot {
        /// Docker name of the volume.
        volume: String,
    },
    /// The revision starts an app on data whose snapshot another app may still restore.
    #[error("`{volume}` is part of an update of app `{app}` with `--snapshot`")]
    SnapshotOfOtherApp {
        /// Docker name or path.
        volume: String,
        /// The other app.
        app: AppName,
    },
    /// The revision moves a volume from a host that no longer has the current copy.
    #[error("volume `{volume}` is now on host `{host}`")]
    Relocated {
        /// Docker name of the volume.
        volume: String,
        /// Name of the host with the current copy.
        host: String,
    },
    /// The revision moves a volume while hosts have different versions.
    #[error("`{volume}` cannot move while host `{host}` has an older version")]
    Unsupported {
        /// Docker name of the volume.
        volume: String,
        /// Name of the host with the older version.
        host: String,
    },
}

impl Conflict {
    /// Returns how to resolve the conflict.
    pub fn hint(&self) -> String {
        match self {
            Self::Moving { cancel, .. } => {
                format!("try again when the move is complete, or cancel it with `{cancel}`")
            }
            Self::InvalidName { .. } => {
                "use letters, digits, `_`, `.` and `-`, or a bind mount for a path".to_owned()
            }
            Self::Split { part, host, .. } => {
                format!("move it back with `muster volume mv {part} {host}`")
            }
            Self::Unprotected { hint, .. } => hint.clone(),
            Self::Unstored { .. } => "free some space on it, or use another host".to_owned(),
            Self::Snapshot { .. } | Self::SnapshotOfOtherApp { .. } => {
                "try again when the update is complete".to_owned()
            }
            Self::Relocated { host, .. } => format!(
                "run the command again; if a move was interrupted, first complete it with host `{host}` as the destination"
            ),
            Self::Unsupported { .. } => "upgrade all hosts first".to_owned(),
        }
    }
}

/// Returns why a revision without inherited locations conflicts with moves. `found` is what hosts have just reported.
pub fn with_moves(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    found: &BTreeMap<HostId, DataCopies>,
) -> Vec<Conflict> {
    let mut moving = in_progress(view);
    // Gossip may not have reported the end yet.
    moving.retain(|one| {
        let copies = found.get(&one.to).filter(|_| one.app == revision.app);
        let name = &one.spec.name;
        copies.is_none_or(|all| all.contains_key(&incoming(name)) || !all.contains_key(name))
    });
    let mut conflicts = Vec::new();
    let pins = view.plans.get(&revision.app).map(|plan| &plan.pins);
    let orders = ordered(revision);
    for one in &orders {
        let volume = one.spec.name.clone();
        let source = moving.iter().find(|other| other.spec.name == volume).map(|other| &other.from);
        let pinned =
            || pins?.get(&volume).map(|host| moved_to(view, &volume, host).unwrap_or(host));
        let source = committed_target(view, &volume).or(source).or_else(pinned);
        // The first attempt of a request that is repeated may have succeeded.
        let is_repeated =
            |host: &HostId| *host == one.to && awaits_takeover(view, &volume, host).is_none();
        let mut active = view.plans.values().filter_map(|plan| plan.active_snapshot());
        if active.any(|progress| progress.snapshot.parts().any(|(_, name)| *name == volume)) {
            conflicts.push(Conflict::Snapshot { volume });
        } else if let Some(host) = source.filter(|host| **host != one.from && !is_repeated(host)) {
            conflicts.push(Conflict::Relocated { volume, host: view.host_name(host) });
        } else if let Some(host) = outdated_host(view) {
            conflicts.push(Conflict::Unsupported { volume, host: host.to_owned() });
        }
    }
    let mounted = super::mounted(view, revision);
    for one @ Move { app, spec, from, to, services, .. } in &moving {
        let mut placements = services.iter().filter_map(|name| revision.deployment(name));
        let is_redirected = *app == revision.app
            && placements.any(|Deployment { placement, .. }| {
                placement.data_host.is_some() || placement.replica_data.contains_key(&spec.name)
            });
        // A move that waits for a host must not block the app. The next revision cancels it.
        let is_running = [from, to].iter().all(|host| view.liveness(host) == Liveness::Alive);
        let is_affected = match *app == revision.app {
            true => is_running && !is_redirected,
            false => mounted.contains(&spec.name) || revision.data.managed.contains_key(&spec.name),
        };
        if is_affected {
            let (from, to) = (view.host_name(from), view.host_name(to));
            let cancel = one.cancel_command(view);
            conflicts.push(Conflict::Moving { volume: spec.name.clone(), from, to, cancel });
        }
    }
    conflicts
}
