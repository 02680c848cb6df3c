//! What caddy-docker-proxy and nginx-proxy find. An engine on a socket of the test provides the details.

use std::sync::Mutex;

use serde_json::json;

use super::*;
use crate::peers::accept;
use crate::query::Query;
use muster_model::DOCKER_API_LABEL;

struct Host {
    store: Arc<Store>,
    details: Arc<Mutex<Value>>,
    _folder: tempfile::TempDir,
}

impl Host {
    /// Starts an engine that describes all containers with these details.
    fn new(details: Value) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("engine");
        let (listener, details) =
            (tokio::net::UnixListener::bind(&socket).unwrap(), Arc::new(Mutex::new(details)));
        let shared = Arc::clone(&details);
        tokio::spawn(async move {
            loop {
                let client = accept(&listener).await;
                let body = shared.lock().unwrap().to_string();
                tokio::spawn(http::serve(client, move |_| {
                    std::future::ready(Ok(http::respond(http::full(body.clone()))))
                }));
            }
        });
        let store = Arc::new(Store::new(Paths::new(folder.path(), socket.to_str().unwrap())));
        Self { store, details, _folder: folder }
    }

    /// Serves one replica until its endpoint on `proxy` has this value.
    async fn expect(&self, entry: &Entry, key: &str, expected: &str) {
        let catalog =
            Catalog { replicas: [("a1".into(), entry.clone())].into(), ..Catalog::default() };
        let found = || {
            self.store.replicas()["a1"].json["NetworkSettings"]["Networks"]["proxy"][key].clone()
        };
        let wait = async {
            self.store.update(&catalog).await;
            while found() != expected {
                tokio::task::yield_now().await;
                self.store.update(&catalog).await;
            }
        };
        let result = tokio::time::timeout(std::time::Duration::from_secs(30), wait).await;
        assert!(result.is_ok(), "{key} is {}", found());
    }
}

fn local(state: EntryState, health: Health) -> Entry {
    Entry { engine: EngineLocation::Local, health, ..entry("shop", state) }
}

#[tokio::test]
async fn replica_only_has_an_address_while_it_is_ready() {
    // The filter of caddy-docker-proxy. The proxy reloads after all these events except `health_status`.
    let filters =
        "filters=%7B%22type%22:[%22container%22,%22network%22],%22scope%22:[%22local%22]%7D";
    for config in [
        json!({"Env": ["VIRTUAL_HOST=a.test"]}),
        json!({"Labels": {"caddy_1.reverse_proxy": "{{ upstreams 80 }}"}}),
    ] {
        let host = Host::new(json!({"Config": config}));
        for (state, health, address, event) in [
            (EntryState::Running, Health::Starting, "", None),
            (EntryState::Running, Health::Healthy, "10.0.0.2", Some("network connect")),
            (EntryState::Running, Health::Unhealthy, "", Some("network disconnect")),
            (EntryState::Running, Health::None, "10.0.0.2", Some("network connect")),
            (EntryState::Removing, Health::None, "", Some("container stop")),
        ] {
            host.expect(&local(state, health), "IPAddress", address).await;
            let last = host.store.subscribe().0.pop_back().unwrap();
            assert!(last.matches(&Query::parse("", filters).unwrap()));
            let found = format!("{} {}", text(&last.json["Type"]), text(&last.json["Action"]));
            assert!(event.is_none_or(|event| event == found), "{health:?}: {found}");
        }
    }
    let for_prometheus = Host::new(json!({"Config": {}}));
    for_prometheus
        .expect(&local(EntryState::Running, Health::Unhealthy), "IPAddress", "10.0.0.2")
        .await;
}

#[tokio::test]
async fn local_replica_has_the_gateway_of_its_engine_once_it_runs() {
    let host = Host::new(json!({"Config": {}}));
    host.expect(&local(EntryState::Created, Health::None), "Gateway", "").await;
    let endpoint = json!({"IPAddress": "10.0.0.2", "Gateway": "10.0.0.1"});
    host.details.lock().unwrap()["NetworkSettings"] = json!({"Networks": {"other-name": endpoint}});
    for health in [Health::Starting, Health::Healthy] {
        host.expect(&local(EntryState::Running, health), "Gateway", "10.0.0.1").await;
    }
}

#[test]
fn nginx_proxy_finds_the_host_network_of_another_host_on_its_own_networks() {
    let mut proxy = local(EntryState::Running, Health::None);
    proxy.labels.insert(DOCKER_API_LABEL.into(), "cluster".into());
    let catalog = Catalog { replicas: [("a1".into(), proxy)].into(), ..Catalog::default() };
    let (networks, details) = (
        crate::proxies::reader_networks(&catalog),
        json!({"Config": {"Env": ["VIRTUAL_HOST=a.test"]}}),
    );
    let address = Some([192, 0, 2, 7].into());
    let remote =
        Entry { networks: [("host".into(), address)].into(), ..entry("home", EntryState::Running) };
    let shown =
        |entry: &Entry, details| json!(crate::proxies::shown(entry, details, &networks).networks);
    assert_eq!(shown(&remote, Some(&details)), json!({"proxy": address, "shop_default": address}));
    assert_eq!(shown(&remote, None), json!({"host": address}));
    assert_eq!(shown(&Entry { health: Health::Starting, ..remote }, Some(&details)), json!({}));
}

#[tokio::test]
async fn reader_finds_itself_in_its_first_list() {
    let labels = json!({"muster.app": "shop", DOCKER_API_LABEL: "cluster"});
    let host =
        Host::new(json!([{"Id": "a1", "Labels": labels, "Status": "Up Less than a second"}]));
    let reader = Reader { store: Arc::clone(&host.store), socket: DockerSocket::Cluster };
    let query = Query::parse("", "").unwrap();
    let report = async {
        // By now, a list that does not wait has its answer from the engine too.
        for _ in 0..2 {
            reader.engine("/_ping").await.unwrap();
        }
        host.expect(&entry("shop", EntryState::Running), "IPAddress", "10.0.0.2").await;
    };
    let (list, ()) = tokio::join!(reader.containers(&query), report);
    assert_eq!(list.unwrap()[0]["State"], "running");
}
