//! Which volumes muster can read as a folder on their host.

use muster_model::{Reach, VolumeSpec};

pub(super) const SHARED: &str = "it is on a file server";

/// Returns why a volume cannot be copied or backed up.
pub(crate) fn skip_reason(spec: &VolumeSpec) -> Option<&'static str> {
    let is_plain = spec.driver.as_deref().is_none_or(|driver| driver == "local")
        && spec.driver_opts.is_empty();
    match spec.reach() {
        Reach::Everywhere => Some(SHARED),
        Reach::Memory => Some("it is in memory"),
        Reach::Host if !is_plain => Some("it has a driver or driver options"),
        Reach::Host => None,
    }
}
