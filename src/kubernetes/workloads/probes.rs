//! Health checks as probes. Pure.
//!
//! A container is ready while the check succeeds, which Compose calls healthy. The liveness probe needs many more
//! failures to restart it, as Compose does not restart unhealthy containers. During `start_period` neither applies.
//!
//! Checks with `curl`, `wget`, `nc` or Python's `urlopen` on the container itself become requests of the kubelet. All
//! others run in the container.

use std::time::Duration;

use crate::object::{Exec, Header, HttpGet, Probe, TcpSocket};
use muster_compose::project::Healthcheck;
use muster_model::{Check, ProbeAction};

/// Defaults of Compose.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(30);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
const DEFAULT_RETRIES: u32 = 3;
/// Failures until a restart, as a multiple of those until a container is unready.
const LIVENESS_FACTOR: u64 = 3;
/// Minimum seconds for a start after its start period, as Compose does not restart slow containers.
const STARTUP_SECONDS_MIN: u64 = 60;
/// Maximum failures of a probe, a 32-bit number.
const FAILURES_MAX: u64 = i32::MAX as u64;

/// The probes of a container.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Probes {
    pub(crate) startup: Option<Probe>,
    pub(crate) readiness: Option<Probe>,
    pub(crate) liveness: Option<Probe>,
    /// Whether the kubelet sends requests instead of running a program in the container.
    pub(crate) is_network_probe: bool,
}

/// The probes of a health check; none where there is no test, or it is switched off.
pub(crate) fn convert(check: &Healthcheck) -> Probes {
    let Some(test) = check.test.as_deref().filter(|_| !check.disable) else {
        return Probes::default();
    };
    let Some(handler) = ProbeHandler::from_test(test) else { return Probes::default() };
    let interval = check.interval.filter(|time| !time.is_zero()).unwrap_or(DEFAULT_INTERVAL);
    let timeout = check.timeout.filter(|time| !time.is_zero()).unwrap_or(DEFAULT_TIMEOUT);
    let retries = u64::from(check.retries.filter(|count| *count > 0).unwrap_or(DEFAULT_RETRIES));
    let probe = |handler: &ProbeHandler, period: u64, failures: u64| Probe {
        period_seconds: Some(period),
        timeout_seconds: Some(seconds(timeout)),
        failure_threshold: Some(failures.clamp(1, FAILURES_MAX)),
        ..handler.clone().into_probe()
    };
    let period = seconds(interval);
    let start = check.start_period.unwrap_or_default();
    let start_interval = check.start_interval.filter(|time| !time.is_zero());
    let start_period = start_interval.map_or(period.min(5), seconds);
    // Time until the first success: the start period, and that until it is unready.
    let startup_seconds = seconds_or_zero(start) + (period * retries).max(STARTUP_SECONDS_MIN);
    let liveness = handler.database_port().map_or_else(|| handler.clone(), ProbeHandler::TcpSocket);
    Probes {
        startup: Some(probe(&handler, start_period, startup_seconds.div_ceil(start_period))),
        readiness: Some(probe(&handler, period, retries)),
        liveness: Some(probe(&liveness, period, retries * LIVENESS_FACTOR)),
        is_network_probe: !matches!(handler, ProbeHandler::Exec(_)),
    }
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
        ..from_action(&check.ask).into_probe()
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

fn from_action(action: &ProbeAction) -> ProbeHandler {
    match action {
        ProbeAction::Exec { command } => ProbeHandler::Exec(command.clone()),
        ProbeAction::Tcp { port } => ProbeHandler::TcpSocket(*port),
        ProbeAction::Http { port, path, tls, status: _, headers } => {
            let header = |(name, value): (&String, &String)| Header {
                name: name.clone(),
                value: value.clone(),
            };
            ProbeHandler::HttpGet(HttpGet {
                path: path.clone(),
                port: *port,
                scheme: tls.then(|| "HTTPS".to_owned()),
                http_headers: headers.iter().map(header).collect(),
            })
        }
    }
}

/// Whole seconds, rounded up, at least one.
fn seconds(time: Duration) -> u64 {
    seconds_or_zero(time).max(1)
}

fn seconds_or_zero(time: Duration) -> u64 {
    time.as_secs() + u64::from(time.subsec_nanos() > 0)
}

/// What a probe does.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ProbeHandler {
    Exec(Vec<String>),
    HttpGet(HttpGet),
    TcpSocket(u16),
}

