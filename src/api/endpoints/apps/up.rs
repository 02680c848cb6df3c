//! Plans and submits a revision in one request, so that its files are only uploaded once.

use axum::body::Body;
use axum::response::Response;
use futures_util::{StreamExt, TryStreamExt, stream};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tracing::Instrument;

use super::changes::read_submit;
use crate::client::{CLUSTER_TIMEOUT, Client, ClientError, pieces, post_json};
use crate::handler::{RequestContext, bodies};
use crate::wire::{decode_responses, lines};
use crate::{ApiError, ErrorKind, FollowItem, PlanPreview, PlanQuery, SubmitRequest, Submitted};

endpoints! {
    routes {
        /// Plans a revision, and submits it unless the plan has refusals.
        POST "/v1/up", ChangeNamed, handler: up, request: [Json(SubmitRequest)], response: Stream(UpEvent);
    }
}

/// A step of `muster up`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum UpEvent {
    /// The plan. If it has refusals, nothing follows.
    Plan(PlanPreview),
    /// The revision is stored.
    Submitted(Submitted),
}

async fn up(cx: RequestContext, body: Body) -> Result<Response, ApiError> {
    let mut request = read_submit(&cx, body).await?;
    let RequestContext { backend, principal, stop, .. } = cx;
    let query = PlanQuery { retry: request.retry, folder: request.folder.clone() };
    let plan = backend.plan(&principal, request.revision.clone(), query).await?;
    // If the app changes in between, the submit fails instead of applying something else than the plan.
    request.expected = request.expected.or_else(|| plan.from.clone());
    let submit = async move {
        let submitted = backend.submit(&principal, request).await;
        if let Some(error) =
            submitted.as_ref().err().filter(|error| error.kind == ErrorKind::Forbidden)
        {
            backend.note_refused(&principal, "up", error).await;
        }
        submitted.map(UpEvent::Submitted)
    };
    let submit = stream::once(submit.in_current_span()).take(usize::from(plan.refusals.is_empty()));
    let events = stream::iter([Ok(UpEvent::Plan(plan))]).chain(submit);
    Ok(bodies::stream(Box::pin(events.map_ok(FollowItem::Line)), stop))
}

impl Client {
    /// Plans and submits a project. `on_plan` receives the plan, and must fail if that has refusals.
    ///
    /// # Errors
    ///
    /// Those of `on_plan`, [`Self::plan`] and [`Self::submit`].
    pub async fn up<E: From<ClientError>>(
        &self,
        request: &SubmitRequest,
        on_plan: impl Fn(&PlanPreview) -> Result<(), E>,
    ) -> Result<Submitted, E> {
        let response = match self.send(post_json("/v1/up", request), Some(CLUSTER_TIMEOUT)).await {
            Ok(response) => response,
            // An older agent lacks the route, and may close the connection before it has read a large request.
            Err(error) if error.is_not_found() || matches!(error, ClientError::Broken { .. }) => {
                let plan = match &request.folder {
                    Some(folder) => self.plan_project(&request.revision, folder).await?,
                    None => self.plan(&request.revision, request.retry).await?,
                };
                on_plan(&plan)?;
                let expected = request.expected.clone().or(plan.from);
                return Ok(self.submit(&SubmitRequest { expected, ..request.clone() }).await?);
            }
            Err(error) => return Err(error.into()),
        };
        let mut events = lines(decode_responses(pieces(response)));
        loop {
            let next = timeout(CLUSTER_TIMEOUT, events.next())
                .await
                .map_err(|_| self.timed_out(CLUSTER_TIMEOUT))?;
            let next = next.unwrap_or_else(|| {
                Err(ApiError::cluster("the agent did not confirm the revision"))
            });
            match next.map_err(ClientError::Refused)? {
                UpEvent::Plan(plan) => on_plan(&plan)?,
                UpEvent::Submitted(submitted) => return Ok(submitted),
            }
        }
    }
}
