//! Pins a tag to one image, so that all replicas of a revision run the same one.
//!
//! A pin is a label of the container. It is part of the spec, so another image is rolled out like any other change,
//! and older agents can still read and edit the revision.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{ContainerSpec, HostId, normal_reference, sha256_hex};

/// Label with the [`ImagePin`] as JSON.
pub const IMAGE_PIN_LABEL: &str = "muster.image";
/// Separates the tag from the version in a reference.
const SEPARATOR: &str = ".pin-";

/// The references of each image on a host.
pub type ImageVersions = BTreeMap<ImageVersion, BTreeSet<String>>;

/// Identifies an image on every host, unlike its id, which differs between image stores.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ImageVersion(String);

impl ImageVersion {
    /// Creates it from the build time in seconds since 1970, and a description of the layers and settings.
    pub fn new(created: u64, content: &str) -> Self {
        Self(format!("{created}-{:.24}", sha256_hex(content.as_bytes())))
    }

    /// Returns the build time in seconds since 1970.
    pub fn created(&self) -> Option<u64> {
        self.0.split_once('-')?.0.parse().ok()
    }

    /// Returns the reference under which hosts look up and copy this version of a tag.
    pub fn reference(&self, tag: &str) -> String {
        format!("{}{SEPARATOR}{}", normal_reference(tag), self.0)
    }

    /// Splits a [reference](Self::reference) into the tag and the version.
    pub fn split(reference: &str) -> Option<(&str, Self)> {
        let (tag, version) = reference.rsplit_once(SEPARATOR)?;
        let (created, hash) = version.split_once('-')?;
        (created.parse::<u64>().is_ok() && hash.len() == 24)
            .then(|| (tag, Self(version.to_owned())))
    }
}

/// The image that a tag referred to when a revision was made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImagePin {
    /// The reference in the Compose file.
    pub tag: String,
    /// The image on a host; `None` if only the registry had it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local: Option<LocalPin>,
    /// Its digest in the registry, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

/// An image that a host had under a tag.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalPin {
    /// The image.
    pub version: ImageVersion,
    /// The host.
    pub host: HostId,
    /// Platform of that host. Hosts with another one need another image.
    pub platform: String,
}

impl ImagePin {
    /// Returns the reference by version, if it applies to a platform.
    pub fn by_version(&self, platform: &str) -> Option<String> {
        let local = self.local.as_ref().filter(|local| local.platform == platform)?;
        Some(local.version.reference(&self.tag))
    }

    /// Returns the reference by digest.
    pub fn by_digest(&self) -> Option<String> {
        Some(normal_reference(&format!("{}@{}", self.tag, self.digest.as_ref()?)))
    }

    /// Returns the references by version and by digest.
    pub fn references(&self) -> impl Iterator<Item = String> + use<> {
        let by_version = self.local.as_ref().map(|local| local.version.reference(&self.tag));
        by_version.into_iter().chain(self.by_digest())
    }
}

impl ContainerSpec {
    /// Returns its pin, unless the image was changed since.
    pub fn image_pin(&self) -> Option<ImagePin> {
        let pin: ImagePin = serde_json::from_str(self.labels.get(IMAGE_PIN_LABEL)?).ok()?;
        (pin.tag == self.image).then_some(pin)
    }

    /// Sets or removes its pin.
    pub fn set_image_pin(&mut self, pin: Option<&ImagePin>) {
        self.labels.remove(IMAGE_PIN_LABEL);
        let json = pin.map(|pin| serde_json::to_string(pin).expect("it has only strings"));
        self.labels.extend(json.map(|json| (IMAGE_PIN_LABEL.to_owned(), json)));
    }

    /// Returns the most specific reference of its image for a platform.
    pub fn exact_image(&self, platform: &str) -> String {
        let exact = self.image_pin().and_then(|pin| pin.by_version(platform).or(pin.by_digest()));
        exact.unwrap_or_else(|| self.image.clone())
    }
}
