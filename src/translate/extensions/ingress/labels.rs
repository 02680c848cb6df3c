//! Labels of a service as settings of another program. Those of the container come before those of `deploy`.

use std::collections::BTreeMap;

use muster_compose::project::Service;

/// The settings of one object by their path in lower case, such as `loadbalancer.server.port`.
pub(super) type Options<'a> = BTreeMap<String, &'a str>;

/// Returns all labels.
pub(super) fn all(service: &Service) -> impl Iterator<Item = (&str, &str)> {
    let of_deploy = service.deploy.iter().flat_map(|deploy| &deploy.labels);
    service.labels.iter().chain(of_deploy).map(|(key, value)| (key.as_str(), value.trim()))
}

/// Returns a label whose key can have capital letters.
pub(super) fn get<'a>(service: &'a Service, key: &str) -> Option<&'a str> {
    all(service).find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, value)| value)
}

/// Returns the key that has the labels with a prefix: `labels`, or `deploy.labels`.
pub(super) fn source_key(service: &Service, prefix: &str) -> &'static str {
    let has = |key: &String| starts_with(key, prefix);
    let mut of_deploy = service.deploy.iter().flat_map(|deploy| deploy.labels.keys());
    let is_there = !service.labels.keys().any(has) && of_deploy.any(has);
    if is_there { "deploy.labels" } else { "labels" }
}

/// Returns true if a key begins with a prefix in lower case.
pub(super) fn starts_with(key: &str, prefix: &str) -> bool {
    key.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

/// Groups the labels under a prefix by the name that follows it.
pub(super) fn objects<'a>(service: &'a Service, prefix: &str) -> BTreeMap<String, Options<'a>> {
    let mut found: BTreeMap<String, Options<'a>> = BTreeMap::new();
    for (key, value) in all(service).filter(|(key, _)| starts_with(key, prefix)) {
        let key = key[prefix.len()..].to_ascii_lowercase();
        if let Some((name, option)) = key.split_once('.') {
            let options = found.entry(name.to_owned()).or_default();
            options.entry(option.to_owned()).or_insert(value);
        }
    }
    found
}

/// Splits a list with commas.
pub(super) fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Returns true for a switch that is on, in any spelling that Go accepts.
pub(super) fn is_true(value: &str) -> bool {
    ["true", "t", "1"].iter().any(|word| value.eq_ignore_ascii_case(word))
}

/// Returns true for a switch that is off.
pub(super) fn is_false(value: &str) -> bool {
    ["false", "f", "0"].iter().any(|word| value.eq_ignore_ascii_case(word))
}
