//! Compares tags that are version numbers. Tags are only comparable if they differ in nothing but their numbers, build
//! numbers and commit ids.

use std::cmp::{Ordering, Reverse};

/// A first number this many times higher is a date or a build number, not a later version.
const MAJOR_RATIO_MAX: u64 = 100;
/// A version's first number counts as a year from this value on.
const YEAR_MIN: u64 = 2000;
/// Words that mark a tag as no release.
const PRE_RELEASE_WORDS: [&str; 17] = [
    "alpha",
    "beta",
    "canary",
    "dev",
    "develop",
    "development",
    "edge",
    "experimental",
    "insiders",
    "next",
    "nightly",
    "pre",
    "preview",
    "rc",
    "snapshot",
    "testing",
    "unstable",
];

/// A tag such as `v1.27.3-alpine` or `4.0.14.2939-ls281`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version<'t> {
    prefix: &'t str,
    /// The version's numbers, most significant first. There is at least one.
    pub numbers: Vec<u64>,
    /// The version's suffix, with `#` in place of what changes with every build.
    variant: String,
    /// The numbers of the changing parts, which order the builds of one version.
    build: Vec<u64>,
    /// Whether the version is a date such as `2025-10-15`, which says nothing about compatibility.
    is_date: bool,
}

/// How much a version differs from an older version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// In the third number or a later number, or in the build number.
    Patch,
    /// In the second number.
    Minor,
    /// In the first number, in a date, or in the second number of a version `0.x`, which may break anything.
    Major,
}

impl<'t> Version<'t> {
    /// Returns `None` for a tag without a version, such as `latest` or a commit id.
    pub fn parse(tag: &'t str) -> Option<Self> {
        let (prefix, rest) = tag.split_at(tag.find(|c: char| c.is_ascii_digit())?);
        let date = split_date(rest);
        let is_date = date.is_some();
        let (numbers, suffix) = date.or_else(|| split_numbers(rest))?;
        // A letter right after the digits is a commit id, or a pre-release such as `18beta1`. LinuxServer.io puts the
        // system there.
        if suffix.starts_with(char::is_alphabetic) && !(numbers.len() > 1 && suffix.contains("-ls"))
        {
            return None;
        }
        let mut parts = suffix.split('-');
        let (mut variant, mut build) = (parts.next()?.to_owned(), Vec::new());
        let is_only_part = numbers.len() > 2 && suffix.rfind('-') == Some(0);
        for part in parts {
            let (pattern, numbers) = build_part(part, is_only_part).unwrap_or((part, Vec::new()));
            variant.extend(["-", pattern]);
            build.extend(numbers);
        }
        Some(Self { prefix, numbers, variant, build, is_date })
    }

    /// Returns `None` unless `newer` is a later version of the same variant.
    pub fn step_to(&self, newer: &Self) -> Option<Step> {
        if self.partial_cmp(newer)? != Ordering::Less || !self.is_related(newer) {
            return None;
        }
        Some(match self.numbers.iter().zip(&newer.numbers).position(|(old, new)| old != new) {
            Some(_) if self.is_date => Step::Major,
            Some(0) => Step::Major,
            Some(1) if self.numbers[0] == 0 => Step::Major,
            Some(1) => Step::Minor,
            Some(_) | None => Step::Patch,
        })
    }

    /// Returns true if the numbers of `other` count the same releases, whatever its variant.
    pub fn is_related(&self, other: &Self) -> bool {
        let (ours, theirs) = (self.numbers[0], other.numbers[0]);
        let is_jump =
            theirs / MAJOR_RATIO_MAX > ours || ours < MAJOR_RATIO_MAX && theirs >= YEAR_MIN;
        self.prefix.trim_end_matches('v') == other.prefix.trim_end_matches('v') && !is_jump
    }

    /// Returns true if the version is higher than `other` in the numbers that both have.
    pub fn exceeds(&self, other: &Self) -> bool {
        self.numbers.iter().zip(&other.numbers).find(|(a, b)| a != b).is_some_and(|(a, b)| a > b)
    }

