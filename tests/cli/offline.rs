//! Commands that need no agent, or find none.

use std::io::{BufRead, BufReader};

use crate::harness::{Sandbox, check};

const SHOP: &str = "services:\n  web:\n    image: nginx:1.27\n    ports: [\"8080:80\"]\n";

const NO_AGENT: &str = "\
error: no agent is running on `[DIR]/muster.sock`
  hint: start one with `muster agent install`, or use `muster up`, which starts one
";

#[test]
fn help_separates_command_options_from_project_options() {
    let help = Sandbox::new().run("up --help").stdout;
    let (own, project) = help.split_once("Project options:").expect("it is about a project");
    assert!(own.contains("--detach") && !own.contains("--project-name"), "{help}");
    assert!(project.contains("--project-name") && !project.contains("--detach"), "{help}");
}

#[test]
fn overview_names_every_command_on_one_screen() {
    let [overview, full] = ["--help", "help"].map(|line| Sandbox::new().exits(line, 0).stdout);
    assert!(full.contains("Exit codes: 0 success") && full.contains("--json"), "{full}");
    let described = full.lines().skip_while(|line| *line != "Commands:").skip(1);
    let described = described.take_while(|line| !line.is_empty());
    let names = described.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let mut names: Vec<&str> = names.filter(|name| !["", "help"].contains(name)).collect();
    assert!(names.contains(&"up") && names.contains(&"completion"), "{full}");
    let mut listed = Vec::new();
    for line in overview.lines().skip(2) {
        match line.strip_prefix("  ") {
            Some(line) => listed.extend(line.split(' ').next()),
            None => listed
                .extend(line.split_once(':').iter().flat_map(|(_, all)| all.split_whitespace())),
        }
    }
    names.sort_unstable();
    listed.sort_unstable();
    assert_eq!(listed, names);
    assert!(
        overview.lines().count() < 24 && overview.lines().all(|line| line.len() <= 80),
        "{overview}"
    );
}

#[test]
fn help_of_a_command_ends_with_examples() {
    let help = Sandbox::new().exits("volume mv --help", 0).stdout;
    let (_, examples) = help.split_once("\nExamples:\n").expect("it has some");
    assert!(examples.contains("  muster volume mv "), "{help}");
}

#[test]
fn usage_error_exits_with_2() {
    let sandbox = Sandbox::with_file(SHOP);
    for message in [
        "",
        "fly",
        "up --wings",
        "scale",
        "scale web",
        "access token",
        "config --images --services",
    ] {
        let ended = sandbox.exits(message, 2);
        assert_eq!(ended.stdout, "", "{message}");
        assert!(ended.stderr.contains("--help"), "{message}: {}", ended.stderr);
    }
    sandbox.run("scale web=many").assert_exit(2, "invalid target `web=many`: use ");
}

#[test]
fn usage_errors_escape_control_characters_in_arguments() {
    let mut sandbox = Sandbox::new();
    sandbox.set("CLICOLOR_FORCE", "1");
    let cases: [(&[&str], &str); 5] = [
        (&["ps\u{1b}[31m"], r"unrecognized subcommand 'ps\x1b[31m'"),
        (&["scale", "web\u{1b}]0;x\u{7}=2x"], r"invalid target `web\x1b]0;x\x07=2x`: use "),
        (&["ps", "--al\u{9b}2Jl"], r"unexpected argument '--al\x9b2Jl' found"),
        (&["scale", "web\nerror: forged"], r"invalid target `web\nerror: forged`: use "),
        (&["completion", "b\u{202e}ash\n"], r"invalid value 'b\u{202e}ash\n'"),
    ];
    for (arguments, message) in cases {
        let output = sandbox.end_of(sandbox.command("").args(arguments).spawn().unwrap());
        assert_eq!((output.code, output.stdout.as_str()), (2, ""), "{arguments:?}");
        // Only clap's own colours are left, and they do not change the text.
        let text = anstream::adapter::strip_str(&output.stderr).to_string();
        assert!(text.starts_with("error: ") && text.contains(message), "{text:?}");
        let obeyed = |c: char| c != '\n' && (c.is_control() || c == '\u{202e}');
        assert!(!text.contains(obeyed) && !text.contains("\nerror: forged"), "{text:?}");
    }
}

#[test]
fn missing_agent_gives_one_clear_error() {
    let sandbox = Sandbox::with_file(SHOP);
    let all = [
        "host ls",
        "ls",
        "ps",
        "plan",
        "down",
        "logs -f",
        "scale web=2",
        "cluster init",
        "cluster join token",
        "access token create",
        "up --dry-run",
    ];
    for message in all {
        check(&sandbox.run(message), 1, "", NO_AGENT);
    }
}

#[test]
fn unusable_socket_is_reported() {
    let mut sandbox = Sandbox::new();
    sandbox.set("MUSTER_SOCKET", "/proc/self/mem");
    let output = sandbox.run("ls");
    // Root passes the permission check, and then the connection is refused.
    output.assert_exit(1, "/proc/self/mem");
}

