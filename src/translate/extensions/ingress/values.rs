//! Values that appear in several settings of sites.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use ipnet::IpNet;
use serde_json::Value;

use muster_model::{Filters, HttpUrl, LABELS_SUFFIX, STORED_SUFFIX, Upstream, service_reference};

/// Maximum length of a host name.
const HOST_MAX: usize = 253;
/// Maximum length of each part between its dots.
const LABEL_MAX: usize = 63;

/// The services that a project can name.
#[derive(Debug)]
pub(super) struct Names<'a> {
    /// Names by which its services find each other.
    pub(super) own: BTreeSet<&'a str>,
    /// Whether it has an external network, on which any other name may exist.
    pub(super) has_neighbors: bool,
}

impl Names<'_> {
    /// Sets [`Filters::foreign_auth`].
    pub(super) fn mark_foreign(&self, filters: &mut Filters) {
        let url = filters.forward_auth.as_ref().and_then(|auth| HttpUrl::parse(&auth.address).ok());
        filters.foreign_auth = url.is_some_and(|url| {
            !self.own.contains(url.host.as_str()) && service_reference(&url.host).is_some()
        });
    }
}

/// Returns `NAME@file` or `NAME@docker` in lower case. `suffix` is for names without one.
pub(super) fn middleware_reference(text: &str, suffix: &str) -> Option<String> {
    let text = text.to_ascii_lowercase();
    let (name, suffix) = text.find('@').map_or((text.as_str(), suffix), |at| text.split_at(at));
    let suffix = if suffix == "@swarm" { LABELS_SUFFIX } else { suffix };
    let is_name =
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    (is_name && [STORED_SUFFIX, LABELS_SUFFIX].contains(&suffix)).then(|| format!("{name}{suffix}"))
}

/// Parses the URL of a machine, such as `https://192.168.1.5:5001`. Its address must mean the same on every host.
pub(super) fn server(text: &str) -> Option<(SocketAddrV4, Upstream)> {
    let (rest, upstream, port) = match text.strip_suffix('/').unwrap_or(text).split_once("://")? {
        ("http", rest) => (rest, Upstream::Http, 80),
        ("h2c", rest) => (rest, Upstream::H2c, 80),
        ("https", rest) => (rest, Upstream::Https, 443),
        _ => return None,
    };
    let at: SocketAddrV4 =
        rest.parse().or_else(|_| rest.parse().map(|ip| SocketAddrV4::new(ip, port))).ok()?;
    let special = [
        Ipv4Addr::is_loopback,
        Ipv4Addr::is_link_local,
        Ipv4Addr::is_unspecified,
        Ipv4Addr::is_multicast,
        Ipv4Addr::is_broadcast,
    ];
    (at.port() > 0 && !special.iter().any(|is| is(at.ip()))).then_some((at, upstream))
}

/// Returns true for a host name in lower case, one with `*.` before it, and `*` for all names.
pub fn is_host(text: &str) -> bool {
    let name = text.strip_prefix("*.").unwrap_or(text);
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_label = |label: &str| {
        (1..=LABEL_MAX).contains(&label.len())
            && label.starts_with(plain)
            && label.ends_with(plain)
            && label.chars().all(|c| plain(c) || c == '-')
    };
    let is_name = name.len() <= HOST_MAX && name.split('.').all(is_label);
    text == "*" || is_name && name.parse::<IpAddr>().is_err()
}

/// Returns true for a path without wildcards or a query string.
pub(super) fn is_path(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"*?#{}\"\\^`|<>".contains(&byte);
    text.starts_with('/') && text.bytes().all(is_plain)
}

/// Parses `10.0.0.0/8` or a single address.
pub(super) fn network(text: &str) -> Option<IpNet> {
    let network = text.parse::<IpNet>().map(|network| network.trunc()).ok();
    network.or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

/// Returns true for a line of an `htpasswd` file. The length shows whether a `$` was taken for a variable.
pub(super) fn is_user(line: &str) -> bool {
    line.split_once(':').is_some_and(|(name, hash)| {
        let is_hash = if let Some(digest) = hash.strip_prefix("{SHA}") {
            digest.len() == 28
        } else if let Some(rest) = hash.strip_prefix("$apr1$") {
            rest.split_once('$').is_some_and(|(_, digest)| digest.len() == 22)
        } else {
            hash.starts_with("$2") && hash.len() == 60
        };
        !name.is_empty() && is_hash
    })
}

/// Returns true for the name of a header or cookie.
pub(super) fn is_token(text: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !text.is_empty() && text.bytes().all(is_part)
}

/// Returns true for a header that may select a route. Proxies replace the others before they match a request, and the
/// ingress only does so afterwards.
pub(super) fn is_routable_header(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    is_token(&name) && !name.starts_with("x-forwarded-") && name != "x-real-ip" && name != "host"
}

/// Returns true for a value that a header can have.
pub(super) fn is_header_value(text: &str) -> bool {
    text.bytes().all(|byte| byte == b'\t' || (b' '..=b'~').contains(&byte))
}

/// Returns why a server cannot be used for forward authentication. `names` are those of the services.
pub(super) fn auth_server_problem(address: &str, names: &Names<'_>) -> Option<String> {
    let url = match HttpUrl::parse(address) {
        Ok(url) => url,
        Err(reason) => return Some(format!("`{address}` is not a valid address: {reason}")),
    };
    let is_known = url.host.contains(['.', ':'])
        || names.has_neighbors
        || names.own.contains(url.host.as_str());
    (!is_known).then(|| format!("`{}` is not a service of this project", url.host))
}

/// Returns the lines of a text, or the texts of a list.
pub(super) fn strings(value: &Value) -> Option<Vec<String>> {
    let lines = |text: &str| {
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        lines.map(str::to_owned).collect::<Vec<_>>()
    };
    match value {
        Value::Null => Some(Vec::new()),
        Value::String(text) => Some(lines(text)),
        Value::Array(items) => {
            let all = items.iter().map(|item| item.as_str().map(lines));
            all.collect::<Option<Vec<_>>>().map(|all| all.concat())
        }
        Value::Bool(_) | Value::Number(_) | Value::Object(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_must_be_names_not_addresses() {
        for good in ["localhost", "a.example.org", "*.example.org", "*", "xn--mller-kva.de", "1.de"]
        {
            assert!(is_host(good), "{good}");
        }
        for wrong in
            ["", "*.", "*.*.de", "a..b", "A.de", "a_b.de", "-a.de", "10.0.0.1", "a.de:80", "a/b"]
        {
            assert!(!is_host(wrong), "{wrong}");
        }
    }

    #[test]
    fn networks_and_users_are_checked() {
        assert_eq!(network("10.1.2.3/8"), "10.0.0.0/8".parse().ok());
        assert_eq!(network("fd00::1"), "fd00::1/128".parse().ok());
        assert_eq!(network("10.0.0"), None);
        let hash = "$2y$04$abcdefghijklmnopqrstuu/LVz6MZlItEy42I2juLihZ66HnQx/cy";
        for hash in
            [hash, "$apr1$abcdefgh$T64oOxnD8c28.dQa.2Lty1", "{SHA}W8r/fyL/UzygmbNAjq2HbA67qac="]
        {
            assert!(is_user(&format!("anna:{hash}")) && !is_user(&format!(":{hash}")), "{hash}");
            assert!(!is_user(&format!("anna:{}", &hash[..hash.len() - 1])) && !is_user(hash));
        }
        assert!(!is_user("anna:secret") && !is_user("anna"));
    }
}
