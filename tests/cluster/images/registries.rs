//! A private registry: one login is enough for all hosts, and a refused one is named.

use std::path::PathBuf;

use crate::support::{Cluster, SHORT_TIMEOUT, wait_for};

/// The address is the same on each host, where Docker needs no certificate for it.
pub(super) const REGISTRY: &str = "127.0.0.1:5000";
/// The password is `open sesame`.
const USERS: &str = "anna:$2b$05$lOhWiEYuWCnBnwFy8V0u1uJGfC2hSq0CzAaPl38jBZHBO3o3dtv9K\n";
const SETTINGS: &str = "version: 0.1
storage: { filesystem: { rootdirectory: data } }
http: { addr: '127.0.0.1:5000' }
auth: { htpasswd: { realm: lab, path: users } }
";

const SHOP: &str = "services:
  web:
    image: 127.0.0.1:5000/shop/web:1
    command: sleep 100000
    pull_policy: always
    deploy: { replicas: 2, placement: { max_replicas_per_node: 1 } }
    stop_signal: SIGKILL
";

pub(super) const LOGIN: &str = "image registry login -u anna --password-stdin 127.0.0.1:5000";

/// Starts a registry on each of two hosts, with the same content.
pub(super) fn with_registry(cluster: &Cluster) -> PathBuf {
    let folder = cluster.compose("shop", SHOP);
    std::fs::write(folder.join("users"), USERS).expect("the folder is ours");
    std::fs::write(folder.join("registry.yml"), SETTINGS).expect("the folder is ours");
    for host in ["h1", "h2"] {
        cluster.spawn_in(host, "registry", &folder, &["docker-registry", "serve", "registry.yml"]);
        wait_for("the registry answers", SHORT_TIMEOUT, || {
            let probe = format!("curl -s -o /dev/null http://{REGISTRY}/v2/");
            cluster.shell(host, &folder, &probe).code == 0
        });
    }
    folder
}

#[test]
fn one_login_works_on_all_hosts() {
    let cluster = Cluster::form(2);
    let folder = with_registry(&cluster);
    // The user's own login, which the agents do not see.
    cluster.load("h1", &["busybox:1"]);
    let push = "export DOCKER_CONFIG=$PWD/docker; echo open sesame | docker login -u anna \
                --password-stdin 127.0.0.1:5000 && docker tag busybox:1 127.0.0.1:5000/shop/web:1 \
                && docker push -q 127.0.0.1:5000/shop/web:1 && docker rmi 127.0.0.1:5000/shop/web:1";
    cluster.shell("h1", &folder, push).success();

    let refused = cluster.muster_in("h2", &folder, &["up"]);
    let message = "registry `127.0.0.1:5000` denied access to image `127.0.0.1:5000/shop/web:1`\n  \
                 hint: log in with `muster image registry login 127.0.0.1:5000`";
    refused.assert_exit(1, message);
    let wrong = cluster.shell("h2", &folder, &format!("echo guessed | MUSTER {LOGIN}"));
    let message = "`127.0.0.1:5000` rejected the login";
    wrong.assert_exit(1, message);
    assert_eq!(cluster.muster("h1", &["image", "registry", "ls", "-q"]).stdout, "");

    let right = cluster.shell("h2", &folder, &format!("echo open sesame | MUSTER {LOGIN}"));
    right.success();
    assert_eq!(cluster.muster("h1", &["image", "registry", "ls", "-q"]).stdout, "127.0.0.1:5000\n");
    cluster.muster_in("h1", &folder, &["up"]).success();
    assert_eq!(cluster.spread(&["h1", "h2"], "web").len(), 2);
    cluster.muster("h1", &["down", "-p", "shop"]).success();
    cluster.muster("h1", &["image", "registry", "logout", REGISTRY]).success();
    assert_eq!(cluster.muster_in("h1", &folder, &["up"]).code, 1, "the login is gone");

    // `up` shares the login of the user who runs it.
    let up = cluster.shell("h1", &folder, "DOCKER_CONFIG=$PWD/docker MUSTER up");
    let message = "stored your login for `127.0.0.1:5000` in the cluster";
    up.assert_exit(0, message);
    assert_eq!(cluster.spread(&["h1", "h2"], "web").len(), 2);
}

/// A tag moves to a newer version while an app uses it.
const MOVING_TAG_APP: &str = "services:
  web:
    image: 127.0.0.1:5000/shop/web
    command: sleep 100000
    deploy: { replicas: 2, placement: { max_replicas_per_node: 1 } }
    stop_signal: SIGKILL
";

#[test]
fn updated_tag_is_pulled_once_and_rolled_out_to_all_hosts() {
    let cluster = Cluster::form(2);
    let folder = with_registry(&cluster);
    cluster.load("h1", &["busybox:1"]);
    cluster.shell("h1", &folder, &format!("echo open sesame | MUSTER {LOGIN}")).success();
    let publish = |version: &str| {
        let line = format!(
            "export DOCKER_CONFIG=$PWD/docker; \
             echo open sesame | docker login -u anna --password-stdin {REGISTRY} && \
             printf 'FROM busybox:1\\nLABEL version={version}\\n' | docker build -q -t built - && \
             docker tag built {REGISTRY}/shop/web && docker push -q {REGISTRY}/shop/web && \
             docker rmi {REGISTRY}/shop/web"
        );
        cluster.shell("h1", &folder, &line).success();
    };
    let running = |host: &str| {
        let [container] = &cluster.containers(host, "web")[..] else { panic!("there is one") };
        cluster.docker(host, &["inspect", "-f", "{{.Config.Labels.version}}", container])
    };
    std::fs::write(folder.join("compose.yaml"), MOVING_TAG_APP).expect("the folder is ours");
    publish("one");
    cluster.muster_in("h2", &folder, &["up"]).success();
    publish("two");
    let again = cluster.muster_in("h1", &folder, &["up"]);
    assert!(again.stderr.contains("nothing changed"), "nobody asked for a newer one: {again:?}");
    let pulled = cluster.muster_in("h1", &folder, &["pull"]);
    assert!(pulled.stderr.contains("1 image changed"), "{pulled:?}");
    // Works from any host.
    cluster.muster_in("h2", &folder, &["up"]).success();
    cluster.await_settled("h1", "shop");
    assert_eq!(["h1", "h2"].map(running), ["two", "two"]);

    // The old version is kept for a rollback until the app is removed.
    let prune = ["image", "prune", "--all", "--yes"];
    cluster.muster("h1", &prune).success();
    cluster.muster_in("h1", &folder, &["rollback"]).success();
    cluster.await_settled("h1", "shop");
    assert_eq!(["h1", "h2"].map(running), ["one", "one"]);
}
