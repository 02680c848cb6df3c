//! The command line of Docker Compose, under its name or as a plugin of the Docker CLI.

use std::os::unix::process::CommandExt;

use muster::model::{Deployment, Extras, Held, Mount, MountSource, RestartPolicy, ServiceName};

use crate::harness::{Cluster, Ended, Sandbox, check};

const SHOP: &str = "\
services:
  web: {image: \"server:1\", restart: always, depends_on: [db]}
  db: {image: \"server:2\", restart: always, volumes: [\"data:/data\"]}
volumes: {data: {}}
";

/// Runs a command under another name.
fn run(sandbox: &Sandbox, name: &str, args: &str) -> Ended {
    let child = sandbox.command(args).arg0(name).spawn().unwrap();
    sandbox.end_of(child)
}

fn compose(cluster: &Cluster, args: &str) -> Ended {
    run(&cluster.sandbox, "/usr/bin/docker-compose", args)
}

#[track_caller]
fn compose_ok(cluster: &Cluster, args: &str) -> Ended {
    let output = compose(cluster, args);
    assert_eq!(output.code, 0, "{args}: {}", output.stderr);
    output
}

#[test]
fn installers_find_a_version_that_they_accept() {
    let sandbox = Sandbox::new();
    check(&run(&sandbox, "docker-compose", "version --short"), 0, "5.5.1\n", "");
    check(&run(&sandbox, "docker-compose", "version"), 0, "Docker Compose version v5.5.1\n", "");
    let json = "{\n  \"version\": \"5.5.1\"\n}\n";
    check(&run(&sandbox, "docker-compose", "version --format json"), 0, json, "");
    for message in ["--version", "-v"] {
        let output = run(&sandbox, "docker-compose", message);
        assert_eq!(output.code, 0, "{}", output.stderr);
        assert!(output.stdout.starts_with("Docker Compose version v5.5.1 ("), "{}", output.stdout);
    }
    let own = sandbox.run("version --short").stdout;
    assert_eq!(own.trim(), env!("CARGO_PKG_VERSION"));
}

#[test]
fn scripts_may_restart_and_pause_before_the_first_up() {
    let cluster = Cluster::new(SHOP);
    for message in ["restart", "pause", "unpause"] {
        let nothing = "nothing to do: there are no containers\n";
        check(&run(&cluster.sandbox, "docker-compose", message), 0, "", nothing);
    }
}

#[test]
fn scripts_can_list_containers_before_the_first_up() {
    let cluster = Cluster::new(SHOP);
    check(&compose(&cluster, "ps -q"), 0, "", "");
    compose_ok(&cluster, "up -d --pull if_not_present");
    check(&compose(&cluster, "ps --services"), 0, "db\nweb\n", "");
}

#[test]
fn docker_cli_finds_the_plugin() {
    let cluster = Cluster::new(SHOP);
    let plugin = |message| run(&cluster.sandbox, "docker-muster", message);
    let metadata = plugin("docker-cli-plugin-metadata").json();
    assert_eq!(metadata["SchemaVersion"], "0.1.0");
    assert!(metadata["Vendor"].is_string() && metadata["Version"].is_string(), "{metadata}");
    let output = plugin("--log-level warn muster up -d");
    assert_eq!(output.code, 0, "{}", output.stderr);
    check(&plugin("muster ps -q web"), 0, "shop-web-1\n", "");
    plugin("--context far muster ps").assert_exit(2, "docker muster --context NAME");
}

#[test]
fn options_behave_as_in_docker_compose() {
    let cluster = Cluster::new(SHOP);
    // `-d` returns once the containers are running.
    compose(&cluster, "up -d --timeout 5 --wait-timeout 60").assert_exit(0, "app `shop` is up");
    compose_ok(&cluster, "stop db");
    check(&compose(&cluster, "ps -q"), 0, "shop-web-1\n", "");
    check(&compose(&cluster, "ps -aq"), 0, "shop-db-1\nshop-web-1\n", "");
    let table = "\
NAME         IMAGE      SERVICE   HOST   CREATED              STATUS              PORTS
shop-web-1   server:1   web       beta   About a minute ago   Up About a minute
";
    check(&compose(&cluster, "ps"), 0, table, "");
    check(&compose(&cluster, "top web"), 0, "web-1\n\n", "");
    let request = cluster.agent.state().executed.last().cloned().unwrap();
    assert_eq!(request.hook.command[..2], ["sh", "-c"]);
    compose_ok(&cluster, "export -o files.tar web");
    assert!(cluster.sandbox.project().join("files.tar").metadata().unwrap().len() >= 1024);
    compose_ok(&cluster, "down --timeout 3");
    let state = cluster.agent.state();
    let stopped = &state.submitted[state.submitted.len() - 2].revision;
    assert_eq!(stopped.deployments[&"web".into()].held.and_then(|hold| hold.timeout), Some(3));
}

#[test]
fn command_runs_before_the_app_is_up() {
    let cluster = Cluster::new(SHOP);
    let output = compose(&cluster, "run --rm -T -v data:/seen:ro -v ./src:/src web exit 4");
    assert_eq!(output.code, 4, "{}", output.stderr);
    assert_eq!(
        cluster.hold_states(),
        [("db".to_owned(), None), ("web".to_owned(), Some(Held::Stopped))]
    );
    let source = MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None };
    let volume = Mount { target: "/seen".to_owned(), read_only: true, source };
    let started = cluster.agent.state().started.last().cloned().unwrap();
    assert_eq!(started.of, ServiceName::from("web"));
    assert_eq!(started.extras.mounts[0], volume);
    let path = cluster.sandbox.project().join("src").to_string_lossy().into_owned();
    let source = &started.extras.mounts[1].source;
    assert!(
        matches!(source, MountSource::Bind { path: found, .. } if *found == path),
        "{source:?}"
    );
    // A running service does not change.
    compose_ok(&cluster, "up -d");
    compose_ok(&cluster, "run -T web true");
    assert_eq!(cluster.hold_states(), [("db".to_owned(), None), ("web".to_owned(), None)]);
}

#[test]
fn run_container_can_be_found_and_reached() {
    let cluster = Cluster::new(SHOP);
    let message = "run -d --name backup -l a=b --label c -p 8080:80 -P --use-aliases web";
    assert_eq!(compose_ok(&cluster, message).stdout, "backup\n");
    let extras = cluster.agent.state().started.last().cloned().unwrap().extras;
    assert_eq!(extras.name.as_deref(), Some("backup"));
    let labels: Vec<_> = extras.labels.into_iter().collect();
    assert_eq!(labels, [("a".to_owned(), "b".to_owned()), ("c".to_owned(), String::new())]);
    assert_eq!((extras.ports[0].published, extras.ports[0].target), (8080, 80));
    assert!(extras.service_ports && extras.use_aliases);
    let unnamed = compose(&cluster, "run -d web");
    assert!(unnamed.stdout.starts_with("shop-web-run-"), "{}", unnamed.stdout);
    for (message, expected) in [
        ("run --publish 80 web", "it must specify one port to publish"),
        ("run --name=-a web", "invalid container name `-a`"),
    ] {
        compose(&cluster, message).assert_exit(1, expected);
    }
}

#[test]
fn missing_command_prints_help() {
    let sandbox = Sandbox::new();
    for message in ["", "--ansi=never"] {
        let output = run(&sandbox, "docker-compose", message);
        assert_eq!((output.code, output.stderr.as_str()), (0, ""), "{message}");
        assert!(output.stdout.contains("Usage:"), "{}", output.stdout);
    }
    assert_eq!(run(&sandbox, "muster", "").code, 2);
}

#[test]
fn boolean_flags_accept_values() {
    let cluster = Cluster::new(SHOP);
    compose_ok(&cluster, "up --watch=false --detach=true --quiet-pull=false");
    check(&compose(&cluster, "ps --quiet=true --all=false web"), 0, "shop-web-1\n", "");
    let wrong = compose(&cluster, "ps --all=maybe");
    assert_eq!(wrong.code, 2, "{}", wrong.stderr);
}

#[test]
fn run_can_override_service_settings() {
    let cluster = Cluster::running(SHOP);
    cluster.sandbox.write("test.env", "A=file\nB='two words'\n");
    let message =
        "run -T --env-from-file test.env -e A=own --cap-add SYS_PTRACE --cap-drop ALL web";
    cluster.succeeds(message);
    let started = cluster.agent.state().started.last().cloned().unwrap();
    let variables = started.environment.iter().map(|(name, value)| format!("{name}={value}"));
    assert_eq!(variables.collect::<Vec<_>>(), ["A=own", "B=two words"]);
    let (cap_add, cap_drop) = (vec!["SYS_PTRACE".to_owned()], vec!["ALL".to_owned()]);
    assert_eq!(started.extras, Extras { cap_add, cap_drop, ..Extras::default() });
    for (message, expected) in [
        ("run --volume data:relative web", "invalid mount `data:relative`"),
        ("run --env-from-file none.env web", "cannot read variables from `none.env`"),
    ] {
        cluster.run(message).assert_exit(1, expected);
    }
}

#[test]
fn projects_without_running_containers_are_only_listed_on_request() {
    let cluster = Cluster::new(SHOP);
    compose_ok(&cluster, "up -d");
    compose_ok(&cluster, "stop db");
    let list =
        |status| format!("[{{\"Name\":\"shop\",\"Status\":\"{status}\",\"ConfigFiles\":\"\"}}]\n");
    check(&compose(&cluster, "ls --format json"), 0, &list("running(1)"), "");
    check(&compose(&cluster, "ls --format json -a"), 0, &list("exited(1), running(1)"), "");
    check(&compose(&cluster, "ls"), 0, "NAME   STATUS       CONFIG FILES\nshop   running(1)\n", "");
    compose_ok(&cluster, "stop");
    check(&compose(&cluster, "ls --format json"), 0, "[]\n", "");
    check(&compose(&cluster, "ls -q"), 0, "", "");
    check(&compose(&cluster, "ls -aq"), 0, "shop\n", "");
}

#[test]
fn up_returns_once_the_containers_have_been_started() {
    for (image, code, expected) in [
        ("silent:1", 0, "app `shop` is up"),
        ("exits-3", 0, "app `shop` is up"),
        ("broken:1", 1, "replica `web/1` failed"),
    ] {
        let cluster = Cluster::new(&SHOP.replace("server:1", image));
        let output = compose(&cluster, "up -d");
        assert_eq!(output.code, code, "{image}: {}", output.stderr);
        assert!(output.stderr.contains(expected), "{image}: {}", output.stderr);
    }
    let cluster = Cluster::new(&SHOP.replace("server:1", "silent:1"));
    let output = compose(&cluster, "up -d --wait --wait-timeout 1");
    assert_eq!(output.code, 3, "it is not ready: {}", output.stderr);
}

#[test]
fn completed_services_rerun_on_the_next_up() {
    let file =
        "services: {web: {image: \"server:1\"}, setup: {image: \"setup:1\", restart: \"no\"}}";
    let cluster = Cluster::new(file);
    let services = || {
        let found = cluster.last_revision().deployments.into_iter();
        found.map(|(name, deployment)| {
            (name.to_string(), deployment.restart, deployment.request.is_some())
        })
    };
    let setup = |again| ("setup".to_owned(), RestartPolicy::Never, again);
    let web = |restart| ("web".to_owned(), restart, false);
    let on_failure = RestartPolicy::OnFailure { max_attempts: None };
    for (message, setup, web) in
        [("up -d", setup(false), web(on_failure)), ("up -d", setup(true), web(on_failure))]
    {
        compose_ok(&cluster, message);
        assert_eq!(services().collect::<Vec<_>>(), [setup, web]);
    }
    cluster.succeeds("up");
    assert_eq!(services().next_back(), Some(web(RestartPolicy::Always)));
}

/// Returns the constraints of each service in the last revision.
fn constraints(cluster: &Cluster) -> Vec<Vec<String>> {
    let constraints_of = |deployment: &Deployment| {
        let all = deployment.placement.constraints.iter();
        all.map(|constraint| format!("{} {}", constraint.attribute, constraint.value)).collect()
    };
    cluster.last_revision().deployments.values().map(constraints_of).collect()
}

#[test]
fn app_can_stay_on_one_host_for_scripts_that_use_docker() {
    let cluster = Cluster::new(SHOP);
    let output = compose(&cluster, "up -d");
    let note = "\
note: `docker` does not show `db/1`, `web/1` here, because they run on `beta`
  hint: for scripts that use `docker`, keep the app on this host: set `MUSTER_HOST=alpha` in `.env` or the environment, \
and run `up` again
";
    assert!(output.stderr.ends_with(note), "{}", output.stderr);
    assert!(!cluster.run("up").stderr.contains("`docker`"));

    cluster.sandbox.write(".env", "MUSTER_HOST=alpha\n");
    compose_ok(&cluster, "up -d --force-recreate");
    let local = vec!["node.hostname alpha".to_owned()];
    assert_eq!(constraints(&cluster), [local.clone(), local.clone()]);
    let elsewhere = "restart: always, deploy: {placement: {constraints: [node.hostname == beta]}}";
    cluster.sandbox.write("compose.yaml", &SHOP.replacen("restart: always", elsewhere, 1));
    compose_ok(&cluster, "up -d --force-recreate");
    assert_eq!(constraints(&cluster), [local, vec!["node.hostname beta".to_owned()]]);

    let before = cluster.agent.state().submitted.len();
    cluster.sandbox.write(".env", "MUSTER_HOST=alhpa\n");
    let unknown = "\
error: no host `alhpa` in this cluster, which `MUSTER_HOST` selects
  hint: did you mean `alpha`?
";
    check(&compose(&cluster, "up -d"), 1, "", unknown);
    assert_eq!(cluster.agent.state().submitted.len(), before);
}
