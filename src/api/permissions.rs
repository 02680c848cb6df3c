//! What a client may do in each project. [`access`](super::access) looks this up for every request, so a change of a
//! role applies to the next request.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ApiError, ErrorKind};
use muster_model::{AppName, Intent, ProjectRole, Revision, Role};

/// A client with its roles. Handlers get this as an extension of the request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Me")]
pub struct Permissions {
    /// Name of the person; `local` for a user of the socket.
    pub name: String,
    /// Role in the cluster; `operator` for a user of the socket.
    pub role: Role,
    /// Roles in projects. Only members have any.
    pub projects: BTreeMap<AppName, ProjectRole>,
}

impl Permissions {
    /// Returns true if the client only has its roles in projects.
    pub fn is_member(&self) -> bool {
        self.role == Role::Member
    }

    /// Returns true if the client has at least this role in a project, or a role in the cluster that includes it.
    pub fn has(&self, app: &AppName, needed: ProjectRole) -> bool {
        match self.role {
            Role::Operator => true,
            Role::Viewer => needed == ProjectRole::Viewer,
            Role::Member => self.projects.get(app).is_some_and(|role| *role >= needed),
        }
    }

    /// Returns true if the client may see an app.
    pub fn sees(&self, app: &AppName) -> bool {
        self.has(app, ProjectRole::Viewer)
    }

    /// Checks [`Permissions::has`].
    ///
    /// # Errors
    ///
    /// `Forbidden`, with the same text whether or not the app exists.
    pub fn require(&self, app: &AppName, needed: ProjectRole) -> Result<(), ApiError> {
        if self.has(app, needed) {
            return Ok(());
        }
        let name = &self.name;
        if !self.is_member() {
            return Err(read_only(name));
        }
        let problem = match self.projects.get(app) {
            Some(role) => format!("has the role `{role}` in app `{app}`, but needs `{needed}`"),
            None => format!("has no role in app `{app}`"),
        };
        Err(forbidden(format!("permission denied: `{name}` {problem}")).hint(format!(
            "ask an operator or an admin of the app to run `muster access grant {app} {name} \
             {needed}`"
        )))
    }

    /// Checks that the client may submit a revision. Only admins delete data.
    ///
    /// # Errors
    ///
    /// See [`Permissions::require`].
    pub fn require_submit(&self, revision: &Revision) -> Result<(), ApiError> {
        let needed = match revision.intent {
            Intent::Run | Intent::Remove => ProjectRole::Deployer,
            Intent::RemoveWithVolumes => ProjectRole::Admin,
        };
        self.require(&revision.app, needed)
    }

    /// Checks that the client may change some app, for requests about images.
    ///
    /// # Errors
    ///
    /// `Forbidden` if a member is not a deployer of any project.
    pub fn require_deployer(&self) -> Result<(), ApiError> {
        if !self.is_member() || self.projects.values().any(|role| *role >= ProjectRole::Deployer) {
            return Ok(());
        }
        Err(forbidden(format!("permission denied: `{}` is not a deployer of any app", self.name))
            .hint("ask an operator or an admin of the app for the role `deployer`"))
    }

    /// Checks that a member is an admin of some project.
    pub(super) fn require_admin(&self) -> Result<(), ApiError> {
        if self.projects.values().any(|role| *role == ProjectRole::Admin) {
            return Ok(());
        }
        let name = &self.name;
        Err(forbidden(format!("permission denied: `{name}` is not an admin of any app"))
            .hint("ask an operator or an admin of the app"))
    }
}

/// Returns the error for a viewer of the cluster who requests a change.
pub(super) fn read_only(name: &str) -> ApiError {
    forbidden(format!(
        "permission denied: `{name}` has the role `viewer`, which may not change anything or read secrets"
    ))
    .hint(
        "ask for an invitation with the role `operator`: `muster access invite NAME --role \
         operator`",
    )
}

/// Returns an error for a client without sufficient permissions.
pub fn forbidden(message: impl Into<String>) -> ApiError {
    ApiError { kind: ErrorKind::Forbidden, message: message.into(), hint: None }
}