impl ProbeHandler {
    /// Converts a `test` of Compose. `None` for `NONE` and an empty test.
    pub(crate) fn from_test(test: &[String]) -> Option<Self> {
        let (kind, rest) = test.split_first()?;
        match (kind.as_str(), rest) {
            ("NONE", _) | (_, []) => None,
            ("CMD-SHELL", words) => {
                let line = words.join(" ");
                Some(Self::from_shell(&line).unwrap_or_else(|| {
                    Self::Exec(vec!["/bin/sh".to_owned(), "-c".to_owned(), line.clone()])
                }))
            }
            ("CMD", words) => {
                Some(Self::from_args(words).unwrap_or_else(|| Self::Exec(words.to_vec())))
            }
            _ => None,
        }
    }

    /// Converts a shell command that needs no shell.
    fn from_shell(line: &str) -> Option<Self> {
        let mut line = line.trim();
        // All exit codes other than 0 mean the same.
        for end in ["exit 1", "exit -1", "false", "kill 1"] {
            if let Some(before) = line.strip_suffix(end)
                && let Some(before) = before.trim_end().strip_suffix("||")
            {
                line = before.trim_end();
                break;
            }
        }
        for end in
            ["> /dev/null 2>&1", ">/dev/null 2>&1", "2>/dev/null", ">/dev/null", "> /dev/null"]
        {
            line = line.strip_suffix(end).map_or(line, str::trim_end);
        }
        let words = shell_words::split(line).ok()?;
        if words.first().is_some_and(|word| is_python(word)) && !line.contains(['$', '`', '\\']) {
            return Self::from_args(&words);
        }
        if line.contains(['|', '&', ';', '>', '<', '`', '$', '(', ')', '*', '\n', '!']) {
            return None;
        }
        Self::from_args(&words)
    }

    fn from_args(args: &[String]) -> Option<Self> {
        let (program, rest) = args.split_first()?;
        match program.rsplit('/').next()? {
            "curl" => parse_curl(rest).map(Self::HttpGet),
            "wget" => parse_wget(rest).map(Self::HttpGet),
            "nc" => parse_netcat(rest).map(Self::TcpSocket),
            _ if is_python(program) => parse_urlopen(rest).map(Self::HttpGet),
            _ => None,
        }
    }

    /// The port of a database that its own client checks. For the liveness probe, it is enough that the port accepts
    /// connections: the client may be slow while the database is busy.
    fn database_port(&self) -> Option<u16> {
        const CLIENTS: [(&str, u16); 4] =
            [("pg_isready", 5432), ("redis-cli", 6379), ("valkey-cli", 6379), ("mysqladmin", 3306)];
        let Self::Exec(words) = self else { return None };
        let line = words.join(" ");
        let line = line.strip_prefix("/bin/sh -c ").unwrap_or(&line);
        let mut words = line.split_whitespace();
        let program = words.next()?.rsplit('/').next()?;
        let (_, port) = CLIENTS.iter().find(|(name, _)| *name == program)?;
        let rest: Vec<&str> = words.collect();
        // It uses another port, or a socket.
        let moves = |word: &&str| {
            matches!(*word, "-p" | "--port" | "-s" | "-S" | "--socket")
                || word.starts_with("--port=")
        };
        (program == "mysqladmin" || !rest.iter().any(moves)).then_some(*port)
    }

    fn into_probe(self) -> Probe {
        match self {
            Self::Exec(command) => Probe { exec: Some(Exec { command }), ..Probe::default() },
            Self::HttpGet(get) => Probe { http_get: Some(get), ..Probe::default() },
            Self::TcpSocket(port) => {
                Probe { tcp_socket: Some(TcpSocket { port }), ..Probe::default() }
            }
        }
    }
}

/// Only with `--fail`, as other requests succeed with any status.
fn parse_curl(args: &[String]) -> Option<HttpGet> {
    let (mut fails, mut url) = (false, None);
    let mut args = args.iter();
    while let Some(word) = args.next() {
        match word.as_str() {
            "--fail" | "--fail-with-body" => fails = true,
            "--silent" | "--show-error" | "--location" | "--insecure" | "--no-progress-meter" => {}
            "-o" | "--output" | "-m" | "--max-time" | "--connect-timeout" | "--retry"
            | "--retry-delay" | "-w" | "--write-out" => {
                args.next()?;
            }
            "-X" | "--request" if args.next()? == "GET" => {}
            flags if flags.starts_with('-') && !flags.starts_with("--") => {
                let known =
                    flags[1..].chars().all(|c| matches!(c, 'f' | 's' | 'S' | 'L' | 'k' | '4'));
                if !known {
                    return None;
                }
                fails |= flags.contains('f');
            }
            word if word.starts_with('-') || url.is_some() => return None,
            word => url = Some(word),
        }
    }
    fails.then_some(())?;
    parse_url(url?)
}

