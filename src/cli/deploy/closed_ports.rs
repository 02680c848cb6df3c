//! Replicas that publish ports, but listen on none. The cluster counts them as ready if their check passes, or
//! after a minute, but no command may report that the app serves.

use std::time::Duration;

use muster_api::{AppDetail, ReplicaView, ServiceView};
use muster_model::{Past, Protocol, PublishedPort};

use crate::errors::{CliError, ErrorMessage, Kind};
use crate::ui::show;

/// Age after which a replica is unlikely to open a port any more.
const AGE_MAX: Duration = Duration::from_secs(600);
/// Time in which hosts report a port that was added to a running container.
const PROBE_DELAY: Duration = Duration::from_secs(2);

/// Returns the service of a current replica if clients reach it only over TCP.
fn public_service<'d>(detail: &'d AppDetail, replica: &ReplicaView) -> Option<&'d ServiceView> {
    let service = detail
        .services
        .iter()
        .find(|it| replica.current && it.service == replica.replica.service)?;
    let is_tcp = service.ports.iter().all(|port| port.protocol == Protocol::Tcp);
    (is_tcp && !(service.ports.is_empty() && service.urls.is_empty())).then_some(service)
}

/// Returns the replicas with closed ports that are at most `age` old.
fn replicas(detail: &AppDetail, age: Duration) -> impl Iterator<Item = &ReplicaView> {
    detail.replicas.iter().filter(move |it| {
        it.past.listens_nowhere()
            && it.age_seconds <= age.as_secs()
            && public_service(detail, it).is_some()
    })
}

/// Returns true if a host may still report the ports that a service had before a command began.
pub(super) fn may_be_outdated(detail: &AppDetail, waited: Duration) -> bool {
    let is_outdated = |replica: &ReplicaView| {
        let Past { open_ports, closed_ports, .. } = &replica.past;
        let ports = public_service(detail, replica).map_or(&[][..], |service| &service.ports);
        let is_known = |port: &PublishedPort| {
            open_ports.contains(&port.target) || closed_ports.contains(&port.target)
        };
        !open_ports.is_empty() && !ports.is_empty() && !ports.iter().any(is_known)
    };
    waited < PROBE_DELAY && detail.replicas.iter().any(is_outdated)
}

/// Describes each replica with closed ports that is at most `age` old.
pub(super) fn complaints(detail: &AppDetail, age: Duration) -> Vec<ErrorMessage> {
    let complaint = |replica: &ReplicaView| {
        let ports =
            Vec::from_iter(replica.past.closed_ports.iter().map(u16::to_string)).join(" or ");
        let (name, service) = (show::replica_name(replica), &replica.replica.service);
        ErrorMessage {
            message: format!(
                "replica `{name}` is running, but accepts no connections on port {ports}"
            ),
            hint: Some(format!(
                "make `{service}` listen on 0.0.0.0, or correct its `ports`; if it opens them only on demand, give it \
                 a `ready` check in `x-health`"
            )),
        }
    };
    replicas(detail, age).map(complaint).collect()
}

/// Returns the final result for an otherwise ready app, or `None` if a port may still open.
pub(super) fn result(detail: &AppDetail, age: Duration) -> Option<Result<(), CliError>> {
    if replicas(detail, age.min(AGE_MAX)).next().is_some() {
        return None;
    }
    let error = CliError { kind: Kind::User, complaints: complaints(detail, age), excerpt: None };
    Some(if error.complaints.is_empty() { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::fake::samples;

    fn detail(age_seconds: u64, urls: &[&str]) -> AppDetail {
        let mut replica = ReplicaView { age_seconds, ..samples::replica("web", 1) };
        replica.past.closed_ports.insert(80);
        let urls = urls.iter().map(|url| (*url).to_owned()).collect();
        samples::detail(vec![replica], vec![ServiceView { urls, ..samples::service("web", 1) }])
    }

    #[test]
    fn site_that_listens_nowhere_is_awaited_and_then_fails() {
        assert!(result(&detail(90, &["https://shop.lan"]), Duration::MAX).is_none());
        let late = result(&detail(601, &["https://shop.lan"]), Duration::MAX);
        let error = late.expect("it is over").expect_err("it does not serve");
        assert!(error.complaints[0].message.ends_with("accepts no connections on port 80"));
    }

    #[test]
    fn private_ports_and_older_replicas_hold_nothing_up() {
        assert!(matches!(result(&detail(90, &[]), Duration::MAX), Some(Ok(()))));
        let older = result(&detail(90, &["https://shop.lan"]), Duration::from_secs(5));
        assert!(matches!(older, Some(Ok(()))));
    }
}
