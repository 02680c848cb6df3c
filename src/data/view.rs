//! What a host knows when it decides, and where data is according to that knowledge.

use std::collections::BTreeSet;

use crate::epoch::{DataId, Epoch, Epochs, Host};
use crate::ledger::{Ledger, Location, Status, Votes};

/// The knowledge of one host.
#[derive(Debug)]
pub struct View<'a, H> {
    /// This host.
    pub me: &'a H,
    /// This host's ledger.
    pub ledger: &'a Ledger<H>,
    /// All other members of the cluster.
    pub peers: &'a [Peer<'a, H>],
    /// The last round on the witness of a two-host cluster, for as long as its lease lasts.
    pub witness: Option<&'a WitnessRound<H>>,
    /// The state of this host's disks.
    pub disks: &'a Disks,
}

/// Another member of the cluster.
#[derive(Debug)]
pub struct Peer<'a, H> {
    /// The peer's id.
    pub host: H,
    /// The newest version of the peer's ledger that has arrived, by any route.
    pub ledger: &'a Ledger<H>,
    /// The contact with the peer.
    pub contact: Contact,
}

/// The contact between two hosts, which is all that the protocol knows of time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Contact {
    /// The peer has sent its ledger itself, and has answered heartbeats ever since. Its votes are leases.
    Confirmed,
    /// Neither `Confirmed` nor `Silent`, such as after a restart.
    Unconfirmed,
    /// This host has not answered the peer for so long that the peer has stopped whatever relied on its vote.
    Silent,
}

/// A write of this host's votes to the witness, followed by a read of the peer's.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct WitnessRound<H> {
    /// What this host wrote.
    pub written: Votes<H>,
    /// What the host read after writing.
    pub read: Votes<H>,
    /// Whether the peer had not written for so long that its lease had ended.
    pub is_peer_expired: bool,
}

/// What a host has found on its disks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Disks {
    /// Originals and copies that are not where they were.
    pub missing: BTreeSet<DataId>,
    /// Data of which this host should make or update a standby copy now.
    pub due: BTreeSet<DataId>,
    /// Copies that are too old to take over without a command.
    pub overdue: BTreeSet<DataId>,
}

impl<'a, H: Host> View<'a, H> {
    /// Returns the host that has the original, or `None` if the data is unknown or deleted.
    pub fn owner(&self, id: DataId) -> Option<&'a H> {
        let location = self.location(id).filter(|location| location.status != Status::Deleted)?;
        Some(&location.owner)
    }

    /// Returns the newest location that any host is known to back.
    pub fn location(&self, id: DataId) -> Option<&'a Location<H>> {
        self.all_votes().filter_map(|votes| votes.get(&id)).map(|vote| &vote.location).max()
    }

    /// Returns the same view with another ledger of this host.
    pub(crate) fn with<'b>(&'b self, ledger: &'b Ledger<H>) -> View<'b, H> {
        View { ledger, ..*self }
    }

    pub(crate) fn all_votes(&self) -> impl Iterator<Item = &'a Votes<H>> + use<'a, H> {
        let peers = self.peers.iter().map(|peer| &peer.ledger.votes);
        [&self.ledger.votes].into_iter().chain(peers).chain(self.witness.map(|round| &round.read))
    }

    pub(crate) fn peer(&self, host: &H) -> Option<&'a Peer<'a, H>> {
        self.peers.iter().find(|peer| peer.host == *host)
    }

    pub(crate) fn reachable_peers(&self) -> impl Iterator<Item = &'a Peer<'a, H>> + use<'a, H> {
        self.peers.iter().filter(|peer| peer.contact != Contact::Silent)
    }

    /// Returns true if a host is cut off from this host, or is no longer a member.
    pub(crate) fn is_silent(&self, host: &H) -> bool {
        host != self.me && self.peer(host).is_none_or(|peer| peer.contact == Contact::Silent)
    }

    pub(crate) fn is_superseded(&self, id: DataId, epoch: &Epoch<H>) -> bool {
        self.location(id).is_some_and(|location| location.epoch > *epoch)
    }

    /// Returns true if no later epoch of any item is known.
    pub(crate) fn is_current(&self, items: &Epochs<H>) -> bool {
        !items.iter().any(|(id, epoch)| self.is_superseded(*id, epoch))
    }

    pub(crate) fn is_missing(&self, items: &Epochs<H>) -> bool {
        items.keys().any(|id| self.disks.missing.contains(id))
    }

    /// Returns true if `n_hosts` is a majority. With two hosts, the witness is the third voter.
    pub(crate) fn is_majority(&self, n_hosts: usize, has_witness: bool) -> bool {
        let n_votes = n_hosts + usize::from(has_witness && self.peers.len() == 1);
        2 * n_votes > self.peers.len() + 1
    }
}
