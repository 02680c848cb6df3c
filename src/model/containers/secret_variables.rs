//! Secret variables in containers. Their settings only have references such as `${muster-secret:DB_PASSWORD}`, so that
//! they can be shown and compared. A host fills in the values when it creates the container.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{AppName, StoredName, variable_name};

/// Start of a reference. An id and `}` follow: the name of a stored variable, or `FILE/NAME` for an encrypted one.
pub const SECRET_REFERENCE_PREFIX: &str = "${muster-secret:";

/// What the references in a container stand for.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SecretVariables {
    /// By id. The agent that accepts the revision adds those of stored variables, which are empty until then.
    pub values: BTreeMap<String, String>,
    /// The stored variables that come from the cluster, and not from the project.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub of_cluster: BTreeSet<String>,
    /// The texts of configs and secrets with references, by target. That agent also renders them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, String>,
}

impl fmt::Debug for SecretVariables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep the values out of logs.
        f.debug_set().entries(self.values.keys()).finish()
    }
}

impl SecretVariables {
    /// Returns true if the container has none.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the names and values of the stored variables.
    pub fn stored(&self) -> impl Iterator<Item = (&String, &String)> {
        self.values.iter().filter(|(id, _)| is_stored_id(id))
    }

    /// Returns where a stored variable of a container in `app` comes from.
    pub fn source(&self, app: &AppName, name: &str) -> StoredName {
        variable_name((!self.of_cluster.contains(name)).then_some(app), name)
    }

    /// Replaces the references in a text. References in values stay as they are.
    pub(super) fn fill(&self, text: &str) -> String {
        let mut parts = text.split(SECRET_REFERENCE_PREFIX);
        let mut filled = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match part.split_once('}').and_then(|(id, rest)| Some((self.values.get(id)?, rest))) {
                Some((value, rest)) => filled.extend([value, rest]),
                None => filled.extend([SECRET_REFERENCE_PREFIX, part]),
            }
        }
        filled
    }
}

/// Returns true for the id of a stored variable, and false for that of an encrypted one.
pub fn is_stored_id(id: &str) -> bool {
    !id.contains('/')
}
