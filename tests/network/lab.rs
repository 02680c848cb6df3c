//! Network namespaces with agents, small servers and clients. Dropping the lab removes them all.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use muster::model::{Affinity, HostId, NetworkIntent, NextHop, Protocol, Published};
use muster::network;
use muster::overlay::DEVICE as TUN;
use muster::supervisor::Supervisor;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::sync::{oneshot, watch};

/// Longest wait for anything: the machine may be busy with other tests.
const WAIT_TIMEOUT: Duration = Duration::from_secs(15);
/// Limit for an "immediate" result on a busy machine, far below any kernel timeout.
pub(crate) const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Where the containers listen.
pub(crate) const PORT: u16 = 80;

pub(crate) const CLIENT: &str = "10.99.0.9";
pub(crate) const HOST_A: &str = "10.99.0.1";
pub(crate) const HOST_B: &str = "10.99.0.2";
/// IPv6 addresses of the same machines. Containers have none.
const CLIENT_6: &str = "fd99::9";
pub(crate) const HOST_A_6: &str = "fd99::1";
pub(crate) const A1: &str = "10.208.0.66";
pub(crate) const A2: &str = "10.208.0.67";
pub(crate) const A3: &str = "10.208.0.130";
pub(crate) const B1: &str = "10.208.16.66";
/// Addresses that [`Lab::add_joined`] adds: two of one container on two networks, and one each of two others.
pub(crate) const AB_0: &str = "10.208.0.70";
pub(crate) const AB_1: &str = "10.208.0.140";
pub(crate) const B2: &str = "10.208.16.130";
pub(crate) const B3: &str = "10.208.16.194";
/// The pool address of host A.
pub(crate) const RESOLVER_A: &str = "10.208.0.1";
/// A service address.
pub(crate) const SERVICE: &str = "10.223.0.7";

/// The blocks of two networks that are on both hosts, and of one that host B alone has.
const NETWORK_0: &[&str] = &["10.208.0.64/26", "10.208.16.64/26"];
const NETWORK_1: &[&str] = &["10.208.0.128/26", "10.208.16.128/26"];
const NETWORK_2: &[&str] = &["10.208.16.192/26"];

/// The relevant parts of Docker's firewall: it drops unknown traffic, isolates bridges, and consults `DOCKER-USER`
/// first.
const DOCKER_RULES: &str = "*filter\n:FORWARD DROP [0:0]\n:DOCKER-USER - [0:0]\n\
    -A FORWARD -j DOCKER-USER\n\
    -A FORWARD -i mst0 -o mst1 -j DROP\n-A FORWARD -i mst1 -o mst0 -j DROP\n\
    -A FORWARD -o mst0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT\n\
    -A FORWARD -o mst1 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT\n\
    -A FORWARD -i mst0 -j ACCEPT\n-A FORWARD -i mst1 -j ACCEPT\n\
    -A DOCKER-USER -j RETURN\nCOMMIT\n";

fn check_machine() {
    assert!(rustix::process::geteuid().is_root(), "network namespaces need root");
    for program in ["ip", "nft", "iptables-restore", "unshare"] {
        let version = Command::new(program).arg("--version").output();
        assert!(version.is_ok(), "`{program}` is missing; run `make setup`");
    }
}

/// The server's name and the client address that it saw.
type Reply = (String, String);

/// The namespaces of one test.
pub(crate) struct Lab {
    prefix: String,
    namespaces: Vec<String>,
}

