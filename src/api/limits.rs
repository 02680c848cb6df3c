//! Errors for requests that exceed the limits for apps.

use super::ApiError;
use crate::model::limits::{Exceeded, Limit};

impl From<Limit> for ApiError {
    fn from(limit: Limit) -> Self {
        Self::user(limit.to_string()).hint(limit.hint())
    }
}

impl From<Exceeded> for ApiError {
    fn from(Exceeded { limit, service }: Exceeded) -> Self {
        let place = service.map(|name| format!("service `{name}` exceeds a limit: "));
        Self { message: format!("{}{limit}", place.unwrap_or_default()), ..limit.into() }
    }
}
