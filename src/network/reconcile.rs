//! Main loop: applies each new intent, and checks the kernel's configuration whenever that has changed.
//! A failed step is retried with backoff and does not block the others.

pub(crate) mod rules;
mod step;
mod surroundings;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use rtnetlink::packet_route::AddressFamily;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use self::rules::{AppliedTable, OptionalTable, ensure_table};
use self::step::Step;
use self::surroundings::Observer;
use super::device;
use super::listeners::{DNS_PORT, has_foreign_listener};
use super::netlink::with_handle;
use super::nft::{self, Writer};
use super::published::{PortReservations, is_taken};
use super::ranges::Ranges;
use super::relay::Relays;
use super::routes::RoutingMode;
use super::ruleset::{egress, needs_loopback, ruleset};
use super::sockets::BindAddress;
use super::sysctl::{self, BridgeFiltering};
use super::table::Ruleset;
use super::{
    Applied, NetworkError, conntrack, counters, ipv6, is_docker_bridge, routes, send_if_changed,
};
use crate::client_ip;
use crate::events::KernelEvents;
use crate::firewall::firewalld::Zone;
use crate::firewall::iptables::{Chains, Family};
use crate::overlay::DEVICE as TUN;
use muster_model::addresses::resolver_address;
use muster_model::{NetworkIntent, Protocol};
use muster_runtime::supervisor::Supervisor;
use muster_runtime::timers::next_tick;

/// Minimum interval between checks. Each takes a few milliseconds if nothing has changed. Rules deleted by another
/// program must be restored within two seconds.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(1);

/// Interval between checks for what causes no events, such as new listeners.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// Time after a new intent in which containers are likely to open their ports.
const BUSY_PERIOD: Duration = Duration::from_secs(30);

/// Runs until dropped or until the sender of intents is closed. Reports the applied configuration.
pub(super) async fn run(
    mut intent: watch::Receiver<Option<NetworkIntent>>,
    mut lent: watch::Receiver<BTreeSet<(u16, Protocol)>>,
    applied: watch::Sender<Option<Applied>>,
    tunnel_port: Option<u16>,
    supervisor: Supervisor,
) {
    let announced = supervisor.announced_stop();
    let relays = Relays::new(supervisor);
    let mut network = Reconciler { tunnel_port, relays, ..Reconciler::default() };
    let (mut kernel, mut changed_at) = (KernelEvents::all(), Instant::now());
    // The sender waits for each intent to be confirmed, even one that only undoes an intent that was skipped.
    let mut is_unconfirmed = false;
    loop {
        let wanted = {
            let latest = intent.borrow_and_update();
            is_unconfirmed |= latest.has_changed();
            latest.clone()
        };
        let is_stopping = announced.is_cancelled();
        if let Some(wanted) = wanted {
            let mut now =
                if is_stopping { client_ip::masqueraded(wanted.clone()) } else { wanted.clone() };
            let lent = lent.borrow().clone();
            let problems = network.ranges.ensure(&mut now, &lent);
            network.problems.extend(problems.iter().map(NetworkError::describe));
            now.published.retain(|item| !lent.contains(&(item.port, item.protocol)));
            let yields_dns_port = network.yields_dns_port(&now);
            now.yields_dns_port = yields_dns_port;
            if network.reconcile(&now).await {
                let own_addresses = network.own_addresses.clone().filter(|_| !is_stopping);
                send_if_changed(
                    &applied,
                    Some(Applied { intent: wanted, own_addresses, yields_dns_port }),
                );
                applied.send_if_modified(|_| std::mem::take(&mut is_unconfirmed));
            }
        }
        let earliest = Instant::now() + RECONCILE_INTERVAL;
        let must_poll = changed_at.elapsed() < BUSY_PERIOD || network.needs_polling();
        let next = async {
            if !must_poll {
                _ = timeout_at(next_tick(IDLE_INTERVAL), kernel.changed()).await;
            }
            sleep_until(earliest).await;
        };
        tokio::select! {
            // All branches are cancel-safe; see `changed`.
            changed = intent.changed() => match changed {
                Ok(()) => (changed_at, is_unconfirmed) = (Instant::now(), true),
                Err(_) => return,
            },
            Ok(()) = lent.changed() => changed_at = Instant::now(),
            () = announced.cancelled(), if !is_stopping => {}
            () = next => {}
        }
    }
}

