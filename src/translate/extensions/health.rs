//! `x-health`: probes that muster runs itself. An extension key, because Compose only supports
//! commands.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::{Value, json};

use super::format::{Cursor, Format, Problem, fields};
use super::scalars::{
    as_command, display, duration, integer, port, scalar, schema, strings_schema, text,
};
use crate::scope::Scope;
use crate::service::local_network_mode;
use muster_model::limits::CHECK_INTERVALS_MS;
use muster_model::{Check, Checks, ProbeAction};

pub(crate) const KEY: &str = "x-health";
const REMEDY: &str =
    "use something like `x-health: {http: {path: /healthz, port: 8080}, interval: 5s}`";
pub(crate) static FORMAT: LazyLock<Format<Checks>> = LazyLock::new(|| {
    let both = Probes::format(REMEDY).keyword("minProperties", 1).after(refuse_mixed_forms);
    let both = both.map(|Probes { ready, live }| Checks { ready, live });
    let single = probe().map(|check| Checks { ready: Some(check), live: None });
    let is_both = |value: &Value| value.get("ready").or(value.get("live")).is_some();
    single.or_if(is_both, both).describe("health checks by the agent")
});

fields! {
    struct Probes {
        /// a check; while it fails, the replica gets no traffic
        ready: Option<Check> = probe().optional(),
        /// a check; when it fails, the replica restarts
        live: Option<Check> = probe().optional(),
    }

    struct Probe {
        /// sends an HTTP request
        http: Option<ProbeAction> = Http::format(REMEDY).strict().then(http).optional(),
        /// opens a TCP connection
        tcp: Option<Tcp> = Tcp::format("use for example `tcp: {port: 5432}`").optional(),
        /// command in the container: a list, or a line for `/bin/sh`
        exec: Option<ProbeAction> = exec().optional(),
        /// time between checks, at least 100 ms
        interval: u64 = time(*CHECK_INTERVALS_MS.start()).or("5s"),
        /// longest wait for a check
        timeout: u64 = time(1).or("3s"),
        /// failures in a row that count
        retries: u32 = integer(1..=u32::MAX.into(), ("a number of retries", "use a value such as `3`")).or(3),
        /// failures in this time after the start do not count. Without it, they only keep the replica unready for the
        /// [first ten minutes](../concepts/health.md#slow-starts)
        start_period: u64 = time(0).or("0s"),
        /// time between checks until one passes
        start_interval: u64 = time(*CHECK_INTERVALS_MS.start()).or("1s"),
    }

    struct Http {
        /// path of the request
        path: String = text("/.*", ("a path", "use for example `/healthz`"), is_path).or("/"),
        /// port of the container
        port: Option<u16> = port().optional().by_default("`443` with `https`, else required"),
        /// `http` or `https`
        scheme: String = text("[hH][tT]{2}[pP][sS]?", ("a scheme", "use `http` or `https`"), is_scheme).or("http"),
        /// status code that counts as success, or a range of them
        status: (u16, u16) = status().or("200-399"),
        /// headers of the request
        headers: BTreeMap<String, String> = Format::new(json!({"type": "object"}), headers).or_empty(),
    }

    struct Tcp {
        /// port that must accept connections
        port: u16 = port(),
    }
}

/// Returns the probes of a service.
pub(crate) fn convert(scope: &mut Scope<'_>) -> Checks {
    let checks = FORMAT.of_service(KEY, scope).unwrap_or_default();
    let isolated = local_network_mode(scope.service).as_deref() == Some("none");
    let from_outside = |check: &Check| !matches!(check.ask, ProbeAction::Exec { .. });
    if isolated && checks.ready.iter().chain(&checks.live).any(from_outside) {
        let reason = "a container without a network can only be probed with `exec`";
        scope.refused(KEY, reason, "use `exec`, which runs in the container");
    }
    checks
}

