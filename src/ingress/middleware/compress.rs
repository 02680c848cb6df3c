//! Compresses responses for clients that accept it.

use std::future::ready;

use hyper::header::{ACCEPT_ENCODING, CONTENT_TYPE, HeaderMap};
use hyper::http::Extensions;
use hyper::{Request, Response, StatusCode, Version};
use tower::{ServiceExt, service_fn};
use tower_http::compression::Compression;
use tower_http::compression::predicate::{Predicate, SizeAbove};

use crate::body::ResponseBody;

/// Minimum size in bytes. Compressing smaller responses saves little.
const SIZE_MIN: u64 = 1024;
/// Compressible types besides `text/*`, `*+json` and `*+xml`. Others, such as images, are usually compressed already.
const COMPRESSIBLE_TYPES: [&str; 8] = [
    "application/javascript",
    "application/json",
    "application/wasm",
    "application/x-javascript",
    "application/xml",
    "application/yaml",
    "font/otf",
    "font/ttf",
];

/// The encodings that a client accepts.
#[derive(Debug)]
pub(crate) struct AcceptedEncodings(Request<()>);

impl AcceptedEncodings {
    /// Reads the headers of a request.
    pub(crate) fn from_headers(headers: &HeaderMap) -> Self {
        let mut request = Request::new(());
        for value in headers.get_all(ACCEPT_ENCODING) {
            request.headers_mut().append(ACCEPT_ENCODING, value.clone());
        }
        Self(request)
    }

    /// Compresses a response if the client accepts it and the content is compressible.
    pub(crate) async fn compress(self, response: Response<ResponseBody>) -> Response<ResponseBody> {
        let mut response = Some(response);
        let inner = service_fn(move |_| ready(response.take().ok_or(())));
        let service =
            Compression::new(inner).compress_when(SizeAbove::new(SIZE_MIN).and(is_compressible));
        match service.oneshot(self.0).await {
            Ok(response) => response.map(ResponseBody::compressed),
            Err(()) => unreachable!("the service is called once"),
        }
    }
}

fn is_compressible(_: StatusCode, _: Version, headers: &HeaderMap, _: &Extensions) -> bool {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let kind = kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let is_known = COMPRESSIBLE_TYPES.contains(&kind.as_str());
    // Server-sent events must not be buffered.
    let is_text = kind.starts_with("text/") && kind != "text/event-stream";
    is_known || is_text || kind.ends_with("+json") || kind.ends_with("+xml")
}
