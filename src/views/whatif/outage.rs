//! One app before and after a host's failure.

use muster_api::{Impact, ImpactKind};
use muster_logic::view::ClusterView;
use muster_logic::volumes::standby::{Group, groups, successor};
use muster_model::{Assignment, HostId, Plan, SealedRevision, StandbyCopy, WallSeconds};

pub(super) struct Outage<'a> {
    /// The cluster as it is now.
    pub(super) view: &'a ClusterView<'a>,
    pub(super) host: &'a HostId,
    pub(super) revision: &'a SealedRevision,
    pub(super) before: &'a Plan,
    pub(super) after: &'a Plan,
    pub(super) now: WallSeconds,
}

impl Outage<'_> {
    /// The app's replicas on the host, including stopped replicas.
    pub(super) fn assignments(&self) -> impl Iterator<Item = &Assignment> {
        self.before.assignments.iter().filter(|one| one.host == *self.host && !one.outgoing)
    }

    /// The volumes that are copied together with one that has `x-standby`.
    pub(super) fn group(&self, volume: &str) -> Option<Group> {
        groups(self.revision).into_iter().find(|group| group.volumes.contains_key(volume))
    }

    /// The copy that could take over, with its host.
    pub(super) fn standby(&self, group: &Group) -> Option<(&HostId, &StandbyCopy)> {
        successor(
            self.view,
            (self.revision, group),
            (self.host, group.last_takeover(self.view)),
            None,
        )
    }
}

/// An impact that needs no action.
pub(super) fn minor(kind: ImpactKind, subject: impl ToString, detail: impl Into<String>) -> Impact {
    let (subject, detail) = (subject.to_string(), detail.into());
    Impact {
        kind,
        app: None,
        subject,
        detail,
        severe: false,
        to: None,
        lost_seconds: None,
        in_sync: Vec::new(),
        remedy: None,
    }
}

pub(super) fn severe(
    kind: ImpactKind,
    subject: impl ToString,
    detail: impl Into<String>,
    remedy: impl Into<String>,
) -> Impact {
    Impact { severe: true, remedy: Some(remedy.into()), ..minor(kind, subject, detail) }
}
