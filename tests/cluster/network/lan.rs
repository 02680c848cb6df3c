//! Services that depend on their host: an address on the LAN, a USB stick, and a neighbor on the host's network.

use std::path::Path;

use crate::support::{Cluster, SHORT_TIMEOUT, wait_for};

const FILE: &str = "x-page: &page
  image: busybox:1
  command: sh -c 'echo here >index.html; exec httpd -f -p 8123'
  stop_signal: SIGKILL
services:
  dns: {<<: *page, ports: ['8053:8123'], networks: {default: {}, lan: {ipv4_address: LAN.53}}}
  home: {<<: *page, network_mode: host, devices: [/dev/ttyUSB9]}
  flows: {<<: *page, extra_hosts: ['host.docker.internal:host-gateway']}
networks: {lan: {external: true}}
";

/// Lab hosts share the machine's `/dev`, so the host first gets its own.
const PLUG_IN: &str = "set -e; mkdir /run/dev; mount -t tmpfs dev /run/dev; cp -ax /dev/. /run/dev
    mknod /run/dev/ttyUSB9 c 1 3; mount --bind /run/dev /dev";

#[test]
fn services_get_their_lan_address_device_and_host_gateway() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let shell = |host, line: &str| cluster.shell(host, Path::new("/"), line);
    let address = cluster.address("h1");
    let lan = address.rsplit_once('.').expect("it is IPv4").0;
    shell("h2", PLUG_IN).success();
    shell(
        "h1",
        &format!("docker network create -d macvlan -o parent=eth0 --subnet {lan}.0/24 lan"),
    )
    .success();
    let folder = cluster.compose("home", &FILE.replace("LAN", lan));
    let muster = |line: &str| cluster.shell("h1", &folder, &format!("MUSTER {line}"));
    wait_for("h1 knows of the stick", SHORT_TIMEOUT, || {
        !muster("plan").stderr.contains("/dev/ttyUSB9")
    });
    muster("up --no-monitor").success();
    assert_eq!(["home", "flows"].map(|service| cluster.host_of(service)), ["h2", "h2"]);
    assert_eq!(muster("exec -T flows wget -qO- host.docker.internal:8123").success(), "here");
    assert!(muster("ps dns").success().contains(&format!("{lan}.53")));
    muster("scale dns=2").assert_exit(1, "only have one replica");

    // A client in another subnet, behind the router.
    shell("outside", "ip address add 192.0.2.9 dev lo").success();
    let expect_reachable = || {
        let request = format!("curl -fsm2 --interface 192.0.2.9 {lan}.53:8123");
        wait_for("the LAN reaches it", SHORT_TIMEOUT, || shell("outside", &request).code == 0);
        for host in ["h1", "h2"] {
            let request = format!("curl -fsm2 {}:8053", cluster.address(host));
            wait_for("its published port answers", SHORT_TIMEOUT, || {
                shell("outside", &request).code == 0
            });
        }
        wait_for("it reaches the cluster", SHORT_TIMEOUT, || {
            // This `wget` cannot use DNS.
            muster("exec -T dns sh -c 'wget -O- $(nslookup flows | grep -o 10[.].*):8123'").code
                == 0
        });
    };
    expect_reachable();
    let [from, to] = cluster.host_and_other("dns");
    let moved =
        format!("dns: {{deploy: {{placement: {{constraints: [node.hostname != {from}]}}}}, ");
    cluster.up(
        "h1",
        "home",
        &FILE.replace("LAN", lan).replace("dns: {", &moved),
        &["--no-monitor"],
    );
    assert_eq!(cluster.host_of("dns"), to);
    expect_reachable();
    muster("restart dns").success();
    expect_reachable();
    muster("down").success();
    let left = ["h1", "h2"].map(|host| {
        shell(host, "docker network ls -f driver=macvlan --format '{{.Name}}'").success()
    });
    assert_eq!(left, ["lan", ""]);
}
