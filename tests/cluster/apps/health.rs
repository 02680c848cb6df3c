//! Replica lifecycle: start and stop hooks, probes run by the agents, and reported exit reasons.

use crate::support::{Cluster, LONG_TIMEOUT, LoadGenerator, SHORT_TIMEOUT, wait_for};

/// Every hook writes a line into the volume, as the program itself does.
const HOOKS_APP: &str = r#"services:
  app:
    image: busybox:1
    command:
      - sh
      - -c
      - "trap 'echo term >> /log/lines; exit 0' TERM; echo main >> /log/lines; while :; do sleep 0.1; done"
    volumes: ["log:/log"]
    pre_start:
      - { command: ["sh", "-c", "echo one >> /log/lines"] }
      - { command: ["sh", "-c", "sleep 1; echo two >> /log/lines"], per_replica: true }
    post_start:
      - { command: ["sh", "-c", "echo hello $$WHO >> /log/lines"], environment: { WHO: you } }
    pre_stop:
      - { command: ["sh", "-c", "echo bye >> /log/lines"] }
volumes: { log: }
"#;

/// An app with a failing post-start hook or pre-start step.
fn failing(which: &str, code: u32) -> String {
    format!(
        "services:
  app:
    image: busybox:1
    command: sleep 3600
    stop_signal: SIGKILL
    {which}:
      - {{ command: [\"sh\", \"-c\", \"echo why >&2; exit {code}\"] }}
"
    )
}

#[test]
fn start_and_stop_hooks_survive_an_agent_restart() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.up("h1", "hooks", HOOKS_APP, &[]);
    let host = cluster.host_of("app");
    let lines = || -> Vec<String> {
        let volume = ["-v", "hooks_log:/log", "busybox:1", "cat", "/log/lines"];
        let text =
            cluster.docker(&host, &[&["run", "--rm", "--network=none"], &volume[..]].concat());
        text.lines().map(str::to_owned).collect()
    };
    wait_for("the program writes", SHORT_TIMEOUT, || lines().len() >= 4);
    let first = lines();
    assert_eq!(first[..2], ["one", "two"], "steps come first");
    assert!(first.contains(&"main".to_owned()) && first.contains(&"hello you".to_owned()));
    assert_eq!(first.len(), 4, "{first:?}");
    let left = cluster.docker(&host, &["ps", "-a", "-q", "--filter", "label=muster.step"]);
    assert_eq!(left, "", "steps that passed are removed");

    // A restarted agent does not repeat the post-start hooks.
    cluster.restart_agent(&host, "KILL");
    cluster.await_alive("h1", 2);
    cluster.await_settled(&host, "hooks");
    assert_eq!(lines(), first);

    // A container that exits on its own gets no pre-stop hook, but every start runs the post-start hook.
    let id = cluster.containers(&host, "app").remove(0);
    cluster.docker(&host, &["kill", &id]);
    wait_for("it is greeted again", SHORT_TIMEOUT, || lines().len() >= 6);
    let second = lines();
    assert_eq!(second.len(), 6, "{second:?}");
    assert!(!second.contains(&"bye".to_owned()), "{second:?}");

    cluster.muster_in("h2", &folder, &["down"]).success();
    let last = lines();
    assert_eq!(last[6..], ["bye", "term"], "the farewell comes before the signal");

    for (which, message) in [
        ("post_start", "post_start exited with code 3 (why)"),
        ("pre_start", "pre_start step 1 exited with code 4"),
    ] {
        let code = if which == "post_start" { 3 } else { 4 };
        let folder = cluster.compose(&which.replace('_', "-"), &failing(which, code));
        cluster.muster_in("h1", &folder, &["up"]).assert_exit(1, message);
        cluster.muster_in("h1", &folder, &["down"]).success();
    }
    wait_for("nothing is left", LONG_TIMEOUT, || {
        ["h1", "h2"].iter().all(|host| {
            cluster.docker(host, &["ps", "-a", "-q", "--filter", "label=muster.app"]).is_empty()
        })
    });
}

/// A server whose `/ready` and `/live` responses are controlled by files.
const PROBED_APP: &str = r#"services:
  page:
    image: busybox:1
    command: ["sh", "-c", "mkdir -p /www && cd /www && echo ok > ready && echo ok > live && hostname > index.html && exec httpd -f -p 8000"]
    stop_signal: SIGKILL
    ports: ["8000:8000"]
    x-health:
      ready: { http: { path: /ready, port: 8000 }, interval: 500ms, timeout: 1s, retries: 2 }
      live: { http: { path: /live, port: 8000 }, interval: 500ms, timeout: 1s, retries: 2 }
    deploy: { replicas: 2 }
  hanging:
    image: busybox:1
    command: sleep 3600
    stop_signal: SIGKILL
    x-health: { exec: ["sleep", "300"], interval: 500ms, timeout: 500ms, retries: 2 }
    restart: always
  bomb:
    image: busybox:1
    command: sleep 3600
    stop_signal: SIGKILL
    pids_limit: 40
    cpus: "0.2"
    x-health: { exec: "b() { b | b & }; b", interval: 1s, timeout: 1s, retries: 2 }
"#;

const TWO_HOSTS: [&str; 2] = ["h1", "h2"];

#[test]
fn row_31_failed_probes_exclude_or_restart_replicas() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.compose("asked", PROBED_APP);
    // `hanging` is never ready, and `up` does not wait for ever.
    cluster.muster_in("h1", &folder, &["up", "--detach"]).success();
    let replica = |index: u32| {
        let detail = cluster.ps("h1", "asked").expect("it runs");
        let mut all = detail.replicas.into_iter();
        all.find(|replica| {
            replica.replica.service.as_str() == "page" && replica.replica.index == index
        })
    };
    let is_ready = |index: u32| replica(index).is_some_and(|replica| replica.ready);
    wait_for("both are ready", LONG_TIMEOUT, || is_ready(1) && is_ready(2));
    let host = replica(1).expect("it runs").host;
    let name = replica(1).and_then(|replica| replica.container).expect("it has a container");
    let pages = || -> Vec<String> {
        let pages = TWO_HOSTS.iter().cycle().take(12).filter_map(|host| cluster.page(host, 8000));
        pages.map(|page| page.trim().to_owned()).collect()
    };
    wait_for("both are asked by visitors", SHORT_TIMEOUT, || {
        let pages = pages();
        ["page-1", "page-2"].iter().all(|name| pages.iter().any(|page| page == name))
    });

    // Not ready: removed from the endpoints, but not restarted.
    cluster.docker(&host, &["exec", &name, "rm", "/www/ready"]);
    let took = wait_for("it is not ready", SHORT_TIMEOUT, || !is_ready(1));
    wait_for("nobody is sent there", SHORT_TIMEOUT, || pages().iter().all(|page| page == "page-2"));
    let status = replica(1).expect("it runs");
    assert_eq!(status.restarts, 0, "{status:?}");
    let why = "not ready: GET /ready on port 8000: status 404";
    assert_eq!(status.reason.as_deref(), Some(why));
    let seen = cluster.muster_in("h2", &folder, &["ps"]).success();
    assert!(seen.contains("(unhealthy)"), "{seen}");
    cluster.docker(&host, &["exec", &name, "sh", "-c", "echo ok > /www/ready"]);
    wait_for("it is ready again", SHORT_TIMEOUT, || is_ready(1));

    // Not live: restarted, which recreates its files.
    cluster.docker(&host, &["exec", &name, "rm", "/www/live"]);
    let again = wait_for("it is started again", SHORT_TIMEOUT, || {
        replica(1).is_some_and(|replica| replica.ready && replica.restarts == 1)
    });
    println!("not ready after {took:?}, started again and ready after {again:?}");

    // A hung check times out, and its leftover processes are killed.
    let detail = cluster.ps("h2", "asked").expect("it runs");
    let hanging =
        detail.replicas.iter().find(|replica| replica.replica.service.as_str() == "hanging");
    let hanging = hanging.expect("it runs");
    let why = hanging.reason.clone().unwrap_or_default();
    assert_eq!(why, "not ready: `sleep`: no response within 0.5 s", "{hanging:?}");
    assert_eq!(hanging.restarts, 0, "{hanging:?}");
    let id = hanging.container.clone().expect("it has one");
    let top = cluster.docker(&hanging.host, &["top", &id]);
    let asked = top.lines().filter(|line| line.contains("sleep 300")).count();
    assert!(asked <= 1 + usize::from(top.contains("sleep 3600")), "{asked} are left:\n{top}");

    // A check that is a fork bomb is contained by the container's limits, and never passes.
    let bomb = || {
        let detail = cluster.ps("h2", "asked").expect("it runs");
        let mut all = detail.replicas.into_iter();
        all.find(|replica| replica.replica.service.as_str() == "bomb").expect("it runs")
    };
    wait_for("what forks without end is ill", SHORT_TIMEOUT, || {
        let bomb = bomb();
        bomb.health == muster::model::Health::Unhealthy && bomb.reason.is_some()
    });
    let asked = std::time::Instant::now();
    let bomb = bomb();
    println!("`{}` answered in {:?}", bomb.reason.unwrap_or_default(), asked.elapsed());
    assert!(!bomb.ready && bomb.restarts == 0);

    // A restarted agent assumes the previous state, so no request fails.
    let before = replica(2).expect("it runs");
    cluster.restart_agent(&host, "KILL");
    cluster.await_alive("h1", 2);
    wait_for("both are ready", SHORT_TIMEOUT, || is_ready(1) && is_ready(2));
    assert_eq!(replica(2).expect("it runs").restarts, before.restarts);
}

/// Starts listening after a few seconds, on only one of its two ports. The ports are its only readiness signal.
fn slow(version: u32) -> String {
    format!(
        "services:
  slow:
    image: busybox:1
    command: sh -c \"hostname > index.html; sleep 8; exec httpd -f -p 8000\"
    working_dir: /tmp
    stop_signal: SIGKILL
    environment: {{ VERSION: \"{version}\" }}
    ports: [\"8000:8000\", \"8001:8001\"]
    deploy: {{ replicas: 2 }}
"
    )
}

#[test]
fn update_without_a_health_check_waits_for_the_port() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.up("h1", "slow", &slow(1), &["--wait"]);
    let pages = TWO_HOSTS.map(|host| cluster.page(host, 8000));
    assert!(pages.iter().all(Option::is_some), "`up` ends before it listens: {pages:?}");
    let containers = || TWO_HOSTS.map(|host| cluster.containers(host, "slow")).concat();
    let before = containers();

    let visitors = LoadGenerator::start(&cluster, &TWO_HOSTS, 8000);
    std::fs::write(folder.join("compose.yaml"), slow(2)).expect("the folder is ours");
    cluster.muster_in("h1", &folder, &["up", "--wait"]).success();
    let after = containers();
    assert!(after.len() == 2 && after.iter().all(|id| !before.contains(id)), "{after:?}");
    let visits = visitors.finish();
    assert_eq!(visits.failed(), 0, "{visits:?}");
    assert!(visits.served > 50, "{visits:?}");
}

/// One service crashes, one exceeds its memory limit, and one is healthy.
const CRASHING_APP: &str = r#"services:
  crash:
    image: busybox:1
    command: ["sh", "-c", "sleep 0.3; exit 7"]
  hungry:
    image: busybox:1
    command: ["sh", "-c", "tail /dev/zero"]
    mem_limit: 16m
    memswap_limit: 16m
  well:
    image: busybox:1
    command: sh -c "hostname > index.html && exec httpd -f -p 8000"
    working_dir: /tmp
    stop_signal: SIGKILL
    ports: ["8000:8000"]
    deploy: { replicas: 2 }
"#;

#[test]
fn row_05_28_29_exited_containers_restart_and_ps_says_why() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    cluster.up("h1", "ending", CRASHING_APP, &["--detach"]);
    wait_for("the page is served", LONG_TIMEOUT, || {
        TWO_HOSTS.iter().all(|host| cluster.page(host, 8000).is_some())
    });

    // Row 5: killed from outside, it is back soon, and others serve meanwhile.
    let host = cluster.spread(&TWO_HOSTS, "well").into_keys().next().expect("it runs");
    let id = cluster.containers(&host, "well").remove(0);
    let pid = cluster.docker(&host, &["inspect", "-f", "{{.State.Pid}}", &id]);
    let is_running = || cluster.containers(&host, "well").contains(&id);
    let killed = cluster.exec(&host, &["kill", "-9", &pid]);
    assert_eq!(killed.code, 0, "{killed:?}");
    wait_for("its end is seen", SHORT_TIMEOUT, || {
        let detail = cluster.ps(&host, "ending").expect("it runs");
        detail
            .replicas
            .iter()
            .any(|replica| replica.replica.service.as_str() == "well" && replica.restarts == 1)
    });
    let took = wait_for("it runs again", SHORT_TIMEOUT, is_running);
    let served = (0..20).filter(|_| cluster.page("h1", 8000).is_some()).count();
    println!("row 5: it runs again {took:?} after its end was seen; {served} of 20 pages served");
    assert_eq!(served, 20);

    // Rows 28 and 29: they restart with backoff, and `ps` shows why.
    let reason_of = |service: &str| {
        let detail = cluster.ps("h2", "ending").expect("it runs");
        let mut all = detail.replicas.into_iter();
        let one = all.find(|replica| replica.replica.service.as_str() == service);
        one.and_then(|replica| replica.reason).unwrap_or_default()
    };
    wait_for("a crash loop is named", LONG_TIMEOUT, || {
        let why = reason_of("crash");
        why.starts_with("crash loop: ")
            && why.contains(" exits in ")
            && why.contains(", exited with code 7; retrying in ")
    });
    wait_for("want of memory is named", LONG_TIMEOUT, || {
        reason_of("hungry").contains("killed: out of memory (limit 16M)")
    });
    let restarts = |service: &str| {
        let detail = cluster.ps("h1", "ending").expect("it runs");
        let mut all = detail.replicas.into_iter();
        all.find(|replica| replica.replica.service.as_str() == service)
            .map_or(0, |replica| replica.restarts)
    };
    wait_for("many tries", LONG_TIMEOUT, || restarts("crash") >= 7);
    let n = restarts("crash");
    assert!(n < 40, "tried ever more seldom: {n}");
    println!("rows 28, 29: {}; {}", reason_of("crash"), reason_of("hungry"));
    // The host is not blamed, so healthy replicas stay on it.
    assert_eq!(cluster.spread(&TWO_HOSTS, "well").values().sum::<usize>(), 2);
}

/// `app` follows `db`. Both write a line when they exit.
fn chain(version: u32) -> String {
    let server = |name: &str| {
        format!(
            "[\"sh\", \"-c\", \"trap 'cat /proc/uptime > /out/{name}; exit 0' TERM; while :; do sleep 0.05; done\"]"
        )
    };
    format!(
        "services:
  db:
    image: busybox:1
    command: {}
    environment: {{ VERSION: \"{version}\" }}
    volumes: [\"out:/out\"]
    healthcheck: {{ test: [\"CMD\", \"true\"], interval: 1s }}
  app:
    image: busybox:1
    command: {}
    volumes: [\"out:/out\"]
    depends_on: {{ db: {{ condition: service_healthy, restart: true }} }}
volumes: {{ out: }}
",
        server("db"),
        server("app")
    )
}

#[test]
fn dependents_restart_after_and_stop_before_dependencies() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.up("h1", "chain", &chain(1), &[]);
    let host = cluster.host_of("app");
    let app = cluster.containers(&host, "app");
    std::fs::write(folder.join("compose.yaml"), chain(2)).expect("the folder is ours");
    cluster.muster_in("h2", &folder, &["up"]).success();
    wait_for("it follows", LONG_TIMEOUT, || {
        let now = cluster.containers(&host, "app");
        now.len() == 1 && now != app
    });
    cluster.await_settled("h1", "chain");
    cluster.muster_in("h1", &folder, &["down"]).success();
    let ended_at = |name: &str| -> f64 {
        let path = format!("/out/{name}");
        let volume = ["-v", "chain_out:/out", "busybox:1", "cat", &path];
        let text =
            cluster.docker(&host, &[&["run", "--rm", "--network=none"], &volume[..]].concat());
        let uptime = text.split(' ').next().expect("one word at least");
        uptime.parse().unwrap_or_else(|error| panic!("{error}: {text}"))
    };
    assert!(ended_at("app") < ended_at("db"), "those that depend on others go first");
}
