//! Implements the rules in [`super`]: determines the possible hosts for each volume and path, and the best one for a
//! group.

use std::collections::{BTreeMap, BTreeSet};

use super::{LocateError, LocateInput, Note, PlacementUnit, key};
use crate::placement::schedule;
use crate::view::HostView;
use muster_model::{
    Availability, DataCopy, DataOrigin, HostId, Liveness, LocalData, ServiceName, is_within,
};

pub(super) type Hosts = BTreeSet<HostId>;

/// The input for the rules.
pub(super) struct Finder<'a> {
    pub(super) input: LocateInput<'a>,
    pub(super) units: Vec<PlacementUnit<'a>>,
    /// The new hosts of services whose volumes are being moved.
    pub(super) arriving: BTreeMap<ServiceName, HostId>,
    /// Where each volume and path was last used.
    pub(super) last_used: BTreeMap<String, HostId>,
    /// The current host of each moved folder. Unlike `last_used`, this survives `down -v`.
    pub(super) moved: BTreeMap<String, HostId>,
    /// The host to which each volume and folder has failed over, whichever app has planned that.
    pub(super) failed_over: BTreeMap<String, HostId>,
}

impl<'a> Finder<'a> {
    /// Returns the host of a group, and the data that requires it. Returns `None` if the planner may choose the host.
    pub(super) fn place(
        &self,
        services: &[&ServiceName],
        data: &BTreeSet<LocalData>,
    ) -> Result<Option<(HostId, Option<String>)>, LocateError> {
        let allowed = self.allowed_hosts(services);
        // The remaining hosts, and the data that excluded the others.
        let mut left: Option<(Hosts, &LocalData)> = None;
        // Check the services' own mounts first, so that errors name data from the user's file.
        let is_linked = |one: &&LocalData| {
            let mut units = self.units_of(services).filter(|unit| unit.data.contains(*one));
            units.all(|unit| unit.deployment.placement.linked.contains(&one.name))
        };
        let (linked, mounted): (Vec<_>, Vec<_>) = data.iter().partition(is_linked);
        for one in mounted.into_iter().chain(linked) {
            // Another app's folder follows the shared data, even if a different host has files at that path.
            let is_settled = left.as_ref().is_some_and(|(hosts, _)| hosts.len() == 1);
            if is_settled && one.path.is_some() && is_linked(&one) {
                continue;
            }
            let Some(hosts) = self.candidate_hosts(one, &allowed)? else { continue };
            let Some((others, other)) = left else {
                left = Some((hosts, one));
                continue;
            };
            let both: Hosts = hosts.intersection(&others).cloned().collect();
            if both.is_empty() {
                let mut sides = [(other, others), (one, hosts)];
                // Put the live host second, because the hint suggests it as the destination.
                sides.sort_by_key(|(_, hosts)| !hosts.iter().all(|host| self.is_down(host)));
                let [one, other] =
                    sides.map(|(data, hosts)| (key(data).to_owned(), self.names_of(&hosts)));
                let services = services.iter().map(|service| (*service).clone()).collect();
                return Err(LocateError::Apart { services, one, other });
            }
            let reason = if both.len() < others.len() { one } else { other };
            left = Some((both, reason));
        }
        if let Some((hosts, reason)) = left {
            let reason = (hosts.len() == 1).then(|| key(reason).to_owned());
            return Ok(self.best_host(services, data, hosts).map(|host| (host, reason)));
        }
        let Some(file) = data.iter().find(|data| data.begins == DataOrigin::Before) else {
            return Ok(None);
        };
        // No host has the data: create it where it was before, or where `up` is run.
        let origin = &self.input.revision.origin.host;
        let origin = Some(origin).filter(|host| !host.as_str().is_empty());
        let last = data.iter().find_map(|data| self.last_used.get(&data.name));
        let Some(host) = last.or(self.input.here).or(origin) else {
            if self.input.found.is_empty() {
                return Ok(None);
            }
            // The user has created it there, and it is still empty.
            let has_it = self.copies(file).into_keys().filter(|host| allowed.contains(*host));
            if let Some(host) = self.best_host(services, data, has_it.cloned().collect()) {
                return Ok(Some((host, None)));
            }
            let (services, name) = (self.users(file), key(file).to_owned());
            return Err(LocateError::Nowhere { services, name });
        };
        let hosts = if allowed.contains(host) { [host.clone()].into() } else { allowed };
        Ok(self.best_host(services, data, hosts).map(|host| (host, None)))
    }

