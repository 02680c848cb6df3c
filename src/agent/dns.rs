//! Runs the DNS resolver of this host: converts the core's names into a zone, and serves it with `muster-dns` on the
//! host's pool address.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ipnet::Ipv4Net;
use muster_dns::{
    Config, Counts, Handle, Network, ResolvConf, Server, Srv, ViewId, Zone, ZoneBuilder,
};
use muster_runtime::timers::tick;
use tokio::sync::watch;

use muster_logic::network::names::SEARCH_DOMAIN;
use muster_model::addresses::resolver_address;
use muster_model::{NameTable, NetworkIntent, Scope, ipv6_range};
use muster_network::{Applied, DNS_FALLBACK_PORT};
use muster_runtime::supervisor::Supervisor;
use muster_runtime::telemetry::chain;

/// TTL in seconds. Some resolvers mishandle 0.
const TTL: u32 = 1;
/// Name whose TXT record contains the version of the agent.
pub(super) const VERSION_NAME: &str = "version.muster.internal";
pub(super) const PORT: u16 = 53;
/// How long to delay queries of unknown containers. A new container may send queries before this host knows its
/// address.
const UNKNOWN_CLIENT_DELAY: Duration = Duration::from_secs(2);
/// Interval between attempts to listen while the address does not exist yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between reads of this host's resolver configuration. Reading it detects every kind of change: in place, by
/// replacement, or behind a symbolic link.
const CONF_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before a changed configuration is read again, because it may be incomplete.
const CONF_SETTLE_DELAY: Duration = Duration::from_millis(100);

/// Number of failed attempts after which to log a warning.
const WARN_AFTER_ATTEMPTS: u32 = 10;

/// View for queries of this host itself, which test the resolver. No app has this name.
const HOST_VIEW: &str = "/";

/// The resolver of this host. Clones refer to the same one.
#[derive(Debug, Clone, Default)]
pub(super) struct Resolver(watch::Sender<Option<Handle>>);

impl Resolver {
    /// Returns its statistics, or `None` while it is not listening.
    pub(super) fn counts(&self) -> Option<Counts> {
        self.0.borrow().as_ref().map(Handle::counts)
    }
}

pub(super) fn start(
    pool: Ipv4Net,
    subnet: Ipv4Net,
    names: watch::Receiver<Arc<NameTable>>,
    intents: watch::Receiver<Option<NetworkIntent>>,
    applied: watch::Receiver<Option<Applied>>,
    supervisor: &Supervisor,
) -> Resolver {
    let resolver = Resolver::default();
    let (own, mut port) = (resolver.clone(), ListenPort { intents, applied });
    supervisor.spawn_essential("resolver", async move {
        loop {
            let current = port.get();
            tokio::select! {
            () = run(pool, subnet, current, names.clone(), own.clone()) => return,
            () = port.changed(current) => {}
            }
        }
    });
    resolver
}

/// Tracks which port the resolver should listen on.
struct ListenPort {
    /// Ahead of `applied`, so that port 53 is free before a container needs it.
    intents: watch::Receiver<Option<NetworkIntent>>,
    applied: watch::Receiver<Option<Applied>>,
}

impl ListenPort {
    fn get(&self) -> u16 {
        let yields = self.intents.borrow().as_ref().is_some_and(|it| it.yields_dns_port)
            || self.applied.borrow().as_ref().is_some_and(|it| it.yields_dns_port);
        if yields { DNS_FALLBACK_PORT } else { PORT }
    }

    async fn changed(&mut self, from: u16) {
        while self.get() == from {
            tokio::select! {
            Ok(()) = self.intents.changed() => {}
            Ok(()) = self.applied.changed() => {}
            else => std::future::pending().await,
            }
        }
    }
}

