//! An init container that waits for the services in `depends_on`.
//!
//! The name of a headless Service only resolves while one of its pods is ready, so a DNS lookup is enough, and the pod
//! needs no access to the API.

use super::task::Task;
use super::{container, probes};
use crate::draft::Draft;
use crate::migration::HELPER_IMAGE;
use crate::network::services;
use crate::object::{Capabilities, Container, SecurityContext};
use crate::service::replicas;
use crate::unit::{Unit, Units};
use muster_compose::project::DependsOnCondition;

/// The id of the user `nobody`.
const NOBODY_UID: u64 = 65_534;
/// Timeout for a dependency that only has to start: it may never get ready, or need the pod that waits.
const START_TIMEOUT_SECONDS: u64 = 120;
/// The same for a job, which gets no second attempt.
const JOB_START_TIMEOUT_SECONDS: u64 = 600;
/// Time for the pod of an optional dependency to start, before its checks count.
const OPTIONAL_GRACE_SECONDS: u64 = 30;

/// Looks up the absolute name, as a wildcard in another search domain would always answer. The exit code of BusyBox's
/// `nslookup` does not tell whether there was an answer.
const FUNCTIONS: &str = r#"trap 'exit 1' TERM
while read -r key first _; do [ "$key" != search ] || domain=$first; done </etc/resolv.conf
resolve() { if command -v getent >/dev/null; then getent hosts "$1"; else nslookup "$1" | grep '^Name:'; fi; }
wait_for() { # NAME [TIMEOUT]
  echo "waiting for $1"
  until resolve "$1.$domain." || [ "$waited" -ge "${2:-2147483647}" ]; do sleep 1; waited=$((waited + 1)); done
}
waited=0
"#;

/// The container that waits before a unit starts, in a pod with these services.
pub(super) fn convert(
    draft: &mut Draft<'_>,
    units: &Units,
    pod_services: &[&Unit],
    unit: &Unit,
) -> Option<Container> {
    let main = pod_services.first()?;
    let (mut waits, mut images) = (Vec::new(), vec![unit]);
    for (key, wanted) in &unit.service.depends_on {
        let Some(other) = units
            .get(key)
            .filter(|_| wanted.condition != DependsOnCondition::CompletedSuccessfully)
        else {
            continue;
        };
        let path = format!("depends_on.{key}.condition");
        let needs_health = wanted.condition == DependsOnCondition::Healthy;
        if pod_services.iter().any(|pod_service| pod_service.key == *key) {
            if needs_health {
                draft.ignored(
                    unit,
                    &path,
                    format!("`{key}` is in the same pod: both start together"),
                    "",
                );
            }
            continue;
        }
        if other.task != Task::LongRunning || replicas(&other.service) == 0 {
            draft.ignored(
                unit,
                &path,
                format!("nothing waits for `{key}`, as it does not keep running"),
                "",
            );
            continue;
        }
        let check = draft.health_check(other);
        let has_probe = check.is_some() || other.service.other.contains_key("x-health");
        let timeout = match (wanted.required, needs_health) {
            (false, _) => Some(
                check
                    .as_ref()
                    .map_or(0, probes::seconds_until_unhealthy)
                    .saturating_add(OPTIONAL_GRACE_SECONDS),
            ),
            (true, true) => None,
            (true, false) if main.task == Task::LongRunning => Some(START_TIMEOUT_SECONDS),
            (true, false) => Some(JOB_START_TIMEOUT_SECONDS),
        };
        if needs_health && !has_probe {
            let reason = format!(
                "the health check of `{key}` is unknown, so the pod only waits until it runs"
            );
            draft.approximated(
                unit,
                &path,
                reason,
                "pull its image and export again, or add a `healthcheck`",
            );
        } else if let Some(seconds) = timeout {
            let state = if has_probe { "is healthy" } else { "runs" };
            let reason = format!("the pod waits until `{key}` {state}, for at most {seconds} s");
            draft.approximated(unit, &path, reason, "");
        }
        let waiting = pod_services.iter().map(|pod_service| pod_service.key.clone());
        waits.push((timeout, services::ready_name(draft, units, other, waiting)));
        images.extend(wanted.required.then_some(other));
    }
    if pod_services.iter().any(|pod_service| pod_service.key == unit.key)
        && services::needs_own_name(draft, unit)
        && !services::is_own_hostname(draft, main)
    {
        waits.push((Some(START_TIMEOUT_SECONDS), main.name.clone()));
    }
    if waits.is_empty() {
        return None;
    }
    // Timeouts count from the start of the container, so that they do not add up.
    let calls = waits.iter().map(|(timeout, name)| match timeout {
        Some(seconds) => format!("wait_for {name} {seconds}\n"),
        None => format!("wait_for {name}\n"),
    });
    let script = format!("{FUNCTIONS}{}", calls.collect::<String>());
    let with_tools = images.into_iter().find(|unit| draft.image(unit).can_resolve);
    Some(Container {
        name: draft.names.unique_for("pod", &format!("{}-wait", unit.name), "/init"),
        image: with_tools
            .map_or_else(|| HELPER_IMAGE.to_owned(), |unit| container::image(draft, unit)),
        image_pull_policy: with_tools.and_then(|unit| container::pull_policy(draft, unit)),
        command: Some(["/bin/sh", "-c", &script].map(str::to_owned).into()),
        security_context: Some(SecurityContext {
            run_as_user: Some(NOBODY_UID),
            run_as_non_root: Some(true),
            read_only_root_filesystem: Some(true),
            allow_privilege_escalation: Some(false),
            capabilities: Some(Capabilities { add: Vec::new(), drop: vec!["ALL".to_owned()] }),
            ..SecurityContext::default()
        }),
        helper_of: Some(unit.name.clone()),
        ..Container::default()
    })
}
