//! A small web app for tests of faults, and checks of its replicas.

use std::collections::BTreeMap;

use super::Cluster;

pub(crate) const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

pub(crate) const PORT: u16 = 8000;

/// A page from six replicas. As process 1 this httpd would not notice SIGTERM.
pub(crate) const PAGE: &str = "services:
  page:
    image: busybox:1
    command: sh -c \"hostname > index.html && exec httpd -f -p 8000\"
    working_dir: /tmp
    stop_signal: SIGKILL
    ports: [\"8000:8000\"]
    deploy: { replicas: 6 }
";

/// Asserts that each replica runs once, based on the labels of the running containers.
pub(crate) fn assert_no_duplicates(cluster: &Cluster) {
    let mut count: BTreeMap<String, usize> = BTreeMap::new();
    for host in HOSTS {
        let format = "{{.Label \"muster.replica\"}}";
        let filter = "label=muster.service=page";
        for replica in cluster.docker(host, &["ps", "--filter", filter, "--format", format]).lines()
        {
            *count.entry(replica.to_owned()).or_default() += 1;
        }
    }
    assert_eq!(count.len(), 6, "{count:?}");
    assert!(count.values().all(|n| *n == 1), "{count:?}");
}

/// The running containers of Services on a host, with the moment each was started.
pub(crate) fn start_times(cluster: &Cluster, host: &str, services: &[&str]) -> Vec<String> {
    let ids = services.iter().flat_map(|service| cluster.containers(host, service));
    let ids: Vec<String> = ids.collect();
    let mut command = vec!["inspect", "-f", "{{.Name}} {{.Id}} {{.State.StartedAt}}"];
    command.extend(ids.iter().map(String::as_str));
    let lines = cluster.docker(host, &command);
    let mut lines: Vec<String> = lines.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}
