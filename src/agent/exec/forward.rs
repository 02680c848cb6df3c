//! Forwards connections from users to ports of a replica on this host. New connections need a ready replica; existing
//! ones stay open until the program closes them.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::KEEPALIVE_INTERVAL;
use crate::errors::not_found;
use crate::event_loop::core_handle::{CoreHandle, stopping};
use muster_api::tunnel::{bytes_over, serve};
use muster_api::{ApiError, Frame, Frames};
use muster_logic::core::Core;
use muster_logic::view::ClusterView;
use muster_model::{Phase, ReplicaId, ReplicaStatus};

/// Timeout for connecting to a container of this host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct ForwardSession {
    pub(super) core: CoreHandle,
    pub(super) replica: ReplicaId,
    /// Whether new connections need a ready replica, not just a running one.
    pub(super) ready: bool,
    /// Data from the user. Ends when the user disconnects.
    pub(super) input: Frames,
    /// Data for the user. Closed when the user disconnects.
    pub(super) output: mpsc::Sender<Result<Frame, ApiError>>,
    /// Cancelled when the agent stops.
    pub(super) stop: CancellationToken,
}

/// Forwards connections until the user disconnects or the agent stops.
pub(super) async fn forward(forwarding: ForwardSession) {
    let ForwardSession { core, replica, ready, input, output, stop } = forwarding;
    if output.send(Ok(Frame::Begun)).await.is_err() {
        return;
    }
    let session = bytes_over(input, output.clone(), |bytes| Ok(Frame::Output(bytes)));
    let alive = async {
        loop {
            sleep(KEEPALIVE_INTERVAL).await;
            if output.send(Ok(Frame::Alive)).await.is_err() {
                return;
            }
        }
    };
    let last = tokio::select! {
        served = serve(session, |port| connect(&core, (&replica, ready), port)) => match served {
            Ok(()) => Frame::Ended(0),
            Err(error) => Frame::Failed(ApiError::cluster(format!("the session broke: {error}"))),
        },
        () = alive => return,
        () = output.closed() => return,
        () = stop.cancelled() => Frame::Failed(stopping()),
    };
    // If the client is too slow to receive this, it still sees the connection close.
    let _ = output.try_send(Ok(last));
}

async fn connect(
    core: &CoreHandle,
    (replica, ready): (&ReplicaId, bool),
    port: u16,
) -> Result<TcpStream, ApiError> {
    let wanted = replica.clone();
    let address = core.query(move |core: &Core| address(&core.view(), &wanted, ready)).await??;
    let ReplicaId { service, index, .. } = replica;
    let failed = |why: String| {
        let message = format!("cannot connect to port {port} of `{service}/{index}`: {why}");
        ApiError::user(message)
            .hint("check that the program listens on this port, and not only on 127.0.0.1")
    };
    match timeout(CONNECT_TIMEOUT, TcpStream::connect((address, port))).await {
        Ok(Ok(tcp)) => {
            // Send small packets immediately, for interactive protocols.
            let _ = tcp.set_nodelay(true);
            Ok(tcp)
        }
        Ok(Err(error)) => Err(failed(error.to_string())),
        Err(_) => Err(failed(format!("no response within {} s", CONNECT_TIMEOUT.as_secs()))),
    }
}

/// Returns the address of a replica on this host.
///
/// # Errors
///
/// `NotFound` if it is not running here, or not `ready` if that is required.
fn address(view: &ClusterView<'_>, replica: &ReplicaId, ready: bool) -> Result<IpAddr, ApiError> {
    let ReplicaId { app, service, index } = replica;
    let local_status = |wanted: &ReplicaId| -> Option<&ReplicaStatus> {
        let statuses = view.statuses_of(view.me).filter(|status| status.replica == *wanted);
        let statuses = statuses.filter(|status| status.phase == Phase::Running);
        statuses.filter(|status| status.ready || !ready).max_by_key(|status| status.generation)
    };
    let status = local_status(replica).ok_or_else(|| {
        let required = if ready { "ready" } else { "running" };
        let message = format!("replica {index} of `{service}` is not {required}");
        not_found(message, format!("run `muster ps {service}` to see its state"))
    })?;
    let revision = view.state.winner(app);
    let deployment = revision.and_then(|revision| revision.deployment(service));
    // `network_mode: service:x`.
    let main = deployment.and_then(|deployment| deployment.joins.as_ref());
    let main = main.map(|main| ReplicaId { service: main.clone(), ..replica.clone() });
    let (status, service) = match &main {
        Some(main) => (local_status(main).unwrap_or(status), &main.service),
        None => (status, service),
    };
    if let Some(address) = status.addresses.values().next() {
        return Ok((*address).into());
    }
    let deployment = revision.and_then(|revision| revision.deployment(service));
    let mode = deployment.and_then(|deployment| deployment.container.network_mode.as_deref());
    if mode == Some("host") {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    Err(ApiError::user(format!("service `{service}` has no network")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::{Cluster, deployment, revision};

    /// Checks the address of replica 1, first for clients that need a ready replica, then for clients that accept any
    /// running one.
    #[track_caller]
    fn check(cluster: &Cluster, service: &str, expected: [&str; 2]) {
        let replica = ReplicaId { app: "shop".into(), service: service.into(), index: 1 };
        let found = [true, false].map(|ready| {
            cluster.look(|view| match address(view, &replica, ready) {
                Ok(address) => address.to_string(),
                Err(error) => error.message,
            })
        });
        assert_eq!(found, expected);
    }

    #[test]
    fn connections_need_a_ready_replica_with_a_network() {
        let mut cluster = Cluster::new(1);
        let mut host = deployment("host", 1);
        host.container.network_mode = Some("host".to_owned());
        let mut none = deployment("none", 1);
        none.container.network_mode = Some("none".to_owned());
        let mut joins = deployment("joins", 1);
        joins.joins = Some("web".into());
        let web = deployment("web", 1);
        let all = [("web", web), ("host", host), ("none", none), ("joins", joins)];
        cluster.submit(revision(1, &all));
        cluster.settle();
        let set_addresses = |status: &mut ReplicaStatus| {
            status.addresses.clear();
            if status.replica.service.as_str() == "web" {
                status.addresses.insert("default".into(), Ipv4Addr::new(10, 208, 0, 5));
            }
        };
        cluster.report(set_addresses);
        check(&cluster, "web", ["10.208.0.5"; 2]);
        check(&cluster, "joins", ["10.208.0.5"; 2]);
        check(&cluster, "host", ["127.0.0.1"; 2]);
        check(&cluster, "none", ["service `none` has no network"; 2]);
        cluster.report(|status| {
            set_addresses(status);
            status.ready = false;
        });
        check(&cluster, "web", ["replica 1 of `web` is not ready", "10.208.0.5"]);
        cluster.report(|status| status.phase = Phase::Stopping);
        let messages = ["replica 1 of `web` is not ready", "replica 1 of `web` is not running"];
        check(&cluster, "web", messages);
    }
}
