//! Image builds with BuildKit on real engines.

use std::collections::BTreeSet;

use futures_util::StreamExt;
use muster::api::client::Client;
use muster::docker::api::DockerApi;
use muster::docker::contract::{Base, Programs, run_builds};
use muster::docker::{Answer, BuildEvent, BuildImage, BuildInput, BuildKitOptions};

use crate::support::{Cluster, LONG_TIMEOUT, Lab, SHORT_TIMEOUT, wait_for};

const SHOP: &str = r#"
services:
  web:
    build:
      context: .
      secrets: [token]
      ssh: [default=./agent.sock]
      labels: { team: shop }
    command: sleep 100000
    stop_signal: SIGKILL
secrets:
  token: { file: ./token }
"#;

/// Reads a secret and the list of keys of an SSH agent.
const DOCKERFILE: &str = r#"
FROM python:3.11-slim AS base
ARG TARGETARCH
RUN --mount=type=cache,target=/cache test -n "$TARGETARCH"
FROM base
COPY ask.py /ask.py
RUN --mount=type=secret,id=token --mount=type=ssh python3 /ask.py > /result
"#;

const ASK: &str = r#"
import os, socket
agent = socket.socket(socket.AF_UNIX)
agent.connect(os.environ["SSH_AUTH_SOCK"])
agent.sendall(b"\0\0\0\1\x0b")
answer = agent.recv(9)
print(len(open("/run/secrets/token").read()), int.from_bytes(answer[5:9], "big"))
"#;

/// A fake SSH agent that lists seven keys.
const FAKE_SSH_AGENT: &str = r#"
import socket
listener = socket.socket(socket.AF_UNIX)
listener.bind("agent.sock")
listener.listen()
while True:
    client = listener.accept()[0]
    while client.recv(5) == b"\0\0\0\1\x0b":
        client.sendall(b"\0\0\0\5\x0c\0\0\0\7")
"#;

#[test]
fn up_builds_with_secrets_and_an_ssh_agent() {
    let cluster = Cluster::with_images(1, &["python:3.11-slim"]);
    let folder = cluster.compose("shop", SHOP);
    for (name, text) in [
        ("Dockerfile", DOCKERFILE),
        ("ask.py", ASK),
        ("agent.py", FAKE_SSH_AGENT),
        ("token", "open sesame"),
    ] {
        std::fs::write(folder.join(name), text).expect("the folder is ours");
    }
    std::fs::write(folder.join(".dockerignore"), "*\n!ask.py\n").expect("the folder is ours");
    cluster.spawn_in("h1", "ssh-agent", &folder, &["python3", "agent.py"]);
    wait_for("the SSH agent listens", SHORT_TIMEOUT, || folder.join("agent.sock").exists());
    // Context, secret and SSH agent are on the operator's machine, and the builder on a host.
    let token = cluster.muster("h1", &["access", "invite", "anna"]).success();
    cluster.operator(&folder, &format!("MUSTER context add lab {token}")).success();
    let up = cluster.operator(&folder, "MUSTER --context lab up");
    up.assert_exit(0, "RUN --mount=type=secret");
    assert!(!up.stderr.contains("sesame"), "{up:?}");
    let read = cluster.muster_in("h1", &folder, &["exec", "-T", "web", "cat", "/result"]);
    assert_eq!(read.success(), "11 7");

    std::fs::write(folder.join("ask.py"), "import sys\nprint('no luck', file=sys.stderr)\nexit(7)")
        .expect("the folder is ours");
    let failed = cluster.muster_in("h1", &folder, &["up", "-q"]);
    assert_eq!(failed.code, 1);
    for message in
        ["RUN --mount=type=secret", "no luck", "cannot build service `web`", "exit code: 7"]
    {
        assert!(failed.stderr.contains(message), "{message}: {failed:?}");
    }
}

const SITE: &str = r#"
services:
  site:
    build: { context: ., dockerfile_inline: "FROM busybox:1\nRUN echo hello >/page" }
    command: sleep 100000
    stop_signal: SIGKILL
    deploy: { placement: { constraints: [node.labels.web == yes] } }
"#;

#[test]
fn built_image_survives_the_loss_of_its_host() {
    let cluster = Cluster::bare(2);
    cluster.start_agent("h1");
    cluster.start_agent_with("h2", &["--keep-images", "1s"]);
    cluster.init_and_join(&[]);
    cluster.load("h1", &["busybox:1"]);
    let folder = cluster.compose("shop", SITE);
    cluster.shell("h1", &folder, "MUSTER host label h1 web=yes && MUSTER up").success();
    let has_image = || !cluster.docker("h2", &["images", "-q", "shop-site"]).is_empty();
    wait_for("the other host has the image", LONG_TIMEOUT, has_image);
    cluster.control(&["kill", "h1"]);
    // Cleanup runs several times meanwhile.
    cluster.await_alive("h2", 1);
    cluster.muster("h2", &["host", "label", "h2", "web=yes"]).success();
    wait_for("it runs on the other host", LONG_TIMEOUT, || {
        cluster.containers("h2", "site").len() == 1
    });
}

