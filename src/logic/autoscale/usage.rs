//! Computes rates from counters, and assigns connections to services. Does not measure anything itself.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::Ipv4Addr;
use std::time::Duration;

use ipnet::Ipv4Net;

pub use crate::deprecated::usage::*;
use muster_model::{AppName, Moment, ReplicaId, ServiceName, Usage};

/// Maximum number of measurements to keep per object.
const SAMPLES_MAX: usize = 64;
/// Maximum age of measurements.
const SAMPLE_TTL: Duration = Duration::from_secs(5 * 60);
/// Minimum interval between two measurements for computing a rate.
const RATE_WINDOW_MIN: Duration = Duration::from_millis(800);

/// A set of counters, which only increase except for resets.
pub trait Counted {
    /// Returns true if this can follow `before` without a reset.
    fn goes_on_from(&self, before: &Self) -> bool;
}

impl Counted for u64 {
    fn goes_on_from(&self, before: &Self) -> bool {
        self >= before
    }
}

impl Counted for Usage {
    fn goes_on_from(&self, before: &Self) -> bool {
        // Memory and processes vary, and leaving a network removes its bytes.
        self.cpu_nanos >= before.cpu_nanos
    }
}

/// Measurements of one object, oldest first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct History<T> {
    kept: VecDeque<(Moment, T)>,
}

impl<T> Default for History<T> {
    fn default() -> Self {
        Self { kept: VecDeque::new() }
    }
}

impl<T: Counted + Copy> History<T> {
    /// Adds a measurement. After a reset, earlier ones are dropped.
    pub fn add(&mut self, at: Moment, value: T) {
        if self.kept.back().is_some_and(|(_, last)| !value.goes_on_from(last)) {
            self.kept.clear();
        }
        self.kept.push_back((at, value));
        let is_old = |kept: &VecDeque<(Moment, T)>| {
            kept.front().is_some_and(|(oldest, _)| at.since(*oldest) > SAMPLE_TTL)
        };
        while self.kept.len() > SAMPLES_MAX || is_old(&self.kept) {
            self.kept.pop_front();
        }
    }

    /// Returns the latest measurement with its time.
    pub fn latest(&self) -> Option<(Moment, T)> {
        self.kept.back().copied()
    }

    /// Returns the latest measurement, the last earlier one with sufficient distance, and the time between them.
    pub fn span(&self) -> Option<(T, T, Duration)> {
        self.span_of(RATE_WINDOW_MIN)
    }

    /// Returns the same with a distance of at least `least`, or of the whole history if it is shorter.
    pub fn span_of(&self, least: Duration) -> Option<(T, T, Duration)> {
        let (end, last) = self.latest()?;
        let far = |by: Duration| move |(at, _): &&(Moment, T)| end.since(*at) >= by;
        let before = self.kept.iter().rev().find(far(least.max(RATE_WINDOW_MIN)));
        let before = before.or_else(|| self.kept.front().filter(far(RATE_WINDOW_MIN)))?;
        Some((before.1, last, end.since(before.0)))
    }
}

impl History<u64> {
    /// Returns the rate per second.
    pub fn per_second(&self) -> Option<f64> {
        self.per_second_over(RATE_WINDOW_MIN)
    }

    /// Returns the rate over at least `least`, or over the whole history if that is shorter.
    pub fn per_second_over(&self, least: Duration) -> Option<f64> {
        let (before, last, time) = self.span_of(least)?;
        Some(rate(last - before, time))
    }
}

/// Resource usage of a container per second.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Rates {
    /// CPU usage in CPUs.
    pub cpus: f64,
    /// Bytes received.
    pub received: f64,
    /// Bytes sent.
    pub sent: f64,
}

impl History<Usage> {
    /// Returns the current resource usage.
    pub fn rates(&self) -> Option<Rates> {
        self.rates_over(RATE_WINDOW_MIN)
    }

    /// Returns the resource usage over at least `least`, or over the whole history if that is shorter.
    pub fn rates_over(&self, least: Duration) -> Option<Rates> {
        let (before, last, time) = self.span_of(least)?;
        Some(Rates {
            cpus: rate(last.cpu_nanos - before.cpu_nanos, time) / 1e9,
            received: rate(last.received.saturating_sub(before.received), time),
            sent: rate(last.sent.saturating_sub(before.sent), time),
        })
    }
}

fn rate(more: u64, time: Duration) -> f64 {
    more as f64 / time.as_secs_f64()
}

/// How a connection addressed a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AddressKind {
    /// With the service's address.
    Address,
    /// With a published port.
    Port,
}

/// Current owners of addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AddressOwners {
    /// Address range of services.
    pub range: Option<Ipv4Net>,
    /// Existing apps.
    pub apps: BTreeSet<AppName>,
    /// Services by address.
    pub services: BTreeMap<Ipv4Addr, (AppName, ServiceName)>,
    /// Replicas by address.
    pub replicas: BTreeMap<Ipv4Addr, ReplicaId>,
}

/// A service and how it was addressed.
pub type ServiceEntrypoint = (AppName, ServiceName, AddressKind);

