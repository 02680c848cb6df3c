//! Checks every route with members. The routes that are open to them are repeated here, so that each has to be
//! reviewed.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::*;
use crate::console::{CONSOLE_HEADER, to_header};
use muster_model::ProjectRole::{Admin, Deployer, Viewer};

/// Routes that every member may use. They filter their response, or it concerns no app.
const OPEN_ROUTES: &[&str] = &[
    "/v1/status",
    "/v1/operators/renew",
    "/v1/networks",
    "/v1/apps",
    "/v1/images",
    "/v1/images/outdated",
    "/v1/volumes",
    "/v1/ingress",
    "/v1/ingress/ca",
    "/v1/me",
    "/v1/projects",
    "/v1/git",
    "/v1/git/all",
    "/v1/stored/variables",
    "/v1/editor/keys",
    "/v1/editor/convert",
    "/v1/openapi.json",
    "/v1/dashboard/link",
];

/// Routes that require a role in the app that the request names. All others are closed to members.
const PROJECT_ROUTES: &[(&str, ProjectRole)] = &[
    ("/v1/apps/{app}", Viewer),
    ("/v1/apps/{app}/progress", Viewer),
    ("/v1/apps/{app}/revision", Viewer),
    ("/v1/apps/{app}/stats", Viewer),
    ("/v1/apps/{app}/autoscale", Viewer),
    ("/v1/apps/{app}/history", Viewer),
    ("/v1/apps/{app}/revisions/{which}", Viewer),
    ("/v1/apps/{app}/diff/{from}/{to}", Viewer),
    ("/v1/apps/{app}/jobs", Viewer),
    ("/v1/apps/{app}/trends", Viewer),
    ("/v1/apps/{app}/git", Viewer),
    ("/v1/projects/{app}", Viewer),
    ("/v1/plan", Viewer),
    ("/v1/logs", Viewer),
    ("/v1/events", Viewer),
    ("/v1/submit", Deployer),
    ("/v1/runs/start", Deployer),
    ("/v1/runs/forget", Deployer),
    ("/v1/exec", Deployer),
    ("/v1/attach", Deployer),
    ("/v1/copy", Deployer),
    ("/v1/forward", Deployer),
    ("/v1/volumes/fill", Deployer),
    ("/v1/apps/{app}/git/approve", Deployer),
    ("/v1/apps/{app}/git/sync", Deployer),
    ("/v1/apps/{app}/settings", Viewer),
    ("/v1/apps/{app}/sources/{which}", Deployer),
    ("/v1/apps/{app}/preview", Deployer),
    ("/v1/apps/{app}/apply", Deployer),
    ("/v1/projects/{app}/grant", Admin),
    ("/v1/projects/{app}/revoke", Admin),
];

/// Routes for the deployers of any project. The agent checks the name of the image.
const IMAGE_ROUTES: [&str; 4] = ["/v1/build", "/v1/builds", "/v1/images/check", "/v1/images/pull"];

/// Routes for the deployers of any project. The agent checks the volume.
const FILE_ROUTES: [&str; 2] = ["/v1/volumes/browse", "/v1/volumes/download"];

/// Routes for the admins of any project. The agent checks the app.
const GIT_ROUTES: [&str; 3] = ["/v1/git/confined/plan", "/v1/git/confined/set", "/v1/git/remove"];

/// Returns a request about `shop` that every route can read.
fn body(path: &str) -> Value {
    match path {
        "/v1/plan" => json!(revision("")),
        "/v1/submit" => {
            json!({"revision": revision(""), "expected": null, "command": "up"})
        }
        _ => json!({
            "app": "shop", "of": "web", "name": "web", "run": 1, "service": "web", "services": [],
            "hook": {"command": ["true"]}, "step": {"look": {"path": "/"}}, "key": "data",
            "host": "alpha", "owner": [0, 0], "mode": 0, "reference": "nginx", "names": ["theirs"],
            "follow": false, "unused": false, "dry_run": false, "volume": "shop_data",
        }),
    }
}

/// Returns true if a route refuses a member, and checks that the refusal is recorded.
async fn is_refused(running: &TestServer, path: &str) -> bool {
    let (real, body) = (fill_path(path), body(path));
    let (header, body) = (to_header(&body).unwrap(), body.to_string());
    running.backend.state().refused.clear();
    let mut is_refused = false;
    for method in super::methods(path) {
        let request = format!(
            "{method} {real} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\
             {CONSOLE_HEADER}: {header}\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        is_refused |= round_trip(running.call(Role::Member), &request).await.0 == 403;
    }
    assert_eq!(running.backend.state().refused.len(), usize::from(is_refused), "{path}");
    is_refused
}

#[tokio::test]
async fn member_is_denied_routes_outside_its_role() {
    let running = TestServer::new().await;
    let roles =
        [("blog", Admin), ("blog", Viewer), ("shop", Viewer), ("shop", Deployer), ("shop", Admin)];
    for (app, role) in roles {
        running.backend.state().roles = BTreeMap::from([(app.into(), role)]);
        for path in routes().iter().map(|route| route.path) {
            let needed = PROJECT_ROUTES.iter().find(|(listed, _)| *listed == path);
            let may = OPEN_ROUTES.contains(&path)
                || IMAGE_ROUTES.contains(&path) && role >= Deployer
                || FILE_ROUTES.contains(&path) && role >= Deployer
                || GIT_ROUTES.contains(&path) && role == Admin
                || needed.is_some_and(|(_, needed)| app == "shop" && role >= *needed);
            assert_eq!(is_refused(&running, path).await, !may, "{path} for the {role} of {app}");
        }
    }
}

#[tokio::test]
async fn only_deployers_of_a_project_see_its_secrets() {
    let running = TestServer::new().await;
    running.backend.state().apps.insert("shop".into(), (revision("c2VjcmV0").into(), 0));
    for (role, sees) in [(Viewer, false), (Deployer, true)] {
        running.backend.state().roles =
            BTreeMap::from([("shop".into(), role), ("blog".into(), Admin)]);
        let request = "GET /v1/apps/shop/revision HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
        let (status, seen) = round_trip(running.call(Role::Member), request).await;
        assert_eq!((status, seen.contains("c2VjcmV0")), (200, sees));
    }
}

#[tokio::test]
async fn empty_volume_removal_requires_the_deployer_role() {
    let running = TestServer::new().await;
    let request = "POST /v1/volumes/remove HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\
                   content-length: 2\r\n\r\n{}";
    for (role, is_refused) in [(Viewer, true), (Deployer, false)] {
        running.backend.state().roles = BTreeMap::from([("shop".into(), role)]);
        let (status, _) = round_trip(running.call(Role::Member), request).await;
        assert_eq!(status == 403, is_refused, "{role}");
    }
}
