//! Images on all hosts.

pub(crate) mod builds;
pub(crate) mod updates;

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Query;
use axum::extract::rejection::QueryRejection;
use axum::response::{IntoResponse, Response};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, LOCAL_TIMEOUT};
use crate::handler::RequestContext;
use crate::handler::bodies::{json, with_body};
use crate::{ApiError, Principal, SilentHost};
use muster_model::{AppName, LocalImage};

/// Timeout for transferring an image.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(4 * 3600);

endpoints! {
    /// Images on all hosts.
    pub trait Images {
        /// Returns the images on all hosts, and the apps that need them.
        fn images() -> ClusterImages {
            GET "/v1/images/all", Look, timeout: CLUSTER_TIMEOUT;
        }
        /// Removes images from all hosts.
        fn remove_images(principal: &Principal, request: RemoveImages) -> ImagesRemoved {
            POST "/v1/images/remove", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Looks up the current version of an image and pulls it to one host. The next `up` uses it.
        fn pull_image(principal: &Principal, request: PullImage) -> PulledImage {
            POST "/v1/images/pull", ChangeNamed, timeout: TRANSFER_TIMEOUT, handler: pull_image;
        }
        /// Pushes an image that a host has to a registry.
        fn push_image(principal: &Principal, request: PushImage) -> () {
            POST "/v1/images/push", Change, timeout: TRANSFER_TIMEOUT;
        }
    }

    impl Backend {
        /// Returns whether this host has an image or can get it from another host.
        fn image_known(reference: &str) -> ImageKnown {
            GET "/v1/images", Any, timeout: LOCAL_TIMEOUT, query: "?reference={reference}", handler: image_known,
                request: [Query(ImageQuery)];
        }
    }
}

/// Images on all hosts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterImages {
    /// Images by host.
    pub hosts: Vec<HostImages>,
    /// Hosts that did not respond.
    pub silent: Vec<SilentHost>,
}

/// Images on a host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct HostImages {
    /// Name of the host.
    pub host: String,
    /// The host's images.
    pub images: Vec<ImageView>,
}

/// An image on a host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ImageView {
    /// The image.
    #[serde(flatten)]
    pub image: LocalImage,
    /// Apps that run the image or need it for a rollback.
    pub apps: BTreeSet<AppName>,
}

/// Which images to remove.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RemoveImages {
    /// References or ids.
    #[serde(default)]
    pub names: Vec<String>,
    /// Also remove images that no container uses and no app needs.
    #[serde(default)]
    pub unused: Option<Unused>,
    /// Also remove the given images if an app needs them for a rollback.
    #[serde(default)]
    pub force: bool,
    /// Only return what would be removed.
    #[serde(default)]
    pub dry_run: bool,
}

/// Selection of unused images.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Unused {
    /// Images without a tag.
    Untagged,
    /// All unused images.
    All,
}

/// Removed images, by host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ImagesRemoved {
    /// The removed images.
    pub images: Vec<RemovedImage>,
    /// Hosts that did not respond.
    pub silent: Vec<SilentHost>,
}

/// An image that was or would be removed from a host, or the reason why not.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RemovedImage {
    /// Name of the host.
    pub host: String,
    /// The image's reference, or its id if it has none. A prune also lists `build cache`.
    pub image: String,
    /// Number of bytes freed.
    pub freed: u64,
    /// Why the image was kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<String>,
}

impl RemovedImage {
    /// The name under which a prune lists the build cache of a host.
    pub const BUILD_CACHE: &str = "build cache";
}

/// An image to look up in its registry and to pull.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PullImage {
    /// The image's reference.
    pub reference: String,
}

/// The current version of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PulledImage {
    /// The image's reference.
    pub reference: String,
    /// Digest in the registry.
    pub digest: String,
    /// Whether the cluster used another version before.
    pub changed: bool,
}

/// An image to push to a registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PushImage {
    /// Reference of an image that a host has.
    pub image: String,
    /// Reference in the registry.
    pub target: String,
}

/// Availability of an image.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ImageKnown {
    /// Names of the hosts that have the image.
    pub hosts: Vec<String>,
}

async fn pull_image(cx: RequestContext, body: Body) -> Response {
    with_body(body, async |request: PullImage| {
        cx.permissions.require_deployer()?;
        cx.backend.pull_image(&cx.principal, request).await
    })
    .await
}

async fn image_known(
    cx: RequestContext,
    query: Result<Query<ImageQuery>, QueryRejection>,
) -> Response {
    match query {
        Ok(Query(query)) => json(cx.backend.image_known(&query.reference).await),
        Err(_) => ApiError::user("the query parameter `reference` is missing").into_response(),
    }
}

#[derive(Deserialize, JsonSchema)]
struct ImageQuery {
    reference: String,
}