/// Connections created by a host, by service and replica. Accumulates the kernel's counters, so that nothing is lost
/// when they are reset or an address is reassigned.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// Last values of the kernel's counters, by requested address and endpoint.
    seen: BTreeMap<(Ipv4Addr, Ipv4Addr), u64>,
    /// Last owner of each address.
    had: BTreeMap<Ipv4Addr, ReplicaId>,
    services: BTreeMap<ServiceEntrypoint, History<u64>>,
    replicas: BTreeMap<ReplicaId, u64>,
}

impl Tally {
    /// Processes the kernel's counters: connections by requested address and endpoint.
    pub fn add(
        &mut self,
        now: Moment,
        counted: &[(Ipv4Addr, Ipv4Addr, u64)],
        owners: &AddressOwners,
    ) {
        let mut more: BTreeMap<ServiceEntrypoint, u64> = BTreeMap::new();
        for (address, replica) in &owners.replicas {
            self.had.insert(*address, replica.clone());
        }
        let mut seen = BTreeMap::new();
        for (destination, endpoint, connections) in counted {
            let pair = (*destination, *endpoint);
            let before = self.seen.get(&pair).copied().unwrap_or_default();
            let replica = self.had.get(endpoint);
            let by_address = owners.range.is_some_and(|range| range.contains(destination));
            let kind = if by_address { AddressKind::Address } else { AddressKind::Port };
            let by_replica = replica.map(|id| (id.app.clone(), id.service.clone()));
            let Some((app, service)) = owners.services.get(destination).cloned().or(by_replica)
            else {
                // The owner is not known yet. Count the connections once it is.
                seen.insert(pair, before.min(*connections));
                continue;
            };
            let new = if *connections >= before { connections - before } else { *connections };
            seen.insert(pair, *connections);
            *more.entry((app, service, kind)).or_default() += new;
            if let Some(replica) = replica.filter(|_| new > 0) {
                *self.replicas.entry(replica.clone()).or_default() += new;
            }
        }
        self.seen = seen;
        for (entrypoint, new) in more {
            let total = self.total(&entrypoint) + new;
            self.services.entry(entrypoint).or_default().add(now, total);
        }
        // Services without new connections have a rate of zero.
        for history in self.services.values_mut() {
            if let Some((_, total)) = history.latest().filter(|(at, _)| *at != now) {
                history.add(now, total);
            }
        }
        self.prune(counted, owners);
    }

    fn total(&self, entrypoint: &ServiceEntrypoint) -> u64 {
        let history = self.services.get(entrypoint);
        history.and_then(History::latest).map_or(0, |(_, total)| total)
    }

    /// Removes deleted apps, and former owners of addresses that are no longer relevant.
    fn prune(&mut self, counted: &[(Ipv4Addr, Ipv4Addr, u64)], owners: &AddressOwners) {
        self.services.retain(|(app, ..), _| owners.apps.contains(app));
        self.replicas.retain(|replica, _| owners.apps.contains(&replica.app));
        let used: BTreeSet<Ipv4Addr> = counted.iter().map(|(_, endpoint, _)| *endpoint).collect();
        self.had.retain(|at, _| used.contains(at) || owners.replicas.contains_key(at));
    }

    /// Returns the total connections and the rate of each service, by how it was addressed.
    pub fn services(&self) -> impl Iterator<Item = (&ServiceEntrypoint, u64, Option<f64>)> {
        self.services.iter().map(|(entrypoint, history)| {
            (entrypoint, history.latest().map_or(0, |(_, total)| total), history.per_second())
        })
    }

    /// Returns the rate of new connections to a service over at least `least`. Returns 0 for an unknown service, and
    /// `None` if the history is too short.
    pub fn rate_of(&self, app: &AppName, service: &ServiceName, least: Duration) -> Option<f64> {
        let entrypoints = [AddressKind::Address, AddressKind::Port]
            .map(|kind| (app.clone(), service.clone(), kind));
        let known = entrypoints.iter().filter_map(|entrypoint| self.services.get(entrypoint));
        known.map(|history| history.per_second_over(least)).sum()
    }

