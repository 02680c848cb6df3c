//! Generates labels for Traefik 3: overlapping routers, some of them protected, and a few that muster cannot translate.

use std::collections::{BTreeMap, BTreeSet};

use muster::logic::Rng;

use crate::backends::{Backends, HASH, SERVICES};
use crate::{Choose, Labels};

const HOSTS: [&str; 10] = [
    "Host(`a.test`)",
    "Host(`a.test`)",
    "Host(`a.test`)",
    "Host(`A.test`)",
    "(Host(`a.test`) || Host(`b.test`))",
    "Host(`*.w.test`)",
    r"HostRegexp(`^.+\.w\.test$`)",
    r"HostRegexp(`^[a-z]+\.w\.test$`)",
    r"HostRegexp(`(a|x)\.`)",
    "!Host(`b.test`)",
];
const CONDITIONS: [&str; 18] = [
    "PathPrefix(`/admin`)",
    "PathPrefix(`/admin`)",
    "PathPrefix(`/admin/`)",
    "PathPrefix(`/api`)",
    "PathPrefix(`/api/admin`)",
    "PathPrefix(`/login`)",
    "PathPrefix(`/public`)",
    "Path(`/admin`)",
    "PathRegexp(`^/(admin|login)`)",
    r"PathRegexp(`(?i)\.php$`)",
    "Method(`post`)",
    "ClientIP(`127.0.0.2`)",
    "ClientIP(`127.0.0.0/31`)",
    "Header(`x-mode`, `beta`)",
    "HeaderRegexp(`X-Mode`, `^o`)",
    "Query(`debug`, `1`)",
    "Query(`debug`)",
    "QueryRegexp(`debug`, `[0-9]`)",
];
/// Valid in Traefik, but not in muster.
const UNSUPPORTED: [&str; 2] = [r"PathRegexp(`^/a\pL+$`)", "Header(`X-Real-Ip`, `127.0.0.2`)"];
const MIDDLEWARES: [&str; 12] = [
    "password",
    "password",
    "private-password",
    "lan",
    "sso",
    "lan,password",
    "chained",
    "strip",
    "password,strip",
    "to-https",
    "moved",
    "only-b",
];

pub(crate) fn generate(rng: &mut Rng, backends: &Backends) -> Labels {
    let mut labels: Labels = BTreeMap::new();
    let mut set = |service: &'static str, key: String, value: String| {
        labels.entry(service).or_default().insert(format!("traefik.http.{key}"), value);
    };
    for (key, value) in middlewares(backends) {
        set(SERVICES[0], format!("middlewares.{key}"), value);
    }
    for (service, port) in &backends.ports {
        set(service, format!("services.{service}.loadbalancer.server.port"), port.to_string());
    }
    let has_unsupported = rng.one_in(4);
    // Traefik does not define which of two routers with the same priority wins.
    let mut priorities = BTreeSet::new();
    for n in 0..3 + rng.below(4) {
        let service = SERVICES[usize::from(n % 2 == 1)];
        let mut options = router(rng, n == 0, has_unsupported);
        let length = i64::try_from(options["rule"].len()).unwrap();
        let own = rng.one_in(4).then(|| rng.pick(&[-3, 1, 30, 500]));
        let priority = (own.unwrap_or(length)..)
            .find(|priority| *priority != 0 && priorities.insert(*priority))
            .unwrap();
        if priority != length {
            options.insert("priority", priority.to_string());
        }
        for (option, value) in options {
            set(service, format!("routers.r{n}.{option}"), value);
        }
    }
    labels
}

fn router(rng: &mut Rng, is_open: bool, has_unsupported: bool) -> BTreeMap<&'static str, String> {
    let host = rng.pick(&HOSTS);
    let rule = match rng.below(8) {
        _ if is_open => host.to_owned(),
        0 => host.to_owned(),
        1 => expression(rng, 1, has_unsupported),
        _ => format!("{host} && {}", expression(rng, 2, has_unsupported)),
    };
    let mut options = BTreeMap::from([("rule", rule)]);
    let mut set = |option, value: &str| options.insert(option, value.to_owned());
    match rng.below(12) {
        0 => set("entrypoints", "web"),
        1 => set("entrypoints", "websecure"),
        2 => set("entrypoints", "web,websecure"),
        3 => set("tls", "true"),
        4 if has_unsupported => set("entrypoints", "internal"),
        _ => None,
    };
    match rng.below(6) {
        _ if is_open => None,
        0 if has_unsupported => set("middlewares", rng.pick(&["digest", "behind-proxy"])),
        1 if has_unsupported => set("service", "noop@internal"),
        0 | 1 => None,
        _ => set("middlewares", rng.pick(&MIDDLEWARES)),
    };
    options
}

fn expression(rng: &mut Rng, depth: u32, has_unsupported: bool) -> String {
    let operand = |rng: &mut Rng| expression(rng, depth - 1, has_unsupported);
    match rng.below(if depth == 0 { 4 } else { 8 }) {
        0 if has_unsupported && rng.one_in(2) => rng.pick(&UNSUPPORTED).to_owned(),
        0..=3 => rng.pick(&CONDITIONS).to_owned(),
        4 => format!("!{}", operand(rng)),
        5 => format!("({} || {})", operand(rng), operand(rng)),
        _ => format!("({} && {})", operand(rng), operand(rng)),
    }
}

fn middlewares(backends: &Backends) -> Vec<(&'static str, String)> {
    let (users, server) =
        (format!("anna:{HASH}"), format!("http://127.0.0.1:{}/", backends.auth_port));
    let all = [
        ("password.basicauth.users", users.as_str()),
        ("private-password.basicauth.users", &users),
        ("private-password.basicauth.removeheader", "true"),
        ("lan.ipallowlist.sourcerange", "127.0.0.2/32, 10.0.0.0/8"),
        ("sso.forwardauth.address", &server),
        ("chained.chain.middlewares", "sso,password"),
        ("strip.stripprefix.prefixes", "/api,/admin/"),
        ("to-https.redirectscheme.scheme", "https"),
        ("moved.redirectregex.regex", "^https?://[^/]+/(old|admin/users)"),
        ("moved.redirectregex.replacement", "https://b.test/new/${1}"),
        ("only-b.headers.allowedhosts", "b.test"),
        ("digest.digestauth.users", "anna:traefik:a2688e031edb4be6a3797f3882655c05"),
        ("behind-proxy.ipallowlist.sourcerange", "127.0.0.0/8"),
        ("behind-proxy.ipallowlist.ipstrategy.depth", "1"),
    ];
    all.map(|(key, value)| (key, value.to_owned())).into()
}
