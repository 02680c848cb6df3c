//! The Kubernetes side of a migration. Knows nothing of the source.

pub(crate) mod admission;
pub(crate) mod checks;
pub(crate) mod helpers;
pub(crate) mod kubectl;
pub(crate) mod objects;
pub(crate) mod pull_secret;
pub(crate) mod readiness;
#[cfg(test)]
mod tests;
