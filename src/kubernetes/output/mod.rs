//! Writes objects as manifests, a Helm chart or a Kustomize tree.

pub(crate) mod apply;
pub(crate) mod helm;
pub(crate) mod kustomize;
pub(crate) mod manifests;
pub(crate) mod node_guard;
pub(crate) mod omit_secrets;
pub(crate) mod patch;
pub(crate) mod revisions;
pub(crate) mod yaml;