async fn run(
    pool: Ipv4Net,
    subnet: Ipv4Net,
    port: u16,
    mut names: watch::Receiver<Arc<NameTable>>,
    resolver: Resolver,
) {
    let own = resolver_address(subnet);
    let zone = |table: &NameTable| zone(table, pool, own);
    let listen = SocketAddr::from((own, port));
    let mut config = Config::new(vec![listen], vec![allowed(pool)]);
    config.limits.newcomer = UNKNOWN_CLIENT_DELAY;
    let conf = ResolvConf::of_host().unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot resolve names outside the cluster");
        ResolvConf::default()
    });
    config.upstreams = upstreams(&conf, own);
    let mut tries = 0;
    let server = loop {
        let table = names.borrow_and_update().clone();
        match Server::bind(config.clone(), zone(&table)).await {
            Ok(server) => break server,
            Err(error) => {
                // The address exists once the network is set up. Only warn if this takes longer.
                tries += 1;
                if tries == WARN_AFTER_ATTEMPTS {
                    tracing::warn!(error = chain(&error), "the resolver cannot listen");
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    };
    tracing::info!(%listen, "resolver listens");
    let handle = server.handle();
    resolver.0.send_replace(Some(handle.clone()));
    let follow = sync_upstreams(conf, own, handle.clone());
    let swap = async move {
        // Stops with the core, that is, with the agent.
        while names.changed().await.is_ok() {
            let table = names.borrow_and_update().clone();
            handle.swap(zone(&table));
        }
    };
    server
        .run(async {
            tokio::select! {
                () = swap => {}
                () = follow => {}
            }
        })
        .await;
}

/// Keeps the resolver's upstreams in sync with this host's configuration. Never returns.
async fn sync_upstreams(mut known: ResolvConf, own: Ipv4Addr, handle: Handle) {
    loop {
        tick(CONF_INTERVAL).await;
        let Ok(found) = ResolvConf::of_host() else { continue };
        // A file without servers is incomplete, or the host is offline.
        if found.servers == known.servers || found.servers.is_empty() {
            continue;
        }
        tokio::time::sleep(CONF_SETTLE_DELAY).await;
        if !ResolvConf::of_host().is_ok_and(|again| again == found) {
            continue;
        }
        match handle.set_upstreams(&upstreams(&found, own)) {
            Ok(()) => tracing::info!(
                servers = ?found.servers,
                "the upstream DNS servers of this host changed"
            ),
            Err(error) => tracing::warn!(%error, "cannot use an upstream DNS server of this host"),
        }
        known = found;
    }
}

/// Omits the resolver itself, which does not recognize its address while it is on another port.
fn upstreams(conf: &ResolvConf, own: Ipv4Addr) -> Vec<SocketAddr> {
    conf.servers.iter().copied().filter(|server| server.ip() != own).collect()
}

fn allowed(pool: Ipv4Net) -> Network {
    Network::new(IpAddr::V4(pool.addr()), pool.prefix_len())
        .expect("the prefix of an IPv4 network is at most 32")
}

/// Returns the zone for the names, served by the host with that address.
fn zone(table: &NameTable, pool: Ipv4Net, own: Ipv4Addr) -> Zone {
    let mut builder = ZoneBuilder::new(TTL);
    for suffix in &table.suffixes {
        builder.suffix(suffix);
    }
    builder.search(SEARCH_DOMAIN);
    builder.reverse(allowed(pool));
    let range = ipv6_range(pool);
    if let Ok(range) = Network::new(range.addr().into(), range.prefix_len()) {
        builder.reverse(range);
    }
    let both = |address: &Ipv4Addr| {
        let ipv6 = table.ipv6.get(address).copied().map(IpAddr::V6);
        std::iter::once(IpAddr::V4(*address)).chain(ipv6)
    };
    let view = ViewId::new(HOST_VIEW);
    builder.view(&view);
    builder.txt(&view, VERSION_NAME, env!("CARGO_PKG_VERSION"));
    builder.asker(IpAddr::V4(own), &view);
    for (scope, names) in &table.views {
        let view = view_id(scope);
        builder.view(&view);
        builder.txt(&view, VERSION_NAME, env!("CARGO_PKG_VERSION"));
        for (name, addresses) in names {
            builder.address(&view, name, addresses.iter().flat_map(both));
        }
        for (name, replicas) in table.listening.get(scope).into_iter().flatten() {
            for (replica, port) in replicas {
                builder.srv(&view, name, Srv::new(replica.as_str(), *port));
            }
        }
        for (address, name) in &table.reverse {
            for address in both(address) {
                builder.ptr(&view, address, name);
            }
        }
    }
    for (asker, servers) in &table.servers {
        let servers: Vec<SocketAddr> =
            servers.iter().map(|server| SocketAddr::new(*server, PORT)).collect();
        builder.upstreams(IpAddr::V4(*asker), &servers);
    }
    for (asker, scope) in &table.askers {
        builder.asker(IpAddr::V4(*asker), &view_id(scope));
    }
    let (zone, problems) = builder.build();
    for problem in problems {
        tracing::warn!(%problem, "skipping an invalid name");
    }
    zone
}

fn view_id(scope: &Scope) -> ViewId {
    let networks: Vec<&str> = scope.networks.iter().map(|network| network.as_str()).collect();
    ViewId::new(&format!("{}/{}", scope.app, networks.join(",")))
}

#[cfg(test)]
mod tests {
    use muster_dns::hickory_proto::op::Query;
    use muster_dns::hickory_proto::rr::{Name, RecordType};
    use muster_dns::{Answer, answer};

    use super::*;
    use muster_model::AppName;

    #[test]
    fn only_containers_and_their_host_can_query_the_version() {
        let pool = "10.208.0.0/12".parse().unwrap();
        let [host, container, other] =
            ["10.208.0.1", "10.208.0.66", "10.208.0.67"].map(|text| text.parse().unwrap());
        let scope = Scope { app: AppName::new("shop"), networks: ["default".into()].into() };
        let mut table = NameTable::default();
        table.suffixes.insert("internal".to_owned());
        table.views.entry(scope.clone()).or_default();
        table.askers.insert(container, scope);
        let zone = zone(&table, pool, host);
        let name = Name::from_ascii(VERSION_NAME).unwrap();
        let resolve = |asker| {
            answer(&zone, IpAddr::V4(asker), &Query::query(name.clone(), RecordType::TXT), 0)
        };
        for asker in [container, host] {
            let Answer::Records { answers, .. } = resolve(asker) else {
                panic!("{:?}", resolve(asker))
            };
            let records: Vec<String> =
                answers.iter().map(|record| record.data.to_string()).collect();
            assert_eq!(records, [env!("CARGO_PKG_VERSION")]);
        }
        assert!(matches!(resolve(other), Answer::Refused(_)), "{:?}", resolve(other));
    }

    #[test]
    fn invalid_host_names_resolve_as_in_docker() {
        let pool = "10.208.0.0/12".parse().unwrap();
        let [container, service] = ["10.208.0.66", "10.223.0.1"].map(|text| text.parse().unwrap());
        let scope = Scope { app: AppName::new("shop"), networks: ["default".into()].into() };
        let mut table = NameTable::default();
        table.askers.insert(container, scope.clone());
        let names = ["my_service", "my_service.shop", "api.v1"].map(str::to_owned);
        let names = names.map(|name| (name, [service].into()));
        table.views.insert(scope, names.into());
        let zone = zone(&table, pool, "10.208.0.1".parse().unwrap());
        for name in ["my_service.", "My_Service.", "my_service.shop.", "api.v1."] {
            let query = Query::query(Name::from_ascii(name).unwrap(), RecordType::A);
            let response = answer(&zone, IpAddr::V4(container), &query, 0);
            let Answer::Records { answers, .. } = response else { panic!("{name}: {response:?}") };
            assert_eq!(answers[0].data.to_string(), service.to_string(), "{name}");
        }
    }
}
