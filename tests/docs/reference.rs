//! Reference pages: what the program can do is what they list.

use std::collections::BTreeSet;
use std::fs;

use crate::markdown::root;

/// Compares a generated page with the one in `docs/reference`. `MUSTER_BLESS=1` writes it.
#[track_caller]
pub(crate) fn compare(name: &str, page: &str) {
    let path = root().join("docs/reference").join(name);
    if std::env::var_os("MUSTER_BLESS").is_some() {
        fs::write(&path, page).unwrap();
    }
    let written = fs::read_to_string(&path).unwrap_or_default();
    assert!(written == page, "docs/reference/{name} is out of date: run `make docs`");
}

/// Checks that a page lists everything that begins with `start` in a string of these source files, tests excluded.
#[track_caller]
fn lists_all(page: &str, files: &[&str], start: &str) {
    let mut found = BTreeSet::new();
    for file in files {
        let text = fs::read_to_string(root().join(file)).unwrap();
        let text = text.split("#[cfg(test)]").next().unwrap();
        let strings = text.split('"').filter(|part| part.starts_with(start));
        found.extend(strings.filter(|part| !part.contains(char::is_whitespace)).map(str::to_owned));
    }
    assert!(!found.is_empty(), "`{start}…` is not in {files:?}");
    let text = fs::read_to_string(root().join("docs/reference").join(page)).unwrap();
    let cells = text.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let listed: BTreeSet<&str> =
        cells.map(|code| code.rsplit(' ').next().unwrap_or_default()).collect();
    found.retain(|name| !listed.contains(name.as_str()));
    assert!(found.is_empty(), "not in docs/reference/{page}: {found:?}");
}

#[test]
fn metrics_page_lists_every_metric() {
    let parts = fs::read_dir(root().join("src/monitoring/metrics")).unwrap();
    let parts = parts.map(|file| file.unwrap().path()).filter(|path| !path.ends_with("tests.rs"));
    let parts: Vec<_> = parts.collect();
    let parts = parts.iter().map(|path| path.to_str().unwrap());
    let files: Vec<&str> = parts.chain(["src/monitoring/metrics.rs"]).collect();
    lists_all("metrics.md", &files, "muster_");
    lists_all("metrics.md", &files, "process_");
}

/// These are not declared with `endpoints!`, so src/api/reference.rs lists them by hand.
#[test]
fn api_page_lists_every_dashboard_route() {
    lists_all("api.md", &["src/dashboard/routes.rs"], "/v1/");
}
