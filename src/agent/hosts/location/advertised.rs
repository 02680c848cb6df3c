//! The addresses and DNS names of `--advertise`: validates them, and re-resolves the names periodically.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;

use crate::cluster::Cluster;
use muster_api::ApiError;
use muster_model::NetworkIntent;
use muster_runtime::timers::tick;
use muster_swarm::Route;

/// Interval between lookups. Names of other hosts are only looked up while there is no direct path to them.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(10);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of advertised addresses and names. A token has room for this many.
const ADVERTISED_MAX: usize = 8;
/// Maximum number of addresses that are used per name.
const RESOLVED_MAX: usize = 4;

/// The validated `--advertise` values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Advertised {
    /// The current address of the first entry.
    pub(crate) primary: Option<SocketAddr>,
    /// All entries, each with a port.
    pub(crate) all: Vec<String>,
}

/// Checks the entries of a request. Those without a port get `port`.
///
/// # Errors
///
/// If an entry is invalid, or a name cannot be resolved.
pub(crate) async fn check(
    first: Option<SocketAddr>,
    more: &[String],
    port: u16,
) -> Result<Advertised, ApiError> {
    let first = first.map(|address| address.to_string());
    let all = first.iter().chain(more).map(|text| with_port(text, port));
    let all = all.collect::<Result<Vec<String>, _>>()?;
    if all.len() > ADVERTISED_MAX {
        return Err(ApiError::user(format!("more than {ADVERTISED_MAX} addresses to advertise"))
            .hint(
                "omit the addresses of this host's own interfaces; muster detects them \
                   automatically",
            ));
    }
    let mut primary = None;
    for entry in &all {
        let found = resolve(entry).await.first().copied().ok_or_else(|| {
            ApiError::user(format!("cannot resolve `{entry}`"))
                .hint("create the DNS record first, or advertise an IP address")
        })?;
        primary.get_or_insert(found);
    }
    Ok(Advertised { primary, all })
}

fn with_port(text: &str, default: u16) -> Result<String, ApiError> {
    let ip = text.trim_matches(['[', ']']).parse::<IpAddr>();
    let address = text.parse().or_else(|_| ip.map(|ip| SocketAddr::new(ip, default)));
    let entry = match address {
        Ok(address) => {
            (!address.ip().is_unspecified() && address.port() != 0).then(|| address.to_string())
        }
        Err(_) => {
            let (name, port) = text.split_once(':').map_or((text, None), |(a, b)| (a, Some(b)));
            let port = port.map_or(Some(default), |port| port.parse().ok().filter(|n| *n != 0));
            let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
                && name.chars().any(|c| c.is_ascii_alphabetic());
            port.filter(|_| is_name).map(|port| format!("{name}:{port}"))
        }
    };
    entry.ok_or_else(|| {
        ApiError::user(format!("cannot advertise `{text}`")).hint(
            "use an IP address or DNS name with an optional port, such as `203.0.113.7:7400` or \
             `home.example.org`",
        )
    })
}

/// Returns the entries that are DNS names.
pub(super) fn names(entries: &[String]) -> Vec<String> {
    entries.iter().filter(|entry| entry.parse::<SocketAddr>().is_err()).cloned().collect()
}

/// Returns the addresses of an entry, IPv4 first, or none if the lookup fails.
async fn resolve(entry: &str) -> Vec<SocketAddr> {
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(entry)).await;
    // Name servers rotate their answers, which must not look like a change.
    let mut found: Vec<SocketAddr> = found.into_iter().flatten().flatten().collect();
    found.sort_unstable();
    found.dedup();
    found.truncate(RESOLVED_MAX);
    found
}

/// Follows the names of this host and of the others until the agent stops.
pub(super) async fn follow(
    cluster: Arc<Cluster>,
    mut intents: watch::Receiver<Option<NetworkIntent>>,
) {
    let entries = &cluster.settings.advertised;
    let mut own = vec![Vec::new(); entries.len()];
    drop(intents.wait_for(Option::is_some).await);
    loop {
        let found = join_all(entries.iter().map(|entry| resolve(entry))).await;
        // A failed lookup keeps the last result.
        for (known, found) in own.iter_mut().zip(found).filter(|(_, found)| !found.is_empty()) {
            *known = found;
        }
        let all = own.concat();
        cluster.addresses.send_if_modified(|known| {
            !all.is_empty() && std::mem::replace(&mut known.advertised, all.clone()) != all
        });
        let contacts = intents.borrow().as_ref().map(super::contacts).unwrap_or_default();
        let paths = cluster.transport.paths();
        let routes = paths.all();
        let lost = contacts.iter().filter(|(host, _)| {
            !routes.get(*host).is_some_and(|path| matches!(path.route, Some(Route::Direct(_))))
        });
        let names = lost.flat_map(|(host, contact)| {
            contact.names.iter().take(ADVERTISED_MAX).map(move |name| (host, name))
        });
        let lookups: Vec<_> = names
            .map(|(host, name)| async move {
                resolve(name).await.into_iter().for_each(|address| paths.learn(host, address));
            })
            .collect();
        join_all(lookups).await;
        tick(LOOKUP_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_addresses_or_names_with_an_optional_port() {
        for (text, expected) in [
            ("203.0.113.7", "203.0.113.7:7400"),
            ("203.0.113.7:9", "203.0.113.7:9"),
            ("2001:db8::1", "[2001:db8::1]:7400"),
            ("[2001:db8::1]", "[2001:db8::1]:7400"),
            ("[2001:db8::1]:9", "[2001:db8::1]:9"),
            ("home.example.org", "home.example.org:7400"),
            ("nas:9", "nas:9"),
        ] {
            assert_eq!(with_port(text, 7400).unwrap(), expected);
        }
        for bad in ["", "0.0.0.0", "[::]:7400", "10.0.0.1:0", "10.0.0.256", "nas:", "http://nas"] {
            let error = with_port(bad, 7400).unwrap_err();
            assert!(error.message.contains(bad) && error.hint.is_some(), "{error:?}");
        }
    }
}
