//! Data that is suspected to make the core panic.

use std::fmt;

use muster_model::{AppName, HostId, Record, RecordKey, RevisionId, SealedRevision, Version};

/// Data that is ignored as a unit. Sorted in the order in which it is tested again: the least harmful stays in
/// quarantine.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Suspect {
    /// A record that does not concern an app. A later version of it is read again.
    Record(HostId, RecordKey, Version),
    /// All records about an app, until it has another revision. Its containers stay unchanged.
    App(AppName, RevisionId),
    /// The planning of an app, until it has another revision. Its last plan stays in force.
    Planning(AppName, RevisionId),
}

impl Suspect {
    /// Returns the ways to ignore an app with this revision.
    pub fn of_revision(revision: &SealedRevision) -> [Self; 2] {
        let (app, id) = (revision.app.clone(), revision.id().clone());
        [Self::App(app.clone(), id.clone()), Self::Planning(app, id)]
    }

    /// Returns the way to ignore a record, or `None` if it concerns an app.
    pub fn of_record(record: &Record) -> Option<Self> {
        let is_suspect = record.key.app().is_none();
        is_suspect.then(|| Self::Record(record.owner.clone(), record.key.clone(), record.version))
    }

    /// Returns the app, and its revision when it was put into quarantine.
    pub fn app(&self) -> Option<(&AppName, &RevisionId)> {
        match self {
            Self::App(app, id) | Self::Planning(app, id) => Some((app, id)),
            Self::Record(..) => None,
        }
    }
}

impl fmt::Display for Suspect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Record(owner, key, _) => {
                let key = serde_json::to_string(key).unwrap_or_default();
                write!(f, "ignores the record {key} of host {owner}, which makes it panic")
            }
            Self::App(app, _) => write!(f, "ignores app `{app}`, which makes it panic"),
            Self::Planning(app, _) => {
                write!(f, "makes no changes to app `{app}`, whose planning makes it panic")
            }
        }
    }
}
