//! A member's project beside an operator's Traefik and a locked service, on real hosts.

use std::path::Path;

use crate::support::{Cluster, CommandOutput, SHORT_TIMEOUT, fetch, repository_file, wait_for};

const PROXY: &str = "services:
  traefik:
    image: traefik
    command: traefik --api=true --entrypoints.web.address=:8000 --providers.docker.network=proxy
    ports: ['8000:8000']
    volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']
    networks: [proxy]
    stop_signal: SIGKILL
networks: {proxy: {name: proxy}}
";
const BANK_LABELS: &str = "traefik.http.routers.bank.rule: 'Host(`bank.test`)', \
    traefik.http.routers.bank.middlewares: bank-login, \
    traefik.http.middlewares.bank-login.basicauth.users: 'boss:{SHA}ngDkSOyjBwYqQqu/5c1vyQGMqUA=', \
    traefik.http.services.bank.loadbalancer.server.port: '80'";
const SHOP_LABELS: &str = "traefik.http.routers.shop.rule: 'Host(`shop.test`)'";
/// Containers inherit the labels of their image.
const DOCKERFILE: &str = "FROM busybox:1
LABEL traefik.http.routers.a.rule='Host(`a.test`)' traefik.http.routers.a.service=bank@docker
";

fn site(image: &str, page: &str, labels: &str) -> String {
    format!(
        "services:
  web:
    {image}
    command: [sh, -c, 'echo {page} >/tmp/index.html; exec httpd -f -h /tmp']
    stop_signal: SIGKILL
    expose: [80]
    networks: [proxy]
    labels: {{{labels}}}
networks: {{proxy: {{external: true}}}}
"
    )
}

/// Makes anna a deployer of `shop`.
fn add_member(cluster: &Cluster, folder: &Path) {
    let token = cluster.muster("h1", &["access", "invite", "anna", "--role", "member"]).success();
    cluster.operator(folder, &format!("MUSTER context add lab {token}")).success();
    cluster.muster("h1", &["access", "grant", "shop", "anna", "deployer"]).success();
}

/// Runs a command as anna on a Compose file.
fn as_member(cluster: &Cluster, folder: &Path, text: &str, line: &str) -> CommandOutput {
    std::fs::write(folder.join("compose.yaml"), text).expect("the folder is ours");
    cluster.operator(folder, &format!("MUSTER --context lab {line}"))
}

#[test]
fn traefik_only_follows_checked_labels_of_a_member() {
    let Some(traefik) = fetch("traefik=3.7.1") else { return };
    let cluster = &Cluster::with_images(1, &["busybox:1"]);
    let shell = |line: &str| cluster.shell("h1", Path::new("/"), line);
    let wrap = repository_file("tests/lab/wrap.sh");
    shell(&format!("{} {traefik} | docker import - traefik", wrap.display())).success();
    let up = |app, text: &str| cluster.up("h1", app, text, &["--no-monitor"]);
    up("proxy", PROXY);
    up("bank", &site("image: busybox:1", "bank", BANK_LABELS));
    let folder = &up("shop", &site("image: busybox:1", "first", SHOP_LABELS));
    add_member(cluster, folder);
    std::fs::write(folder.join("Dockerfile"), DOCKERFILE).expect("the folder is ours");
    let address = cluster.address("h1");
    let visit = |host: &str, path: &str| {
        shell(&format!(
            "curl -sm 5 -w ' %{{http_code}}' -H 'Host: {host}' {address}:8000{path} | xargs"
        ))
        .stdout
    };
    let await_page =
        |host: &str, page: &str| wait_for(page, SHORT_TIMEOUT, || visit(host, "/").contains(page));
    let deploy = |page: &str, more: &str| {
        let text = site("build: .", page, &format!("{SHOP_LABELS}, {more}"));
        as_member(cluster, folder, &text, "up --no-monitor")
    };

    deploy("second", "tier: front").success();
    await_page("shop.test", "second 200");
    assert!(visit("a.test", "/").contains("404"));

    deploy("third", "traefik.http.routers.shop.service: bank@docker")
        .assert_exit(1, "the Traefik service `bank`");
    let hidden = deploy("third", "traefik.http.routers.shop.service: api@internal");
    assert!(hidden.code == 0 && hidden.stderr.contains("see none of its labels"), "{hidden:?}");
    await_page("shop.test", "404");
    assert!(visit("shop.test", "/api/http/middlewares").contains("404"));
    assert!(visit("bank.test", "/").contains("401"));

    // Without any member, the app still runs what one has deployed.
    cluster.muster("h1", &["access", "rm", "anna"]).success();
    cluster.muster("h1", &["scale", "-p", "shop", "web=2"]).success();
    let list = "docker -H unix:///var/lib/muster/docker-api/cluster.sock ps --format '{{.Names}} {{.Labels}}'";
    wait_for("the socket lists the new replica", SHORT_TIMEOUT, || {
        shell(list).stdout.contains("shop-web-2")
    });
    assert!(!shell(list).success().contains("api@internal"));
}

#[test]
fn member_reaches_neither_copies_of_locked_volumes_nor_the_loopback() {
    let cluster = &Cluster::with_images(1, &["busybox:1"]);
    let service = "image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL";
    let locked =
        format!("services:\n  admin: {{{service}, cap_add: [NET_ADMIN], volumes: ['data:/d']}}\n");
    let folder =
        &cluster.up("h1", "shop", &format!("{locked}volumes: {{data: }}"), &["--no-monitor"]);
    add_member(cluster, folder);
    let peek = |name: &str| {
        format!(
            "  peek: {{{service}, volumes: ['copy:/v']}}\nvolumes: {{data: , copy: {{name: {name}}}}}"
        )
    };
    for name in ["shop_data.old-20260621-143000", "shop_data.standby"] {
        let refused = as_member(cluster, folder, &format!("{locked}{}", peek(name)), "up");
        refused.assert_exit(1, "whose name muster reserves");
    }
    as_member(cluster, folder, "services: {}", "down").success();
    let refused =
        as_member(cluster, folder, &format!("services:\n{}", peek("shop_data")), "up --yes");
    refused.assert_exit(1, "belongs to a locked service");

    let registry = ["sh", "-c", "exec python3 -um http.server 9911 --bind 127.0.0.1 2>&1"];
    cluster.spawn_in("h1", "registry", Path::new("/srv"), &registry);
    let log = || cluster.output_of("h1", "registry");
    wait_for("the mock listens", SHORT_TIMEOUT, || log().contains("Serving"));
    let text = "services: {web: {image: '127.0.0.1:9911/marker:1'}}";
    as_member(cluster, folder, text, "plan").assert_exit(1, "which only hosts can reach");
    assert!(!log().contains("/v2/"), "{}", log());
}
