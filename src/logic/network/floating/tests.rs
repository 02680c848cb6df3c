//! Elections of three hosts on a simulated LAN.

use super::election::{Election, LEASE, LONG_LEASE};
use super::*;
use crate::testing::{Cluster, deployment, revision};
use muster_model::{FloatingActions, FloatingObservation, Moment};

fn settings(address: &str) -> FloatingAddress {
    FloatingAddress { address: address.parse().unwrap(), hosts: BTreeSet::new(), command: None }
}

#[derive(Default)]
struct Host {
    election: Election,
    actions: FloatingActions,
    expires: Moment,
    priority: Option<FloatingPriority>,
    is_hung: bool,
    /// Other agents do not hear it.
    is_silent: bool,
    /// Probes do not pass either.
    is_cut: bool,
    is_drained: bool,
    command_fails: bool,
}

#[derive(Default)]
struct Lan {
    hosts: [Host; 3],
    now: Moment,
    command: Option<String>,
    has_squatter: bool,
    /// Where clients send their packets.
    route: Option<usize>,
}

fn own_address(n: usize) -> IpAddr {
    format!("192.0.2.{n}").parse().unwrap()
}

impl Lan {
    /// Returns the holders after this time.
    fn run(&mut self, seconds: u64) -> Vec<usize> {
        for _ in 0..seconds * 10 {
            self.now.0 += 100;
            let inputs = [0, 1, 2].map(|n| self.inputs(n));
            for (n, host) in self.hosts.iter_mut().enumerate().filter(|(_, host)| !host.is_hung) {
                host.actions = host.election.step(self.now, &inputs[n].0, &inputs[n].1);
                host.expires = self.now + host.actions.lease.unwrap_or_default();
                if host.actions.announce || host.actions.run_command && !host.command_fails {
                    self.route = Some(n);
                }
            }
        }
        (0..3).filter(|n| self.answers(*n)).collect()
    }

    /// Returns the only holder after this time.
    #[track_caller]
    fn holder(&mut self, seconds: u64) -> usize {
        assert_eq!(self.run(seconds), [self.route.unwrap()]);
        self.route.unwrap()
    }

    fn answers(&self, n: usize) -> bool {
        self.hosts[n].expires > self.now && !self.hosts[n].actions.rules.is_hidden
    }

    fn inputs(&self, n: usize) -> (Snapshot, FloatingObservation) {
        let (me, id) = (&self.hosts[n], |n| HostId::new(format!("h{n}")));
        let others = || self.hosts.iter().enumerate().filter(|(other, _)| *other != n);
        let peers = others().map(|(other, host)| {
            let is_gone = [me, host].iter().any(|one| one.is_hung || one.is_silent || one.is_cut);
            Peer {
                host: id(other),
                status: host.election.status().clone(),
                is_live: !is_gone,
                is_gone,
            }
        });
        let is_answered = self.has_squatter
            || others().any(|(other, host)| self.answers(other) && !host.is_cut && !me.is_cut);
        let result = if me.command_fails { Err("no token".to_owned()) } else { Ok(()) };
        let seen = FloatingObservation {
            link: FloatingLink::OnLink(own_address(n)),
            failure: None,
            is_assigned: me.expires > self.now,
            claimed_by: (me.actions.probe && is_answered).then(|| "a printer".to_owned()),
            rules: me.actions.rules,
            is_drained: me.is_drained,
            command_result: me.actions.run_command.then_some(result),
        };
        let settings = FloatingAddress { command: self.command.clone(), ..settings("192.0.2.50") };
        let priority = me.priority.unwrap_or(FloatingPriority::Normal);
        (Snapshot { settings, me: id(n), priority, peers: peers.collect() }, seen)
    }

    fn problem(&self, n: usize) -> Option<&str> {
        self.hosts[n].election.status().problem.as_deref()
    }
}

#[test]
fn address_moves_within_a_second_of_a_suspicion_and_does_not_move_back() {
    let mut lan = Lan::default();
    let first = lan.holder(1);
    (lan.hosts[first].is_hung, lan.hosts[first].expires) = (true, lan.now);
    let second = lan.holder(1);
    lan.hosts[first].is_hung = false;
    assert!(first != second && lan.holder(30) == second);
}

