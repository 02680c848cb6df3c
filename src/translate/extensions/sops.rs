//! `x-sops`: whether muster decrypts the files of a service.

use std::sync::LazyLock;

use super::format::Format;
use super::scalars::boolean;
use muster_compose::project::Service;

/// Name of the key.
pub const KEY: &str = "x-sops";
pub(crate) static FORMAT: LazyLock<Format<bool>> =
    LazyLock::new(|| boolean().describe("whether files that SOPS has encrypted are decrypted"));

/// Returns false if a service wants its files as they are.
pub(crate) fn decrypts(service: &Service) -> bool {
    service.other.get(KEY).and_then(|value| FORMAT.parse(KEY, value).0).unwrap_or(true)
}

/// Refuses an invalid value.
pub(crate) fn check(scope: &mut crate::scope::Scope<'_>) {
    FORMAT.of_service(KEY, scope);
}
