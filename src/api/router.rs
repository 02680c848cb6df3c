//! Maps HTTP requests to calls of [`Backend`], and results to JSON. Makes no decisions.

mod backups;
mod bodies;
mod builds;
mod care;
mod compose;
mod consoles;
mod dashboard;
mod git_deploys;
mod history;
mod images;
mod members;
mod openapi;
mod projects;
mod stored;
mod trends;
mod volume_backups;
mod volumes;
mod web_addresses;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router, middleware};
use serde::Deserialize;
use tokio_util::sync::CancellationToken;

use self::bodies::{json, rejection_as_error, with_body};
use super::access::{Access, Principal, Route};
use super::shared::{ApiState, PermissionsExt, PrincipalExt, SharedState};
use super::{ApiError, Backend, ErrorKind, RemoveRequest, RemoveToken, secrets};
use muster_model::{AppName, Role};

/// Default path that Prometheus scrapes.
pub(super) const METRICS: &str = "/metrics";

/// Returns the API of `backend`. Streams end with an error when `stop` is cancelled. The listener has to add an
/// [`Principal`] to the extensions of each request; clients cannot set it.
pub fn router(backend: Arc<dyn Backend>, stop: CancellationToken) -> Router {
    let shared = ApiState { backend, stop };
    let mut router = Router::new();
    for route in routes() {
        let (path, handler) = route.into_guarded(&shared);
        router = router.route(path, handler);
    }
    router
        .fallback(no_such_endpoint)
        .method_not_allowed_fallback(no_such_endpoint)
        .layer(middleware::map_response(rejection_as_error))
        .with_state(shared)
}

/// Returns each path, and whether browsers may use it. Their sessions have neither a certificate nor the socket.
pub fn browser_paths() -> BTreeMap<&'static str, bool> {
    let mut paths = BTreeMap::new();
    for Route { path, access, .. } in routes() {
        *paths.entry(path).or_insert(true) &= !matches!(access, Access::Here | Access::Own);
    }
    paths
}

