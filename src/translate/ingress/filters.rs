//! Parses the keys of `x-ingress` that say what happens to requests and responses.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::super::scope::millis;
use super::values::{
    flag, is_header_value, is_path, is_token, is_user, network, number, problem_of_server, texts,
};
use super::{COOKIE, Remarks};
use muster_compose::project::{parse_bytes, parse_duration};
use muster_core::model::{Filters, ForwardAuth, PathMatch, Redirect};

/// The keys.
pub(super) const KEYS: [&str; 13] = [
    "redirect",
    "allow",
    "trust",
    "users",
    "forward_auth",
    "strip_prefix",
    "add_prefix",
    "headers",
    "max_body",
    "timeout",
    "sticky",
    "compress",
    "proxy_protocol",
];
const REDIRECT: (&str, &str) = (
    "a redirect",
    "use for example `https://example.org`, or `{to: https://example.org/new, permanent: true}`",
);
const ALLOW: (&str, &str) =
    ("a network", "use networks and addresses such as `10.0.0.0/8` and `192.168.1.7`");
const PATH: (&str, &str) = ("a path", "use a path such as `/api`");
pub(super) const SWITCH: (&str, &str) = ("a switch", "use `true` or `false`");
const SIZE: (&str, &str) = ("a size", "use a number with a unit, such as `100m`");
const TIME: (&str, &str) = ("a duration", "use a number with a unit, such as `30s`");
const COOKIES: (&str, &str) = ("a cookie", "use `true`, or the name of the cookie");
const AUTH: &str = "use for example `http://authelia:9091/api/authz/forward-auth`, or `{address: …, \
                    headers: [Remote-User]}`";
const HEADERS: &str = "use for example `headers: {response: {X-Frame-Options: DENY}}`; an empty \
                       value removes a header";
const USERS: &str = "create the line with `htpasswd -nB NAME`, and write each `$` in it as `$$`";

/// Returns the filters of a mapping whose route has these paths.
pub(super) fn read(
    all: &Map<String, Value>,
    paths: &[PathMatch],
    names: &BTreeSet<&str>,
    remarks: &mut Remarks<'_>,
) -> Filters {
    let clients = |remarks: &mut Remarks<'_>| remarks.each(all, "allow", ALLOW, network);
    let (clients, has_no_clients) = guard(all, "allow", remarks, clients);
    let (users, has_no_users) = guard(all, "users", remarks, |remarks| users(all, remarks));
    let (forward_auth, has_no_server) =
        guard(all, "forward_auth", remarks, |remarks| forward_auth(all, names, remarks));
    let mut clients: BTreeSet<_> = clients.into_iter().collect();
    if has_no_clients || has_no_users || has_no_server {
        clients = Filters::deny_all().clients;
    }
    let [request_headers, response_headers] = headers(all, remarks);
    let add_prefix = remarks.take(all, "add_prefix", PATH, |value| {
        value.as_str().filter(|text| is_path(text)).map(str::to_owned)
    });
    let trusted = remarks.each(all, "trust", ALLOW, network);
    Filters {
        trusted: trusted.into_iter().collect(),
        redirect: remarks.take(all, "redirect", REDIRECT, redirect),
        clients,
        users,
        forward_auth,
        strip_prefixes: strip_prefixes(all, paths, remarks),
        add_prefix: add_prefix.unwrap_or_default(),
        request_headers,
        response_headers,
        body_max: remarks.take(all, "max_body", SIZE, |value| {
            let size = number(value).or_else(|| parse_bytes(value.as_str()?));
            size.filter(|size| *size > 0)
        }),
        timeout_ms: remarks.take(all, "timeout", TIME, |value| {
            value.as_str().and_then(parse_duration).map(millis).filter(|time| *time > 0)
        }),
        sticky: remarks.take(all, "sticky", COOKIES, sticky).flatten(),
        compress: remarks.take(all, "compress", SWITCH, flag).unwrap_or_default(),
        proxy_protocol: remarks.take(all, "proxy_protocol", SWITCH, flag).unwrap_or_default(),
    }
}

