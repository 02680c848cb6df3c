//! The images, variables and mounts of an app's services, for display.

use std::collections::BTreeMap;

use axum::extract::Path;
use axum::response::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::handler::RequestContext;
use crate::handler::bodies::json;
use crate::redact::reader::viewer_settings;
use crate::redact::{REDACTED, are_hidden_from};
use muster_model::{AppName, ContainerSpec, MountSource, Revision, ServiceName};

endpoints! {
    routes {
        /// Returns the image, variables and mounts of each service and job. Secret variables are only references, and
        /// viewers only get values if `/v1/viewers` allows that.
        GET "/v1/apps/{app}/settings", LookApp, handler: settings, response: Json(Vec<ServiceSettings>);
    }
}

/// The main settings of a service or job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceSettings {
    /// The service's name.
    pub service: ServiceName,
    /// The service's image.
    pub image: String,
    /// The service's environment variables.
    pub environment: BTreeMap<String, String>,
    /// The service's mounts by path in the container.
    pub mounts: BTreeMap<String, MountView>,
}

/// What is mounted at a path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MountView {
    /// The mount's kind, for users: `volume`, `host path`, `secret` and others.
    pub kind: String,
    /// The name of a volume or stored file, or the path on the host.
    pub source: Option<String>,
    /// Whether the mount is read-only.
    pub read_only: bool,
}

async fn settings(cx: RequestContext, Path(app): Path<String>) -> Response {
    let viewers = viewer_settings(&*cx.backend).await;
    json(cx.backend.revision(&AppName::new(app)).await.map(|revision| {
        let is_hidden = are_hidden_from(&cx.permissions, &revision.app) && !viewers.show_variables;
        let shown = |(name, value): (&String, &String)| {
            (name.clone(), if is_hidden { REDACTED } else { value }.to_owned())
        };
        let all = revision.all_deployments().map(|(service, deployment)| ServiceSettings {
            service: service.clone(),
            image: deployment.container.image.clone(),
            environment: deployment.container.environment.iter().map(shown).collect(),
            mounts: mounts(&revision, &deployment.container),
        });
        all.collect::<Vec<_>>()
    }))
}

fn mounts(revision: &Revision, container: &ContainerSpec) -> BTreeMap<String, MountView> {
    let view =
        |kind: &str, source, read_only| MountView { kind: kind.to_owned(), source, read_only };
    let mounts = container.mounts.iter().map(|mount| {
        let (kind, source) = match &mount.source {
            MountSource::Volume { name, .. } => {
                ("volume", revision.volumes.get(name).map(|volume| volume.name.clone()))
            }
            MountSource::Bind { path, .. } => ("host path", Some(path.clone())),
            MountSource::Tmpfs { .. } => ("tmpfs", None),
            MountSource::Anonymous => ("anonymous volume", None),
        };
        (mount.target.clone(), view(kind, source, mount.read_only))
    });
    let files = container.files.iter().map(|file| {
        let (kind, target) = match &file.mount {
            Some(target) => ("project files", target),
            None => (if file.secret { "secret" } else { "config" }, &file.target),
        };
        (target.clone(), view(kind, file.external.clone(), true))
    });
    mounts.chain(files).collect()
}
