//! Decides which images to remove from this host: images that muster pulled, copied or built, and that no container and
//! no kept revision needs. Never removes the user's own images.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::disk_pressure::Space;
use muster_model::{LocalImage, WallSeconds};

/// Free disk space in percent below which unneeded images are removed without waiting for [`Policy::keep`].
const FREE_PERCENT_MIN: u64 = 15;
/// Minimum age in seconds: the revision that needs a new image may not have reached this host yet.
const AGE_SECS_MIN: u64 = 600;
/// Seconds after which to drop the record of an image that is not on the host. Before that, it may still be pulled or
/// built.
const RECORD_TTL_SECS: u64 = 24 * 3600;

/// How long to keep images.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// How long to keep an image after it was last needed, if the disk has enough free space.
    pub keep: Duration,
    /// Disk space where images are stored, if known.
    pub space: Option<Space>,
}

impl Policy {
    /// Returns how long an unneeded image is kept now, in seconds.
    pub fn seconds(&self) -> u64 {
        let is_tight = |space: Space| space.free < space.size / 100 * FREE_PERCENT_MIN;
        match self.space {
            Some(space) if is_tight(space) => self.keep.as_secs().min(AGE_SECS_MIN),
            Some(_) | None => self.keep.as_secs(),
        }
    }
}

/// Images that muster pulled, copied or built on this host, by reference or id, and when each was last needed.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Cleanup {
    managed: BTreeMap<String, WallSeconds>,
}

impl Cleanup {
    /// Records that muster is about to pull, copy or build an image.
    pub fn note(&mut self, name: &str, now: WallSeconds) {
        self.managed.insert(name.to_owned(), now);
    }

    /// Returns the images to remove now, by reference or id. `needed` are the references in all kept revisions.
    pub fn due(
        &mut self,
        now: WallSeconds,
        images: &[LocalImage],
        needed: &BTreeSet<String>,
        policy: &Policy,
    ) -> Vec<String> {
        let mut due = Vec::new();
        self.managed.retain(|name, last| {
            // The clock may have been set back.
            *last = (*last).min(now);
            let age = now.0 - last.0;
            let Some(image) = images.iter().find(|image| image.is_called(name)) else {
                return age < RECORD_TTL_SECS;
            };
            if image.containers > 0 || image.references.iter().any(|name| needed.contains(name)) {
                *last = now;
            } else if age >= policy.seconds() {
                due.push(name.clone());
            }
            true
        });
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 3600;

    fn image(reference: &str, containers: u32) -> LocalImage {
        LocalImage {
            id: format!("sha256:{reference}"),
            references: [reference.to_owned()].into(),
            containers,
            ..LocalImage::default()
        }
    }

    fn policy(free: u64) -> Policy {
        Policy { keep: Duration::from_secs(7 * DAY), space: Some(Space { free, size: 1000 }) }
    }

    #[test]
    fn unused_image_is_kept_for_the_retention_period() {
        let mut cleanup = Cleanup::default();
        let images = [image("web:1", 0), image("web:2", 1), image("web:3", 0), image("mine:1", 0)];
        for name in ["web:1", "web:2", "web:3"] {
            cleanup.note(name, WallSeconds(0));
        }
        let needed: BTreeSet<String> = ["web:3".to_owned()].into();
        let mut due = |day: u64| {
            let policy = policy(900);
            cleanup.due(WallSeconds(day * DAY), &images, &needed, &policy)
        };
        assert_eq!(due(6), [""; 0]);
        assert_eq!(due(7), ["web:1"]);
        assert_eq!(due(100), ["web:1"], "the others were needed until then");
    }

    #[test]
    fn retention_starts_at_last_use() {
        let mut cleanup = Cleanup::default();
        let images = [image("web:1", 0)];
        cleanup.note("web:1", WallSeconds(0));
        let needed = ["web:1".to_owned()].into();
        let none = BTreeSet::new();
        assert_eq!(cleanup.due(WallSeconds(30 * DAY), &images, &needed, &policy(900)), [""; 0]);
        assert_eq!(cleanup.due(WallSeconds(36 * DAY), &images, &none, &policy(900)), [""; 0]);
        assert_eq!(cleanup.due(WallSeconds(37 * DAY), &images, &none, &policy(900)), ["web:1"]);
    }

    #[test]
    fn disk_pressure_removes_all_unused_images() {
        let mut cleanup = Cleanup::default();
        let images = [image("web:1", 0), image("web:2", 1)];
        for name in ["web:1", "web:2"] {
            cleanup.note(name, WallSeconds(0));
        }
        let none = BTreeSet::new();
        assert_eq!(cleanup.due(WallSeconds(AGE_SECS_MIN), &images, &none, &policy(150)), [""; 0]);
        assert_eq!(
            cleanup.due(WallSeconds(AGE_SECS_MIN - 1), &images, &none, &policy(149)),
            [""; 0]
        );
        assert_eq!(cleanup.due(WallSeconds(AGE_SECS_MIN), &images, &none, &policy(149)), ["web:1"]);
    }

    #[test]
    fn manually_removed_image_is_no_longer_tracked() {
        let mut cleanup = Cleanup::default();
        cleanup.note("web:1", WallSeconds(0));
        let none = BTreeSet::new();
        cleanup.due(WallSeconds(RECORD_TTL_SECS - 1), &[], &none, &policy(900));
        assert_ne!(cleanup, Cleanup::default(), "it may still be built");
        cleanup.due(WallSeconds(RECORD_TTL_SECS), &[], &none, &policy(900));
        assert_eq!(cleanup, Cleanup::default());
    }
}
