//! Creates the systemd unit of the agent. Follows the quoting rules of systemd.syntax(7) and
//! systemd.service(5).

use std::ffi::OsStr;
use std::fmt::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{LogFormatArg, RunArgs};
use crate::errors::CliError;
use muster_runtime::config::{AgentConfig, DEFAULT_DATA_DIR, DEFAULT_SOCKET, StateKeyChoice};

/// Returns the unit of an agent with these options. It has no sandbox: the agent controls Docker, so none could confine
/// it, and it would hide folders from it and break the programs of users that it runs.
///
/// # Errors
///
/// If systemd cannot run a binary at this path.
pub(crate) fn unit(program: &Path, agent: &RunArgs, socket: &Path) -> Result<String, CliError> {
    let is_special = |byte: &u8| byte.is_ascii_control() || b"'\"\\".contains(byte);
    if program.as_os_str().as_bytes().iter().any(is_special) {
        let message = format!("systemd cannot run `{}`", program.display());
        return Err(CliError::user(format!(
            "{message}: its path must not contain quotes, backslashes or control characters"
        ))
        .hint("move the binary, for example to `/usr/local/bin/muster`"));
    }
    let state = match agent.data_dir == Path::new(DEFAULT_DATA_DIR) {
        true => {
            "StateDirectory=muster\nStateDirectoryMode=0700\nConfigurationDirectory=muster\n\
             ConfigurationDirectoryMode=0700\n"
        }
        false => "",
    };
    let command = command(program, agent, socket);
    Ok(format!(
        "\
# Written by `muster agent install`.
[Unit]
Description=muster agent
After=network-online.target docker.service
Wants=network-online.target
# It outlives Docker's restarts, and is started however often it ends.
StartLimitIntervalSec=0

[Service]
Type=notify
NotifyAccess=main
ExecStart={command}
# Sets HOME for the programs that the agent runs.
User=root
Restart=always
RestartSec=1
# Restarts a stuck agent, but not one that is only slow. Containers keep running.
WatchdogSec=60
KillMode=process
TimeoutStartSec=120
TimeoutStopSec=15
LimitNOFILE=65536
# Makes glibc return large buffers to the kernel. By default, it raises this threshold and keeps them.
Environment=MALLOC_MMAP_THRESHOLD_=131072
# Busy containers must not starve it, or other hosts would consider this one dead.
# Within system.slice, it would compete with each of them, and its memory would not be protected.
Slice=-.slice
MemoryMin=64M
MemoryLow=192M
# Nice has no effect between cgroups once the CPU controller is enabled.
CPUWeight=1000
Nice=-10
OOMScoreAdjust=-500
{state}LockPersonality=yes
RestrictRealtime=yes

[Install]
WantedBy=multi-user.target
"
    ))
}

/// Returns the command line of the agent without default options.
fn command(program: &Path, agent: &RunArgs, socket: &Path) -> String {
    let usual = AgentConfig::default();
    let mut args = vec![quote(program.as_os_str(), Position::Program), "agent".to_owned()];
    let mut option = |name: &str, value: &OsStr| {
        if value.as_bytes().starts_with(b"-") {
            // Otherwise the value would be read as an option.
            let both = [name.as_bytes(), b"=", value.as_bytes()].concat();
            args.push(quote(OsStr::from_bytes(&both), Position::Argument));
        } else {
            args.extend([name.to_owned(), quote(value, Position::Argument)]);
        }
    };
    if socket != Path::new(DEFAULT_SOCKET) {
        option("--socket", absolute(socket).as_os_str());
    }
    if agent.data_dir != usual.data_dir {
        option("--data-dir", absolute(&agent.data_dir).as_os_str());
    }
    match key(agent) {
        StateKeyChoice::Default => {}
        StateKeyChoice::File(file) => option("--state-key", absolute(&file).as_os_str()),
        StateKeyChoice::None => option("--state-key", OsStr::new("none")),
    }
    if let Some(docker) = &agent.docker {
        option("--docker", OsStr::new(docker));
    }
    if agent.listen != usual.listen {
        option("--listen", OsStr::new(&agent.listen.to_string()));
    }
    if let Some(metrics) = &agent.metrics {
        option("--metrics", OsStr::new(&metrics.to_string()));
    }
    if agent.keep_images.0 != usual.keep_images {
        let seconds = |time: Duration| format!("{}s", time.as_secs());
        let time = agent.keep_images.0.map_or_else(|| "forever".to_owned(), seconds);
        option("--keep-images", OsStr::new(&time));
    }
    if agent.keep_logs != usual.keep_logs.age {
        option("--keep-logs", OsStr::new(&format!("{}s", agent.keep_logs.as_secs())));
    }
    if agent.keep_logs_size != usual.keep_logs.size {
        option("--keep-logs-size", OsStr::new(&agent.keep_logs_size.to_string()));
    }
    if agent.image_rate > 0 {
        option("--image-rate", OsStr::new(&agent.image_rate.to_string()));
    }
    match agent.log_format {
        LogFormatArg::Human => {}
        LogFormatArg::Json => option("--log-format", OsStr::new("json")),
    }
    if agent.no_port_mapping {
        args.push("--no-port-mapping".to_owned());
    }
    args.join(" ")
}

fn key(agent: &RunArgs) -> StateKeyChoice {
    agent.state_key.as_deref().map(StateKeyChoice::from).unwrap_or_default()
}

/// Makes a path absolute, because the service has another working directory.
pub(crate) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// Position of a word in a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Position {
    /// The binary. systemd does not expand variables in it.
    Program,
    Argument,
}

