//! Records: facts that one host owns and only it writes.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use serde::{Deserialize, Serialize};

use crate::{
    AppName, Fleet, HostBackups, HostFacts, HostId, HostStandbys, HostWanted, Measured, Operator,
    Piece, PieceKey, Plan, Provider, RecordBody, ReplicaStatus, RunRequest, Version, stable_hash,
};

/// Identifies a record of a host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordKey {
    /// Properties of the host: [`HostFacts`].
    Host,
    /// The host's replicas of an app: [`Vec<ReplicaStatus>`].
    Replicas(AppName),
    /// The plan that the host made for an app as its coordinator.
    Plan(AppName),
    /// Another host was permanently removed from the cluster. The body is `true`.
    Removed(HostId),
    /// The desired state of a host, as set by a user: [`HostWanted`]. Stays valid if the owner is removed.
    Wanted(HostId),
    /// A remote operator admitted through this host, by the id of the key: [`Operator`].
    Operator(HostId),
    /// The host's measurements for an app's autoscaling rules: [`Measured`].
    Measured(AppName),
    /// Requested runs of an app that have not started yet: [`Vec<RunRequest>`].
    Asked(AppName),
    /// Settings of the provider, as set by a user: [`Provider`].
    Provider,
    /// Progress of adding and removing hosts: [`Fleet`].
    Fleet,
    /// One part of a config or secret that was stored or removed through this host: [`Piece`].
    Stored(PieceKey),
    /// The last backups of the host's volumes: [`HostBackups`].
    Backups,
    /// Standby copies of volumes on the host: [`HostStandbys`].
    Standbys,
    /// A key of a newer version, which this one keeps and forwards.
    #[serde(untagged)]
    Other(OtherKey),
}

impl RecordKey {
    /// Returns the app that the record concerns, if any.
    #[inline]
    pub fn app(&self) -> Option<&AppName> {
        match self {
            Self::Replicas(app) | Self::Plan(app) | Self::Measured(app) | Self::Asked(app) => {
                Some(app)
            }
            Self::Host
            | Self::Removed(_)
            | Self::Wanted(_)
            | Self::Operator(_)
            | Self::Provider
            | Self::Fleet
            | Self::Stored(_)
            | Self::Backups
            | Self::Standbys
            | Self::Other(_) => None,
        }
    }

    /// Returns true for the key of a plan.
    pub fn is_plan(&self) -> bool {
        matches!(self, Self::Plan(_))
    }
}

/// A [`RecordKey`] that this version does not know, in its JSON form.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(untagged)]
pub enum OtherKey {
    /// `"kind"`.
    Kind(String),
    /// `{"kind": "of what"}`.
    Of(BTreeMap<String, String>),
}

/// A record as it is stored and sent. The body is preserved unchanged, so that fields of newer versions survive older
/// agents.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The only host that may write it.
    pub owner: HostId,
    /// Identifies the record.
    pub key: RecordKey,
    /// Version of the record.
    pub version: Version,
    /// The data. JSON null means that the owner withdrew the record.
    pub body: RecordBody,
}

impl Record {
    /// Returns the parsed body, or `None` if the owner withdrew it or this version cannot read it. A body written by a
    /// newer version must not stop this one.
    #[inline]
    pub fn fact(&self) -> Option<&Fact> {
        self.body.fact(|body| parse(&self.key, body))
    }

    /// Returns its contribution to the hashes that hosts compare. It must be the same in all versions.
    pub fn checksum(&self) -> u64 {
        let Self { owner, key, version: Version { epoch, counter }, body } = self;
        let record =
            BuildHasherDefault::<DefaultHasher>::new().hash_one((owner, key, epoch, counter));
        body.checksum(record, || {
            stable_hash(&[owner.as_str(), &format!("{key:?} {epoch} {counter}")])
        })
    }

    /// Returns a copy that is parsed again, or that [`Record::fact`] ignores. Its JSON stays unchanged.
    #[must_use]
    pub fn reset(&self, is_ignored: bool) -> Self {
        Self { body: self.body.reset(is_ignored), ..self.clone() }
    }
}

fn parse(key: &RecordKey, body: &RecordBody) -> Option<Fact> {
    if body.is_null() {
        return None;
    }
    match key {
        RecordKey::Host => body.read().map(Box::new).map(Fact::Host),
        RecordKey::Replicas(_) => body.read().map(Fact::Replicas),
        RecordKey::Plan(_) => body.read().map(Box::new).map(Fact::Plan),
        RecordKey::Removed(_) => Some(Fact::Removed),
        RecordKey::Wanted(_) => body.read().map(Fact::Wanted),
        RecordKey::Operator(_) => body.read().map(Fact::Operator),
        RecordKey::Measured(_) => body.read().map(Fact::Measured),
        RecordKey::Asked(_) => body.read().map(Fact::Asked),
        RecordKey::Provider => body.read().map(Fact::Provider),
        RecordKey::Fleet => body.read().map(Box::new).map(Fact::Fleet),
        RecordKey::Stored(_) => body.read().map(Fact::Stored),
        RecordKey::Backups => body.read().map(Box::new).map(Fact::Backups),
        RecordKey::Standbys => body.read().map(Box::new).map(Fact::Standbys),
        RecordKey::Other(_) => None,
    }
}

/// The parsed body of a record.
#[derive(Debug, Clone, PartialEq)]
pub enum Fact {
    /// Body of [`RecordKey::Host`].
    Host(Box<HostFacts>),
    /// Body of [`RecordKey::Replicas`].
    Replicas(Vec<ReplicaStatus>),
    /// Body of [`RecordKey::Plan`].
    Plan(Box<Plan>),
    /// Body of [`RecordKey::Removed`].
    Removed,
    /// Body of [`RecordKey::Wanted`].
    Wanted(HostWanted),
    /// Body of [`RecordKey::Operator`].
    Operator(Operator),
    /// Body of [`RecordKey::Measured`].
    Measured(Measured),
    /// Body of [`RecordKey::Asked`].
    Asked(Vec<RunRequest>),
    /// Body of [`RecordKey::Provider`].
    Provider(Provider),
    /// Body of [`RecordKey::Fleet`].
    Fleet(Box<Fleet>),
    /// Body of [`RecordKey::Stored`].
    Stored(Piece),
    /// Body of [`RecordKey::Backups`].
    Backups(Box<HostBackups>),
    /// Body of [`RecordKey::Standbys`].
    Standbys(Box<HostStandbys>),
}

impl Fact {
    /// Returns the host properties, if it contains them.
    pub fn as_host(&self) -> Option<&HostFacts> {
        if let Self::Host(facts) = self { Some(facts) } else { None }
    }

    /// Returns the replica statuses, if it contains them.
    #[inline]
    pub fn as_replicas(&self) -> Option<&[ReplicaStatus]> {
        if let Self::Replicas(statuses) = self { Some(statuses) } else { None }
    }

    /// Returns the plan, if it contains one.
    pub fn as_plan(&self) -> Option<&Plan> {
        if let Self::Plan(plan) = self { Some(plan) } else { None }
    }
}
