//! Choices that a cluster cannot change in place, such as the claim of a volume. An export records them in its folder,
//! and the next one follows them.

mod recover;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{File, names};

/// The choices of all exports into a folder. Entries outlive their objects, which may come back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Choices {
    /// By the key of the volume, or the path of the bind mount.
    pub(crate) claims: BTreeMap<String, Claim>,
    pub(crate) workloads: BTreeMap<String, WorkloadKind>,
    pub(crate) services: BTreeMap<String, Addressing>,
    /// The last known ports of each Service with a cluster address, as in `expose`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) ports: BTreeMap<String, Vec<String>>,
    /// The build digest that each tag of the file first stood for, by service and image.
    pub(crate) tags: BTreeMap<String, String>,
    /// How many versions each Secret has had.
    pub(crate) secrets: BTreeMap<String, u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pull_secret: Option<String>,
    /// Hashes allow passwords to be guessed, so these are stored beside the Secrets.
    #[serde(skip)]
    pub(crate) secret_digests: BTreeMap<String, String>,
}

/// Where the data of a volume or bind mount is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Claim {
    /// The name of the claim, or of its template.
    pub(crate) name: String,
    pub(crate) access_mode: AccessMode,
    pub(crate) size: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) storage_class: Option<String>,
    /// The folder or file within the claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sub_path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) template: Option<ClaimTemplate>,
    /// A mount of a path outside the project, as `service:target`. Identifies `../data` in another checkout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mount: Option<String>,
}

impl Claim {
    /// The name of the object for a replica, counted from 0.
    pub(crate) fn object_name(&self, replica: u32) -> String {
        match &self.template {
            Some(ClaimTemplate { stateful_set, first_ordinal, .. }) => {
                format!("{}-{stateful_set}-{}", self.name, first_ordinal.saturating_add(replica))
            }
            None => self.name.clone(),
        }
    }

    pub(crate) fn is_template_of(&self, workload: &str) -> bool {
        self.template.as_ref().is_some_and(|template| template.stateful_set == workload)
    }
}

/// The StatefulSet that creates a claim for each of its pods.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClaimTemplate {
    pub(crate) stateful_set: String,
    pub(crate) first_ordinal: u32,
    /// Sorts the templates of the StatefulSet, whose order is immutable too.
    pub(crate) position: usize,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AccessMode {
    #[default]
    ReadWriteOnce,
    ReadWriteMany,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WorkloadKind {
    Deployment,
    StatefulSet,
}

/// The addresses that the name of a Service resolves to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Addressing {
    Headless,
    #[serde(rename = "ClusterIP")]
    ClusterIp,
}

/// The name of a single file within its claim.
pub(crate) const FILE_SUB_PATH: &str = "file";

/// The folder of a claim from a template that holds the data.
pub(crate) const TEMPLATE_SUB_PATH: &str = "data";
/// Why an apply stops if it would create a claim beside one that the record lacks. `%s` is the latter.
pub(crate) const UNKNOWN_CLAIM: &str = "the claim %s belongs to this project, but this export does not know it, and would \
    start with an empty one. Export into the folder of the last export. If you do not need the claim, remove its label \
    app.kubernetes.io/instance";
const DIGESTS_FILE: &str = "secrets/.muster-digests";

impl Choices {
    /// The record's file. Without an extension, `kubectl apply` skips it.
    pub const FILE: &str = ".muster-choices";

    /// Reads the choices from the files of an export: from its record, or else from its objects.
    ///
    /// # Errors
    /// If the record is invalid, or the objects do not tell which claim has the data of a volume.
    pub fn read(files: &[File]) -> Result<Self, String> {
        let Some(record) = files.iter().find(|file| file.path == Self::FILE) else {
            return recover::from_objects(files);
        };
        let invalid = |cause: String| {
            format!(
                "`{}` is invalid: {cause}; correct or restore it, because it says which claims have your data",
                Self::FILE
            )
        };
        let text = record.text.trim_start_matches('\u{feff}');
        let mut choices: Self =
            serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?;
        let mut claims = choices.claims.values().map(|claim| claim.object_name(0));
        if let Some(name) = claims.find(|name| !name.split('-').all(names::is_domain_label)) {
            return Err(invalid(format!("`{name}` is not a valid claim name")));
        }
        // Without digests, every Secret counts as changed.
        let digests = files.iter().find(|file| file.path.ends_with(DIGESTS_FILE));
        choices.secret_digests =
            digests.and_then(|file| serde_json::from_str(&file.text).ok()).unwrap_or_default();
        Ok(choices)
    }

    /// A regular expression for the names of all recorded claims.
    pub(crate) fn claim_pattern(&self) -> String {
        let names = self.claims.values().map(|claim| match &claim.template {
            Some(template) => format!("{}-{}-[0-9]+", claim.name, template.stateful_set),
            None => claim.name.clone(),
        });
        format!("^({})$", names.collect::<Vec<_>>().join("|"))
    }

    /// The files of the record. `base` is the folder that contains `secrets/`.
    pub(crate) fn files(&self, base: &str) -> Vec<File> {
        let file =
            |path: String, value: serde_json::Value| File { path, text: format!("{value:#}\n") };
        let mut files = vec![file(Self::FILE.to_owned(), serde_json::json!(self))];
        if !self.secret_digests.is_empty() {
            files.push(file(
                format!("{base}{DIGESTS_FILE}"),
                serde_json::json!(self.secret_digests),
            ));
        }
        files
    }
}
