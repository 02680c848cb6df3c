//! The service that is being translated, and the notes about it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::verdict::{Notes, Verdict};
use crate::files::project_files::ProjectFiles;
use muster_compose::project::{Project, Service};

/// A service or job that is being translated.
pub(super) struct Scope<'a> {
    pub(super) project: &'a Project,
    /// `services` or `jobs`.
    pub(super) section: &'a str,
    /// Its key in the section.
    pub(super) key: &'a str,
    pub(super) service: &'a Service,
    /// Services whose completion others wait for.
    pub(super) awaited: &'a BTreeSet<&'a str>,
    pub(super) project_files: &'a mut ProjectFiles,
    pub(super) notes: &'a mut Notes,
}

impl Scope<'_> {
    pub(super) fn note(
        &mut self,
        key: &str,
        verdict: Verdict,
        reason: impl Into<String>,
        remedy: &str,
    ) {
        self.notes.add(format!("{}.{}.{key}", self.section, self.key), verdict, reason, remedy);
    }

    pub(super) fn approximated(&mut self, key: &str, reason: impl Into<String>, remedy: &str) {
        self.note(key, Verdict::Approximated, reason, remedy);
    }

    pub(super) fn ignored(&mut self, key: &str, reason: impl Into<String>, remedy: &str) {
        self.note(key, Verdict::Ignored, reason, remedy);
    }

    /// Returns a path as in the Compose file: relative to the project folder, if it is inside.
    pub(super) fn relative_path(&self, path: &str) -> String {
        match Path::new(path).strip_prefix(&self.project.working_dir) {
            Ok(inside) => format!("./{}", inside.display()),
            Err(_) => path.to_owned(),
        }
    }

    /// Returns the variables that are set, and notes those that are not.
    pub(super) fn environment(&mut self) -> BTreeMap<String, String> {
        let variables = &self.service.environment;
        let unset = variables.iter().filter(|(_, value)| value.is_none());
        let unset: Vec<String> = unset.map(|(name, _)| format!("`{name}`")).collect();
        if !unset.is_empty() {
            let reason = format!(
                "unset when the project was loaded: {}; values from the image remain, unlike in \
                 Docker Compose",
                unset.join(", ")
            );
            let remedy = "set them in the environment, or in the file";
            self.approximated("environment", reason, remedy);
        }
        let set = variables.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
        set.map(|(name, value)| (name.clone(), value.clone())).collect()
    }

    pub(super) fn refused(&mut self, key: &str, reason: impl Into<String>, remedy: &str) {
        self.note(key, Verdict::Refused, reason, remedy);
    }
}

/// Converts to milliseconds and rounds up, so that a short duration does not become zero.
pub(super) fn millis(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
