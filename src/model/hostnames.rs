//! Converts names into forms that are valid in DNS and accepted by programs. Pure.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use crate::{Deployment, ServiceName, stable_hash};

/// Maximum length of a DNS label in bytes (RFC 1035 section 2.3.4).
const LABEL_MAX: usize = 63;

/// Returns why a name cannot be resolved with DNS, or `None` if it can. Underscores are allowed, because they are
/// common in Compose files, and Docker's resolver accepts them.
pub fn unresolvable(name: &str) -> Option<&'static str> {
    for label in name.split('.') {
        if label.is_empty() {
            return Some("a part of it is empty");
        }
        if label.len() > LABEL_MAX {
            return Some("a part of it is longer than 63 bytes");
        }
        if !label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Some("it may only contain letters, digits, `-` and `_`");
        }
    }
    None
}

/// Converts a name to a valid hostname (RFC 1123) with letters, digits and `-`. Some programs accept no other names,
/// such as Java's URL parser and many proxies. Returns `None` if it is already valid; case does not matter.
pub fn host_form(name: &str) -> Option<String> {
    let is_good = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    let at_ends = name.starts_with('-') || name.ends_with('-');
    if !name.is_empty() && name.len() <= LABEL_MAX && !at_ends && name.bytes().all(is_good) {
        return None;
    }
    let good = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let text: String = name.chars().map(good).collect();
    let text = text.trim_matches('-');
    if text.len() <= LABEL_MAX {
        return (!text.is_empty()).then(|| text.to_owned());
    }
    // Long names often have the same beginning, so add a hash.
    let mark = format!("-{:08x}", stable_hash(&[name]) & 0xffff_ffff);
    Some(format!("{}{mark}", &text[..LABEL_MAX - mark.len()]))
}

/// Returns a service's name for use in derived names: unchanged if it is valid in DNS.
pub fn dns_safe_name(service: &ServiceName) -> Cow<'_, str> {
    match unresolvable(service.as_str()) {
        None => Cow::Borrowed(service.as_str()),
        Some(_) => host_form(service.as_str()).unwrap_or_default().into(),
    }
}

/// Returns the hostname form of each service that needs one, unless it conflicts with another service.
pub fn host_forms<'a>(
    deployments: impl Iterator<Item = (&'a ServiceName, &'a Deployment)> + Clone,
) -> BTreeMap<&'a ServiceName, String> {
    let named = deployments.clone().map(|(name, _)| name);
    let forms = named.clone().filter_map(|name| Some((name, host_form(name.as_str())?)));
    let forms: BTreeMap<&ServiceName, String> = forms.collect();
    if forms.is_empty() {
        return forms;
    }
    let names = named.map(|name| name.as_str().to_ascii_lowercase());
    let aliases = deployments.flat_map(|(_, deployment)| {
        let aliases = deployment.networks.values().flat_map(|attachment| &attachment.aliases);
        aliases.chain(&deployment.container.hostname).map(|name| name.to_ascii_lowercase())
    });
    let taken: BTreeSet<String> = names.chain(aliases).collect();
    let is_one = |form: &String| forms.values().filter(|other| *other == form).count() == 1;
    let good = forms.iter().filter(|(_, form)| !taken.contains(*form) && is_one(form));
    good.map(|(name, form)| (*name, form.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(name: &str, is_found: bool, form: Option<&str>) {
        assert_eq!(unresolvable(name).is_none(), is_found, "{name}");
        assert_eq!(host_form(name).as_deref(), form, "{name}");
    }

    #[test]
    fn name_resolves_unchanged_or_has_a_hostname_form() {
        check("web", true, None);
        check("Web-1", true, None);
        check("my_service", true, Some("my-service"));
        check("my.web", true, Some("my-web"));
        check("_a_", true, Some("a"));
        check("a..b", false, Some("a--b"));
        check("zwölf", false, Some("zw-lf"));
        check("", false, None);
        check("___", true, None);
    }

    #[test]
    fn long_names_with_a_common_prefix_stay_distinct() {
        let [one, two] = ["1", "2"].map(|end| host_form(&("x".repeat(80) + end)).unwrap());
        assert_eq!((one.len(), unresolvable(&one)), (63, None));
        assert_ne!(one, two);
    }
}
