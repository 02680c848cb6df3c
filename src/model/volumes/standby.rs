//! Standby copies of volumes on other hosts.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    AppName, CopyLog, HostId, HostMoves, HostSync, HostVotes, ReplicaId, SnapshotReport, Version,
    WallSeconds,
};

/// What a host reports about standby copies, single writers on file servers, and volumes that it no longer uses.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HostStandbys {
    /// The host's complete copies, by the first volume of each.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub copies: BTreeMap<String, StandbyCopy>,
    /// Files left behind by recent moves, by copy name. They count as a standby copy of the new host.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fallbacks: BTreeMap<String, StandbyCopy>,
    /// Number of the last [`Takeover`] that this host applied to each volume, either by promoting its copy or by
    /// setting the old volume aside.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub done: BTreeMap<String, u64>,
    /// The volumes that this host has cleared for a copy, with the number of the unfinished [`Takeover`]. Without an
    /// entry, a volume of that name has older data.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cleared: BTreeMap<String, u64>,
    /// The volumes in [`Self::cleared`] whose copy had files. While such a volume is empty, its copy has not arrived.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub awaits_files: BTreeSet<String>,
    /// Volumes whose blocked [`Takeover`] has ended with the old host's original, with its number and time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub recovered: BTreeMap<String, (u64, WallSeconds)>,
    /// Volumes and databases that a user has allowed to start from a damaged copy or log, with the number and time of
    /// the [`Takeover`]. The time is needed because numbering restarts when a volume is recreated.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub waived: BTreeMap<String, (u64, WallSeconds)>,
    /// All members of the cluster as this host knows them, if a copy of its volumes may take over by itself. This host
    /// stops writing to them without contact to more than half of these members, so as many others may decide.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub voters: BTreeSet<HostId>,
    /// The host's replicas that are the only writers of data on a file server and could run elsewhere. The host stops
    /// them under the same conditions as for `voters`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub writers: BTreeSet<ReplicaId>,
    /// Hosts that have been silent for so long that they have stopped what they fence, with the version of their
    /// last record. A later record shows that the host has returned since.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lost: BTreeMap<HostId, Version>,
    /// Volumes that `down -v` did not delete, each with the sequence of that revision. That revision never deletes them
    /// later.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub spared: BTreeMap<String, u64>,
    /// Volumes that have moved away, each with the host that got its last changes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub handed_over: BTreeMap<String, HostId>,
    /// The volumes whose writers the host stops when it is cut off. `None` on older hosts, which also take longer to
    /// stop them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fenced: Option<BTreeSet<String>>,
    /// How the host uses the witness, in a cluster of two hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness: Option<WitnessReport>,
    /// What the host has done for the snapshots of each app.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub snapshots: BTreeMap<AppName, SnapshotReport>,
    /// Volumes that a copy may take over although this host is alive: part of the data is missing, and their services
    /// have stopped.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub given_up: BTreeSet<String>,
    /// For each group of the host's volumes, by its first volume: the time up to which copies are overdue. By this
    /// host's clock, like the times of the copies.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub overdue: BTreeMap<String, WallSeconds>,
    /// The host's copies whose updates keep failing, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stalled: BTreeMap<String, String>,
    /// The version of the host's record at its last takeover or incoming move. Earlier versions do not list the volumes
    /// that the host received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listed_since: Option<Version>,
    /// This host's moves. Stored alongside [`Self::handed_over`] so that a move commits atomically.
    #[serde(default, skip_serializing_if = "HostMoves::is_unused")]
    pub moves: HostMoves,
    /// The host's part in the votes on takeovers.
    #[serde(default, skip_serializing_if = "HostVotes::is_unused")]
    pub votes: HostVotes,
    /// The host's part in synchronous replication.
    #[serde(default, skip_serializing_if = "HostSync::is_unused")]
    pub sync: HostSync,
}

impl HostStandbys {
    /// Returns this host's failover candidates, with their names.
    pub fn copies_and_fallbacks(&self) -> impl Iterator<Item = (&String, &StandbyCopy)> {
        self.copies.iter().chain(&self.fallbacks)
    }
}

/// A host's announcement that it may take over from its peer through a witness.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessReport {
    /// Id of the witness.
    pub id: String,
    /// The other host.
    pub peer: HostId,
    /// Why the host cannot use the witness at the moment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<WitnessProblem>,
}

/// Why a host cannot use the witness.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WitnessProblem {
    /// Reads or writes fail with this error.
    Unreachable(String),
    /// The peer's lease is missing, or stays the same although the peer renews it.
    NoPeerLease,
}

