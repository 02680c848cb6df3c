//! Errors for requests that exceed the limits for apps.

use super::ApiError;
use muster_model::limits::{Limit, LimitExceeded};

impl From<Limit> for ApiError {
    fn from(limit: Limit) -> Self {
        Self::user(limit.to_string()).hint(limit.hint())
    }
}

impl From<LimitExceeded> for ApiError {
    fn from(LimitExceeded { limit, service }: LimitExceeded) -> Self {
        let place = service.map(|name| format!("service `{name}` exceeds a limit: "));
        Self { message: format!("{}{limit}", place.unwrap_or_default()), ..limit.into() }
    }
}
