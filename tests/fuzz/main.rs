//! Inputs that fuzzing found, and bombs: each must end without a panic, and what its target promises
//! must hold.
//!
//! `found/<target>/*` are the inputs; a file's name says what was wrong. `make fuzz TARGET=load
//! SECONDS=60` looks for more.

use std::fs;
use std::path::{Path, PathBuf};

use muster::compose::fuzzing::TARGETS;
use muster::compose::{LoadOptions, load};
use muster::logic::Rng;

const WEB: &str = "services: {web: {image: a}}\n";

/// Loads a project of some files and expects the message that names the limit.
#[track_caller]
fn assert_refused(files: &[(&str, String)], expected: &str) {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(folder.path().join(name), text).unwrap();
    }
    let working_directory = folder.path().to_path_buf();
    let failed = load(&LoadOptions { working_directory, ..LoadOptions::default() });
    let failed = failed.map(|_| ()).expect_err(expected);
    let messages: Vec<&str> =
        failed.diagnostics.iter().map(|diagnostic| diagnostic.message.as_str()).collect();
    assert!(messages.iter().any(|one| one.contains(expected)), "{expected}: {messages:?}");
}

#[track_caller]
fn assert_file_refused(text: String, expected: &str) {
    assert_refused(&[("compose.yaml", text)], expected);
}

fn numbered(n: usize, line: impl Fn(usize) -> String) -> String {
    (0..n).map(line).collect()
}

#[test]
fn expansion_bomb_is_rejected() {
    let laughs = numbered(12, |i| {
        let all = format!("*a{i}, ").repeat(9);
        format!("x-a{0}: &a{0} [{all}]\n", i + 1)
    });
    assert_file_refused(
        format!("x-a: &a0 [x, x, x]\n{laughs}"),
        "expand this file to more than 100000",
    );
    let anchors = numbered(60, |i| format!("&a{i} ["));
    let nested = format!("x-a: {anchors}{}{}\n", "x,".repeat(5000), "]".repeat(60));
    assert_file_refused(nested, "expand this file to more than 100000");
    let merges = numbered(20, |i| {
        format!(
            "x-{0}: &m{0} {{<<: [*m{i}, *m{i}], a{0}: *m{i}, b{0}: *m{i}, c{0}: *m{i}}}\n",
            i + 1
        )
    });
    assert_file_refused(format!("x-0: &m0 {{k: v}}\n{merges}"), "expand this file");
    assert_file_refused(format!("x-a: {}\n", "[".repeat(10_000)), "nested more than 64 levels");
    let nested = numbered(200, |i| format!("{}a:\n", " ".repeat(i)));
    assert_file_refused(nested, "nested more than 64 levels");
    assert_file_refused(
        "services: &a {web: !reset {image: a, x: *a}}\n".to_owned(),
        "a block that contains it",
    );
}

#[test]
fn port_count_is_limited() {
    let ranges = numbered(60, |i| format!("\"10.0.0.{i}:1-65000:1-65000\","));
    let one = format!("services: {{web: {{image: a, ports: [{ranges}]}}}}\n");
    assert_file_refused(one, "more than 100000 ports in total");
    let each = numbered(60, |i| format!("  s{i}: {{image: a, ports: [1-65000]}}\n"));
    assert_file_refused(format!("services:\n{each}"), "more than 100000 ports in total");
    let last =
        "services: {a: {image: a, ports: [1-50000/udp]}, b: {image: a, ports: [1-50000, 1]}}\n";
    assert_file_refused(last.to_owned(), "more than 100000 ports in total");
}

#[test]
fn variable_expansion_is_bounded() {
    let nested = format!("{}x{}", "${A:-".repeat(5000), "}".repeat(5000));
    assert_file_refused(
        format!("services: {{web: {{image: \"{nested}\"}}}}\n"),
        "more than 64 levels",
    );
    let large =
        ("compose.yaml", format!("services: {{web: {{command: [{}]}}}}\n", "$A, ".repeat(600)));
    let env = (".env", format!("A={}\n", "x".repeat(500_000)));
    assert_refused(&[large, env], "larger than 24 MiB");
    let doubling = numbered(40, |i| format!("A{}=${{A{i}}}${{A{i}}}\n", i + 1));
    let env = (".env", format!("A0=0123456789\n{doubling}"));
    assert_refused(&[("compose.yaml", WEB.to_owned()), env], "longer than 1 MiB");
    let many = numbered(40, |i| format!("B{i}=$A\n"));
    let env = (".env", format!("A={}\n{many}", "x".repeat(500_000)));
    assert_refused(&[("compose.yaml", WEB.to_owned()), env], "larger than 16 MiB");
    let services = numbered(400, |i| format!("  s{i}: {{image: a, env_file: all.env}}\n"));
    let env = ("all.env", format!("A={}\n", "x".repeat(700_000)));
    assert_refused(&[("compose.yaml", format!("services:\n{services}")), env], "more than 64 MiB");
}

