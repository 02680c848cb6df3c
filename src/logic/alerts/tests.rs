//! When alerts are sent, and by whom.

use std::ops::Range;

use super::*;
use muster_model::{AlertKind, Receiver};

/// What happens during five minutes, in seconds.
#[derive(Default)]
struct Case {
    /// When the problem exists.
    problem: Vec<Range<u64>>,
    /// When the receiver is unreachable.
    unreachable: Range<u64>,
    /// When another host takes over.
    takeover: Option<u64>,
    subject: String,
}

/// Checks when a channel with a delay of a minute gets the alert (`false`) and its resolution (`true`).
#[track_caller]
fn check(case: &Case, expected: &[(u64, bool)]) {
    let receiver = Receiver::Command { program: "/bin/true".to_owned() };
    let channel = Channel { receiver, after_seconds: 60, thresholds: BTreeMap::new() };
    let (mut tracker, mut open, mut sent) = (Tracker::default(), OpenAlerts::new(), Vec::new());
    for second in 0..300 {
        if case.takeover == Some(second) {
            tracker = Tracker::default();
        }
        let now = Now { moment: Moment(second * 1000), wall: WallSeconds(second) };
        let exists = case.problem.iter().any(|span| span.contains(&second));
        let message = format!("at {second}");
        let alert = Alert { kind: AlertKind::HostDown, subject: case.subject.clone(), message };
        tracker.observe(now, exists.then_some(alert).into_iter().collect(), &open);
        if !case.unreachable.contains(&second) {
            let due = tracker.due(now.moment, "phone", &channel, &open);
            sent.extend(due.iter().map(|notice| (second, notice.is_resolved)));
            record(&mut open, "phone", due);
        }
    }
    assert_eq!(sent, expected);
    assert_eq!(open, OpenAlerts::new());
}

fn during(spans: &[(u64, u64)]) -> Case {
    Case { problem: spans.iter().map(|(from, to)| *from..*to).collect(), ..Case::default() }
}

#[test]
fn persistent_problem_fires_and_resolves_once() {
    check(&during(&[(10, 200)]), &[(70, false), (230, true)]);
}

#[test]
fn transient_problems_are_not_sent() {
    check(&during(&[(10, 60), (100, 150)]), &[]);
}

#[test]
fn failover_is_sent_without_the_delay() {
    let subject = failover_subject(&"shop".into(), WallSeconds(10));
    check(&Case { subject, ..during(&[(10, 40)]) }, &[(10, false), (70, true)]);
}

#[test]
fn crash_loop_fires_one_alert() {
    check(&during(&[(10, 40), (45, 100), (110, 200)]), &[(70, false), (230, true)]);
}

#[test]
fn recurring_problem_fires_again() {
    let expected = [(60, false), (100, true), (210, false), (250, true)];
    check(&during(&[(0, 70), (150, 220)]), &expected);
}

#[test]
fn unreachable_receiver_is_notified_later() {
    check(&Case { unreachable: 0..120, ..during(&[(10, 200)]) }, &[(120, false), (230, true)]);
    check(&Case { unreachable: 80..280, ..during(&[(10, 200)]) }, &[(70, false), (280, true)]);
}

#[test]
fn new_sender_resolves_alerts_without_resending() {
    check(&Case { takeover: Some(100), ..during(&[(10, 200)]) }, &[(70, false), (230, true)]);
    check(&Case { takeover: Some(210), ..during(&[(10, 200)]) }, &[(70, false), (240, true)]);
}

#[test]
fn alert_is_dropped_with_its_last_channel() {
    let alert =
        Alert { kind: AlertKind::DiskFull, subject: "h1".to_owned(), message: String::new() };
    let notice = Notice { alert, since: WallSeconds(1), is_resolved: false };
    let mut open = OpenAlerts::new();
    for channel in ["mail", "phone"] {
        record(&mut open, channel, vec![notice.clone()]);
    }
    retain_channels(&mut open, |channel| channel == "mail");
    assert_eq!(open[&notice.alert.id()].channels, ["mail".to_owned()].into());
    retain_channels(&mut open, |_| false);
    assert_eq!(open, OpenAlerts::new());
}

#[test]
fn sender_is_alive_supports_alerts_and_can_write() {
    let well = HostFacts::new(String::new(), ([192, 0, 2, 1], 1).into(), Default::default());
    let ids: [HostId; 2] = ["a".into(), "b".into()];
    for (first, second) in [(&ids[0], &ids[1]), (&ids[1], &ids[0])] {
        let old = HostFacts { alerts: false, ..well.clone() };
        let full = HostFacts { store_failing: true, ..well.clone() };
        for (facts, liveness) in
            [(&well, Liveness::Dead), (&old, Liveness::Alive), (&full, Liveness::Alive)]
        {
            let hosts = [(first, facts, liveness), (second, &well, Liveness::Suspect)];
            assert_eq!(sender(hosts.into_iter()), Some(second));
        }
        assert_eq!(sender([(first, &full, Liveness::Alive)].into_iter()), Some(first));
    }
}
