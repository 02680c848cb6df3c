//! API for the roles and limits of projects, used by `muster project`.

use std::collections::BTreeMap;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::access::Principal;
use super::{Advice, ApiError, StoredChanged};
use muster_model::{AppName, ProjectAmounts, ProjectResource, ProjectRole};

/// Roles and limits of projects.
#[async_trait]
pub trait Projects: Send + Sync + 'static {
    /// Returns the roles that were granted to a name.
    async fn roles_of(&self, name: &str) -> Result<BTreeMap<AppName, ProjectRole>, ApiError>;
    /// Returns every project that has an app, a member or a limit.
    async fn projects(&self) -> Result<Vec<ProjectView>, ApiError>;
    /// Returns a project, and measures its volumes.
    async fn project(&self, app: &AppName) -> Result<ProjectView, ApiError>;
    /// Grants a role, or revokes it with `None`. Stores the change durably on min(2, live) hosts.
    async fn set_role(
        &self,
        asker: &Principal,
        app: &AppName,
        name: &str,
        role: Option<ProjectRole>,
    ) -> Result<ProjectChanged, ApiError>;
    /// Changes limits, and stores them durably on min(2, live) hosts.
    async fn set_limits(
        &self,
        asker: &Principal,
        app: &AppName,
        request: SetLimits,
    ) -> Result<ProjectChanged, ApiError>;
}

/// A project in `muster project ls` and `show`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectView {
    /// Name of its app.
    pub app: AppName,
    /// Whether the app is deployed.
    pub deployed: bool,
    /// Roles by the name of the person.
    pub members: BTreeMap<String, ProjectRole>,
    /// Its limits; null means none.
    pub limits: ProjectAmounts,
    /// What counts against them; null means not measured.
    pub usage: ProjectAmounts,
}

/// `muster project grant`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantRole {
    /// Name of the person.
    pub name: String,
    /// The role, which replaces an earlier one.
    pub role: ProjectRole,
}

/// `muster project limit`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SetLimits {
    /// New limits. Those that are null stay as they are.
    pub set: ProjectAmounts,
    /// Limits to remove.
    pub remove: Vec<ProjectResource>,
}

/// Response to a change of a project.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ProjectChanged {
    /// The project after the change.
    pub project: ProjectView,
    /// Whether anything changed, and on how many hosts it is stored.
    pub stored: StoredChanged,
    /// Consequences that the user may not expect.
    pub notes: Vec<Advice>,
}
