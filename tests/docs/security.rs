//! SECURITY.md: each promise names a test that exists.

use std::fs;
use std::path::Path;

use crate::markdown::root;

fn read_sources(folder: &Path, all: &mut String) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            read_sources(&path, all);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            all.push_str(&fs::read_to_string(&path).unwrap());
        }
    }
}

#[test]
fn every_promise_names_a_test() {
    let mut sources = String::new();
    for folder in ["src", "dns", "tests"] {
        read_sources(&root().join(folder), &mut sources);
    }
    let page = fs::read_to_string(root().join("SECURITY.md")).unwrap();
    let promises = Vec::from_iter(page.lines().filter(|line| line.starts_with('|')).skip(2));
    assert!(!promises.is_empty(), "the threat model is gone");
    for promise in promises {
        let cell = promise.rsplit('|').nth(1).unwrap();
        for name in cell.split(',').map(|name| name.trim().trim_matches('`')) {
            let definition = format!("fn {name}() {{");
            assert!(sources.contains(&definition), "there is no test `{name}`: {promise}");
        }
    }
}
