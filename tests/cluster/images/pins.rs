//! Hosts have different images under one tag.

use crate::support::{Cluster, SHORT_TIMEOUT, wait_for};

const FILE: &str = "services:
  app:
    image: app:latest
    command: [sleep, 1d]
    stop_signal: SIGKILL
    deploy: {mode: global, update_config: {parallelism: 0, order: stop-first, monitor: 100ms}}
";

#[test]
fn all_replicas_run_one_image_and_follow_a_rebuild() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.compose("tags", FILE);
    let shell = |host, line: &str| cluster.shell(host, &folder, line);
    let build = |host, text: &str| {
        shell(
            host,
            &format!("docker commit -c 'ENV V={text}' $(docker create busybox:1) app:latest"),
        )
        .success();
    };
    let expect = |text| {
        for host in ["h1", "h2"] {
            wait_for("one replica is left", SHORT_TIMEOUT, || {
                cluster.containers(host, "app").len() == 1
            });
            assert_eq!(cluster.docker_exec(host, "app", "echo $V"), text, "{host}");
        }
    };
    build("h2", "old");
    build("h1", "new");
    shell("h1", "MUSTER up").success();
    expect("new");
    assert_eq!(shell("h2", "MUSTER plan").code, 0, "the stale image is not a change");
    build("h1", "newer");
    shell("h1", "MUSTER up").assert_exit(0, "`image version` changed");
    expect("newer");
    shell("h2", "MUSTER rollback").success();
    expect("new");
    assert_eq!(shell("h2", "docker run --rm app:latest sh -c 'echo $V'").success(), "old");
    let logging =
        shell("h2", "docker inspect -f '{{.HostConfig.LogConfig}}' $(docker ps -q)").success();
    assert!(logging.contains("max-size:20m"), "{logging}");
}
