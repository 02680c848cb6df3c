//! `x-health`: probes that muster runs itself. An extension key, because Compose only supports
//! commands.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value};

use crate::scope::{Scope, millis};
use crate::service::local_network_mode;
use muster_compose::project::parse_duration;
use muster_model::limits::CHECK_INTERVALS_MS;
use muster_model::{Check, Checks, ProbeAction};

const KEY: &str = "x-health";
/// Default interval. A probe is cheap: it opens a connection and starts no process.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(5);
/// Default interval until the first success, so that a start is detected early.
const DEFAULT_START_INTERVAL: Duration = Duration::from_secs(1);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(3);
const DEFAULT_RETRIES: u32 = 3;
/// Minimum interval. More frequent probes would be a load.
const INTERVAL_MIN: Duration = Duration::from_millis(*CHECK_INTERVALS_MS.start());
/// Maximum of all durations.
const DURATION_MAX: Duration = Duration::from_millis(*CHECK_INTERVALS_MS.end());
/// Default range of successful HTTP status codes.
const DEFAULT_STATUS: (u16, u16) = (200, 399);
const REMEDY: &str = "use for example `x-health: {http: {path: /healthz, port: 8080}, interval: \
                      5s}`";

/// An error: the key below `x-health`, the reason, and the remedy.
pub(crate) type ProbeError = (String, String, String);

/// Returns the probes of a service.
pub(crate) fn convert(scope: &mut Scope<'_>) -> Checks {
    let Some(value) = scope.service.other.get(KEY) else { return Checks::default() };
    match read(value) {
        Ok(checks) => {
            let alone = local_network_mode(scope.service).as_deref() == Some("none");
            let from_outside = |check: &Check| !matches!(check.ask, ProbeAction::Exec { .. });
            let mut all = checks.ready.iter().chain(&checks.live);
            if alone && all.any(from_outside) {
                let reason = "a container without a network can only be probed with `exec`";
                scope.refused(KEY, reason, "use `exec`, which runs in the container");
            }
            checks
        }
        Err((key, reason, remedy)) => {
            let path = if key.is_empty() { KEY.to_owned() } else { format!("{KEY}.{key}") };
            scope.refused(&path, reason, &remedy);
            Checks::default()
        }
    }
}

fn invalid<T>(key: &str, reason: impl Into<String>, remedy: &str) -> Result<T, ProbeError> {
    Err((key.to_owned(), reason.into(), remedy.to_owned()))
}

/// Parses the value of `x-health`.
///
/// # Errors
///
/// Returns the invalid key, the reason, and the remedy.
pub fn read(value: &Value) -> Result<Checks, ProbeError> {
    let Some(map) = value.as_object().filter(|map| !map.is_empty()) else {
        return invalid("", format!("`{value}` is not a probe"), REMEDY);
    };
    if !map.contains_key("ready") && !map.contains_key("live") {
        return Ok(Checks { ready: Some(parse_probe("", map)?), live: None });
    }
    let mut checks = Checks::default();
    for (kind, value) in map {
        let into = match kind.as_str() {
            "ready" => &mut checks.ready,
            "live" => &mut checks.live,
            _ => {
                let reason = format!("`{kind}` is not allowed next to `ready` or `live`");
                return invalid(kind, reason, "move it to `ready`, to `live`, or to both");
            }
        };
        let Some(map) = value.as_object() else {
            return invalid(kind, format!("`{value}` is not a probe"), REMEDY);
        };
        *into = Some(parse_probe(&format!("{kind}."), map)?);
    }
    Ok(checks)
}

/// Parses one probe. `at` is the prefix of its keys.
fn parse_probe(at: &str, map: &Map<String, Value>) -> Result<Check, ProbeError> {
    let mut asks = Vec::new();
    let mut check = Check {
        ask: ProbeAction::Tcp { port: 0 },
        interval_ms: millis(DEFAULT_INTERVAL),
        timeout_ms: millis(DEFAULT_TIMEOUT),
        retries: DEFAULT_RETRIES,
        start_period_ms: 0,
        start_interval_ms: millis(DEFAULT_START_INTERVAL),
    };
    for (key, value) in map {
        let path = format!("{at}{key}");
        match key.as_str() {
            "http" => asks.push(http(&path, value)?),
            "tcp" => asks.push(tcp(&path, value)?),
            "exec" => asks.push(exec(&path, value)?),
            "interval" => check.interval_ms = parse_time(&path, value, INTERVAL_MIN)?,
            "start_interval" => check.start_interval_ms = parse_time(&path, value, INTERVAL_MIN)?,
            "timeout" => check.timeout_ms = parse_time(&path, value, Duration::from_millis(1))?,
            "start_period" => check.start_period_ms = parse_time(&path, value, Duration::ZERO)?,
            "retries" => {
                let retries = number(value).and_then(|number| u32::try_from(number).ok());
                match retries.filter(|retries| *retries > 0) {
                    Some(retries) => check.retries = retries,
                    None => {
                        return invalid(
                            &path,
                            format!("`{value}` is not a number of retries"),
                            "use a value such as `3`",
                        );
                    }
                }
            }
            _ => {
                let keys = "`http`, `tcp`, `exec`, `interval`, `timeout`, `retries`, \
                            `start_period`, `start_interval`";
                return invalid(
                    &path,
                    format!("`{key}` is not a key of a probe"),
                    &format!("use {keys}"),
                );
            }
        }
    }
    let [ask] = asks.as_slice() else {
        let reason = match asks.len() {
            0 => "there is no probe",
            _ => "there are several probes in one",
        };
        let remedy = "use exactly one of `http`, `tcp` and `exec`";
        return invalid(at.trim_end_matches('.'), reason, remedy);
    };
    check.ask = ask.clone();
    Ok(check)
}

