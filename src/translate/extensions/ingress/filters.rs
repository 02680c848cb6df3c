//! Parses the keys of `x-ingress` that say what happens to requests and responses.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::values::{
    auth_server_problem, flag, is_header_value, is_path, is_token, is_user, network, number,
    strings,
};
use super::{DEFAULT_COOKIE, KeyNotes};
use crate::scope::millis;
use muster_compose::project::{parse_bytes, parse_duration};
use muster_model::{Filters, ForwardAuth, PathMatch, Redirect};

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
const REDIRECT_HINT: (&str, &str) = (
    "a redirect",
    "use for example `https://example.org`, or `{to: https://example.org/new, permanent: true}`",
);
const ALLOW_HINT: (&str, &str) =
    ("a network", "use networks and addresses such as `10.0.0.0/8` and `192.168.1.7`");
const PATH_HINT: (&str, &str) = ("a path", "use a path such as `/api`");
pub(super) const BOOL_HINT: (&str, &str) = ("a switch", "use `true` or `false`");
const SIZE_HINT: (&str, &str) = ("a size", "use a number with a unit, such as `100m`");
const DURATION_HINT: (&str, &str) = ("a duration", "use a number with a unit, such as `30s`");
const COOKIE_HINT: (&str, &str) = ("a cookie", "use `true`, or the name of the cookie");
const AUTH_HINT: &str = "use for example `http://authelia:9091/api/authz/forward-auth`, or `{address: …, \
                    headers: [Remote-User]}`";
const HEADERS_HINT: &str = "use for example `headers: {response: {X-Frame-Options: DENY}}`; an empty \
                       value removes a header";
const USERS_HINT: &str =
    "create the line with `htpasswd -nB NAME`, and write each `$` in it as `$$`";

/// Returns the filters of a mapping whose route has these paths.
pub(super) fn read(
    all: &Map<String, Value>,
    paths: &[PathMatch],
    names: &BTreeSet<&str>,
    remarks: &mut KeyNotes<'_>,
) -> Filters {
    let clients =
        |remarks: &mut KeyNotes<'_>| remarks.parse_each(all, "allow", ALLOW_HINT, network);
    let (clients, has_no_clients) = guard(all, "allow", remarks, clients);
    let (users, has_no_users) = guard(all, "users", remarks, |remarks| users(all, remarks));
    let (forward_auth, has_no_server) =
        guard(all, "forward_auth", remarks, |remarks| forward_auth(all, names, remarks));
    let mut clients: BTreeSet<_> = clients.into_iter().collect();
    if has_no_clients || has_no_users || has_no_server {
        clients = Filters::deny_all().clients;
    }
    let [request_headers, response_headers] = headers(all, remarks);
    let add_prefix = remarks.parse_optional(all, "add_prefix", PATH_HINT, |value| {
        value.as_str().filter(|text| is_path(text)).map(str::to_owned)
    });
    let trusted = remarks.parse_each(all, "trust", ALLOW_HINT, network);
    Filters {
        trusted: trusted.into_iter().collect(),
        redirect: remarks.parse_optional(all, "redirect", REDIRECT_HINT, redirect),
        clients,
        users,
        forward_auth,
        strip_prefixes: strip_prefixes(all, paths, remarks),
        add_prefix: add_prefix.unwrap_or_default(),
        request_headers,
        response_headers,
        body_max: remarks.parse_optional(all, "max_body", SIZE_HINT, |value| {
            let size = number(value).or_else(|| parse_bytes(value.as_str()?));
            size.filter(|size| *size > 0)
        }),
        timeout_ms: remarks.parse_optional(all, "timeout", DURATION_HINT, |value| {
            value.as_str().and_then(parse_duration).map(millis).filter(|time| *time > 0)
        }),
        sticky: remarks.parse_optional(all, "sticky", COOKIE_HINT, sticky).flatten(),
        compress: remarks.parse_optional(all, "compress", BOOL_HINT, flag).unwrap_or_default(),
        proxy_protocol: remarks
            .parse_optional(all, "proxy_protocol", BOOL_HINT, flag)
            .unwrap_or_default(),
    }
}

