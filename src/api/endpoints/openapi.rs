//! Serves the OpenAPI description, which `make docs` generates.

use axum::http::header;
use axum::response::IntoResponse;

const DESCRIPTION: &str = include_str!("../../../docs/reference/openapi.json");

endpoints! {
    routes {
        GET "/v1/openapi.json", Any, handler: description;
    }
}

async fn description() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json")], DESCRIPTION)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use axum::body::Body;
    use axum::http::Request;
    use serde_json::Value;
    use tokio_util::sync::CancellationToken;
    use tower::Service;

    use super::*;
    use crate::access::{Access, Route};
    use crate::fake::FakeBackend;
    use crate::handler::ApiState;

    /// Returns the name of an access in docs/reference/api.md.
    fn name(access: Access) -> &'static str {
        match access {
            Access::Any => "any",
            Access::Look => "read",
            Access::Change => "change",
            Access::LookApp => "viewer",
            Access::ChangeApp | Access::ChangeNamed => "deployer",
            Access::ManageApp | Access::ManageNamed => "admin",
            Access::Own => "own",
            Access::Here => "host",
        }
    }

    /// Returns method, path and access of every route of the agent.
    async fn served() -> BTreeSet<String> {
        let shared =
            ApiState { backend: Arc::new(FakeBackend::new()), stop: CancellationToken::new() };
        let mut served = BTreeSet::new();
        for Route { path, access, handler } in crate::router::routes() {
            // No route has this method, and the refusal lists those that it has.
            let request = Request::trace("/").body(Body::empty()).unwrap();
            let refusal = handler.with_state::<()>(shared.clone()).call(request).await.unwrap();
            let methods = refusal.headers()[header::ALLOW].to_str().unwrap().split(',');
            let methods = methods.filter(|method| *method != "HEAD");
            served.extend(methods.map(|method| format!("{method} {path}: {}", name(access))));
        }
        served
    }

    /// Returns the same for the description, without the routes that only the dashboard's server has.
    fn described() -> BTreeSet<String> {
        let description: Value = serde_json::from_str(DESCRIPTION).unwrap();
        let mut described = BTreeSet::new();
        for (path, methods) in description["paths"].as_object().unwrap() {
            for (method, operation) in methods.as_object().unwrap() {
                let access = operation["x-access"].as_str().unwrap();
                if !["link", "session"].contains(&access) {
                    described.insert(format!("{} {path}: {access}", method.to_uppercase()));
                }
            }
        }
        described
    }

    #[tokio::test]
    async fn openapi_lists_every_route_with_method_and_access() {
        let (served, described) = (served().await, described());
        let to_add: Vec<_> = served.difference(&described).collect();
        let to_remove: Vec<_> = described.difference(&served).collect();
        assert!(
            to_add.is_empty() && to_remove.is_empty(),
            "edit docs/reference/api.md and run `make docs`\nadd: {to_add:#?}\nremove: {to_remove:#?}"
        );
    }
}
