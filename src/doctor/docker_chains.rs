//! Checks that Docker still has its firewall chains. It only creates them when it starts.

use std::fs;
use std::path::Path;

use muster_api::Finding;
use muster_runtime::telemetry::chain;

const CHECK: &str = "docker rules";

/// Returns `None` if Docker does not manage the firewall of this machine.
pub(super) async fn check() -> Option<Finding> {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let arguments = read(&format!("/proc/{}/cmdline", read("/run/docker.pid").trim()));
    let config: serde_json::Value =
        serde_json::from_str(&read("/etc/docker/daemon.json")).unwrap_or_default();
    if !Path::new("/sys/class/net/docker0").exists()
        || config["iptables"] == false
        || arguments.contains("--iptables=false")
    {
        return None;
    }
    Some(match muster_network::has_docker_chains().await {
        Ok(true) => Finding::ok(CHECK, "Docker's firewall chains exist"),
        Ok(false) => Finding::problem(
            CHECK,
            "Docker's firewall chains are gone, so it cannot create networks",
            "run `systemctl restart docker`; restarting `nftables.service` deletes all rules",
        ),
        Err(error) => {
            let found = format!("not checked: {}", chain(&error));
            Finding::warning(CHECK, found, "run this as root, with `nft` and `iptables` installed")
        }
    })
}
