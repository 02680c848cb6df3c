//! One host in a view of the cluster.

use std::collections::BTreeMap;

use muster_model::{
    Availability, HostFacts, HostWanted, Liveness, RESOURCE_LABEL, declared_resource,
};

/// A host as seen by others.
#[derive(Debug, Clone, Copy)]
pub struct HostView<'a> {
    /// The properties that it reports.
    pub facts: &'a HostFacts,
    /// Its liveness.
    pub liveness: Liveness,
    /// Its desired state, if a user has set one.
    pub wanted: Option<&'a HostWanted>,
    /// Its zone, if it has a label for that or has measured its round trips.
    pub zone: Option<&'a str>,
}

impl<'a> HostView<'a> {
    /// Returns its desired state after a change, or `None` if that stays the same. A label without a value is removed.
    pub fn changed(
        &self,
        availability: Option<Availability>,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Option<HostWanted> {
        let before = (self.availability(), self.labels());
        let availability = availability.unwrap_or(before.0);
        let mut labels = before.1.clone();
        for (key, value) in changes {
            match value {
                Some(value) => labels.insert(key.clone(), value.clone()),
                None => labels.remove(key),
            };
        }
        if before == (availability, &labels) {
            return None;
        }
        let number = self.wanted.map_or(0, |wanted| wanted.number) + 1;
        Some(HostWanted { number, availability, labels: Some(labels) })
    }

    /// Returns whether a user has drained it.
    pub fn availability(&self) -> Availability {
        self.wanted.map_or(self.facts.availability, |wanted| wanted.availability)
    }

    /// Returns true if new replicas may start on it: it is neither drained nor shutting down.
    pub fn is_schedulable(&self) -> bool {
        self.availability() == Availability::Active && !self.facts.boot.shutting_down
    }

    /// Returns its generic resources by kind: those configured in its engine, overridden by its labels.
    pub fn resources(&self) -> BTreeMap<&'a str, u64> {
        let reported = self.facts.inventory.resources.iter();
        let mut all: BTreeMap<&str, u64> = reported.map(|(kind, n)| (kind.as_str(), *n)).collect();
        let labels = self.labels().range(RESOURCE_LABEL.to_owned()..);
        let labels = labels.take_while(|(key, _)| key.starts_with(RESOURCE_LABEL));
        // Invalid declarations are rejected when they are set. Treat others like ordinary labels.
        all.extend(labels.filter_map(|(key, value)| declared_resource(key, value).ok()?));
        all
    }

    /// Returns its labels.
    pub fn labels(&self) -> &'a BTreeMap<String, String> {
        self.wanted.and_then(|wanted| wanted.labels.as_ref()).unwrap_or(&self.facts.labels)
    }
}