/// A host's file on the witness. Contains no times, and names of data only as hashes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Lease {
    /// A random number that changes with each renewal.
    pub nonce: u64,
    /// The host that may take over once the renewals stop.
    pub peer: Option<HostId>,
    /// Whether this host is taking over, so that the peer may not write.
    pub claim: bool,
    /// Numbers of takeovers by volume. The peer may only write if it knows them.
    pub takeovers: BTreeMap<u64, u64>,
    /// This host's [`HostStandbys::writers`].
    pub writers: BTreeSet<u64>,
    /// The sequence of this host's [`HostSync::ledger`].
    #[serde(default)]
    pub sync: u64,
}

/// A copy of volumes that belong together, from one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyCopy {
    /// The volumes, by Docker name.
    pub volumes: BTreeSet<String>,
    /// The host from which the volumes were copied.
    pub from: HostId,
    /// The time of the data, by that host's clock.
    pub at: WallSeconds,
    /// Number of takeovers of the volumes before.
    #[serde(default)]
    pub number: u64,
    /// Size in bytes.
    #[serde(default)]
    pub size: u64,
    /// Number of bytes that the last update has transferred.
    #[serde(default)]
    pub sent: u64,
    /// For how many milliseconds services were paused for it.
    #[serde(default)]
    pub paused_ms: u64,
    /// Number of updates that have changed the copy. A lower number on the disk shows that the disk was rolled back.
    #[serde(default)]
    pub sequence: u64,
    /// The id that each volume has on its host. Older hosts report none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ids: BTreeMap<String, u64>,
    /// The logs that the copy's host receives as well, by [database](crate::database_name).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub logs: BTreeMap<String, CopyLog>,
    /// The checksum that each volume of a [fallback](HostStandbys::fallbacks) had when it moved.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub checksums: BTreeMap<String, DataChecksum>,
    /// The local copies of a fallback's folders are from this time or later, by the clock of the fallback's host. Older
    /// ones are from earlier moves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aside_since: Option<WallSeconds>,
    /// Whether the files still match their checksum. Fallbacks and older hosts report nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub integrity: Option<Integrity>,
}

/// The result of verifying a standby copy. Hosts report damage at any time, but an intact copy only after its source has
/// failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Integrity {
    /// There is no result since the last update.
    Unverified,
    /// The copy is as its last update left it.
    Intact,
    /// Files have been deleted, added or changed, or cannot be read.
    Damaged,
}

/// Covers the names, sizes and modification times of the files in a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DataChecksum {
    /// Number of files.
    pub n_files: u64,
    /// Hash of all files and folders.
    pub hash: u64,
}

impl StandbyCopy {
    /// Returns an empty copy of the volumes on a host, after `number` takeovers.
    pub fn new(volumes: BTreeSet<String>, from: HostId, at: WallSeconds, number: u64) -> Self {
        let (size, sent, paused_ms, sequence, ids, logs, checksums, aside_since) =
            Default::default();
        Self {
            volumes,
            from,
            at,
            number,
            size,
            sent,
            paused_ms,
            sequence,
            ids,
            logs,
            checksums,
            aside_since,
            integrity: None,
        }
    }

    /// Returns true if the copy has failed its verification.
    pub fn is_damaged(&self) -> bool {
        self.integrity == Some(Integrity::Damaged)
    }
}

/// A volume that continues from a standby copy on another host. Part of the plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Takeover {
    /// Counts the takeovers of the volume. Of several plans, the highest number applies.
    pub number: u64,
    /// The host with the copy.
    pub host: HostId,
    /// The host that had the volume.
    pub from: HostId,
    /// Whether that host was down. If not, it could not find the volume.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_down: bool,
    /// The time of the copy, by the clock of the former host.
    pub copied: WallSeconds,
    /// The time of the takeover, by the clock of the host that decided on it.
    pub at: WallSeconds,
    /// Sequence number of the app's revision. A later one can move the volume.
    pub sequence: u64,
    /// Whether the volume has been moved since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub moved: bool,
    /// Hosts that lost the volume in earlier takeovers, and had not set their copies aside by the time of this
    /// takeover.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub earlier: BTreeSet<HostId>,
    /// The [databases](crate::database_name) of which the new host had every confirmed commit.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub in_sync: BTreeSet<String>,
}

impl Takeover {
    /// Orders the takeovers of a volume. The highest one decides where the volume is.
    pub fn rank(&self) -> (u64, &HostId) {
        (self.number, &self.host)
    }

    /// Returns true if this takeover or an earlier one has made the copy of a host stale.
    pub fn supersedes(&self, host: &HostId) -> bool {
        self.from == *host || self.earlier.contains(host)
    }
}