/// Reads a key that protects the address. If it is set but has no content, such as that of an unset variable, this is a
/// mistake, and the second value is true.
fn guard<T: Default + PartialEq>(
    all: &Map<String, Value>,
    key: &str,
    remarks: &mut KeyNotes<'_>,
    read: impl FnOnce(&mut KeyNotes<'_>) -> T,
) -> (T, bool) {
    let n_notes = remarks.notes.all().len();
    let found = read(remarks);
    let is_open = all.contains_key(key) && found == T::default();
    if is_open && remarks.notes.all().len() == n_notes {
        remarks.refuse(key, "it is empty", "fill it in, or remove the key to admit everybody");
    }
    (found, is_open)
}

fn users(all: &Map<String, Value>, remarks: &mut KeyNotes<'_>) -> Vec<String> {
    // Messages do not contain the values, which can be passwords.
    let Some(mut lines) = all.get("users").map_or(Some(Vec::new()), strings) else {
        remarks.refuse("users", "it is not a list of texts", USERS_HINT);
        return Vec::new();
    };
    lines.retain(|line| {
        let is_valid = is_user(line);
        if !is_valid {
            let name = line.split_once(':').map_or("", |(name, _)| name);
            remarks.refuse(
                "users",
                format!("the line of `{name}` has no valid password hash"),
                USERS_HINT,
            );
        }
        is_valid
    });
    lines
}

fn forward_auth(
    all: &Map<String, Value>,
    names: &BTreeSet<&str>,
    remarks: &mut KeyNotes<'_>,
) -> Option<ForwardAuth> {
    const KEY: &str = "forward_auth";
    let found = remarks.parse_optional(all, KEY, ("a server", AUTH_HINT), |value| {
        let Some(all) = value.as_object() else {
            let address = value.as_str()?.to_owned();
            return Some(ForwardAuth { address, headers: BTreeSet::new() });
        };
        if all.keys().any(|key| !matches!(key.as_str(), "address" | "headers")) {
            return None;
        }
        let headers = all.get("headers").map_or(Some(Vec::new()), strings)?;
        let headers = headers.iter().all(|name| is_token(name)).then_some(headers)?;
        let address = all.get("address")?.as_str()?.to_owned();
        Some(ForwardAuth { address, headers: headers.into_iter().collect() })
    })?;
    if let Some(reason) = auth_server_problem(&found.address, names) {
        remarks.refuse(KEY, reason, AUTH_HINT);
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
    remarks: &mut KeyNotes<'_>,
) -> Vec<String> {
    const KEY: &str = "strip_prefix";
    match all.get(KEY).and_then(flag) {
        Some(true) => paths.iter().map(|path| path.text().to_owned()).collect(),
        Some(false) => Vec::new(),
        None => {
            remarks.parse_each(all, KEY, PATH_HINT, |text| is_path(text).then(|| text.to_owned()))
        }
    }
}

/// Returns the request and response headers.
fn headers(all: &Map<String, Value>, remarks: &mut KeyNotes<'_>) -> [BTreeMap<String, String>; 2] {
    const SIDES: [&str; 2] = ["request", "response"];
    let what = ("a mapping", HEADERS_HINT);
    let sides = remarks.parse_optional(all, "headers", what, |value| value.as_object().cloned());
    let Some(sides) = sides else { return Default::default() };
    for key in sides.keys().filter(|key| !SIDES.contains(&key.as_str())) {
        remarks.refuse(&format!("headers.{key}"), "unknown key", HEADERS_HINT);
    }
    SIDES.map(|side| {
        let path = format!("headers.{side}");
        let mut found = BTreeMap::new();
        let set = match sides.get(side) {
            None | Some(Value::Null) => return found,
            Some(Value::Object(set)) => set,
            Some(_) => {
                remarks.refuse(&path, "it is not a mapping", HEADERS_HINT);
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
                None => {
                    remarks.refuse(&path, format!("`{name}` is not a valid header"), HEADERS_HINT)
                }
            }
        }
        found
    })
}

/// Returns the cookie; `None` within if it is switched off.
fn sticky(value: &Value) -> Option<Option<String>> {
    match flag(value) {
        Some(is_on) => Some(is_on.then(|| DEFAULT_COOKIE.to_owned())),
        None => value.as_str().filter(|text| is_token(text)).map(|text| Some(text.to_owned())),
    }
}