fn parse_wget(args: &[String]) -> Option<HttpGet> {
    let mut url = None;
    let mut args = args.iter();
    while let Some(word) = args.next() {
        match word.as_str() {
            "-q"
            | "--quiet"
            | "-nv"
            | "--no-verbose"
            | "--spider"
            | "-O-"
            | "-qO-"
            | "-O/dev/null"
            | "-qO/dev/null"
            | "--no-check-certificate"
            | "-S"
            | "-4" => {}
            "-O" | "-qO" | "-T" | "-t" | "--output-document" => {
                args.next()?;
            }
            word if ["--tries=", "--timeout=", "-T", "-t", "--output-document="]
                .iter()
                .any(|start| word.starts_with(start)) => {}
            word if word.starts_with('-') || url.is_some() => return None,
            word => url = Some(word),
        }
    }
    parse_url(url?)
}

fn is_python(program: &str) -> bool {
    matches!(program.rsplit('/').next(), Some("python" | "python3"))
}

/// `-c "import urllib.request; urllib.request.urlopen('http://localhost:8000/health')"`, which fails
/// on an error status. Scripts that do more than that are not converted.
fn parse_urlopen(args: &[String]) -> Option<HttpGet> {
    let [flag, code] = args else { return None };
    let (import, call) = code.split_once(';').filter(|_| flag == "-c")?;
    let name = match import.trim() {
        "import urllib.request" => "urllib.request.urlopen".to_owned(),
        "from urllib.request import urlopen" => "urlopen".to_owned(),
        other => format!("{}.urlopen", other.strip_prefix("import urllib.request as ")?),
    };
    let rest = call.trim().trim_end_matches(';').strip_prefix(&name)?.strip_prefix('(')?;
    let quote = rest.chars().next().filter(|c| matches!(c, '\'' | '"'))?;
    let (url, rest) = rest[1..].split_once(quote)?;
    let rest = rest.strip_suffix(".read()").unwrap_or(rest);
    let option = rest.strip_suffix(')')?.trim();
    let is_time = |text: &str| text.chars().all(|c| c.is_ascii_digit() || c == '.');
    let time = option.strip_prefix(',').map(|text| text.trim().strip_prefix("timeout="));
    if option.is_empty() || time.flatten().is_some_and(is_time) { parse_url(url) } else { None }
}

/// `nc -z localhost 5432`.
fn parse_netcat(args: &[String]) -> Option<u16> {
    let mut plain = Vec::new();
    let mut args = args.iter();
    while let Some(word) = args.next() {
        match word.as_str() {
            "-z" | "-v" | "-vz" | "-zv" | "-n" => {}
            "-w" => {
                args.next()?;
            }
            word if word.starts_with("-w") => {}
            word if word.starts_with('-') => return None,
            word => plain.push(word),
        }
    }
    match plain.as_slice() {
        [host, port] if is_localhost(host) => port.parse().ok().filter(|port| *port > 0),
        _ => None,
    }
}

fn is_localhost(host: &str) -> bool {
    matches!(host, "localhost" | "127.0.0.1" | "0.0.0.0" | "[::1]" | "::1")
}

