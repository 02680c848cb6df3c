//! Real hosts with this version continue from the data that the releases wrote. The scripts and the recorded disks are
//! in `tests/compat`, so no release has to be built.

use std::process::Command;

use crate::support::{MUSTER, Slot, repository_file};

#[track_caller]
fn check(script: &str, release: &str) {
    let slot = Slot::take();
    let mut script = Command::new(repository_file(&format!("tests/compat/{script}")));
    let status = script.args([release, MUSTER]).env("MUSTER_LAB_NAME", &slot.name).status();
    assert!(status.expect("it is executable").success(), "see its output");
}

#[test]
fn standby_copy_and_backup_of_1daf47a_are_restored() {
    check("restore.sh", "1daf47a");
}

#[test]
fn standby_copy_and_backup_of_3e3677f_are_restored() {
    check("restore.sh", "3e3677f");
}

#[test]
fn moved_shared_and_taken_over_data_of_3e3677f_stays_usable() {
    check("data/resume.sh", "3e3677f");
}
