//! `muster wait`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::apply::Wait;
use super::args::ProjectArgs;
use super::errors::{CliError, Kind, Outcome};
use super::follow::{LOOK, PATIENCE, is_passing};
use super::{Context, down, project, ps, show};
use crate::api::{AppDetail, ReplicaView, ServiceView};
use crate::model::{AppName, Held, Phase};

/// Wait until the containers of services exit
///
/// Prints their exit codes and returns the first one that is not 0. A container that exits and restarts also counts.
#[derive(Debug, clap::Args)]
pub(super) struct WaitArgs {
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
const DOWN: Duration = Duration::from_secs(600);

pub(super) async fn run(
    args: WaitArgs,
    global: ProjectArgs,
    context: &Context,
) -> Result<Outcome, CliError> {
    let app = project::app_name(&global.then(args.project))?;
    let code = ended(&app, &args.services, args.down_project, context).await?;
    if args.down_project {
        down::remove(&app, false, Wait::UpTo(DOWN), context).await?;
    }
    Ok(if code == 0 { Outcome::Done } else { Outcome::Exited(code) })
}

/// Waits until all replicas of these services have exited, or one of them if `any` is set. Returns the first exit code
/// that is not 0.
///
/// # Errors
///
/// If the app or a service does not exist, or the agent does not respond.
pub(super) async fn ended(
    app: &AppName,
    services: &[String],
    any: bool,
    context: &Context,
) -> Result<u8, CliError> {
    let client = context.client();
    let mut heard = Instant::now();
    let mut first: Option<AppDetail> = None;
    let mut ends: BTreeMap<String, i64> = BTreeMap::new();
    loop {
        match client.app(app).await {
            Ok(mut detail) => {
                heard = Instant::now();
                ps::keep_only(&mut detail, services)?;
                let before = first.get_or_insert_with(|| detail.clone());
                for replica in &detail.replicas {
                    let name = show::replica_name(replica);
                    let Some(code) = end(before, replica) else { continue };
                    if ends.insert(name.clone(), code).is_none() {
                        match context.printer.data(&format!("`{name}` exited with code {code}")) {
                            // The exit code matters even if nobody reads the output.
                            Err(error) if error.kind == Kind::BrokenPipe => {}
                            printed => printed?,
                        }
                    }
                }
                if have_all_ended(&detail, &ends) || any && !ends.is_empty() {
                    let code = ends.values().copied().find(|code| *code != 0).unwrap_or_default();
                    return Ok(u8::try_from(code).unwrap_or(1));
                }
            }
            Err(error) if first.is_some() && is_passing(&error) && heard.elapsed() < PATIENCE => {}
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Returns true if all replicas are in `ends`. A service that was just deployed has no replicas until it is planned.
fn have_all_ended(detail: &AppDetail, ends: &BTreeMap<String, i64>) -> bool {
    let is_planned = |service: &ServiceView| {
        let has_replicas = detail.replicas.iter().any(|one| one.replica.service == service.service);
        has_replicas || service.wanted == 0 || service.held.is_some()
    };
    detail.services.iter().all(is_planned)
        && detail.replicas.iter().all(|one| ends.contains_key(&show::replica_name(one)))
}

/// Returns the exit code of a replica that has exited since `before`, or that is not running.
fn end(before: &AppDetail, now: &ReplicaView) -> Option<i64> {
    let was = before.replicas.iter().find(|one| one.replica == now.replica);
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
    use crate::api::fake::samples;

    #[test]
    fn a_container_that_restarted_has_the_exit_code_of_its_last_process() {
        let before = samples::detail(vec![samples::replica("web", 1)], Vec::new());
        let mut now = samples::replica("web", 1);
        assert_eq!(end(&before, &now), None);
        (now.restarts, now.past.last_exit) = (1, Some(3));
        assert_eq!(end(&before, &now), Some(3));
        (now.phase, now.exit_code) = (Some(Phase::Backoff), Some(4));
        assert_eq!(end(&before, &now), Some(4), "it has exited again");
    }

    #[test]
    fn a_crash_with_an_unknown_code_is_not_a_success() {
        let before = samples::detail(vec![samples::replica("web", 1)], Vec::new());
        let now = ReplicaView { phase: Some(Phase::Backoff), ..samples::replica("web", 1) };
        assert_eq!(end(&before, &now), Some(1));
    }

    #[test]
    fn a_container_that_had_exited_and_is_being_replaced_does_not_count() {
        let old = ReplicaView {
            phase: Some(Phase::Completed),
            current: false,
            ..samples::replica("tests", 1)
        };
        let before = samples::detail(vec![old.clone()], Vec::new());
        assert_eq!(end(&before, &old), None);
        assert_eq!(end(&before, &ReplicaView { current: true, ..old }), Some(0));
    }

    #[test]
    fn a_service_that_is_not_planned_yet_has_not_ended() {
        let detail = |wanted| samples::detail(Vec::new(), vec![samples::service("tests", wanted)]);
        assert!(!have_all_ended(&detail(1), &BTreeMap::new()));
        assert!(have_all_ended(&detail(0), &BTreeMap::new()));
    }
}
