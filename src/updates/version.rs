//! Compares tags that are version numbers. Tags are only comparable if they differ in nothing but their numbers.

use std::cmp::Ordering;

/// A tag such as `v1.27.3-alpine`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version<'t> {
    prefix: &'t str,
    /// Its numbers, most significant first. There is at least one.
    pub numbers: Vec<u64>,
    suffix: &'t str,
}

/// How much a version differs from an older one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// In the third number or a later one.
    Patch,
    /// In the second number.
    Minor,
    /// In the first number, or in the second one of a version `0.x`, which may break anything.
    Major,
}

/// A first number this many times higher is a date or a build number, not a later version.
const MAJOR_RATIO_MAX: u64 = 100;

impl<'t> Version<'t> {
    /// Returns `None` for a tag without a number, such as `latest`.
    pub fn parse(tag: &'t str) -> Option<Self> {
        let (prefix, mut rest) = tag.split_at(tag.find(|c: char| c.is_ascii_digit())?);
        let mut numbers = Vec::new();
        loop {
            let end = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
            let (digits, suffix) = rest.split_at(end);
            numbers.push(digits.parse().ok()?);
            match suffix.strip_prefix('.') {
                Some(next) if next.starts_with(|c: char| c.is_ascii_digit()) => rest = next,
                // A letter right after the digits is a commit id, or a pre-release such as `18beta1`.
                _ if suffix.starts_with(char::is_alphabetic) => return None,
                _ => return Some(Self { prefix, numbers, suffix }),
            }
        }
    }

    /// Returns `None` unless `newer` is a later version of the same variant.
    pub fn step_to(&self, newer: &Self) -> Option<Step> {
        let is_jump = newer.numbers[0] / MAJOR_RATIO_MAX > self.numbers[0];
        if self.partial_cmp(newer)? != Ordering::Less || is_jump {
            return None;
        }
        Some(match self.numbers.iter().zip(&newer.numbers).position(|(old, new)| old != new)? {
            0 => Step::Major,
            1 if self.numbers[0] == 0 => Step::Major,
            1 => Step::Minor,
            _ => Step::Patch,
        })
    }
}

impl PartialOrd for Version<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        let shape = |it: &Self| (it.prefix, it.numbers.len(), it.suffix);
        (shape(self) == shape(other)).then(|| self.numbers.cmp(&other.numbers))
    }
}

/// Returns how much newer the tag `to` is than `from`, if it is.
pub fn step(from: &str, to: &str) -> Option<Step> {
    Version::parse(from)?.step_to(&Version::parse(to)?)
}

/// Returns the tags that are newer than `tag`, newest first.
pub fn newer<'t>(tag: &str, all: impl IntoIterator<Item = &'t String>) -> Vec<(Step, &'t String)> {
    let mut found: Vec<_> = all.into_iter().filter_map(|it| Some((step(tag, it)?, it))).collect();
    found
        .sort_by_cached_key(|(_, tag)| std::cmp::Reverse(Version::parse(tag).map(|it| it.numbers)));
    found
}

#[cfg(test)]
mod tests {
    use super::Step::{Major, Minor, Patch};
    use super::*;

    #[test]
    fn only_later_versions_of_the_same_variant_are_newer() {
        for (from, to, expected) in [
            ("1.2.3", "1.2.10", Some(Patch)),
            ("1.2.3.4", "1.2.3.5", Some(Patch)),
            ("v1.2.3", "v1.3.0", Some(Minor)),
            ("1.27-alpine", "1.28-alpine", Some(Minor)),
            ("16", "17", Some(Major)),
            ("22.04", "24.04", Some(Major)),
            ("2026.12.1", "2027.1.0", Some(Major)),
            ("0.3.1", "0.3.2", Some(Patch)),
            ("0.3.1", "0.4.0", Some(Major)),
            ("1.2.3", "1.2.3", None),
            ("1.2.3", "1.2.2", None),
            ("1.2.3", "1.3", None),
            ("1.2.3", "v1.2.4", None),
            ("1.2.3", "1.2.4-rc1", None),
            ("1.27-alpine", "1.28", None),
            ("1.27-alpine3.19", "1.28-alpine3.20", None),
            ("3", "20240329", None),
            ("sha-1abc", "sha-2abc", None),
            ("latest", "2", None),
            ("1", "99999999999999999999999", None),
        ] {
            assert_eq!(step(from, to), expected, "{from} to {to}");
        }
    }
}
