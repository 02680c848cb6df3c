//! Every API route with its methods and who may use it.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::{Request, StatusCode};
use muster::api::Asker;
use muster::api::fake::FakeBackend;
use muster::api::router::router;
use muster::model::HostId;
use muster::swarm::Caller;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;
use tower::Service;

use crate::facts::{Facts, RELEASES, missing, none_missing, read, recording};

const TABLE: &str = "routes.tsv";
const METHODS: [&str; 2] = ["GET", "POST"];
/// A path without a route.
const NOWHERE: &str = "/v1/no/such/route";
const RESPONSE_MAX: usize = 1 << 20;

#[test]
fn every_route_is_there_for_those_who_could_ask() {
    let paths = if recording().is_some() { in_source() } else { in_table() };
    assert!(!paths.is_empty(), "there are no routes");
    let runtime = Runtime::new().unwrap();
    let backend = FakeBackend::new();
    // Without any role, a member is refused before the body is read. The releases refused every valid body after
    // reading it.
    backend.state().roles.insert("other".into(), muster::model::ProjectRole::Deployer);
    let agent = router(Arc::new(backend), CancellationToken::new());
    let mut facts = Facts::new();
    for path in &paths {
        for method in METHODS {
            for (who, asker) in askers() {
                if runtime.block_on(answers(&agent, method, path, &asker)) {
                    facts.insert(format!("{method}\t{path}\t{who}"));
                }
            }
        }
    }
    none_missing(&missing(&RELEASES, TABLE, &facts));
}

fn askers() -> Vec<(&'static str, Asker)> {
    // By name, because the first release also compiles this file, and has no members.
    let people = ["operator", "viewer", "member"].into_iter().filter_map(|name| {
        let caller = Caller {
            id: HostId::new("0".repeat(32)),
            public_key: [0; 32],
            name: "one".to_owned(),
            role: serde_json::from_value(name.into()).ok()?,
            address: SocketAddr::from(([192, 0, 2, 1], 7400)),
        };
        Some((name, Asker::Operator(caller)))
    });
    people.chain([("socket", Asker::Local)]).collect()
}

/// Returns true if the route exists and lets `asker` in. Its answer may be an error.
async fn answers(agent: &Router, method: &str, path: &str, asker: &Asker) -> bool {
    let (status, answer) = ask(agent, method, path, asker).await;
    let nowhere = ask(agent, method, NOWHERE, asker).await.1;
    answer != nowhere && status != StatusCode::FORBIDDEN
}

async fn ask(agent: &Router, method: &str, path: &str, asker: &Asker) -> (StatusCode, Bytes) {
    let path = path.replace(['{', '}'], "");
    let request = Request::builder().method(method).uri(path).extension(asker.clone());
    let response = agent.clone().call(request.body(Body::empty()).unwrap()).await.unwrap();
    (response.status(), to_bytes(response.into_body(), RESPONSE_MAX).await.unwrap())
}

fn in_table() -> Vec<String> {
    let lines = RELEASES.iter().flat_map(|release| read(release, TABLE));
    let paths = lines.map(|line| line.split('\t').nth(1).unwrap().to_owned());
    paths.collect::<Facts>().into_iter().collect()
}

/// Returns the paths in the OpenAPI description, or else the strings in the source of the router that look like paths.
fn in_source() -> Vec<String> {
    if let Ok(description) = std::fs::read("docs/reference/openapi.json") {
        let description: serde_json::Value = serde_json::from_slice(&description).unwrap();
        return description["paths"].as_object().unwrap().keys().cloned().collect();
    }
    let parts = std::fs::read_dir("src/api/router").into_iter().flatten();
    let files = parts.map(|entry| entry.unwrap().path()).chain(["src/api/router.rs".into()]);
    let source: String = files.map(|file| std::fs::read_to_string(file).unwrap()).collect();
    let paths = source.split("\"/").skip(1).filter_map(|rest| Some(rest.split_once('"')?.0));
    let paths = paths.filter(|path| !path.ends_with('/') && !path.contains(['?', ' ']));
    paths.map(|path| format!("/{path}")).collect()
}
