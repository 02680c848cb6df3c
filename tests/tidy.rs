//! Rules that a compiler cannot check: what `logic` may use, where tasks start, and how large files and crates may be.
//! Reads the source as text.

#[path = "tidy/cycles.rs"]
mod cycles;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Lines of a file that are neither blank nor tests.
const LINES_MAX: usize = 400;

/// Lines of a crate that are neither blank nor tests.
const CRATE_LINES_MAX: usize = 35_000;

/// The crates that `muster` re-exports. Each of their public paths is a promise, so the list never grows.
const RE_EXPORTED: &str = "agent api cli compose dashboard docker doctor ingress kubernetes logic model \
                           network runtime swarm translate";

/// Files that may be longer, each with its reason. A file that is no longer too long must leave the list.
const LONG_FILES: &[(&str, &str)] = &[
    ("src/reconcile/lib.rs", "the diff of one host is one table of cases"),
    ("src/gossip/membership.rs", "one state machine; its handlers share every field"),
    ("src/logic/plan.rs", "one pure function and the steps of it, read top down"),
    ("src/swarm/transport.rs", "one table of peers and all that changes it"),
];

/// Files that may all need each other, directly or not.
const CYCLE_MAX: usize = 3;

/// What makes a decision depend on more than its arguments, or on the order of a hash.
const FORBIDDEN_IN_LOGIC: &[&str] = &[
    "tokio",
    "Instant",
    "SystemTime",
    "HashMap",
    "HashSet",
    "rand",
    "async",
    "await",
    "Mutex",
    "RwLock",
    "thread",
    "std::fs",
    "std::env",
    "std::process",
    "std::io",
    "TcpStream",
    "UdpSocket",
    "ZonedDateTime::now",
    "Timestamp::now",
    "TimeZone::system",
];

/// Words that start a task or a thread.
const SPAWN_CALLS: &[&str] =
    &["tokio::spawn", "task::spawn", "spawn_blocking", "spawn_local", "thread::spawn", "JoinSet"];

/// Where that is right, each with its reason.
const MAY_SPAWN: &[(&str, &str)] = &[
    ("src/docker/api/read_ahead.rs", "the task ends when its stream is dropped"),
    (
        "src/agent/volumes/backups/changes.rs",
        "the thread ends with its connection, which a guard closes",
    ),
    ("src/runtime/supervisor.rs", "it is what the rule sends everyone to"),
    (
        "src/agent/event_loop/effect_queue.rs",
        "one write to disk at a time, awaited before the next",
    ),
    ("src/witness/folder.rs", "one thread at a time, which a hung mount may block forever"),
    ("src/ingress/", "a process of its own, which ends with its last connection"),
    ("src/docker_api/", "a process of its own; each task ends with its connection"),
    ("dns/src/", "a crate of its own; its sets end with the server that owns them"),
];

/// Files with an asynchronous lock, each with its reason. Clippy keeps all other locks from being held across an await.
const ASYNC_LOCKS: &[(&str, &str)] = &[
    ("src/agent/volumes/standby/sync/sender.rs", "settings are not written after their removal"),
    ("src/storage/known_data.rs", "a check that hangs on one disk holds up no other"),
    ("src/storage/pauses.rs", "`exec` and other copies wait until a pause is over"),
    ("src/storage/start_gate.rs", "a volume is not swapped while Docker starts a container"),
];

/// The only tests that CI does not run, by the start of their names.
const IGNORED: &[(&str, &str)] = &[
    ("scale_", "they take many minutes: `make scale`"),
    ("measure_", "they print figures and check nothing: `make bench`"),
    ("weigh_", "other tests run them in a process of their own, to measure its memory"),
    ("plan_of_one_size", "`measure_plans` runs it in a process of its own"),
];

/// The only place that prints.
const PRINTER: &str = "src/cli/ui/printer";

