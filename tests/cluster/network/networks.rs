//! A service on several networks has the same reachability and source addresses as on a single Docker host.

use muster::api::AppDetail;
use muster::model::Phase;

use crate::network::overlay::python;
use crate::support::{Cluster, LONG_TIMEOUT, PAGE, PORT, wait_for};

/// `app` is on the first host, and on three networks. Each network has a server on each host; so has one that
/// `app` is not on. `eager` connects as soon as it runs, and does not try twice.
const FILE: &str = r#"
services:
  app:
    <<: &here
      image: python:3.11-slim
      init: true
      deploy: { placement: { constraints: ["node.hostname==h1"] } }
    command: ["python3", "-c", SERVE]
    networks: [api, backend, secret]
  db:
    <<: &server
      image: python:3.11-slim
      init: true
      command: ["python3", "-c", SERVE]
      healthcheck:
        test: ["CMD", "bash", "-c", "exec 3</dev/tcp/127.0.0.1/80; cat <&3"]
        interval: 1s
      deploy: { mode: global }
    networks: [backend]
  vault:
    <<: *server
    networks: [secret]
  stranger:
    <<: *server
    networks: [elsewhere]
  eager:
    <<: *here
    command: ["python3", "-c", ASK, db, vault]
    restart: "no"
    networks: [api, backend, secret]
    depends_on: { db: { condition: service_healthy }, vault: { condition: service_healthy } }
networks:
  api:
  backend:
  secret:
    internal: true
  elsewhere:
"#;

/// Replies with its own name and the client's address as it sees it.
const SERVER_SCRIPT: &str = "import socket
l = socket.create_server(('', 80), backlog=100)
while True:
    c, who = l.accept()
    c.sendall((socket.gethostname() + ' ' + who[0]).encode())
    c.close()";

/// Asks each of the servers named once; prints who answered and which address it saw.
const QUERY_SCRIPT: &str = "import socket, sys
for to in sys.argv[1:]:
    with socket.create_connection((to, 80), timeout=20) as c:
        print(to, c.recv(100).decode(), flush=True)";

/// Connects to each given server and prints the result.
const PROBE_SCRIPT: &str = "import socket, sys
for to in sys.argv[1:]:
    try: print(to, socket.create_connection((to, 80), timeout=5).recv(100) and 'answers')
    except OSError as error: print(to, type(error).__name__)";

/// The addresses of a service's replicas on a network, in the order of their numbers.
fn addresses(detail: &AppDetail, service: &str, network: &str) -> Vec<String> {
    let replicas =
        detail.replicas.iter().filter(|replica| replica.replica.service.as_str() == service);
    let found = replicas.filter_map(|replica| replica.addresses.get(&network.into()));
    found.map(ToString::to_string).collect()
}

#[test]
fn multi_network_service_reaches_only_its_networks() {
    let cluster = Cluster::with_images(2, &["python:3.11-slim"]);
    // A JSON string is valid YAML.
    let text = |program: &str| serde_json::to_string(program).expect("it is text");
    let file = FILE.replace("SERVE", &text(SERVER_SCRIPT)).replace("ASK", &text(QUERY_SCRIPT));
    cluster.up("h1", "several", &file, &[]);
    let detail = cluster.ps("h1", "several").expect("it is up");
    let mut replicas = detail.replicas.iter();
    let eager =
        replicas.find(|replica| replica.replica.service.as_str() == "eager").expect("it ran");
    assert_eq!(eager.phase, Some(Phase::Completed), "it connected at once: {eager:?}");

    // A server on each host, and both behind one address.
    for (service, network) in [("db", "backend"), ("vault", "secret")] {
        let own = addresses(&detail, "app", network);
        let names = [service.to_owned(), format!("1.{service}"), format!("2.{service}")];
        let args: Vec<&str> =
            [QUERY_SCRIPT].into_iter().chain(names.iter().map(String::as_str)).collect();
        let answers = python(&cluster, "h1", "app", &args);
        for (name, answer) in names.iter().zip(answers.lines()) {
            let words: Vec<&str> = answer.split(' ').collect();
            assert_eq!((words[0], words[2]), (name.as_str(), own[0].as_str()), "{answer}");
        }
        assert_eq!(answers.lines().count(), names.len(), "{answers}");
        for host in ["h1", "h2"] {
            assert!(python(&cluster, host, service, &[QUERY_SCRIPT, "app"]).starts_with("app "));
        }
    }

    let refused = |host: &str, from: &str, to: &[(&str, &str)]| {
        let to = to.iter().flat_map(|(service, network)| addresses(&detail, service, network));
        let to: Vec<String> = to.collect();
        assert!(!to.is_empty());
        let tried: Vec<&str> =
            [PROBE_SCRIPT].into_iter().chain(to.iter().map(String::as_str)).collect();
        let expected = to.iter().map(|to| format!("{to} ConnectionRefusedError"));
        let found = python(&cluster, host, from, &tried);
        assert_eq!(found, expected.collect::<Vec<_>>().join("\n"), "{from} on {host}");
    };
    let of_app = [("app", "api"), ("app", "backend"), ("app", "secret")];
    refused("h1", "app", &[("stranger", "elsewhere")]);
    for host in ["h1", "h2"] {
        refused(host, "stranger", &of_app);
        refused(host, "db", &[("vault", "secret"), ("app", "api"), ("app", "secret")]);
        refused(host, "vault", &[("db", "backend"), ("app", "api"), ("app", "backend")]);
    }
}

#[test]
fn down_warns_about_a_network_that_docker_refuses_to_remove() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let folder = cluster.compose("page", PAGE);
    let shell = |line: &str| cluster.shell("h1", &folder, line);
    shell("MUSTER up --no-monitor").success();
    shell("docker run -d --name guest --network page_default busybox:1 sleep 1d").success();
    let down = shell("MUSTER down");
    let warning = "network `page_default` stays on host `h1`";
    down.assert_exit(0, warning);

    shell("MUSTER up --no-monitor").success();
    wait_for("the app uses it again", LONG_TIMEOUT, || cluster.page("h1", PORT).is_some());
    shell("MUSTER down && docker rm -f guest").success();
    wait_for("it is removed", LONG_TIMEOUT, || {
        shell("docker network inspect page_default").code == 1
    });
}
