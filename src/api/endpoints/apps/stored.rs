//! Configs and secrets that the cluster stores for Compose files with `external: true`.

use std::collections::BTreeMap;
use std::fmt;

use axum::extract::Query;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use crate::handler::RequestContext;
use crate::handler::bodies::json;
use crate::{Permissions, Principal};
use muster_compose::secrets::SecretSources;
use muster_model::{AppName, Role, StoredKind, StoredName};

endpoints! {
    /// Configs and secrets that the cluster stores for Compose files with `external: true`.
    pub trait StoredFiles {
        /// Returns all stored configs and secrets, without their contents.
        fn stored() -> Vec<StoredView> {
            /// Returns stored configs and secrets, without their contents. With `all=true`, also returns the registries
            /// that have a login.
            GET "/v1/stored", Look, timeout: LOCAL_TIMEOUT, query: "?all=true", handler: stored,
                request: [Query(StoredQuery)];
        }
        /// Returns all stored variables, without their values.
        fn variables() -> Vec<VariableView>, unsupported: "store variables" {
            /// Returns the stored variables that the client can use, without their values. They are stored and removed
            /// like secrets, with the kind `variable` and the name `NAME` or `PROJECT.NAME`.
            GET "/v1/stored/variables", Any, timeout: LOCAL_TIMEOUT, handler: variables;
        }
        /// Returns the content of a config.
        fn config_content(name: &str) -> ConfigContent {
            GET "/v1/stored/configs/{name}", Look, timeout: LOCAL_TIMEOUT;
        }
        /// Creates a config or secret, or changes its content. Stores it durably on min(2, live) hosts.
        fn store(principal: &Principal, request: StoreRequest) -> StoredChanged {
            POST "/v1/stored/store", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Deletes configs or secrets that no app uses.
        fn unstore(principal: &Principal, request: UnstoreRequest) -> StoredChanged {
            POST "/v1/stored/remove", Change, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// A stored config or secret, without its content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredView {
    /// Kind and name.
    #[serde(flatten)]
    pub name: StoredName,
    /// Time of creation in seconds since 1970.
    pub created: u64,
    /// When the content last changed, as a Unix timestamp.
    pub updated: u64,
    /// Size of the content in bytes.
    pub size: u64,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Apps that use it.
    pub apps: Vec<AppName>,
}

/// A secret for interpolation, without its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VariableView {
    /// Name in Compose files.
    pub name: String,
    /// The only project that can use it; `None` for a variable of the cluster.
    pub project: Option<AppName>,
    /// When the value last changed, as a Unix timestamp.
    pub updated: u64,
    /// Apps that use it.
    pub apps: Vec<AppName>,
    /// Those of them that run with another value.
    pub outdated: Vec<AppName>,
    /// Whether the client can only use it in `apps`. Members keep a variable of the cluster, but cannot add one.
    pub restricted: bool,
}

/// Returns the names that Compose files can interpolate.
pub fn secret_sources(variables: Vec<VariableView>) -> SecretSources {
    let mut sources = SecretSources::default();
    for VariableView { name, project, apps, restricted, .. } in variables {
        if project.is_none() && !restricted {
            sources.of_cluster.insert(name);
            continue;
        }
        for project in project.map_or(apps, |project| vec![project]) {
            sources.of_projects.entry(project.to_string()).or_default().insert(name.clone());
        }
    }
    sources
}

/// Request of `create` and `rotate`.
#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StoreRequest {
    /// Kind and name.
    #[serde(flatten)]
    pub name: StoredName,
    /// The content in base64.
    pub content: String,
    /// Labels of a new one.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Change an existing one, instead of creating one.
    #[serde(default)]
    pub replace: bool,
}

impl fmt::Debug for StoreRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep secrets out of logs.
        f.debug_struct("StoreRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Request of `rm`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnstoreRequest {
    /// The kind.
    pub kind: StoredKind,
    /// The names. Either all are deleted or none.
    pub names: Vec<String>,
}

/// Response to a [`StoreRequest`] or [`UnstoreRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredChanged {
    /// False if the content was the same already.
    pub changed: bool,
    /// Number of hosts that have stored the change on disk.
    pub stored: u32,
    /// Number of live hosts.
    pub alive: u32,
}

/// The content of a config.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConfigContent {
    /// In base64.
    pub content: String,
}

async fn stored(cx: RequestContext, Query(which): Query<StoredQuery>) -> Response {
    let stored = cx.backend.stored().await;
    json(stored.map(|mut stored| {
        stored.retain(|file| which.all || file.name.kind != StoredKind::Login);
        stored.iter_mut().for_each(|file| redact_stored(&cx.permissions, file));
        stored
    }))
}

async fn variables(cx: RequestContext) -> Response {
    json(cx.backend.variables().await.map(|all| visible_variables(&cx.permissions, all)))
}

/// Members only learn of the variables of their projects, and of those that their apps use.
pub(crate) fn visible_variables(me: &Permissions, mut all: Vec<VariableView>) -> Vec<VariableView> {
    all.retain_mut(|variable| {
        variable.apps.retain(|app| me.sees(app));
        variable.outdated.retain(|app| me.sees(app));
        variable.restricted = me.is_member() && variable.project.is_none();
        match &variable.project {
            Some(project) => me.sees(project),
            None => !variable.restricted || !variable.apps.is_empty(),
        }
    });
    all
}

#[derive(Deserialize, JsonSchema)]
struct StoredQuery {
    /// Whether to include logins, which older clients cannot read.
    #[serde(default)]
    all: bool,
}

/// The size of a secret is the length of a password.
fn redact_stored(me: &Permissions, stored: &mut StoredView) {
    if me.role != Role::Operator && stored.name.kind != StoredKind::Config {
        stored.size = 0;
    }
}
