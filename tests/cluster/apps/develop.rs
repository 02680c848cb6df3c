//! Develops a service on a cluster of real Docker hosts from a machine outside the cluster: changed files reach all
//! replicas, images are rebuilt, and `forward` connects to a service without published ports.

use std::fs;
use std::path::Path;

use crate::support::{Cluster, LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, wait_for};

const HOSTS: [&str; 2] = ["h1", "h2"];

const FILE: &str = "services:
  web:
    build: .
    command: python3 /app/serve.py
    stop_signal: SIGKILL
    deploy: { replicas: 2 }
    develop:
      watch:
        - { path: app, action: sync, target: /app, ignore: [cache/] }
        - { path: version, action: rebuild }
";

const DOCKERFILE: &str = "FROM python:3.11-slim\nCOPY version /version\nCOPY app /app\n";

/// A server that sends its host name, and then everything that it receives.
const SERVER_SCRIPT: &str = r#"
import shutil, socket, socketserver
class Echo(socketserver.StreamRequestHandler):
    # Without a buffer, it does not wait for more data.
    rbufsize = 0
    def handle(self):
        self.wfile.write(socket.gethostname().encode() + b"\n")
        shutil.copyfileobj(self.rfile, self.wfile)
socketserver.ThreadingTCPServer.request_queue_size = 100
socketserver.ThreadingTCPServer(("", 7000), Echo).serve_forever()
"#;

/// Opens a connection that stays open, then many at once, each with a large transfer in both directions.
const CLIENTS_SCRIPT: &str = r#"
import socket, sys, threading
LENGTH = 1 << 19
def connect():
    tcp = socket.create_connection(("127.0.0.1", 7001))
    lines = tcp.makefile("rb")
    return tcp, lines, lines.readline()
