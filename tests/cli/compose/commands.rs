//! Common commands of Docker Compose work unchanged.

use muster::cli::compose_cli::unsupported::{COMMANDS, OPTIONS, parser};
use muster::model::{ContainerAction, Held, ServiceName};

use crate::harness::{Cluster, check};

const SHOP: &str = "\
services:
  web:
    image: nginx:1.27
    ports: [\"8080:80\"]
    deploy: {replicas: 2}
    depends_on: {db: {condition: service_started, restart: true}}
  db:
    image: postgres:17
    volumes: [\"data:/data\"]
volumes: {data: {}}
";

/// All options of Docker Compose, from its help. `make parity` compares it with the program.
const COMPOSE_OPTIONS: &str = include_str!("../../parity/options.tsv");

#[test]
fn every_compose_option_is_supported_or_rejected_with_a_reason() {
    let mut parser = parser();
    parser.build();
    let mut unknown = Vec::new();
    for line in COMPOSE_OPTIONS.lines() {
        let [command, long, short] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("`{line}` has other columns")
        };
        let found = match command {
            "" => Some(&parser),
            name => parser.find_subcommand(name),
        };
        let Some(found) = found else {
            unknown.push(command.to_owned());
            continue;
        };
        if COMMANDS.iter().any(|(name, ..)| *name == command) || long.is_empty() {
            continue;
        }
        let mut arguments = found.get_arguments();
        let has_long = arguments.any(|arg| {
            let mut aliases = arg.get_all_aliases().unwrap_or_default().into_iter();
            arg.get_long() == Some(long) || aliases.any(|alias| alias == long)
        });
        let has_short = short
            .chars()
            .all(|short| found.get_arguments().any(|arg| arg.get_short() == Some(short)));
        if !has_long {
            unknown.push(format!("{command} --{long}"));
        }
        if !has_short {
            unknown.push(format!("{command} -{short}"));
        }
    }
    assert!(
        unknown.is_empty(),
        "add them to `cli::compose_cli::unsupported` with a reason: {unknown:?}"
    );
}

#[test]
fn table_lists_only_compose_options() {
    for one in OPTIONS {
        for command in one.commands {
            let short = one.short.map(String::from).unwrap_or_default();
            let is_it = |line: &str| {
                let parts: Vec<&str> = line.split('\t').collect();
                let is_named = one.long.is_empty() || parts[1] == one.long;
                parts[0] == *command && is_named && (short.is_empty() || parts[2] == short)
            };
            assert!(COMPOSE_OPTIONS.lines().any(is_it), "{command} --{} -{short}", one.long);
        }
    }
}

#[test]
fn services_are_stopped_paused_removed_and_started() {
    let cluster = Cluster::running_quietly(SHOP);
    let stopped = Some(Held::Stopped);
    for (message, db, web, expected_text) in [
        ("stop web", None, stopped, "stopped `web` after [TIME] s"),
        ("stop -t 5", stopped, stopped, "stopped `db`, `web` after [TIME] s"),
        ("start db", None, stopped, "started `db` after [TIME] s"),
        ("pause", Some(Held::Paused), stopped, "paused `db`, `web` after [TIME] s"),
        ("rm -f", Some(Held::Paused), Some(Held::Removed), "removed `web` after [TIME] s"),
        ("unpause", None, Some(Held::Removed), "continued `db`, `web` after [TIME] s"),
        ("restart web", None, None, "restarted `web` after [TIME] s"),
        ("kill db", Some(Held::Killed), None, "killed `db` after [TIME] s"),
        ("rm -fsv db", Some(Held::Removed), None, "removed `db` after [TIME] s"),
        ("up -d --wait", None, None, "app `shop` is up after [TIME] s"),
    ] {
        let ended = cluster.succeeds(message);
        assert!(ended.stderr.trim_end().ends_with(expected_text), "{message}: {}", ended.stderr);
        let expected = [("db".to_owned(), db), ("web".to_owned(), web)];
        assert_eq!(cluster.hold_states(), expected, "{message}");
    }
    let nothing = "no stopped services; add `--stop` to stop and remove them\n";
    check(&cluster.run("rm"), 0, "", nothing);
    let unknown = "\
error: app `shop` has no service `nothing`
  hint: use one of: db, web
";
    check(&cluster.run("stop nothing"), 1, "", unknown);
}

#[test]
fn restarts_and_signals_are_requests_to_containers() {
    let cluster = Cluster::running_quietly(SHOP);
    let restart = |timeout| Some(ContainerAction::restart(timeout));
    let signal = |name: &str| Some(ContainerAction::Signal(name.to_owned()));
    let recreate = Some(ContainerAction::Recreate);
    for (message, db, web) in [
        ("restart db", restart(None), restart(None)),
        ("restart --no-deps -t 3 db", restart(Some(3)), restart(None)),
        ("kill -s hup web", restart(Some(3)), signal("SIGHUP")),
        ("up --force-recreate", recreate.clone(), recreate.clone()),
    ] {
        cluster.succeeds(message);
        let services = cluster.last_revision().deployments;
        let action = |name: &str| {
            let request = services[&ServiceName::from(name)].request.clone();
            request.map(|request| request.action)
        };
        assert_eq!((action("db"), action("web")), (db, web), "{message}");
    }
    let unknown = "\
error: `SIGSTOP` is not a signal that a program can receive
  hint: use a name such as `SIGHUP`, or `muster pause`
";
    check(&cluster.run("kill -s SIGSTOP"), 1, "", unknown);
}

#[test]
fn services_are_created_without_being_started() {
    let cluster = Cluster::new(SHOP);
    cluster.succeeds("create");
    let stopped = Some(Held::Stopped);
    assert_eq!(cluster.hold_states(), [("db".to_owned(), stopped), ("web".to_owned(), stopped)]);
    cluster.succeeds("start db");
    cluster.succeeds("up --no-start");
    assert_eq!(cluster.hold_states(), [("db".to_owned(), None), ("web".to_owned(), stopped)]);
}

#[test]
fn changed_file_does_not_recreate_kept_services() {
    let cluster = Cluster::running_quietly(SHOP);
    cluster.sandbox.write("compose.yaml", &SHOP.replace("nginx:1.27", "nginx:1.28"));
    let image = |cluster: &Cluster| {
        cluster.last_revision().deployments[&ServiceName::from("web")].container.image.clone()
    };
    cluster.succeeds("up --no-recreate");
    assert_eq!(image(&cluster), "nginx:1.27");
    cluster.succeeds("up");
    assert_eq!(image(&cluster), "nginx:1.28");
}

#[test]
fn sidecar_is_started_by_scale_but_not_by_up_no_start() {
    let cluster = Cluster::running_quietly(
        "services:
  web: {image: nginx, x-autoscale: {max: 3, metrics: [{exec: [date], per_replica: 1}]}}
  sidecar: {image: nginx, network_mode: 'service:web'}
",
    );
    let running = || cluster.run("ps --status running --services -q").stdout;
    cluster.succeeds("stop");
    cluster.succeeds("up --no-start --scale web=2");
    assert_eq!(running(), "");
    cluster.succeeds("scale web=2");
    assert_eq!(running(), "sidecar\nweb\n");
}

#[test]
fn ps_supports_compose_output_formats() {
    let cluster = Cluster::running_quietly(SHOP);
    cluster.succeeds("stop db");
    check(
        &cluster.run("ps -a --format {{.Service}}:{{.State}}"),
        0,
        "db:exited\nweb:running\nweb:running\n",
        "",
    );
    check(&cluster.run(r"ps -a db --format {{.Service}}\t{{.State}}"), 0, "db\texited\n", "");
    check(&cluster.run("ps --status running --services -q"), 0, "web\n", "");
    check(&cluster.run("ps --filter status=exited -q"), 0, "db/1\n", "");
    let lines = cluster.run("ps --format json web").stdout;
    let first: serde_json::Value = serde_json::from_str(lines.lines().next().unwrap()).unwrap();
    assert_eq!(first["Name"], "shop-web-1");
    assert_eq!(first["Publishers"][0]["PublishedPort"], 8080);
    cluster.run("ps --filter name=web").assert_exit(2, "use `status=running`");
    assert_eq!(
        (&first["Names"], &first["Ports"]),
        (&first["Name"], &"0.0.0.0:8080->80/tcp".into())
    );
    let states = cluster.run("ps --format {{.Status}}").stdout;
    assert!(states.starts_with("Exited (0) ") && states.contains("\nUp "), "{states}");
    let apps = "[{\"Name\":\"shop\",\"Status\":\"exited(1), running(2)\",\"ConfigFiles\":\"\"}]\n";
    check(&cluster.run("ls --format json"), 0, apps, "");
    check(&cluster.run("ls --format {{.Name}} --filter name=sh"), 0, "shop\n", "");
    check(&cluster.run("ls --format {{.Name}} --filter name=^hop"), 0, "", "");
    check(&cluster.run("ls --filter name=other -q"), 0, "", "");
}

#[test]
fn scripts_stop_and_remove_services_that_have_no_containers_yet() {
    let cluster = Cluster::new(SHOP);
    let nothing = "nothing to do: there are no containers\n";
    for message in ["stop", "rm -fsv web db", "kill db", "down web"] {
        check(&cluster.run(message), 0, "", nothing);
    }
    assert_eq!(cluster.run("stop nothing").code, 1);
    cluster.succeeds("up -q db");
    cluster.succeeds("rm -fsv web db");
    assert_eq!(cluster.hold_states(), [("db".to_owned(), Some(Held::Removed))]);
    cluster.succeeds("down");
    check(&cluster.run("rm --stop --force"), 0, "", nothing);
}

#[test]
fn options_can_be_repeated() {
    let cluster = Cluster::new(SHOP);
    cluster.succeeds("up --wait -d db --wait -d");
    cluster.succeeds("logs --tail 1 --tail 2 db");
}

#[test]
fn ports_and_volumes_are_found() {
    let cluster = Cluster::running_quietly(SHOP);
    check(&cluster.run("port web 80"), 0, "0.0.0.0:8080\n", "");
    let refused = "\
error: service `web` does not publish 81/tcp
  hint: its published ports: 8080->80/tcp
";
    check(&cluster.run("port web 81"), 1, "", refused);
    let table = "\
DRIVER   VOLUME NAME   SERVICES   HOSTS
local    shop_data     db         beta
";
    check(&cluster.run("volumes"), 0, table, "");
    check(&cluster.run("volumes -q web"), 0, "", "");
    check(&cluster.run("volumes --format {{.Name}}"), 0, "shop_data\n", "");
}

#[test]
fn wait_returns_the_container_exit_code() {
    let cluster = Cluster::running_quietly(SHOP);
    cluster.succeeds("stop db");
    check(&cluster.run("wait db"), 0, "`db/1` exited with code 0\n", "");
    let removed = cluster.run("wait --down-project db web");
    assert_eq!((removed.code, removed.stdout.as_str()), (0, "`db/1` exited with code 0\n"));
    assert!(removed.stderr.contains("removed app `shop`"), "{}", removed.stderr);
}

#[test]
fn option_without_an_equivalent_is_explained() {
    let cluster = Cluster::running_quietly(SHOP);
    let ignored = cluster.succeeds("--ansi never --parallel 4 up --remove-orphans");
    let expected = "ignoring `--parallel`: each host limits its own operations\n";
    assert!(
        ignored.stderr.starts_with(expected) && !ignored.stderr.contains("orphans"),
        "{}",
        ignored.stderr
    );
    let refused = "\
error: cannot use `--builder`: images are built by the host's own Docker Engine
  hint: run the command on the host that should build
";
    check(&cluster.run("build --builder remote"), 2, "", refused);
    let no_command = "\
error: cannot run `publish`: muster cannot publish Compose files to a registry
  hint: copy the file, or store it in version control
";
    check(&cluster.run("publish --app registry/shop"), 2, "", no_command);
}

#[test]
fn single_service_is_taken_down() {
    let cluster = Cluster::running_quietly(SHOP);
    cluster.succeeds("down web");
    assert_eq!(
        cluster.hold_states(),
        [("db".to_owned(), None), ("web".to_owned(), Some(Held::Removed))]
    );
    let refused = "\
error: volumes can only be removed together with the app
  hint: run `muster down -v` without services
";
    check(&cluster.run("down -v web"), 1, "", refused);
    cluster.run("down -t 1 --remove-orphans").assert_exit(0, "removed app `shop`");
}