/// Hosts of different platforms need an image each.
#[test]
fn image_is_built_on_another_host() {
    let cluster = Cluster::form(2);
    cluster.load("h2", &["busybox:1"]);
    let (root, _) = cluster.docker_socket("h1");
    let client = Client::new(root.join("run/muster.sock"));
    let dockerfile = "FROM busybox:1\nRUN --mount=type=secret,id=token,required=true \
                      wc -c < /run/secrets/token > /length\n";
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(dockerfile.len() as u64);
    header.set_mode(0o644);
    tar.append_data(&mut header, "Dockerfile", dockerfile.as_bytes()).expect("it is in memory");
    let tar = tar.into_inner().expect("it is in memory");
    let built = async {
        let nodes = client.nodes().await.expect("the agent responds");
        let other = nodes.into_iter().find(|node| node.name == "h2").expect("it is a member");
        let secrets = BTreeSet::from(["token".to_owned()]);
        let kit = BuildKitOptions { secrets, ..BuildKitOptions::default() };
        let build = BuildImage { reference: "far:1".to_owned(), kit, ..BuildImage::default() };
        let mut events = client.build(build, Some(other.id)).await.expect("the build starts");
        while let Some(event) = events.next().await {
            if let BuildEvent::Ask(ask) = event.expect("the build succeeds") {
                let bytes = match ask.wanted {
                    BuildInput::BuildContext => tar.clone(),
                    BuildInput::Secret(_) => b"open sesame".to_vec(),
                    other => panic!("the build needs no {other}"),
                };
                for answer in [Answer::Piece(bytes.into()), Answer::End] {
                    ask.output.send(answer).await.expect("the build is waiting");
                }
            }
        }
    };
    tokio::runtime::Runtime::new().expect("there are threads").block_on(built);
    assert_eq!(cluster.docker("h2", &["run", "--rm", "far:1", "cat", "/length"]), "11");
    assert_eq!(cluster.docker("h1", &["images", "-q", "far:1"]), "");
}

#[test]
fn real_builder_keeps_the_contract() {
    let lab = Lab::start(1);
    lab.load("h1", &["busybox:1"]);
    let (root, socket) = lab.docker_socket("h1");
    let engine = DockerApi::connect_below(&root, &socket).expect("it is a unix socket");
    let base = Base {
        image: "busybox:1".to_owned(),
        prefix: "builds".to_owned(),
        pool: "10.200.0.0/16".parse().expect("a network"),
        programs: Programs::Real,
    };
    let runtime = tokio::runtime::Runtime::new().expect("there are threads");
    let outcomes = runtime.block_on(run_builds(&engine, &base));
    let broken =
        outcomes.iter().filter_map(|outcome| Some((outcome.name, outcome.result.as_ref().err()?)));
    let broken: Vec<String> = broken.map(|(name, error)| format!("{name}: {error}")).collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn build_cache_is_removed_with_old_images_and_by_prune() {
    const FILE: &str = "services: {web: {build: ., command: sleep 9999, stop_signal: SIGKILL}}";
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let folder = cluster.compose("shop", FILE);
    let shell = |line: &str| cluster.shell("h1", &folder, line).success();
    // Only the cache has the first stage.
    let dockerfile = "FROM busybox:1 AS first\nARG N\nRUN head -c 30000000 /dev/urandom >/big\n\
                      FROM busybox:1\nCOPY --from=first /bin/true /true\n";
    std::fs::write(folder.join("Dockerfile"), dockerfile).expect("the folder is ours");
    let has_cache = || {
        let usage = shell("docker system df -v");
        usage.split("Build cache usage").nth(1).expect("Docker lists it").contains(" 30MB ")
    };

    shell("MUSTER build --build-arg N=1");
    for (option, is_kept) in [("--dry-run", true), ("--yes", false)] {
        let listed = shell(&format!("MUSTER image prune {option} 2>&1"));
        let is_right = listed.contains("h1: build cache (3") && has_cache() == is_kept;
        assert!(is_right, "{listed}\n{}", shell("docker system df -v"));
    }

    shell("MUSTER build --build-arg N=2");
    assert!(has_cache());
    cluster.control(&["stop", "h1", "agent", "TERM"]);
    cluster.start_agent_with("h1", &["--keep-images", "2s"]);
    wait_for("the cache is removed", LONG_TIMEOUT, || !has_cache());
}
