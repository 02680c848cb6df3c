//! Suggestions for misspelt names.

/// Maximum number of names to compare. A suggestion is not worth more time in a huge project.
const CANDIDATES_MAX: usize = 200;
/// Maximum length of a name to compare, in characters.
const LENGTH_MAX: usize = 64;

/// Returns the valid name closest to a misspelt one, or `None` if none is close.
pub fn nearest<'n>(name: &str, valid: impl Iterator<Item = &'n str>) -> Option<&'n str> {
    let length = name.chars().count();
    if length > LENGTH_MAX {
        return None;
    }
    let distance_max = (length / 3).max(1);
    let folded = folded(name);
    // A distance is at least the difference in length, which costs less to compute.
    let is_similar = |name: &&str| name.chars().count().abs_diff(length) <= distance_max;
    valid
        .take(CANDIDATES_MAX)
        .filter(is_similar)
        .map(|candidate| (strsim::osa_distance(&folded, &self::folded(candidate)), candidate))
        .filter(|(distance, _)| *distance <= distance_max)
        .min()
        .map(|(_, candidate)| candidate)
}

/// Case, `-` and `_` make no difference.
fn folded(name: &str) -> String {
    name.to_ascii_lowercase().replace('-', "_")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::SERVICE;

    #[test]
    fn only_close_names_are_suggested() {
        let near = |name| nearest(name, SERVICE.names());
        assert_eq!(near("imgae"), Some("image"));
        assert_eq!(near("port"), Some("ports"));
        assert_eq!(near("enviroment"), Some("environment"));
        assert_eq!(near("depends-on"), Some("depends_on"));
        assert_eq!(near("Volumes"), Some("volumes"));
        assert_eq!(near("something_else"), None);
        assert_eq!(near(&"x".repeat(10_000)), None);
    }
}