impl Lab {
    /// The machines and containers of the picture in `main.rs`.
    pub(crate) fn new() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        check_machine();
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let prefix = format!("mstt{}x{number}", std::process::id());
        let mut lab = Self { prefix, namespaces: Vec::new() };
        for name in ["switch", "client", "a", "b", "a1", "a2", "a3", "b1"] {
            lab.add_namespace(name);
        }
        lab.ip("switch", "link add sw0 type bridge");
        lab.ip("switch", "link set sw0 up");
        for (name, address) in [("client", CLIENT), ("a", HOST_A), ("b", HOST_B)] {
            lab.join(name, "switch", "sw0", &format!("{address}/24"));
        }
        for (name, address) in [("client", CLIENT_6), ("a", HOST_A_6)] {
            lab.ip(name, &format!("address add {address}/64 dev eth0 nodad"));
        }
        for (host, bridge, gateway) in [
            ("a", "mst0", "10.208.0.65"),
            ("a", "mst1", "10.208.0.129"),
            ("b", "mst0", "10.208.16.65"),
        ] {
            lab.add_bridge(host, bridge, gateway);
        }
        for (name, host, bridge, address, gateway) in [
            ("a1", "a", "mst0", A1, "10.208.0.65"),
            ("a2", "a", "mst0", A2, "10.208.0.65"),
            ("a3", "a", "mst1", A3, "10.208.0.129"),
            ("b1", "b", "mst0", B1, "10.208.16.65"),
        ] {
            lab.join(name, host, bridge, &format!("{address}/26"));
            lab.ip(name, &format!("route add default via {gateway}"));
            lab.serve(name);
        }
        for host in ["a", "b"] {
            let arguments = ["netns", "exec", &lab.namespace(host), "iptables-restore"];
            run("ip", &arguments, Some(DOCKER_RULES));
            // Frames on other bridges bypass the rules, as on a host that bridges virtual machines.
            lab.exec(host, "sysctl -qw net.bridge.bridge-nf-call-iptables=0");
        }
        lab
    }

    fn namespace(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn add_namespace(&mut self, name: &str) {
        let namespace = self.namespace(name);
        run("ip", &["netns", "add", &namespace], None);
        self.namespaces.push(namespace);
        self.ip(name, "link set lo up");
    }

    fn add_bridge(&self, host: &str, bridge: &str, gateway: &str) {
        self.ip(host, &format!("link add {bridge} type bridge"));
        self.ip(host, &format!("address add {gateway}/26 dev {bridge}"));
        self.ip(host, &format!("link set {bridge} up"));
    }

    /// Puts `name` on a bridge of another namespace, with `eth0` at `address`.
    fn join(&self, name: &str, other: &str, bridge: &str, address: &str) {
        let port = format!("to-{name}");
        self.join_as("eth0", (name, &port), (other, bridge), address);
    }

    /// Like [`Self::join`], with custom device and bridge port names.
    fn join_as(
        &self,
        device: &str,
        (name, port): (&str, &str),
        (other, bridge): (&str, &str),
        address: &str,
    ) {
        let namespace = self.namespace(name);
        self.ip(other, &format!("link add {port} type veth peer name {device} netns {namespace}"));
        self.ip(other, &format!("link set {port} master {bridge} up"));
        self.ip(name, &format!("address add {address} dev {device}"));
        self.ip(name, &format!("link set {device} up"));
    }

    /// Adds a container to host A that is on both of its networks, and one to host B for each of two
    /// networks: the second, and one that nobody else is on.
    pub(crate) fn add_joined(&mut self) {
        for name in ["ab", "b2", "b3"] {
            self.add_namespace(name);
        }
        self.join("ab", "a", "mst0", &format!("{AB_0}/26"));
        self.join_as("eth1", ("ab", "to-ab1"), ("a", "mst1"), &format!("{AB_1}/26"));
        // Like Docker, use a single default route.
        self.ip("ab", "route add default via 10.208.0.65");
        for (name, bridge, address, gateway) in
            [("b2", "mst1", B2, "10.208.16.129"), ("b3", "mst2", B3, "10.208.16.193")]
        {
            self.add_bridge("b", bridge, gateway);
            self.join(name, "b", bridge, &format!("{address}/26"));
            self.ip(name, &format!("route add default via {gateway}"));
        }
        for name in ["ab", "b2", "b3"] {
            self.serve(name);
        }
    }

    /// Runs `ip WORDS` in a namespace.
    pub(crate) fn ip(&self, name: &str, args: &str) -> String {
        let namespace = self.namespace(name);
        let arguments: Vec<&str> = ["-n", &namespace].into_iter().chain(args.split(' ')).collect();
        run("ip", &arguments, None)
    }

    /// Runs a program in a namespace.
    pub(crate) fn exec(&self, name: &str, args: &str) -> String {
        let namespace = self.namespace(name);
        let start = ["netns", "exec", &namespace];
        let arguments: Vec<&str> = start.into_iter().chain(args.split(' ')).collect();
        run("ip", &arguments, None)
    }

    /// Runs `work` in a namespace.
    pub(crate) fn in_namespace<T: Send>(&self, name: &str, work: impl FnOnce() -> T + Send) -> T {
        let namespace = self.namespace(name);
        thread::scope(|scope| {
            let thread = scope.spawn(move || {
                enter(&namespace);
                work()
            });
            thread.join().expect("what is run inside does not panic, or the test fails here")
        })
    }

    /// Listens on [`PORT`], TCP and UDP. Replies with `NAME CLIENT-ADDRESS`, then echoes each line.
    fn serve(&self, name: &'static str) {
        let listen = SocketAddr::from((Ipv4Addr::UNSPECIFIED, PORT));
        let (tcp, udp) = self.in_namespace(name, || {
            (TcpListener::bind(listen).unwrap(), UdpSocket::bind(listen).unwrap())
        });
        thread::spawn(move || {
            for stream in tcp.incoming().flatten() {
                thread::spawn(move || answer(stream, name));
            }
        });
        thread::spawn(move || {
            let mut buffer = [0; 64];
            while let Ok((_, from)) = udp.recv_from(&mut buffer) {
                udp.send_to(format!("{name} {}", from.ip()).as_bytes(), from).ok();
            }
        });
    }

    /// Connects from a namespace.
    pub(crate) fn query(&self, from: &str, to: &str, port: u16) -> io::Result<Reply> {
        self.in_namespace(from, || {
            let mut message = String::new();
            BufReader::new(connect(to, port)?).read_line(&mut message)?;
            Ok(pair(&message))
        })
    }

    /// The same over UDP, with a socket of its own.
    pub(crate) fn query_udp(&self, from: &str, to: &str, port: u16) -> io::Result<Reply> {
        query_on(&self.udp(from), to, port)
    }

    /// A UDP socket in a namespace.
    pub(crate) fn udp(&self, from: &str) -> UdpSocket {
        let socket = self.in_namespace(from, || UdpSocket::bind("0.0.0.0:0").unwrap());
        socket.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
        socket
    }

    /// An IPv6 UDP socket in a namespace.
    pub(crate) fn udp6(&self, from: &str) -> UdpSocket {
        let socket = self.in_namespace(from, || UdpSocket::bind("[::]:0").unwrap());
        socket.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
        socket
    }

    /// Runs a program in a namespace, with the given folders and files masked by empty ones. Returns its exit code and
    /// output.
    pub(crate) fn exec_without(
        &self,
        name: &str,
        covered: &[&str],
        args: &[&str],
    ) -> (i32, String) {
        let cover = |path: &&str| match std::path::Path::new(path).is_dir() {
            true => format!("mount -t tmpfs none {path}"),
            false => format!("mount --bind /dev/null {path}"),
        };
        let mut steps: Vec<String> = covered.iter().map(cover).collect();
        steps.push("exec \"$@\"".to_owned());
        let namespace = self.namespace(name);
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &namespace, "unshare", "-m", "sh", "-ec"]);
        let output = command.arg(steps.join(" && ")).arg("sh").args(args).output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        (output.status.code().unwrap_or(-1), printed)
    }

    /// A connection from a namespace that stays open.
    pub(crate) fn connection(&self, from: &str, to: &str, port: u16) -> Connection {
        let stream = self.in_namespace(from, || connect(to, port)).unwrap();
        let mut connection = Connection(BufReader::new(stream));
        connection.line();
        connection
    }

    /// Connects from a port of a namespace, which is free again once the connection is dropped.
    pub(crate) fn connect_from(
        &self,
        from: &str,
        by: u16,
        to: &str,
        port: u16,
    ) -> io::Result<TcpStream> {
        let to = SocketAddr::from((to.parse::<IpAddr>().unwrap(), port));
        let connect = async {
            let socket = tokio::net::TcpSocket::new_v4()?;
            socket.set_reuseaddr(true)?;
            socket.set_zero_linger()?;
            socket.bind(SocketAddr::from((Ipv4Addr::UNSPECIFIED, by)))?;
            tokio::time::timeout(Duration::from_secs(2), socket.connect(to)).await??.into_std()
        };
        let stream = self.in_namespace(from, || runtime().block_on(connect))?;
        stream.set_nonblocking(false)?;
        Ok(stream)
    }

    /// Returns true if a new connection reaches the server `responder`.
    pub(crate) fn reaches(&self, (from, to, port): (&str, &str, u16), responder: &str) -> bool {
        self.query(from, to, port).is_ok_and(|(name, _)| name == responder)
    }

    /// Asserts that a connection is refused immediately.
    #[track_caller]
    pub(crate) fn check_refused(&self, from: &str, to: &str, port: u16) {
        let start = Instant::now();
        let error = self.query(from, to, port).expect_err("nobody should answer");
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused, "{from} to {to}:{port}");
        assert!(start.elapsed() < REFUSAL_TIMEOUT, "refused after {:?}", start.elapsed());
    }

    /// Asserts who answers, and which address it sees.
    #[track_caller]
    pub(crate) fn check_answer(
        &self,
        (from, to, port): (&str, &str, u16),
        responder: &str,
        sees: &str,
    ) {
        let answer = self.query(from, to, port);
        let answer = answer.unwrap_or_else(|error| panic!("{from} to {to}:{port}: {error}"));
        assert_eq!(answer, (responder.to_owned(), sees.to_owned()), "{from} to {to}:{port}");
    }

    /// Connects the hosts through a device that has the tunnel's name but passes packets unchanged.
    pub(crate) fn tunnel(&self) {
        let b = self.namespace("b");
        // Nothing answers ARP for containers here, so both ends share one MAC address.
        let end = format!("{TUN} address 02:00:00:00:00:01");
        self.ip("a", &format!("link add {end} type veth peer name {end} netns {b}"));
        for host in ["a", "b"] {
            self.ip(host, &format!("link set {TUN} arp off mtu 1420 up"));
        }
    }

    /// Starts the network module on a host, with routes to the others.
    pub(crate) fn agent(&self, host: &str) -> Agent {
        self.agent_with(host, None)
    }

    /// Starts the agents of both hosts: A with `intent`, and B with [`intent_b`].
    pub(crate) fn agents(&self, intent: &NetworkIntent) -> (Agent, Agent) {
        let (a, b) = (self.agent("a"), self.agent("b"));
        a.apply(intent);
        b.apply(&intent_b());
        (a, b)
    }

    /// Starts the network module on a host, with tunnels on the given UDP port.
    pub(crate) fn agent_with(&self, host: &str, tunnels: Option<u16>) -> Agent {
        let namespace = self.namespace(host);
        let (intent, receiver) = watch::channel(None);
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = thread::spawn(move || {
            enter(&namespace);
            runtime().block_on(async {
                let supervisor = Supervisor::new();
                let (_lent, lent) = watch::channel(BTreeSet::new());
                let _applied = network::start(receiver, lent, tunnels, &supervisor);
                stopped.await.ok();
                supervisor.stop().await;
            });
        });
        Agent { intent, stop: Some(stop), thread: Some(thread) }
    }

    /// Removes all of muster's network state from a host.
    pub(crate) fn remove_all(&self, host: &str) -> Result<(), network::NetworkError> {
        self.in_namespace(host, || runtime().block_on(network::remove_all()))
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        for namespace in &self.namespaces {
            Command::new("ip").args(["netns", "del", namespace]).output().ok();
        }
    }
}

