//! `x-docker-api`: what a mounted Docker socket is.

use std::sync::LazyLock;

use super::format::Format;
use super::scalars::choice;
use crate::scope::Scope;
use crate::verdict::Verdict;
use muster_model::{ContainerSpec, DockerSocket, Mount, MountSource, clean_path, split_reference};

/// Name of the key.
pub const KEY: &str = "x-docker-api";

/// Images that discover or monitor containers, by the last part of their name.
const READERS: [&str; 18] = [
    "acme-companion",
    "autokuma",
    "caddy-docker-proxy",
    "docker-gen",
    "docker-socket-proxy",
    "dockerproxy",
    "dozzle",
    "flame",
    "glance",
    "homarr",
    "homepage",
    "letsencrypt-nginx-proxy-companion",
    "nginx-proxy",
    "prometheus",
    "socket-proxy",
    "tinyauth",
    "traefik",
    "uptime-kuma",
];
/// Images that replace containers.
const UPDATERS: [&str; 6] =
    ["dockcheck", "ouroboros", "tugtainer", "watchtower", "whats-up-docker", "wud"];
/// Images that restart unhealthy containers.
const HEALERS: [&str; 2] = ["autoheal", "deunhealth"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Cluster,
    ReadOnly,
    Host,
}

pub(crate) static FORMAT: LazyLock<Format<Mode>> = LazyLock::new(|| {
    choice(
        "a kind of Docker socket",
        &[("cluster", Mode::Cluster), ("read-only", Mode::ReadOnly), ("host", Mode::Host)],
    )
    .describe("what a mounted Docker socket shows and allows")
});

/// Returns the socket that the containers of a service get from muster, and notes which one applies.
pub(crate) fn convert(scope: &mut Scope<'_>, container: &ContainerSpec) -> Option<DockerSocket> {
    let chosen = FORMAT.of_service(KEY, scope);
    let n_sockets = container.mounts.iter().filter(|mount| mount.is_docker_socket()).count();
    let has_folder = container.mounts.iter().any(contains_socket);
    let is_misplaced = match chosen {
        Some(Mode::Cluster) => n_sockets == 0,
        Some(Mode::ReadOnly) => n_sockets != 1 || has_folder,
        Some(Mode::Host) | None => false,
    };
    if is_misplaced {
        let reason = "the service has to mount the socket once, and no folder that contains it";
        scope.refused(KEY, reason, "use `/var/run/docker.sock:/var/run/docker.sock` in `volumes`");
    }
    if is_misplaced || n_sockets == 0 && !has_folder {
        return None;
    }
    let program = split_reference(&container.image).0.rsplit('/').next().unwrap_or_default();
    let is_per_host = is_per_host(program, container);
    let mode = chosen.unwrap_or(if n_sockets > 0 && READERS.contains(&program) && !is_per_host {
        Mode::Cluster
    } else {
        Mode::Host
    });
    if UPDATERS.contains(&program) && mode != Mode::ReadOnly {
        let reason = format!(
            "`{program}` replaces containers without muster: no rolling update, no rollback, and only on its own host"
        );
        scope.approximated("image", reason, "update with `muster pull` and `muster up` instead");
    }
    if HEALERS.contains(&program) && mode != Mode::ReadOnly {
        let reason = format!(
            "`{program}` also restarts healthy containers that were paused for a standby copy or a local copy"
        );
        scope.approximated(
            "image",
            reason,
            "remove it; muster restarts unhealthy containers itself",
        );
    }
    let (socket, reason, remedy) = match mode {
        Mode::Cluster => (
            Some(DockerSocket::Cluster),
            "shows the containers of all hosts, and controls those of its own (`x-docker-api: cluster`)",
            "use `read-only` if the program only reads",
        ),
        Mode::ReadOnly => (
            Some(DockerSocket::ReadOnly),
            "shows the containers of all hosts, and allows no changes (`x-docker-api: read-only`)",
            "use `cluster` if the program needs environment values, or controls containers",
        ),
        Mode::Host => (
            None,
            "only shows the containers of its own host (`x-docker-api: host`)",
            "use `cluster` to show all hosts",
        ),
    };
    let verdict = if chosen.is_none() && socket.is_none() && n_sockets > 0 && !is_per_host {
        Verdict::Approximated
    } else {
        Verdict::Done
    };
    scope.note("volumes", verdict, format!("the Docker socket {reason}"), remedy);
    socket
}

/// Returns true for a program that collects the containers of other hosts through agents of its own, and would list each
/// one several times.
fn is_per_host(program: &str, container: &ContainerSpec) -> bool {
    let has_agents = |word: &String| word == "agent" || word.starts_with("--remote-");
    let has_variable = ["DOZZLE_REMOTE_AGENT", "DOZZLE_REMOTE_HOST"]
        .iter()
        .any(|name| container.environment.get(*name).is_some_and(|value| !value.is_empty()));
    match program {
        "dozzle" => has_variable || container.command.iter().flatten().any(has_agents),
        _ => program.starts_with("beszel-agent"),
    }
}

fn contains_socket(mount: &Mount) -> bool {
    let MountSource::Bind { path, .. } = &mount.source else { return false };
    matches!(clean_path(path).as_str(), "/" | "/run" | "/var/run")
}
