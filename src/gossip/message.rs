//! Messages between agents about membership and state.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::state::chunks::{ChunkId, Outline};
use crate::state::parts::{PartHashes, Parts};
use muster_model::{
    AppName, HostId, Liveness, Record, RecordKey, RevisionId, SealedRevision, Version,
};

/// A message between agents. Probes are small and may be lost; all others need a stream.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Message {
    /// A membership message.
    Probe(Probe),
    /// A short hash of the sender's state. A receiver with another state requests a digest.
    Summary(Summary),
    /// Hashes of the sender's state by owner and app. Starts an exchange.
    Digest(Digest),
    /// Versions of the data for which digests differed.
    Have(Have),
    /// Requests data.
    Want(Want),
    /// Records and revisions.
    Delta(Delta),
    /// Requests one page of data. Only sent to hosts that support pages.
    Fetch(Fetch),
    /// As many records and revisions as fit into one message. Only sent to hosts that support pages.
    Page(Page),
    /// Requests a notification once the receiver's kernel has applied a plan. The sender then stops a removed endpoint.
    AskApplied(Applied),
    /// Confirms that the sender's kernel has applied a plan.
    Applied(Applied),
}

impl Message {
    /// Returns true if it may be sent as a datagram.
    pub fn is_probe(&self) -> bool {
        matches!(self, Self::Probe(_))
    }
}

/// A SWIM message (Das, Gupta, Motivala 2002) with piggybacked membership updates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// Its type.
    pub kind: ProbeKind,
    /// Repeated in the response.
    pub sequence: u64,
    /// Membership updates.
    #[serde(default)]
    pub news: Vec<MemberUpdate>,
}

/// Type of a membership message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeKind {
    /// Tests whether the receiver is alive.
    Ping,
    /// Asks the receiver to probe another host.
    PingFor {
        /// The host to probe.
        target: HostId,
        /// Its address.
        address: SocketAddr,
    },
    /// Confirms that a host is alive.
    Ack {
        /// The sender itself, or the host that it probed for us.
        subject: HostId,
    },
}

/// Information about a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberUpdate {
    /// The member.
    pub host: HostId,
    /// Address of its agent.
    pub address: SocketAddr,
    /// Increased by the member itself to refute information about it.
    pub incarnation: u64,
    /// Its liveness.
    pub liveness: Liveness,
}

/// Two hashes of a host's state. Hosts usually have the same state, which this confirms with a small packet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Hash over all records and revisions.
    pub state: u64,
    /// Hash over all membership information.
    pub members: u64,
    /// Hashes by part, for a receiver with another state. Only in large clusters.
    #[serde(default, skip_serializing_if = "PartHashes::is_empty")]
    pub parts: PartHashes,
}

/// Hashes of a host's state by owner and app.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Digest {
    /// Hash over the keys and versions of an owner's records.
    pub owners: BTreeMap<HostId, u64>,
    /// Hash over the ids of an app's revisions.
    pub apps: BTreeMap<AppName, u64>,
    /// Hash over all membership information.
    pub members: u64,
    /// All membership information, if the receiver's may differ; otherwise empty.
    #[serde(default)]
    pub news: Vec<MemberUpdate>,
    /// Whether the receiver should respond with its own digest.
    pub answer: bool,
    /// Whether the sender supports [`Page`].
    #[serde(default)]
    pub pages: bool,
    /// The parts that it covers. Only sent to hosts that sent hashes of parts.
    #[serde(default, skip_serializing_if = "Parts::is_all")]
    pub parts: Parts,
}

impl Digest {
    /// Removes everything that is not in these parts.
    #[must_use]
    pub fn restricted_to(mut self, parts: &Parts) -> Self {
        self.owners.retain(|owner, _| parts.contain(owner.as_str()));
        self.apps.retain(|app, _| parts.contain(app.as_str()));
        self.news.retain(|update| parts.contain(update.host.as_str()));
        Self { parts: parts.clone(), ..self }
    }
}