    /// Returns the total connections to each replica on any host.
    pub fn replicas(&self) -> impl Iterator<Item = (&ReplicaId, u64)> {
        self.replicas.iter().map(|(replica, total)| (replica, *total))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVICE: Ipv4Addr = Ipv4Addr::new(10, 223, 0, 7);
    const HOST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
    const FIRST: Ipv4Addr = Ipv4Addr::new(10, 208, 0, 66);
    const SECOND: Ipv4Addr = Ipv4Addr::new(10, 208, 0, 67);

    fn replica(service: &str, index: u32) -> ReplicaId {
        ReplicaId { app: "shop".into(), service: service.into(), index }
    }

    fn address_owners(replicas: &[(Ipv4Addr, ReplicaId)]) -> AddressOwners {
        AddressOwners {
            range: Some("10.223.0.0/16".parse().unwrap()),
            apps: ["shop".into()].into(),
            services: [(SERVICE, ("shop".into(), "web".into()))].into(),
            replicas: replicas.iter().cloned().collect(),
        }
    }

    fn first_owned_by(index: u32) -> AddressOwners {
        address_owners(&[(FIRST, replica("web", index))])
    }

    /// Checks the connections by address and port, then by replica.
    #[track_caller]
    fn check(tally: &Tally, services: &[(AddressKind, u64)], replicas: &[(u32, u64)]) {
        let found: Vec<_> = tally.services().map(|((_, _, way), n, _)| (*way, n)).collect();
        assert_eq!(found, services);
        let found: Vec<_> = tally.replicas().map(|(replica, n)| (replica.index, n)).collect();
        assert_eq!(found, replicas);
    }

    #[test]
    fn connections_accumulate_across_counter_resets() {
        let web = address_owners(&[(FIRST, replica("web", 1)), (SECOND, replica("web", 2))]);
        let mut tally = Tally::default();
        tally.add(Moment(0), &[(SERVICE, FIRST, 5), (HOST, SECOND, 2)], &web);
        check(&tally, &[(AddressKind::Address, 5), (AddressKind::Port, 2)], &[(1, 5), (2, 2)]);
        tally.add(Moment(1_000), &[(SERVICE, FIRST, 9), (HOST, SECOND, 2)], &web);
        check(&tally, &[(AddressKind::Address, 9), (AddressKind::Port, 2)], &[(1, 9), (2, 2)]);
        // Another program deleted the table. Since then, there were three connections and one.
        tally.add(Moment(2_000), &[(SERVICE, FIRST, 3), (SERVICE, SECOND, 1)], &web);
        check(&tally, &[(AddressKind::Address, 13), (AddressKind::Port, 2)], &[(1, 12), (2, 3)]);
        // The kernel removed a pair, which is then added again.
        tally.add(Moment(3_000), &[], &web);
        tally.add(Moment(4_000), &[(SERVICE, FIRST, 2)], &web);
        check(&tally, &[(AddressKind::Address, 15), (AddressKind::Port, 2)], &[(1, 14), (2, 3)]);
    }

    #[test]
    fn connections_are_attributed_to_the_address_owner_at_the_time() {
        let mut tally = Tally::default();
        tally.add(Moment(0), &[(SERVICE, FIRST, 5)], &first_owned_by(1));
        // The replica has stopped, but keeps its previous connections.
        tally.add(Moment(1_000), &[(SERVICE, FIRST, 6)], &address_owners(&[]));
        check(&tally, &[(AddressKind::Address, 6)], &[(1, 6)]);
        // Another replica has the address now.
        tally.add(Moment(2_000), &[(SERVICE, FIRST, 8)], &first_owned_by(2));
        check(&tally, &[(AddressKind::Address, 8)], &[(1, 6), (2, 2)]);
        // The app was removed with its counters.
        tally.add(Moment(3_000), &[(SERVICE, FIRST, 9)], &AddressOwners::default());
        check(&tally, &[], &[]);
    }

    #[test]
    fn connections_are_counted_once_their_owner_is_known() {
        let mut tally = Tally::default();
        tally.add(Moment(0), &[(HOST, FIRST, 5)], &AddressOwners::default());
        check(&tally, &[], &[]);
        tally.add(Moment(1_000), &[(HOST, FIRST, 7)], &first_owned_by(1));
        check(&tally, &[(AddressKind::Port, 7)], &[(1, 7)]);
    }

    #[test]
    fn idle_service_rate_drops_to_zero() {
        let web = first_owned_by(1);
        let mut tally = Tally::default();
        let mut rate = |at, connections| {
            tally.add(Moment(at), &[(SERVICE, FIRST, connections)], &web);
            tally.services().next().and_then(|(_, _, rate)| rate)
        };
        assert_eq!(rate(0, 100), None);
        assert_eq!(rate(2_000, 300), Some(100.0));
        assert_eq!(rate(4_000, 300), Some(0.0));
    }

    #[test]
    fn rates_need_two_samples_far_enough_apart() {
        let usage = |cpu_nanos, sent| Usage { cpu_nanos, sent, ..Usage::default() };
        let mut history = History::default();
        history.add(Moment(0), usage(1_000_000_000, 0));
        assert_eq!(history.rates(), None);
        history.add(Moment(1_900), usage(1_950_000_000, 100));
        history.add(Moment(2_000), usage(2_000_000_000, 200));
        let rates = history.rates().expect("two seconds tell it");
        assert_eq!((rates.cpus, rates.sent), (0.5, 100.0));
        // The container was restarted.
        history.add(Moment(4_000), usage(1_000, 0));
        assert_eq!(history.rates(), None);
        assert_eq!(history.latest().map(|(at, _)| at), Some(Moment(4_000)));
    }

    #[test]
    fn history_is_bounded() {
        let mut history = History::default();
        for n in 0..1_000 {
            history.add(Moment(n * 1_000), n);
        }
        assert_eq!(history.kept.len(), SAMPLES_MAX);
        history.add(Moment(10_000_000), 1_000);
        assert_eq!(history.kept.len(), 1);
    }
}
