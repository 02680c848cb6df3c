//! Serves the files of the page. Each is compressed once, when it is first requested.

use std::io::Read;
use std::sync::OnceLock;

use axum::http::header::{self, HeaderMap};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::read::GzEncoder;
use sha2::{Digest, Sha256};

use super::assets::FILES;

struct Asset {
    etag: String,
    compressed: Vec<u8>,
}

static ASSETS: [OnceLock<Asset>; FILES.len()] = [const { OnceLock::new() }; FILES.len()];

/// Returns a file by its name.
pub(super) fn respond(name: &str, request: &HeaderMap) -> Response {
    let Some(index) = FILES.iter().position(|(known, _)| *known == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let content = FILES[index].1;
    let Asset { etag, compressed } = ASSETS[index].get_or_init(|| prepare(content));
    let has = |name, part: &str| {
        let value = request.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
        value.is_some_and(|value| value.contains(part))
    };
    let headers = [
        (header::CONTENT_TYPE, media_type(name)),
        (header::ETAG, etag.as_str()),
        // Browsers must ask every time, since the agent may have been upgraded.
        (header::CACHE_CONTROL, "no-cache"),
        (header::VARY, "accept-encoding"),
    ];
    if has(header::IF_NONE_MATCH, etag) {
        (StatusCode::NOT_MODIFIED, headers).into_response()
    } else if has(header::ACCEPT_ENCODING, "gzip") {
        (headers, [(header::CONTENT_ENCODING, "gzip")], compressed.as_slice()).into_response()
    } else {
        (headers, content).into_response()
    }
}

fn prepare(content: &[u8]) -> Asset {
    let mut compressed = Vec::new();
    let mut encoder = GzEncoder::new(content, Compression::default());
    encoder.read_to_end(&mut compressed).expect("reading from memory does not fail");
    let hash = data_encoding::HEXLOWER.encode(&Sha256::digest(content)[..8]);
    Asset { etag: format!("W/\"{hash}\""), compressed }
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js" | "mjs") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some(_) | None => "text/plain; charset=utf-8",
    }
}