/// The running network module of one host.
pub(crate) struct Agent {
    intent: watch::Sender<Option<NetworkIntent>>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Agent {
    /// Sets the network intent.
    pub(crate) fn apply(&self, intent: &NetworkIntent) {
        self.intent.send(Some(intent.clone())).unwrap();
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        drop(self.stop.take());
        let result = self.thread.take().map(JoinHandle::join);
        if !thread::panicking() {
            assert!(result.is_some_and(|result| result.is_ok()), "the network room panicked");
        }
    }
}

/// A connection to a container.
pub(crate) struct Connection(BufReader<TcpStream>);

impl Connection {
    fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        line
    }

    /// Returns true if the server still echoes data.
    pub(crate) fn is_alive(&mut self) -> bool {
        self.0.get_mut().write_all(b"still there?\n").unwrap();
        self.line() == "still there?\n"
    }
}

/// Returns host A's intent before anything runs.
pub(crate) fn intent_a() -> NetworkIntent {
    intent("10.208.0.0/20", "10.208.16.0/20", HOST_B)
}

/// Returns host B's intent before anything runs.
pub(crate) fn intent_b() -> NetworkIntent {
    intent("10.208.16.0/20", "10.208.0.0/20", HOST_A)
}

/// The host at an address.
pub(crate) fn next_hop(address: &str) -> NextHop {
    let listens = SocketAddr::new(address.parse().unwrap(), 7400);
    NextHop { host: HostId::new(address), address: listens, own_addresses: None, contact: None }
}