/// Quotes a text for a unit.
fn quote(text: &OsStr, position: Position) -> String {
    let mut word = String::new();
    for part in text.as_bytes().utf8_chunks() {
        for letter in part.valid().chars() {
            match letter {
                '%' => word.push_str("%%"),
                '$' if position == Position::Argument => word.push_str("$$"),
                '"' | '\\' => word.extend(['\\', letter]),
                ' '..='~' => word.push(letter),
                _ if letter.is_alphanumeric() => word.push(letter),
                // Some of these characters are not allowed in a unit.
                _ => add_bytes(&mut word, letter.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        add_bytes(&mut word, part.invalid());
    }
    let is_plain = |c: char| c.is_alphanumeric() || "/._-:[]@=,+%".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) { word } else { format!("\"{word}\"") }
}

fn add_bytes(word: &mut String, bytes: &[u8]) {
    for byte in bytes {
        write!(word, "\\x{byte:02x}").expect("writing to a string cannot fail");
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::os::unix::ffi::OsStringExt;
    use std::process::Command;

    use clap::Parser;
    use proptest::prelude::*;

    use super::*;
    use crate::Cli;

    /// What systemd runs, by systemd.syntax(7) and systemd.service(5).
    fn parse_exec_start(unit: &str) -> Vec<OsString> {
        let commands: Vec<&str> =
            unit.lines().filter_map(|line| line.strip_prefix("ExecStart=")).collect();
        let [line] = commands.as_slice() else { panic!("{unit}") };
        let mut letters = line.bytes().peekable();
        let mut args = Vec::new();
        while letters.peek().is_some() {
            let (mut word, mut quote) = (Vec::new(), None);
            while let Some(letter) = letters.next() {
                match letter {
                    b' ' if quote.is_none() => break,
                    b'"' | b'\'' if quote.is_none() => quote = Some(letter),
                    _ if quote == Some(letter) => quote = None,
                    b'\\' => match letters.next() {
                        Some(b'x') => {
                            let digits = [letters.next().unwrap(), letters.next().unwrap()];
                            let digits = std::str::from_utf8(&digits).unwrap();
                            word.push(u8::from_str_radix(digits, 16).unwrap());
                        }
                        Some(escaped @ (b'\\' | b'"')) => word.push(escaped),
                        other => panic!("{other:?} after a backslash: {line}"),
                    },
                    b'%' => {
                        assert_eq!(letters.next(), Some(b'%'), "a specifier: {line}");
                        word.push(b'%');
                    }
                    b'$' if !args.is_empty() => {
                        assert_eq!(letters.next(), Some(b'$'), "a variable: {line}");
                        word.push(b'$');
                    }
                    _ => word.push(letter),
                }
            }
            assert_eq!(quote, None, "an open quote: {line}");
            args.push(OsString::from_vec(word));
        }
        args
    }

    fn parsed(args: &[OsString]) -> (RunArgs, Option<PathBuf>) {
        let cli = Cli::try_parse_from(args).unwrap_or_else(|error| panic!("{args:?}: {error}"));
        let crate::Command::Agent(agent) = cli.command else { panic!("{args:?}") };
        (agent.run, cli.global.socket)
    }

    /// Letters that mean something to systemd, and any others.
    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        let special = prop::sample::select(b" \t\n'\"\\%$;#{}-@x\x7f\xff".to_vec());
        prop::collection::vec(prop_oneof![special, 1..=255_u8], 1..12)
    }

    proptest! {
        #[test]
        fn unit_command_line_round_trips(
            program in bytes(),
            data in bytes(),
            socket in bytes(),
            docker in any::<String>(),
        ) {
            let path = |bytes: Vec<u8>| {
                let path = OsString::from_vec([b"/", bytes.as_slice()].concat());
                absolute(Path::new(&path)).into_os_string()
            };
            let program = path(program);
            let docker = docker.replace('\0', "");
            let (data, socket) = (path(data), path(socket));
            let options =
                [("--data-dir=", data), ("--socket=", socket), ("--docker=", docker.into())];
            let args = [program.clone(), "agent".into(), "--log-format=json".into()];
            let options = options.map(|(name, value)| {
                let mut both = OsString::from(name);
                both.push(value);
                both
            });
            let expected = parsed(&args.into_iter().chain(options).collect::<Vec<_>>());
            let socket = expected.1.clone().expect("it was given");
            let Ok(unit) = unit(Path::new(&program), &expected.0, &socket) else {
                let is_special = |byte: &u8| byte.is_ascii_control() || b"'\"\\".contains(byte);
                prop_assert!(program.as_bytes().iter().any(is_special));
                return Ok(());
            };
            let read = parse_exec_start(&unit);
            prop_assert_eq!(&read[0], &program);
            prop_assert_eq!(format!("{:?}", parsed(&read)), format!("{expected:?}"));
        }
    }

    /// The same by systemd itself, where it can be had.
    #[test]
    fn systemd_accepts_the_unit() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("muster.service");
        let check = |program: &str, docker: &str| {
            let program = folder.path().join(program);
            std::os::unix::fs::symlink("/bin/sh", &program).unwrap();
            let args = ["muster", "agent", "--docker"].map(OsString::from);
            let (agent, _) = parsed(&[&args[..], &[OsString::from(docker)]].concat());
            let unit = unit(&program, &agent, Path::new("/run/a b")).unwrap();
            std::fs::write(&file, unit).unwrap();
            Command::new("systemd-analyze").args(["verify", "--man=no"]).arg(&file).output()
        };
        for (program, docker) in [("a b", ""), ("50% $HOME {é}", "\u{fdd0}\n\";%n"), ("a;#", "\\")]
        {
            let Ok(output) = check(program, docker) else { return };
            let stderr = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success() && stderr.is_empty(), "{program}: {stderr}");
        }
    }
}
