//! The middleware `headers` of Traefik.

use super::labels::is_true;
use super::middlewares::Effect;
use super::values::{is_header_value, is_token};

/// Options that are the value of a response header.
const VALUE_OPTIONS: [(&str, &str); 12] = [
    ("accesscontrolallowheaders", "access-control-allow-headers"),
    ("accesscontrolallowmethods", "access-control-allow-methods"),
    ("accesscontrolexposeheaders", "access-control-expose-headers"),
    ("accesscontrolmaxage", "access-control-max-age"),
    ("contentsecuritypolicy", "content-security-policy"),
    ("contentsecuritypolicyreportonly", "content-security-policy-report-only"),
    ("custombrowserxssvalue", "x-xss-protection"),
    ("customframeoptionsvalue", "x-frame-options"),
    ("featurepolicy", "feature-policy"),
    ("permissionspolicy", "permissions-policy"),
    ("publickey", "public-key-pins"),
    ("referrerpolicy", "referrer-policy"),
];
/// Switches that set a response header.
const FLAG_OPTIONS: [(&str, &str, &str); 4] = [
    ("accesscontrolallowcredentials", "access-control-allow-credentials", "true"),
    ("browserxssfilter", "x-xss-protection", "1; mode=block"),
    ("contenttypenosniff", "x-content-type-options", "nosniff"),
    ("framedeny", "x-frame-options", "DENY"),
];
/// Options that need no header: parts of others, and what the ingress does anyway.
const AUXILIARY_OPTIONS: [&str; 9] = [
    "accesscontrolalloworiginlist",
    "addvaryheader",
    "allowedhosts",
    "forcestsheader",
    "sslforcehost",
    "sslhost",
    "ssltemporaryredirect",
    "stsincludesubdomains",
    "stspreload",
];

/// Adds the headers. Returns true if requests over HTTP are only redirected to HTTPS.
pub(super) fn add<'a>(
    options: impl Iterator<Item = (&'a str, &'a str)> + Clone,
    is_secure: bool,
    effect: &mut Effect,
) -> bool {
    let get = |name: &str| options.clone().find(|(option, _)| *option == name).map(|it| it.1);
    let is_set = |name: &str| get(name).is_some_and(is_true);
    let mut has_origins = false;
    for (option, value) in options.clone() {
        let Effect { filters, lost, .. } = &mut *effect;
        let (request, response) = (&mut filters.request_headers, &mut filters.response_headers);
        let named = VALUE_OPTIONS.iter().find(|(name, _)| *name == option);
        let switch = FLAG_OPTIONS.iter().find(|(name, ..)| *name == option);
        has_origins |= option.starts_with("accesscontrol");
        let custom = |prefix| option.strip_prefix(prefix).filter(|name| is_token(name));
        if !is_header_value(value) {
            lost.insert(format!("headers.{option}"));
        } else if let Some(name) = custom("customrequestheaders.") {
            request.insert(name.to_owned(), value.to_owned());
        } else if let Some(name) = custom("customresponseheaders.") {
            response.insert(name.to_owned(), value.to_owned());
        } else if let Some((_, header)) = named {
            response.insert((*header).to_owned(), value.to_owned());
        } else if let Some((_, header, text)) = switch {
            if is_true(value) {
                response.entry((*header).to_owned()).or_insert_with(|| (*text).to_owned());
            }
        } else if option == "stsseconds" {
            let mut text = format!("max-age={value}");
            for (part, message) in
                [("stsincludesubdomains", "; includeSubDomains"), ("stspreload", "; preload")]
            {
                text.push_str(if is_set(part) { message } else { "" });
            }
            if value != "0" && (is_secure || is_set("forcestsheader")) {
                response.insert("strict-transport-security".to_owned(), text);
            }
        } else if !AUXILIARY_OPTIONS.contains(&option) && option != "sslredirect" {
            lost.insert(format!("headers.{option}"));
        }
    }
    if has_origins {
        // Traefik answers these requests itself.
        effect.lost.insert("headers.accesscontrol… for `OPTIONS` requests".to_owned());
    }
    match get("accesscontrolalloworiginlist") {
        Some(origin) if !origin.contains(',') && is_header_value(origin) => {
            let headers = &mut effect.filters.response_headers;
            headers.insert("access-control-allow-origin".to_owned(), origin.to_owned());
        }
        Some(_) => _ = effect.lost.insert("headers.accesscontrolalloworiginlist".to_owned()),
        None => {}
    }
    is_set("sslredirect") && !is_secure
}