/// All routes and the access that they require.
pub(super) fn routes() -> Vec<Route> {
    let look = |path, handler| Route::new(Access::Look, path, handler);
    let change = |path, handler| Route::new(Access::Change, path, handler);
    let any = |path, handler| Route::new(Access::Any, path, handler);
    let look_app = |path, handler| Route::new(Access::LookApp, path, handler);
    let change_named = |path, handler| Route::new(Access::ChangeNamed, path, handler);
    let mut routes = vec![
        any("/v1/status", get(async |State(s): SharedState| json(s.backend.status().await))),
        Route::new(Access::Here, "/v1/init", post(init)),
        Route::new(Access::Here, "/v1/join", post(join)),
        Route::new(Access::Here, "/v1/leave", post(leave)),
        // The authority's key can admit hosts, even after the operator with a copy of it was removed.
        Route::new(Access::Here, "/v1/backup", get(backups::backup)),
        Route::new(Access::Here, "/v1/restore", post(backups::restore)),
        change("/v1/tokens", post(create_token)),
        look("/v1/tokens/all", get(async |State(s): SharedState| json(s.backend.tokens().await))),
        change("/v1/tokens/remove", post(remove_token)),
        look("/v1/operators", get(operators)),
        change("/v1/operators/create", post(create_operator)),
        change("/v1/operators/remove", post(remove_operator)),
        Route::new(Access::Own, "/v1/operators/renew", post(renew)),
        look("/v1/ca", get(async |State(s): SharedState| json(s.backend.authority().await))),
        change("/v1/ca/rotate", post(rotate_authority)),
        look("/v1/nodes", get(async |State(s): SharedState| json(s.backend.nodes().await))),
        look("/v1/peers", get(async |State(s): SharedState| json(s.backend.peers().await))),
        look(
            "/v1/paths",
            get(async |State(s): SharedState| json(s.backend.network_report().await)),
        ),
        look("/v1/resolver", get(async |State(s): SharedState| json(s.backend.resolver().await))),
        any("/v1/networks", get(members::networks)),
        look("/v1/nodes/plan", post(plan_host)),
        change("/v1/nodes/change", post(change_host)),
        look("/v1/provider", get(async |State(s): SharedState| json(s.backend.provider().await))),
        // Agents run the provider's program as root, so only local users may choose it.
        Route::new(Access::Here, "/v1/provider/set", post(set_provider)),
        look("/v1/stored", get(stored::all)),
        look("/v1/stored/configs/{name}", get(stored::config)),
        change("/v1/stored/store", post(stored::store)),
        change("/v1/stored/remove", post(stored::remove)),
        look("/v1/nodes/{host}", get(host)),
        look("/v1/nodes/remove/plan", post(plan_removal)),
        change("/v1/reboot", post(care::reboot)),
        change("/v1/nodes/remove", post(remove_node)),
        look("/v1/audit", get(audit)),
        any("/v1/apps", get(members::apps)),
        look_app("/v1/apps/{app}", get(history::app)),
        look_app("/v1/apps/{app}/revision", get(history::revision)),
        look_app("/v1/apps/{app}/stats", get(stats)),
        look_app("/v1/apps/{app}/autoscale", get(autoscale)),
        look_app("/v1/apps/{app}/history", get(history::all)),
        look_app("/v1/apps/{app}/revisions/{which}", get(history::revision_at)),
        look_app("/v1/apps/{app}/diff/{from}/{to}", get(history::diff)),
        look_app("/v1/apps/{app}/jobs", get(jobs)),
        change_named("/v1/runs/start", post(members::start_run)),
        change_named("/v1/runs/forget", post(members::forget_run)),
        change_named(
            "/v1/exec",
            consoles::session(|b, asker, ask, input| b.exec(asker, ask, input)),
        ),
        change_named(
            "/v1/attach",
            consoles::session(|b, asker, ask, input| b.attach(asker, ask, input)),
        ),
        change_named(
            "/v1/copy",
            consoles::session(|b, asker, ask, input| b.copy(asker, ask, input)),
        ),
        change_named(
            "/v1/forward",
            consoles::session(|b, asker, ask, input| b.forward(asker, ask, input)),
        ),
        any("/v1/plan", post(members::plan)),
        change_named("/v1/submit", post(members::submit)),
        any("/v1/logs", post(members::logs)),
        any("/v1/events", post(members::events)),
        change_named("/v1/build", post(builds::plain)),
        change_named("/v1/builds", post(builds::interactive)),
        any("/v1/images", get(images::known)),
        look("/v1/images/all", get(images::all)),
        change("/v1/images/remove", post(images::remove)),
        change_named("/v1/images/pull", post(images::pull)),
        change("/v1/images/push", post(images::push)),
        any("/v1/volumes", get(volumes::all)),
        change_named("/v1/volumes/remove", post(volumes::remove)),
        change("/v1/volumes/copy", post(volumes::copy)),
        change("/v1/volumes/promote", post(volumes::promote)),
        look("/v1/volumes/backups", get(volume_backups::all)),
        look("/v1/volumes/backups/snapshots", get(volume_backups::snapshots)),
        change("/v1/volumes/backups/set", post(volume_backups::set)),
        change("/v1/volumes/backups/unset", post(volume_backups::unset)),
        change("/v1/volumes/backups/run", post(volume_backups::run)),
        change("/v1/volumes/backups/check", post(volume_backups::check)),
        change("/v1/volumes/backups/restore", post(volume_backups::restore)),
        change_named(
            "/v1/volumes/fill",
            consoles::session(|b, asker, ask, input| b.fill(asker, ask, input)),
        ),
        any("/v1/ingress", get(web_addresses::all)),
        any("/v1/ingress/ca", get(web_addresses::authority)),
        change("/v1/ingress/ca/rotate", post(web_addresses::rotate)),
        change("/v1/ingress/set", post(web_addresses::set)),
        change("/v1/ingress/certificates/add", post(web_addresses::add)),
        change("/v1/ingress/certificates/remove", post(web_addresses::remove)),
        look("/v1/alerts", get(async |State(s): SharedState| json(s.backend.alerts().await))),
        change("/v1/alerts/channels/add", post(care::add_channel)),
        change("/v1/alerts/channels/remove", post(care::remove_channel)),
        change("/v1/alerts/channels/test", post(care::test_channel)),
        look(
            "/v1/logs/sinks",
            get(async |State(s): SharedState| json(s.backend.log_sinks().await)),
        ),
        change("/v1/logs/sinks/add", post(care::add_sink)),
        change("/v1/logs/sinks/remove", post(care::remove_sink)),
        look("/v1/doctor", get(async |State(s): SharedState| json(s.backend.check_hosts().await))),
        change("/v1/doctor/fix", post(care::fix)),
        // Containers and their data belong to this host.
        Route::new(Access::Here, "/v1/compose", get(compose::all)),
        Route::new(Access::Here, "/v1/compose/adopt", post(compose::adopt)),
        Route::new(Access::Here, "/v1/compose/clean", post(compose::clean)),
        Route::new(Access::Here, "/v1/compose/{app}", get(compose::stage)),
        look(METRICS, get(async |State(s): SharedState| metrics(&*s.backend).await)),
    ];
    routes.extend(projects::routes());
    routes.extend(git_deploys::routes());
    routes.extend(trends::routes());
    routes.extend(dashboard::routes());
    routes.extend(openapi::routes());
    routes
}

