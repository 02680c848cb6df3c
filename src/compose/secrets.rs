//! Variables whose values must not be shown: those that a cluster stores, and those in encrypted env files.
//!
//! Interpolation never sees such a value, only a reference like `${muster-secret:DB_PASSWORD}`. So no message and no
//! printed project can contain it. The decrypted values are beside the project, in [`SecretValues`].

mod encrypted;
mod placement;
pub(crate) mod values;

use std::collections::{BTreeMap, BTreeSet};

pub use muster_sops::{KEY_VARIABLE, Keys, has_ciphertext};

pub(crate) use self::encrypted::read_if_encrypted;
pub(crate) use self::placement::check_placement;
pub use self::values::{Decrypter, Locked, SecretValues};
use crate::diagnostic::Diagnostic;
use crate::source::Report;

/// Start of a reference. An id and `}` follow: the name of a stored variable, or `FILE/NAME` for an encrypted variable.
pub const REFERENCE_PREFIX: &str = "${muster-secret:";

/// Where a load gets secret variables from. The default has none.
#[derive(Clone, Debug, Default)]
pub struct SecretSources {
    /// Names of the stored variables for all projects.
    pub of_cluster: BTreeSet<String>,
    /// Names of the stored variables for single projects, by project.
    pub of_projects: BTreeMap<String, BTreeSet<String>>,
    /// Keys for encrypted files.
    pub keys: Keys,
}

impl SecretSources {
    /// Returns true if there are no stored variables.
    pub fn is_empty(&self) -> bool {
        self.stored(None).is_empty()
    }

    /// Returns the names of the stored variables for a project, or for any project.
    pub(crate) fn stored(&self, project: Option<&str>) -> BTreeSet<String> {
        let own = self.of_projects.iter().filter(|(name, _)| project.is_none_or(|it| it == *name));
        let all = own.flat_map(|(_, names)| names).chain(&self.of_cluster);
        all.filter(|name| *name != KEY_VARIABLE).cloned().collect()
    }
}

pub(crate) fn reference(id: &str) -> String {
    format!("{REFERENCE_PREFIX}{id}}}")
}

/// Returns the name of the first secret variable in a text.
pub fn first_secret(text: &str) -> Option<&str> {
    let id = text.split_once(REFERENCE_PREFIX)?.1.split('}').next()?;
    id.rsplit('/').next()
}

/// Returns true if a variable has no other source than the cluster.
pub(crate) fn is_stored(name: &str, value: &str) -> bool {
    value.strip_prefix(REFERENCE_PREFIX).and_then(|rest| rest.strip_suffix('}')) == Some(name)
}

/// Returns the first value of a variable, or else the second. Stored variables come last, so that creating one never
/// changes an app that sets its own.
pub(crate) fn first_or(
    name: &str,
    first: Option<String>,
    second: Option<String>,
) -> Option<String> {
    match first {
        Some(first) if is_stored(name, &first) => second.or(Some(first)),
        first => first.or(second),
    }
}

/// Adds the variables that are not set yet, see [`first_or`].
pub(crate) fn add_missing(
    environment: &mut BTreeMap<String, String>,
    more: BTreeMap<String, String>,
) {
    for (name, value) in more {
        if environment.get(&name).is_none_or(|old| is_stored(&name, old)) {
            environment.insert(name, value);
        }
    }
}

/// Reports the project's own stored variables that are overridden, and secret settings of Compose and muster.
pub(crate) fn check_environment(
    environment: &BTreeMap<String, String>,
    own: Option<&BTreeSet<String>>,
    report: &mut Report,
) {
    for (name, value) in environment {
        if own.is_some_and(|own| own.contains(name))
            && name != KEY_VARIABLE
            && !is_stored(name, value)
        {
            let message = format!("variable `{name}` is set, so the stored one is not used");
            report.push(
                Diagnostic::warning(message).with_hint("remove it from the env file or shell"),
            );
        }
        let is_setting = name.starts_with("COMPOSE_") || name.starts_with("MUSTER_");
        if is_setting && value.contains(REFERENCE_PREFIX) {
            let error = Diagnostic::error(format!("the setting `{name}` cannot be secret"));
            report.push(error.with_hint(placement::PLAIN_HINT));
        }
    }
}

#[cfg(test)]
mod tests;
