//! Converts the core's names into a DNS zone.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use muster_dns::{Network, Problem, Srv, ViewId, Zone, ZoneBuilder};

use muster_logic::network::names::SEARCH_DOMAIN;
use muster_model::{NameTable, Scope};

/// TTL in seconds. Some resolvers mishandle 0.
const TTL: u32 = 1;
/// Name whose TXT record contains the version of the agent.
pub const VERSION_NAME: &str = "version.muster.internal";
/// The standard DNS port.
pub const PORT: u16 = 53;
/// View for queries of this host itself, which test the resolver. No app has this name.
const HOST_VIEW: &str = "/";

/// Returns the zone that the resolver at `own` serves, and the records that the zone omits. The resolver answers
/// reverse lookups in `ranges`.
pub fn build(table: &NameTable, ranges: &[Network], own: Ipv4Addr) -> (Zone, Vec<Problem>) {
    let mut builder = ZoneBuilder::new(TTL);
    for suffix in &table.suffixes {
        builder.suffix(suffix);
    }
    builder.search(SEARCH_DOMAIN);
    for range in ranges {
        builder.reverse(*range);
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
    for block in &table.isolated {
        let network = Network::new(block.network().into(), block.prefix_len());
        builder.isolate(network.expect("the prefix of an IPv4 network is valid"));
    }
    for client in &table.exempt {
        builder.exempt(IpAddr::V4(*client));
    }
    for (asker, scope) in &table.askers {
        builder.asker(IpAddr::V4(*asker), &view_id(scope));
    }
    builder.build()
}

fn view_id(scope: &Scope) -> ViewId {
    let networks: Vec<&str> = scope.networks.iter().map(|network| network.as_str()).collect();
    ViewId::new(&format!("{}/{}", scope.app, networks.join(",")))
}

#[cfg(test)]
mod tests {
    use muster_dns::hickory_proto::op::Query;
    use muster_dns::hickory_proto::rr::{Name, RecordType};
    use muster_dns::{Answer, Refusal, answer};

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
        let (zone, _) = build(&table, &[pool], host);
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
    fn external_names_are_not_forwarded_for_internal_networks() {
        let pool = "10.208.0.0/12".parse().unwrap();
        let [inside, both, new, other] =
            [66, 67, 68, 130].map(|last| Ipv4Addr::new(10, 208, 0, last));
        let scope = Scope { app: AppName::new("shop"), networks: ["back".into()].into() };
        let table = NameTable {
            askers: [inside, both].map(|client| (client, scope.clone())).into(),
            isolated: ["10.208.0.64/26".parse().unwrap()].into(),
            exempt: [both].into(),
            ..NameTable::default()
        };
        let (zone, _) = build(&table, &[pool], Ipv4Addr::new(10, 208, 0, 1));
        let query = Query::query(Name::from_ascii("example.org.").unwrap(), RecordType::A);
        let answers = [inside, both, new, other].map(|it| answer(&zone, it.into(), &query, 0));
        let [isolated, unknown] = [Refusal::Isolated, Refusal::NoView].map(Answer::Refused);
        assert_eq!(answers, [isolated, Answer::Forward, unknown, Answer::Forward]);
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
        let (zone, _) = build(&table, &[pool], "10.208.0.1".parse().unwrap());
        for name in ["my_service.", "My_Service.", "my_service.shop.", "api.v1."] {
            let query = Query::query(Name::from_ascii(name).unwrap(), RecordType::A);
            let response = answer(&zone, IpAddr::V4(container), &query, 0);
            let Answer::Records { answers, .. } = response else { panic!("{name}: {response:?}") };
            assert_eq!(answers[0].data.to_string(), service.to_string(), "{name}");
        }
    }
}
