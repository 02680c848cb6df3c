//! Formats of the values in `x-ingress` that say what happens to requests and responses.

use std::collections::BTreeMap;

use ipnet::IpNet;
use serde_json::{Value, json};

use super::DEFAULT_COOKIE;
use super::values::{
    is_header_value, is_path, is_token, is_user, middleware_reference, network, strings,
};
use crate::extensions::format::{Format, Shared, fields};
use crate::extensions::scalars::{
    Expected, SIZE, as_bool, as_u64, boolean, display, integer, scalar, schema, strings_schema,
    text,
};
use muster_compose::project::{parse_bytes, parse_duration};
use muster_model::{ForwardAuth, RateLimit, Redirect, STORED_SUFFIX};

const REDIRECT_HINT: &str =
    "use something like `https://example.org`, or `{to: https://example.org/new, permanent: true}`";
pub(super) const PATH_HINT: Expected<'_> = ("a path", "use a path such as `/api`");
pub(super) const AUTH_HINT: &str = "use something like `http://authelia:9091/api/authz/forward-auth`, \
                                    or `{address: …, headers: [Remote-User]}`; name a service of \
                                    another app as `SERVICE.APP`";
const RATE_HINT: &str = "use something like `100/m`, `5/10s`, or `{rate: 10/s, burst: 50}`";
/// What `lan` stands for: private, link-local and loopback addresses.
const LAN: &str =
    "10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 169.254.0.0/16 127.0.0.0/8 fc00::/7 fe80::/10 ::1";
const HEADERS_HINT: &str = "use something like `headers: {response: {X-Frame-Options: DENY}}`; an empty \
                       value removes a header";
const USERS_HINT: &str =
    "create the line with `htpasswd -nB NAME`, and write each `$` in it as `$$`";

/// Values by header name. An empty value removes the header.
pub(super) type HeaderChanges = BTreeMap<String, String>;

fields! {
    struct RedirectSettings {
        /// URL that clients are sent to
        to: String = redirect_url(),
        /// whether the path of the request is kept
        keep_path: Option<bool> = boolean().optional().by_default("`true` if the URL has no path"),
        /// whether the redirect is permanent
        permanent: bool = boolean().or(false),
    }

    struct AuthSettings {
        /// URL of the server: `http://SERVICE:PORT/PATH`
        address: String = auth_url(),
        /// headers of its response that the container gets, such as `Remote-User`
        headers: Vec<String> =
            each(("a header name", AUTH_HINT), |name| is_token(name).then(|| name.to_owned())).nullable().or_empty(),
    }

    struct RateSettings {
        /// average number of requests per `s`, `m`, `h` or another duration
        rate: RateLimit = rate(),
        /// number of requests that may arrive at once
        burst: Option<u32> = integer(1..=u32::MAX.into(), ("a number of requests", RATE_HINT))
            .optional().by_default("the number in `rate`"),
    }

    struct Headers {
        /// headers of requests
        request: HeaderChanges = header_changes().nullable().or_empty(),
        /// headers of responses
        response: HeaderChanges = header_changes().nullable().or_empty(),
    }
}

/// A string or a list of strings, with one value in each line.
pub(super) fn each<T: Clone + Shared>(
    (what, remedy): Expected<'static>,
    parse: fn(&str) -> Option<T>,
) -> Format<Vec<T>> {
    scalar(strings_schema(), (what, remedy), strings).then(move |lines, _, at| {
        let mut fail = |line: &str| at.fail("", format!("`{line}` is not {what}"), remedy);
        Some(lines.iter().filter_map(|line| parse(line).or_else(|| fail(line))).collect())
    })
}

/// A key that protects the address. Without content, such as from an unset variable, it is a mistake.
pub(super) fn guard<T: Clone + Shared>(format: Format<T>) -> Format<T> {
    format.after(|value, at| match strings(value).as_deref() {
        Some([]) => at.fail("", "it is empty", "fill it in, or remove the key to allow everyone"),
        _ => Some(()),
    })
}

pub(super) fn paths() -> Format<Vec<String>> {
    let expected = ("a path", "use a path such as `/api`, which includes all paths below it");
    each(expected, |text| is_path(text).then(|| text.to_owned()))
}

pub(super) fn networks() -> Format<Vec<IpNet>> {
    let remedy = "use networks and addresses such as `10.0.0.0/8` and `192.168.1.7`, or `lan`";
    let parse = |text: &str| match text {
        "lan" => LAN.split(' ').map(network).collect(),
        _ => Some(vec![network(text)?]),
    };
    each(("a network", remedy), parse).map(|all| all.concat())
}

pub(super) fn middlewares() -> Format<Vec<String>> {
    let remedy = "use a name from `muster ingress middleware ls`, or `NAME@docker`";
    each(("a middleware", remedy), |name| middleware_reference(name, STORED_SUFFIX))
}

pub(super) fn rate_limit() -> Format<RateLimit> {
    let long = RateSettings::format(RATE_HINT).strict();
    let long = long.map(|RateSettings { rate, burst }| RateLimit {
        burst: burst.unwrap_or(rate.burst),
        ..rate
    });
    rate().or_if(Value::is_object, long)
}

