//! The table against the translator, and the rules that are more than a copy.

mod autoscale;
mod examples;
mod extension_reference;
mod ingress;
mod pods;
mod project_files;
mod reference_pages;
mod rules;
mod table_conformance;

use serde_json::{Value, json};

use super::samples::project;
use super::*;

pub(crate) fn context() -> Context {
    Context { host: HostId::new("h1"), remote: false, command: "up".to_owned(), at: WallSeconds(7) }
}

/// A project `app` with the service `web`, beside it a service `db`.
#[track_caller]
fn web(mut service: Value) -> Project {
    if service.get("image").is_none() && service.get("build").is_none() {
        service["image"] = json!("nginx:1");
    }
    project(json!({
        "name": "app",
        "services": {"web": service, "db": {"image": "postgres:15"}},
        "volumes": {"data": {}},
    }))
}

/// Translates a project `app` from canonical JSON.
#[track_caller]
fn translate_app(mut file: Value) -> Translation {
    file["name"] = json!("app");
    translate(&project(file), &context())
}

#[track_caller]
fn deployment_of<'t>(translation: &'t Translation, service: &str) -> &'t muster_model::Deployment {
    &translation.revision.deployments[&ServiceName::new(service)]
}
