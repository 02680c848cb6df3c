//! Examples in the documentation: the parser accepts every `muster` command, and every Compose file can run.

use std::env;

use clap::Parser;
use clap::error::ErrorKind;
use muster::cli::Cli;
use muster::compose::{self, LoadOptions, render_all};
use muster::translate::Verdict;
use muster::translate::check::report;

use crate::markdown::{Block, Page, pages};

/// Languages of blocks that hold no commands.
const DATA_LANGUAGES: [&str; 4] = ["yaml", "json", "ini", "text"];

/// Returns the `muster` commands in a line of shell, each as its words.
fn commands(line: &str) -> Vec<Vec<String>> {
    let line = without_prompt(line);
    let mut found: Vec<Vec<String>> = Vec::new();
    let mut is_inside = false;
    let mut may_begin = true;
    for word in shell_split(line) {
        let is_end = matches!(word.as_str(), "|" | "&&" | "||" | ";" | "&")
            || word.starts_with(['<', '>'])
            || word.starts_with("2>");
        if is_end {
            (is_inside, may_begin) = (false, true);
        } else if is_inside {
            found.last_mut().unwrap().push(word);
        } else if may_begin && (word == "muster" || word.ends_with("/muster")) {
            found.push(vec!["muster".to_owned()]);
            is_inside = true;
        } else {
            // What may stand before a command: `sudo`, `ssh HOST`, `NAME=value`.
            may_begin = word == "sudo"
                || word == "ssh"
                || word.contains('=')
                || word.chars().all(|c| c.is_uppercase());
        }
    }
    found
}

/// Cuts off `host1$ ` or `host1# `.
fn without_prompt(line: &str) -> &str {
    let prompt = line.split_once(' ').filter(|(prompt, _)| {
        let name = prompt.trim_end_matches(['$', '#']);
        name.len() + 1 == prompt.len() && name.chars().all(char::is_alphanumeric)
    });
    prompt.map_or(line, |(_, command)| command)
}

/// Splits a line as a shell does, without expanding anything. A comment ends it.
fn shell_split(line: &str) -> Vec<String> {
    let mut args = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    for c in line.chars() {
        match (quote, c) {
            (Some(open), c) if c == open => quote = None,
            (None, '\'' | '"') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None, '#') if word.is_none() => break,
            (None, ' ') => args.extend(word.take()),
            (_, c) => word.get_or_insert_default().push(c),
        }
    }
    args.extend(word);
    args
}

/// Returns the commands of a block, each with its line. A backslash continues a line.
fn commands_of(block: &Block) -> Vec<(usize, Vec<String>)> {
    let mut all = Vec::new();
    let mut before = String::new();
    for (n, line) in (block.line..).zip(block.text.lines()) {
        before.push_str(line);
        match before.strip_suffix('\\').map(str::to_owned) {
            Some(start) => before = start,
            None => all.extend(commands(&std::mem::take(&mut before)).into_iter().map(|c| (n, c))),
        }
    }
    all
}

/// Returns what is wrong with a command.
fn usage_error(command: &[String]) -> Option<String> {
    let error = Cli::try_parse_from(command).err()?;
    let is_answer = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
    (!is_answer).then(|| error.to_string())
}

fn in_blocks(pages: &[Page]) -> Vec<(String, Vec<String>)> {
    let mut all = Vec::new();
    for page in pages {
        let shell =
            page.blocks.iter().filter(|block| !DATA_LANGUAGES.contains(&block.language.as_str()));
        for (line, command) in shell.flat_map(commands_of) {
            all.push((format!("{}:{line}", page.path.display()), command));
        }
    }
    all
}

#[test]
fn parser_accepts_every_command_in_an_example() {
    let all = in_blocks(&pages());
    assert!(all.len() >= 50, "only {} commands were found", all.len());
    let wrong = all.iter().filter_map(|(place, command)| {
        usage_error(command).map(|error| format!("{place}: {}\n{error}", command.join(" ")))
    });
    let wrong: Vec<String> = wrong.collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// In the text, arguments may be missing: `muster host forget` names the command.
#[test]
fn mentioned_commands_and_options_exist() {
    let mut wrong = Vec::new();
    for page in &pages() {
        for (line, text) in &page.prose {
            let code =
                text.split('`').skip(1).step_by(2).filter(|code| code.starts_with("muster "));
            for command in code.flat_map(commands) {
                // `muster COMMAND --help` stands for all of them.
                if command.get(1).is_none_or(|word| word.chars().all(char::is_uppercase)) {
                    continue;
                }
                let kind = Cli::try_parse_from(&command).err().map(|error| error.kind());
                if matches!(kind, Some(ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand)) {
                    wrong.push(format!("{}:{line}: {}", page.path.display(), command.join(" ")));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "unknown commands or options:\n{}", wrong.join("\n"));
}

/// Returns what is wrong with a Compose file.
fn problems(text: &str) -> Option<String> {
    let options = LoadOptions {
        files: vec!["-".into()],
        stdin: Some(text.as_bytes().to_vec()),
        project_name: Some("example".to_owned()),
        environment: ["DB_PASSWORD", "NPM_TOKEN"]
            .map(|name| (name.to_owned(), "example".to_owned()))
            .into(),
        working_directory: env::temp_dir(),
        ..LoadOptions::default()
    };
    match compose::load(&options) {
        Err(failed) => Some(render_all(&failed.diagnostics, false)),
        Ok(loaded) => {
            let rows = report(&loaded).into_iter();
            let refused = rows.filter(|row| row.note.verdict == Verdict::Refused);
            let refused: Vec<String> =
                refused.map(|row| format!("{}: {}", row.note.path, row.note.reason)).collect();
            (!refused.is_empty()).then(|| refused.join("\n"))
        }
    }
}

#[test]
fn every_compose_file_in_an_example_can_run() {
    let mut wrong = Vec::new();
    let mut n_files = 0;
    for page in &pages() {
        for block in page.blocks.iter().filter(|block| block.language == "yaml") {
            let is_whole = |line: &str| line.starts_with("services:") || line.starts_with("jobs:");
            if !block.text.lines().any(is_whole) {
                continue;
            }
            n_files += 1;
            let problems = problems(&block.text);
            let location = format!("{}:{}", page.path.display(), block.line);
            wrong.extend(problems.map(|problems| format!("{location}: {problems}")));
        }
    }
    assert!(n_files >= 10, "only {n_files} files were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn commands_are_extracted_from_shell_lines() {
    let check = |line: &str, expected: &[&str]| {
        let found: Vec<String> = commands(line).iter().map(|words| words.join(" ")).collect();
        assert_eq!(found, expected, "{line}");
    };
    check("host1$ sudo muster cluster init    # on the first host", &["muster cluster init"]);
    check("muster up && muster logs -f | less", &["muster up", "muster logs -f"]);
    check("ssh HOST muster cluster backup - >a.age", &["muster cluster backup -"]);
    check("A=b muster run web sh -c 'ls /srv'", &["muster run web sh -c ls /srv"]);
    check("apt-get install muster", &[]);
    check("muster exec -T db psql <dump.sql", &["muster exec -T db psql"]);
    assert!(usage_error(&["muster".to_owned(), "frobnicate".to_owned()]).is_some());
}
