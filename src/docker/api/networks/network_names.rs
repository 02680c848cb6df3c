//! Names of networks in Docker. While muster takes over a project of Docker Compose, both have a network with the same
//! name in the Compose file. Docker accepts each name only once, so muster's has a suffix.

/// Label of Docker Compose with the name of the project.
pub(in crate::api) const PROJECT_LABEL: &str = "com.docker.compose.project";
/// Suffix of the names of such networks in Docker.
const SUFFIX: &str = ".muster";

/// Returns the name in Docker for a network beside one of Docker Compose.
pub(in crate::api) fn with_suffix(name: &str) -> String {
    format!("{name}{SUFFIX}")
}

/// Returns a network's name without the suffix, as in the Compose file.
pub(in crate::api) fn without_suffix(actual: &str) -> &str {
    actual.strip_suffix(SUFFIX).unwrap_or(actual)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suffix_is_only_visible_to_docker() {
        assert_eq!(without_suffix(&with_suffix("shop_default")), "shop_default");
        assert_eq!(without_suffix("shop_default"), "shop_default");
    }
}
