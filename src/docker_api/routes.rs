//! Decides what a request may do. Reads are rebuilt from their parsed parts, so only the `cluster` socket ever passes a
//! client's request to the engine.

use hyper::{Method, StatusCode};

use crate::http::{self, Error, Request, Response};
use crate::query::{Query, is_name};
use crate::reads::Reader;
use muster_model::DockerSocket;

/// The oldest API version, as its minor number.
const VERSION_MIN: u16 = 24;

pub(crate) async fn handle(reader: Reader, request: Request) -> Result<Response, Error> {
    let uri = request.uri().clone();
    let (version, path) = http::split_version(uri.path());
    let is_too_old =
        version.trim_start_matches("/v1.").parse().is_ok_and(|minor: u16| minor < VERSION_MIN);
    let is_read = [Method::GET, Method::HEAD].contains(request.method()) && !is_too_old;
    let segments: Vec<&str> =
        path.split('/').filter(|segment| is_read && !segment.is_empty()).collect();
    let query = || Query::parse(version, uri.query().unwrap_or_default());
    let json = match segments[..] {
        ["_ping"] => return http::get(&reader.store.paths.engine, "/_ping").await,
        ["version"] => {
            let mut version = reader.engine("/version").await?;
            version["MinAPIVersion"] = format!("1.{VERSION_MIN}").into();
            version
        }
        ["info"] => reader.info().await?,
        ["events"] => return reader.events(query()?).await,
        ["containers", "json"] => reader.containers(&query()?).await?,
        ["containers", name, "json"] if is_name(name) => reader.inspect(name, &query()?).await?,
        ["containers", name, kind @ ("logs" | "stats")] if is_name(name) => {
            return reader.stream(name, kind, query()?).await;
        }
        ["networks"] => reader.networks(&query()?).await?,
        ["networks", name] if is_name(name) => reader.network(name, &query()?).await?,
        _ if reader.socket == DockerSocket::Cluster => {
            return http::call(&reader.store.paths.engine, request).await;
        }
        _ if is_too_old => {
            return Err(Error::new(
                StatusCode::BAD_REQUEST,
                format!("the minimum API version is 1.{VERSION_MIN}"),
            ));
        }
        _ => {
            return Err(Error::new(
                StatusCode::FORBIDDEN,
                "this Docker socket only shows containers and networks (`x-docker-api: read-only`)",
            ));
        }
    };
    Ok(http::respond(http::full(format!("{json}\n"))))
}
