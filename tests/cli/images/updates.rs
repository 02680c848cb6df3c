//! `muster image outdated` and `muster image policy`, with real agents, a fake engine and a stub of a registry.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::http::{StatusCode, Uri};
use axum::response::IntoResponse;
use muster::docker::fake::{Behaviour, FakeImage};
use serde_json::json;

use crate::access::operators::Host;
use crate::access::projects::member;
use crate::harness::{isolated, wait_until};
use crate::monitoring::receivers::Receiver;

/// Each test has its own network.
const ADDRESS: &str = "127.0.0.1:5000";
const WEB: &str = "127.0.0.1:5000/web";

/// The digest of each tag of [`WEB`].
#[derive(Clone, Default)]
struct Registry(Arc<Mutex<BTreeMap<String, String>>>);

impl Registry {
    fn start(host: &Host) -> Self {
        let registry = Self::default();
        let tags = Arc::clone(&registry.0);
        let respond = move |uri: Uri| {
            let (tags, name) = (tags.lock().unwrap(), uri.path().rsplit('/').next().unwrap());
            std::future::ready(
                match tags.iter().find(|(tag, digest)| name == *tag || name == *digest) {
                    Some((_, digest)) => {
                        let manifest = r#"{"config": {"digest": "sha256:0"}}"#;
                        ([("docker-content-digest", digest.clone())], manifest).into_response()
                    }
                    None if name == "sha256:0" => "{}".into_response(),
                    None if name == "list" => {
                        json!({"tags": Vec::from_iter(tags.keys())}).to_string().into_response()
                    }
                    None => StatusCode::NOT_FOUND.into_response(),
                },
            )
        };
        let listener = host.runtime.block_on(tokio::net::TcpListener::bind(ADDRESS)).unwrap();
        host.runtime
            .spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
        registry
    }

    fn publish(&self, host: &Host, tag: &str) {
        let image = FakeImage::new(Behaviour {
            output: (tag.to_owned(), String::new()),
            ..Behaviour::default()
        });
        let digest = host.engine.with(|engine| {
            let name = format!("{WEB}:{tag}");
            engine.add_to_registry(&name, image.clone());
            let digest = engine.registry_image(&name).unwrap().digest;
            engine.add_to_registry(&format!("{name}@{digest}"), image);
            digest
        });
        self.0.lock().unwrap().insert(tag.to_owned(), digest);
    }
}

/// Deploys version 1.0.0 beside a local image, and then publishes newer ones.
fn outdated_shop(host: &Host) {
    let registry = Registry::start(host);
    registry.publish(host, "1.0.0");
    let quick = "deploy: {update_config: {monitor: 1ms}}";
    let file = format!(
        "services:\n  web: {{image: '{WEB}:1.0.0', {quick}}}\n  local: {{image: 'nginx:1.27'}}\n"
    );
    host.sandbox.write("compose.yaml", &file);
    // The fake engine cannot run a tag that is only pinned.
    host.succeeds("pull web");
    host.succeeds("up --wait");
    for tag in ["1.0.1", "1.1.0", "2.0.0", "2.0.0-alpine"] {
        registry.publish(host, tag);
    }
}

fn commands(host: &Host) -> Vec<String> {
    let history = host.json("history --json");
    history
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["command"].as_str().unwrap().to_owned())
        .collect()
}

fn await_status(host: &Host, part: &str) {
    wait_until(part, || host.run("image outdated --cached").stdout.contains(part));
}