fn rate() -> Format<RateLimit> {
    scalar(schema("string", ".+/.+"), ("a rate", RATE_HINT), |value| {
        let (requests, period) = value.as_str()?.trim().split_once('/')?;
        let one = if period.starts_with(char::is_alphabetic) { "1" } else { "" };
        parse_rate(requests, &format!("{one}{period}"), requests)
    })
}

/// Reads the options of Traefik's `ratelimit`, with their defaults.
pub(super) fn traefik_rate_limit(average: &str, period: &str, burst: &str) -> Option<RateLimit> {
    let period = if period.is_empty() { "1" } else { period };
    let unit = if period.ends_with(char::is_numeric) { "s" } else { "" };
    parse_rate(
        average,
        &format!("{period}{unit}"),
        if matches!(burst, "" | "0") { "1" } else { burst },
    )
}

fn parse_rate(requests: &str, period: &str, burst: &str) -> Option<RateLimit> {
    let period_ms = u64::try_from(parse_duration(period)?.as_millis()).ok()?;
    let limit =
        RateLimit { requests: requests.parse().ok()?, period_ms, burst: burst.parse().ok()? };
    (limit.requests > 0 && period_ms > 0).then_some(limit)
}

/// Messages do not contain the values, which can be passwords.
pub(super) fn users() -> Format<Vec<String>> {
    Format::new(strings_schema(), |value, at| {
        let all =
            strings(value).or_else(|| at.fail("", "it is not a list of strings", USERS_HINT))?;
        let (valid, invalid): (Vec<_>, _) = all.into_iter().partition(|line| is_user(line));
        for line in invalid {
            let name = line.split_once(':').map_or("", |(name, _)| name);
            at.refuse("", format!("the line for `{name}` has no valid password hash"), USERS_HINT);
        }
        Some(valid)
    })
}

pub(super) fn forward_auth() -> Format<ForwardAuth> {
    auth_url()
        .map(|address| AuthSettings { address, headers: Vec::new() })
        .or_if(Value::is_object, AuthSettings::format(AUTH_HINT).strict())
        .map(|auth| ForwardAuth {
            address: auth.address,
            headers: auth.headers.into_iter().collect(),
        })
}

/// The URL is checked later, against the services of the project.
fn auth_url() -> Format<String> {
    text(".+://.+", ("a server", AUTH_HINT), |_| true)
}

pub(super) fn redirect() -> Format<Redirect> {
    redirect_url()
        .map(|to| RedirectSettings { to, keep_path: None, permanent: false })
        .or_if(Value::is_object, RedirectSettings::format(REDIRECT_HINT).strict())
        .then(|RedirectSettings { to, keep_path, permanent }, _, _| {
            let has_path = to.split_once("://")?.1.trim_end_matches('/').contains('/');
            Some(Redirect { to, keep_path: keep_path.unwrap_or(!has_path), permanent })
        })
}

fn redirect_url() -> Format<String> {
    text("https?://.+", ("a redirect", REDIRECT_HINT), |to| {
        let rest = to.strip_prefix("https://").or_else(|| to.strip_prefix("http://"));
        rest.is_some_and(|it| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_graphic()))
    })
}

/// Yields `None` for the paths of the route.
pub(super) fn strip_prefix() -> Format<Option<Vec<String>>> {
    let switch = boolean().map(|is_on| (!is_on).then(Vec::new));
    paths().map(Some).or_if(|value| as_bool(value).is_some(), switch)
}

/// Yields the request and response headers.
pub(super) fn headers() -> Format<[HeaderChanges; 2]> {
    Headers::format(HEADERS_HINT).map(|Headers { request, response }| [request, response])
}

fn header_changes() -> Format<HeaderChanges> {
    Format::new(json!({"type": "object"}), |value, at| {
        let all = value.as_object().or_else(|| at.fail("", "it is not a mapping", HEADERS_HINT))?;
        let headers = all.iter().filter_map(|(name, value)| {
            let text = if value.is_null() { String::new() } else { display(value).trim().into() };
            let is_scalar = !value.is_array() && !value.is_object();
            match is_scalar && is_token(name) && is_header_value(&text) {
                true => Some((name.clone(), text)),
                false => at.fail("", format!("`{name}` is not a valid header"), HEADERS_HINT),
            }
        });
        Some(headers.collect())
    })
}

pub(super) fn size() -> Format<u64> {
    let expected = ("a size", "use a number with a unit, such as `100m`");
    scalar(schema("integer", SIZE), expected, |value| {
        as_u64(value).or_else(|| parse_bytes(value.as_str()?)).filter(|size| *size > 0)
    })
}

/// Yields the cookie, or `None` if it is switched off.
pub(super) fn sticky() -> Format<Option<String>> {
    let switch = boolean().map(|is_on| is_on.then(|| DEFAULT_COOKIE.to_owned()));
    let name = text(r"\S+", ("a cookie", "use `true`, or the name of the cookie"), is_token);
    name.map(Some).or_if(|value| as_bool(value).is_some(), switch)
}