fn parse_url(url: &str) -> Option<HttpGet> {
    let (scheme, rest) = match url.split_once("://") {
        Some(("http", rest)) => (None, rest),
        Some(("https", rest)) => (Some("HTTPS".to_owned()), rest),
        Some(_) => return None,
        None => (None, url),
    };
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let (authority, path) = rest.split_at(end);
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port.parse::<u16>().ok()?),
        Some(_) | None => (authority, if scheme.is_some() { 443 } else { 80 }),
    };
    if !is_localhost(host) || port == 0 {
        return None;
    }
    let path = path.split('#').next().unwrap_or(path);
    let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
    Some(HttpGet { path, port, scheme, http_headers: Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(test: &[&str], expected: &str) {
        let test: Vec<String> = test.iter().map(|word| (*word).to_owned()).collect();
        let found = match ProbeHandler::from_test(&test) {
            None => "none".to_owned(),
            Some(ProbeHandler::Exec(words)) => format!("run {}", words.join(" ")),
            Some(ProbeHandler::TcpSocket(port)) => format!("connect {port}"),
            Some(ProbeHandler::HttpGet(get)) => {
                let scheme = get.scheme.unwrap_or_else(|| "HTTP".to_owned());
                format!("{scheme} {}{}", get.port, get.path)
            }
        };
        assert_eq!(found, expected, "{test:?}");
    }

    #[test]
    fn http_checks_become_http_probes() {
        check(&["CMD", "curl", "-f", "http://localhost:8080/health"], "HTTP 8080/health");
        check(&["CMD-SHELL", "curl -fsS http://127.0.0.1/ || exit 1"], "HTTP 80/");
        check(
            &["CMD-SHELL", "curl --fail -k https://localhost/a?b=c >/dev/null 2>&1"],
            "HTTPS 443/a?b=c",
        );
        check(&["CMD", "wget", "-q", "--spider", "localhost:3000"], "HTTP 3000/");
        check(&["CMD-SHELL", "wget -qO- http://localhost:9000/ping || exit 1"], "HTTP 9000/ping");
        check(&["CMD-SHELL", "nc -z localhost 5432 || exit 1"], "connect 5432");
        let opens = |code: &str, expected: &str| check(&["CMD", "python3", "-c", code], expected);
        opens(
            "import urllib.request; urllib.request.urlopen('http://localhost:80/a')",
            "HTTP 80/a",
        );
        opens(
            "from urllib.request import urlopen; urlopen(\"http://127.0.0.1:81\").read()",
            "HTTP 81/",
        );
        opens(
            "import urllib.request as r; r.urlopen('http://localhost:8090/healthz', timeout=2)",
            "HTTP 8090/healthz",
        );
        let line = "python -c \"import urllib.request; urllib.request.urlopen('http://localhost:1/')\" || exit 1";
        check(&["CMD-SHELL", line], "HTTP 1/");
    }

    #[test]
    fn other_commands_become_exec_probes() {
        check(&["CMD", "pg_isready", "-U", "me"], "run pg_isready -U me");
        check(
            &["CMD-SHELL", "redis-cli ping | grep PONG"],
            "run /bin/sh -c redis-cli ping | grep PONG",
        );
        check(&["CMD", "curl", "http://localhost/"], "run curl http://localhost/");
        check(&["CMD", "curl", "-f", "http://db/"], "run curl -f http://db/");
        check(&["CMD", "curl", "-fI", "http://localhost/"], "run curl -fI http://localhost/");
        check(
            &["CMD-SHELL", "curl -f http://localhost:$PORT/"],
            "run /bin/sh -c curl -f http://localhost:$PORT/",
        );
        check(
            &["CMD-SHELL", "curl -f http://localhost && true"],
            "run /bin/sh -c curl -f http://localhost && true",
        );
        let code = "import urllib.request; print(urllib.request.urlopen('http://localhost/'))";
        check(&["CMD", "python", "-c", code], &format!("run python -c {code}"));
        let code = "import urllib.request; urllib.request.urlopen('http://localhost/', b'x')";
        check(&["CMD", "python", "-c", code], &format!("run python -c {code}"));
        check(&["NONE"], "none");
        check(&["CMD"], "none");
        check(&[], "none");
    }

    #[test]
    fn database_liveness_uses_a_tcp_probe() {
        let cases = [
            ("pg_isready -U $POSTGRES_USER || exit 1", Some(5432)),
            ("redis-cli -a x ping | grep PONG", Some(6379)),
            ("mysqladmin ping -h localhost -p$MYSQL_ROOT_PASSWORD", Some(3306)),
            ("pg_isready -p 5433", None),
            ("true", None),
        ];
        for (line, port) in cases {
            let test = Some(vec!["CMD-SHELL".to_owned(), line.to_owned()]);
            let probes = convert(&Healthcheck { test, ..Healthcheck::default() });
            assert_eq!(
                probes.liveness.unwrap().tcp_socket.map(|socket| socket.port),
                port,
                "{line}"
            );
            assert!(probes.readiness.unwrap().exec.is_some(), "{line}");
        }
    }

    #[test]
    fn durations_round_up_to_at_least_one_second() {
        let check = Healthcheck {
            test: Some(vec!["CMD".into(), "true".into()]),
            interval: Some(Duration::from_millis(500)),
            timeout: Some(Duration::from_millis(1)),
            retries: Some(0),
            start_period: Some(Duration::from_secs(60)),
            ..Healthcheck::default()
        };
        let probes = convert(&check);
        let readiness = probes.readiness.unwrap();
        assert_eq!(readiness.period_seconds, Some(1));
        assert_eq!(readiness.timeout_seconds, Some(1));
        assert_eq!(readiness.failure_threshold, Some(3));
        let startup = probes.startup.unwrap();
        assert_eq!(startup.period_seconds, Some(1));
        assert_eq!(startup.failure_threshold, Some(120));
        assert_eq!(probes.liveness.unwrap().failure_threshold, Some(9));
        assert_eq!(convert(&Healthcheck { disable: true, ..check }), Probes::default());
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
