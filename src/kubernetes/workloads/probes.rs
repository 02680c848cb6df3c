//! Health checks as probes. Pure.
//!
//! A check runs in the container, as in Docker: a request from the kubelet would have another source, destination and
//! `Host` header. Docker never restarts an unhealthy container, so only `x-health` yields a liveness probe.

use std::time::Duration;

use crate::object::{Exec, Header, HttpGet, Probe, TcpSocket};
use muster_compose::project::Healthcheck;
use muster_model::{Check, ProbeAction};

/// Defaults of Compose.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(30);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
const DEFAULT_RETRIES: u32 = 3;
const DEFAULT_START_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum failures of a probe, a 32-bit number.
const FAILURES_MAX: u64 = i32::MAX as u64;

/// The startup and readiness probes of a health check.
pub(crate) fn convert(check: &Healthcheck) -> (Option<Probe>, Option<Probe>) {
    let command = match check.test.as_deref().and_then(<[String]>::split_first) {
        Some((kind, words)) if kind == "CMD-SHELL" => {
            vec!["/bin/sh".to_owned(), "-c".to_owned(), words.join(" ")]
        }
        Some((_, words)) => words.to_vec(),
        None => return (None, None),
    };
    let period = seconds_or(check.interval, DEFAULT_INTERVAL);
    let readiness = Probe {
        period_seconds: Some(period),
        timeout_seconds: Some(seconds_or(check.timeout, DEFAULT_TIMEOUT)),
        failure_threshold: Some(retries(check).min(FAILURES_MAX)),
        ..from_action(&ProbeAction::Exec { command })
    };
    // Checks more often until the first success, and never gives up.
    let start_period = seconds_or(check.start_interval, DEFAULT_START_INTERVAL);
    let startup = (start_period < period).then(|| Probe {
        period_seconds: Some(start_period),
        failure_threshold: Some(FAILURES_MAX),
        ..readiness.clone()
    });
    (startup, Some(readiness))
}

/// Seconds until Docker calls a container unhealthy whose check always fails at once.
pub(crate) fn seconds_until_unhealthy(check: &Healthcheck) -> u64 {
    let failing = seconds_or(check.interval, DEFAULT_INTERVAL).saturating_mul(retries(check));
    failing.saturating_add(check.start_period.unwrap_or_default().as_secs())
}

fn retries(check: &Healthcheck) -> u64 {
    check.retries.filter(|count| *count > 0).unwrap_or(DEFAULT_RETRIES).into()
}

/// HTTP statuses that the kubelet accepts.
pub(crate) const SUCCESS_STATUSES: (u16, u16) = (200, 399);

/// One check of `x-health`.
pub(crate) fn from_check(check: &Check) -> Probe {
    let millis = Duration::from_millis;
    Probe {
        period_seconds: Some(seconds(millis(check.interval_ms))),
        timeout_seconds: Some(seconds(millis(check.timeout_ms))),
        failure_threshold: Some(u64::from(check.retries).clamp(1, FAILURES_MAX)),
        ..from_action(&check.ask)
    }
}

/// The startup probe of a check. It allows for the start period and all retries.
pub(crate) fn startup_probe(check: &Check) -> Probe {
    let probe = from_check(check);
    let period = seconds(Duration::from_millis(check.start_interval_ms));
    let tries = probe.period_seconds.unwrap_or(1) * u64::from(check.retries);
    let startup_seconds = seconds(Duration::from_millis(check.start_period_ms)) + tries;
    let failures = startup_seconds.div_ceil(period).clamp(1, FAILURES_MAX);
    Probe { period_seconds: Some(period), failure_threshold: Some(failures), ..probe }
}

fn from_action(action: &ProbeAction) -> Probe {
    let mut probe = Probe::default();
    match action {
        ProbeAction::Exec { command } => {
            probe.exec = Some(Exec { command: super::escape::literals(command) })
        }
        ProbeAction::Tcp { port } => probe.tcp_socket = Some(TcpSocket { port: *port }),
        ProbeAction::Http { port, path, tls, status: _, headers } => {
            let header = |(name, value): (&String, &String)| Header {
                name: name.clone(),
                value: value.clone(),
            };
            probe.http_get = Some(HttpGet {
                path: path.clone(),
                port: *port,
                scheme: tls.then(|| "HTTPS".to_owned()),
                http_headers: headers.iter().map(header).collect(),
            });
        }
    }
    probe
}

/// Whole seconds, rounded up, at least one.
fn seconds(time: Duration) -> u64 {
    (time.as_secs() + u64::from(time.subsec_nanos() > 0)).max(1)
}

/// As in Docker, zero means the default.
fn seconds_or(time: Option<Duration>, default: Duration) -> u64 {
    seconds(time.filter(|time| !time.is_zero()).unwrap_or(default))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn check_runs_in_the_container_and_never_restarts_it() {
        let check = json!({"test": ["CMD", "curl", "-f", "http://localhost/"], "timeout": "1500ms", "start_interval": "100ms"});
        let (startup, readiness) = convert(&serde_json::from_value(check).unwrap());
        let exec = json!({"command": ["curl", "-f", "http://localhost/"]});
        assert_eq!(
            json!(readiness),
            json!({"exec": exec, "periodSeconds": 30, "timeoutSeconds": 2, "failureThreshold": 3})
        );
        assert_eq!(
            json!(startup),
            json!({"exec": exec, "periodSeconds": 1, "timeoutSeconds": 2, "failureThreshold": i32::MAX})
        );
    }

    #[test]
    fn x_health_checks_map_directly_to_probes() {
        let check = Check {
            ask: ProbeAction::Http {
                port: 8443,
                path: "/ok".to_owned(),
                tls: true,
                status: SUCCESS_STATUSES,
                headers: [("Host".to_owned(), "a".to_owned())].into(),
            },
            interval_ms: 2_500,
            timeout_ms: 300,
            retries: 4,
            start_period_ms: 30_000,
            start_interval_ms: 2_000,
        };
        let probe = from_check(&check);
        assert_eq!((probe.period_seconds, probe.timeout_seconds), (Some(3), Some(1)));
        assert_eq!(probe.failure_threshold, Some(4));
        let get = probe.http_get.clone().unwrap();
        assert_eq!((get.port, get.scheme.as_deref()), (8443, Some("HTTPS")));
        assert_eq!((get.http_headers[0].name.as_str(), get.path.as_str()), ("Host", "/ok"));
        let start = startup_probe(&check);
        assert_eq!((start.period_seconds, start.failure_threshold), (Some(2), Some(21)));
        assert_eq!(start.http_get, probe.http_get);
    }
}
