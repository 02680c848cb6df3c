//! The address that a program behind a published port sees, whichever host a client connects to.

use crate::support::{Cluster, SHORT_TIMEOUT, wait_for};

/// Replies with the client's address over TCP and UDP. Over TCP, it then sends one line per second.
const SERVER_SCRIPT: &str = "import socket, threading, time
def serve(c, who):
    try:
        while True:
            c.sendall((who + '\\n').encode())
            time.sleep(1)
    except OSError: c.close()
def datagrams():
    u = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    u.bind(('', 80))
    while True:
        asked, who = u.recvfrom(9000)
        u.sendto(who[0].encode().ljust(len(asked)), who)
threading.Thread(target=datagrams).start()
l = socket.create_server(('', 80), backlog=100)
while True:
    c, who = l.accept()
    threading.Thread(target=serve, args=(c, who[0])).start()";

/// Asks a host: one line over TCP, a short and a fragmented datagram over UDP. Prints the three answers.
const QUERY_SCRIPT: &str = "import socket, sys
to = (sys.argv[1], 8081)
with socket.create_connection(to, timeout=4) as c: print(c.makefile().readline().strip())
u = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
u.settimeout(4)
for size in (20, 4000):
    u.sendto(bytes(size), to)
    answer = u.recv(9000)
    assert len(answer) == size, len(answer)
    print(answer.decode().strip())";

/// Reads lines from a host and never writes: prints each as it comes, until there are enough.
const READER_SCRIPT: &str = "import socket, sys
c = socket.create_connection((sys.argv[1], 8081)).makefile()
for n in range(15): print(c.readline().strip(), flush=True)
print('ended')";

/// Returns the address that the server sees when `from` connects to `host`, once all three replies agree.
fn source_address(cluster: &Cluster, from: &str, host: &str) -> Option<String> {
    let output = cluster.exec(from, &["python3", "-c", QUERY_SCRIPT, &cluster.address(host)]);
    let mut answers = output.stdout.lines();
    let first = answers.next()?.to_owned();
    (output.code == 0 && answers.all(|answer| answer == first)).then_some(first)
}

#[track_caller]
fn check_source_address(cluster: &Cluster, from: &str, host: &str) {
    let address = cluster.address(from);
    wait_for(&format!("{from} is seen through {host}"), SHORT_TIMEOUT, || {
        source_address(cluster, from, host).as_ref() == Some(&address)
    });
}

#[test]
fn client_address_is_preserved_through_every_host() {
    let cluster = Cluster::with_images(3, &["python:3.11-slim"]);
    // A JSON string is valid YAML.
    let serve = serde_json::to_string(SERVER_SCRIPT).expect("it is text");
    let file = format!(
        "services:\n  who:\n    image: python:3.11-slim\n    init: true\n    \
         command: [python3, -uc, {serve}]\n    ports: ['8081:80', '8081:80/udp']\n"
    );
    cluster.up("h1", "address", &file, &["--wait"]);
    let service_host = cluster.host_of("who");
    let others: Vec<String> =
        cluster.hosts().into_iter().filter(|host| *host != service_host).collect();
    for host in cluster.hosts() {
        check_source_address(&cluster, "outside", &host);
    }
    // Hosts are ordinary clients, except for the one that runs the server: it cannot accept its own address as a remote
    // source.
    for from in &others {
        check_source_address(&cluster, from, &others[0]);
    }
    let hidden =
        source_address(&cluster, &service_host, &others[0]).expect("it is answered all the same");
    assert!(hidden.starts_with("10.2"), "{hidden} is no address of the pool");

    // A connection with a silent client outlives the agents at both ends.
    let listen = ["python3", "-c", READER_SCRIPT, &cluster.address(&others[0])];
    cluster.spawn_in("outside", "listener", &cluster.folder("address"), &listen);
    let lines = || cluster.output_of("outside", "listener").lines().count();
    for host in [&others[0], &service_host] {
        wait_for("it gets lines", SHORT_TIMEOUT, || lines() > 0);
        cluster.restart_agent(host, "KILL");
        let before = lines();
        wait_for("it gets more", SHORT_TIMEOUT, || lines() > before + 1);
        check_source_address(&cluster, "outside", &others[0]);
    }
    wait_for("it has got all", SHORT_TIMEOUT, || {
        cluster.output_of("outside", "listener").contains("ended")
    });
    let listened = cluster.output_of("outside", "listener");
    let client = cluster.address("outside");
    assert!(listened.lines().take(15).all(|line| line == client), "{listened}");
}
