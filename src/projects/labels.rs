//! Reads the labels for Traefik and Caddy as those proxies do.

pub(crate) mod caddy;
pub(crate) mod traefik;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::traefik::{ProxyName, claimed, default_names, defined, referenced};
use muster_model::sha256_hex;

pub(crate) type Labels = BTreeMap<String, String>;

pub(crate) fn is_for_proxy(key: &str) -> bool {
    traefik::is_label(key) || caddy::is_label(key)
}

/// Returns the host names and wildcards that labels ask a proxy to serve, as far as they can be read.
pub(crate) fn hosts(labels: &Labels) -> BTreeSet<String> {
    traefik::hosts(labels).chain(caddy::hosts(labels)).filter(|host| host != "*").collect()
}

/// Identifies the labels for proxies.
pub(crate) fn fingerprint(labels: &Labels) -> String {
    let all = Vec::from_iter(labels.iter().filter(|(key, _)| is_for_proxy(key)));
    sha256_hex(format!("{all:?}").as_bytes())
}