def transfer():
    tcp, lines, _ = connect()
    data = bytes(range(256)) * (LENGTH // 256)
    def send():
        tcp.sendall(data)
        tcp.shutdown(socket.SHUT_WR)
    sender = threading.Thread(target=send)
    sender.start()
    ok.append(lines.read() == data)
    sender.join()
ok = []
first, lines, name = connect()
clients = [threading.Thread(target=transfer) for _ in range(50)]
[client.start() for client in clients]
[client.join() for client in clients]
first.sendall(b"still there\n")
print(name.decode().strip(), ok.count(True), lines.readline().decode().strip(), flush=True)
# Stays open until the replica stops.
try:
    lines.read()
except ConnectionResetError:
    pass
print("closed", flush=True)
"#;

/// Prints the name of the replica that answers.
const QUERY_SCRIPT: &str =
    "import socket; print(socket.create_connection(('127.0.0.1', 7001), 5).makefile().readline())";

#[test]
fn watch_and_forward_work_from_a_laptop() {
    let cluster = Cluster::with_images(2, &["python:3.11-slim"]);
    let folder = cluster.compose("dev", FILE);
    write(&folder, "Dockerfile", DOCKERFILE);
    write(&folder, "version", "1");
    write(&folder, "app/serve.py", SERVER_SCRIPT);
    let token = cluster.muster("h1", &["access", "invite", "anna"]).success();
    cluster.operator(&folder, &format!("MUSTER context add lab {token}")).success();
    let line = format!("export HOME={}/home; exec {MUSTER} --context lab", folder.display());
    let spawn = |name: &str, message: &str| {
        cluster.spawn_in("outside", name, &folder, &["sh", "-c", &format!("{line} {message}")]);
    };
    spawn("watch", "watch");
    wait_for("it watches", LONG_TIMEOUT, || {
        cluster.output_of("outside", "watch").contains("watching 2 files")
    });
    check_file_sync(&cluster, &folder);
    check_new_replicas_get_files(&cluster, &folder);
    check_rebuild(&cluster, &folder);
    spawn("forward", "forward web 7001:7000");
    wait_for("it forwards", SHORT_TIMEOUT, || {
        cluster.output_of("outside", "forward").contains("forwarding")
    });
    check_port_forwarding(&cluster, &folder);
    assert!(cluster.is_running("outside", "watch") && cluster.is_running("outside", "forward"));
    let log = cluster.muster("h1", &["access", "audit"]).success()
        + &cluster.muster("h2", &["access", "audit"]).success();
    assert!(log.contains("forward dev web/"), "{log}");
}

fn write(folder: &Path, path: &str, text: &str) {
    let path = folder.join(path);
    fs::create_dir_all(path.parent().expect("it is in a folder")).expect("the folder is ours");
    fs::write(path, text).expect("the folder is ours");
}

/// Returns the output of a command in each container of the service.
fn exec_in_all(cluster: &Cluster, command: &str) -> Vec<String> {
    let mut all = Vec::new();
    for host in HOSTS {
        for id in cluster.containers(host, "web") {
            // The container may have been replaced.
            let output = cluster.exec(host, &["docker", "exec", &id, "sh", "-c", command]);
            all.push(output.stdout.trim().to_owned());
        }
    }
    all
}

#[track_caller]
fn await_output(cluster: &Cluster, n_replicas: usize, command: &str, expected: &str) {
    let took = wait_for(command, LONG_TIMEOUT, || {
        let all = exec_in_all(cluster, command);
        all.len() == n_replicas && all.iter().all(|one| one == expected)
    });
    println!("{n_replicas} replicas said {expected:?} after {took:?}");
}

fn check_file_sync(cluster: &Cluster, folder: &Path) {
    write(folder, "app/page", "1");
    write(folder, "app/cache/x", "1");
    await_output(cluster, 2, "cat /app/page; ls /app", "1page\nserve.py");
    // Change many files at once, like `git switch`.
    fs::remove_file(folder.join("app/page")).expect("it is there");
    for n in 0..10_000 {
        write(folder, &format!("app/many/{}/{n}.txt", n % 100), "text");
    }
    await_output(cluster, 2, "find /app/many -type f | wc -l; ls /app", "10000\nmany\nserve.py");
    // Change one file among many.
    write(folder, "app/many/7/7.txt", "saved");
    await_output(cluster, 2, "cat /app/many/7/7.txt", "saved");
    fs::remove_dir_all(folder.join("app/many")).expect("it is there");
    write(folder, "app/page", "2");
    await_output(cluster, 2, "cat /app/page; ls /app", "2page\nserve.py");
}

fn check_new_replicas_get_files(cluster: &Cluster, folder: &Path) {
    cluster.muster_in("h1", folder, &["scale", "web=3"]).success();
    await_output(cluster, 3, "cat /app/page", "2");
}

fn check_rebuild(cluster: &Cluster, folder: &Path) {
    write(folder, "version", "2");
    await_output(cluster, 2, "cat /version /app/page", "22");
    cluster.await_settled("h1", "dev");
}

fn check_port_forwarding(cluster: &Cluster, folder: &Path) {
    cluster.spawn_in("outside", "clients", folder, &["python3", "-c", CLIENTS_SCRIPT]);
    let read_output = || cluster.output_of("outside", "clients");
    wait_for("all transfers are complete", LONG_TIMEOUT, || read_output().contains("still there"));
    let first = read_output().split_whitespace().next().expect("it begins with a name").to_owned();
    assert_eq!(read_output(), format!("{first} 50 still there\n"));
    // When one replica stops, new connections go to the other one.
    let index = first.rsplit('-').next().expect("it ends with a number");
    let name = cluster.ps("h1", "dev").expect("it runs").replicas.into_iter();
    let mut name = name.filter(|replica| replica.replica.index.to_string() == index);
    let replica = name.next().expect("it is listed");
    let container = replica.container.expect("it runs");
    cluster.docker(&replica.host, &["kill", &container]);
    wait_for("the old connection ends", SHORT_TIMEOUT, || read_output().ends_with("closed\n"));
    wait_for("a new one is answered", LONG_TIMEOUT, || {
        cluster.exec("outside", &["python3", "-c", QUERY_SCRIPT]).stdout.starts_with("web-")
    });
}
