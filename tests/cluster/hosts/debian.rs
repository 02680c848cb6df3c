//! A short pass of `make test-machines`: Debian with systemd and `ufw`, set up only by `muster host add`.

use std::process::Command;

use crate::support::{MUSTER, repository_file, skip};

#[test]
fn main_features_work_behind_ufw_and_after_a_reboot() {
    let system = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    if !system.lines().any(|line| line == "ID=debian") {
        return skip("the machines are built from this system's Debian mirror");
    }
    let mut tour = Command::new(repository_file("tests/machines/run.sh"));
    // Use a separate name, or this would tear down the machines of a concurrent `make test-machines`.
    tour.env("MUSTER_MACHINES_NAME", "short-tour");
    let status = tour.args(["ufw", MUSTER, "unit", "data", "reboot"]).status();
    assert!(status.expect("there is a shell").success(), "see the output for the step");
}
