//! Cluster-wide settings: records that any host may write and of which one applies. Also lists the apps for which this
//! host has records.

use std::collections::BTreeMap;

use super::State;
use muster_model::{
    AppName, Fact, Fleet, HostBackups, HostId, HostStandbys, Operator, Plan, Provider, RecordKey,
};

impl State {
    /// Returns the current plan of each app.
    pub fn plans(&self) -> impl Iterator<Item = &Plan> {
        self.revisions.keys().filter_map(|app| self.plan(app))
    }

    /// Returns remote operators by the id of their key, and the host that admitted each.
    pub fn operators(&self) -> BTreeMap<&HostId, (&HostId, &Operator)> {
        let operators = self.cluster_facts().filter_map(|(owner, key, fact)| match (key, fact) {
            (RecordKey::Operator(id), Fact::Operator(operator)) => Some((id, (owner, operator))),
            (_, _) => None,
        });
        operators.filter(|(id, _)| !self.is_removed(id)).collect()
    }

    /// Returns the provider's settings.
    pub fn provider(&self) -> Option<&Provider> {
        let found = self.register(&RecordKey::Provider, |fact| match fact {
            Fact::Provider(provider) => Some((provider.number, provider)),
            _ => None,
        });
        found.map(|(_, provider)| provider)
    }

    /// Returns the state of adding and removing hosts.
    pub fn fleet(&self) -> Option<&Fleet> {
        let found = self.register(&RecordKey::Fleet, |fact| match fact {
            Fact::Fleet(fleet) => Some((fleet.number, fleet.as_ref())),
            _ => None,
        });
        found.map(|(_, fleet)| fleet)
    }

    /// Returns what each host reports about the backups of its volumes.
    pub fn backups(&self) -> impl Iterator<Item = (&HostId, &HostBackups)> {
        self.cluster_facts().filter_map(|(owner, _, fact)| match fact {
            Fact::Backups(report) => Some((owner, &**report)),
            _ => None,
        })
    }

    /// Returns what each host reports about standby copies.
    pub fn standbys(&self) -> impl Iterator<Item = (&HostId, &HostStandbys)> {
        self.records.keys().filter_map(|host| Some((host, self.standbys_of(host)?)))
    }

    /// Returns what a host reports about standby copies.
    pub fn standbys_of(&self, host: &HostId) -> Option<&HostStandbys> {
        match self.record(host, &RecordKey::Standbys)?.fact()? {
            Fact::Standbys(report) => Some(report),
            _ => None,
        }
    }

    /// Returns the body with the highest number, then of the highest writer, and that writer.
    pub(super) fn register<'s, T>(
        &'s self,
        key: &RecordKey,
        read: impl Fn(&'s Fact) -> Option<(u64, &'s T)>,
    ) -> Option<(&'s HostId, &'s T)> {
        let all = self.records.iter().filter_map(|(owner, owned)| {
            let (number, body) = read(owned.records.get(key)?.fact()?)?;
            Some((number, owner, body))
        });
        let winner = all.max_by_key(|(number, owner, _)| (*number, *owner));
        winner.map(|(_, owner, body)| (owner, body))
    }

    /// Returns the apps for which this host has reported replicas.
    pub fn apps_told_of(&self) -> Vec<AppName> {
        let own = self.records.get(&self.me).into_iter().flat_map(|owned| owned.records.iter());
        // Includes records that this version cannot parse. The body of a withdrawn record is null.
        let reported = own.filter(|(_, record)| !record.body.is_null());
        let reported = reported.filter_map(|(key, _)| match key {
            RecordKey::Replicas(app) => Some(app.clone()),
            _ => None,
        });
        reported.collect()
    }

    /// Returns the apps for which this host has reported measurements.
    pub fn apps_measured(&self) -> Vec<AppName> {
        let own = self.facts_of(&self.me);
        let reported = own.filter_map(|(key, _)| match key {
            RecordKey::Measured(app) => Some(app.clone()),
            _ => None,
        });
        reported.collect()
    }
}
