//! Reads the arguments of single directives of Caddy. Errors say why there is no equivalent.

use std::collections::{BTreeMap, BTreeSet};

use data_encoding::BASE64;

use super::super::DEFAULT_COOKIE;
use super::super::values::{Names, auth_server_problem, is_header_value, is_token, is_user};
use super::syntax::{Directive, name};
use muster_model::{ForwardAuth, Redirect, Route, Upstream};

/// Reads `reverse_proxy` after its matcher, such as `{{upstreams https 8443}}`, into a route.
pub(super) fn proxy(
    (directive, arguments): (&Directive<'_>, &str),
    route: &mut Route,
    lost: &mut BTreeSet<String>,
) -> Result<(), String> {
    let unknown = || format!("`reverse_proxy {arguments}` does not point to this service");
    let (before, rest) = arguments.split_once("{{").ok_or_else(unknown)?;
    let (inside, after) = rest.split_once("}}").ok_or_else(unknown)?;
    let options = inside.trim().strip_prefix("upstreams").ok_or_else(unknown)?;
    let around = [before.trim().trim_end_matches("://"), after.trim().trim_start_matches(':')];
    for word in around.into_iter().chain(options.split_whitespace()) {
        match word.trim_matches(['"', '\'']) {
            "" | "http" => {}
            "https" => route.upstream = Upstream::Https,
            "h2c" => route.upstream = Upstream::H2c,
            word => route.port = Some(word.parse().map_err(|_| unknown())?),
        }
    }
    route.port.get_or_insert(if route.upstream == Upstream::Https { 443 } else { 80 });
    let filters = &mut route.filters;
    for (key, option) in &directive.block {
        match name(key) {
            "transport" => {
                if option.block.keys().any(|key| name(key).starts_with("tls")) {
                    route.upstream = Upstream::Https;
                }
            }
            "header_up" => headers("header_up", option, &mut filters.request_headers, lost),
            "header_down" => headers("header_down", option, &mut filters.response_headers, lost),
            "lb_policy" if option.arguments.starts_with("cookie") => {
                let name = option.arguments.split_whitespace().nth(1).unwrap_or(DEFAULT_COOKIE);
                filters.sticky = Some(name.to_owned());
            }
            name @ ("rewrite" | "method") => {
                return Err(format!(
                    "`reverse_proxy.{name}` is not supported, and could protect it"
                ));
            }
            name => _ = lost.insert(format!("reverse_proxy.{name}")),
        }
    }
    Ok(())
}

/// Reads `forward_auth` after its matcher. `names` are those of the project's services.
pub(super) fn forward_auth(
    (directive, arguments): (&Directive<'_>, &str),
    names: &Names<'_>,
) -> Result<ForwardAuth, String> {
    let option_value = |option: &str| {
        let all = directive.block.iter().filter(|(key, _)| name(key) == option);
        all.map(|(_, option)| option).collect::<Vec<_>>()
    };
    let uri = option_value("uri").first().map_or("", |uri| uri.arguments);
    let address = format!("http://{}{uri}", arguments.trim_start_matches("http://"));
    if let Some(reason) = auth_server_problem(&address, names) {
        return Err(format!("the ingress cannot reach its `forward_auth`: {reason}"));
    }
    let copied = option_value("copy_headers").into_iter().flat_map(|list| {
        list.arguments.split_whitespace().chain(list.block.keys().map(|key| name(key)))
    });
    let headers: BTreeSet<String> = copied.map(str::to_owned).collect();
    if !headers.iter().all(|name| is_token(name)) {
        return Err("muster cannot rename the headers of its `forward_auth`".to_owned());
    }
    Ok(ForwardAuth { address, headers })
}

/// Returns lines such as `anna:$2a$…`. Older versions encode the hash.
pub(super) fn users(directive: &Directive<'_>) -> Result<Vec<String>, String> {
    let line = |(user, directive): (&&str, &Directive<'_>)| {
        let hash = directive.arguments;
        let decoded = BASE64.decode(hash.as_bytes()).ok();
        let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
        let hash = decoded.filter(|text| text.starts_with("$2")).unwrap_or_else(|| hash.to_owned());
        format!("{}:{hash}", name(user))
    };
    let lines: Vec<String> = directive.block.iter().map(line).collect();
    let is_valid = !lines.is_empty() && lines.iter().all(|line| is_user(line));
    is_valid.then_some(lines).ok_or_else(|| "`basic_auth` has no hashed passwords".to_owned())
}

/// Reads `https://example.org{uri} permanent`.
pub(super) fn redirect(arguments: &str) -> Result<Redirect, String> {
    let mut words = arguments.split_whitespace();
    let target = words.next().unwrap_or_default();
    let to = target.strip_suffix("{uri}").unwrap_or(target);
    let is_url = ["https://", "http://", "/"].iter().any(|start| to.starts_with(start));
    if !is_url || to.contains(['{', '}']) || target == "/{uri}" {
        return Err(format!("`redir {arguments}` is not a redirect to a fixed address"));
    }
    let permanent = matches!(words.next(), Some("permanent" | "301" | "308"));
    Ok(Redirect { to: to.to_owned(), keep_path: to != target, permanent })
}

/// Reads `NAME VALUE`, `-NAME`, or a block of them.
pub(super) fn headers(
    directive: &str,
    from: &Directive<'_>,
    headers: &mut BTreeMap<String, String>,
    lost: &mut BTreeSet<String>,
) {
    let own = from.arguments.split_once(' ').unwrap_or((from.arguments, ""));
    let own = Some(own).filter(|(name, _)| !name.is_empty()).into_iter();
    let inside = from.block.iter().map(|(key, value)| (name(key), value.arguments));
    for (name, value) in own.chain(inside) {
        let bare = name.trim_start_matches(['-', '+', '?', '>']);
        let value = value.trim().trim_matches(['"', '`']);
        // Values in braces are only known to Caddy.
        let is_plain = is_token(bare) && is_header_value(value) && !value.contains('{');
        if is_plain && (name.starts_with('-') || !value.is_empty()) {
            let value = if name.starts_with('-') { "" } else { value };
            headers.insert(bare.to_owned(), value.to_owned());
        } else {
            lost.insert(format!("{directive} {name}"));
        }
    }
}
