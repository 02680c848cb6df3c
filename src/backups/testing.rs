//! Snapshots for tests.

use crate::DAY;
use muster_model::{Snapshot, WallSeconds};

/// Returns the nightly backup of a volume of `shop`, whose id is `VOLUME@DAY`.
pub(crate) fn nightly(volume: &str, day: u64, files: u64) -> Snapshot {
    Snapshot {
        id: format!("{volume}@{day}"),
        at: WallSeconds(day * DAY),
        host: "h1".to_owned(),
        volume: volume.to_owned(),
        apps: ["shop".into()].into(),
        size: Some(files * 1_000_000),
        files: Some(files),
        run: Some(WallSeconds(day * DAY)),
        cluster: "old".to_owned(),
        ..Snapshot::default()
    }
}

/// Returns the backups of `db` on consecutive days from day 1.
pub(crate) fn series(files: &[u64]) -> Vec<Snapshot> {
    files.iter().zip(1..).map(|(files, day)| nightly("db", day, *files)).collect()
}
