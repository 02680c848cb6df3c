//! Assigns a replica to the best host, with a new generation.

use super::Planner;
use super::one_time_init::{self, OneTimeInit};
use super::targets::Target;
use crate::placement::lans;
use crate::placement::schedule::{self, Ranking, Rejections, Request};
use muster_model::{
    Assignment, Filter, Generation, HostId, Liveness, ReplicaId, Replicas, RevisionId, ServiceName,
    Waiting,
};

impl<'a> Planner<'a> {
    /// Places a replica, or records why this is not possible. Returns whether it was placed.
    pub(super) fn assign(
        &mut self,
        replica: &ReplicaId,
        target: &Target<'_>,
        current: Option<&HostId>,
    ) -> bool {
        let deployment = &*target.deployment;
        if self.one_time_init(replica, target) == OneTimeInit::Wait {
            self.waiting.insert(replica.to_string(), one_time_init::waiting(&replica.service));
            return false;
        }
        if let Some(waiting) = self.over_limit(std::slice::from_ref(replica), target) {
            self.waiting.insert(replica.to_string(), waiting);
            return false;
        }
        let mut pins = match (deployment.replicas, current) {
            // A replica of a global service is replaced on the same host, with its data there.
            (Replicas::Global, Some(host)) => vec![(String::new(), host.clone())],
            (Replicas::Global, None) => Vec::new(),
            (Replicas::Count(_), current) => {
                let pins = self.pins_for(replica, target);
                let sticky_host = current
                    .filter(|host| pins.is_empty() && self.stays_on_host(replica, target, host));
                sticky_host.map_or(pins, |host| vec![(String::new(), host.clone())])
            }
        };
        pins.dedup_by(|a, b| a.1 == b.1);
        if let [(data, host)] = pins.as_slice()
            && self.view.liveness(host) != Liveness::Alive
        {
            let waiting =
                Waiting::DataOnDeadHost { data: data.clone(), host: self.view.host_name(host) };
            self.waiting.insert(replica.to_string(), waiting);
            return false;
        }
        let placed = if pins.len() > 1 {
            // The replica's data is spread over several hosts, so no host has all of it.
            Err(Rejections::everywhere(Filter::Data, self.view))
        } else {
            let pinned = pins.first().map(|(_, host)| host);
            let request = Request { replica, deployment, pinned, current };
            match pinned {
                Some(_) => schedule::place(request, self.view, &self.load),
                None => self.place(request, target.revision.id()),
            }
        };
        match placed {
            Ok(host) => {
                self.pin_replica_data(replica.index, target, host);
                self.assign_to(replica, target, host.clone());
                true
            }
            Err(rejections) => {
                let waiting = lans::waiting(self.view, deployment).unwrap_or(rejections.into());
                self.waiting.insert(replica.to_string(), waiting);
                false
            }
        }
    }

    /// Returns true if a replica has anonymous volumes on a host, and its successor can run there.
    fn stays_on_host(&self, replica: &ReplicaId, target: &Target<'_>, host: &HostId) -> bool {
        let mut existing = self.view.statuses_of(host).filter(|status| status.replica == *replica);
        let deployment = &*target.deployment;
        let request = Request { replica, deployment, pinned: Some(host), current: Some(host) };
        existing.any(|status| status.own_data)
            && self
                .view
                .hosts
                .get(host)
                .is_some_and(|view| schedule::fits(request, host, view, &self.load))
    }

    /// Returns true if a replica has anonymous volumes. Only a successor on the same host gets their data.
    pub(super) fn has_anonymous_volumes(&self, assignment: &Assignment) -> bool {
        self.view.status(assignment).is_some_and(|status| status.own_data)
    }

    /// Returns the best host for a replica that data ties to none.
    pub(super) fn place(
        &mut self,
        request: Request<'_>,
        revision: &RevisionId,
    ) -> Result<&'a HostId, Rejections> {
        let Request { replica, deployment, current, .. } = request;
        let is_it = |(service, of): &(ServiceName, RevisionId)| {
            *service == replica.service && of == revision
        };
        let (_, ranking) = match &mut self.ranking {
            Some(known) if is_it(&known.0) => known,
            other => {
                let ranking = Ranking::new(self.view, replica, deployment, &self.load);
                other.insert(((replica.service.clone(), revision.clone()), ranking))
            }
        };
        let best = ranking.best(self.view, deployment, &self.load, current);
        best.ok_or_else(|| ranking.rejections(request, self.view, &self.load))
    }

    /// Assigns a replica to a suitable host.
    pub(super) fn assign_to(&mut self, replica: &ReplicaId, target: &Target<'_>, host: HostId) {
        self.n_placed += 1;
        if let Some(quota_usage) = &mut self.quota {
            quota_usage.count(replica, target);
        }
        let deployment = &*target.deployment;
        let view = self.view.hosts.get(&host);
        let devices = view.and_then(|view| self.load.grant(&host, deployment, view));
        let devices = devices.unwrap_or_default();
        self.load.add(&host, replica, deployment, &devices);
        let assignment = Assignment {
            replica: replica.clone(),
            host,
            generation: self.next_generation(target, replica),
            revision: target.revision.id().clone(),
            spec_hash: target.spec_hash.to_owned(),
            outgoing: false,
            done: false,
            devices,
            leads: self.one_time_init(replica, target) == OneTimeInit::Lead,
            follows: self.dependency_specs(&target.deployment),
            failed: false,
            reload: None,
            pulls: None,
        };
        self.assignments.insert(replica.clone(), assignment);
    }

    /// Higher than all generations in any plan, on any host, or of former replicas.
    fn next_generation(&self, target: &Target<'_>, replica: &ReplicaId) -> Generation {
        // Companions have the same generation.
        let companions = target.revision.companions(&replica.service).iter();
        let companions = companions.map(|service| self.replica(service, replica.index));
        let all = companions
            .map(|companion| self.highest.get(&companion))
            .chain([self.highest.get(replica)]);
        let highest = all.flatten().copied().max().unwrap_or_default();
        let plans = self.previous.into_iter().chain(self.concurrent_plans.iter().copied());
        let retired = plans.map(|plan| plan.retired).max().unwrap_or_default();
        highest.max(retired).next()
    }
}
