//! Members and limits of projects.

use super::Route;

pub(super) fn routes() -> Vec<Route> {
    Vec::new()
}
