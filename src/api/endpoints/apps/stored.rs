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
    /// Time of the last change of the content in seconds since 1970.
    pub updated: u64,
    /// Size of the content in bytes.
    pub size: u64,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Apps that use it.
    pub apps: Vec<AppName>,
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
