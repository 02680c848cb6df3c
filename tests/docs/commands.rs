//! `docs/reference/commands.md` and `docker-compose.md`, generated from the command-line parser.

use std::fmt::Write as _;

use clap::{Arg, Command, CommandFactory};
use muster::cli::Cli;
use muster::cli::compose_cli::unsupported::{self, Handling};

use crate::reference::compare;

const HEADER: &str = "\
# Command line

Every command with its arguments and options. `make docs` writes this page from the program; `muster COMMAND --help`
prints the same.

- Data goes to stdout, everything else to stderr. `--json` prints data for programs.
- Options can stand before or after the command. Times are numbers with a unit, such as `90s` or `1h30m`.
- `muster completion` prints a [completion script](../guides/install.md#install-the-program) or writes man pages.

| exit code | meaning |
|---|---|
| 0 | success |
| 1 | user error, or the app does not run as it should |
| 2 | wrong usage; `muster plan`: changes are pending |
| 3 | an agent or the cluster failed |
| 130 | interrupted |

`muster exec`, `muster run`, `muster job run --wait` and `muster up --exit-code-from` return the exit code of the
program that they ran.
";

#[test]
fn reference_page_of_commands() {
    let mut root = Cli::command();
    root.build();
    let mut page = HEADER.to_owned();
    page.push_str("\n## Commands\n\n| command | purpose |\n|---|---|\n");
    for command in shown(&root) {
        let name = format!("muster {}", command.get_name());
        let anchor = name.replace(' ', "-");
        writeln!(page, "| [`{name}`](#{anchor}) | {} |", cell(&about(command))).unwrap();
    }
    for heading in ["Global options", "Project options"] {
        let of_it = root.get_arguments().filter(|arg| arg.get_help_heading() == Some(heading));
        write!(page, "\n## {heading}\n\n").unwrap();
        if heading == "Project options" {
            page.push_str("For commands that read a Compose file.\n\n");
        }
        table(&mut page, "option", of_it);
    }
    for command in shown(&root) {
        describe(&mut page, command, "muster", 2);
    }
    compare("commands.md", &page);
}

const FOREIGN: &str = "\
# Command line of Docker Compose

`muster` supports the commands and options of Docker Compose 5.5 with the same meaning. This page lists the exceptions.
`make docs` generates it from the program.

## Links for existing scripts

With these links, scripts that call `docker-compose` use the cluster, and `docker muster` works as `docker compose`:

```
sudo ln -s /usr/local/bin/muster /usr/local/bin/docker-compose
mkdir -p ~/.docker/cli-plugins
ln -s /usr/local/bin/muster ~/.docker/cli-plugins/docker-muster
```

## Different behaviour

| command | as `muster` | as `docker-compose` or `docker muster` |
|---|---|---|
| `up` | returns when all replicas are running, unless it has an [output option](commands.md#muster-up) | prints the output of the containers until they exit. With `-d`, it returns when they have been started, whether or not they are ready |
| `up` of a service without `restart` | restarts it when it exits, unless another one waits for its completion | restarts it after a failure. If it has completed, the next `up` runs it again |
| `start`, `restart`, `scale` | return when all replicas are running | return when the containers have been started |
| `up --timeout`, `down --timeout` | maximum time to wait | the same as `-t`: the grace period before a process is killed |
| `ps` | lists all replicas | lists running containers, and all with `--all` |
| `ps -q` | prints names such as `web/1` | prints the ids of the containers |
| `up` with `build:` | builds an image if its source has changed | the same. Docker Compose only builds missing images |
| `ls` | lists all apps | lists projects with running containers, and all with `--all` |
| `run` | starts the dependencies that are missing | also updates them, and deploys the service without starting it |
| `run -p`, `run -v` | project name, more details | `--publish`, `--volume` |
| `run -d` | prints a name such as `web-run/1` | prints the name of the container |
| `export` | writes Kubernetes manifests | writes the files of a container |
| `top` | shows the resource usage of all apps | lists the processes in containers |
| `version` | prints the version of muster | prints the version of Docker Compose that it replaces |

## Different outcomes

muster keeps the data that Docker Compose keeps, and runs the apps that it runs, with these exceptions. `check` reports
those that it can see in the file, and `up` the others.

| if | muster | because |
|---|---|---|
| a service without `restart` exits, and none waits for that | restarts it, and fails `up` | nobody watches a cluster. Add `restart: \"no\"` |
| a `healthcheck` fails, or its program is missing | sends that replica no traffic | another replica may work |
| a service opens none of its `ports` | fails `up` after ten minutes, and keeps it running | exit code 0 means that the app serves |
| an update fails | [restores the previous version](../guides/updates.md#when-an-update-fails) | the app stays up |
| you remove a service from the file | removes its containers, and keeps its volumes | the file describes the whole app |
| you delete a folder or volume that a service has used, without `down -v` | [waits for it](../guides/data.md#when-a-disk-is-missing) until you run `muster volume forget` | a missing disk looks the same |
| `down` or `rm` leaves an anonymous volume | keeps it for 7 days | no container would mount it again |
| you edit a file that is mounted read-only | sends it with the next `up`, which replaces the container unless it has [`x-reload`](../guides/configs-and-secrets.md#without-replacing-containers). `restart` only warns | the container may be on another machine |
| a service writes to a single file of a laptop, or to nested folders | mounts a text file read-only, and refuses the rest | each folder becomes one volume. Mount the outer one |
| a service mounts a file of such a folder on its own, read-only | sends the laptop's version with each `up`, and refuses a database file | the cluster cannot tell whether you or a service edits it. Mount the folder |
| `run --volume` names a folder of a laptop | refuses it | no host has that folder. Use `muster cp` |
| you edit a laptop's folder that a service writes to | [does not copy it again](bind-mounts.md#folders-of-a-laptop) | that would overwrite its data |

## Scripts that use `docker`

`docker` only shows the containers, volumes and networks of its own host. `muster exec`, `logs` and `cp` work on every
host, but scripts with commands such as `docker exec`, `docker cp` or `docker run -v` need the app on the host where they
run. Name that host in the `.env` file of the project, or in the environment:

```
MUSTER_HOST=host1
```

The next `up` moves the services there, except for those with a `node.hostname` in their constraints. Move volumes with
data first: `muster volume mv shop_data host1`. `docker-compose up -d` tells you if containers run on other hosts.

## Containers in Docker

Containers have the names that Docker Compose gives them, such as `shop-web-1`, or those under `container_name`. So
`docker exec shop-web-1 ls` and `docker logs shop-web-1` work on the host where the container runs, which `muster ps`
shows.

- If a container that is not of muster already has the name on that host, muster's container has a number at the end,
  such as `shop-web-1.4`.
- `down -v` keeps volumes that a script has created with `docker volume create`. Remove them with `docker volume rm`.
- A container that you stop with `docker stop` stays stopped until `docker start`, `muster start` or the next
  `muster up`, or until Docker restarts. With `restart: unless-stopped`, Docker Compose also keeps it stopped when Docker
  restarts; use `muster stop` for that.

## Unsupported commands

| command | reason | instead |
|---|---|---|
";

#[test]
fn reference_page_of_docker_compose() {
    let mut page = FOREIGN.to_owned();
    for (command, reason, instead) in unsupported::COMMANDS {
        writeln!(page, "| `{command}` | {reason} | {instead} |").unwrap();
    }
    let (mut accepted, mut refused) = (String::new(), String::new());
    for one in unsupported::OPTIONS {
        let long = Some(one.long).filter(|long| !long.is_empty());
        let names = one.short.map(|short| format!("`-{short}`")).into_iter();
        let names: Vec<String> = names.chain(long.map(|long| format!("`--{long}`"))).collect();
        let commands = one.commands.iter().map(|command| match *command {
            "" => "all".to_owned(),
            command => format!("`{command}`"),
        });
        let cells = [names.join(", "), commands.collect::<Vec<_>>().join(", ")].join(" | ");
        match one.answer {
            Handling::Always(reason) | Handling::Ignored(reason) => {
                writeln!(accepted, "| {cells} | {reason} |").unwrap();
            }
            Handling::Refused(reason, instead) => {
                writeln!(refused, "| {cells} | {reason} | {instead} |").unwrap();
            }
        }
    }
    page.push_str(
        "\n## Unsupported options\n\n| option | commands | reason | instead |\n|---|---|---|---|\n",
    );
    page.push_str(&refused);
    page.push_str(
        "\n## Options without effect\n\nmuster accepts these options, so that existing scripts keep working.\n\n",
    );
    page.push_str("| option | commands | reason |\n|---|---|---|\n");
    page.push_str(&accepted);
    compare("docker-compose.md", &page);
}

fn shown(command: &Command) -> impl Iterator<Item = &Command> {
    let below = command.get_subcommands();
    below.filter(|below| below.get_name() != "help" && !below.is_hide_set())
}

fn about(command: &Command) -> String {
    command.get_about().unwrap().to_string()
}

fn describe(page: &mut String, command: &Command, above: &str, level: usize) {
    let path = format!("{above} {}", command.get_name());
    write!(page, "\n{} {path}\n\n", "#".repeat(level)).unwrap();
    let text = command.get_long_about().map_or_else(|| about(command), ToString::to_string);
    let (first, rest) = text.split_once("\n\n").unwrap_or((&text, ""));
    page.push_str(&sentence(first));
    if !rest.is_empty() {
        write!(page, "\n\n{}", rest.trim_end()).unwrap();
    }
    let usage = command.clone().render_usage().to_string();
    let usage: Vec<&str> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
    write!(page, "\n\n```text\n{}\n```\n", usage.join("\n")).unwrap();
    let own = |arg: &&Arg| {
        let is_shared = ["Global options", "Project options"].map(Some);
        !is_shared.contains(&arg.get_help_heading())
            && !arg.is_hide_set()
            && !["help", "version"].contains(&arg.get_id().as_str())
    };
    let arguments: Vec<&Arg> = command.get_arguments().filter(own).collect();
    if !arguments.is_empty() {
        page.push('\n');
        table(page, "argument", arguments.into_iter());
    }
    if let Some(after) = command.get_after_help() {
        write!(page, "\n{}\n", after.to_string().trim_end()).unwrap();
    }
    let examples = muster_cli::help::examples(path.trim_start_matches("muster "));
    assert!(examples.is_some() || command.has_subcommands(), "`{path}` has no example");
    if let Some(examples) = examples {
        let mut lines = examples.lines().filter(|line| !line.starts_with('#'));
        assert!(lines.all(|line| line.starts_with(&path)), "wrong example for `{path}`");
        // The test of all examples in the docs checks that the parser accepts them.
        write!(page, "\n```\n{examples}\n```\n").unwrap();
    }
    for below in shown(command) {
        describe(page, below, &path, level + 1);
    }
}

fn table<'a>(page: &mut String, title: &str, arguments: impl Iterator<Item = &'a Arg>) {
    write!(page, "| {title} | meaning |\n|---|---|\n").unwrap();
    for argument in arguments {
        writeln!(page, "| {} | {} |", names(argument), cell(&meaning(argument))).unwrap();
    }
}

/// `` `-f`, `--file FILE` ``
fn names(argument: &Arg) -> String {
    let value = value(argument);
    let long = argument.get_long().map(|name| format!("--{name}"));
    let short = argument.get_short().map(|name| format!("-{name}"));
    let mut names: Vec<String> = short.into_iter().chain(long).collect();
    match names.last_mut() {
        Some(last) => last.push_str(&value),
        None => names.push(value.trim_start().to_owned()),
    }
    names.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ").replace('|', "\\|")
}

/// ` FILE`, or `[=YES]` where the value can be left out.
fn value(argument: &Arg) -> String {
    let count = argument.get_num_args().unwrap();
    if count.max_values() == 0 {
        return String::new();
    }
    let names = argument.get_value_names().unwrap_or_default();
    let names: Vec<&str> = names.iter().map(|name| name.as_str()).collect();
    let names = names.join(" ");
    match (argument.is_positional(), count.min_values()) {
        (false, 0) => format!("[={names}]"),
        (true, _) if count.max_values() > 1 => format!(" {names}..."),
        _ => format!(" {names}"),
    }
}

fn meaning(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help()).unwrap().to_string();
    // Some defaults are a part of the text, since they depend on the machine.
    let (help, annotations) =
        help.split_once(" [").map_or((&*help, ""), |(help, annotations)| (help, annotations));
    let (annotations, more) = annotations.split_once("\n\n").unwrap_or((annotations, ""));
    let mut parts: Vec<String> = help.split("\n\n").map(sentence).collect();
    parts.extend((!more.is_empty()).then(|| sentence(more)));
    let annotations =
        annotations.trim_end_matches(']').split("] [").filter(|part| !part.is_empty());
    parts.extend(annotations.map(|part| match part.split_once(": ") {
        Some(("env", name)) => format!("Variable: `{name}`."),
        Some(("default", value)) => format!("Default: {}.", literal(value)),
        _ => panic!("what is `{part}`?"),
    }));
    if argument.get_num_args().unwrap().max_values() > 0 {
        let known = argument.get_possible_values();
        let is_switch = known.iter().any(|value| value.get_name() == "true");
        let known = known.iter().filter(|value| !value.is_hide_set()).map(|value| {
            let help = value.get_help().map(|help| format!(" ({help})")).unwrap_or_default();
            format!("`{}`{help}", value.get_name())
        });
        let known: Vec<String> = known.collect();
        if !known.is_empty() && !is_switch {
            parts.push(format!("Values: {}.", known.join(", ")));
        }
        let defaults = argument.get_default_values().iter();
        parts.extend(defaults.map(|value| format!("Default: `{}`.", value.to_string_lossy())));
    }
    let variable = argument.get_env().map(|name| name.to_string_lossy());
    parts.extend(variable.map(|name| format!("Variable: `{name}`.")));
    parts.join(" ")
}

/// A default that is a word and not a description.
fn literal(value: &str) -> String {
    let is_literal = !value.contains(' ') && !value.contains('`');
    if is_literal { format!("`{value}`") } else { value.to_owned() }
}

/// Ends a text with a full stop. Help texts have none.
fn sentence(text: &str) -> String {
    let text = text.trim();
    if text.ends_with(['.', ':']) { text.to_owned() } else { format!("{text}.") }
}

/// A line break or a bar would end a cell.
fn cell(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
}
