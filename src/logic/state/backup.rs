//! Selects the state for a backup, lists what a backup contains, and creates the initial state of a restored cluster.
//! Does not handle files or keys.
//!
//! A restored cluster is the old one with all its hosts dead and one new member. The old hosts keep their data, labels
//! and subnets until they return or are removed, and the usual rules for dead hosts apply: services with data wait for
//! their host, all others run on the available ones.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use ipnet::Ipv4Net;

use super::State;
use crate::Delta;
pub use crate::deprecated::backup::*;
use crate::plan::replica_data::data_of_all;
use muster_model::{
    AppName, Backup, Fact, HostFacts, HostId, HostWanted, Intent, Record, RecordBody, RecordKey,
    Replicas, SealedRevision, Version,
};

/// Returns the records and revisions that belong in a backup.
pub fn saved(state: &State) -> Delta {
    let mut all = state.everything();
    all.records.retain(|record| match &record.key {
        // Transient data: a run requested just before the backup must not start days later.
        RecordKey::Replicas(_)
        | RecordKey::Measured(_)
        | RecordKey::Asked(_)
        | RecordKey::Backups
        | RecordKey::Standbys => false,
        RecordKey::Host
        | RecordKey::Plan(_)
        | RecordKey::Removed(_)
        | RecordKey::Wanted(_)
        | RecordKey::Operator(_)
        | RecordKey::Provider
        | RecordKey::Fleet
        | RecordKey::Stored(_)
        | RecordKey::Other(_) => true,
    });
    all
}

/// The contents of a backup.
#[derive(Debug)]
pub struct Contents {
    state: State,
}

/// A volume or path that an app needs. It is stored on a host and not in the backup.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ExcludedData {
    /// The app.
    pub app: AppName,
    /// The volume's name in Docker, or the path.
    pub data: String,
    /// Name of the host, or its id if the name is unknown.
    pub host: String,
    /// The host.
    pub id: HostId,
}

/// A requested host that is not in the backup.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the backup has no host `{name}`")]
pub struct UnknownHost {
    /// The requested name or id.
    pub name: String,
    /// Hosts in the backup.
    pub known: Vec<String>,
}

/// Initial state of the first host of a restored cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct BootstrapState {
    /// All records.
    pub records: Vec<Record>,
    /// Hosts in the backup and their addresses, including removed ones, which have to be notified.
    pub members: Vec<(HostId, SocketAddr)>,
    /// Subnets of the hosts that are not removed.
    pub subnets: BTreeSet<Ipv4Net>,
}

impl Contents {
    /// Reads the contents of `backup`.
    pub fn of(backup: &Backup) -> Self {
        let nobody = HostId::from("");
        Self { state: State::new(nobody, 0, backup.records.clone(), backup.revisions.clone()) }
    }

    /// Returns the apps that are supposed to run, by name.
    pub fn apps(&self) -> Vec<AppName> {
        let runs = |app: &&AppName| self.winner(app).is_some();
        self.state.apps().filter(runs).cloned().collect()
    }

    /// Returns the newest revision in which an app runs, even if the app was removed later.
    pub fn newest(&self, app: &AppName) -> Option<&SealedRevision> {
        let all = self.state.revisions(app).map(|(_, revision)| revision);
        let runs = all.filter(|revision| revision.intent == Intent::Run);
        runs.max_by_key(|revision| (revision.sequence, revision.id()))
    }

    /// Returns the hosts by name.
    pub fn hosts(&self) -> Vec<(&HostId, &HostFacts)> {
        let hosts = self.state.facts();
        let hosts = hosts.filter_map(|(id, _, fact)| Some((id, fact.as_host()?)));
        let mut hosts: Vec<_> = hosts.filter(|(id, _)| !self.state.is_removed(id)).collect();
        hosts.sort_by_key(|(id, facts)| (&facts.name, *id));
        hosts
    }

