//! JSON protocol between agent and provider, version 1. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use muster_logic::autoscale::hosts::{ProviderRequest, Reply, Verb};
use muster_model::{Capacity, PROVIDER_LABEL};
use muster_runtime::subprocess::ProgramOutput;

const VERSION: u32 = 1;
/// Maximum length of a reason in characters, as it is stored in a record on every host.
const REASON_MAX: usize = 300;
/// Maximum retry delay that a provider may request, in seconds. The core applies a lower limit.
const RETRY_MAX: f64 = 86_400.0;

#[derive(Serialize)]
struct Request<'a> {
    version: u32,
    verb: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    cluster: &'a str,
    reason: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<HostInfo<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    need: Option<Requirements<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    join: Option<JoinInfo<'a>>,
}

#[derive(Serialize)]
struct HostInfo<'a> {
    id: &'a str,
    name: &'a str,
}

#[derive(Serialize)]
struct Requirements<'a> {
    replicas: u32,
    largest: Capacity,
    total: Capacity,
    services: Vec<&'a str>,
}

#[derive(Serialize)]
struct JoinInfo<'a> {
    token: &'a str,
    labels: BTreeMap<&'a str, String>,
    within_seconds: u64,
}

#[derive(Deserialize)]
struct Response {
    accepted: bool,
    #[serde(default)]
    reason: Option<String>,
    #[serde(default)]
    retry_after_seconds: Option<f64>,
    #[serde(default)]
    keys: Option<Vec<String>>,
}

/// Returns the key that identifies a machine to the provider.
fn key(cluster: &str, request: &ProviderRequest) -> Option<String> {
    match (request.machine, &request.host) {
        (Some(machine), _) => Some(format!("{cluster}-{machine}")),
        (None, Some((host, _))) => Some(format!("{cluster}-host-{host}")),
        (None, None) => None,
    }
}

/// Returns the request as a line of JSON.
pub(super) fn request(cluster: &str, call: &ProviderRequest, token: Option<&str>) -> String {
    let verb = match call.verb {
        Verb::Add => "add",
        Verb::Remove => "remove",
        Verb::List => "list",
    };
    let need = call.need.as_ref();
    let join = token.map(|token| {
        let required = need.into_iter().flat_map(|need| &need.labels);
        let mut labels: BTreeMap<&str, String> =
            required.map(|(key, value)| (key.as_str(), value.clone())).collect();
        let machine = call.machine.unwrap_or_default();
        labels.insert(PROVIDER_LABEL, machine.to_string());
        JoinInfo { token, labels, within_seconds: call.join_within.as_secs() }
    });
    let request = Request {
        version: VERSION,
        verb,
        key: key(cluster, call),
        cluster,
        reason: &call.reason,
        host: call.host.as_ref().map(|(id, name)| HostInfo { id: id.as_str(), name }),
        need: need.filter(|need| need.replicas > 0).map(|need| Requirements {
            replicas: need.replicas,
            largest: need.largest,
            total: need.total,
            services: need.services.keys().map(String::as_str).collect(),
        }),
        join,
    };
    serde_json::to_string(&request).expect("it contains only strings, numbers and maps") + "\n"
}

/// Interprets the program's result.
pub(super) fn reply(cluster: &str, verb: Verb, output: &ProgramOutput) -> Reply {
    let answer: Result<Response, _> = serde_json::from_slice(&output.stdout);
    match answer {
        Ok(Response { accepted: false, reason, retry_after_seconds, .. }) => {
            let reason = reason.as_deref().map(last_line).filter(|reason| !reason.is_empty());
            // JSON cannot contain NaN, and negative or infinite values are not durations.
            let after = retry_after_seconds.filter(|after| after.is_finite() && *after >= 0.0);
            Reply::Refused {
                reason: reason.unwrap_or_else(|| "no reason given".to_owned()),
                retry_after: after.map(|after| Duration::from_secs_f64(after.min(RETRY_MAX))),
            }
        }
        _ if output.code != Some(0) => {
            let how = match output.code {
                Some(code) => format!("exited with code {code}"),
                None => "was killed by a signal".to_owned(),
            };
            let stderr = last_line(&String::from_utf8_lossy(&output.stderr));
            let stderr = if stderr.is_empty() { stderr } else { format!(": {stderr}") };
            Reply::Unclear(format!("the provider {how}{stderr}"))
        }
        Ok(Response { accepted: true, keys: None, .. }) if verb == Verb::List => {
            Reply::Unclear("the provider's response to `list` has no `keys`".to_owned())
        }
        Ok(Response { accepted: true, keys, .. }) => {
            let prefix = format!("{cluster}-");
            let keys = keys.into_iter().flatten();
            Reply::Accepted(
                keys.filter_map(|key| key.strip_prefix(&prefix)?.parse().ok()).collect(),
            )
        }
        Err(error) => {
            Reply::Unclear(last_line(&format!("invalid response from the provider: {error}")))
        }
    }
}