    /// Returns the hosts that mounted a path from a file server when the app was last changed.
    fn shared_before(&self, path: &str) -> Option<&'a Hosts> {
        let winner = self.input.view.state.winner(&self.input.revision.app)?;
        let mut all = winner.all_deployments();
        all.find_map(|(_, deployment)| deployment.placement.shared.get(path))
    }

    /// Returns the possible hosts for a group because of one volume or path, or `None` if it does not restrict them.
    fn candidate_hosts(
        &self,
        data: &LocalData,
        allowed: &Hosts,
    ) -> Result<Option<Hosts>, LocateError> {
        let copies = self.copies(data);
        let (services, name) = (self.users(data), key(data).to_owned());
        if let Some(host) = services.iter().find_map(|service| self.arriving.get(service)) {
            return Ok(Some([host.clone()].into()));
        }
        if let Some(hosts) = self.share_hosts(data) {
            return Ok(Some(hosts));
        }
        let is_path = data.path.is_some();
        // The user specified unreachable hosts, so assume that the data is there.
        let is_vouched_for = data.begins == DataOrigin::Before
            && !allowed.iter().any(|host| self.input.found.contains_key(host));
        let (hosts, is_decided) = match self.current_copy(data, &copies) {
            CurrentCopy::Equal(hosts) => (hosts, true),
            CurrentCopy::Diverged(hosts) => (hosts, false),
            CurrentCopy::None if self.input.found.is_empty() => return Ok(None),
            CurrentCopy::None if data.begins == DataOrigin::Before && !is_path => {
                if is_vouched_for {
                    return Ok(Some(allowed.clone()));
                }
                return Err(LocateError::Missing {
                    services,
                    name,
                    silent: self.unreachable_hosts(),
                });
            }
            CurrentCopy::None => match self.moved.get(&data.name) {
                Some(host) => ([host.clone()].into(), true),
                None => return Ok(None),
            },
        };
        let mut fit: Hosts = hosts.intersection(allowed).cloned().collect();
        if fit.is_empty() {
            // A constraint that excludes the host with the data selects the copy of another host, even an empty one.
            fit = copies.keys().copied().filter(|host| allowed.contains(*host)).cloned().collect();
        }
        if fit.is_empty() && is_vouched_for {
            fit.clone_from(allowed);
        }
        if fit.is_empty() {
            let hosts = self.names_of(&hosts);
            return Err(LocateError::Excluded { services, name, hosts });
        }
        if is_decided || fit.len() == 1 {
            return Ok(Some(fit));
        }
        let changed = |host: &HostId| copies.get(host).and_then(|copy| copy.changed);
        let was_used = |host: &HostId| self.last_used.get(&data.name) == Some(host);
        let copies = fit.iter().map(|host| (was_used(host), changed(host), self.name_of(host)));
        // The hint suggests the last one: the copy that was used, or else the newest.
        let copies: BTreeSet<_> = copies.collect();
        let copies = copies.into_iter().map(|(_, changed, host)| (host, changed)).collect();
        Err(LocateError::Several { services, name, copies })
    }

    /// Returns the copy to use, ignoring constraints.
    pub(super) fn current_copy(&self, data: &LocalData, copies: &Copies<'_>) -> CurrentCopy {
        let LocateInput { view, here, found, .. } = self.input;
        let hosts = |hosts: &mut dyn Iterator<Item = &HostId>| hosts.cloned().collect::<Hosts>();
        // All hosts that mount the file server have the copy that was last used.
        let mut shared = self.shared_before(key(data)).into_iter().flatten();
        let last = shared.find(|host| copies.get(*host).is_some_and(|copy| copy.shared));
        let last = last.or(self.last_used.get(&data.name));
        if copies.values().any(|copy| copy.system) {
            // A host with an older version cannot report that it has the data.
            let known = last.into_iter().chain(here);
            let alive = known.filter(|host| view.liveness(host) == Liveness::Alive);
            return CurrentCopy::Equal(hosts(&mut copies.keys().copied().chain(alive)));
        }
        let filled: Copies<'_> =
            copies.iter().filter(|(_, copy)| !copy.empty).map(|(a, b)| (*a, *b)).collect();
        // The host may have answered before its standby copy became the data.
        let owner = self.failed_over.get(&data.name);
        if let Some(owner) = owner.filter(|owner| !filled.contains_key(*owner)) {
            return CurrentCopy::Equal([owner.clone()].into());
        }
        let print = |host: &HostId| filled.get(host).and_then(|copy| copy.fingerprint.as_ref());
        let same = |one: &HostId, other: &HostId| {
            one == other || print(one).is_some() && print(one) == print(other)
        };
        let typed_on = here;
        let here = here.filter(|here| data.path.is_some() && filled.contains_key(*here));
        let used = last.and_then(|last| copies.get(last).copied());
        let travels =
            self.is_project_file(data) && !used.is_some_and(|copy| self.has_changed(copy));
        let is_tracked = self.input.revision.data.managed.get(&data.name).is_some_and(|managed| {
            managed.spec.standby.is_some() || view.relocated().contains(&data.name)
        });
        if let Some(here) =
            here.filter(|_| !(is_tracked && last.is_some()) && (travels || !self.is_written(data)))
        {
            return CurrentCopy::Equal(hosts(
                &mut filled.keys().copied().filter(|host| same(here, host)),
            ));
        }
        if let Some(last) = last.filter(|last| !found.contains_key(*last)) {
            return CurrentCopy::Equal([last.clone()].into());
        }
        let last = last.filter(|last| filled.contains_key(*last));
        let is_made_there = data.begins == DataOrigin::Before && last.is_none();
        if let Some(here) = typed_on.filter(|here| is_made_there && !found.contains_key(*here)) {
            return CurrentCopy::Equal([here.clone()].into());
        }
        let Some(first) = filled.keys().next() else {
            let must_exist = data.begins == DataOrigin::Before && data.path.is_none();
            return match must_exist && !copies.is_empty() {
                true => CurrentCopy::Equal(hosts(&mut copies.keys().copied())),
                false => CurrentCopy::None,
            };
        };
        if filled.keys().all(|host| same(first, host)) {
            return CurrentCopy::Equal(hosts(&mut filled.keys().copied()));
        }
        match last.filter(|last| here.is_none_or(|here| same(here, last))) {
            Some(last) => CurrentCopy::Equal([last.clone()].into()),
            None => CurrentCopy::Diverged(hosts(&mut filled.keys().copied())),
        }
    }

    /// Returns the best host: preferably one that can run all services, then their previous one, then the one where
    /// `up` is run.
    fn best_host(
        &self,
        services: &[&ServiceName],
        data: &BTreeSet<LocalData>,
        hosts: Hosts,
    ) -> Option<HostId> {
        let last: BTreeSet<&HostId> =
            data.iter().filter_map(|data| self.last_used.get(&data.name)).collect();
        let rank = |host: &HostId| {
            let view = self.input.view.hosts.get(host);
            let accepts = view.is_some_and(|view| {
                view.liveness == Liveness::Alive
                    && view.availability() == Availability::Active
                    && self
                        .units_of(services)
                        .all(|unit| schedule::reject_static(&unit.deployment, host, view).is_none())
            });
            (!accepts, !last.contains(host), self.input.here != Some(host))
        };
        hosts.into_iter().min_by_key(rank)
    }

    /// Returns the hosts that satisfy the constraints of all services, or every host if there is none.
    pub(super) fn allowed_hosts(&self, services: &[&ServiceName]) -> Hosts {
        let hosts = &self.input.view.hosts;
        let holds = |(host, view): &(&&HostId, &HostView<'_>)| {
            self.units_of(services)
                .all(|unit| schedule::meets_constraints(&unit.deployment, host, view))
        };
        let allowed: Hosts = hosts.iter().filter(holds).map(|(host, _)| (*host).clone()).collect();
        match allowed.is_empty() {
            true => hosts.keys().map(|host| (*host).clone()).collect(),
            false => allowed,
        }
    }

    fn units_of(&self, services: &[&ServiceName]) -> impl Iterator<Item = &PlacementUnit<'a>> {
        self.units.iter().filter(move |unit| services.contains(&unit.name))
    }

    /// Returns the services that mount a volume or path.
    pub(super) fn users(&self, data: &LocalData) -> Vec<ServiceName> {
        let users = self.units.iter().filter(|unit| unit.data.contains(data));
        users.map(|unit| unit.name.clone()).collect()
    }

    /// Returns true if a container may write to it.
    fn is_written(&self, data: &LocalData) -> bool {
        data.path.as_ref() != Some(&data.name)
            || self.units.iter().any(|unit| unit.writes(&data.name))
            || self
                .input
                .revision
                .volumes
                .values()
                .filter_map(|spec| spec.bound_path())
                .any(|path| is_within(&path, &data.name))
    }

    /// Returns true if it belongs to the project, so the copy where `up` is run is used.
    fn is_project_file(&self, data: &LocalData) -> bool {
        let both = data.path.as_ref().zip(self.input.folder);
        both.is_some_and(|(path, folder)| is_within(path, folder))
    }

    /// Returns true if a copy was modified since the last `up`, probably by the service.
    fn has_changed(&self, copy: &DataCopy) -> bool {
        let winner = self.input.view.state.winner(&self.input.revision.app);
        winner.is_some_and(|winner| copy.changed > Some(winner.origin.at))
    }

    /// Returns a note if another copy was used before, which stays behind.
    pub(super) fn stale_copy_note(&self, data: &LocalData, host: &HostId) -> Option<Note> {
        let last =
            self.last_used.get(&data.name).filter(|last| *last != host && self.is_written(data))?;
        let copies = self.copies(data);
        let (now, before) = (copies.get(host), copies.get(last));
        let is_known = self.input.found.contains_key(last);
        let is_same = now.zip(before).is_some_and(|(now, before)| {
            now.system || now.fingerprint.is_some() && now.fingerprint == before.fingerprint
        });
        if is_same || is_known && before.is_none_or(|before| before.empty) {
            return None;
        }
        let (name, host, before) = (key(data).to_owned(), self.name_of(host), self.name_of(last));
        Some(Note::OtherCopy { name, host, before })
    }

    pub(super) fn copies(&self, data: &LocalData) -> Copies<'a> {
        let found = self.input.found.iter();
        found.filter_map(|(host, all)| Some((host, all.get(key(data))?))).collect()
    }

    /// Returns true if no host is known to have the data, now or before.
    pub(super) fn is_new(&self, data: &LocalData) -> bool {
        self.copies(data).values().all(|copy| copy.empty)
            && !self.last_used.contains_key(&data.name)
    }

    /// Returns true if a host is considered down.
    pub(super) fn is_down(&self, host: &HostId) -> bool {
        let LocateInput { view, found, .. } = self.input;
        !found.is_empty() && !found.contains_key(host) && view.liveness(host) != Liveness::Alive
    }

    /// Returns the names of hosts that did not respond.
    pub(super) fn unreachable_hosts(&self) -> BTreeSet<String> {
        let hosts = self.input.view.hosts.keys();
        let silent = hosts.filter(|host| !self.input.found.contains_key(**host));
        silent.map(|host| self.name_of(host)).collect()
    }

    fn names_of(&self, hosts: &Hosts) -> BTreeSet<String> {
        hosts.iter().map(|host| self.name_of(host)).collect()
    }

    pub(super) fn name_of(&self, host: &HostId) -> String {
        self.input.view.host_name(host)
    }
}

/// Copies of a volume or path by host.
pub(super) type Copies<'a> = BTreeMap<&'a HostId, &'a DataCopy>;

/// The copy to use.
pub(super) enum CurrentCopy {
    /// There is no copy.
    None,
    /// Any of these hosts, as their copies are equal.
    Equal(Hosts),
    /// One of these hosts, whose copies differ.
    Diverged(Hosts),
}
