//! Who may use the cluster, and what they have done.

pub(crate) mod audit;
pub(crate) mod dashboard;
pub(crate) mod oidc;
pub(crate) mod operators;
pub(crate) mod projects;
pub(crate) mod tokens;
pub(crate) mod viewers;
