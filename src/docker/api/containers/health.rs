//! Reads the health check of a container and its results from Docker's description. Pure.

use bollard::models::{ContainerState as State, HealthConfig, HealthStatusEnum, HealthcheckResult};

use super::observe::parse_nanos;
use muster_model::{CheckFailure, EngineCheck, Health};

/// Docker's default `retries`.
const HEALTH_RETRIES: i64 = 3;
/// Docker's default `interval` and `timeout`.
const DEFAULT_MS: u64 = 30_000;
/// Exit codes of a shell for a program that it cannot execute or find.
const CANNOT_RUN_CODES: [i64; 2] = [126, 127];

/// Returns the check of a container, if it has one. `shell` is the image's shell.
pub(super) fn check(
    config: &HealthConfig,
    shell: Option<Vec<String>>,
    state: &State,
) -> Option<EngineCheck> {
    let (kind, words) = config.test.as_ref()?.split_first()?;
    let mut command = match kind.as_str() {
        "CMD" => Vec::new(),
        "CMD-SHELL" => shell.unwrap_or_else(|| ["/bin/sh", "-c"].map(str::to_owned).into()),
        _ => return None,
    };
    command.extend_from_slice(words);
    let millis = |nanos: Option<i64>| {
        let millis = nanos.and_then(|nanos| u64::try_from(nanos / 1_000_000).ok());
        millis.filter(|millis| *millis > 0).unwrap_or(DEFAULT_MS)
    };
    let is_failing =
        state.running == Some(true) && health(state, config.retries) == Health::Unhealthy;
    let last = state.health.as_ref().and_then(|health| health.log.as_ref()?.last());
    Some(EngineCheck {
        command,
        interval_ms: millis(config.interval),
        timeout_ms: millis(config.timeout),
        failure: last.filter(|_| is_failing).map(failure),
    })
}

fn failure(result: &HealthcheckResult) -> CheckFailure {
    let output = result.output.clone().unwrap_or_default();
    // The common `curl … || exit 1` hides the exit code, and Docker reports -1 for timeouts too.
    let is_missing = |line: &str| {
        let from_shell = line.split_once(": ").is_some_and(|(program, _)| program.ends_with("sh"));
        from_shell && line.ends_with(" not found")
            || line.starts_with("OCI runtime exec failed") && line.contains(" exec: \"")
    };
    let cannot_run = result.exit_code.is_some_and(|code| CANNOT_RUN_CODES.contains(&code))
        || output.trim().lines().next_back().is_some_and(is_missing);
    CheckFailure { ended: parse_nanos(result.end.as_deref()), output, cannot_run }
}

pub(super) fn health(state: &State, retries: Option<i64>) -> Health {
    match state.health.as_ref().and_then(|health| health.status) {
        None | Some(HealthStatusEnum::EMPTY | HealthStatusEnum::NONE) => Health::None,
        Some(HealthStatusEnum::STARTING) => Health::Starting,
        Some(HealthStatusEnum::HEALTHY) => Health::Healthy,
        Some(HealthStatusEnum::UNHEALTHY) => {
            health_before_pause(state, retries).unwrap_or(Health::Unhealthy)
        }
    }
}

/// Docker calls a container unhealthy from the start of a pause until the next successful check. Returns its actual
/// health, unless enough checks have failed.
fn health_before_pause(state: &State, retries: Option<i64>) -> Option<Health> {
    let health = state.health.as_ref().filter(|_| state.running == Some(true))?;
    let retries = retries.filter(|retries| *retries > 0).unwrap_or(HEALTH_RETRIES);
    let started = parse_nanos(state.started_at.as_deref());
    let has_passed =
        health.log.iter().flatten().any(|check| {
            check.exit_code == Some(0) && parse_nanos(check.end.as_deref()) >= started
        });
    (health.failing_streak? < retries).then_some(if has_passed {
        Health::Healthy
    } else {
        Health::Starting
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failed_checks_make_a_container_unhealthy() {
        for (n_failed, passed, expected) in [
            (0, "12:01", Health::Healthy),
            (2, "12:01", Health::Healthy),
            (3, "12:01", Health::Unhealthy),
            (0, "11:59", Health::Starting),
        ] {
            let log =
                serde_json::json!([{"ExitCode": 0, "End": format!("2026-01-01T{passed}:00Z")}]);
            let state = serde_json::json!({
                "Running": true,
                "StartedAt": "2026-01-01T12:00:00Z",
                "Health": {"Status": "unhealthy", "FailingStreak": n_failed, "Log": log},
            });
            assert_eq!(health(&serde_json::from_value(state).unwrap(), None), expected);
        }
    }

    #[test]
    fn missing_program_differs_from_a_failing_one() {
        let no_curl = "OCI runtime exec failed: exec failed: unable to start container process: exec: \
                       \"curl\": executable file not found in $PATH: unknown";
        for (code, output, expected) in [
            (-1, no_curl, true),
            (127, "", true),
            (1, "/bin/sh: 1: curl: not found\n", true),
            (1, "bash: line 1: curl: command not found\n", true),
            (-1, "Health check exceeded timeout (30s)", false),
            (1, "wget: server returned error: HTTP/1.1 404 not found\n", false),
            (7, "curl: (7) Failed to connect", false),
        ] {
            let (exit_code, output) = (Some(code), Some(output.to_owned()));
            let result = HealthcheckResult { exit_code, output, ..HealthcheckResult::default() };
            assert_eq!(failure(&result).cannot_run, expected, "{result:?}");
        }
    }
}