/// Configures new bridges as they appear. Anything that this task misses is corrected by the regular checks.
pub(super) async fn watch_bridges() {
    loop {
        if let Err(error) = device::watch_bridges().await {
            tracing::debug!(error = error.describe(), "stopped watching for device changes");
        }
        sleep(RECONCILE_INTERVAL).await;
    }
}

/// State from previous rounds.
#[derive(Default)]
struct Reconciler {
    /// UDP source port of the tunnels.
    tunnel_port: Option<u16>,
    /// The last applied intent.
    last: Option<NetworkIntent>,
    writer: Writer,
    table: Option<AppliedTable>,
    counters_table: Option<AppliedTable>,
    clients_table: Option<AppliedTable>,
    /// Addresses of this host outside the pool, while it accepts packets of other hosts' clients.
    own_addresses: Option<BTreeSet<Ipv4Addr>>,
    /// Bridges for containers that muster does not manage.
    docker_bridges: BTreeSet<String>,
    chains: Chains,
    zone: Zone,
    dual_stack: DualStack,
    reservations: PortReservations,
    /// Published ports that other programs use.
    taken: BTreeSet<BindAddress>,
    ranges: Ranges,
    relays: Relays,
    relay_table: OptionalTable,
    host: Observer,
    egress_table: OptionalTable,
    modprobe_attempted: bool,
    /// Whether conntrack may still have entries that contradict the rules.
    flows_are_stale: bool,
    links: Step,
    rules: Step,
    counters: Step,
    clients: Step,
    firewall: Step,
    ipv6: Step,
    flows: Step,
    relay: Step,
    /// Problems of the current and of the previous round.
    problems: BTreeSet<String>,
    reported: BTreeSet<String>,
}

impl Reconciler {
    fn needs_polling(&self) -> bool {
        !self.reported.is_empty() || !self.taken.is_empty() || self.chains.needs_polling()
    }

    /// Returns true if the rules match the intent, so that no new connection can reach a removed endpoint.
    async fn reconcile(&mut self, intent: &NetworkIntent) -> bool {
        if self.last.as_ref() != Some(intent) {
            // A new intent is always applied immediately.
            let Self { links, rules, counters, clients, firewall, ipv6, flows, relay, .. } = self;
            for step in [links, rules, counters, clients, firewall, ipv6, flows, relay] {
                *step = Step::default();
            }
            self.flows_are_stale |=
                self.last.as_ref().is_none_or(|last| outdates_flows(last, intent));
            self.last = Some(intent.clone());
        }
        let links = self.links.attempt(ensure_base(intent, self.tunnel_port.is_some())).await;
        let own_addresses = match links {
            Ok(base) => {
                self.problems.extend(base.problems.iter().map(NetworkError::describe));
                self.docker_bridges = base.docker_bridges;
                base.own_addresses
            }
            Err(problem) => {
                self.problems.insert(problem);
                None
            }
        };

        let (taken, problems) = self.reservations.ensure(&intent.published);
        self.problems.extend(problems.iter().map(NetworkError::describe));
        self.relays.set_floating(intent.floating.keys());
        let problems = self.relays.ensure(&intent.published);
        self.problems.extend(problems.iter().map(NetworkError::describe));
        self.flows_are_stale |= taken != self.taken;
        let mut intent = intent.clone();
        intent.published.retain(|item| !is_taken(&taken, item));
        self.taken = taken;

        let bridged = self.bridged().await;
        self.problems.extend(self.host.update(&intent).await.err().map(|it| it.describe()));
        let wanted = ruleset(&intent, self.tunnel_port, bridged, &self.host.found);
        let n_repairs = self.writer.n_repairs;
        let rules = async {
            ensure_table(&mut self.writer, &mut self.table, wanted).await?;
            let wanted = egress::ipv6_table(&intent, &self.host.found);
            if ipv6::has_ipv6() {
                self.egress_table.ensure(&mut self.writer, wanted).await
            } else {
                Ok(())
            }
        };
        let rules = self.rules.attempt(rules).await;
        let rules_applied = rules.is_ok();
        // Flows that started while the rules were missing have no translation.
        self.flows_are_stale |= self.writer.n_repairs != n_repairs;
        self.problems.extend(rules.err());

        let wanted = counters::table(intent.pool);
        let counting = ensure_counters(&mut self.writer, &mut self.counters_table, wanted);
        self.problems.extend(self.counters.attempt(counting).await.err());

        let firewall = async {
            let zone = if self.tunnel_port.is_some() {
                self.zone.ensure(&self.writer).await
            } else {
                Ok(())
            };
            self.chains.ensure(&self.writer, &intent, Family::Ipv4).await.and(zone)
        };
        self.problems.extend(self.firewall.attempt(firewall).await.err());

        if self.tunnel_port.is_some() {
            let wanted = client_ip::accept(&intent, &self.docker_bridges);
            let rules = ensure_table(&mut self.writer, &mut self.clients_table, wanted);
            let rules = self.clients.attempt(rules).await;
            let is_applied = rules.is_ok() && self.clients_table.is_some();
            self.own_addresses = own_addresses.filter(|_| is_applied);
            self.problems.extend(rules.err());
        }

        let ipv6 = self.dual_stack.ensure(&mut self.writer, &intent, bridged, &self.docker_bridges);
        self.problems.extend(self.ipv6.attempt(ipv6).await.err());

        let relay = async {
            self.relay_table
                .ensure(&mut self.writer, self.relays.ensure_ranges(&intent.ranges)?)
                .await
        };
        self.problems.extend(self.relay.attempt(relay).await.err());

        // Only after the rules are applied: otherwise, a packet in between could choose the old endpoint again.
        if self.flows_are_stale && rules_applied {
            let flows = self.flows.attempt(purge_conntrack(&intent)).await;
            self.flows_are_stale = flows.is_err();
            self.problems.extend(flows.err());
        }
        self.log_new_problems();
        rules_applied
    }

