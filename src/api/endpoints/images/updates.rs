//! Newer images in registries, and the cluster's policy for rolling them out.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::CLUSTER_TIMEOUT;
use crate::handler::RequestContext;
use crate::handler::bodies::{json, with_body};
use muster_model::{AppName, ProjectRole, ServiceName, UpdateLevel, UpdateRules, WallSeconds};

/// Timeout for asking the registries of all apps, one request at a time.
const CHECK_TIMEOUT: Duration = Duration::from_secs(15 * 60);

endpoints! {
    impl Backend {
        /// Returns the image of each service, and the newer ones that the last check found. Members only see their
        /// projects.
        fn outdated_images() -> OutdatedImages, unsupported: "look for newer images" {
            GET "/v1/images/outdated", Any, timeout: CLUSTER_TIMEOUT, handler: outdated_images;
        }
        /// Asks the registries for newer images, except those that were just asked or have requested a pause.
        fn check_images(request: CheckImages) -> (), unsupported: "look for newer images" {
            POST "/v1/images/check", ChangeNamed, timeout: CHECK_TIMEOUT, handler: check_images;
        }
        /// Changes the cluster's policy for automatic updates.
        fn set_image_policy(principal: &Principal, request: ImagePolicy) -> ImagePolicy, unsupported: "update images" {
            POST "/v1/images/policy", Change, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// The cluster's policy for automatic updates. In a request, what it omits stays as it is.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImagePolicy {
    /// The defaults for `x-update`.
    #[serde(flatten)]
    pub rules: UpdateRules,
    /// Whether all channels get a weekly list of outdated images.
    pub weekly_report: Option<bool>,
}

/// Which images to check.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CheckImages {
    /// Only those of these apps. Empty means all that the client may deploy.
    pub apps: BTreeSet<AppName>,
}

/// The images of all services.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct OutdatedImages {
    /// The cluster's policy.
    pub policy: ImagePolicy,
    /// All services and jobs of running apps.
    pub services: Vec<ServiceImage>,
}

/// The image of a service, and newer ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceImage {
    /// The app.
    pub app: AppName,
    /// The service or job.
    pub service: ServiceName,
    /// Name and tag of the image that runs.
    pub image: String,
    /// Its digest; `None` if it does not come from a registry.
    pub digest: Option<String>,
    /// The digest that the tag has moved to.
    pub newer_digest: Option<String>,
    /// The newest tag with the same major and minor version.
    pub patch: Option<String>,
    /// The newest tag with the same major and a higher minor version.
    pub minor: Option<String>,
    /// The newest tag with a higher major version.
    pub major: Option<String>,
    /// How far it is updated automatically.
    pub level: UpdateLevel,
    /// What its policy does next, or why it does nothing.
    pub status: Option<String>,
    /// Why the last check failed.
    pub problem: Option<String>,
    /// Time of the last check; `None` if this image has not been checked.
    pub checked: Option<WallSeconds>,
}

impl ServiceImage {
    /// Describes each newer image, such as `1.2.4 (patch)`. Empty if there is none.
    pub fn newer(&self) -> Vec<String> {
        let tags = [(&self.patch, "patch"), (&self.minor, "minor"), (&self.major, "major")];
        let tags =
            tags.into_iter().filter_map(|(tag, step)| Some(format!("{} ({step})", tag.as_ref()?)));
        self.newer_digest.iter().map(|_| "new digest".to_owned()).chain(tags).collect()
    }
}

async fn outdated_images(cx: RequestContext) -> Response {
    json(cx.backend.outdated_images().await.map(|mut all| {
        all.services.retain(|service| cx.permissions.sees(&service.app));
        all
    }))
}

async fn check_images(cx: RequestContext, body: Body) -> Response {
    with_body(body, async |mut request: CheckImages| {
        let me = &cx.permissions;
        me.require_deployer()?;
        request.apps.iter().try_for_each(|app| me.require(app, ProjectRole::Deployer))?;
        if me.is_member() && request.apps.is_empty() {
            let own = me.projects.keys().filter(|app| me.has(app, ProjectRole::Deployer));
            request.apps = own.cloned().collect();
        }
        cx.backend.check_images(request).await
    })
    .await
}
