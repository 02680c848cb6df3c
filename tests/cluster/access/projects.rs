//! A member builds and deploys on real hosts, and the volumes of the project are measured.

use crate::support::Cluster;

const FILE: &str = r#"services:
  store:
    build: .
    command: [sleep, "100000"]
    stop_signal: SIGKILL
    volumes: ["data:/data"]
volumes: { data: {} }
"#;
/// Containers inherit the labels of their image.
const DOCKERFILE: &str = r#"FROM busybox:1
LABEL muster.pre_stop='{"hooks":[{"command":["true"],"privileged":true}],"limit_ms":1000}'
"#;

#[test]
fn member_deploys_until_the_volume_limit_is_reached() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.compose("shop", FILE);
    std::fs::write(folder.join("Dockerfile"), DOCKERFILE).expect("the folder is ours");
    let token = cluster.muster("h1", &["access", "invite", "anna", "--role", "member"]).success();
    cluster.operator(&folder, &format!("MUSTER context add lab {token}")).success();
    cluster.muster("h2", &["access", "grant", "shop", "anna", "deployer"]).success();
    let anna = |line: &str| cluster.operator(&folder, &format!("MUSTER --context lab {line}"));
    anna("up").success();

    let host = cluster.host_of("store");
    let label = r#"{{index .Config.Labels "muster.pre_stop"}}"#;
    let hooks = cluster.docker(&host, &["inspect", "-f", label, "shop-store-1"]);
    assert!(hooks.starts_with(r#"{"hooks":[],"#), "{hooks}");

    cluster.muster("h2", &["access", "limit", "shop", "--volume-size", "1M"]).success();
    anna("exec -T store dd if=/dev/zero of=/data/big bs=1M count=3").success();
    let refused = anna("scale store=2");
    assert!(refused.stderr.contains("it has 3 MiB in volumes"), "{refused:?}");
    anna("exec -T store rm /data/big").success();
    anna("scale store=2").success();
}
