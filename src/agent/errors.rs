//! Constructors for API errors that several features return.

use muster_api::{ApiError, ErrorKind, Refusal};

pub(crate) fn not_found(message: impl Into<String>, hint: impl Into<String>) -> ApiError {
    ApiError { kind: ErrorKind::NotFound, message: message.into(), hint: Some(hint.into()) }
}

/// Returns a refusal that is not about an image.
pub(crate) fn refusal(message: String, hint: impl Into<String>) -> Refusal {
    Refusal { message, hint: Some(hint.into()), image: None }
}

/// Converts a refusal to the error of a request.
pub(crate) fn refused(Refusal { message, hint, image: _ }: Refusal) -> ApiError {
    ApiError::user(message).hint_if(hint)
}