/// Returns the last line of a text, shortened and without control characters.
fn last_line(text: &str) -> String {
    let line = text.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
    line.trim().chars().filter(|char| !char.is_control()).take(REASON_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::{HostNeed, RevisionId, ServiceNeed};

    fn ask(verb: Verb) -> ProviderRequest {
        ProviderRequest {
            verb,
            machine: Some(3),
            host: None,
            need: None,
            reason: "one replica has no room".to_owned(),
            command: "/bin/provider".to_owned(),
            limit: Duration::from_secs(10),
            join_within: Duration::from_secs(600),
        }
    }

    #[track_caller]
    fn check(verb: Verb, code: i32, stdout: &str, expected: &str) {
        let stderr = b"quota\nno more machines\n".to_vec();
        let output = ProgramOutput { code: Some(code), stdout: stdout.as_bytes().to_vec(), stderr };
        let found = match reply("c1", verb, &output) {
            Reply::Accepted(machines) => format!("yes {machines:?}"),
            Reply::Refused { reason, retry_after } => format!("no {reason} {retry_after:?}"),
            Reply::Unclear(reason) => format!("? {reason}"),
        };
        assert!(found.starts_with(expected), "{stdout}: {found}");
    }

    #[test]
    fn response_is_accepted_refused_or_inconclusive() {
        check(Verb::Add, 0, r#"{"accepted": true, "id": 7}"#, "yes {}");
        check(Verb::Add, 0, r#"{"accepted": false, "reason": "full"}"#, "no full None");
        check(Verb::Add, 1, r#"{"accepted": false}"#, "no no reason given None");
        check(Verb::Add, 1, r#"{"accepted": true}"#, "? the provider exited with code 1: no more");
        check(Verb::Add, 7, "", "? the provider exited with code 7: no more machines");
        check(Verb::Add, 0, "", "? invalid response from the provider");
        check(Verb::Add, 0, "yes", "? invalid response from the provider");
        check(Verb::Add, 0, r#"{"accepted": "true"}"#, "? invalid response from the provider");
        check(Verb::List, 0, r#"{"accepted": true}"#, "? the provider's response to `list`");
        let listed = r#"{"accepted": true, "keys": ["c1-3", "c2-4", "c1-x", "c1-5"]}"#;
        check(Verb::List, 0, listed, "yes {3, 5}");
    }

    #[test]
    fn out_of_range_retry_delay_is_capped_or_dropped() {
        let no = |after: &str| format!(r#"{{"accepted": false, "retry_after_seconds": {after}}}"#);
        check(Verb::Add, 0, &no("60"), "no no reason given Some(60s)");
        check(Verb::Add, 0, &no("-1"), "no no reason given None");
        check(Verb::Add, 0, &no("1e18"), "no no reason given Some(86400s)");
        check(Verb::Add, 0, &no("NaN"), "? invalid response from the provider");
        check(Verb::Add, 0, &no("1e999"), "? invalid response from the provider");
    }

    #[test]
    fn request_includes_requirements_and_join_details() {
        let largest = Capacity { cpu_millis: 500, memory: 1 << 30 };
        let one = ServiceNeed { reserves: largest, revision: RevisionId::from("r") };
        let need = HostNeed {
            replicas: 2,
            largest,
            total: Capacity { cpu_millis: 1000, memory: 2 << 30 },
            labels: BTreeMap::from([("disk".to_owned(), "ssd".to_owned())]),
            services: BTreeMap::from([("shop/web".to_owned(), one)]),
        };
        let add = ProviderRequest { need: Some(need), ..ask(Verb::Add) };
        let text = request("c1", &add, Some("secret"));
        let expected = concat!(
            r#"{"version":1,"verb":"add","key":"c1-3","cluster":"c1","reason":"one replica has no room","#,
            r#""need":{"replicas":2,"largest":{"cpu_millis":500,"memory":1073741824},"#,
            r#""total":{"cpu_millis":1000,"memory":2147483648},"services":["shop/web"]},"#,
            r#""join":{"token":"secret","labels":{"disk":"ssd","muster.provider":"3"},"#,
            r#""within_seconds":600}}"#,
            "\n"
        );
        assert_eq!(text, expected);
        let host = Some(("00ff".into(), "h4".to_owned()));
        let remove = ProviderRequest { machine: None, host, ..ask(Verb::Remove) };
        let text = request("c1", &remove, None);
        assert!(text.contains(r#""key":"c1-host-00ff""#), "{text}");
        assert!(text.contains(r#""host":{"id":"00ff","name":"h4"}"#), "{text}");
        let list = ProviderRequest { machine: None, ..ask(Verb::List) };
        assert!(!request("c1", &list, None).contains("key"));
    }
}
