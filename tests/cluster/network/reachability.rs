//! The reachability matrix: who reaches which address of a project, over TCP and UDP, IPv4 and IPv6.
//!
//! `make test-docker28` repeats it on Docker 28.

mod probes;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use muster::model::{Overlay, ipv6_address};

use self::probes::{Probe, Servers};
use crate::support::Cluster;

/// The test itself listens and connects in the network namespaces of these containers.
const PROJECT: &str = r#"
x-idle: &idle { image: "busybox:1", command: sleep 1d, stop_signal: SIGKILL }
x-on-h2: &on-h2 { placement: { constraints: [node.hostname==h2] } }
services:
  web: { <<: *idle, deploy: *on-h2, networks: [front], ports: ["8080:80", "8080:80/udp"] }
  db: { <<: *idle, deploy: *on-h2, networks: [back] }
  peer: { <<: *idle, deploy: { mode: global }, networks: [front, back] }
networks:
  front: { enable_ipv6: true }
  back: { enable_ipv6: true, internal: true }
"#;

const OTHER_PROJECT: &str = r#"
services:
  stranger: { image: "busybox:1", command: sleep 1d, stop_signal: SIGKILL, deploy: { mode: global } }
networks:
  default: { enable_ipv6: true }
"#;

const HOSTS: [&str; 2] = ["h1", "h2"];
const PORT: u16 = 80;
const PUBLISHED_PORT: u16 = 8080;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    /// A machine beside the hosts, with a route to the pool through one of them.
    Lan,
    Host,
    PlainContainer,
    OtherProject,
    SameProject,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    Container(&'static str),
    Service(&'static str),
    Published(&'static str),
}

const SOURCES: [Source; 5] =
    [Source::Lan, Source::Host, Source::PlainContainer, Source::OtherProject, Source::SameProject];

const TARGETS: [Target; 6] = [
    Target::Container("web"),
    Target::Container("db"),
    Target::Service("web"),
    Target::Service("db"),
    Target::Published("h1"),
    Target::Published("h2"),
];

/// A source on a host, and an address of a target.
#[derive(Debug, Clone, Copy)]
struct Cell {
    source: Source,
    host: &'static str,
    target: Target,
    address: SocketAddr,
}

impl Cell {
    /// Returns whether it must be reachable, or `None` if either is fine.
    fn is_open(&self) -> Option<bool> {
        match (self.source, self.target) {
            (_, Target::Published(_)) | (Source::SameProject, _) => Some(true),
            // The ingress and health probes need this. They use IPv4: hosts have no IPv6 address in the pool.
            (Source::Host, _) => self.address.is_ipv4().then_some(true),
            (Source::Lan | Source::PlainContainer | Source::OtherProject, _) => Some(false),
        }
    }
}

#[test]
fn only_published_ports_are_reachable_with_tunnels() {
    check(Overlay::Quic);
}

#[test]
fn only_published_ports_are_reachable_with_the_direct_overlay() {
    check(Overlay::Direct);
}

fn check(overlay: Overlay) {
    let cluster = Cluster::agents(2);
    let matrix = Matrix::deploy(&cluster, overlay);
    matrix.check("by default", Cell::is_open);

    // Docker leaves this policy alone on a machine that already forwards packets.
    for host in HOSTS {
        matrix.sh(host, "iptables -P FORWARD ACCEPT; ip6tables -P FORWARD ACCEPT");
    }
    matrix.check("on hosts that forward everything", Cell::is_open);
    matrix.check_forged_sources();

    for host in HOSTS {
        cluster.control(&["stop", host, "agent"]);
    }
    // Tunnels and relays end with the agents.
    let is_local = |cell: &Cell| cell.host == "h2" && cell.address.is_ipv4();
    matrix.check("without agents", |cell| {
        let works = is_local(cell) && cell.target != Target::Published("h1");
        cell.is_open().filter(|is_open| works || !is_open)
    });

    matrix.sh("h2", "nft delete table ip muster");
    matrix.check("without the agent and its table", |cell| {
        let applies = is_local(cell) && matches!(cell.target, Target::Container(_));
        cell.is_open().filter(|_| applies && cell.source != Source::OtherProject)
    });

    // The routes of the sources work, so it was the rules that stopped them.
    matrix.sh("h2", "nft flush ruleset");
    matrix.check("without any rules", |cell| {
        (cell.host == "h2" && matches!(cell.target, Target::Container(_))).then_some(true)
    });
}

struct Matrix<'c> {
    cluster: &'c Cluster,
    overlay: Overlay,
    servers: Servers,
    cells: Vec<Cell>,
    /// The network namespace of each source on each host.
    namespaces: BTreeMap<(Source, &'static str), PathBuf>,
}

impl<'c> Matrix<'c> {
    fn deploy(cluster: &'c Cluster, overlay: Overlay) -> Self {
        let (cells, namespaces) = Default::default();
        let mut matrix = Self { cluster, overlay, servers: Servers::new(), cells, namespaces };
        matrix.add_ipv6("outside", "lab0");
        cluster.spawn_in("outside", "idle", Path::new("/"), &["sleep", "1d"]);
        for host in HOSTS {
            matrix.add_ipv6(host, "eth0");
            cluster.load(host, &["busybox:1"]);
        }
        cluster.init_and_join(&[
            "--overlay",
            if overlay == Overlay::Quic { "quic" } else { "direct" },
        ]);
        for (host, other) in [("h1", "h2"), ("h2", "h1")] {
            let (subnet, gateway) = (|host: &str| format!("fd00:{}::/64", &host[1..]), lan(other));
            let script = format!(
                "docker network create --ipv6 --subnet {} plain
                docker run -d --name plain --network plain busybox:1 sleep 1d
                ip route add {} via {gateway}",
                subnet(host),
                subnet(other)
            );
            matrix.sh(host, &script);
        }
        for (app, file) in [("shop", PROJECT), ("other", OTHER_PROJECT)] {
            cluster.up("h1", app, file, &[]);
        }
        for service in ["web", "db"] {
            let container = &cluster.containers("h2", service)[0];
            matrix.servers.listen(&matrix.namespace_of("h2", container), PORT);
        }
        let sources = || SOURCES.into_iter().flat_map(|source| HOSTS.map(|host| (source, host)));
        let namespaces =
            sources().map(|(source, host)| ((source, host), matrix.namespace(source, host)));
        matrix.namespaces = namespaces.collect();
        for target in TARGETS {
            for address in matrix.addresses(target) {
                let has_ipv6 = |source| {
                    overlay == Overlay::Quic
                        || !matches!(source, Source::SameProject | Source::OtherProject)
                };
                let all = sources().filter(|(source, _)| address.is_ipv4() || has_ipv6(*source));
                let cells = all.map(|(source, host)| Cell { source, host, target, address });
                matrix.cells.extend(cells);
            }
        }
        matrix
    }

    #[track_caller]
    fn sh(&self, host: &str, script: &str) -> String {
        self.cluster.exec(host, &["sh", "-ec", script]).success()
    }

    fn add_ipv6(&self, host: &str, device: &str) {
        let enable = format!("sysctl -qw net.ipv6.conf.{device}.disable_ipv6=0");
        self.sh(host, &format!("{enable}; ip address add {}/64 dev {device} nodad", lan(host)));
    }

    /// Returns the addresses of a target. With the direct overlay, containers have no IPv6.
    fn addresses(&self, target: Target) -> Vec<SocketAddr> {
        let (addresses, port) = match target {
            Target::Container(service) => (self.container_addresses("h2", service), PORT),
            Target::Service(name) => {
                let app = self.cluster.ps("h1", "shop").expect("it runs");
                let service = app.services.iter().find(|service| service.service.as_str() == name);
                let address = service.and_then(|service| service.addresses.values().next());
                let address: Ipv4Addr = *address.expect("it has an address");
                let ipv6 = (self.overlay == Overlay::Quic).then(|| ipv6_address(address).into());
                ([address.into()].into_iter().chain(ipv6).collect(), PORT)
            }
            Target::Published(host) => {
                (parse(&format!("{} {}", self.cluster.address(host), lan(host))), PUBLISHED_PORT)
            }
        };
        let has_both = self.overlay == Overlay::Quic || matches!(target, Target::Published(_));
        assert_eq!(addresses.len(), if has_both { 2 } else { 1 }, "{target:?}: {addresses:?}");
        addresses.into_iter().map(|address| SocketAddr::new(address, port)).collect()
    }

    fn container_addresses(&self, host: &str, service: &str) -> Vec<IpAddr> {
        let format =
            "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{.GlobalIPv6Address}} {{end}}";
        let container = &self.cluster.containers(host, service)[0];
        parse(&self.cluster.docker(host, &["inspect", "-f", format, container]))
    }

    /// Returns the id, on its host, of a process in the network namespace of a source.
    fn process(&self, source: Source, host: &str) -> String {
        let container = match source {
            Source::Lan | Source::Host => return "1".to_owned(),
            Source::PlainContainer => "plain".to_owned(),
            Source::OtherProject => self.cluster.containers(host, "stranger").remove(0),
            Source::SameProject => self.cluster.containers(host, "peer").remove(0),
        };
        self.cluster.docker(host, &["inspect", "-f", "{{.State.Pid}}", &container])
    }

    fn namespace(&self, source: Source, host: &str) -> PathBuf {
        if source == Source::Lan {
            let process = self.cluster.control(&["pid", "outside", "idle"]);
            return format!("/proc/{process}/ns/net").into();
        }
        self.cluster.network_namespace(host, &self.process(source, host))
    }

    fn namespace_of(&self, host: &str, container: &str) -> PathBuf {
        let process = self.cluster.docker(host, &["inspect", "-f", "{{.State.Pid}}", container]);
        self.cluster.network_namespace(host, &process)
    }

    /// Routes the pool through a host, for the machine on the LAN.
    fn route_through(&self, host: &str) {
        let (ipv4, ipv6) = (self.cluster.address(host), lan(host));
        let script = format!(
            "ip route replace 10.208.0.0/12 via {ipv4}; ip route replace fd6d:7573::/32 via {ipv6}"
        );
        self.sh("outside", &script);
    }

    /// Probes every cell for which `expected` has an answer.
    #[track_caller]
    fn check(&self, when: &str, expected: impl Fn(&Cell) -> Option<bool>) {
        let (mut wrong, mut counts) = (Vec::new(), [0, 0]);
        for host in HOSTS {
            self.route_through(host);
            let mut probes = Vec::new();
            for source in SOURCES {
                let namespace = &self.namespaces[&(source, host)];
                for cell in self.cells.iter().filter(|c| (c.source, c.host) == (source, host)) {
                    let Some(is_open) = expected(cell) else { continue };
                    let name = format!("{source:?} ({host}) to {:?}", cell.target);
                    probes.extend(Probe::tcp_and_udp(
                        &name,
                        namespace,
                        None,
                        cell.address,
                        is_open,
                    ));
                    counts[usize::from(is_open)] += 2;
                }
            }
            wrong.extend(self.servers.check(&probes));
        }
        assert!(wrong.is_empty(), "{when}:\n{}", wrong.join("\n"));
        println!("reachability {when}: {} open, {} closed", counts[1], counts[0]);
    }

    /// Sends from addresses that the sources do not own: one in a subnet of the project on each host, and one outside
    /// the pool.
    fn check_forged_sources(&self) {
        self.route_through("h2");
        let neighbours = [("h1", "peer"), ("h2", "web")];
        let neighbours = neighbours.map(|(host, service)| self.container_addresses(host, service));
        let [remote, local] = neighbours.map(|all| all.into_iter().map(unused).collect::<Vec<_>>());
        let forged = [&remote[..], &local, &parse("192.0.2.1 2001:db8:1::1")].concat();
        let mut probes = Vec::new();
        for source in [Source::Lan, Source::PlainContainer, Source::OtherProject] {
            let (namespace, process) =
                (&self.namespaces[&(source, "h2")], self.process(source, "h2"));
            let machine = if source == Source::Lan { "outside" } else { "h2" };
            let cells = self.cells.iter().filter(|c| (c.source, c.host) == (source, "h2"));
            let cells: Vec<&Cell> = cells.filter(|cell| cell.is_open() == Some(false)).collect();
            for from in &forged {
                let cells = cells.iter().filter(|cell| cell.address.is_ipv4() == from.is_ipv4());
                let mut cells = cells.peekable();
                // The direct overlay cannot tell such a machine from the other host.
                let is_trusted = (self.overlay, source) == (Overlay::Direct, Source::Lan)
                    && remote.contains(from);
                if is_trusted || cells.peek().is_none() {
                    continue;
                }
                // Deprecated, so that only sockets that ask for the address get it.
                let add = format!("ip address add {from} dev lo preferred_lft 0");
                self.sh(machine, &format!("nsenter -t {process} -n {add}"));
                for cell in cells {
                    let name = format!("{source:?} as {from} to {:?}", cell.target);
                    probes.extend(Probe::tcp_and_udp(
                        &name,
                        namespace,
                        Some(*from),
                        cell.address,
                        false,
                    ));
                }
            }
        }
        let wrong = self.servers.check(&probes);
        assert!(wrong.is_empty(), "with forged sources:\n{}", wrong.join("\n"));
        println!("reachability with forged sources: {} closed", probes.len());
    }
}

/// Returns the IPv6 address of a machine on the LAN.
fn lan(machine: &str) -> String {
    format!("2001:db8::1{}", machine.strip_prefix('h').unwrap_or_default())
}

fn parse(text: &str) -> Vec<IpAddr> {
    text.split_whitespace().map(|word| word.parse().expect("an address")).collect()
}

/// Returns an address in the same subnet that no container has.
fn unused(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(address) => IpAddr::V4((address.to_bits() + 20).into()),
        IpAddr::V6(address) => IpAddr::V6((address.to_bits() + 20).into()),
    }
}
