//! API for the roles and limits of projects, used by `muster access`.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::Path;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, Client, ClientError};
use crate::handler::RequestContext;
use crate::handler::bodies::{json, with_body};
use crate::{Advice, NameRequest, Principal, StoredChanged};
use muster_model::{AppName, Egress, ProjectAmounts, ProjectResource, ProjectRole};

endpoints! {
    /// Roles and limits of projects.
    pub trait Projects {
        /// Returns the roles that were granted to a name.
        fn roles_of(name: &str) -> BTreeMap<AppName, ProjectRole> {}
        /// Returns every project that has an app, a member or a limit. Includes members, limits and usage.
        fn projects() -> Vec<ProjectView> {
            GET "/v1/projects", Any, timeout: CLUSTER_TIMEOUT, handler: projects;
        }
        /// Returns a project, and measures its volumes.
        fn project(app: &AppName) -> ProjectView, unsupported: "manage roles and limits" {
            GET "/v1/projects/{app}", LookApp, timeout: CLUSTER_TIMEOUT;
        }
        /// Grants a role, or revokes it with `None`. Stores the change durably on min(2, live) hosts.
        fn set_role(
            principal: &Principal, app: &AppName, name: &str, role: Option<ProjectRole>
        ) -> ProjectChanged, unsupported: "manage roles and limits" {
            /// Gives a person a role in the project.
            POST "/v1/projects/{app}/grant", ManageApp, handler: grant, request: [Json(GrantRole)];
            /// Removes a person's role.
            POST "/v1/projects/{app}/revoke", ManageApp, handler: revoke, request: [Json(NameRequest)];
        }
        /// Changes limits, and stores them durably on min(2, live) hosts.
        fn set_limits(
            principal: &Principal, app: &AppName, request: SetLimits
        ) -> ProjectChanged, unsupported: "manage roles and limits" {
            POST "/v1/projects/{app}/limits", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Sets what the containers of a project may reach, and stores it durably on min(2, live) hosts.
        fn set_egress(
            principal: &Principal, app: &AppName, request: SetEgress
        ) -> ProjectChanged, unsupported: "restrict egress" {
            POST "/v1/projects/{app}/egress", Change, timeout: CLUSTER_TIMEOUT;
        }
    }

    routes {
        /// Returns the client's name and roles.
        GET "/v1/me", Any, handler: async |cx: RequestContext| json(Ok(cx.permissions)), response: Json(crate::Permissions);
    }
}

/// A project in `muster access apps` and `show`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectView {
    /// Name of the app.
    pub app: AppName,
    /// Whether the app is deployed.
    pub deployed: bool,
    /// Roles by the name of the person.
    pub members: BTreeMap<String, ProjectRole>,
    /// The app's limits; null means none.
    pub limits: ProjectAmounts,
    /// What counts against the limits; null means not measured.
    pub usage: ProjectAmounts,
    /// What the app's containers may reach outside the cluster; null from an older agent.
    #[serde(default)]
    pub egress: Option<Egress>,
}

/// `muster access grant`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GrantRole {
    /// Name of the person.
    pub name: String,
    /// The role, which replaces an earlier role.
    pub role: ProjectRole,
}

/// `muster access limit`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SetLimits {
    /// New limits. Null fields stay as they are.
    pub set: ProjectAmounts,
    /// Limits to remove.
    pub remove: Vec<ProjectResource>,
}

/// `muster access limit --egress`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetEgress {
    /// What the containers of the project may reach outside the cluster.
    pub egress: Egress,
}

/// Response to a change of a project.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectChanged {
    /// The project after the change.
    pub project: ProjectView,
    /// Whether anything changed, and on how many hosts it is stored.
    pub stored: StoredChanged,
    /// Consequences that the user may not expect.
    pub notes: Vec<Advice>,
}

async fn projects(cx: RequestContext) -> Response {
    json(cx.backend.projects().await.map(|mut all| {
        all.retain(|project| cx.permissions.sees(&project.app));
        all
    }))
}

async fn grant(cx: RequestContext, Path(app): Path<AppName>, body: Body) -> Response {
    with_body(body, async |GrantRole { name, role }| {
        cx.backend.set_role(&cx.principal, &app, &name, Some(role)).await
    })
    .await
}

async fn revoke(cx: RequestContext, Path(app): Path<AppName>, body: Body) -> Response {
    with_body(body, async |NameRequest { name }| {
        cx.backend.set_role(&cx.principal, &app, &name, None).await
    })
    .await
}

impl Client {
    /// Grants a role with [`crate::Projects::set_role`].
    pub async fn grant_role(
        &self,
        app: &AppName,
        request: &GrantRole,
    ) -> Result<ProjectChanged, ClientError> {
        self.post(&format!("/v1/projects/{app}/grant"), request, CLUSTER_TIMEOUT).await
    }

    /// Revokes a role with [`crate::Projects::set_role`].
    pub async fn revoke_role(
        &self,
        app: &AppName,
        request: &NameRequest,
    ) -> Result<ProjectChanged, ClientError> {
        self.post(&format!("/v1/projects/{app}/revoke"), request, CLUSTER_TIMEOUT).await
    }
}