async fn init(State(shared): SharedState, body: Body) -> Response {
    with_body(body, async |request| shared.backend.init(request).await).await
}

async fn join(State(shared): SharedState, body: Body) -> Response {
    with_body(body, async |request| shared.backend.join(request).await).await
}

async fn leave(State(shared): SharedState, body: Body) -> Response {
    with_body(body, async |request| shared.backend.leave(request).await).await
}

async fn create_token(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.create_token(&asker, request).await).await
}

async fn remove_token(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |RemoveToken { id }| shared.backend.remove_token(&asker, &id).await).await
}

#[derive(Deserialize)]
struct OperatorsQuery {
    /// Whether to include members, whose role older clients cannot read.
    #[serde(default)]
    all: bool,
}

async fn operators(State(shared): SharedState, Query(query): Query<OperatorsQuery>) -> Response {
    json(shared.backend.operators().await.map(|mut operators| {
        operators.retain(|one| query.all || one.role != Role::Member);
        operators
    }))
}

async fn create_operator(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.create_operator(&asker, request).await).await
}

async fn remove_operator(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.remove_operator(&asker, request).await).await
}

async fn renew(State(shared): SharedState, Extension(asker): PrincipalExt, body: Body) -> Response {
    with_body(body, async |request| match &asker {
        Principal::Operator(caller) => shared.backend.renew(caller, request).await,
        // The access check has already rejected it.
        Principal::Local => Err(ApiError::cluster("bug: the request has no client")),
    })
    .await
}

async fn rotate_authority(State(shared): SharedState, Extension(asker): PrincipalExt) -> Response {
    json(shared.backend.rotate_authority(&asker).await)
}

async fn host(State(shared): SharedState, Path(host): Path<String>) -> Response {
    json(shared.backend.host(&host).await)
}

async fn plan_host(State(shared): SharedState, body: Body) -> Response {
    with_body(body, async |change| shared.backend.plan_host(change).await).await
}

async fn change_host(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |change| shared.backend.change_host(&asker, change).await).await
}

async fn set_provider(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |change| shared.backend.set_provider(&asker, change).await).await
}

async fn plan_removal(State(shared): SharedState, body: Body) -> Response {
    with_body(body, async |request| {
        let request = RemoveRequest { dry_run: true, ..request };
        // Nothing is changed, so the client does not matter.
        shared.backend.remove_node(&Principal::Local, request).await
    })
    .await
}

async fn remove_node(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.remove_node(&asker, request).await).await
}

async fn stats(State(shared): SharedState, Path(app): Path<String>) -> Response {
    json(shared.backend.stats(&AppName::new(app)).await)
}

async fn autoscale(State(shared): SharedState, Path(app): Path<String>) -> Response {
    json(shared.backend.autoscale(&AppName::new(app)).await)
}

/// Returns the metrics, for all paths and listeners.
pub(super) async fn metrics(backend: &dyn Backend) -> Response {
    match backend.metrics().await {
        Ok(text) => ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response(),
        Err(error) => error.into_response(),
    }
}

async fn jobs(State(shared): SharedState, Path(app): Path<String>) -> Response {
    json(shared.backend.jobs(&AppName::new(app)).await)
}

#[derive(Deserialize)]
struct AuditQuery {
    limit: usize,
}

async fn audit(
    State(shared): SharedState,
    Extension(me): PermissionsExt,
    query: Result<Query<AuditQuery>, QueryRejection>,
) -> Response {
    match query {
        Ok(Query(query)) => json(shared.backend.audit(query.limit).await.map(|mut log| {
            secrets::redact_audit(&me, &mut log);
            log
        })),
        Err(_) => ApiError::user("the query parameter `limit` is missing").into_response(),
    }
}

pub(super) async fn no_such_endpoint() -> ApiError {
    ApiError {
        kind: ErrorKind::NotFound,
        message: "the agent does not support this request".to_owned(),
        hint: Some(
            "check with `muster version` that the agent and the command line have the same version"
                .to_owned(),
        ),
    }
}
