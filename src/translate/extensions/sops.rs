//! `x-sops`: whether muster decrypts the files of a service.

use std::sync::LazyLock;

use super::format::Format;
use super::scalars::boolean;
pub(crate) use crate::files::ciphertext::KEY;
use crate::scope::Scope;

pub(crate) static FORMAT: LazyLock<Format<bool>> =
    LazyLock::new(|| boolean().describe("whether files that SOPS has encrypted are decrypted"));

/// Refuses an invalid value.
pub(crate) fn check(scope: &mut Scope<'_>) {
    FORMAT.of_service(KEY, scope);
}