#[test]
fn hung_agent_loses_the_address_with_its_lease() {
    let mut lan = Lan::default();
    let first = lan.holder(1);
    lan.hosts[first].is_hung = true;
    assert_eq!(lan.holder(2), first);
    assert_ne!(lan.holder(2), first);
}

#[test]
fn suspected_holder_that_answers_probes_keeps_the_address() {
    let mut lan = Lan::default();
    let first = lan.holder(1);
    lan.hosts[first].is_silent = true;
    assert_eq!(lan.holder(60), first);
}

#[test]
fn one_holder_remains_after_a_partition() {
    for command in [None, Some("/bin/move".to_owned())] {
        let mut lan = Lan { command, ..Lan::default() };
        let first = lan.holder(1);
        lan.hosts[first].is_cut = true;
        assert_eq!(lan.run(10).len(), 2);
        (lan.hosts[first].is_cut, lan.route) = (false, Some(first));
        lan.holder(1);
    }
}

#[test]
fn new_holders_forward_to_previous_holders_until_they_are_drained() {
    let mut lan = Lan::default();
    let [first, second, third] = [(); 3].map(|()| {
        let holder = lan.holder(1);
        assert_eq!(lan.hosts[holder].actions.lease, Some(LEASE));
        lan.hosts[holder].priority = Some(FloatingPriority::Yielding);
        holder
    });
    assert_eq!(lan.holder(5), third, "the last one keeps it");
    assert!(lan.hosts.iter().all(|host| host.actions.lease == Some(LONG_LEASE)));
    let next = |lan: &Lan| [first, second, third].map(|n| lan.hosts[n].actions.rules.forward_to);
    assert_eq!(next(&lan), [None, Some(own_address(first)), Some(own_address(second))]);
    lan.hosts[second].is_drained = true;
    lan.run(1);
    assert_eq!(next(&lan), [None, None, Some(own_address(first))]);
}

#[test]
fn address_of_another_machine_is_reported_and_not_taken() {
    let mut lan = Lan { has_squatter: true, ..Lan::default() };
    assert!(lan.run(60).is_empty());
    assert_eq!(lan.problem(0), Some("it is in use by a printer"));
    lan.has_squatter = false;
    let holder = lan.holder(7);
    assert_eq!([0, 1, 2].map(|n| lan.problem(n)), [None; 3]);
    lan.has_squatter = true;
    assert_eq!(lan.holder(7), holder);
    assert_eq!(lan.problem(holder), Some("it is also in use by a printer"));
}

#[test]
fn next_host_tries_if_the_program_fails() {
    for working in 0..3 {
        let mut lan = Lan { command: Some("/bin/move".to_owned()), ..Lan::default() };
        (0..3).for_each(|n| lan.hosts[n].command_fails = n != working);
        assert_eq!(lan.holder(10), working);
    }
}

#[test]
fn special_pool_and_host_addresses_are_refused() {
    Cluster::running(1, revision(1, &[("web", deployment("web", 1))])).look(|view| {
        let check = |address: &str| validate(view, &settings(address)).err();
        for address in
            "0.0.0.0 127.0.0.2 224.0.0.1 255.255.255.255 169.254.3.3 :: ::1 fe80::1 ff02::1"
                .split(' ')
        {
            assert_eq!(check(address), Some(InvalidAddress::Special), "{address}");
        }
        for address in [view.pool.addr().to_string(), ipv6_range(view.pool).addr().to_string()] {
            assert_eq!(check(&address), Some(InvalidAddress::InPool));
        }
        let host = view.hosts[view.me].facts;
        assert_eq!(
            check(&host.address.ip().to_string()),
            Some(InvalidAddress::OfHost(host.name.clone()))
        );
        assert_eq!([check("192.168.1.50"), check("fd00::")], [None, None]);
    });
}

#[test]
fn problem_ends_when_a_failing_program_is_replaced_by_the_previous_one() {
    let mut lan = Lan::default();
    for (command, problem) in
        [("/bin/move", None), ("/bin/false", Some("no token")), ("/bin/move", None)]
    {
        lan.command = Some(command.to_owned());
        lan.hosts.iter_mut().for_each(|host| host.command_fails = problem.is_some());
        let holder = lan.holder(7);
        assert_eq!(lan.problem(holder), problem);
    }
}
