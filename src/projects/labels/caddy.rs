//! The labels for caddy-docker-proxy that a member may show: named sites that lead to the container.

use super::Labels;
use crate::names::plain_host;
use muster_translate::extensions::ingress::is_host;

/// Splits a key into its site, such as `caddy_1`, and its directive.
fn split(key: &str) -> Option<(&str, Option<&str>)> {
    let (site, directive) =
        key.split_once('.').map_or((key, None), |(site, rest)| (site, Some(rest)));
    let number = site.strip_prefix("caddy")?;
    let is_site = number.is_empty() || number.strip_prefix('_').is_some_and(is_number);
    is_site.then_some((site, directive))
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

pub(super) fn is_label(key: &str) -> bool {
    split(key).is_some()
}

/// Returns the addresses of a site without their schemes.
fn addresses(value: &str) -> impl Iterator<Item = &str> {
    let all = value.split([',', ' ']).filter(|address| !address.is_empty());
    all.map(|it| it.strip_prefix("http://").or_else(|| it.strip_prefix("https://")).unwrap_or(it))
}

pub(super) fn hosts(labels: &Labels) -> impl Iterator<Item = String> {
    let sites = labels.iter().filter(|(key, _)| matches!(split(key), Some((_, None))));
    let all = sites.flat_map(|(_, value)| addresses(value));
    all.map(|it| plain_host(it.split([':', '/']).next().unwrap_or(it))).filter(|host| is_host(host))
}

/// Returns the first key that is not on the list.
pub(crate) fn unchecked(labels: &Labels) -> Option<&String> {
    let is_allowed = |(site, directive): (&str, Option<&str>), value: &str| match directive {
        // Without an address, the directives would be global options.
        _ if labels.get(site).is_none_or(|value| addresses(value).next().is_none()) => false,
        None => addresses(value).all(|host| is_host(host) && !host.contains('*')),
        Some("reverse_proxy") => is_own_upstream(value),
        Some("encode") => value.split(' ').all(|word| ["gzip", "zstd"].contains(&word)),
        Some("tls") => value == "internal",
        Some(_) => false,
    };
    let found =
        labels.iter().find(|(key, value)| split(key).is_some_and(|it| !is_allowed(it, value)));
    found.map(|(key, _)| key)
}

/// Returns true for `{{upstreams}}` with an optional protocol and port.
fn is_own_upstream(value: &str) -> bool {
    let inner =
        value.strip_prefix("{{").and_then(|rest| rest.strip_suffix("}}")).unwrap_or_default();
    let mut words = inner.split(' ').filter(|word| !word.is_empty());
    words.next() == Some("upstreams")
        && words.all(|word| is_number(word) || ["http", "https", "h2c"].contains(&word))
}