/// A source file without comments and tests.
struct Source {
    path: String,
    text: String,
    /// Number and code of each line that is neither comment nor test.
    code: Vec<(usize, String)>,
    /// Number of lines that are neither blank nor tests.
    n_lines: usize,
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn files(folder: &str, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(root().join(folder)).into_iter().flatten().flatten() {
        let path = entry.path();
        let relative = path.strip_prefix(root()).expect("below the root").to_owned();
        if path.is_dir() {
            files(&relative.to_string_lossy(), found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(relative);
        }
    }
}

fn sources(folders: &[&str]) -> Vec<Source> {
    let mut paths = Vec::new();
    for folder in folders {
        files(folder, &mut paths);
    }
    assert!(!paths.is_empty(), "there is source in {folders:?}");
    paths.sort();
    paths.iter().map(|path| Source::read(path)).collect()
}

impl Source {
    fn read(path: &Path) -> Self {
        let text = fs::read_to_string(root().join(path)).expect("source is text");
        let path = path.to_string_lossy().into_owned();
        let is_test = path.contains("/tests/") || path.ends_with("/tests.rs");
        let lines: Vec<&str> = text.lines().collect();
        let lines = &lines[..if is_test { 0 } else { before_tests(&lines) }];
        let n_lines = lines.iter().filter(|line| !line.trim().is_empty()).count();
        let code = lines.iter().enumerate();
        let code = code.map(|(n, line)| (n + 1, uncommented(line).to_owned()));
        let code = code.filter(|(_, line)| !line.trim().is_empty()).collect();
        Self { path, text, code, n_lines }
    }

    /// Lines of code that hold a word.
    fn lines_with(&self, word: &str) -> Vec<String> {
        let lines = self.code.iter().filter(|(_, line)| has_word(line, word));
        lines.map(|(n, line)| format!("{}:{n}: {}", self.path, line.trim())).collect()
    }

    fn is_in(&self, places: &[&str]) -> bool {
        places.iter().any(|prefix| self.path.starts_with(prefix))
    }
}

/// The number of lines before `#[cfg(test)] mod … {`, which ends a file.
fn before_tests(lines: &[&str]) -> usize {
    let begin = lines.windows(2).position(|pair| {
        pair[0].starts_with("#[cfg(test)]") && pair[1].starts_with("mod ") && pair[1].ends_with('{')
    });
    begin.unwrap_or(lines.len())
}

fn uncommented(line: &str) -> &str {
    // `://` is an address in a string.
    let starts = line.match_indices("//").find(|(at, _)| !line[..*at].ends_with(':'));
    starts.map_or(line, |(at, _)| &line[..at])
}

/// Whether `word` is there as a whole word.
fn has_word(line: &str, word: &str) -> bool {
    let is_part = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
    line.match_indices(word).any(|(at, _)| {
        !is_part(line[..at].chars().next_back()) && !is_part(line[at + word.len()..].chars().next())
    })
}

#[track_caller]
fn assert_none(what: &str, found: Vec<String>) {
    assert!(found.is_empty(), "{what}:\n{}", found.join("\n"));
}

#[test]
fn scanner_recognizes_words_and_comments() {
    assert!(has_word("let a: Instant = now;", "Instant"));
    assert!(!has_word("let a: InstantLike = now;", "Instant"));
    assert_eq!(uncommented("a(); // tokio::spawn"), "a(); ");
    assert_eq!(uncommented("\"unix:///run\""), "\"unix:///run\"");
    assert_eq!(before_tests(&["fn a() {}", "#[cfg(test)]", "mod tests {", "}"]), 1);
}

#[test]
fn every_file_has_a_module_doc() {
    let silent = sources(&["src", "dns", "tests", "benches"]).into_iter();
    let silent = silent.filter(|source| !source.text.starts_with("//! "));
    assert_none(
        "files without `//!` in the first line",
        silent.map(|source| source.path).collect(),
    );
}

#[test]
fn logic_has_no_side_effects() {
    let mut found = Vec::new();
    for source in sources(&["src/data", "src/gossip", "src/logic", "src/reconcile"]) {
        for word in FORBIDDEN_IN_LOGIC {
            found.extend(source.lines_with(word));
        }
    }
    assert_none("the pure crates may not use this", found);
}

#[test]
fn dns_does_not_depend_on_muster() {
    let found: Vec<String> =
        sources(&["dns/src"]).iter().flat_map(|source| source.lines_with("muster")).collect();
    assert_none("`dns` stands alone", found);
    let manifest = fs::read_to_string(root().join("dns/Cargo.toml")).expect("it is there");
    assert!(!manifest.contains("path ="), "`dns` depends on nothing of ours");
}

#[test]
fn tasks_are_started_by_the_supervisor() {
    let mut found = Vec::new();
    for source in sources(&["src", "dns/src"]) {
        if MAY_SPAWN.iter().any(|(place, _)| source.path.starts_with(place)) {
            continue;
        }
        for word in SPAWN_CALLS {
            // Blocking work that is awaited where it is started is no task.
            let lines = source.lines_with(word).into_iter();
            found.extend(
                lines.filter(|line| !(line.contains("spawn_blocking") && line.contains(".await"))),
            );
        }
    }
    assert_none("spawn through `Supervisor`, or give a reason in tests/tidy.rs", found);
}

#[test]
fn asynchronous_locks_are_listed() {
    let is_lock = |line: &str| {
        line.contains("tokio::sync::") && ["Mutex", "RwLock"].iter().any(|it| has_word(line, it))
    };
    let sources = sources(&["src", "dns/src"]);
    let found = sources.iter().filter(|source| source.code.iter().any(|(_, line)| is_lock(line)));
    let found: Vec<&str> = found.map(|source| source.path.as_str()).collect();
    assert_eq!(found, ASYNC_LOCKS.iter().map(|(path, _)| *path).collect::<Vec<_>>());
}

#[test]
fn ignored_tests_are_listed() {
    let mut names = Vec::new();
    for source in sources(&["src", "dns", "tests"]) {
        let mut lines = source.text.lines().map(str::trim_start);
        while lines.any(|line| line.starts_with("#[ignore")) {
            let name = lines.find_map(|line| line.split_once("fn ")).expect("a test follows").1;
            names.push(name.to_owned());
        }
    }
    let is_unused = |start: &&str| !names.iter().any(|name| name.starts_with(start));
    let unused = IGNORED.iter().map(|(start, _)| *start).filter(is_unused);
    assert_none("no longer ignored; take it off the list", unused.map(str::to_owned).collect());
    names.retain(|name| !IGNORED.iter().any(|(start, _)| name.starts_with(start)));
    assert_none("run it in CI, or give a reason in tests/tidy.rs", names);
}

#[test]
fn tests_only_skip_through_the_shared_function() {
    let is_skip = |line: &&str| line.to_lowercase().contains(concat!("\"skip", "ped:"));
    let mut found = Vec::new();
    for source in sources(&["src", "dns", "tests"]) {
        let lines = source.text.lines().filter(is_skip);
        found.extend(lines.map(|line| format!("{}: {}", source.path, line.trim())));
    }
    assert_none("call `skip` of tests/support/skip.rs, which fails in CI", found);
}

#[test]
fn only_the_printer_prints() {
    let mut found = Vec::new();
    for source in sources(&["src", "dns/src"]) {
        if source.is_in(&[PRINTER]) {
            continue;
        }
        for word in ["println!", "eprintln!", "print!", "eprint!", "dbg!"] {
            let lines = source.code.iter().filter(|(_, line)| line.trim_start().starts_with(word));
            found.extend(lines.map(|(n, line)| format!("{}:{n}: {}", source.path, line.trim())));
        }
    }
    assert_none("printed outside `cli::ui::printer`", found);
}

#[test]
fn long_files_are_listed_with_a_reason() {
    let reasons: BTreeMap<&str, &str> = LONG_FILES.iter().copied().collect();
    let mut found = Vec::new();
    let mut long = BTreeSet::new();
    for source in sources(&["src", "dns/src"]) {
        let n_lines = source.n_lines;
        if n_lines <= LINES_MAX {
            continue;
        }
        if !reasons.contains_key(source.path.as_str()) {
            found.push(format!("{}: {n_lines} lines, at most {LINES_MAX}", source.path));
        }
        long.insert(source.path);
    }
    assert_none("split along a real seam, or give a reason in tests/tidy.rs", found);
    let stale: Vec<String> = reasons
        .keys()
        .filter(|path| !long.contains(**path))
        .map(|path| (*path).to_owned())
        .collect();
    assert_none("no longer long; take it off the list", stale);
}

#[test]
fn crates_stay_within_the_line_limit() {
    let mut sizes: BTreeMap<PathBuf, usize> = BTreeMap::new();
    for Source { path, n_lines, .. } in sources(&["src", "dns"]) {
        let is_crate = |folder: &&Path| root().join(folder).join("Cargo.toml").is_file();
        let folder = Path::new(&path).ancestors().find(is_crate).expect("it is in a crate");
        *sizes.entry(folder.to_owned()).or_default() += n_lines;
    }
    sizes.retain(|_, n_lines| *n_lines > CRATE_LINES_MAX);
    assert!(sizes.is_empty(), "more than {CRATE_LINES_MAX} lines; split along a seam: {sizes:?}");
}

#[test]
fn library_re_exports_no_new_crate() {
    let code = Source::read(Path::new("src/lib.rs")).code;
    let words = code.iter().flat_map(|(_, line)| line.split([' ', ':', '{', ',', ';']));
    let found: BTreeSet<&str> = words.filter_map(|word| word.strip_prefix("muster_")).collect();
    assert_eq!(found, RE_EXPORTED.split_whitespace().collect());
}

#[test]
fn dependency_cycles_stay_small() {
    let manifests = ["Cargo.toml", "dns/Cargo.toml"].map(PathBuf::from).into_iter();
    let layers = fs::read_dir(root().join("src")).expect("it is there").flatten();
    let layers = layers.map(|entry| Path::new("src").join(entry.file_name()).join("Cargo.toml"));
    let mut found = Vec::new();
    for manifest in manifests.chain(layers).filter(|path| root().join(path).is_file()) {
        let folder = manifest.parent().expect("it is in a folder");
        let files = ["lib.rs", "src/lib.rs"].map(|file| folder.join(file));
        let file = files.iter().find(|file| root().join(file).is_file()).expect("it has a root");
        let modules = cycles::Crate::read(&file.to_string_lossy());
        let cycles = modules.cycles();
        let large = cycles.iter().filter(|cycle| cycle.len() > CYCLE_MAX);
        found.extend(large.map(|cycle| format!("{} files: {}", cycle.len(), cycle.join(" "))));
    }
    assert_none("files that all need each other; move what they share to a file of its own", found);
}

#[test]
fn every_example_is_documented() {
    let mut n_examples = 0;
    for entry in fs::read_dir(root().join("compose-examples")).expect("it is there").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        assert!(entry.path().join("compose.yaml").is_file(), "`{name}` has a compose.yaml");
        let readme = fs::read_to_string(entry.path().join("README.md")).unwrap_or_default();
        assert!(readme.starts_with(&format!("# {name}\n")), "the README of `{name}` has its name");
        assert!(readme.contains("muster up"), "the README of `{name}` says how to run it");
        n_examples += 1;
    }
    assert!(n_examples >= 3, "{n_examples} examples");
}

/// Which rows of the fault matrix a test is named after.
fn rows_of(name: &str) -> Vec<&str> {
    let parts = name.strip_prefix("row_").map(|rest| rest.split('_')).into_iter().flatten();
    parts.take_while(|part| part.len() == 2 && part.parse::<u8>().is_ok()).collect()
}

#[test]
fn fault_matrix_and_its_tests_agree() {
    let mut found: BTreeMap<String, BTreeSet<char>> = BTreeMap::new();
    let mut paths = Vec::new();
    for folder in ["src", "dns", "tests"] {
        files(folder, &mut paths);
    }
    for path in paths {
        let kind = if path.starts_with("tests/sim") {
            'S'
        } else if path.starts_with("tests/cluster") {
            'H'
        } else {
            'U'
        };
        let text = fs::read_to_string(root().join(path)).expect("it is text");
        let names = text.lines().filter_map(|line| line.trim_start().split("fn row_").nth(1));
        for name in names {
            let name = format!("row_{name}");
            for row in rows_of(&name) {
                found.entry(row.to_owned()).or_default().insert(kind);
            }
        }
    }
    let page = fs::read_to_string(root().join("tests/FAULTS.md")).expect("it is there");
    let cells = |line: &str| -> Vec<String> {
        line.split('|').map(|cell| cell.trim().to_owned()).collect()
    };
    let listed: BTreeMap<String, BTreeSet<char>> = page
        .lines()
        .map(cells)
        .filter(|cells| cells.len() == 6 && cells[1].parse::<u8>().is_ok())
        .map(|cells| (cells[1].clone(), cells[4].chars().filter(|c| *c != ' ').collect()))
        .collect();
    assert!(listed.len() >= 30, "the table was not read");
    assert_eq!(listed, found);
}
