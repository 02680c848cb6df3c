//! Hosts that services prefer because of `x-preferred-host`, `devices` or `host-gateway`. Data and constraints take precedence.

use std::collections::{BTreeMap, BTreeSet};

use super::Planner;
use super::targets::Target;
use crate::placement::hardware::{device_paths, missing_device};
use crate::placement::schedule::{self, Part, Request, place_together};
use muster_model::{Deployment, HostId, Liveness, ReplicaId, Replicas};

/// The first replica of a service, and its spec.
type Candidate<'a> = (ReplicaId, &'a Target<'a>);

impl<'a> Planner<'a> {
    /// Sets the preferred hosts of all services.
    pub(super) fn set_preferences(&mut self) {
        self.prefer_devices();
        self.prefer_named_hosts();
        self.prefer_host_network();
    }

    fn candidates(&self, is_candidate: impl Fn(&Deployment) -> bool) -> Vec<Candidate<'a>> {
        let all = self.targets.iter().filter(|(_, target)| {
            matches!(target.deployment.replicas, Replicas::Count(1..))
                && is_candidate(&target.deployment)
        });
        all.map(|(service, target)| (self.replica(service, 1), target)).collect()
    }

    /// Returns the host in the `x-preferred-host` of a deployment, if it can take new replicas.
    pub(super) fn named_host(&self, deployment: &Deployment) -> Option<&'a HostId> {
        let hosts = self.view.hosts.iter().map(|(id, host)| (*id, host.facts.name.as_str()));
        let id = deployment.placement.preferred_host.as_ref()?.find(hosts)?;
        let host = &self.view.hosts[id];
        let is_usable = host.liveness == Liveness::Alive
            && host.is_schedulable()
            && !host.facts.disk_full
            && schedule::reject_static(deployment, id, host).is_none();
        is_usable.then_some(id)
    }

    fn prefer_named_hosts(&mut self) {
        for (replica, target) in self.candidates(|it| it.placement.preferred_host.is_some()) {
            if let Some(host) = self.named_host(&target.deployment) {
                self.load.prefer(&replica, BTreeSet::from([host.clone()]));
            }
        }
    }

    /// `/dev/ttyUSB0` is another device on each host. So a single replica starts where `up` ran, and stays there.
    fn prefer_devices(&mut self) {
        for (replica, target) in
            self.candidates(|deployment| device_paths(deployment).next().is_some())
        {
            let equipped = self.view.hosts.iter().filter(|(_, host)| {
                host.liveness != Liveness::Dead
                    && host.is_schedulable()
                    && missing_device(&target.deployment, host.facts).is_none()
            });
            let mut hosts: BTreeSet<HostId> = equipped.map(|(id, _)| HostId::clone(id)).collect();
            let current = self.assignments.get(&replica).map(|assignment| &assignment.host);
            let home = current.unwrap_or(&self.revision.origin.host);
            if target.deployment.replicas == Replicas::Count(1) && hosts.contains(home) {
                hosts.retain(|host| host == home);
            }
            if hosts.len() < self.view.hosts.len() {
                self.load.prefer(&replica, hosts);
            }
        }
    }

    /// `host-gateway` only reaches the container's own host. So services that use it follow the services on the host's
    /// network.
    fn prefer_host_network(&mut self) {
        let servers = self
            .candidates(|it| it.container.uses_host_network() && it.replicas == Replicas::Count(1));
        let clients = self
            .candidates(|it| it.container.uses_host_gateway() && !it.container.uses_host_network());
        if servers.is_empty() || clients.is_empty() {
            return;
        }
        let Some(host) = self.common_host(&servers, &clients) else { return };
        for (replica, _) in servers.iter().chain(&clients) {
            if !self.load.has_preference(replica) {
                self.load.prefer(replica, BTreeSet::from([host.clone()]));
            }
        }
        for (first, target) in &clients {
            // One at a time, because each takes resources from the next.
            let stray = self.of_service(&first.service).find(|it| {
                let request = Request {
                    replica: &it.replica,
                    deployment: &target.deployment,
                    pinned: None,
                    current: Some(&it.host),
                };
                it.host != host
                    && !it.is_over()
                    && !self.has_anonymous_volumes(it)
                    && self.pins_for(&it.replica, target).is_empty()
                    && schedule::place(request, self.view, &self.load) == Ok(&host)
            });
            let stray = stray.map(|assignment| assignment.replica.clone());
            self.stale.extend(stray);
        }
    }

    /// Returns the host of a server, or else that of a client's data, or else the best one for all.
    fn common_host(&self, servers: &[Candidate<'a>], clients: &[Candidate<'a>]) -> Option<HostId> {
        let data = |(_, target): &Candidate<'a>| {
            let all = target.revision.local_data(&target.deployment);
            let pinned = all.iter().find_map(|data| self.pins.get(&data.name));
            let located = || target.deployment.placement.data_host.clone();
            pinned.cloned().or_else(located).or_else(|| Some(self.pins_of(target).pop()?.1))
        };
        let running = |(replica, _): &Candidate<'a>| {
            let assignment =
                self.assignments.get(replica).filter(|_| !self.stale.contains(replica));
            assignment.map(|assignment| assignment.host.clone())
        };
        let of_server = servers.iter().find_map(data).or_else(|| servers.iter().find_map(running));
        of_server.or_else(|| clients.iter().find_map(data)).or_else(|| {
            let parts = servers.iter().chain(clients).map(|(replica, target)| Part {
                replica,
                deployment: &target.deployment,
                count: 1,
            });
            let parts: Vec<Part<'_>> = parts.collect();
            place_together(&parts, None, &BTreeMap::new(), self.view, &self.load).ok().cloned()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Cluster, constraint, deployment, host, host_number, revision, volume};
    use muster_model::{Plan, PreferredHost};

    fn hosts(plan: &Plan) -> Vec<usize> {
        plan.assignments.iter().map(|assignment| host_number(&assignment.host)).collect()
    }

    fn preferring(name: &str, host: Option<&str>) -> Deployment {
        let mut service = deployment(name, 1);
        service.container.mounts.push(volume(name));
        service.placement.preferred_host = host.map(|host| PreferredHost {
            name: host.to_owned(),
            after_seconds: 0,
            window: None,
        });
        service
    }

    #[test]
    fn new_data_of_an_app_goes_to_the_preferred_hosts() {
        for (of_cache, of_db, expected) in [
            (None, "name1", [1, 1]),
            (None, "NAME2", [2, 2]),
            (None, "h3", [3, 3]),
            (Some("name2"), "name4", [2, 4]),
        ] {
            let services =
                [("cache", preferring("cache", of_cache)), ("db", preferring("db", Some(of_db)))];
            assert_eq!(hosts(&Cluster::new(4).deploy(revision(1, &services))), expected);
        }
    }

    #[test]
    fn unusable_preferred_host_is_passed_over_and_attracts_no_existing_data() {
        let spoilers: [fn(&mut Cluster); 4] = [
            |cluster| cluster.kill(2),
            |cluster| cluster.drain(2),
            |cluster| cluster.change(2, |facts| facts.disk_full = true),
            |cluster| cluster.change(2, |facts| facts.name = "other".to_owned()),
        ];
        for spoil in spoilers {
            let (mut cluster, mut db) = (Cluster::new(2), preferring("db", Some("name2")));
            spoil(&mut cluster);
            assert_eq!(hosts(&cluster.deploy(revision(1, &[("db", db.clone())]))), [1]);
            cluster.add(2, |_| {});
            cluster.revive(2);
            db.container.image = "newer".to_owned();
            assert_eq!(hosts(&cluster.deploy(revision(2, &[("db", db)]))), [1]);
        }
    }

    fn deploy_with_usb_device(on: &[usize], privileged: bool) -> Vec<usize> {
        let (mut cluster, path) = (Cluster::new(4), "/dev/ttyUSB0".to_owned());
        for index in 1..=4 {
            let paths = on.contains(&index).then(|| path.clone()).into_iter().collect();
            cluster.change(index, |facts| facts.inventory.device_paths = Some(paths));
        }
        let mut zigbee = deployment("zigbee", 1);
        zigbee.container.devices.push((path.clone(), path, "rwm".into()));
        zigbee.container.mounts.push(volume("data"));
        zigbee.container.privileged = privileged;
        hosts(&cluster.deploy(revision(1, &[("zigbee", zigbee)])))
    }

    #[test]
    fn service_runs_on_the_host_with_its_device() {
        for privileged in [false, true] {
            for index in 1..=4 {
                assert_eq!(deploy_with_usb_device(&[index], privileged), [index]);
            }
            assert_eq!(deploy_with_usb_device(&[1, 2, 3, 4], privileged), [1]);
            assert_eq!(deploy_with_usb_device(&[], privileged).len(), usize::from(privileged));
        }
    }

    fn home_and_flows() -> [(&'static str, Deployment); 2] {
        let (mut home, mut flows) = (deployment("home", 1), deployment("flows", 2));
        home.container.network_mode = Some("host".into());
        flows.container.extra_hosts.push("host.docker.internal:host-gateway".into());
        [("home", home), ("flows", flows)]
    }

    #[test]
    fn host_gateway_clients_follow_the_host_network_service() {
        let (mut cluster, mut services) = (Cluster::new(3), home_and_flows());
        let first = hosts(&cluster.deploy(revision(1, &services)));
        assert_eq!(first, [first[0]; 3]);
        let other = first[0] % 3 + 1;
        services[0].1.placement.constraints.push(constraint("node.id", host(other).as_str()));
        assert_eq!(hosts(&cluster.deploy(revision(2, &services))), [other; 3]);
    }

    #[test]
    fn new_volumes_of_both_services_are_colocated() {
        let mut services = home_and_flows();
        for (name, service) in &mut services {
            service.container.mounts.push(volume(name));
        }
        let placed = hosts(&Cluster::new(5).deploy(revision(1, &services)));
        assert_eq!(placed, [placed[0]; 3]);
    }
}