fn http(at: &str, value: &Value) -> Result<ProbeAction, ProbeError> {
    let Some(map) = value.as_object() else {
        return invalid(at, format!("`{value}` has neither path nor port"), REMEDY);
    };
    let (mut path, mut port, mut tls, mut status) = ("/".to_owned(), None, false, DEFAULT_STATUS);
    let mut headers = BTreeMap::new();
    for (key, value) in map {
        let at = format!("{at}.{key}");
        match (key.as_str(), value.as_str()) {
            ("path", Some(text)) if is_path(text) => path = text.to_owned(),
            ("path", _) => {
                return invalid(
                    &at,
                    format!("`{value}` is not a path"),
                    "use for example `/healthz`",
                );
            }
            ("port", _) => port = Some(parse_port(&at, value)?),
            ("scheme", Some(scheme)) if scheme.eq_ignore_ascii_case("http") => tls = false,
            ("scheme", Some(scheme)) if scheme.eq_ignore_ascii_case("https") => tls = true,
            ("scheme", _) => {
                return invalid(&at, format!("`{value}` is not a scheme"), "use `http` or `https`");
            }
            ("status", _) => status = parse_status(&at, value)?,
            ("headers", _) => headers = parse_headers(&at, value)?,
            _ => {
                let remedy = "use `path`, `port`, `scheme`, `status` and `headers`";
                return invalid(&at, format!("`{key}` is not a key of `http`"), remedy);
            }
        }
    }
    let Some(port) = port.or(tls.then_some(443)) else {
        return invalid(at, "it has no port", "add the `port` in the container");
    };
    Ok(ProbeAction::Http { port, path, tls, status, headers })
}

/// Returns true if the path can be part of a request line.
fn is_path(text: &str) -> bool {
    text.starts_with('/') && text.len() <= 2_000 && text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn tcp(at: &str, value: &Value) -> Result<ProbeAction, ProbeError> {
    let map = value.as_object().filter(|map| map.len() == 1);
    match map.and_then(|map| map.get("port")) {
        Some(port) => Ok(ProbeAction::Tcp { port: parse_port(&format!("{at}.port"), port)? }),
        None => {
            invalid(at, format!("`{value}` is not a port"), "use for example `tcp: {port: 5432}`")
        }
    }
}

fn exec(at: &str, value: &Value) -> Result<ProbeAction, ProbeError> {
    let words = match value {
        // Like in `healthcheck`, a string runs in a shell.
        Value::String(line) if !line.trim().is_empty() => {
            Some(vec!["/bin/sh".to_owned(), "-c".to_owned(), line.clone()])
        }
        Value::Array(words) if !words.is_empty() => {
            words.iter().map(|word| word.as_str().map(str::to_owned)).collect()
        }
        _ => None,
    };
    match words {
        Some(command) => Ok(ProbeAction::Exec { command }),
        None => invalid(
            at,
            format!("`{value}` is not a command"),
            "use for example `exec: [pg_isready, -U, me]`",
        ),
    }
}

/// Parses an integer, which is a text if it comes from a variable.
fn number(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.trim().parse().ok())
}

fn parse_port(at: &str, value: &Value) -> Result<u16, ProbeError> {
    let port = number(value).and_then(|number| u16::try_from(number).ok());
    match port.filter(|port| *port > 0) {
        Some(port) => Ok(port),
        None => invalid(at, format!("`{value}` is not a port"), "use a number from 1 to 65535"),
    }
}

fn parse_status(at: &str, value: &Value) -> Result<(u16, u16), ProbeError> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let (first, last) = text.split_once('-').unwrap_or((&text, &text));
    let parse = |text: &str| text.trim().parse::<u16>().ok().filter(|n| (100..600).contains(n));
    match (parse(first), parse(last)) {
        (Some(first), Some(last)) if first <= last => Ok((first, last)),
        _ => invalid(
            at,
            format!("`{text}` is not an HTTP status"),
            "use for example `200`, or `200-299`",
        ),
    }
}

fn parse_headers(at: &str, value: &Value) -> Result<BTreeMap<String, String>, ProbeError> {
    let Some(map) = value.as_object() else {
        return invalid(
            at,
            format!("`{value}` is not a mapping of headers"),
            "use for example `headers: {Host: example.com}`",
        );
    };
    let mut headers = BTreeMap::new();
    for (name, value) in map {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let is_name = !name.is_empty() && name.bytes().all(plain);
        let is_value = text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
        if !is_name || !is_value {
            return invalid(
                &format!("{at}.{name}"),
                "it is not a valid HTTP header",
                "use plain ASCII",
            );
        }
        headers.insert(name.clone(), text);
    }
    Ok(headers)
}

fn parse_time(at: &str, value: &Value, least: Duration) -> Result<u64, ProbeError> {
    let time = value.as_str().and_then(parse_duration);
    match time.filter(|time| (least..=DURATION_MAX).contains(time)) {
        Some(time) => Ok(millis(time)),
        None => {
            let reason =
                format!("`{value}` is not a duration from {} ms to a day", least.as_millis());
            invalid(at, reason, "use for example `5s`, `500ms` or `1m30s`")
        }
    }
}
