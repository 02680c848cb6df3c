//! Ties a request between hosts to its response, and encodes both as `{"tag": body}`, or as `"tag"` without a body.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Serialize;
use serde::de::{DeserializeOwned, Error};
use serde_json::value::RawValue;
use tracing::Level;

use super::encode;
use muster_api::ApiError;

/// Tag of the response to any rejected request.
const REFUSED: &str = "refused";

/// A request to another host. Implemented by `peer_calls!`.
pub(crate) trait PeerCall: Serialize + Sized + Sync {
    type Response: Serialize + DeserializeOwned + Send;
    const TAG: &'static str;
    const RESPONSE_TAG: &'static str;
    /// Level at which both hosts log it: `INFO` for changes, `DEBUG` for reads and polling.
    const LEVEL: Level;

    fn encode(&self) -> Bytes {
        with_tag(Self::TAG, self)
    }

    fn encode_response(result: Result<Self::Response, ApiError>) -> Bytes {
        match result {
            Ok(response) => with_tag(Self::RESPONSE_TAG, &response),
            Err(error) => encode_refusal(&error),
        }
    }

    /// Decodes the response. The inner error is the other host's refusal.
    fn decode_response(bytes: &[u8]) -> serde_json::Result<Result<Self::Response, ApiError>> {
        match split_tag(bytes)? {
            (REFUSED, body) => serde_json::from_str(body).map(Err),
            (tag, body) if tag == Self::RESPONSE_TAG => serde_json::from_str(body).map(Ok),
            (tag, _) => Err(Error::custom(format!("unexpected response `{tag}`"))),
        }
    }
}

/// Encodes the response to a rejected request of any type.
pub(super) fn encode_refusal(error: &ApiError) -> Bytes {
    with_tag(REFUSED, error)
}

fn with_tag<T: Serialize>(tag: &str, body: &T) -> Bytes {
    if size_of::<T>() == 0 { encode(&tag) } else { encode(&BTreeMap::from([(tag, body)])) }
}

/// Returns the tag and the JSON body of a message. A missing body is `null`.
pub(super) fn split_tag(bytes: &[u8]) -> serde_json::Result<(&str, &str)> {
    if let Ok(tag) = serde_json::from_slice(bytes) {
        return Ok((tag, "null"));
    }
    let mut entries: BTreeMap<&str, &RawValue> = serde_json::from_slice(bytes)?;
    match entries.pop_first() {
        Some((tag, body)) if entries.is_empty() => Ok((tag, body.get())),
        Some(_) | None => Err(Error::custom("expected exactly one tag")),
    }
}

/// Declares a struct that implements [`PeerCall`] for each request, and the enum `Request` for the receiver.
macro_rules! peer_calls {
    (@struct $(#[$meta:meta])* $name:ident $(($($item:ty),+))?) => {
        $(#[$meta])* pub(crate) struct $name $(($(pub(crate) $item),+))?;
    };
    (@struct $(#[$meta:meta])* $name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty),+ }) => {
        $(#[$meta])* pub(crate) struct $name { $($(#[$attribute])* pub(crate) $field: $type),+ }
    };
    ($(
        $(#[$meta:meta])* $level:ident $tag:literal $name:ident $(($($items:tt)+))? $({$($fields:tt)+})?
            => $response_tag:literal $response:ty;
    )+) => {
        $(
            peer_calls! {
                @struct $(#[$meta])* #[derive(Serialize, Deserialize)] $name $(($($items)+))? $({$($fields)+})?
            }

            impl PeerCall for $name {
                type Response = $response;
                const TAG: &'static str = $tag;
                const RESPONSE_TAG: &'static str = $response_tag;
                const LEVEL: Level = Level::$level;
            }
        )+

        /// Encodes the response to the call `C`.
        type Reply<C> = fn(Result<<C as PeerCall>::Response, ApiError>) -> Bytes;

        /// A received call, with the function that encodes its response.
        pub(super) enum Request {
            $($name($name, Reply<$name>),)+
        }

        impl Request {
            /// Returns the request with its tag and log level. Fails for requests of a newer version.
            pub(super) fn decode(bytes: &[u8]) -> serde_json::Result<(Self, &'static str, Level)> {
                match split_tag(bytes)? {
                    $(($tag, body) => {
                        Ok((Self::$name(serde_json::from_str(body)?, $name::encode_response), $tag, Level::$level))
                    })+
                    (tag, _) => Err(Error::custom(format!("unknown request `{tag}`"))),
                }
            }
        }
    };
}
pub(super) use peer_calls;
