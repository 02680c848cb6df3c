//! `x-affinity`: which replica gets the connections of a client.

use std::sync::LazyLock;

use super::format::Format;
use super::scalars::choice;
use crate::scope::Scope;
use muster_model::Affinity;

pub(crate) const KEY: &str = "x-affinity";
pub(crate) static FORMAT: LazyLock<Format<Affinity>> = LazyLock::new(|| {
    choice("an affinity", &[("client", Affinity::Client), ("none", Affinity::None)])
        .describe("keep a client with one replica")
});

pub(crate) fn convert(scope: &mut Scope<'_>) -> Affinity {
    FORMAT.of_service(KEY, scope).unwrap_or(Affinity::None)
}
