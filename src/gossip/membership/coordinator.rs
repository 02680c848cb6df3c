//! Chooses the coordinator of each app by rendezvous hashing (Thaler, Ravishankar 1998): the first live host in the
//! app's order. All hosts agree without communication, and when a host dies, only its own apps get another coordinator.

pub use muster_model::weight;
use muster_model::{AppName, HostId};

/// Returns the coordinator of `app` among the `live` hosts.
pub fn coordinator<'a>(
    app: &AppName,
    live: impl Iterator<Item = &'a HostId>,
) -> Option<&'a HostId> {
    live.max_by_key(|host| (weight(app.as_str(), host), *host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_failure_reassigns_only_its_apps() {
        let hosts: Vec<HostId> = (0..10).map(|n| HostId::new(format!("h{n}"))).collect();
        let dead = &hosts[3];
        for n in 0..200 {
            let app = AppName::new(format!("app{n}"));
            let before = coordinator(&app, hosts.iter()).unwrap();
            let after = coordinator(&app, hosts.iter().filter(|host| *host != dead)).unwrap();
            assert!(before == after || before == dead, "{app} moved from {before} to {after}");
        }
    }
}
