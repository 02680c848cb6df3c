//! Responses of the ingress itself.

use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderValue, LOCATION, RETRY_AFTER};
use hyper::{Response, StatusCode};

use crate::body::ResponseBody;

/// Seconds after which a browser asks again for a page that is not ready.
const REFRESH_SECONDS: &str = "3";

/// Returns a response with a sentence of text.
pub(crate) fn plain(status: StatusCode, text: &str) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::text(format!("{text}\n")));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Returns the response for a service that has no ready replica yet. A browser gets a page that reloads automatically.
pub(crate) fn not_ready(is_page: bool, is_starting: bool) -> Response<ResponseBody> {
    let text = match is_starting {
        true => "This service is starting.",
        false => "This service is not available at the moment.",
    };
    let mut response = plain(StatusCode::SERVICE_UNAVAILABLE, text);
    if is_page {
        *response.body_mut() = ResponseBody::text(format!(
            "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\">\
             <meta name=\"viewport\" content=\"width=device-width\">\
             <meta http-equiv=\"refresh\" content=\"{REFRESH_SECONDS}\"><title>Please wait</title>\
             <style>body{{font:1.2rem system-ui;display:grid;place-content:center;height:90vh;\
             color-scheme:light dark}}</style><p>{text} This page reloads automatically.</p></html>\n"
        ));
        let html = HeaderValue::from_static("text/html; charset=utf-8");
        response.headers_mut().insert(CONTENT_TYPE, html);
    }
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static(REFRESH_SECONDS));
    response
}

/// Returns true if the client is a browser that loads a page.
pub(crate) fn accepts_html(headers: &HeaderMap) -> bool {
    let accepted = headers.get("accept").and_then(|value| value.to_str().ok());
    accepted.is_some_and(|accepted| accepted.contains("text/html"))
}

pub(crate) fn redirect(status: StatusCode, to: &str) -> Response<ResponseBody> {
    let Ok(to) = HeaderValue::from_str(to) else {
        return plain(StatusCode::BAD_REQUEST, "The address is invalid.");
    };
    let mut response = Response::new(ResponseBody::text(""));
    *response.status_mut() = status;
    response.headers_mut().insert(LOCATION, to);
    response
}