/// A key of each verdict.
const MIXED: &str = "\
services:
  web:
    image: nginx:1.27
    isolation: hyperv
    volumes_from: [db]
    ports: [\"8080:80\"]
  db:
    image: postgres:17
    volumes_from: [logs]
  logs:
    image: busybox:1
";

#[test]
fn check_reports_keys_that_are_not_fully_supported() {
    let sandbox = Sandbox::with_file(MIXED);
    let text = "\
compose.yaml

ignored: have no effect
  line 4  services.web.isolation
      it is for Windows containers

approximated: work with a difference
  line 5  services.web.volumes_from
  line 9  services.db.volumes_from
      only the other service's `volumes` are mounted, not those that its image declares
      hint: add them to the other service's `volumes`, with a name

4 done, 2 approximated, 1 ignored, 0 refused
";
    check(&sandbox.run("check"), 0, text, "");
    let strict = "\
error: 3 keys not handled as the Compose Specification requires
  hint: remove `--strict` to accept this
";
    check(&sandbox.run("check --strict"), 1, text, strict);
    check(&sandbox.run("check --strict -q"), 1, "", strict);
    let all = sandbox.run("check --all").stdout;
    let done = "\
done: work as the Compose Specification says
  line 3   services.web.image
  line 6   services.web.ports
  line 8   services.db.image
  line 11  services.logs.image

4 done,";
    assert!(all.contains(done), "{all}");
    let files = std::fs::read_dir(sandbox.project()).unwrap();
    assert_eq!(files.count(), 1, "it writes nothing");
}

#[test]
fn check_fails_when_a_key_is_refused() {
    let sandbox = Sandbox::with_file(&MIXED.replace("isolation: hyperv", "use_api_socket: true"));
    let output = sandbox.run("check");
    assert_eq!(
        (output.code, output.stderr.as_str()),
        (1, "error: the app cannot be run: 1 key refused\n")
    );
    assert!(output.stdout.contains("  line 4  services.web.use_api_socket\n"), "{}", output.stdout);
    let json = sandbox.exits("check --json", 1).json();
    assert_eq!(json["app"], "shop");
    assert_eq!(json["summary"]["refused"], 1);
    assert_eq!(json["keys"].as_array().unwrap().len(), 3);
    let key = &json["keys"][0];
    assert_eq!(
        (&key["path"], &key["verdict"]),
        (&"services.web.use_api_socket".into(), &"refused".into())
    );
    assert_eq!(key["location"]["line"], 4);
    assert!(key["remedy"].is_string() && key["reason"].is_string(), "{key}");
    let json = sandbox.run("check --all --json").json();
    assert_eq!(json["keys"].as_array().unwrap().len(), 7);
}

#[test]
fn check_names_the_file_when_there_are_several() {
    let sandbox = Sandbox::with_file(MIXED);
    sandbox.write("compose.override.yaml", "services: {db: {isolation: hyperv}}\n");
    let output = sandbox.run("check");
    assert_eq!((output.code, output.stderr.as_str()), (0, ""));
    let message = "  compose.override.yaml:1  services.db.isolation\n";
    assert!(output.stdout.contains(message), "{}", output.stdout);
    assert!(output.stdout.contains("  compose.yaml:4           services.web.isolation\n"));
}

#[test]
fn project_options_work_before_or_after_the_command() {
    let sandbox = Sandbox::new();
    sandbox.write("other.yaml", SHOP);
    for message in ["-f other.yaml -p mall config", "config -f other.yaml -p mall"] {
        let output = sandbox.run(message);
        assert!(output.stdout.starts_with("name: mall\n"), "{message}: {output:?}");
    }
}

#[test]
fn compose_environment_variables_apply() {
    let mut sandbox = Sandbox::new();
    sandbox.write("other.yaml", SHOP);
    sandbox.set("COMPOSE_FILE", "other.yaml");
    sandbox.set("COMPOSE_PROJECT_NAME", "bazaar");
    let output = sandbox.run("config");
    assert!(output.stdout.starts_with("name: bazaar\n"), "{output:?}");
}

#[test]
fn invalid_file_is_reported_with_its_line() {
    let sandbox = Sandbox::with_file("services:\n  web:\n    imgae: nginx\n");
    for message in ["check", "config", "config -q", "up", "plan"] {
        let output = sandbox.run(message);
        assert_eq!((output.code, output.stdout.as_str()), (1, ""), "{message}");
        assert!(output.stderr.contains("error: "), "{message}: {}", output.stderr);
        assert!(output.stderr.contains("compose.yaml:3:5"), "{message}: {}", output.stderr);
        assert!(output.stderr.contains("imgae: nginx"), "{message}: {}", output.stderr);
        assert!(output.stderr.contains("hint: "), "{message}: {}", output.stderr);
    }
}

#[test]
fn missing_file_error_has_a_hint() {
    let sandbox = Sandbox::new();
    for message in ["config", "up", "ps", "down"] {
        let output = sandbox.run(message);
        assert_eq!((output.code, output.stdout.as_str()), (1, ""), "{message}");
        assert!(output.stderr.starts_with("error: "), "{message}: {}", output.stderr);
        assert!(output.stderr.contains("hint: "), "{message}: {}", output.stderr);
    }
    // With a project name, no file is needed.
    check(&sandbox.run("ps -p shop"), 1, "", NO_AGENT);
    let output = sandbox.run("ps -p Shop");
    let message = "\
error: invalid project name `Shop`
  hint: use lower-case letters, digits, `-` and `_`, starting with a letter or digit
";
    check(&output, 1, "", message);
}

#[test]
fn colours_need_a_terminal() {
    let mut sandbox = Sandbox::with_file("services:\n  web:\n    imgae: nginx\n");
    assert!(!sandbox.run("config").stderr.contains('\u{1b}'));
    sandbox.set("CLICOLOR_FORCE", "1");
    assert!(sandbox.run("config").stderr.contains('\u{1b}'));
    sandbox.set("NO_COLOR", "1");
    sandbox.set("CLICOLOR_FORCE", "0");
    assert!(!sandbox.run("config").stderr.contains('\u{1b}'));
}

#[test]
fn broken_pipe_is_not_an_error() {
    let sandbox = Sandbox::new();
    let mut child = sandbox.command("completion bash").spawn().unwrap();
    let mut line = String::new();
    BufReader::with_capacity(16, child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    assert!(line.starts_with("_clap_complete_muster()"), "{line}");
    check(&sandbox.end_of(child), 0, "", "");
}
