//! Which tags follow which.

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
        ("25.1.0", "2021.12.16", None),
        ("4.5.5-ls239", "4.5.6-ls244", Some(Patch)),
        ("4.5.5-ls99", "4.5.5-ls100", Some(Patch)),
        ("4.5.6-ls244", "4.5.5-ls250", None),
        ("4.5.5-ls239", "4.5.6", None),
        ("4.0.12.2823-ls267", "4.0.13.2932-ls270", Some(Patch)),
        ("4.0.12.2823-ls267", "develop-4.0.13.2932-ls270", None),
        ("5.0.2-r0-ls363", "5.1.0-r1-ls380", Some(Minor)),
        ("10.10.6ubu2404-ls55", "10.10.7ubu2404-ls60", Some(Patch)),
        ("16.4.0-debian-12-r5", "16.4.0-debian-12-r14", Some(Patch)),
        ("16.4.0-debian-11-r5", "16.5.0-debian-12-r0", None),
        ("1.41.3.9314-a0bfb8370", "1.41.4.9463-630c9f557", Some(Patch)),
        ("2025.1.6-6dab7fe78", "2025.2.1-1234567", Some(Minor)),
        ("2025.1.6-6dab7fe78", "2025.1.6-7dab7fe78", None),
        ("2.3.21.1-2", "2.3.21.1-3", Some(Patch)),
        ("4.9.0.9", "4.9.0.12", Some(Patch)),
        ("16-3.4", "16-3.5", None),
        ("1.6.1-16-debian", "1.6.2-18-debian", None),
        ("1", "99999999999999999999999", None),
    ] {
        assert_eq!(step(from, to), expected, "{from} to {to}");
    }
}

#[test]
fn tag_schemes_of_the_most_used_images_are_understood() {
    let lines: Vec<_> =
        include_str!("schemes.txt").lines().filter(|it| !it.starts_with('#')).collect();
    assert_eq!(lines.len(), 50);
    for (image, schemes) in lines.into_iter().map(|line| line.split_once(' ').unwrap()) {
        for mut words in schemes.split(';').map(str::split_whitespace) {
            let tag = words.next().unwrap();
            assert_eq!(
                Version::parse(tag).is_some(),
                words.clone().next().is_some(),
                "{image}:{tag}"
            );
            assert!(!is_pre_release(tag), "{image}:{tag}");
            for word in words {
                let other = word.trim_start_matches(['>', '!']);
                let expected =
                    [None, Some(Patch), Some(Minor), Some(Major)][word.matches('>').count()];
                assert_eq!(step(tag, other), expected, "{image}:{tag} to {other}");
            }
        }
    }
}
