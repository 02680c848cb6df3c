//! Valid names of objects, ports, labels and keys. Pure.

use std::collections::{BTreeMap, BTreeSet};

use muster_model::sha256_hex;

/// Maximum length of a workload's name. StatefulSets and CronJobs append eleven characters, and labels have at most
/// 63.
const NAME_MAX: usize = 52;
/// Maximum length of a DNS label, and of a label value.
const LABEL_MAX: usize = 63;

/// Names in use.
#[derive(Debug, Default)]
pub(super) struct Names {
    assigned: BTreeMap<(&'static str, String), String>,
    taken: BTreeSet<(&'static str, String)>,
}

impl Names {
    /// Returns a name for `text` that is unique for the kind, and always the same.
    pub(super) fn unique(&mut self, kind: &'static str, text: &str) -> String {
        self.unique_for(kind, text, "")
    }

    /// The same, for one of several things that want the same name.
    pub(super) fn unique_for(&mut self, kind: &'static str, text: &str, id: &str) -> String {
        let key = (kind, format!("{text}{id}"));
        if let Some(name) = self.assigned.get(&key) {
            return name.clone();
        }
        let mut name = label(text);
        if !self.taken.insert((kind, name.clone())) {
            name = with_hash(&name, &key.1);
            self.taken.insert((kind, name.clone()));
        }
        self.assigned.insert(key, name.clone());
        name
    }

    /// Marks names as taken, so that no text gets them.
    pub(super) fn exclude(&mut self, kind: &'static str, names: impl Iterator<Item = String>) {
        self.taken.extend(names.map(|name| (kind, name)));
    }

    /// Reserves valid names, so that other texts cannot get them.
    pub(super) fn reserve<'a>(&mut self, kind: &'static str, texts: impl Iterator<Item = &'a str>) {
        for text in texts.filter(|text| is_label(text)) {
            self.unique(kind, text);
        }
    }
}

/// Returns true for a valid name of a workload and its Service, which starts with a letter.
pub(super) fn is_label(text: &str) -> bool {
    text.len() <= NAME_MAX
        && text.starts_with(|c: char| c.is_ascii_lowercase())
        && is_domain_label(text)
}

/// Makes a valid name. If it is too long, a hash replaces the end.
pub fn label(text: &str) -> String {
    let mut name = String::new();
    for c in text.chars() {
        let c = c.to_ascii_lowercase();
        if c.is_ascii_lowercase() || c.is_ascii_digit() {
            name.push(c);
        } else if !name.ends_with('-') && !name.is_empty() {
            name.push('-');
        }
    }
    let trimmed = name.trim_end_matches('-');
    let mut name = match trimmed.chars().next() {
        None => "x".to_owned(),
        Some(c) if c.is_ascii_digit() => format!("x{trimmed}"),
        Some(_) => trimmed.to_owned(),
    };
    // Without any valid character, only the hash tells names apart.
    if trimmed.is_empty() || name.len() > NAME_MAX {
        name = with_hash(&name, text);
    }
    name
}

fn with_hash(name: &str, text: &str) -> String {
    let hash = hash(text.as_bytes(), 6);
    let length_max = NAME_MAX - hash.len() - 1;
    let kept = name.get(..name.len().min(length_max)).unwrap_or(name);
    format!("{}-{hash}", kept.trim_end_matches('-'))
}

/// The first `length` hexadecimal digits of a content's SHA-256.
pub(super) fn hash(content: &[u8], length: usize) -> String {
    let mut text = sha256_hex(content);
    text.truncate(length);
    text
}

/// Makes a valid port name: at most 15 letters, digits and single dashes, with at least one letter.
pub(super) fn port(text: &str) -> Option<String> {
    let name: String = label(text).chars().take(15).collect();
    let name = name.trim_end_matches('-').to_owned();
    let is_name = name.chars().any(|c| c.is_ascii_lowercase()) && !name.is_empty();
    is_name.then_some(name)
}

/// Whether a text may be the value of a label.
pub(super) fn is_label_value(text: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric();
    text.is_empty()
        || (text.len() <= LABEL_MAX
            && text.starts_with(plain)
            && text.ends_with(plain)
            && text.chars().all(|c| plain(c) || matches!(c, '-' | '_' | '.')))
}

/// Whether a text may be the key of a label or annotation: `name`, or `domain/name`.
pub(super) fn is_label_key(text: &str) -> bool {
    let (domain, name) = match text.split_once('/') {
        Some((domain, name)) => (Some(domain), name),
        None => (None, text),
    };
    !name.is_empty() && is_label_value(name) && domain.is_none_or(is_domain)
}

/// Returns true for a valid DNS label (RFC 1123).
pub(super) fn is_domain_label(text: &str) -> bool {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    (1..=LABEL_MAX).contains(&text.len())
        && text.starts_with(plain)
        && text.ends_with(plain)
        && text.chars().all(|c| plain(c) || c == '-')
}

/// Returns true for a valid DNS name, as most objects and the hosts of an Ingress have.
pub(super) fn is_domain(text: &str) -> bool {
    !text.is_empty() && text.len() <= 253 && text.split('.').all(is_domain_label)
}

/// Whether a text may be a key of a ConfigMap or Secret.
pub(super) fn is_key(text: &str) -> bool {
    (1..=253).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'))
        && text != "."
        && !text.starts_with("..")
}

/// Shortens the key of an annotation to the valid length.
pub(super) fn annotation_key(text: &str) -> String {
    let (domain, name) = text.split_once('/').unwrap_or(("muster.dev", text));
    let kept: String = name.chars().take(LABEL_MAX).collect();
    format!("{domain}/{}", kept.trim_end_matches('-'))
}

/// Makes a valid key of a ConfigMap from a file name.
pub(super) fn key(text: &str) -> String {
    if is_key(text) {
        return text.to_owned();
    }
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let kept: String = text.chars().map(|c| if fits(c) { c } else { '-' }).take(200).collect();
    format!("{}-{}", kept.trim_matches('.'), hash(text.as_bytes(), 6))
}

/// Normalizes a mount path. `None` if the API would refuse it.
pub(super) fn path(target: &str) -> Option<String> {
    let parts: Vec<&str> =
        target.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
    let fits = target.starts_with('/') && !target.contains(':') && !parts.contains(&"..");
    fits.then(|| format!("/{}", parts.join("/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: &str) {
        assert_eq!(label(text), expected, "{text}");
        assert!(is_label(&label(text)), "{text}");
    }

    #[test]
    fn names_are_sanitized() {
        check("web", "web");
        check("My_Service.One", "my-service-one");
        check("3proxy", "x3proxy");
        check("-a--b-", "a-b");
        check("größe", "gr-e");
        assert!(label("日本").starts_with("x-"));
        let long = "a".repeat(253);
        assert_eq!(label(&long).len(), NAME_MAX);
        assert_ne!(label(&long), label(&"a".repeat(252)));
        assert_ne!(label("日本"), label("中国"));
    }

    #[test]
    fn distinct_inputs_get_distinct_names() {
        let mut names = Names::default();
        names.reserve("pod", ["a_b", "a-b"].into_iter());
        let first = names.unique("pod", "a_b");
        assert_ne!(first, "a-b");
        assert_eq!(names.unique("pod", "a-b"), "a-b");
        assert_eq!(names.unique("pod", "a_b"), first);
        assert_eq!(names.unique("claim", "a_b"), "a-b");
    }

    #[test]
    fn port_names_are_limited_to_15_characters() {
        assert_eq!(port("http").as_deref(), Some("http"));
        assert_eq!(port("a-very-long-name-it-is").as_deref(), Some("a-very-long-nam"));
        assert_eq!(port("8080").as_deref(), Some("x8080"));
    }

    #[test]
    fn key_and_value_validation_matches_the_api() {
        for good in ["a", "a.b/c", "traefik.enable", "com.docker/a_b.c"] {
            assert!(is_label_key(good), "{good}");
        }
        for bad in ["", "a/", "/a", "a/b/c", "-a", "A.b/c", "a b"] {
            assert!(!is_label_key(bad), "{bad}");
        }
        assert!(is_label_value("") && is_label_value("v1.2_3") && !is_label_value("Host(`a`)"));
        assert!(is_key(".env") && is_key("a.conf") && !is_key("a/b") && !is_key(".."));
        assert!(is_key(&key("a b/c")) && key("a.b") == "a.b");
    }
}
