//! Runs the quick cases on a real Kubernetes. `make export-check` runs all: see README.md beside this file.

#[path = "../support/skip.rs"]
mod skip;

use std::process::Command;

/// Exit code of `tests/lab/kubernetes.sh` without the programs from conda-forge.
const NO_TOOLS: i32 = 77;

#[test]
fn exports_run_on_kubernetes() {
    let mut cases = Command::new("python3");
    cases.current_dir(env!("CARGO_MANIFEST_DIR")).env("MUSTER", env!("CARGO_BIN_EXE_muster"));
    cases.args(["-B", "-m", "tests.kubernetes.live", "--quick"]);
    let status = cases.status().expect("there is Python");
    if status.code() == Some(NO_TOOLS) {
        return skip::skip("Kubernetes is missing; install micromamba, which fetches it");
    }
    assert!(status.success(), "a case failed: see above");
}
