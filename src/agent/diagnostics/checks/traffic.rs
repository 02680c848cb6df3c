//! Tests the paths that real traffic takes: from containers to the resolver and to other hosts, and from this host to
//! the ports of another one. Uses the network namespaces of running replicas, so it needs no image.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use futures_util::future::{join_all, select_ok};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::targets::{Peer, Source, Targets};
use crate::cluster::Cluster;
use crate::containers::processes;
use crate::diagnostics::dns_check;
use muster_api::{Finding, Verdict};
use muster_model::addresses::resolver_address;
use muster_swarm::tcp_probe;

/// Allows for two SYN retransmissions.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns no finding for a path that no replica uses.
pub(super) async fn check_traffic(cluster: &Cluster) -> Vec<Finding> {
    let has_ingress = cluster.ingress.report().await.is_some();
    let targets = cluster.core.on_snapshot(move |core| Targets::of(&core.view(), has_ingress));
    let Targets { sources, replicas, peer, failing } = match targets.await {
        Ok(targets) => targets,
        Err(error) => return vec![unchecked(&error.message)],
    };
    let from_containers = async {
        if sources.is_empty() {
            return Vec::from_iter(failing.map(no_ready_replica));
        }
        let containers = Containers(processes::by_container().await);
        if sources.iter().all(|source| containers.open(source, TcpSocket::new_v4).is_err()) {
            return vec![unchecked("the agent cannot enter the network of its containers")];
        }
        let resolver = resolver_address(cluster.settings.subnet);
        let (names, mut findings) =
            tokio::join!(containers.resolve(&sources, resolver), containers.reach(&replicas));
        findings.push(names);
        findings
    };
    let (inside, outside) = tokio::join!(from_containers, join_all(peer.iter().map(ports)));
    [inside, outside.concat()].concat()
}

fn unchecked(reason: &str) -> Finding {
    let remedy = "run the agent as root, outside of a container, and try again";
    Finding::warning("containers", format!("not checked: {reason}"), remedy)
}

fn no_ready_replica((replica, error): (String, String)) -> Finding {
    let found = format!("not checked: no replica is ready, and `{replica}` is failing: {error}");
    let remedy =
        "fix the error that `muster ps` shows, and check that `docker run` works on this host";
    Finding::warning("containers", found, remedy)
}

/// Maps container ids to their `/proc/PID` directories.
struct Containers(BTreeMap<String, PathBuf>);

impl Containers {
    /// Opens a socket in the network namespace of a container.
    fn open<S: Send>(
        &self,
        source: &Source,
        open: impl FnOnce() -> io::Result<S> + Send,
    ) -> io::Result<S> {
        let process = self.0.get(&source.container).ok_or(ErrorKind::NotFound)?;
        let namespace = File::open(process.join("ns/net"))?;
        let inside = move || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            open()
        };
        // A thread of the runtime must never change its namespace.
        thread::scope(|scope| scope.spawn(inside).join()).map_err(|_| ErrorKind::Other)?
    }

    /// `sources` must not be empty.
    async fn resolve(&self, sources: &[Source], resolver: Ipv4Addr) -> Finding {
        let attempts = sources.iter().map(|source| {
            Box::pin(async move {
                let socket = self.open(source, || std::net::UdpSocket::bind((source.address, 0)));
                let error = dns_check::resolve_with(socket, resolver).await.error;
                error.map_or(Ok(()), |error| Err((source, error)))
            })
        });
        match select_ok(attempts).await {
            Ok(_) => Finding::ok("container dns", "a container can resolve a cluster name"),
            Err((source, error)) => Finding::problem(
                "container dns",
                format!("`{}` cannot resolve names: {error}", source.replica),
                format!(
                    "allow port 53 on {resolver} from the `mst*` interfaces in the host's \
                     firewall; if firewalld was started after Docker, restart Docker"
                ),
            ),
        }
    }

    async fn reach(&self, replicas: &BTreeMap<String, Vec<(Source, SocketAddr)>>) -> Vec<Finding> {
        let hosts = replicas.iter().map(|(host, attempts)| async move {
            let attempts = attempts.iter().map(|(from, to)| Box::pin(self.connect(from, *to)));
            match select_ok(attempts).await {
                Ok(_) => Finding::ok(
                    "containers",
                    format!("a container can reach a replica on `{host}`"),
                ),
                Err(reason) => Finding::problem(
                    "containers",
                    format!("containers cannot reach replicas on `{host}`: {reason}"),
                    "run `muster doctor --network`; if that passes, allow forwarding for the \
                     `mst*` and `muster1` interfaces in both hosts' firewalls",
                ),
            }
        });
        join_all(hosts).await
    }

    async fn connect(&self, from: &Source, to: SocketAddr) -> Result<(), String> {
        match connect(async { self.open(from, TcpSocket::new_v4)?.connect(to).await }).await {
            Ok(()) | Err(ErrorKind::ConnectionRefused) => Ok(()),
            Err(error) => Err(format!("{error} from `{}` to {to}", from.replica)),
        }
    }
}

async fn connect(attempt: impl Future<Output = io::Result<TcpStream>>) -> Result<(), ErrorKind> {
    let result = timeout(CONNECT_TIMEOUT, attempt).await.map_err(|_| ErrorKind::TimedOut)?;
    result.map(drop).map_err(|error| error.kind())
}

async fn ports(host: &Peer) -> Vec<Finding> {
    let (kernel, published, ingress) = tokio::join!(
        probe_agent_port(host),
        probe_ports("published ports", host, &host.published),
        probe_ports("ingress", host, &host.ingress)
    );
    [vec![kernel], published, ingress].concat()
}

async fn probe_agent_port(Peer { name, address, .. }: &Peer) -> Finding {
    let port = address.port();
    match tcp_probe(*address).await {
        true => Finding::ok("failover", format!("`{name}` answers on {port}/tcp")),
        false => Finding::warning(
            "failover",
            format!("`{name}` does not answer on {port}/tcp, which `failover: auto` needs"),
            format!("allow {port}/tcp between the hosts"),
        ),
    }
}

async fn probe_ports(check: &str, host: &Peer, ports: &BTreeSet<u16>) -> Vec<Finding> {
    let Peer { name, address, .. } = host;
    let attempts = ports.iter().map(|port| async move {
        let error = connect(TcpStream::connect((address.ip(), *port))).await.err()?;
        let found = format!("cannot connect to port {port} of `{name}`: {error}");
        if error == ErrorKind::ConnectionRefused {
            let remedy =
                "check that the service is listening on this port, and that no firewall is \
                 blocking it";
            return Some(Finding::warning(check, found, remedy));
        }
        let remedy =
            format!("fix problems between containers first; then allow {port}/tcp on `{name}`");
        // Cloud firewalls often keep ports of public addresses closed on purpose.
        let is_lan = matches!(address, SocketAddr::V4(address) if address.ip().is_private());
        let verdict = if is_lan { Verdict::Problem } else { Verdict::Warning };
        Some(Finding { verdict, ..Finding::problem(check, found, remedy) })
    });
    let mut findings: Vec<Finding> = join_all(attempts).await.into_iter().flatten().collect();
    if findings.is_empty() && !ports.is_empty() {
        let ports = Vec::from_iter(ports.iter().map(u16::to_string)).join(", ");
        findings.push(Finding::ok(check, format!("`{name}` accepts connections on {ports}")));
    }
    findings
}
