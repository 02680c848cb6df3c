//! What each socket shows and refuses. There is no engine, so a request that reaches it fails with 502.
//! `tests/cluster/apps/docker_api.rs` has real engines and clients.

mod proxies;

use std::sync::Arc;

use http_body_util::BodyExt;
use hyper::Method;
use serde_json::Value;

use crate::reads::Reader;
use crate::render::{self, items, text};
use crate::store::Store;
use crate::{Paths, events, http, routes};
use muster_model::catalog::{Catalog, EngineLocation, Entry, EntryState};
use muster_model::{DockerSocket, Health};

fn entry(app: &str, state: EntryState) -> Entry {
    Entry {
        app: app.into(),
        name: format!("{app}-web-1"),
        engine: EngineLocation::Unsupported,
        image: "web:1".into(),
        labels: [("tier".into(), "front".into())].into(),
        public_labels: None,
        state,
        health: Health::None,
        networks: [("proxy".into(), Some([10, 0, 0, 2].into())), (format!("{app}_default"), None)]
            .into(),
        exposed: ["80/tcp".into()].into(),
        ports: Vec::new(),
        restarts: 0,
        created: None,
        started: None,
        ended: None,
    }
}

/// Returns the body, or the status of an error.
async fn call(socket: DockerSocket, method: Method, target: &str) -> Result<String, u16> {
    let folder = tempfile::tempdir().unwrap();
    let store = Arc::new(Store::new(Paths::new(
        folder.path(),
        folder.path().join("none").to_str().unwrap(),
    )));
    let replicas = [
        ("a1", "shop", EntryState::Running),
        ("a2", "shop", EntryState::Exited(1)),
        ("b1", "blog", EntryState::Running),
    ];
    let replicas = replicas.map(|(id, app, state)| (id.to_owned(), entry(app, state))).into();
    store.update(&Catalog { replicas, ..Catalog::default() }).await;
    let now = jiff::Timestamp::now();
    let target =
        target.replace("NOW", &format!("{}.{:09}", now.as_second(), now.subsec_nanosecond()));
    let response =
        routes::handle(Reader { store, socket }, http::request(method, &target).unwrap()).await;
    let body = response.map_err(|error| error.status.as_u16())?.into_body().collect().await;
    Ok(String::from_utf8(body.unwrap().to_bytes().into()).unwrap())
}

async fn as_shop(target: &str) -> Result<String, u16> {
    call(DockerSocket::Project("shop".into()), Method::GET, target).await
}

#[tokio::test]
async fn project_socket_hides_other_projects() {
    for target in [
        "/containers/json?all=1",
        "/v1.24/networks",
        "/networks/proxy",
        "/events?since=0&until=NOW",
    ] {
        let body = as_shop(target).await.unwrap();
        assert!(body.contains("shop") && !body.contains("blog"), "{target}: {body}");
    }
    for target in [
        "/containers/b1/json",
        "/containers/b/stats",
        "/containers/blog-web-1/logs",
        "/networks/blog_default",
    ] {
        assert_eq!(as_shop(target).await, Err(404), "{target}");
    }
}

#[tokio::test]
async fn only_the_cluster_socket_passes_other_calls_to_the_engine() {
    let reads = [
        "/containers/a1/archive?path=/",
        "/containers/a1/export",
        "/containers/a1/attach/ws",
        "/images/json",
        "/containers/../json",
        "/containers/a1%2Fexport%3F/json",
        "/networks/..",
        "/secrets",
    ];
    let writes = [
        (Method::POST, "/containers/create"),
        (Method::POST, "/containers/json"),
        (Method::DELETE, "/networks/proxy"),
    ];
    for (method, target) in reads.map(|target| (Method::GET, target)).into_iter().chain(writes) {
        assert_eq!(
            call(DockerSocket::ReadOnly, method.clone(), target).await,
            Err(403),
            "{target}"
        );
        assert_eq!(call(DockerSocket::Cluster, method, target).await, Err(502), "{target}");
    }
}

#[tokio::test]
async fn filters_select_containers_in_both_of_dockers_formats() {
    for (filters, expected) in [
        ("{}", "a1"),
        (r#"{"status":["exited","running"]}"#, "a1a2"),
        (r#"{"label":{"tier=front":true}}"#, "a1"),
        (r#"{"label":["tier","other"]}"#, ""),
        (r#"{"name":["^shop-web"],"network":["proxy"]}"#, "a1"),
        (r#"{"health":["healthy"]}"#, ""),
    ] {
        let encoded: String = url::form_urlencoded::byte_serialize(filters.as_bytes()).collect();
        let listed: Value =
            as_shop(&format!("/containers/json?filters={encoded}")).await.unwrap().parse().unwrap();
        assert_eq!(
            items(&listed).map(|it| text(&it["Id"])).collect::<String>(),
            expected,
            "{filters}"
        );
    }
    assert_eq!(as_shop("/containers/json?filters=x").await, Err(400));
}

#[test]
fn every_readiness_change_reloads_proxies() {
    let ready = entry("shop", EntryState::Running);
    let (starting, draining) =
        (Entry { health: Health::Starting, ..ready.clone() }, entry("shop", EntryState::Removing));
    for (old, new, expected) in [
        (None, Some(&starting), "create start"),
        (Some(&starting), Some(&ready), "health_status: healthy"),
        (Some(&ready), Some(&ready), ""),
        (Some(&ready), Some(&draining), "die stop"),
        (Some(&draining), Some(&ready), "start"),
        (Some(&ready), None, "die stop destroy"),
    ] {
        assert_eq!(events::actions(old, new, false).join(" "), expected);
    }
}

#[tokio::test]
async fn expensive_filters_are_refused() {
    let names =
        |count, pattern: &str| serde_json::json!({"name": vec![pattern; count]}).to_string();
    for (filters, expected) in [
        (names(64, "^/shop-web-[0-9]+$"), Ok(1)),
        (names(1, "("), Ok(0)),
        (names(65, "a"), Err(400)),
        (names(1, "(a{999}){99}"), Err(400)),
        (names(1, &"a".repeat(257)), Err(400)),
        (names(1500, "(a{999}){99}"), Err(400)),
    ] {
        let encoded: String = url::form_urlencoded::byte_serialize(filters.as_bytes()).collect();
        let listed = as_shop(&format!("/containers/json?filters={encoded}")).await;
        assert_eq!(
            listed.map(|body| items(&body.parse().unwrap()).count()),
            expected,
            "{filters:.40}"
        );
    }
}

#[test]
fn other_projects_see_neither_image_labels_nor_proxy_variables() {
    let details = serde_json::json!({"Config": {
        "Labels": {"muster.app": "shop", "traefik.http.routers.a.service": "api@internal"},
        "Env": ["VIRTUAL_HOST=bank.test", "LANG=C"],
    }});
    let own = render::inspect("a1", &entry("shop", EntryState::Running), Some(&details));
    let closed = [("traefik.enable".to_owned(), "false".to_owned())].into();
    for shown in [render::with_labels(&own, &closed), render::unlisted(&own)] {
        let labels = serde_json::json!({"muster.app": "shop", "traefik.enable": "false"});
        assert_eq!(shown["Config"]["Labels"], labels);
        assert_eq!(shown["Config"]["Env"], serde_json::json!(["LANG=C"]));
    }
}