fn intent(subnet: &str, other: &str, through: &str) -> NetworkIntent {
    let hop = next_hop(through);
    let containers: [&[&str]; 7] = [&[A1], &[A2], &[A3], &[AB_0, AB_1], &[B1], &[B2], &[B3]];
    NetworkIntent {
        routes: [(other.parse().unwrap(), hop)].into(),
        networks: [NETWORK_0, NETWORK_1, NETWORK_2].map(network).into(),
        containers: containers.map(addresses).into(),
        ways_out: [subnet.parse().unwrap()].into(),
        ..NetworkIntent::new("10.208.0.0/12".parse().unwrap(), subnet.parse().unwrap())
    }
}

fn network(blocks: &[&str]) -> BTreeSet<Ipv4Net> {
    blocks.iter().map(|text| text.parse().unwrap()).collect()
}

fn addresses(texts: &[&str]) -> BTreeSet<Ipv4Addr> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

/// Puts endpoints behind [`SERVICE`].
pub(crate) fn serve(intent: &mut NetworkIntent, endpoints: &[&str]) {
    intent.services.insert(SERVICE.parse().unwrap(), addresses(endpoints));
}

/// Publishes a port of containers.
pub(crate) fn publish(
    intent: &mut NetworkIntent,
    (host_ip, port, protocol): (Option<&str>, u16, Protocol),
    endpoints: &[&str],
) {
    let host_ip = host_ip.map(|text| text.parse::<IpAddr>().unwrap());
    intent
        .published
        .retain(|item| (item.host_ip, item.port, item.protocol) != (host_ip, port, protocol));
    let endpoints = endpoints.iter().map(|text| (text.parse().unwrap(), PORT)).collect();
    let affinity = Affinity::None;
    intent.published.insert(Published { host_ip, port, protocol, endpoints, affinity });
}