/// Reads a key that protects the address. If it is set but has no content, such as that of an unset variable, this is a
/// mistake, and the second value is true.
fn guard<T: Default + PartialEq>(
    all: &Map<String, Value>,
    key: &str,
    remarks: &mut Remarks<'_>,
    read: impl FnOnce(&mut Remarks<'_>) -> T,
) -> (T, bool) {
    let n_notes = remarks.notes.all().len();
    let found = read(remarks);
    let is_open = all.contains_key(key) && found == T::default();
    if is_open && remarks.notes.all().len() == n_notes {
        remarks.wrong(key, "it is empty", "fill it in, or remove the key to admit everybody");
    }
    (found, is_open)
}

fn users(all: &Map<String, Value>, remarks: &mut Remarks<'_>) -> Vec<String> {
    // Messages do not contain the values, which can be passwords.
    let Some(mut lines) = all.get("users").map_or(Some(Vec::new()), texts) else {
        remarks.wrong("users", "it is not a list of texts", USERS);
        return Vec::new();
    };
    lines.retain(|line| {
        let is_valid = is_user(line);
        if !is_valid {
            let name = line.split_once(':').map_or("", |(name, _)| name);
            remarks.wrong(
                "users",
                format!("the line of `{name}` has no valid password hash"),
                USERS,
            );
        }
        is_valid
    });
    lines
}

fn forward_auth(
    all: &Map<String, Value>,
    names: &BTreeSet<&str>,
    remarks: &mut Remarks<'_>,
) -> Option<ForwardAuth> {
    const KEY: &str = "forward_auth";
    let found = remarks.take(all, KEY, ("a server", AUTH), |value| {
        let Some(all) = value.as_object() else {
            let address = value.as_str()?.to_owned();
            return Some(ForwardAuth { address, headers: BTreeSet::new() });
        };
        if all.keys().any(|key| !matches!(key.as_str(), "address" | "headers")) {
            return None;
        }
        let headers = all.get("headers").map_or(Some(Vec::new()), texts)?;
        let headers = headers.iter().all(|name| is_token(name)).then_some(headers)?;
        let address = all.get("address")?.as_str()?.to_owned();
        Some(ForwardAuth { address, headers: headers.into_iter().collect() })
    })?;
    if let Some(reason) = problem_of_server(&found.address, names) {
        remarks.wrong(KEY, reason, AUTH);
        return None;
    }
    Some(found)
}

/// Parses a redirect. By default, it keeps the path of the request if the target has none.
fn redirect(value: &Value) -> Option<Redirect> {
    let none = Map::new();
    let (to, all) = match value.as_object() {
        Some(all) => (all.get("to")?.as_str()?, all),
        None => (value.as_str()?, &none),
    };
    let rest = to.strip_prefix("https://").or_else(|| to.strip_prefix("http://"))?;
    let is_url = !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_graphic());
    let is_known = |key: &String| matches!(key.as_str(), "to" | "keep_path" | "permanent");
    if !is_url || !all.keys().all(is_known) {
        return None;
    }
    let switch = |key: &str, default| all.get(key).map_or(Some(default), flag);
    let has_path = rest.trim_end_matches('/').contains('/');
    let (keep_path, permanent) = (switch("keep_path", !has_path)?, switch("permanent", false)?);
    Some(Redirect { to: to.to_owned(), keep_path, permanent })
}

/// `true` removes the paths of the route.
fn strip_prefixes(
    all: &Map<String, Value>,
    paths: &[PathMatch],
    remarks: &mut Remarks<'_>,
) -> Vec<String> {
    const KEY: &str = "strip_prefix";
    match all.get(KEY).and_then(flag) {
        Some(true) => paths.iter().map(|path| path.text().to_owned()).collect(),
        Some(false) => Vec::new(),
        None => remarks.each(all, KEY, PATH, |text| is_path(text).then(|| text.to_owned())),
    }
}

/// Returns the request and response headers.
fn headers(all: &Map<String, Value>, remarks: &mut Remarks<'_>) -> [BTreeMap<String, String>; 2] {
    const SIDES: [&str; 2] = ["request", "response"];
    let what = ("a mapping", HEADERS);
    let sides = remarks.take(all, "headers", what, |value| value.as_object().cloned());
    let Some(sides) = sides else { return Default::default() };
    for key in sides.keys().filter(|key| !SIDES.contains(&key.as_str())) {
        remarks.wrong(&format!("headers.{key}"), "unknown key", HEADERS);
    }
    SIDES.map(|side| {
        let path = format!("headers.{side}");
        let mut found = BTreeMap::new();
        let set = match sides.get(side) {
            None | Some(Value::Null) => return found,
            Some(Value::Object(set)) => set,
            Some(_) => {
                remarks.wrong(&path, "it is not a mapping", HEADERS);
                return found;
            }
        };
        for (name, value) in set {
            let value = match value {
                Value::Null => Some(String::new()),
                Value::String(text) => Some(text.trim().to_owned()),
                Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
                Value::Array(_) | Value::Object(_) => None,
            };
            match value.filter(|value| is_token(name) && is_header_value(value)) {
                Some(value) => _ = found.insert(name.clone(), value),
                None => remarks.wrong(&path, format!("`{name}` is not a valid header"), HEADERS),
            }
        }
        found
    })
}

/// Returns the cookie; `None` within if it is switched off.
fn sticky(value: &Value) -> Option<Option<String>> {
    match flag(value) {
        Some(is_on) => Some(is_on.then(|| COOKIE.to_owned())),
        None => value.as_str().filter(|text| is_token(text)).map(|text| Some(text.to_owned())),
    }
}
