//! What the names in a route of `shop` resolve to.

use data_encoding::BASE64;

use super::*;
use crate::testing::{Cluster, app, deployment, revision};
use muster_model::{ProjectEntry, ProjectRole, StoredChange, StoredInfo, StoredKind, StoredName};

fn parsed<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn auth(host: &str) -> Value {
    json!({"forward_auth": {"address": format!("http://{host}:9091/")}, "foreign_auth": true})
}

/// Returns a cluster in which `shop` is on the network `proxy`.
fn cluster() -> Cluster {
    let mut shop = revision(1, &[("web", deployment("a", 1))]);
    shop.networks.insert("default".into(), parsed(json!({"name": "n", "shared": "proxy"})));
    Cluster::running(2, shop)
}

/// Adds a project with the service `login` and the middleware `sso`.
fn add(cluster: &mut Cluster, name: &str, network: &str, filters: Value) {
    cluster.planned_for(name, cluster.current(), |revision| {
        let mut login = deployment("b", 1);
        login.middlewares.insert("sso".to_owned(), parsed(json!({"filters": filters})));
        revision.deployments.insert("login".into(), login);
        revision.networks.values_mut().for_each(|spec| spec.shared = Some(network.to_owned()));
    });
}

fn store(cluster: &mut Cluster, name: StoredName, value: Value) {
    let file = Some((StoredInfo::default(), BASE64.encode(value.to_string().as_bytes())));
    cluster.state.store(&StoredChange { name, file });
}

fn define(cluster: &mut Cluster, name: &str, filters: Value) {
    store(cluster, Middleware::stored_name(name), json!({"filters": filters}));
}

fn resolve(cluster: &Cluster, tls: RouteTls, filters: Value) -> Result<Filters, Unresolved> {
    let route = Route { tls, filters: parsed(filters), ..Route::default() };
    cluster.look(|view| Resolver::new(view, None).filters(&app(), &"web".into(), &route))
}

/// Checks the list of guards, or a part of the error.
#[track_caller]
fn check(cluster: &Cluster, filters: Value, expected: &str) {
    let found = match resolve(cluster, RouteTls::Https, filters) {
        Ok(found) => {
            format!("[{}]", Vec::from_iter(found.guards.into_iter().map(|it| it.name)).join(" "))
        }
        Err(reason) => reason.to_string(),
    };
    assert!(found.contains(expected), "{found}");
}

#[test]
fn login_server_must_exist_exactly_once() {
    let mut cluster = cluster();
    add(&mut cluster, "apart", "other", json!({}));
    for host in ["login", "login.auth", "typo.apart", "typo.apart.internal"] {
        check(&cluster, auth(host), "is not a service");
    }
    add(&mut cluster, "auth", "proxy", json!({}));
    for host in ["login", "login.auth", "login.apart", "nas.lan", "sso.corp.", "a.example.org"] {
        check(&cluster, auth(host), "[]");
    }
    add(&mut cluster, "second", "proxy", json!({}));
    check(&cluster, auth("login"), "`auth` and `second` both define `login`");
    check(&cluster, auth("login.auth"), "[]");
}

#[test]
fn labels_of_several_projects_must_agree() {
    let (mut cluster, sso) = (cluster(), json!({"middlewares": ["sso@docker"]}));
    check(&cluster, sso.clone(), "no running app");
    add(&mut cluster, "a", "proxy", json!({"users": ["anna:x"]}));
    add(&mut cluster, "b", "proxy", json!({"users": ["anna:x"]}));
    check(&cluster, sso.clone(), "[sso@docker]");
    add(&mut cluster, "c", "proxy", json!({}));
    check(&cluster, sso, "`a` and `c` both define");
}

#[test]
fn member_project_cannot_override_or_block_a_name() {
    let (mut cluster, sso) = (cluster(), json!({"middlewares": ["sso@docker"]}));
    add(&mut cluster, "anna", "proxy", json!({}));
    let role =
        ProjectEntry::Role { app: "anna".into(), name: "anna".into(), role: ProjectRole::Deployer };
    store(&mut cluster, StoredName::new(StoredKind::Project, "role"), json!(role));
    check(&cluster, sso.clone(), "no running app");
    check(&cluster, auth("login"), "is not a service");
    add(&mut cluster, "auth", "proxy", auth("login"));
    check(&cluster, sso, "[sso@docker]");
    check(&cluster, auth("login"), "[]");
}

#[test]
fn middleware_never_calls_the_protected_sites_services() {
    let mut cluster = cluster();
    let role = ProjectEntry::Role { app: app(), name: "anna".into(), role: ProjectRole::Deployer };
    store(&mut cluster, StoredName::new(StoredKind::Project, "role"), json!(role));
    define(&mut cluster, "sso", auth("web"));
    check(&cluster, json!({"middlewares": ["sso@file"]}), "`web` is not a service");
}

#[test]
fn unusable_stored_middleware_closes_the_route() {
    let mut cluster = cluster();
    for (filters, expected) in [
        (json!({"middlewares": ["gone@file"]}), "has no middleware `gone`"),
        (json!({"middlewares": ["m@file"]}), "contains itself"),
        (json!({"countries": ["de"]}), "needs a newer version"),
        (json!({"add_prefix": "/b"}), "already rewrites"),
    ] {
        define(&mut cluster, "m", filters);
        check(&cluster, json!({"middlewares": ["m@file"], "add_prefix": "/a"}), expected);
    }
}

#[test]
fn default_applies_to_all_but_exempt_services() {
    let mut cluster = cluster();
    check(&cluster, json!({"has_default": true}), "has not received the default");
    store(&mut cluster, DefaultMiddleware::stored_name(), json!({"name": "all"}));
    check(&cluster, json!({}), "has no middleware `all`");
    define(&mut cluster, "all", json!({"users": ["anna:x"], "response_headers": {"X-A": "1"}}));
    check(
        &cluster,
        json!({"middlewares": ["all@file"], "guards": [Guard::default()]}),
        "[all@file]",
    );
    let found = resolve(&cluster, RouteTls::Http, json!({"response_headers": {"x-a": ""}}));
    assert_eq!(json!(found.unwrap().response_headers), json!({"X-A": "1"}));
    assert!(resolve(&cluster, RouteTls::Passthrough, json!({})).is_err());
    for (except, expected) in [("shop", "[]"), ("shop/web", "[]"), ("shop/db", "[all@file]")] {
        store(
            &mut cluster,
            DefaultMiddleware::stored_name(),
            json!({"name": "all", "except": [except]}),
        );
        check(&cluster, json!({}), expected);
    }
}

#[test]
fn member_revision_is_marked_and_exports_nothing_new() {
    let mut cluster = cluster();
    store(&mut cluster, DefaultMiddleware::stored_name(), json!({"name": "all"}));
    let mut web = deployment("a", 1);
    web.routes.push(Route::default());
    web.middlewares.insert("sso".to_owned(), Middleware::default());
    let mut next = revision(2, &[("web", web)]);
    assert!(prepare(&cluster.state, &mut next, true) && !prepare(&cluster.state, &mut next, true));
    let web = next.deployments.values().next().unwrap();
    assert!(web.routes[0].needs_middlewares() && web.middlewares.is_empty());
}
