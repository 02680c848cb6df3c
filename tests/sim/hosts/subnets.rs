//! Hosts admitted concurrently end up with distinct subnets, whether or not the admitting members are in contact.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::Ipv4Net;
use muster_logic::addresses::subnet_from;
use muster_logic::core::{Core, Event};
use muster_model::{HostId, Liveness, Subnets};

use crate::simulator::apps::{images, shop};
use crate::simulator::disk::Disk;
use crate::simulator::run::{Run, SETTLE_TIMEOUT};
use crate::simulator::world::{SimHost, World};

impl SimHost {
    /// Returns the host's current and previous subnets.
    pub(crate) fn subnets(&self) -> Subnets {
        Subnets { now: self.subnet, former: self.former_subnets.clone() }
    }
}

impl World {
    /// Adds a host that joins at `issuer`. Returns its index.
    pub(crate) fn admit(&mut self, issuer: usize, change: impl FnOnce(&mut SimHost)) -> usize {
        let index = self.hosts.len();
        let mut host = SimHost::new(index, self.pool);
        change(&mut host);
        for (reference, image) in images() {
            host.engine.add_image(reference, image);
        }
        let by = &self.hosts[issuer];
        let known_there = by.core.iter().flat_map(|core| core.membership().members());
        let mut peers: Vec<_> =
            known_there.map(|(id, member)| (id.clone(), member.address)).collect();
        peers.push((by.id.clone(), by.address));
        host.disk = Disk::with_peers(&peers);
        let (id, address) = (host.id.clone(), host.address);
        self.index.insert(id.clone(), index);
        self.hosts.push(host);
        self.event(issuer, Event::Joined(id, address));
        self.start_agent(index);
        index
    }

    /// Moves a host to another subnet if necessary, as its agent would.
    pub(crate) fn renumber(&mut self, index: usize) {
        let core = self.hosts[index].core.as_ref().filter(|_| self.hosts[index].yields_subnet);
        let Some(next) = core.and_then(Core::next_subnet) else { return };
        self.kill_agent(index);
        let host = &mut self.hosts[index];
        let before = std::mem::replace(&mut host.subnet, next);
        host.former_subnets.insert(0, before);
        self.fault_counts.renumbered += 1;
        self.start_agent(index);
    }
}

/// Returns the subnet that an agent would assign to the next host.
fn offered_subnet(world: &World, issuer: usize) -> Ipv4Net {
    let core = world.hosts[issuer].core();
    let members = core.membership().members().iter();
    let alive = members.filter(|(_, member)| member.liveness == Liveness::Alive).map(|(id, _)| id);
    let members: Vec<&HostId> = alive.chain([core.me()]).collect();
    let used = core.view().hosts.values().map(|host| host.facts.subnet).collect();
    let joins = crate::simulator::world::host_id(world.hosts.len());
    subnet_from(core.me(), &members, world.pool, &joins, &used).expect("some are free")
}

fn subnets(run: &Run) -> BTreeSet<Ipv4Net> {
    run.world.hosts.iter().map(|host| host.subnet).collect()
}

/// Two members each admit a host before hearing of the other admission.
pub(crate) fn concurrent_joins(run: &mut Run) {
    for _ in 0..3 {
        let issuers = [run.random_host(), run.random_host()];
        if issuers[0] == issuers[1] {
            continue;
        }
        let offered = issuers.map(|issuer| offered_subnet(&run.world, issuer));
        for (issuer, subnet) in issuers.into_iter().zip(offered) {
            run.world.admit(issuer, |host| host.subnet = subnet);
        }
        run.expect_settled("after two hosts joined at once");
    }
    assert_eq!(subnets(run).len(), run.n_hosts(), "two hosts have the same addresses");
    assert_eq!(run.world.fault_counts.renumbered, 0, "a host had to move");
}

/// Both sides of a partition admit a host and assign the same subnet. One of the hosts may run a version that never
/// renumbers.
pub(crate) fn partitioned_joins(run: &mut Run) {
    let (one, other) = run.random_split();
    run.world.partition(&one, &other);
    run.world.run_for(std::time::Duration::from_secs(20));
    let subnet = offered_subnet(&run.world, one[0]);
    let old = run.rng.below(3);
    let mut new = Vec::new();
    for (n, issuer) in [one[0], other[0]].into_iter().enumerate() {
        let far = if n == 0 { &other } else { &one };
        let index = run.world.hosts.len();
        run.world.network.partition(&[index], &[far.as_slice(), &new].concat());
        run.world.admit(issuer, |host| {
            host.subnet = subnet;
            host.yields_subnet = old != n as u64;
        });
        new.push(index);
    }
    // Each side has more replicas than hosts.
    for issuer in [one[0], other[0]] {
        run.world.submit(issuer, shop(2 * run.n_hosts() as u32, &format!("{issuer}")), "up");
    }
    run.world.run_for(std::time::Duration::from_secs(30));
    let containers = |run: &Run| -> Vec<BTreeMap<String, i64>> {
        let truth = new.iter().map(|host| run.world.hosts[*host].engine.truth(run.world.now));
        truth
            .map(|all| all.into_iter().map(|container| (container.id, container.started)).collect())
            .collect()
    };
    let before = containers(run);
    assert!(before.iter().any(|host| !host.is_empty()), "no replica runs on a new host");
    run.world.network.cut.clear();
    run.expect_within(SETTLE_TIMEOUT, "two hosts keep the same addresses", |world| {
        world.fault_counts.renumbered > 0
    });
    // Its containers keep running with new addresses.
    let after = containers(run);
    for (before, after) in before.iter().zip(&after) {
        let restarted = before.iter().find(|(id, at)| after.get(*id).is_some_and(|now| now != *at));
        assert_eq!(restarted, None, "a container was restarted");
    }
    run.deploy(&shop(4, "healed"), "after a host moved to other addresses");
    assert_eq!(subnets(run).len(), run.n_hosts(), "two hosts have the same addresses");
    assert_eq!(run.world.fault_counts.renumbered, 1, "both hosts moved");
    let winner = if old < 2 { new[old as usize] } else { new[1] };
    assert_eq!(run.world.hosts[winner].subnet, subnet, "the wrong host moved");
    for host in run.world.running() {
        for container in host.engine.truth(run.world.now) {
            let inside = container.addresses.values().all(|address| host.subnet.contains(address));
            assert!(inside, "{} on {} has {:?}", container.name, host.name, container.addresses);
        }
    }
}
