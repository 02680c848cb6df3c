//! Runs `make behave` on the files in `cases` and the sequences in `lifecycle/cases.txt`: see README.md beside this file.

#[path = "../support/skip.rs"]
mod skip;

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Exit code of `tests/behave` without Docker Compose.
const NO_COMPOSE: i32 = 77;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/behave")
}

fn behave(args: impl IntoIterator<Item: AsRef<OsStr>>) {
    let mut behave = Command::new("python3");
    behave.arg("-B").arg(folder()).args(["--muster", env!("CARGO_BIN_EXE_muster")]).args(args);
    let status = behave.status().expect("there is Python");
    if status.code() == Some(NO_COMPOSE) {
        return skip::skip("Docker Compose is missing; install micromamba, which fetches it");
    }
    assert!(status.success(), "not as under Docker Compose: see above");
}

#[test]
fn services_behave_as_under_docker_compose() {
    let cases = std::fs::read_dir(folder().join("cases")).expect("it is there").flatten();
    let mut cases: Vec<_> = cases.map(|entry| entry.path()).filter(|path| path.is_file()).collect();
    cases.sort();
    behave(cases);
}

#[test]
fn lifecycles_are_no_worse_than_under_docker_compose() {
    behave(["--target", "lifecycle"]);
}
