//! Checks changes of the cluster's policy.

use crate::source::outdated_host;
use crate::store;
use muster_api::{ApiError, ImagePolicy};
use muster_logic::state::State;
use muster_model::{UPDATE_DELAY_MAX, UpdateWindow};
use muster_views::too_old;

/// Maximum length of a window in bytes.
const WINDOW_MAX: usize = 200;

/// Returns the policy after a request.
///
/// # Errors
///
/// If the request is invalid, or a host is too old to follow a policy.
pub fn change(state: &State, request: &ImagePolicy) -> Result<ImagePolicy, ApiError> {
    let ImagePolicy { rules, weekly_report } = request;
    if let Some(window) = &rules.window {
        if window.len() > WINDOW_MAX {
            return Err(ApiError::user(format!("the window is longer than {WINDOW_MAX} bytes")));
        }
        let parsed = window.parse::<UpdateWindow>();
        parsed.map_err(|error| ApiError::user(error.to_string()).hint(UpdateWindow::HINT))?;
    }
    if rules.after_seconds > Some(UPDATE_DELAY_MAX.as_secs()) {
        return Err(
            ApiError::user("the delay is longer than 365 days").hint("use something like `3d`")
        );
    }
    let before = store::policy(state);
    let policy = ImagePolicy {
        rules: rules.or(&before.rules),
        weekly_report: weekly_report.or(before.weekly_report),
    };
    match outdated_host(state).filter(|_| policy != before) {
        Some(host) => Err(too_old(host)),
        None => Ok(policy),
    }
}
