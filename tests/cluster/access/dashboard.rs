//! The dashboard in a real browser. Runs the tests of `tests/dashboard/`.

use std::path::Path;
use std::process::Command;

use crate::support::{Cluster, MUSTER};
use crate::volumes::snapshots::RESTIC;

/// Has Playwright and axe-core. Created by `setup.sh`.
const PYTHON: &str = "target/dashboard-tools/bin/python";

/// Ends the tests if the browser hangs.
const TIMEOUT_SECONDS: &str = "900";

#[test]
fn dashboard_works_in_a_browser() {
    on_cluster("tests.dashboard.test_cluster", &["busybox:1"]);
}

#[test]
fn apps_are_created_edited_and_removed_in_a_browser() {
    on_cluster("tests.dashboard.test_apps", &["busybox:1"]);
}

#[test]
fn volumes_are_restored_moved_and_browsed_in_a_browser() {
    on_cluster("tests.dashboard.test_storage", &["busybox:1", RESTIC]);
}

#[test]
fn hosts_are_watched_and_drained_in_a_browser() {
    on_cluster("tests.dashboard.test_hosts", &["busybox:1"]);
}

#[test]
fn people_sign_in_with_gitea() {
    fetch_providers();
    on_cluster("tests.dashboard.test_sign_in.WithGitea", &[]);
}

#[test]
fn people_sign_in_with_oidc_provider_unless_its_tokens_are_wrong() {
    fetch_providers();
    on_cluster("tests.dashboard.test_sign_in.WithNode", &[]);
}

#[test]
fn new_cluster_gets_a_protected_gitea_and_a_second_person_in_a_browser() {
    fetch_providers();
    on_cluster("tests.dashboard.test_journey", &[RESTIC]);
}

#[test]
fn people_and_their_roles_are_managed_in_a_browser() {
    on_cluster("tests.dashboard.test_people", &["busybox:1"]);
}

#[test]
fn sites_are_added_in_a_browser() {
    on_cluster("tests.dashboard.test_sites", &["busybox:1"]);
}

#[test]
fn cluster_is_protected_in_a_browser_whose_figures_follow_a_failover() {
    on_cluster("tests.dashboard.test_setup", &["busybox:1", RESTIC]);
}

#[test]
fn earlier_logs_are_shown_and_downloaded_in_a_browser() {
    on_cluster("tests.dashboard.test_logs", &["busybox:1"]);
}

#[test]
fn page_shows_every_view_and_state_of_a_fake_agent() {
    unittest(&["tests.dashboard.test_page", "tests.dashboard.test_files"], &[]);
}

#[test]
fn page_shows_failed_backups_and_downloads_of_a_fake_agent() {
    unittest(&["tests.dashboard.test_backups"], &[]);
}

/// Downloads need the developer's proxy and certificates, which `unittest` leaves out.
fn fetch_providers() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let status = Command::new(root.join(PYTHON))
        .args(["-B", "-m", "tests.dashboard.providers"])
        .current_dir(root)
        .status()
        .expect("`make setup` has run");
    assert!(status.success(), "cannot fetch the providers; they need micromamba and npm");
}

fn on_cluster(module: &str, images: &[&str]) {
    let cluster = Cluster::with_images(2, images);
    unittest(&[module], &[("MUSTER_LAB_NAME", cluster.name())]);
}

fn unittest(modules: &[&str], variables: &[(&str, &str)]) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert!(root.join(PYTHON).exists(), "`{PYTHON}` is missing; run `make setup`");
    // Use the same environment as other lab commands: the developer's proxy or context must not apply.
    let kept = ["PATH", "HOME", "TMPDIR", "MUSTER_LAB_DIR", "MUSTER_SCREENSHOTS"];
    let output = Command::new("timeout")
        .args(["--kill-after=5", TIMEOUT_SECONDS, PYTHON])
        .args(["-B", "-m", "unittest", "-v"])
        .args(modules)
        .current_dir(root)
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| kept.iter().any(|kept| name == kept)))
        .env("MUSTER", MUSTER)
        .envs(variables.iter().copied())
        .output()
        .expect("`timeout` is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
