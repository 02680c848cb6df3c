//! `muster wait`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::json;

use super::{down, ps};
use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::follow::{POLL_INTERVAL, RESPONSE_TIMEOUT, is_transient};
use crate::deploy::submit::Wait;
use crate::deploy::{failures, load};
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::show;
use muster_api::{AppDetail, ReplicaView, ServiceView};
use muster_model::{AppName, Held, Phase};

/// Wait until the containers of services exit
///
/// Prints their exit codes and returns the first one that is not 0. A container that exits and restarts also counts.
#[derive(Debug, clap::Args)]
pub(crate) struct WaitArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Remove the app when the first container exits
    #[arg(long)]
    down_project: bool,
    /// Service names
    #[arg(value_name = "SERVICE", required = true)]
    services: Vec<String>,
}

/// Maximum time for removing the app.
const DOWN_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) async fn run(args: WaitArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    context.set_interrupt_hint("the containers keep running");
    let code = await_exits(&app, &args.services, args.down_project, context).await?;
    if args.down_project {
        context.set_interrupt_hint(failures::status_hint(&app));
        down::remove(&app, false, Wait::Ready(DOWN_TIMEOUT), &context.without_json()).await?;
    }
    Ok(if code == 0 { Outcome::Done } else { Outcome::Exited(code) })
}

/// Waits until all replicas of these services have exited, or one of them if `any` is set. Returns the first exit code
/// that is not 0.
///
/// # Errors
///
/// If the app or a service does not exist, or the agent does not respond.
pub(crate) async fn await_exits(
    app: &AppName,
    services: &[String],
    any: bool,
    context: &Context,
) -> Result<u8, CliError> {
    let client = context.client();
    let mut last_heard = Instant::now();
    let mut first: Option<AppDetail> = None;
    let mut exit_codes: BTreeMap<String, i64> = BTreeMap::new();
    loop {
        match client.app(app).await {
            Ok(mut detail) => {
                last_heard = Instant::now();
                ps::retain_services(&mut detail, services)?;
                let before = first.get_or_insert_with(|| detail.clone());
                for replica in &detail.replicas {
                    let name = show::replica_name(replica);
                    let Some(code) = exit_code_since(before, replica) else { continue };
                    if exit_codes.insert(name.clone(), code).is_none() {
                        print_exit(&name, code, context)?;
                    }
                }
                if have_all_exited(&detail, &exit_codes) || any && !exit_codes.is_empty() {
                    let code =
                        exit_codes.values().copied().find(|code| *code != 0).unwrap_or_default();
                    return Ok(u8::try_from(code).unwrap_or(1));
                }
            }
            Err(error)
                if first.is_some()
                    && is_transient(&error)
                    && last_heard.elapsed() < RESPONSE_TIMEOUT => {}
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn print_exit(replica: &str, code: i64, context: &Context) -> Result<(), CliError> {
    let printed = match context.json {
        true => context.printer.json_line(&json!({ "replica": replica, "exit_code": code })),
        false => context.printer.data(&format!("`{replica}` exited with code {code}")),
    };
    match printed {
        // The exit code matters even if nobody reads the output.
        Err(error) if error.kind == Kind::BrokenPipe => Ok(()),
        printed => printed,
    }
}

/// Returns true if all replicas are in `exit_codes`. A service that was just deployed has no replicas until it is
/// planned.
fn have_all_exited(detail: &AppDetail, exit_codes: &BTreeMap<String, i64>) -> bool {
    let is_planned = |service: &ServiceView| {
        let has_replicas =
            detail.replicas.iter().any(|replica| replica.replica.service == service.service);
        has_replicas || service.wanted == 0 || service.held.is_some()
    };
    let has_exited = |replica: &ReplicaView| exit_codes.contains_key(&show::replica_name(replica));
    detail.services.iter().all(is_planned) && detail.replicas.iter().all(has_exited)
}

/// Returns the exit code of a replica that has exited since `before`, or that is not running.
fn exit_code_since(before: &AppDetail, now: &ReplicaView) -> Option<i64> {
    let was = before.replicas.iter().find(|replica| replica.replica == now.replica);
    let restarted = was.is_some_and(|was| now.restarts > was.restarts);
    let has_ended = match now.phase {
        _ if now.held.is_some_and(Held::is_stopped) => true,
        // The result of an older version is not that of the version that replaces it.
        Some(Phase::Completed | Phase::Failed | Phase::Backoff) => {
            now.current || was.is_some_and(|was| was.phase == Some(Phase::Running))
        }
        Some(
            Phase::Pending | Phase::Pulling | Phase::Starting | Phase::Running | Phase::Stopping,
        )
        | None => restarted,
    };
    // Hosts with an older version do not report the code.
    let default = i64::from(now.phase != Some(Phase::Completed) && now.held.is_none());
    // It may be running again.
    has_ended.then(|| now.exit_code.or(now.past.last_exit).unwrap_or(default))
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::fake::samples;

    #[test]
    fn restarted_container_reports_its_last_exit_code() {
        let before = samples::detail(vec![samples::replica("web", 1)], Vec::new());
        let mut now = samples::replica("web", 1);
        assert_eq!(exit_code_since(&before, &now), None);
        (now.restarts, now.past.last_exit) = (1, Some(3));
        assert_eq!(exit_code_since(&before, &now), Some(3));
        (now.phase, now.exit_code) = (Some(Phase::Backoff), Some(4));
        assert_eq!(exit_code_since(&before, &now), Some(4), "it has exited again");
    }

    #[test]
    fn crash_with_an_unknown_code_is_a_failure() {
        let before = samples::detail(vec![samples::replica("web", 1)], Vec::new());
        let now = ReplicaView { phase: Some(Phase::Backoff), ..samples::replica("web", 1) };
        assert_eq!(exit_code_since(&before, &now), Some(1));
    }

    #[test]
    fn earlier_exit_of_a_replaced_container_is_ignored() {
        let old = ReplicaView {
            phase: Some(Phase::Completed),
            current: false,
            ..samples::replica("tests", 1)
        };
        let before = samples::detail(vec![old.clone()], Vec::new());
        assert_eq!(exit_code_since(&before, &old), None);
        assert_eq!(exit_code_since(&before, &ReplicaView { current: true, ..old }), Some(0));
    }

    #[test]
    fn unplanned_service_has_not_exited() {
        let detail = |wanted| samples::detail(Vec::new(), vec![samples::service("tests", wanted)]);
        assert!(!have_all_exited(&detail(1), &BTreeMap::new()));
        assert!(have_all_exited(&detail(0), &BTreeMap::new()));
    }
}
