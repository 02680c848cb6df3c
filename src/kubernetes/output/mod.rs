//! Writes objects as manifests, a Helm chart or a Kustomize tree.

pub(crate) mod helm;
pub(crate) mod kustomize;
pub(crate) mod omit;
pub(crate) mod patch;
pub(crate) mod plain;
pub(crate) mod yaml;
