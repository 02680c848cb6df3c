//! Finds the paths on file servers, and remembers them while they are not mounted. Otherwise, the empty mount point
//! would pass for the data.

use std::collections::BTreeSet;

use super::finder::{CurrentCopy, Finder, Hosts};
use super::key;
use crate::volumes::shares::host_path;
use muster_model::{HostId, Intent, LocalData, SealedRevision};

impl<'a> Finder<'a> {
    /// Returns the hosts on which services can use a path on a file server, or `None` if it is on none. This includes
    /// hosts on which they wait for the mount.
    pub(super) fn share_hosts(&self, data: &LocalData) -> Option<Hosts> {
        let path = data.path.as_deref()?;
        let (view, found) = (self.input.view, self.input.found);
        let (copies, users) = (self.copies(data), self.users(data));
        let allowed = self.allowed_hosts(&users.iter().collect::<Vec<_>>());
        let share_of = |host: &HostId| copies.get(host).copied().filter(|copy| copy.shared);
        // All hosts with the share of this one.
        let like = |host: &HostId| -> Option<Hosts> {
            let share = share_of(host)?;
            Some(
                copies
                    .keys()
                    .copied()
                    .filter(|host| share_of(host) == Some(share))
                    .cloned()
                    .collect(),
            )
        };
        let mut chosen: Hosts = match self.current_copy(data, &copies) {
            CurrentCopy::Equal(hosts) | CurrentCopy::Diverged(hosts) => &hosts & &allowed,
            CurrentCopy::None => Hosts::new(),
        };
        if chosen.is_empty() {
            chosen =
                copies.keys().copied().filter(|host| allowed.contains(*host)).cloned().collect();
        }
        let mounting = chosen.first().and_then(like).filter(|hosts| chosen.is_subset(hosts));
        let Some((before, is_in_use)) = self.last_share(path) else {
            // A host has to mount the shares of all replicas, so one that only a single host has is like a local path.
            let is_own =
                self.units.iter().any(|unit| unit.index.is_some() && unit.data.contains(data));
            return mounting.filter(|hosts| hosts.len() > 1 || !is_own);
        };
        let is_local =
            |host: &HostId| copies.get(host).is_some_and(|copy| !copy.shared && !copy.empty);
        if !is_in_use && mounting.is_none() && allowed.iter().any(is_local) {
            // The user has taken the app down, and has put the files on the local disk.
            return None;
        }
        let mut hosts = mounting.or_else(|| before.iter().find_map(like)).unwrap_or_default();
        // Hosts that do not respond may still mount it, and those that have the services or their data will again.
        let plan = view.plans.get(&self.input.revision.app);
        let assigned = plan.iter().flat_map(|plan| &plan.assignments);
        let assigned = assigned.filter(|assignment| users.contains(&assignment.replica.service));
        let pinned = plan.iter().flat_map(|plan| plan.pins.values());
        let needed: BTreeSet<&HostId> =
            assigned.map(|assignment| &assignment.host).chain(pinned).collect();
        let before = || before.iter().filter(|host| !view.state.is_removed(host));
        let keep = |host: &&HostId| !found.contains_key(*host) || needed.contains(host);
        let is_mounted = !hosts.is_disjoint(&allowed);
        hosts.extend(before().filter(|host| !is_mounted || keep(host)).cloned());
        if hosts.is_disjoint(&allowed) {
            hosts.extend(allowed);
        }
        Some(hosts)
    }

    /// Returns the hosts that mounted a path from a file server when the app last used it, and whether it still does.
    fn last_share(&self, path: &str) -> Option<(&'a Hosts, bool)> {
        let (state, app) = (self.input.view.state, &self.input.revision.app);
        let mut all: Vec<&SealedRevision> =
            state.revisions(app).map(|(_, revision)| revision).collect();
        all.sort_by_key(|revision| (revision.sequence(), revision.id()));
        let shared = |revision: &'a SealedRevision| {
            revision
                .all_deployments()
                .find_map(|(_, deployment)| deployment.placement.shared.get(path))
        };
        let uses = |revision: &&&'a SealedRevision| {
            let mut mounts =
                revision.all_deployments().flat_map(|(_, deployment)| deployment.mounts());
            let is_mounted = mounts
                .any(|mount| host_path(revision, &mount.source, None).as_deref() == Some(path));
            revision.intent == Intent::Run && (is_mounted || shared(revision).is_some())
        };
        let last = *all.iter().rev().find(uses)?;
        Some((shared(last)?, state.winner(app) == Some(last)))
    }

    /// Returns the paths on file servers, with the hosts on which services can use them.
    pub(super) fn shared(&self) -> impl Iterator<Item = (String, Hosts)> {
        let data: BTreeSet<&LocalData> = self.units.iter().flat_map(|unit| &unit.data).collect();
        data.into_iter().filter_map(|data| Some((key(data).to_owned(), self.share_hosts(data)?)))
    }
}
