//! Unchanged Traefik, Prometheus, Docker CLI and Python SDK on a Docker socket that shows the cluster.

use std::path::Path;

use crate::support::{
    Cluster, LoadGenerator, MUSTER, SHORT_TIMEOUT, fetch, repository_file, wait_for,
};

const SOCKETS: &str = "unix:///var/lib/muster/docker-api";

const PROXY: &str = "x-reader: &reader
  volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']
  networks: [proxy]
  stop_signal: SIGKILL
  deploy: {placement: {constraints: [node.hostname == h1]}}
services:
  traefik:
    <<: *reader
    image: traefik
    command: traefik --entrypoints.web.address=:8000 --providers.docker.exposedbydefault=false
    ports: ['8000:8000']
  prometheus:
    <<: *reader
    image: prometheus
    command: prometheus --config.file=/config --storage.tsdb.path=/tmp
    configs: [config]
    ports: ['9090:9090']
    x-docker-api: read-only
networks: {proxy: {name: proxy}}
configs:
  config:
    content: |
      scrape_configs:
        - job_name: docker
          docker_sd_configs: [{host: 'unix:///var/run/docker.sock', refresh_interval: 2s}]
";

const APPS: &str = "services:
  web:
    image: busybox:1
    command: sh -c 'echo $$SECRET | tee index.html; exec httpd -f'
    environment: {SECRET: one}
    healthcheck: {test: [CMD, 'true'], interval: 2s}
    stop_signal: SIGKILL
    expose: [80]
    networks: [default, proxy]
    labels:
      traefik.enable: true
      traefik.docker.network: proxy
      traefik.http.routers.web.rule: PathPrefix(`/`)
    deploy: {replicas: 2, placement: {constraints: [node.hostname == h2]}}
networks: {proxy: {external: true}}
";

const SDK: &str = "import docker, sys
web = docker.DockerClient(sys.argv[1], version='1.24').containers.list(filters={'name': 'apps-web'})[0]
print(web.logs().decode().strip(), 'cpu_stats' in web.stats(stream=False),
      *sorted(web.attrs['NetworkSettings']['Networks']))";

#[test]
fn tools_see_the_replicas_of_other_hosts() {
    let (Some(traefik), Some(prometheus)) = (fetch("traefik=3.7.1"), fetch("prometheus=2.34.0"))
    else {
        return;
    };
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let shell = |line: &str| cluster.shell("h1", Path::new("/"), line);
    for (image, program) in [("traefik", traefik), ("prometheus", prometheus)] {
        shell(&format!(
            "{} {program} | docker import - {image}",
            repository_file("tests/lab/wrap.sh").display()
        ))
        .success();
    }
    shell("docker run -d --name other -e SECRET=own busybox:1 sleep 1d").success();
    let proxy = cluster.up("h1", "proxy", PROXY, &["--no-monitor"]);
    cluster.up("h1", "apps", APPS, &["--no-monitor"]);
    let await_page = |text| {
        wait_for(text, SHORT_TIMEOUT, || {
            cluster.page("h1", 8000).is_some_and(|page| page.trim() == text)
        })
    };
    await_page("one");
    check_clients(&cluster);

    // Another binary takes over the sockets, and serves them without an agent.
    let started = || shell("docker inspect -f '{{.State.StartedAt}}' proxy-traefik-1").success();
    let server = || shell("pgrep -xf 'muster docker-api-proxy'").stdout;
    let (first_start, first_server, upgrade) = (started(), server(), proxy.join("muster"));
    std::fs::copy(MUSTER, &upgrade).expect("the folder is ours");
    cluster.control(&["stop", "h1", "agent"]);
    assert!(
        shell(&format!("docker -H {SOCKETS}/cluster.sock ps")).success().contains("apps-web-2")
    );
    cluster.start_binary("h1", &upgrade.to_string_lossy(), &[]);
    wait_for("the old process has ended", SHORT_TIMEOUT, || !server().contains(&first_server));
    await_page("one");

    let load = LoadGenerator::start(&cluster, &["h1"], 8000);
    cluster.up("h1", "apps", &APPS.replace("SECRET: one", "SECRET: two"), &[]);
    wait_for("the old replicas are gone", SHORT_TIMEOUT, || {
        cluster.containers("h2", "web").len() == 2
    });
    assert_eq!(load.finish().failures, [""; 0]);
    await_page("two");
    assert_eq!(started(), first_start);

    shell(&format!("kill -KILL {}", server())).success();
    wait_for("Traefik restarts with a new socket", SHORT_TIMEOUT, || started() != first_start);
    await_page("two");
    cluster.muster_in("h1", &proxy, &["down"]).success();
    wait_for("the unused process ends", SHORT_TIMEOUT, || server().is_empty());
}

fn check_clients(cluster: &Cluster) {
    let docker = |socket: &str, line: &str| {
        cluster.shell(
            "h1",
            Path::new("/"),
            &format!("echo input | docker -H {SOCKETS}/{socket}.sock {line}"),
        )
    };
    let names = docker("cluster", "ps --format '{{.Names}}' | sort | xargs").success();
    assert_eq!(names, "apps-web-1 apps-web-2 other proxy-prometheus-1 proxy-traefik-1");
    assert_eq!(docker("cluster", "exec -i other cat").success(), "input");
    assert!(
        docker("cluster", "inspect -f '{{.State.StartedAt}}' apps-web-1")
            .success()
            .starts_with("20")
    );
    let gateway =
        "inspect -f '{{range .NetworkSettings.Networks}}{{.Gateway}}{{end}}' proxy-traefik-1";
    let real = cluster.shell("h1", Path::new("/"), &format!("docker {gateway}")).success();
    wait_for("nginx-proxy would find its gateway", SHORT_TIMEOUT, || {
        !real.is_empty() && docker("cluster", gateway).success() == real
    });
    docker("read-only", "kill other").assert_exit(1, "x-docker-api: read-only");
    let secrets = |socket| {
        docker(socket, "inspect apps-web-1 other | grep -o 'SECRET=[a-z]*' | xargs").success()
    };
    wait_for("the details have arrived", SHORT_TIMEOUT, || {
        secrets("cluster") == "SECRET=one SECRET=own"
    });
    assert_eq!(secrets("read-only"), "SECRET= SECRET=");
    let events = docker("read-only", "events --since 1h --until 0s -f event=start").success();
    assert!(events.contains("name=apps-web-1") && events.contains("name=other"), "{events}");
    let sdk =
        cluster.exec("h1", &["/usr/bin/python3", "-c", SDK, &format!("{SOCKETS}/read-only.sock")]);
    assert_eq!(sdk.success(), "one True apps_default proxy");
    let url = format!("http://{}:9090/api/v1/targets", cluster.address("h1"));
    wait_for("Prometheus finds the replicas", SHORT_TIMEOUT, || {
        cluster.exec("outside", &["curl", "-sm5", &url]).stdout.contains("/apps-web-2")
    });
}
