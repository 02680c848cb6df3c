//! Changes to an agent's store on disk.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{
    AppName, HostId, NetworkBlock, NetworkName, Record, RecordKey, RevisionId, SealedRevision,
};

/// A change to the store. Several are written as one transaction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoreWrite {
    /// Store a record, replacing the one with the same owner and key.
    Record(Record),
    /// Delete a record.
    ForgetRecord {
        /// The owner.
        owner: HostId,
        /// The key.
        key: RecordKey,
    },
    /// Store a revision.
    Revision(Box<SealedRevision>),
    /// Delete a revision.
    ForgetRevision {
        /// The app.
        app: AppName,
        /// The revision.
        id: RevisionId,
    },
    /// Store that a block of this host's subnet is assigned to a network.
    Block(NetworkBlock),
    /// Release the block.
    ForgetBlock {
        /// The app.
        app: AppName,
        /// The network.
        network: NetworkName,
    },
    /// Store the last known address of another host.
    Peer {
        /// Id of the host.
        host: HostId,
        /// Address of its agent.
        address: SocketAddr,
    },
    /// Delete a host that was removed from the cluster.
    ForgetPeer {
        /// Id of the host.
        host: HostId,
    },
}

impl StoreWrite {
    /// Returns true if an earlier write has no effect once this one is stored.
    pub fn replaces(&self, earlier: &Self) -> bool {
        self.key() == earlier.key()
    }

    fn key(&self) -> Key<'_> {
        match self {
            Self::Record(Record { owner, key, .. }) | Self::ForgetRecord { owner, key } => {
                Key::Record(owner, key)
            }
            Self::Revision(revision) => Key::Revision(&revision.app, revision.id()),
            Self::ForgetRevision { app, id } => Key::Revision(app, id),
            Self::Block(NetworkBlock { app, network, .. }) | Self::ForgetBlock { app, network } => {
                Key::Block(app, network)
            }
            Self::Peer { host, .. } | Self::ForgetPeer { host } => Key::Peer(host),
        }
    }
}

/// The entry of the store that a write changes.
#[derive(PartialEq, Eq)]
enum Key<'w> {
    Record(&'w HostId, &'w RecordKey),
    Revision(&'w AppName, &'w RevisionId),
    Block(&'w AppName, &'w NetworkName),
    Peer(&'w HostId),
}
