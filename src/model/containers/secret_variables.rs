//! Secret variables in containers. Their settings only have references such as `${muster-secret:DB_PASSWORD}`, so that
//! they can be shown and compared. A host fills in the values when it creates the container.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use crate::{AppName, ContainerSpec, StoredKind, StoredName};

/// Start of a reference. An id and `}` follow: the name of a stored variable, or `FILE/NAME` for an encrypted one.
pub const SECRET_REFERENCE_PREFIX: &str = "${muster-secret:";
/// Label of containers whose command or health check contains a secret.
pub const SECRET_COMMAND_LABEL: &str = "muster.secret-command";
/// Maximum number of bytes that the references of one container are replaced with.
pub const SECRET_BYTES_MAX: usize = 4 << 20;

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
    fn fill(&self, text: &str) -> String {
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

impl ContainerSpec {
    /// Returns the texts that can have references, except for files.
    pub fn secret_texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let test = self.health.iter_mut().flat_map(|health| &mut health.test);
        let commands = self.command.iter_mut().chain(&mut self.entrypoint).chain(test);
        self.environment.values_mut().chain(commands.flatten())
    }

    fn commands(&self) -> impl Iterator<Item = &String> {
        let test = self.health.iter().flat_map(|health| &health.test);
        self.command.iter().chain(&self.entrypoint).chain(test).flatten()
    }

    /// Returns the id of each reference, as often as it occurs.
    pub fn secret_references(&self) -> impl Iterator<Item = &str> {
        let files =
            self.files.iter().filter_map(|file| self.secret_variables.files.get(&file.target));
        let texts = self.environment.values().chain(self.commands()).chain(files);
        let parts = texts.flat_map(|text| text.split(SECRET_REFERENCE_PREFIX).skip(1));
        parts.filter_map(|part| Some(part.split_once('}')?.0))
    }

    /// Returns the size of the values of all references. Each counts in whole KiB, so that a limit does not reveal the
    /// length of a password.
    pub fn secret_bytes(&self) -> usize {
        let values = self.secret_references().filter_map(|id| self.secret_variables.values.get(id));
        values.map(|value| value.len().next_multiple_of(1024)).sum()
    }

    /// Sets the content of the files that have references.
    pub fn render_secret_files(&mut self) {
        for file in &mut self.files {
            if let Some(text) = self.secret_variables.files.get(&file.target) {
                file.content = BASE64.encode(self.secret_variables.fill(text).as_bytes());
                file.secret = true;
            }
        }
    }

    /// Replaces the references with their values, for the engine. Returns false if they are too large.
    #[must_use]
    pub fn reveal_secrets(&mut self) -> bool {
        if self.secret_bytes() > SECRET_BYTES_MAX {
            return false;
        }
        if self.commands().any(|text| text.contains(SECRET_REFERENCE_PREFIX)) {
            self.labels.insert(SECRET_COMMAND_LABEL.to_owned(), "true".to_owned());
        }
        let variables = std::mem::take(&mut self.secret_variables);
        self.secret_texts_mut().for_each(|text| *text = variables.fill(text));
        true
    }
}

/// Returns true for the id of a stored variable, and false for that of an encrypted one.
pub fn is_stored_id(id: &str) -> bool {
    !id.contains('/')
}

/// Returns the name under which a variable of a project, or else of the cluster, is stored.
pub fn variable_name(project: Option<&AppName>, name: &str) -> StoredName {
    let prefix = project.map(|project| format!("{project}.")).unwrap_or_default();
    StoredName { kind: StoredKind::Variable, name: prefix + name }
}

impl StoredName {
    /// Returns the project and the name of a variable. The reverse of [`variable_name`].
    pub fn as_variable(&self) -> (Option<AppName>, &str) {
        match self.name.split_once('.') {
            Some((project, name)) => (Some(AppName::new(project)), name),
            None => (None, &self.name),
        }
    }
}

/// Returns true for a name that Compose can interpolate.
pub fn is_variable_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn container(text: &str) -> ContainerSpec {
        let values = [("A", "one"), ("db.env/A", "${muster-secret:A}")];
        let values = values.map(|(id, value)| (id.to_owned(), value.to_owned())).into();
        ContainerSpec {
            command: Some(vec![text.to_owned()]),
            secret_variables: SecretVariables { values, ..SecretVariables::default() },
            ..ContainerSpec::default()
        }
    }

    #[test]
    fn references_are_replaced_once() {
        for (text, expected) in [
            ("x${muster-secret:A}y${muster-secret:A}", "xoneyone"),
            ("${muster-secret:db.env/A}", "${muster-secret:A}"),
            ("${muster-secret:B} ${muster-secret:A", "${muster-secret:B} ${muster-secret:A"),
        ] {
            let mut container = container(text);
            assert!(container.reveal_secrets());
            assert_eq!(container.command.unwrap(), [expected]);
        }
    }

    #[test]
    fn repeated_references_are_bounded() {
        assert!(!container(&"${muster-secret:A}".repeat(5000)).reveal_secrets());
    }
}
