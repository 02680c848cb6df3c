//! The only way for a test to end early because this machine lacks something that `make setup` cannot install.

use std::fs::File;
use std::io::Write;

/// `make test` prints it after the results, because test runners hide the output of tests that pass.
const LOG: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/skipped");

/// Records that the current test is skipped.
///
/// # Panics
/// In CI, where every test must run.
#[track_caller]
pub(crate) fn skip(reason: &str) {
    assert!(std::env::var_os("CI").is_none(), "CI must not skip tests: {reason}");
    let thread = std::thread::current();
    let line = format!("SKIPPED {}: {reason}\n", thread.name().unwrap_or_default());
    let mut log = File::options().create(true).append(true).open(LOG).expect("Cargo creates it");
    log.write_all(line.as_bytes()).expect("the log is writable");
    std::io::stderr().write_all(line.as_bytes()).expect("stderr is open");
}
