//! Parses image references: registry, name, tag and digest.

/// Host names of Docker Hub in references.
const HUB_NAMES: [&str; 2] = ["docker.io/", "index.docker.io/"];

/// Returns the name and the tag or digest. The default tag is `latest`; without a tag, Docker would pull all of them.
pub fn split_reference(reference: &str) -> (&str, &str) {
    if let Some((name, digest)) = reference.split_once('@') {
        // In `name:tag@digest`, the digest takes precedence.
        return (split_tag(name).0, digest);
    }
    split_tag(reference)
}

/// Returns name and tag of a reference without a digest.
pub fn split_tag(name: &str) -> (&str, &str) {
    match name.rsplit_once(':') {
        // If a slash follows the colon, it separates the registry's port.
        Some((name, tag)) if !tag.contains('/') => (name, tag),
        Some(_) | None => (name, "latest"),
    }
}

/// Returns the registry in an image name, or `None` for Docker Hub.
pub fn registry_of(name: &str) -> Option<&str> {
    let (host, _) = name.split_once('/')?;
    (host.contains(['.', ':']) || host == "localhost").then_some(host)
}

/// Returns a reference in the form in which Docker lists it: `docker.io/library/redis` becomes `redis:latest`, and
/// `redis:7@sha256:…` becomes `redis@sha256:…`.
pub fn normal_reference(reference: &str) -> String {
    let (name, digest) = reference.split_once('@').unwrap_or((reference, ""));
    let (name, tag) = split_tag(name);
    let name = familiar_name(name);
    if digest.is_empty() { format!("{name}:{tag}") } else { format!("{name}@{digest}") }
}

/// Removes the default parts from the name of an image on Docker Hub.
fn familiar_name(name: &str) -> &str {
    let name = HUB_NAMES.iter().find_map(|hub| name.strip_prefix(hub)).unwrap_or(name);
    // `library/a/b` is not an official image.
    name.strip_prefix("library/").filter(|rest| !rest.contains('/')).unwrap_or(name)
}

/// Returns a reference with registry and tag: `redis` becomes `docker.io/library/redis:latest`.
pub fn full_reference(reference: &str) -> String {
    let reference = normal_reference(reference);
    match (registry_of(&reference), reference.contains('/')) {
        (Some(_), _) => reference,
        (None, true) => format!("docker.io/{reference}"),
        (None, false) => format!("docker.io/library/{reference}"),
    }
}

/// Returns the tag with which hosts copy an image that is referenced by digest. Archives cannot contain digest
/// references, and image stores compute different digests for the same image. Returns `None` for other references.
pub fn digest_tag(reference: &str) -> Option<String> {
    let reference = normal_reference(reference);
    let (name, digest) = reference.split_once('@')?;
    Some(format!("{name}:{}", digest.replace(':', "-")))
}

/// Returns the reference for which [`digest_tag`] returns this tag.
pub fn of_digest_tag(reference: &str) -> Option<String> {
    let (name, hex) = reference.rsplit_once(":sha256-")?;
    (hex.len() == 64).then(|| format!("{name}@sha256:{hex}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_normalized_like_docker() {
        for (reference, expected) in [
            ("redis", "redis:latest"),
            ("redis:7", "redis:7"),
            ("registry.example:5000/redis", "registry.example:5000/redis:latest"),
            ("redis@sha256:1234", "redis@sha256:1234"),
            ("redis:7@sha256:1234", "redis@sha256:1234"),
            ("registry.example:5000/redis@sha256:1234", "registry.example:5000/redis@sha256:1234"),
            ("docker.io/redis", "redis:latest"),
            ("docker.io/library/redis:7", "redis:7"),
            ("index.docker.io/library/redis:7", "redis:7"),
            ("library/redis", "redis:latest"),
            ("docker.io/grafana/grafana:11", "grafana/grafana:11"),
            ("registry.example/library/redis:7", "registry.example/library/redis:7"),
        ] {
            assert_eq!(normal_reference(reference), expected);
        }
    }

    #[test]
    fn full_references_include_the_registry() {
        for (reference, expected) in [
            ("redis", "docker.io/library/redis:latest"),
            ("grafana/grafana:11", "docker.io/grafana/grafana:11"),
            ("registry.example:5000/web:1", "registry.example:5000/web:1"),
            ("localhost/web:1", "localhost/web:1"),
        ] {
            assert_eq!(full_reference(reference), expected);
        }
    }

    #[test]
    fn digest_tag_round_trips() {
        let digest = "ab".repeat(32);
        let reference = format!("docker.io/library/redis:7@sha256:{digest}");
        let tag = digest_tag(&reference).expect("it has a digest");
        assert_eq!(tag, format!("redis:sha256-{digest}"));
        assert_eq!(of_digest_tag(&tag), Some(format!("redis@sha256:{digest}")));
        assert_eq!(digest_tag("redis:7"), None);
        assert_eq!(of_digest_tag("redis:sha256-abab"), None, "that is somebody's own tag");
    }
}
