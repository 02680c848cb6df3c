//! Entry points of Traefik's routers: whether a router accepts HTTP, HTTPS or both.

use std::collections::BTreeSet;

use super::super::labels::{Options, is_false, list};

const HTTP: [&str; 2] = ["web", "http"];
const HTTPS: [&str; 2] = ["websecure", "https"];

/// Which connections a router accepts.
pub(super) struct EntryPoints {
    pub(super) http: bool,
    pub(super) https: bool,
    /// Whether it has options for TLS.
    pub(super) has_tls: bool,
    /// See [`Address::asks_for_tls`](super::super::Address::asks_for_tls).
    pub(super) asks_for_tls: bool,
    /// Its entry points that have none of the usual names, so that their ports are not known.
    pub(super) unknown: Vec<String>,
}

impl EntryPoints {
    /// Reads the options of a router.
    pub(super) fn of(options: &Options<'_>) -> Self {
        let has_tls = options.iter().any(|(option, value)| {
            option.starts_with("tls.") || option == "tls" && !is_false(value)
        });
        let names = names(options);
        if names.is_empty() {
            return Self {
                http: !has_tls,
                https: true,
                has_tls,
                asks_for_tls: has_tls,
                unknown: Vec::new(),
            };
        }
        let has = |usual: [&str; 2]| names.iter().any(|name| usual.contains(&name.as_str()));
        // With TLS, a router ignores requests over HTTP.
        let (http, https) = (has(HTTP) && !has_tls, has(HTTPS) || has(HTTP) && has_tls);
        let unknown = names.into_iter().filter(|name| !is_standard(name)).collect();
        Self { http, https, has_tls, asks_for_tls: https, unknown }
    }

    /// Returns the entry points of the routers that muster serves. `None` if one of them listens on all.
    pub(super) fn shared(routers: &[Options<'_>]) -> Option<BTreeSet<String>> {
        let mut shared = BTreeSet::new();
        for names in routers.iter().filter(|options| options.contains_key("rule")).map(names) {
            if names.is_empty() {
                return None;
            }
            if names.iter().any(|name| is_standard(name)) {
                shared.extend(names);
            }
        }
        Some(shared)
    }

    /// Returns true if it accepts HTTPS, or else HTTP.
    pub(super) fn accepts(&self, is_secure: bool) -> bool {
        if is_secure { self.https } else { self.http }
    }
}

fn names(options: &Options<'_>) -> Vec<String> {
    list(options.get("entrypoints").copied().unwrap_or_default())
        .map(str::to_ascii_lowercase)
        .collect()
}

fn is_standard(name: &str) -> bool {
    HTTP.contains(&name) || HTTPS.contains(&name)
}
