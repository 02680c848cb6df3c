//! The commands and options of Docker Compose, read from its help. `options.tsv` stores them for tests that run without
//! Docker Compose: one line each, with the command, the long and the short name.

use std::path::Path;
use std::process::Command;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/parity/options.tsv");

/// Returns how `options.tsv` differs from the help. With `MUSTER_BLESS=1`, updates the file instead.
pub(crate) fn outdated(oracle: &Path) -> Option<String> {
    let documented = from_help(oracle);
    if std::env::var_os("MUSTER_BLESS").is_some() {
        std::fs::write(FILE, &documented).unwrap();
    }
    let kept = std::fs::read_to_string(FILE).unwrap_or_default();
    let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
    let (documented, kept) = (lines(&documented), lines(&kept));
    let new = documented.iter().filter(|line| !kept.contains(line)).map(|line| format!("+ {line}"));
    let gone =
        kept.iter().filter(|line| !documented.contains(line)).map(|line| format!("- {line}"));
    let all: Vec<String> = new.chain(gone).collect();
    (!all.is_empty())
        .then(|| format!("options.tsv differs; update it with MUSTER_BLESS=1:\n{}", all.join("\n")))
}

fn from_help(oracle: &Path) -> String {
    let root = help(oracle, None);
    let mut text = options("", &root);
    let mut commands: Vec<&str> = Vec::new();
    let mut is_list = false;
    for line in root.lines() {
        is_list = line.ends_with("Commands:") || is_list && line.starts_with("  ");
        commands
            .extend(line.split_whitespace().next().filter(|_| is_list && line.starts_with("  ")));
    }
    commands.sort_unstable();
    for command in commands {
        text.push_str(&format!("{command}\t\t\n"));
        text.push_str(&options(command, &help(oracle, Some(command))));
    }
    text
}

fn help(oracle: &Path, command: Option<&str>) -> String {
    let output = Command::new(oracle).args(command).arg("--help").output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// Reads lines such as `  -q, --quiet   Only display IDs`.
fn options(command: &str, help: &str) -> String {
    let mut text = String::new();
    for line in help.lines() {
        let indent = line.len() - line.trim_start().len();
        let mut words = line.split_whitespace().peekable();
        let short = words.next_if(|word| word.starts_with('-') && word.ends_with(','));
        let long = words.next().and_then(|word| word.strip_prefix("--"));
        // Lines with more indentation continue a description.
        let Some(long) = long.filter(|_| indent <= 6) else { continue };
        let short = short.map(|short| short.trim_matches(['-', ','])).unwrap_or_default();
        text.push_str(&format!("{command}\t{long}\t{short}\n"));
    }
    text
}
