//! Routes that members share with operators, but whose path names no app: checks the app in the request, or filters the
//! response. Streams of members end when they lose their role.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::response::Response;
use futures_util::{StreamExt, TryStreamExt, future, stream};
use serde::Deserialize;

use super::bodies::{json, parse, read_up_to, read_with_revision, stream_with_body, with_body};
use super::{ApiState, PermissionsExt, PrincipalExt, SharedState};
use crate::access::with_similar_app;
use crate::{
    ApiError, Backend, EventsQuery, FollowItem, ForgetRun, LogsQuery, PlanQuery, Principal,
    StartRun, SubmitRequest, secrets,
};
use muster_docker::BoxStream;
use muster_model::{AppName, ProjectRole, Revision, SealedRevision};

/// Interval at which the roles of a member with an open stream are checked.
const RECHECK: Duration = Duration::from_secs(1);
/// Maximum size of a request for a run in bytes. Its options become part of the plan, which every host stores.
const RUN_MAX: usize = 1024 * 1024;

/// The roles that a stream requires.
pub(super) type Needed = BTreeMap<AppName, ProjectRole>;

/// Ends a stream with an error once a member no longer has one of these roles.
pub(super) fn while_allowed<T: Send + 'static>(
    shared: &ApiState,
    asker: &Principal,
    needed: Needed,
    items: BoxStream<Result<T, ApiError>>,
) -> BoxStream<Result<T, ApiError>> {
    if asker.member().is_none() {
        return items;
    }
    let watch = Watch { backend: shared.backend.clone(), asker: asker.clone(), needed };
    let revoked = Box::pin(watch.clone().until_revoked());
    Box::pin(stream::unfold(Some((items, revoked, watch)), |state| async {
        let (mut items, mut revoked, watch) = state?;
        // Both branches are cancel-safe: dropping `next` loses no item, and `revoked` is kept.
        let next = tokio::select! {
            biased;
            error = &mut revoked => Err(error),
            item = items.next() => Ok(item),
        };
        match next {
            Ok(Some(item)) => Some((item, Some((items, revoked, watch)))),
            // A session also ends when its input is cut off, and the user should learn why.
            Ok(None) => Some((Err(watch.check().await.err()?), None)),
            Err(error) => Some((Err(error), None)),
        }
    }))
}

/// The roles that a client needs for an open stream.
#[derive(Clone)]
struct Watch {
    backend: Arc<dyn Backend>,
    asker: Principal,
    needed: Needed,
}

impl Watch {
    async fn check(&self) -> Result<(), ApiError> {
        let me = self.asker.me(&*self.backend).await?;
        self.needed.iter().try_for_each(|(app, role)| me.require(app, *role))
    }

    async fn until_revoked(self) -> ApiError {
        loop {
            tokio::time::sleep(RECHECK).await;
            if let Err(error) = self.check().await {
                return error;
            }
        }
    }
}

pub(super) async fn apps(State(shared): SharedState, Extension(me): PermissionsExt) -> Response {
    json(shared.backend.apps().await.map(|mut apps| {
        apps.retain(|one| me.sees(&one.app));
        apps.iter_mut().for_each(|one| secrets::redact_summary(&me, one));
        apps
    }))
}

pub(super) async fn networks(
    State(shared): SharedState,
    Extension(me): PermissionsExt,
) -> Response {
    json(shared.backend.networks().await.map(|mut networks| {
        networks.retain(|one| me.sees(&one.app));
        networks
    }))
}

pub(super) async fn plan(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Extension(me): PermissionsExt,
    query: Result<Query<PlanQuery>, QueryRejection>,
    body: Body,
) -> Response {
    let query = query.map(|Query(query)| query).unwrap_or_default();
    let plan = async {
        let revision: SealedRevision = read_with_revision(body, parse).await?;
        me.require(&revision.app, ProjectRole::Viewer)?;
        if !secrets::are_hidden_from(&me, &revision.app) {
            return shared.backend.plan(&asker, revision, query).await;
        }
        let current = shared.backend.revision(&revision.app).await.ok();
        let revision = secrets::without_guesses(&revision, current.as_ref());
        let plan = shared.backend.plan(&asker, revision, query).await?;
        Ok(secrets::redact_plan(plan, current.as_ref()))
    };
    json(plan.await)
}

/// The part of a [`SubmitRequest`] that has limits.
#[derive(Deserialize)]
struct Unsealed {
    revision: Revision,
}

pub(super) async fn submit(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Extension(me): PermissionsExt,
    body: Body,
) -> Response {
    let submit = async {
        let revision_of = |bytes: &[u8]| Ok(parse::<Unsealed>(bytes)?.revision);
        let request: SubmitRequest = read_with_revision(body, revision_of).await?;
        me.require_submit(&request.revision)?;
        shared.backend.submit(&asker, request).await
    };
    json(submit.await)
}

pub(super) async fn start_run(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Extension(me): PermissionsExt,
    body: Body,
) -> Response {
    let start = async {
        let request: StartRun = read_up_to(RUN_MAX, body).await?;
        me.require(&request.app, ProjectRole::Deployer)?;
        shared.backend.start_run(&asker, request).await
    };
    json(start.await)
}

pub(super) async fn forget_run(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Extension(me): PermissionsExt,
    body: Body,
) -> Response {
    with_body(body, async |request: ForgetRun| {
        me.require(&request.app, ProjectRole::Deployer)?;
        shared.backend.forget_run(&asker, request).await
    })
    .await
}

pub(super) async fn logs(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Extension(me): PermissionsExt,
    body: Body,
) -> Response {
    let lines = async |query: LogsQuery| {
        me.require(&query.app, ProjectRole::Viewer)?;
        let needed = Needed::from([(query.app.clone(), ProjectRole::Viewer)]);
        let app = query.app.clone();
        match shared.backend.logs(query).await {
            Ok(lines) => Ok(while_allowed(&shared, &asker, needed, lines)),
            Err(error) => Err(with_similar_app(error, &app, &me, &*shared.backend).await),
        }
    };
    stream_with_body(body, lines, shared.stop.clone()).await
}

/// Members get the events of the projects that they have when the stream starts.
pub(super) async fn events(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    Extension(me): PermissionsExt,
    body: Body,
) -> Response {
    let events = async |query: EventsQuery| {
        let apps: Vec<AppName> = match &query.app {
            Some(app) => me.require(app, ProjectRole::Viewer).map(|()| vec![app.clone()])?,
            None => me.projects.keys().cloned().collect(),
        };
        let needed: Needed = apps.iter().map(|app| (app.clone(), ProjectRole::Viewer)).collect();
        let is_member = me.is_member();
        let events = shared.backend.events(query).await?.filter(move |item| {
            future::ready(match item {
                Ok(FollowItem::Line(event)) if is_member => {
                    event.app.as_ref().is_some_and(|app| apps.contains(app))
                }
                Ok(FollowItem::Line(_) | FollowItem::Host(_)) | Err(_) => true,
            })
        });
        let events = events.map_ok(move |mut item| {
            if let FollowItem::Line(event) = &mut item {
                secrets::redact_event(&me, event);
            }
            item
        });
        Ok(while_allowed(&shared, &asker, needed, Box::pin(events)))
    };
    stream_with_body(body, events, shared.stop.clone()).await
}
