//! `muster host whatif`, compared with a real power cut.

use muster::api::{ImpactKind, Prediction};

use crate::support::{Cluster, LONG_TIMEOUT, wait_for};

/// `web` has a single host to move to, because measured load would break a tie between two.
const FILE: &str = "x-page: &page
  image: busybox:1
  command: sh -c 'echo here >index.html; exec httpd -f'
  stop_signal: SIGKILL
x-on-h2: &on-h2 {placement: {constraints: [node.hostname == h2]}}
services:
  web: {<<: *page, ports: ['8080:80'], deploy: {replicas: 2, placement: {constraints: [node.hostname != h3]}}}
  db: {<<: *page, ports: ['8081:80'], volumes: ['data:/data']}
  files: {<<: *page, ports: ['8082:80'], volumes: ['files:/data'], deploy: *on-h2}
  stick: {<<: *page, ports: ['8083:80'], deploy: *on-h2}
volumes:
  data: {x-standby: {every: 10s, failover: auto}}
  files:
";

#[test]
fn prediction_comes_true_after_a_power_cut() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    cluster.up("h1", "shop", FILE, &[]);
    if cluster.host_of("db") != "h2" {
        cluster.muster("h1", &["volume", "mv", "shop_data", "h2"]).success();
    }
    let predict = || cluster.muster("h2", &["host", "whatif", "h2", "--json"]).json::<Prediction>();
    wait_for("the database has a copy", LONG_TIMEOUT, || {
        predict().impacts.iter().any(|impact| impact.lost_seconds.is_some())
    });
    assert!(cluster.muster("h1", &["doctor"]).stdout.contains("muster host whatif h2"));
    let impacts = predict().impacts;
    let severe = impacts
        .iter()
        .filter(|impact| impact.severe)
        .map(|impact| (impact.kind, impact.subject.as_str()));
    assert_eq!(
        Vec::from_iter(severe),
        [
            (ImpactKind::DataLoss, "shop_files"),
            (ImpactKind::Wait, "shop/files/1"),
            (ImpactKind::NoRoom, "shop/stick/1"),
            (ImpactKind::Unreachable, "port 8082/tcp"),
            (ImpactKind::Unreachable, "port 8083/tcp")
        ]
    );
    let moves = Vec::from_iter(impacts.iter().filter(|impact| impact.kind == ImpactKind::Move));
    assert_eq!(moves.len(), 2, "{impacts:#?}");

    cluster.control(&["kill", "h2"]);
    let replicas = || cluster.ps("h1", "shop").expect("it is deployed").replicas;
    wait_for("`ps` counts down", LONG_TIMEOUT, || {
        replicas()
            .iter()
            .flat_map(|one| &one.reason)
            .any(|reason| reason.contains("failing over in"))
    });
    wait_for("the web server and the database answer", 2 * LONG_TIMEOUT, || {
        [8080, 8081].iter().all(|port| cluster.page("h1", *port).is_some())
    });
    for impact in moves {
        let actual = replicas()
            .into_iter()
            .find(|one| one.replica.to_string() == impact.subject && one.host != "h2");
        assert_eq!(actual.map(|one| one.host), impact.to, "{impact:?}");
    }
    assert_eq!([8082, 8083].map(|port| cluster.page("h1", port)), [None, None]);
    cluster.muster("h1", &["host", "whatif", "h2"]).assert_exit(1, "is already down");
}
