//! Alerts, forwarded logs, and checks and reboots of hosts.

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;

use super::{PrincipalExt, SharedState, json, with_body};
use crate::NameRequest;

pub(super) async fn add_channel(
    State(s): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| s.backend.add_channel(&asker, request).await).await
}

pub(super) async fn remove_channel(
    State(s): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |NameRequest { name }| s.backend.remove_channel(&asker, &name).await)
        .await
}

pub(super) async fn test_channel(State(s): SharedState, body: Body) -> Response {
    with_body(body, async |NameRequest { name }| s.backend.test_channel(&name).await).await
}

pub(super) async fn add_sink(
    State(s): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| s.backend.add_log_sink(&asker, request).await).await
}

pub(super) async fn remove_sink(
    State(s): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |NameRequest { name }| s.backend.remove_log_sink(&asker, &name).await)
        .await
}

pub(super) async fn fix(State(s): SharedState, Extension(asker): PrincipalExt) -> Response {
    json(s.backend.fix_hosts(&asker).await)
}

pub(super) async fn reboot(
    State(s): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| s.backend.reboot_host(&asker, request).await).await
}
