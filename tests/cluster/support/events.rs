//! Checks what Docker's events say about containers.

use std::time::{SystemTime, UNIX_EPOCH};

use super::Cluster;

/// Returns the time in a form that `docker events` accepts.
pub(crate) fn now() -> String {
    let time = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970");
    format!("{}.{:09}", time.as_secs(), time.subsec_nanos())
}

/// Asserts that the app's container on each host was paused once since a time, all of them at one moment, and
/// that none was restarted.
#[track_caller]
pub(crate) fn assert_paused_together(cluster: &Cluster, hosts: &[&str], app: &str, since: &str) {
    let events = format!(
        "docker events --since {since} --until $(date +%s.%N) --filter label=muster.app={app} \
         $(printf ' --filter event=%s' pause unpause die start) --format '{{{{.Action}}}} {{{{.TimeNano}}}}'"
    );
    let pause_on = |host: &&str| -> [u64; 2] {
        let text = cluster.exec(host, &["sh", "-c", &events]).success();
        let ["pause", from, "unpause", to] = Vec::from_iter(text.split_whitespace())[..] else {
            panic!("{host}: {text}")
        };
        [from, to].map(|time| time.parse().expect("a time"))
    };
    let pauses: Vec<_> = hosts.iter().map(pause_on).collect();
    let overlap = pauses.iter().all(|[from, _]| pauses.iter().all(|[_, to]| from < to));
    assert!(overlap, "all were paused at one moment: {pauses:?}");
}
