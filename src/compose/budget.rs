//! Limits for a whole load. A limit per file is not enough, because a short file can name a
//! thousand others.

use super::source::Report;
use crate::syntax::ports;
use crate::syntax::tree::Node;

/// Maximum size of all files together, in bytes.
pub(crate) const READ_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum size of all interpolated values together, in bytes.
pub(crate) const INTERPOLATED_BYTES_MAX: usize = 24 * 1024 * 1024;
/// Maximum size of all files of variables, in bytes. A file counts for each service that reads it.
pub(crate) const VARIABLE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Memory that a variable takes besides its text, in bytes.
pub(crate) const VARIABLE_OVERHEAD: usize = 128;
/// Maximum number of values copied by `extends` and into `pre_start`.
pub(crate) const COPIED_NODES_MAX: usize = 400_000;
/// Maximum size of the texts that aliases, `extends`, `pre_start` and variables without a value copy, in bytes.
pub(crate) const COPIED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Maximum number of ports of all services, with ranges expanded. Ten bytes can name 65536 ports.
const PORTS_MAX: usize = 100_000;
/// Maximum size of the key paths whose locations are stored, in bytes.
pub(crate) const PATH_BYTES_MAX: usize = 32 * 1024 * 1024;

/// An amount that can be used up.
#[derive(Debug)]
pub(crate) struct Budget {
    remaining: Option<usize>,
}

impl Budget {
    pub(crate) fn new(most: usize) -> Self {
        Self { remaining: Some(most) }
    }

    /// Uses `n` units. Returns false once the budget was exceeded, and from then on.
    pub(crate) fn take(&mut self, n: usize) -> bool {
        self.remaining = self.remaining.and_then(|left| left.checked_sub(n));
        self.remaining.is_some()
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.remaining.is_none()
    }
}

/// The budgets of one load.
#[derive(Debug)]
pub(crate) struct Budgets {
    pub(crate) read: Budget,
    pub(crate) interpolated: Budget,
    pub(crate) variables: Budget,
    pub(crate) copied: Budget,
    pub(crate) copied_bytes: Budget,
    pub(crate) ports: Budget,
}

impl Default for Budgets {
    fn default() -> Self {
        Self {
            read: Budget::new(READ_BYTES_MAX),
            interpolated: Budget::new(INTERPOLATED_BYTES_MAX),
            variables: Budget::new(VARIABLE_BYTES_MAX),
            copied: Budget::new(COPIED_NODES_MAX),
            copied_bytes: Budget::new(COPIED_BYTES_MAX),
            ports: Budget::new(PORTS_MAX),
        }
    }
}

/// Counts the ports of a document before any range is expanded. Returns false once there are too many.
pub(crate) fn take_ports(document: &Node, report: &mut Report) -> bool {
    if report.budgets.ports.is_exhausted() {
        return false;
    }
    let services = document.get("services").and_then(Node::as_map).into_iter().flatten();
    let lists = services.filter_map(|(_, service)| service.value.get("ports")?.as_list());
    for item in lists.flatten() {
        let n_ports = item.as_text().map_or(1, ports::count);
        if !report.budgets.ports.take(n_ports) {
            let message = format!("the services have more than {PORTS_MAX} ports in total");
            drop(report.error(item.span, message).hint("list only the ports that are needed"));
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_project_fails_at_the_file_over_the_limit() {
        const FILE_BYTES: usize = 15 * 1024 * 1024;
        let folder = tempfile::tempdir().unwrap();
        let write =
            |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
        write("big.yaml", &format!("services: {{}}\n# {}\n", "x".repeat(FILE_BYTES)));
        let n_files = READ_BYTES_MAX / FILE_BYTES + 1;
        write("compose.yaml", &format!("include:\n{}", "  - big.yaml\n".repeat(n_files)));
        let options = crate::LoadOptions {
            working_directory: folder.path().to_owned(),
            ..Default::default()
        };
        let failed = crate::load(&options).unwrap_err();
        let [error] = &failed.diagnostics[..] else { panic!("{failed}") };
        assert!(error.message.contains("larger than 64 MiB"), "{failed}");
        assert_eq!(error.location.as_ref().map(|at| at.line as usize), Some(n_files + 1));
        assert!(error.hint.is_some(), "{failed}");
    }

    #[test]
    fn exceeded_budget_stays_exhausted() {
        let mut budget = Budget::new(10);
        assert!(budget.take(4) && budget.take(6) && !budget.is_exhausted());
        assert!(!budget.take(1) && !budget.take(0) && budget.is_exhausted());
    }
}
