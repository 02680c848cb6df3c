//! The configuration of an image, as a registry stores it, and the version that follows from it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use muster_model::ImageVersion;

/// What an image consists of, apart from the content of its layers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImageConfig {
    /// Build time in seconds since 1970, or 0.
    pub created: u64,
    /// Digests of the image's uncompressed layers, lowest first.
    pub layers: Vec<String>,
    /// The image's variables as `NAME=VALUE`.
    pub env: Vec<String>,
    /// The image's labels.
    pub labels: BTreeMap<String, String>,
    /// The commands that built the image.
    pub history: Vec<String>,
    /// Entrypoint, command and health check.
    pub(crate) commands: [Vec<String>; 3],
    /// User, working directory and stop signal.
    pub(crate) texts: [String; 3],
    /// Exposed ports and volumes.
    pub(crate) sets: [BTreeSet<String>; 2],
}

impl ImageConfig {
    /// Reads an OCI image configuration. Omitted fields are empty.
    pub fn from_json(image: &Value) -> Self {
        let config = &image["config"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let list = |value: &Value| value.as_array().into_iter().flatten().map(text).collect();
        let entries = |key: &str| config[key].as_object().into_iter().flatten();
        let steps = image["history"].as_array().into_iter().flatten();
        Self {
            created: Self::seconds(image["created"].as_str()),
            layers: list(&image["rootfs"]["diff_ids"]),
            env: list(&config["Env"]),
            labels: entries("Labels").map(|(name, value)| (name.clone(), text(value))).collect(),
            history: steps.map(|step| text(&step["created_by"])).collect(),
            commands: [&config["Entrypoint"], &config["Cmd"], &config["Healthcheck"]["Test"]]
                .map(list),
            texts: ["User", "WorkingDir", "StopSignal"].map(|key| text(&config[key])),
            sets: ["ExposedPorts", "Volumes"]
                .map(|key| entries(key).map(|(name, _)| name.clone()).collect()),
        }
    }

    /// Returns the image's version. Hosts compare versions, so the formula must never change.
    pub fn version(&self) -> ImageVersion {
        let Self { created, layers, env, labels, history: _, commands, texts, sets } = self;
        let [entrypoint, command, check] = commands;
        let content = json!([[layers, env, entrypoint, command, check], texts, sets, labels]);
        ImageVersion::new(*created, &content.to_string())
    }

    /// Converts an RFC 3339 time to seconds since 1970, or 0.
    pub(crate) fn seconds(time: Option<&str>) -> u64 {
        let time = time.and_then(|time| time.parse::<jiff::Timestamp>().ok());
        time.and_then(|time| u64::try_from(time.as_second()).ok()).unwrap_or_default()
    }
}
