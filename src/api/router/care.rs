//! Alerts, forwarded logs, and checks and reboots of hosts.

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;

use super::{Asker_, Shared_, json, with_body};
use crate::api::Named;

pub(super) async fn add_channel(
    State(s): Shared_,
    Extension(asker): Asker_,
    body: Body,
) -> Response {
    with_body(body, async |request| s.backend.add_channel(&asker, request).await).await
}

pub(super) async fn remove_channel(
    State(s): Shared_,
    Extension(asker): Asker_,
    body: Body,
) -> Response {
    with_body(body, async |Named { name }| s.backend.remove_channel(&asker, &name).await).await
}

pub(super) async fn test_channel(State(s): Shared_, body: Body) -> Response {
    with_body(body, async |Named { name }| s.backend.test_channel(&name).await).await
}

pub(super) async fn add_sink(State(s): Shared_, Extension(asker): Asker_, body: Body) -> Response {
    with_body(body, async |request| s.backend.add_log_sink(&asker, request).await).await
}

pub(super) async fn remove_sink(
    State(s): Shared_,
    Extension(asker): Asker_,
    body: Body,
) -> Response {
    with_body(body, async |Named { name }| s.backend.remove_log_sink(&asker, &name).await).await
}

pub(super) async fn fix(State(s): Shared_, Extension(asker): Asker_) -> Response {
    json(s.backend.fix_hosts(&asker).await)
}

pub(super) async fn reboot(State(s): Shared_, Extension(asker): Asker_, body: Body) -> Response {
    with_body(body, async |request| s.backend.reboot_host(&asker, request).await).await
}