/// Parses the value of `x-health`.
///
/// # Errors
///
/// Returns the first invalid key below `x-health`, the reason, and the remedy.
pub fn read(value: &Value) -> Result<Checks, (String, String, String)> {
    let (checks, problems) = FORMAT.parse("", value);
    let Some(Problem { key, reason, remedy }) = problems.into_iter().next() else {
        return Ok(checks.unwrap_or_default());
    };
    Err((key.strip_prefix('.').unwrap_or_default().to_owned(), reason, remedy))
}

fn refuse_mixed_forms(value: &Value, at: &mut Cursor) -> Option<()> {
    let other = value.as_object()?.keys().find(|key| !matches!(key.as_str(), "ready" | "live"));
    let Some(key) = other else { return Some(()) };
    let reason = format!("`{key}` is not allowed next to `ready` or `live`");
    at.fail(key, reason, "move it to `ready`, to `live`, or to both")
}

fn probe() -> Format<Check> {
    let actions = ["http", "tcp", "exec"].map(|key| json!({"required": [key]}));
    Probe::format(REMEDY).keyword("oneOf", actions).strict().then(|probe, _, at| {
        let remedy = "use exactly one of `http`, `tcp` and `exec`";
        let ask = match (probe.http, probe.tcp, probe.exec) {
            (Some(action), None, None) | (None, None, Some(action)) => action,
            (None, Some(Tcp { port }), None) => ProbeAction::Tcp { port },
            (None, None, None) => return at.fail("", "there is no probe", remedy),
            _ => return at.fail("", "there are several probes in one", remedy),
        };
        Some(Check {
            ask,
            interval_ms: probe.interval,
            timeout_ms: probe.timeout,
            retries: probe.retries,
            start_period_ms: probe.start_period,
            start_interval_ms: probe.start_interval,
        })
    })
}

fn http(http: Http, _: &Value, at: &mut Cursor) -> Option<ProbeAction> {
    let Http { path, port, scheme, status, headers } = http;
    let tls = scheme.eq_ignore_ascii_case("https");
    let port = port.or(tls.then_some(443));
    let port = port.or_else(|| at.fail("", "it has no port", "add the `port` in the container"))?;
    Some(ProbeAction::Http { port, path, tls, status, headers })
}

/// Returns true if the path can be part of a request line.
fn is_path(text: &str) -> bool {
    text.starts_with('/') && text.len() <= 2_000 && text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn is_scheme(text: &str) -> bool {
    text.eq_ignore_ascii_case("http") || text.eq_ignore_ascii_case("https")
}

fn exec() -> Format<ProbeAction> {
    let expected = ("a command", "use for example `exec: [pg_isready, -U, me]`");
    scalar(strings_schema(), expected, as_command).map(|command| ProbeAction::Exec { command })
}

fn status() -> Format<(u16, u16)> {
    let expected = ("an HTTP status", "use something like `200`, or `200-299`");
    scalar(schema("integer", "[0-9 +-]+"), expected, |value| {
        let text = display(value);
        let (first, last) = text.split_once('-').unwrap_or((&text, &text));
        let parse = |text: &str| text.trim().parse::<u16>().ok().filter(|n| (100..600).contains(n));
        parse(first).zip(parse(last)).filter(|(first, last)| first <= last)
    })
}

fn headers(value: &Value, at: &mut Cursor) -> Option<BTreeMap<String, String>> {
    let Some(all) = value.as_object() else {
        let remedy = "use for example `headers: {Host: example.com}`";
        return at.fail("", format!("`{value}` is not a mapping of headers"), remedy);
    };
    let headers = all.iter().map(|(name, value)| {
        let text = display(value);
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let is_name = !name.is_empty() && name.bytes().all(plain);
        match is_name && text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()) {
            true => Some((name.clone(), text)),
            false => at.fail(name, "it is not a valid HTTP header", "use plain ASCII"),
        }
    });
    headers.collect()
}

fn time(min_ms: u64) -> Format<u64> {
    duration(min_ms..=*CHECK_INTERVALS_MS.end(), &format!("a duration from {min_ms} ms to a day"))
}