/// Sends a packet from `socket`.
pub(crate) fn query_on(socket: &UdpSocket, to: &str, port: u16) -> io::Result<Reply> {
    let mut buffer = [0; 64];
    socket.send_to(b"who?", (to.parse::<IpAddr>().unwrap(), port))?;
    let length = socket.recv(&mut buffer)?;
    Ok(pair(&String::from_utf8_lossy(&buffer[..length])))
}

/// Waits until `condition` holds, and returns how long that took.
#[track_caller]
pub(crate) fn wait_until(what: &str, mut condition: impl FnMut() -> bool) -> Duration {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < WAIT_TIMEOUT, "in vain: {what}");
        thread::sleep(Duration::from_millis(20));
    }
    start.elapsed()
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

fn enter(namespace: &str) {
    let file = File::open(format!("/run/netns/{namespace}")).unwrap();
    move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
}

fn connect(to: &str, port: u16) -> io::Result<TcpStream> {
    let to = SocketAddr::from((to.parse::<IpAddr>().unwrap(), port));
    let stream = TcpStream::connect_timeout(&to, Duration::from_secs(2))?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    Ok(stream)
}

fn answer(mut stream: TcpStream, name: &str) {
    let Ok(from) = stream.peer_addr() else { return };
    stream.write_all(format!("{name} {}\n", from.ip()).as_bytes()).ok();
    let mut buffer = [0; 64];
    while let Ok(length @ 1..) = stream.read(&mut buffer) {
        stream.write_all(&buffer[..length]).ok();
    }
}

fn pair(reply: &str) -> Reply {
    let (responder, sees) = reply.trim().split_once(' ').unwrap_or((reply, ""));
    (responder.to_owned(), sees.to_owned())
}

#[track_caller]
fn run(program: &str, arguments: &[&str], input: Option<&str>) -> String {
    let mut command = Command::new(program);
    command.args(arguments).stdout(std::process::Stdio::piped());
    command.stderr(std::process::Stdio::piped()).stdin(std::process::Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(input.unwrap_or_default().as_bytes()).unwrap();
    drop(stdin);
    let output = child.wait_with_output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {arguments:?}: {stderr}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
