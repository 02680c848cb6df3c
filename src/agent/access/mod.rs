//! Who may do what: operators, project roles and limits, tokens, dashboard sessions and the audit log.

pub(crate) mod audit;
pub(crate) mod dashboard;
pub(crate) mod operators;
pub(crate) mod projects;
pub(crate) mod tokens;
pub(crate) mod viewers;