#[test]
fn outdated_images_are_listed_for_each_role_and_reported_once() {
    isolated(|| {
        let host = Host::initialized();
        outdated_shop(&host);
        let viewer = member(&host, "vera", "viewer");
        viewer.run("image outdated").assert_exit(0, "1 built or loaded locally, 1 not checked");
        let listed = member(&host, "dora", "deployer").succeeds("image outdated");
        let expected = "\
SERVICE    IMAGE                      NEWER                                         POLICY   STATUS
shop/web   127.0.0.1:5000/web:1.0.0   1.0.1 (patch), 1.1.0 (minor), 2.0.0 (major)   off      -
";
        assert_eq!(listed.stdout, expected);
        assert_eq!(viewer.succeeds("image outdated").stdout, expected);
        viewer.refuses("image policy minor", "permission denied");
        host.succeeds("-p blog up -d");
        assert_eq!(viewer.json("image outdated --all --json").as_array().unwrap().len(), 2);
        assert_eq!(host.json("image outdated blog --json")[0]["app"], "blog");
        host.refuses("image outdated shob", "shob");

        let chat = Receiver::http();
        host.succeeds(&format!(
            "alert add chat --no-test --webhook http://127.0.0.1:{}/",
            chat.port
        ));
        host.succeeds("image policy --report weekly");
        wait_until("the report", || chat.count("newer images are available") > 0);
        assert_eq!(chat.count(r#""kind":"image_outdated""#), 2);
        // A new channel gets its report in a later round, in which the first one would get another.
        let phone = Receiver::http();
        host.succeeds(&format!(
            "alert add phone --no-test --webhook http://127.0.0.1:{}/",
            phone.port
        ));
        wait_until("its report", || !phone.messages().is_empty());
        assert_eq!(chat.messages().len(), 1);
        assert_eq!(commands(&host), ["up"], "no policy is on");
    });
}

#[test]
fn policy_respects_stop_up_and_rollback() {
    isolated(|| {
        let host = Host::initialized();
        outdated_shop(&host);
        host.succeeds("stop");
        host.succeeds("image policy patch");
        await_status(&host, "`1.0.1` is waiting: service `local` is stopped");
        host.succeeds("start");
        let update = "auto-update web 1.0.0 -> 1.0.1";
        wait_until("the update", || commands(&host)[0] == update);
        let deployer = member(&host, "dora", "deployer");
        deployer.write(
            "compose.yaml",
            &std::fs::read_to_string(host.sandbox.project().join("compose.yaml")).unwrap(),
        );
        deployer.run("up --wait").assert_exit(0, "nothing changed");
        deployer.succeeds("rollback");
        host.stop();
        host.start();
        await_status(&host, "`1.0.1` was rolled back");
        host.run("up").assert_exit(0, "nothing changed");
        assert_eq!(commands(&host)[1..], [update, "start", "stop", "up"]);
    });
}

#[test]
fn invalid_policy_changes_nothing() {
    isolated(|| {
        let host = Host::initialized();
        let set = host.succeeds("image policy patch --after 3d --window 02:00-05:00").stdout;
        assert_eq!(set, "level:   patch\nafter:   3d\nwindow:  02:00-05:00\nreport:  off\n");
        host.refuses("image policy minor --window night", "`night` is not a time window");
        host.refuses("image policy --after 400d", "longer than 365 days");
        assert!(host.run("image policy major").stderr.contains("off, digest, patch, minor"));
        assert_eq!(host.succeeds("image policy").stdout, set);
        host.sandbox.write(
            "compose.yaml",
            "x-update: {level: all}\nservices: {web: {image: 'nginx:1.27'}}",
        );
        host.run("up").assert_exit(1, "`all` is not an update level");
    });
}

#[test]
fn unreachable_registry_is_an_error() {
    isolated(|| {
        let host = Host::initialized();
        Registry::default().publish(&host, "1.0.0");
        host.sandbox.write("compose.yaml", &format!("services: {{web: {{image: '{WEB}:1.0.0'}}}}"));
        host.succeeds("up -d");
        let output = host.run("image outdated");
        assert!(
            output.code != 0 && output.stderr.contains("cannot reach registry `127.0.0.1:5000`"),
            "{output:?}"
        );
        assert!(output.stderr.contains("1 service: 1 unknown"), "{output:?}");
    });
}

#[test]
fn plan_warns_of_a_new_major_version_of_a_database() {
    isolated(|| {
        let host = Host::initialized();
        let deploy = |image: &str, command| {
            host.engine
                .with(|engine| engine.add_image(image, FakeImage::new(Behaviour::default())));
            let file = format!(
                "services: {{db: {{image: '{image}', volumes: [data:/data]}}}}\nvolumes: {{data: }}"
            );
            host.sandbox.write("compose.yaml", &file);
            host.run(command).stderr
        };
        assert!(!deploy("postgres:15.4", "up --wait").contains("PostgreSQL"));
        assert!(!deploy("postgres:15.5", "plan").contains("PostgreSQL"));
        assert!(deploy("postgres:16", "plan").contains("`db` changes from PostgreSQL 15 to 16"));
    });
}
