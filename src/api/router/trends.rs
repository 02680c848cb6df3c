//! Resource usage over the last day.

use super::Route;

pub(super) fn routes() -> Vec<Route> {
    Vec::new()
}
