//! What the two hosts of a move store about it.

use std::collections::{BTreeMap, BTreeSet};

use muster_data::{DataId, Ledger, Operation, RequestId, Role};
use serde::{Deserialize, Serialize};

use crate::{AppName, DataChecksum, HostId, RevisionId, ServiceName, VolumeSpec, WallSeconds};

/// A host's part in moves.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HostMoves {
    /// The host's state in the ownership protocol. Data is only listed while it moves.
    pub ledger: Ledger<HostId>,
    /// The host's incoming and outgoing moves. An outgoing move stays while its revision is current, so that it runs
    /// only once.
    pub sets: Vec<SetMove>,
}

/// One attempt to move a data set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetMove {
    /// Id of the move's operation in the source's ledger.
    pub id: RequestId,
    /// The app that requested the move.
    pub app: AppName,
    /// The source.
    pub from: HostId,
    /// The target.
    pub to: HostId,
    /// The volumes and folders.
    #[serde(rename = "members")]
    pub items: BTreeMap<DataId, MovedData>,
    /// The revision of each app that used the data when the move began. A newer one may need other data with it.
    pub revisions: BTreeMap<AppName, RevisionId>,
    /// Number of the last takeover before the move. A later one supersedes the move.
    pub takeover: u64,
    /// When the target got the last changes, by its clock. Only the target's entry has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub synced_at: Option<WallSeconds>,
    /// The checksum that each item with standby copies had when the source sealed it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub checksums: BTreeMap<String, DataChecksum>,
    /// Why this host has abandoned the move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// A volume or folder in a move.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedData {
    /// The volume's key in the Compose file.
    pub key: String,
    /// How the target creates the volume.
    pub spec: VolumeSpec,
    /// The services and jobs that mount the volume.
    pub services: BTreeSet<ServiceName>,
    /// The number of the replica, if the volume belongs to a single replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<u32>,
}

impl HostMoves {
    /// Returns true if the host has never taken part in a move.
    pub fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// Returns this host's entry for a move.
    pub fn set(&self, id: RequestId) -> Option<&SetMove> {
        self.sets.iter().find(|set| set.id == id)
    }

    /// Returns the operation of an outgoing move.
    pub fn operation(&self, set: &SetMove) -> Option<&Operation<HostId>> {
        self.ledger.operations.iter().find(|operation| operation.request.id == set.id)
    }

    /// Like [`Self::operation`], but only until the operation has ended.
    pub fn open_operation(&self, set: &SetMove) -> Option<&Operation<HostId>> {
        self.operation(set).filter(|operation| operation.outcome().is_none())
    }

    /// Returns the state of this host's files. A target has none before its first copy is complete.
    pub fn role(&self, set: &SetMove) -> Option<Role> {
        Some(self.ledger.holding(*set.items.keys().next()?)?.role)
    }
}

impl SetMove {
    /// Returns the Docker names and paths of the items.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.items.values().map(|item| &item.spec.name)
    }

    /// Returns true if a volume or folder is an item.
    pub fn has(&self, name: &str) -> bool {
        self.names().any(|own| own == name)
    }
}