/// The versions that a host has of data for which digests differed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Have {
    /// Complete lists of records by owner.
    pub owners: BTreeMap<HostId, Vec<(RecordKey, Version)>>,
    /// Complete lists of revisions by app.
    pub apps: BTreeMap<AppName, Vec<RevisionId>>,
    /// Whether the sender supports [`Page`].
    #[serde(default)]
    pub pages: bool,
}

/// Data that a host lacks.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Want {
    /// Records.
    #[serde(rename = "rows")]
    pub records: BTreeSet<(HostId, RecordKey)>,
    /// Revisions.
    pub revisions: BTreeSet<(AppName, RevisionId)>,
}

impl Want {
    /// Returns a request for a single record.
    pub fn record(owner: HostId, key: RecordKey) -> Self {
        Self { records: [(owner, key)].into(), revisions: BTreeSet::new() }
    }

    /// Returns true if nothing is missing.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && self.revisions.is_empty()
    }

    /// Adds the records and revisions of `other`.
    pub fn extend(&mut self, other: Self) {
        self.records.extend(other.records);
        self.revisions.extend(other.revisions);
    }

    pub(crate) fn remove(&mut self, other: &Self) {
        if other.records.len() < self.records.len() {
            other.records.iter().for_each(|record| _ = self.records.remove(record));
        } else {
            self.records.retain(|record| !other.records.contains(record));
        }
        self.revisions.retain(|revision| !other.revisions.contains(revision));
    }
}

/// A request for one page of state.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Fetch {
    /// Records and revisions. The response contains only the [`Outline`] of a large revision.
    pub want: Want,
    /// Chunks of large revisions.
    #[serde(default)]
    pub chunks: Vec<ChunkId>,
    /// Repeated in the response.
    pub number: u64,
}

/// State that fits into one message.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Page {
    /// Records and revisions.
    pub delta: Delta,
    /// Outlines of large revisions.
    #[serde(default)]
    pub outlines: Vec<Outline>,
    /// Chunks.
    #[serde(default)]
    pub chunks: Vec<(ChunkId, String)>,
    /// What did not fit. The receiver requests it later.
    #[serde(default)]
    pub rest: Want,
    /// Number of the [`Fetch`] to which it responds. Requested items that are neither here nor in `rest` do not exist
    /// on the sender.
    #[serde(default)]
    pub answers: Option<u64>,
}

/// The plan of an app that a host's kernel and DNS resolver have applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The app.
    pub app: AppName,
    /// Number of the plan. It also confirms earlier ones.
    pub plan: u64,
}

/// Records and revisions.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Delta {
    /// Records.
    #[serde(rename = "rows")]
    pub records: Vec<Record>,
    /// Revisions.
    #[serde(deserialize_with = "SealedRevision::readable")]
    pub revisions: Vec<SealedRevision>,
}

impl Delta {
    /// Returns the names of all items.
    pub fn names(&self) -> Want {
        Want {
            records: self
                .records
                .iter()
                .map(|record| (record.owner.clone(), record.key.clone()))
                .collect(),
            revisions: self.revisions.iter().map(|r| (r.app.clone(), r.id().clone())).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use muster_model::OtherKey;
    use muster_model::testing::{deployment, revision};

    #[test]
    fn row_44_unreadable_items_do_not_block_the_message() {
        let ours = SealedRevision::new(revision(1, &[("web", deployment("web", 1))]));
        let mut theirs = serde_json::to_value(&ours).unwrap();
        theirs["deployments"]["web"]["restart"] = json!("when_the_moon_is_full");
        let record = |key| {
            json!({ "owner": "h1", "key": key, "version": { "epoch": 1, "counter": 1 },
                    "body": { "new": true } })
        };
        let records = json!([record(json!("weather")), record(json!({ "lease": "shop" }))]);
        let text = json!({ "rows": records, "revisions": [theirs, &ours] });
        let delta: Delta = serde_json::from_value(text).unwrap();
        assert_eq!(delta.revisions, [ours]);
        let weather = RecordKey::Other(OtherKey::Kind("weather".to_owned()));
        assert_eq!(delta.records[0].key, weather);
        assert_eq!(serde_json::to_value(&delta.records).unwrap(), records, "it goes on as it came");
    }
}
