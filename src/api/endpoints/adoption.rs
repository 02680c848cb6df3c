//! Projects of Docker Compose on this host.

use std::collections::{BTreeMap, BTreeSet};

use axum::body::Body;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Principal;
use crate::client::{CLUSTER_TIMEOUT, Client, ClientError, LOCAL_TIMEOUT};
use crate::handler::RequestContext;
use crate::handler::bodies::with_body;
use muster_model::{AdoptionStage, AppName, ComposeContainer, ServiceName};

endpoints! {
    /// Projects of Docker Compose on this host.
    pub trait ComposeProjects {
        /// Returns the containers of Docker Compose on this host, except for those that muster has replaced.
        fn compose_containers() -> Vec<ComposeContainer> {
            GET "/v1/compose", Here, timeout: CLUSTER_TIMEOUT;
        }
        /// Lets the next revision of an app replace the containers of the project with its name.
        fn adopt(principal: &Principal, request: AdoptProject) -> AdoptedImages {
            POST "/v1/compose/adopt", Here, timeout: CLUSTER_TIMEOUT;
        }
        /// Returns who runs a project; `None` unless muster is about to take it over.
        fn adoption(app: &AppName) -> Option<AdoptionStage> {
            GET "/v1/compose/{app}", Here, timeout: LOCAL_TIMEOUT;
        }
        /// Removes the old containers of a project that muster has taken over. Returns their names.
        fn remove_adopted(principal: &Principal, app: &AppName) -> Vec<String> {
            POST "/v1/compose/clean", Here, handler: remove_adopted, request: [Json(AppName)];
        }
    }
}

/// A request to replace the containers of a project by those of an app with the same name, which is submitted
/// afterwards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AdoptProject {
    /// The project.
    pub project: AppName,
    /// The services to take over. Others stay with Docker Compose.
    pub services: BTreeSet<ServiceName>,
    /// Number of seconds after which the old containers run again unless all services are ready.
    pub seconds: u64,
}

/// Response to an [`AdoptProject`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct AdoptedImages {
    /// A reference for the image from which each service runs.
    pub images: BTreeMap<ServiceName, String>,
}

async fn remove_adopted(cx: RequestContext, body: Body) -> Response {
    with_body(body, async |app: AppName| cx.backend.remove_adopted(&cx.principal, &app).await).await
}

impl Client {
    /// [`crate::ComposeProjects::remove_adopted`].
    pub async fn remove_adopted(&self, app: &AppName) -> Result<Vec<String>, ClientError> {
        self.post("/v1/compose/clean", app, CLUSTER_TIMEOUT).await
    }
}
