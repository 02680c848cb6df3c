//! Follows the schedule of backups. Every host decides for its own volumes, so no other host has to be alive. One host
//! removes old snapshots once all have ended.

use crate::cron;
use crate::membership::coordinator::coordinator;
use crate::view::ClusterView;
use muster_model::{AppName, Fired, HostBackups, HostId, Liveness, Schedule, WallSeconds};

/// Name by which the host that removes old snapshots is chosen, like the coordinator of an app.
const RENDEZVOUS_KEY: &str = "muster.backup";

/// Returns the new progress of this host, and the scheduled time for which a backup is due. It is due again if the
/// agent died in the meantime.
pub fn due(
    schedule: &Schedule,
    report: &HostBackups,
    now: WallSeconds,
) -> (HostBackups, Option<WallSeconds>) {
    let text = schedule.to_string();
    let known = report.fired.filter(|_| report.schedule == text);
    let interrupted = known.map(|fired| fired.until).filter(|until| *until > report.finished);
    if let Some(until) = interrupted.filter(|until| *until <= now) {
        return (report.clone(), Some(until));
    }
    let (fired, due) = cron::due(schedule, known, now);
    let mut next = HostBackups { schedule: text, fired: Some(fired), ..report.clone() };
    if due.is_none() && known.map(|known: Fired| known.until) != Some(fired.until) {
        // The schedule is new, or the clock was wrong.
        (next.finished, next.cleaned) = (fired.until, fired.until);
    }
    (next, due.map(|due| due.at))
}

/// Returns the scheduled time after which this host has to remove old snapshots now.
pub fn cleanup_due(view: &ClusterView<'_>, schedule: &Schedule) -> Option<WallSeconds> {
    let text = schedule.to_string();
    let reports = view.state.backups().filter(|(_, report)| report.schedule == text);
    let reports: Vec<(&HostId, &HostBackups)> = reports.collect();
    let live = || reports.iter().filter(|(host, _)| view.liveness(host) != Liveness::Dead);
    let chosen = coordinator(&AppName::from(RENDEZVOUS_KEY), live().map(|(host, _)| *host));
    let round = live().map(|(_, report)| report.finished).min()?;
    let is_over = reports.iter().any(|(_, report)| report.cleaned >= round);
    (chosen == Some(view.me) && !is_over).then_some(round)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Cluster, host};

    const DAY: u64 = 24 * 3600;

    fn daily() -> Schedule {
        Schedule {
            cron: "0 3 * * *".to_owned(),
            timezone: None,
            concurrency: Default::default(),
            missed_fires: Default::default(),
        }
    }

    /// Returns the time `hours` after the start of day 100.
    fn at(hours: u64) -> WallSeconds {
        WallSeconds(100 * DAY + hours * 3600)
    }

    #[test]
    fn backup_is_due_once_and_again_after_a_crash() {
        let (first, none) = due(&daily(), &HostBackups::default(), at(1));
        assert_eq!((first.finished, none), (at(1), None), "it begins with the next time");
        assert_eq!(due(&daily(), &first, at(2)), (first.clone(), None));
        let (start, time) = due(&daily(), &first, at(4));
        assert_eq!(time, Some(at(3)));
        assert_eq!(due(&daily(), &start, at(5)), (start.clone(), Some(at(3))), "it did not end");
        let finished = HostBackups { finished: at(3), ..start };
        assert_eq!(due(&daily(), &finished, at(5)).1, None);
        assert_eq!(due(&daily(), &finished, at(200)).1, Some(at(195)), "one for all missed times");
    }

    #[test]
    fn schedule_change_or_clock_correction_restarts_from_now() {
        let (known, _) = due(&daily(), &HostBackups::default(), at(100_000));
        let (corrected, none) = due(&daily(), &known, at(1));
        assert_eq!((corrected.finished, none), (at(1), None));
        let hourly = Schedule { cron: "0 * * * *".to_owned(), ..daily() };
        let (other, none) = due(&hourly, &corrected, at(50));
        assert_eq!((other.finished, none), (at(50), None));
        assert_eq!(due(&hourly, &other, at(51)).1, Some(at(51)));
    }

    #[test]
    fn one_host_prunes_snapshots_after_all_live_hosts_finish() {
        let mut cluster = Cluster::new(3);
        let report = |finished| HostBackups {
            schedule: daily().to_string(),
            finished,
            cleaned: at(1),
            ..HostBackups::default()
        };
        let now = |cluster: &Cluster| cluster.look(|view| cleanup_due(view, &daily()));
        for index in 1..=3 {
            cluster.report_backups(index, &report(at(3)));
        }
        let hosts: Vec<HostId> = (1..=3).map(host).collect();
        let chosen = coordinator(&AppName::from(RENDEZVOUS_KEY), hosts.iter()).unwrap();
        let is_mine = *chosen == host(1);
        assert_eq!(now(&cluster), is_mine.then_some(at(3)));
        // Only this host is left.
        cluster.kill(2);
        cluster.kill(3);
        assert_eq!(now(&cluster), Some(at(3)));
        cluster.report_backups(1, &report(at(1)));
        assert_eq!(now(&cluster), None, "it has not ended");
        cluster.report_backups(1, &report(at(3)));
        cluster.report_backups(2, &HostBackups { cleaned: at(3), ..report(at(3)) });
        assert_eq!(now(&cluster), None, "another host did it before it died");
    }
}
