//! Decides from a newer image's configuration whether it may replace the running image. Tags do not show that.

use crate::databases::is_postgres;
use crate::services::Service;
use crate::version::{Version, is_pre_release};
use muster_docker::ImageConfig;
use muster_model::UpdateLevel;

/// 2000-01-01. Reproducible builds claim an earlier time, which says nothing.
const CREATED_MIN: u64 = 946_684_800;
const VERSION_LABEL: &str = "org.opencontainers.image.version";
/// Releases of Debian and Ubuntu, each with its own glibc.
const SYSTEMS: [(&str, &str); 10] = [
    ("stretch", "Debian 9"),
    ("buster", "Debian 10"),
    ("bullseye", "Debian 11"),
    ("bookworm", "Debian 12"),
    ("trixie", "Debian 13"),
    ("forky", "Debian 14"),
    ("focal", "Ubuntu 20.04"),
    ("jammy", "Ubuntu 22.04"),
    ("noble", "Ubuntu 24.04"),
    ("resolute", "Ubuntu 26.04"),
];

/// Why a newer image is not installed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// The image cannot be examined or pulled now.
    Unavailable(String),
    /// The image must not replace the running image. The text is a predicate, such as `is a pre-release`.
    Unfit(String),
}

impl From<String> for Obstacle {
    fn from(reason: String) -> Self {
        Self::Unavailable(reason)
    }
}

/// Returns true if [`objection`] needs the configuration of the running image.
pub fn needs_running(service: &Service) -> bool {
    service.created.is_none() || may_change_system(service)
}

/// Returns why the image `new` with this tag is unfit. `old` is the running image, if the registry still has it.
pub fn objection(
    service: &Service,
    tag: &str,
    old: Option<&ImageConfig>,
    new: &ImageConfig,
) -> Option<String> {
    let running = service.created.or(old.map(|old| old.created));
    if new.created >= CREATED_MIN && running > Some(new.created) {
        return Some("was built before the image that runs".to_owned());
    }
    if let Some(version) = new.labels.get(VERSION_LABEL).filter(|it| is_alias(tag, it)) {
        return Some(format!("is the pre-release `{version}`"));
    }
    if let Some(label) = UpdateLevel::opt_out(&new.labels).filter(|_| !service.has_own_level) {
        return Some(format!("opts out of updates with the label `{label}`"));
    }
    let has_same_base =
        old.is_some_and(|old| !old.layers.is_empty() && old.layers.first() == new.layers.first());
    if !may_change_system(service) {
        return None;
    }
    let change = match (old.and_then(system), system(new)) {
        (Some(old), Some(new)) if old == new => return None,
        (Some(old), Some(new)) => format!("changes the C library from {old} to {new}"),
        (None, _) | (_, None) if has_same_base => return None,
        (None, _) | (_, None) => "may have another C library".to_owned(),
    };
    Some(format!(
        "{change}, which can corrupt PostgreSQL's indexes; use a tag that names the system"
    ))
}

/// Returns true if a tag such as `2.11` stands for a pre-release such as `v2.11.0-beta.1`. A full version with such a
/// label is a candidate that was promoted, and an unrelated label comes from the base image.
fn is_alias(tag: &str, version: &str) -> bool {
    let is_plain = |it: &&str| it.len() <= 64 && it.bytes().all(|byte| byte.is_ascii_graphic());
    let both = Version::parse(tag).zip(Some(version).filter(is_plain).and_then(Version::parse));
    both.is_some_and(|(short, full)| {
        full.numbers.starts_with(&short.numbers) && short.numbers.len() < full.numbers.len()
    }) && is_pre_release(version)
        && !is_pre_release(tag)
}

/// PostgreSQL sorts the text in its indexes with the C library. The other databases bring their own collations.
fn may_change_system(service: &Service) -> bool {
    let tag = &service.image.tag;
    let is_named = ["alpine", "debian-"]
        .into_iter()
        .chain(SYSTEMS.map(|(name, _)| name))
        .any(|it| tag.contains(it));
    is_postgres(&service.image) && !is_named
}

/// Returns the system that an image of PostgreSQL is built on.
fn system(image: &ImageConfig) -> Option<String> {
    let variable = |name: &str| image.env.iter().find_map(|it| it.strip_prefix(name));
    // Debian 12 is `16.4-1.pgdg120+2`, and Debian 13 `16.10-1.pgdg13+1`.
    let of_package = || {
        let digits = variable("PG_VERSION=")?.split_once(".pgdg")?.1.split('+').next()?;
        let number: u32 = digits.parse().ok()?;
        Some(format!("Debian {}", if number >= 80 { number / 10 } else { number }))
    };
    let of_bitnami =
        || Some(format!("Debian {}", variable("OS_FLAVOUR=debian-")?.parse::<u32>().ok()?));
    let of_base = || {
        let base = image.history.first()?;
        let named = SYSTEMS.into_iter().find(|(name, _)| base.contains(&format!("'{name}'")));
        // musl compares bytes in every version. Wolfi, which apko builds, has `apk` too, but glibc.
        let is_alpine = image
            .history
            .iter()
            .any(|it| it.contains("alpine-minirootfs") || it.contains("apk add"));
        named
            .map(|(_, system)| system)
            .or((is_alpine && base != "apko").then_some("Alpine"))
            .map(str::to_owned)
    };
    of_package().or_else(of_bitnami).or_else(of_base)
}
