//! Policies for automatic image updates, and what a container records about them. Decides nothing.
//!
//! Like a [pin](crate::ImagePin), the source of an image is a label, so older agents can still edit the revision.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ContainerSpec, ImagePin};

/// Label with the [`ImageSource`] as JSON.
pub const IMAGE_SOURCE_LABEL: &str = "muster.image-source";
/// Label with the seconds between checks for a new digest (`pull_policy: daily`).
pub const PULL_INTERVAL_LABEL: &str = "muster.pull-interval";
/// Maximum of [`UpdateRules::after_seconds`].
pub const UPDATE_DELAY_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// Labels that exempt a container from Watchtower, Diun or WUD, each with the value that does so.
const OPT_OUT_LABELS: [(&str, bool); 5] = [
    ("com.centurylinklabs.watchtower.enable", false),
    ("com.centurylinklabs.watchtower.monitor-only", true),
    ("com.centurylinklabs.watchtower.no-pull", true),
    ("diun.enable", false),
    ("wud.watch", false),
];

/// How far a policy updates an image. Each level includes the lower levels.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum UpdateLevel {
    /// No updates.
    #[default]
    Off,
    /// New images under the same tag.
    Digest,
    /// From `1.2.3` to `1.2.4`.
    Patch,
    /// From `1.2.3` to `1.3.0`.
    Minor,
}

impl UpdateLevel {
    /// All levels by name.
    pub const ALL: [(&'static str, Self); 4] = [
        ("off", Self::Off),
        ("digest", Self::Digest),
        ("patch", Self::Patch),
        ("minor", Self::Minor),
    ];

    /// Returns the name of the level.
    pub fn as_str(self) -> &'static str {
        Self::ALL[self as usize].0
    }

    /// Returns the label that turns off the updates of another tool, and so counts as [`Self::Off`].
    pub fn opt_out(labels: &BTreeMap<String, String>) -> Option<&'static str> {
        let found = OPT_OUT_LABELS.into_iter().find(|(name, opts_out)| {
            // The spellings of Go's `ParseBool`.
            let words = if *opts_out { ["true", "t", "1"] } else { ["false", "f", "0"] };
            labels.get(*name).is_some_and(|it| words.contains(&it.trim().to_lowercase().as_str()))
        });
        found.map(|(name, _)| name)
    }
}

/// The policy of a cluster, an app or a service (`x-update`). What it omits is inherited.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UpdateRules {
    /// How far images are updated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub level: Option<UpdateLevel>,
    /// How long the cluster must have known an image before it is rolled out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_seconds: Option<u64>,
    /// When updates may start, such as `Sat,Sun 02:00-05:00 Europe/Berlin`, or `always`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<String>,
}

impl UpdateRules {
    /// Returns true if the rules inherit everything.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Fills in omitted rules from `outer`.
    #[must_use]
    pub fn or(&self, outer: &Self) -> Self {
        Self {
            level: self.level.or(outer.level),
            after_seconds: self.after_seconds.or(outer.after_seconds),
            window: self.window.clone().or_else(|| outer.window.clone()),
        }
    }
}

/// Why a container has another image than its Compose file names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageSource {
    /// The reference in the Compose file.
    pub file: String,
    /// The digest that `muster pull` had last found for it when this image was chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pulled: Option<String>,
    /// What the first automatic update replaced; `None` if the image comes from `muster pull`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original: Option<OriginalImage>,
}

/// The image that a user deployed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OriginalImage {
    /// The image's reference.
    pub image: String,
    /// The image's pin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pin: Option<ImagePin>,
}

impl ContainerSpec {
    /// Returns the source of the image, unless that is the Compose file.
    pub fn image_source(&self) -> Option<ImageSource> {
        serde_json::from_str(self.labels.get(IMAGE_SOURCE_LABEL)?).ok()
    }

    /// Sets or removes the source of the image.
    pub fn set_image_source(&mut self, source: Option<&ImageSource>) {
        self.labels.remove(IMAGE_SOURCE_LABEL);
        let json = source.map(|source| serde_json::to_string(source).expect("it has only strings"));
        self.labels.extend(json.map(|json| (IMAGE_SOURCE_LABEL.to_owned(), json)));
    }

    /// Returns true if a policy has chosen the image.
    pub fn is_auto_updated(&self) -> bool {
        self.image_source().is_some_and(|source| source.original.is_some())
    }

    /// Restores the image that a user deployed.
    pub fn undo_auto_updates(&mut self) {
        if let Some(OriginalImage { image, pin }) = self.image_source().and_then(|it| it.original) {
            self.image = image;
            self.set_image_pin(pin.as_ref());
            self.set_image_source(None);
        }
    }

    /// Returns the time between checks for a new digest, if the `pull_policy` sets an interval.
    pub fn pull_interval(&self) -> Option<Duration> {
        self.labels.get(PULL_INTERVAL_LABEL)?.parse().ok().map(Duration::from_secs)
    }
}
