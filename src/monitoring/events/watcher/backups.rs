//! Events about backups of volumes.

use super::{EventDraft, cluster_event};
use muster_api::ClusterEventKind;
use muster_model::{HostBackups, VolumeBackup};

/// Returns the events between two reports of this host.
pub(super) fn backup_events(before: &HostBackups, now: &HostBackups) -> Vec<EventDraft> {
    let mut events = Vec::new();
    let none = VolumeBackup::default();
    for (volume, backup) in &now.volumes {
        let known = before.volumes.get(volume).unwrap_or(&none);
        let mut emit = |kind, message| {
            let (subject, app) = (volume.clone(), backup.apps.first().cloned());
            events.push(EventDraft { kind, subject, app, message });
        };
        if backup.last != known.last {
            emit(ClusterEventKind::BackedUp, format!("volume `{volume}` was backed up"));
        }
        if let Some((_, reason)) =
            backup.failure.as_ref().filter(|_| backup.failure != known.failure)
        {
            let message = format!("the backup of volume `{volume}` failed: {reason}");
            emit(ClusterEventKind::BackupFailed, message);
        }
    }
    if let Some(reason) = now.problem.as_ref().filter(|_| now.problem != before.problem) {
        let message = format!("cannot remove old backups: {reason}");
        events.push(cluster_event(ClusterEventKind::BackupFailed, "backups", message));
    }
    events
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::WallSeconds;

    fn report(last: u64, failure: Option<(u64, &str)>) -> HostBackups {
        let failure = failure.map(|(at, reason)| (WallSeconds(at), reason.to_owned()));
        let last = Some(WallSeconds(last));
        let volume = VolumeBackup { last, failure, ..VolumeBackup::default() };
        let volumes = [("shop_data".to_owned(), volume)].into();
        HostBackups { volumes, ..HostBackups::default() }
    }

    #[test]
    fn each_result_is_reported_once() {
        let messages = |before: &HostBackups, now: &HostBackups| {
            let events = backup_events(before, now).into_iter();
            events.map(|draft| draft.message).collect::<Vec<_>>()
        };
        let (first, failed) = (report(1, None), report(1, Some((2, "no space"))));
        assert_eq!(messages(&HostBackups::default(), &first), ["volume `shop_data` was backed up"]);
        assert_eq!(messages(&first, &first), [""; 0]);
        let message = "the backup of volume `shop_data` failed: no space";
        assert_eq!(messages(&first, &failed), [message]);
        assert_eq!(messages(&failed, &report(1, Some((3, "no space")))), [message], "again");
        assert_eq!(messages(&failed, &report(4, None)), ["volume `shop_data` was backed up"]);
    }
}