    /// Returns the names of the operators.
    pub fn operators(&self) -> Vec<String> {
        let operators = self.state.operators();
        let mut names: Vec<String> =
            operators.values().map(|(_, operator)| operator.name.clone()).collect();
        names.sort();
        names
    }

    /// Returns the data of apps that is stored on hosts.
    pub fn left(&self) -> BTreeSet<ExcludedData> {
        let names: BTreeMap<&HostId, &str> =
            self.hosts().into_iter().map(|(id, facts)| (id, facts.name.as_str())).collect();
        let mut left = BTreeSet::new();
        let none = BTreeMap::new();
        for app in self.state.apps() {
            let Some(revision) = self.winner(app) else { continue };
            let pins = self.state.plan(app).map_or(&none, |plan| &plan.pins);
            let services = revision.all_deployments().map(|(_, deployment)| deployment);
            // Global services have separate data on each host.
            let services = services.filter(|deployment| deployment.replicas != Replicas::Global);
            for (data, host) in
                services.flat_map(|deployment| data_of_all(revision, pins, deployment))
            {
                let name = names.get(&host).copied().unwrap_or(host.as_str()).to_owned();
                left.insert(ExcludedData { app: app.clone(), data, host: name, id: host });
            }
        }
        left
    }

    /// Returns the labels of the last host with this name.
    pub fn labels(&self, name: &str) -> BTreeMap<String, String> {
        let hosts = self.hosts();
        let Some((id, facts)) = hosts.into_iter().rfind(|(_, facts)| facts.name == name) else {
            return BTreeMap::new();
        };
        let wanted = self.state.facts().filter_map(|(writer, key, fact)| match (key, fact) {
            (RecordKey::Wanted(host), Fact::Wanted(wanted)) if host == id => Some((writer, wanted)),
            (_, _) => None,
        });
        let wanted: Option<(&HostId, &HostWanted)> =
            wanted.max_by_key(|(writer, wanted)| (wanted.number, *writer));
        wanted.and_then(|(_, wanted)| wanted.labels.clone()).unwrap_or_else(|| facts.labels.clone())
    }

    /// Returns the initial state of `me` as the first host. Hosts in `without` are removed permanently, so that no
    /// service waits for their data.
    ///
    /// # Errors
    ///
    /// If one of them is not in the backup.
    pub fn found(&self, me: &HostId, without: &[String]) -> Result<BootstrapState, UnknownHost> {
        let mut hosts = self.hosts();
        let mut gone = BTreeSet::new();
        for name in without {
            let is_meant = |(id, facts): &(&HostId, &HostFacts)| {
                facts.name == *name || id.as_str() == name.as_str()
            };
            let meant: Vec<HostId> =
                hosts.iter().filter(|host| is_meant(host)).map(|(id, _)| (*id).clone()).collect();
            if meant.is_empty() {
                let known = hosts.iter().map(|(_, facts)| facts.name.clone()).collect();
                return Err(UnknownHost { name: name.clone(), known });
            }
            gone.extend(meant);
        }
        let members = hosts.iter().map(|(id, facts)| ((*id).clone(), facts.address)).collect();
        hosts.retain(|(id, _)| !gone.contains(*id));
        // Drop what a removed host reported about itself. `State` drops the rest.
        let records = self.state.records();
        let records =
            records.filter(|record| record.key != RecordKey::Host || !gone.contains(&record.owner));
        let removals = (1..).zip(&gone).map(|(counter, host)| Record {
            owner: me.clone(),
            key: RecordKey::Removed(host.clone()),
            version: Version { epoch: 1, counter },
            body: RecordBody::of(&true),
        });
        Ok(BootstrapState {
            records: records.cloned().chain(removals).collect(),
            members,
            subnets: hosts.iter().map(|(_, facts)| facts.subnet).collect(),
        })
    }

    /// Returns the current revision of an app if the app is supposed to run.
    fn winner(&self, app: &AppName) -> Option<&SealedRevision> {
        let winner = self.state.winner(app);
        winner.filter(|revision| revision.intent == Intent::Run)
    }
}

#[cfg(test)]
mod tests;