#[test]
fn include_and_extends_are_bounded() {
    let chain: Vec<(String, String)> = (0..20)
        .map(|i| (format!("f{i}.yaml"), format!("include: [f{}.yaml]\n{WEB}", i + 1)))
        .collect();
    let mut files: Vec<(&str, String)> =
        chain.iter().map(|(name, text)| (name.as_str(), text.clone())).collect();
    files.push(("compose.yaml", format!("include: [f0.yaml]\n{WEB}")));
    assert_refused(&files, "`include` is nested more than 16 levels deep");
    let circle = [
        ("compose.yaml", format!("include: [b.yaml]\n{WEB}")),
        ("b.yaml", format!("include: [compose.yaml]\n{WEB}")),
    ];
    assert_refused(&circle, "in a cycle: `compose.yaml` -> `b.yaml` -> `compose.yaml`");
    let fan = format!("include:\n{}{WEB}", "- b.yaml\n".repeat(1001));
    assert_refused(&[("compose.yaml", fan), ("b.yaml", WEB.to_owned())], "more than 1000 files");
    let fan = format!("include:\n{}{WEB}", "- b.yaml\n".repeat(20));
    let large = ("b.yaml", format!("{}{WEB}", "# a comment\n".repeat(300_000)));
    assert_refused(&[("compose.yaml", fan), large], "larger than 64 MiB");
    let chain = numbered(30, |i| format!("  s{}: {{extends: s{i}}}\n", i + 1));
    assert_file_refused(
        format!("services:\n  s0: {{image: a}}\n{chain}"),
        "more than 16 services extend",
    );
    let options = numbered(10_000, |i| format!("o{i}, "));
    let base = format!("services:\n  base: {{image: a, security_opt: [{options}]}}\n");
    let fan = numbered(300, |i| format!("  s{i}: {{extends: base}}\n"));
    assert_file_refused(format!("{base}{fan}"), "copies more than 400000 values");
    let steps = "{command: x}, ".repeat(300);
    let web = format!(
        "services: {{web: {{image: a, security_opt: [{options}], pre_start: [{steps}]}}}}\n"
    );
    assert_file_refused(web, "inherit more than 400000 values");
}

#[test]
fn service_and_message_counts_are_limited() {
    let services = numbered(10_001, |i| format!("  s{i}: {{image: a}}\n"));
    let message = "the project has 10001 services; the maximum is 10000";
    assert_file_refused(format!("services:\n{services}"), message);
    let unknown = numbered(5000, |i| format!("    imag{i}: a\n"));
    assert_file_refused(
        format!("services:\n  web:\n{unknown}"),
        "4900 more messages are not shown",
    );
    assert_file_refused(" ".repeat(17 * 1024 * 1024), "larger than 16 MiB");
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<PathBuf> = entries.filter(|path| path.is_file()).collect();
    files.sort();
    files
}

#[test]
fn past_fuzz_findings_stay_fixed() {
    let found = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/found");
    let all = TARGETS.into_iter().chain(muster::agent::fuzzing::TARGETS);
    let all = all.chain(muster::overlay::fuzzing::TARGETS).chain(muster_dns::fuzzing::TARGETS);
    let all = all.chain(muster::ingress::fuzzing::TARGETS);
    let all = all.chain(muster::translate::extensions::ingress::fuzzing::TARGETS);
    for (name, target) in all {
        let files = files(&found.join(name));
        assert!(!files.is_empty(), "`{name}` has no inputs");
        for file in files {
            let bytes = fs::read(&file).unwrap();
            let outcome = std::panic::catch_unwind(|| target(&bytes));
            assert!(outcome.is_ok(), "{}", file.display());
        }
    }
}

/// Mutates the stored inputs of the ingress and the label parsers, without the nightly compiler that `make fuzz` needs.
/// `MUSTER_MUTATIONS` sets the number of inputs for each target.
#[test]
fn mutated_paths_and_labels_keep_their_invariants() {
    const TOKENS: &[u8] = b"/.%;\\2efF5c`\"(){}[]!&|*@,=:_^$ \n";
    let found = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/found");
    let n_inputs = std::env::var("MUSTER_MUTATIONS").map_or(500, |text| text.parse().unwrap());
    let targets = muster::ingress::fuzzing::TARGETS.into_iter();
    for (name, target) in targets.chain(muster::translate::extensions::ingress::fuzzing::TARGETS) {
        let seeds: Vec<_> =
            files(&found.join(name)).iter().map(|file| fs::read(file).unwrap()).collect();
        let mut rng = Rng::new(1);
        let mut below = |bound: usize| usize::try_from(rng.below(bound as u64)).unwrap();
        for _ in 0..n_inputs {
            let seed = &seeds[below(seeds.len())];
            let mut input = seed.clone();
            for _ in 0..=below(8) {
                let (at, from) = (below(input.len() + 1), below(seed.len()));
                let replacement = match below(4) {
                    0 => seed[from..].iter().take(below(40)).copied().collect(),
                    1 => "é".into(),
                    _ => vec![TOKENS[below(TOKENS.len())]],
                };
                input.splice(at..input.len().min(at + below(3)), replacement);
            }
            let outcome = std::panic::catch_unwind(|| target(&input));
            assert!(outcome.is_ok(), "{name}: {:?}", String::from_utf8_lossy(&input));
        }
    }
}