    /// Once the resolver has left port 53, it stays away, so that the other program can restart.
    fn yields_dns_port(&self, intent: &NetworkIntent) -> bool {
        let address = (resolver_address(intent.subnet), DNS_PORT).into();
        let is_taken = |protocol| has_foreign_listener(protocol, address);
        // Listing the TCP sockets is too slow for every round.
        intent.yields_dns_port
            || self
                .last
                .as_ref()
                .map_or_else(|| is_taken(Protocol::Tcp), |last| last.yields_dns_port)
            || is_taken(Protocol::Udp)
    }

    /// Returns whether frames on bridges pass the rules. Loads the required kernel module once.
    async fn bridged(&mut self) -> BridgeFiltering {
        if !self.modprobe_attempted && sysctl::has_bridge_filter() == BridgeFiltering::Unfiltered {
            self.modprobe_attempted = true;
            sysctl::load_bridge_filter().await;
        }
        sysctl::has_bridge_filter()
    }

    /// Logs each problem when it first occurs, and not again while it persists.
    fn log_new_problems(&mut self) {
        let problems = std::mem::take(&mut self.problems);
        for problem in problems.difference(&self.reported) {
            tracing::warn!(problem, "network problem");
        }
        for problem in self.reported.difference(&problems) {
            tracing::info!(problem, "solved");
        }
        self.reported = problems;
    }
}

/// State of the IPv6 setup.
#[derive(Default)]
struct DualStack {
    table: Option<AppliedTable>,
    chains: Chains,
    /// Whether it is known that nothing is set up.
    is_removed: bool,
}

impl DualStack {
    async fn ensure(
        &mut self,
        writer: &mut Writer,
        intent: &NetworkIntent,
        bridged: BridgeFiltering,
        docker_bridges: &BTreeSet<String>,
    ) -> Result<(), NetworkError> {
        if intent.ipv6.is_empty() {
            if !self.is_removed {
                ipv6::remove().await?;
                *self = Self { is_removed: true, ..Self::default() };
            }
            return Ok(());
        }
        self.is_removed = false;
        // The rules come first, because they keep networks apart.
        let wanted = ipv6::rules::ruleset(intent, bridged, docker_bridges);
        ensure_table(writer, &mut self.table, wanted).await?;
        self.chains.ensure(writer, intent, Family::Ipv6).await?;
        ipv6::ensure(intent).await
    }
}

