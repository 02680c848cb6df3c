//! The dashboard in a real browser. Forms a cluster and runs the tests of `tests/dashboard/` on it.

use std::path::Path;
use std::process::Command;

use crate::cluster::{Cluster, MUSTER};

/// Has Playwright and axe-core. Created by `setup.sh`.
const PYTHON: &str = "target/dashboard-tools/bin/python";

/// Ends the tests if the browser hangs.
const SECONDS_MAX: &str = "900";

#[test]
fn people_use_the_dashboard_in_a_browser() {
    let Some(cluster) = Cluster::form(2) else { return };
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert!(root.join(PYTHON).exists(), "`{PYTHON}` is missing; run `make setup`");
    for host in cluster.hosts() {
        cluster.load(&host, &["busybox:1"]);
    }
    let lab = cluster.exec("outside", &["printenv", "MUSTER_LAB_NAME"]).success();
    // Only what the lab's other commands get: a proxy or a context of whoever runs the tests must not apply.
    let kept = ["PATH", "HOME", "TMPDIR", "MUSTER_LAB_DIR", "MUSTER_SCREENSHOTS"];
    let output = Command::new("timeout")
        .args(["--kill-after=5", SECONDS_MAX, PYTHON])
        .args(["-B", "-m", "unittest", "discover", "-v", "-s", "tests/dashboard", "-t", "."])
        .current_dir(root)
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| kept.iter().any(|kept| name == kept)))
        .envs([("MUSTER", MUSTER), ("MUSTER_LAB_NAME", lab.as_str())])
        .output()
        .expect("`timeout` is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
