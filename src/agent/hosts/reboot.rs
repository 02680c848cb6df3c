//! Plans and starts the reboot of a host. The host's agent drains it, as in every [shutdown](super::shutdown).

use std::time::Duration;

use super::boot;
use crate::access::audit::AuditChange;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use muster_api::{Action, ApiError, Change, RebootPlan, RebootRequest};
use muster_logic::placement::shutdown::{Outcome, outcomes};
use muster_logic::view::ClusterView;
use muster_model::{Liveness, ReplicaId};
use muster_swarm::Actor;
use muster_views::hosts;

/// Timeout for a host to start its reboot.
const TIMEOUT: Duration = Duration::from_secs(15);

impl Agent {
    /// See [`muster_api::Backend::reboot_host`].
    pub(crate) async fn reboot(
        &self,
        cluster: &Cluster,
        by: &Actor,
        RebootRequest { host, boot_id }: RebootRequest,
    ) -> Result<RebootPlan, ApiError> {
        let plan = cluster.core.on_snapshot(move |core| plan(&core.view(), &host)).await??;
        let Some(boot_id) = boot_id else { return Ok(plan) };
        let result = if plan.id == cluster.host {
            cluster.reboot(&boot_id).await
        } else {
            let answer = cluster.call(&plan.id, &calls::Reboot(boot_id), TIMEOUT).await;
            answer.map_err(ApiError::from)
        };
        let what = format!("node reboot {}", plan.host);
        self.audit_change(by, AuditChange::of(what), &result).await;
        result.map(|()| plan)
    }
}

impl Cluster {
    /// Reboots this machine if its boot id matches.
    pub(crate) async fn reboot(&self, boot_id: &str) -> Result<(), ApiError> {
        let name = &self.settings.name;
        if boot::current().id.as_deref() != Some(boot_id) {
            return Err(ApiError::user(format!("host `{name}` has rebooted in the meantime"))
                .hint("check with `muster host ls` whether it still needs a reboot"));
        }
        boot::reboot().await.map_err(|error| {
            ApiError::cluster(format!("cannot reboot host `{name}`: {error}"))
                .hint("run `systemctl reboot` there")
        })
    }
}

/// Returns the effects of a reboot.
///
/// # Errors
///
/// If the host cannot be rebooted, or any host is down: services may then have no other place to run.
fn plan(view: &ClusterView<'_>, host: &str) -> Result<RebootPlan, ApiError> {
    let (id, found) = hosts::find(view, host)?;
    let name = &found.facts.name;
    for other in view.hosts.values() {
        let state = match other.liveness {
            Liveness::Dead => "down",
            Liveness::Alive | Liveness::Suspect if other.facts.boot.shutting_down => {
                "shutting down"
            }
            Liveness::Alive | Liveness::Suspect => continue,
        };
        let other = &other.facts.name;
        return Err(ApiError::user(format!(
            "cannot reboot `{name}` while host `{other}` is {state}"
        ))
        .hint(format!("wait until `{other}` is back, or remove it if it is gone for good")));
    }
    let boot_id = found.facts.boot.id.clone().ok_or_else(|| {
        let message =
            format!("cannot reboot `{name}`: its agent is older, or is not run by systemd");
        ApiError::user(message)
            .hint("run `muster cluster upgrade`, or `muster agent install` on that host")
    })?;
    let change = |(replica, outcome): (ReplicaId, Outcome)| {
        let (action, reason) = match outcome {
            Outcome::Moves => (Action::Move, "moves to another host first"),
            Outcome::Stops => (Action::Stay, "stops with the host"),
            Outcome::MayFailOver => (
                Action::Stay,
                "stops for a last update of its standby copy, which takes over unless the host is back first",
            ),
            Outcome::LeavesData => (
                Action::Move,
                "stops with the host; after a few seconds, restarts elsewhere without its \
                 anonymous volumes",
            ),
        };
        let (subject, reason) = (replica.to_string(), reason.to_owned());
        Change { action, subject, host: name.clone(), reason, reload: false }
    };
    let changes = outcomes(view, id).into_iter().map(change).collect();
    Ok(RebootPlan { host: name.clone(), id: id.clone(), boot_id, changes })
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::Cluster;

    #[track_caller]
    fn check(change: impl FnOnce(&mut Cluster), expected: &str) {
        let mut cluster = Cluster::new(3);
        cluster.change(2, |facts| facts.boot.id = Some("boot".to_owned()));
        assert_eq!(cluster.look(|view| plan(view, "name2")).unwrap().boot_id, "boot");
        change(&mut cluster);
        let refusal = cluster.look(|view| plan(view, "name2")).unwrap_err();
        assert!(refusal.message.ends_with(expected), "{refusal:?}");
    }

    #[test]
    fn only_one_host_is_down_at_a_time() {
        check(|cluster| cluster.kill(3), "host `name3` is down");
        check(
            |cluster| cluster.change(3, |facts| facts.boot.shutting_down = true),
            "host `name3` is shutting down",
        );
    }

    #[test]
    fn reboot_is_refused_if_the_agent_would_not_restart() {
        check(|cluster| cluster.change(2, |facts| facts.boot.id = None), "not run by systemd");
    }
}
