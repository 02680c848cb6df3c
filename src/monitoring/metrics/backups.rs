//! Metrics of volume backups.

use super::text::TextEncoder;
use muster_api::HostBackupsView;

pub(super) fn write_backups(text: &mut TextEncoder, hosts: &[HostBackupsView]) {
    let all =
        || hosts.iter().flat_map(|host| host.volumes.iter().map(move |backup| (host, backup)));
    if all().next().is_none() {
        return;
    }
    let help = "Time of the last successful backup of a volume in seconds since 1970, or 0.";
    let mut metric = text.gauge("muster_backup_last_success_timestamp_seconds", help);
    for (host, backup) in all() {
        let labels = [("host", host.host.as_str()), ("volume", backup.volume.as_str())];
        metric.sample(&labels, backup.last.unwrap_or_default());
    }
    let help = "Whether the last backup of a volume failed.";
    let mut metric = text.gauge("muster_backup_failed", help);
    for (host, backup) in all() {
        let labels = [("host", host.host.as_str()), ("volume", backup.volume.as_str())];
        metric.sample(&labels, backup.failure.is_some());
    }
}
