//! Finds and replaces the references to [secret variables](crate::SecretVariables) in a container.

use data_encoding::BASE64;

use crate::{ContainerSpec, SECRET_REFERENCE_PREFIX};

/// Label of containers whose command or health check contains a secret.
pub const SECRET_COMMAND_LABEL: &str = "muster.secret-command";
/// Maximum number of bytes that the references of one container are replaced with.
pub const SECRET_BYTES_MAX: usize = 4 << 20;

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SecretVariables;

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