/// Returns true if an endpoint of `last` was removed, or if UDP clients may have a new endpoint.
fn outdates_flows(last: &NetworkIntent, now: &NetworkIntent) -> bool {
    let services = last.services.iter().any(|(address, endpoints)| {
        !now.services.get(address).is_some_and(|now| now.is_superset(endpoints))
    });
    let kept = super::ruleset::ports(now);
    let mut added = now.published.difference(&last.published);
    services
        || last.yields_dns_port != now.yields_dns_port
        || added.any(|item| item.protocol == Protocol::Udp)
        || (&last.ranges, &last.floating) != (&now.ranges, &now.floating)
        || super::ruleset::ports(last).iter().any(|(port, item)| {
            !kept.get(port).is_some_and(|now| now.endpoints.is_superset(&item.endpoints))
        })
}

/// Result of [`ensure_base`].
struct BaseSetup {
    problems: Vec<NetworkError>,
    /// Addresses of this host outside the pool; `None` if replies to other hosts' clients cannot be routed.
    own_addresses: Option<BTreeSet<Ipv4Addr>>,
    docker_bridges: BTreeSet<String>,
}

/// Sets up device, routes and kernel settings.
async fn ensure_base(intent: &NetworkIntent, tunnels: bool) -> Result<BaseSetup, NetworkError> {
    sysctl::enable_forwarding()?;
    with_handle(|handle| async move {
        let links = device::links(&handle).await?;
        let index = device::ensure(&handle, &links, resolver_address(intent.subnet)).await?;
        let tun = links.iter().find(|link| link.name == TUN).map(|link| link.index);
        let mode = match (tunnels, tun) {
            (false, _) => RoutingMode::Routes,
            (true, Some(tun)) => RoutingMode::Tun(tun),
            (true, None) => RoutingMode::None,
        };
        let mut problems = Vec::new();
        // Before the routes: without routing rules, the routes for replies would be in the main table and redirect all
        // traffic into the tunnels.
        let rule = if tunnels {
            Some(client_ip::ensure(&handle, AddressFamily::Inet).await)
        } else {
            None
        };
        let replies = matches!(rule, Some(Ok(())));
        problems.extend(rule.and_then(Result::err));
        problems.extend(routes::ensure(&handle, intent, index, mode, replies).await?);
        problems.extend(device::ensure_bridges(&handle, &links).await.err());
        if needs_loopback(intent) {
            problems.extend(device::ensure_loopback(&handle, &links).await.err());
        }
        let own_addresses = match mode {
            RoutingMode::Tun(_) if replies => {
                let admitted = client_ip::admit(&handle, intent.pool).await;
                admitted.map_err(|problem| problems.push(problem)).ok()
            }
            RoutingMode::Tun(_) | RoutingMode::Routes | RoutingMode::None => None,
        };
        let names = links.into_iter().map(|link| link.name);
        let docker_bridges = names.filter(|name| is_docker_bridge(name)).collect();
        Ok(BaseSetup { problems, own_addresses, docker_bridges })
    })
    .await
}

async fn purge_conntrack(intent: &NetworkIntent) -> Result<(), NetworkError> {
    let intent = intent.clone();
    // The conntrack table can have several hundred thousand entries.
    let purged = tokio::task::spawn_blocking(move || conntrack::purge(&intent)).await;
    // Joining only fails when the runtime shuts down.
    if let Ok(purged) = purged {
        tracing::debug!(n_flows = purged?, "deleted stale conntrack entries");
    }
    Ok(())
}

/// Starts to count connections.
async fn ensure_counters(
    writer: &mut Writer,
    table: &mut Option<AppliedTable>,
    wanted: Ruleset,
) -> Result<(), NetworkError> {
    let added = ensure_table(writer, table, wanted.clone()).await;
    if added.is_ok() && table.is_some() {
        return Ok(());
    }
    // Another version may have left incompatible sets, or rules that would count twice.
    nft::remove(wanted.table).await?;
    ensure_table(writer, table, wanted).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problem_is_logged_once_per_occurrence() {
        let mut network = Reconciler::default();
        let mut round = |problem: Option<&str>| {
            let before = network.reported.clone();
            network.problems.extend(problem.map(str::to_owned));
            network.log_new_problems();
            network.reported.difference(&before).count()
        };
        let reported = [Some("a"), Some("a"), None, Some("a")].map(&mut round);
        assert_eq!(reported, [1, 0, 0, 1]);
    }
}