    /// Returns true if the version has no suffix.
    pub fn is_plain(&self) -> bool {
        self.variant.is_empty()
    }

    /// Returns what sorts versions, newest first.
    pub fn rank(self) -> Reverse<(Vec<u64>, Vec<u64>)> {
        Reverse((self.numbers, self.build))
    }
}

impl PartialOrd for Version<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        let shape = |it: &Self| (it.prefix, it.numbers.len(), it.is_date);
        (shape(self) == shape(other) && self.variant == other.variant)
            .then(|| (&self.numbers, &self.build).cmp(&(&other.numbers, &other.build)))
    }
}

/// Splits numbers with dots between them from the text after them.
fn split_numbers(mut rest: &str) -> Option<(Vec<u64>, &str)> {
    let mut numbers = Vec::new();
    loop {
        let end = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
        let (digits, suffix) = rest.split_at(end);
        numbers.push(digits.parse().ok()?);
        match suffix.strip_prefix('.') {
            Some(next) if next.starts_with(|c: char| c.is_ascii_digit()) => rest = next,
            Some(_) | None => return Some((numbers, suffix)),
        }
    }
}

/// Splits a date, with or without a time, from the text after it.
fn split_date(text: &str) -> Option<(Vec<u64>, &str)> {
    ["####-##-##T##-##-##Z", "####-##-##"].into_iter().find_map(|pattern| {
        let (date, suffix) = text.split_at_checked(pattern.len())?;
        let shape = date.chars().map(|c| if c.is_ascii_digit() { '#' } else { c });
        let numbers = date.split(['-', 'T', 'Z']).filter_map(|digits| digits.parse().ok());
        shape.eq(pattern.chars()).then(|| (numbers.collect(), suffix))
    })
}

/// Returns the pattern and the numbers of a part of a suffix that changes with every build.
fn build_part(part: &str, is_only_part: bool) -> Option<(&'static str, Vec<u64>)> {
    let numbers = |prefix: &str, count: usize| {
        let (numbers, rest) = split_numbers(part.strip_prefix(prefix)?)?;
        (numbers.len() == count && rest.is_empty()).then_some(numbers)
    };
    let hex = part.strip_prefix('g').unwrap_or(part);
    if hex.len() >= 7 && hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        // Commit ids have no order, but a day such as `20250115` does.
        let day = numbers("", 1).filter(|_| part.len() == 8 && part.starts_with("20"));
        return Some(("#commit", day.unwrap_or_default()));
    }
    // In `16-3.4` and `1.6-16-debian`, the number selects a variant. Three numbers belong to a bundled program.
    let forms = [("ls#", numbers("ls", 1)), ("r#", numbers("r", 1)), ("#.#.#", numbers("", 3))];
    let revision = ("#", numbers("", 1).filter(|_| is_only_part));
    forms.into_iter().chain([revision]).find_map(|(pattern, numbers)| Some((pattern, numbers?)))
}

/// Returns true if a tag or a version says that it is no release.
pub fn is_pre_release(tag: &str) -> bool {
    let mut words = tag.split(|c: char| !c.is_ascii_alphabetic());
    words.any(|word| PRE_RELEASE_WORDS.iter().any(|known| word.eq_ignore_ascii_case(known)))
}

/// Returns how much newer the tag `to` is than `from`, if it is.
pub fn step(from: &str, to: &str) -> Option<Step> {
    Version::parse(from)?.step_to(&Version::parse(to)?)
}

/// Returns the tags that are newer than `tag`, newest first.
pub fn newer<'t>(tag: &str, all: impl IntoIterator<Item = &'t String>) -> Vec<(Step, &'t String)> {
    let mut found: Vec<_> = all.into_iter().filter_map(|it| Some((step(tag, it)?, it))).collect();
    found.sort_by_cached_key(|(_, tag)| Version::parse(tag).map(Version::rank));
    found
}

#[cfg(test)]
mod tests;
