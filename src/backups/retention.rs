//! Decides which snapshots are removed. Counts as `restic forget` does, but starts over after each loss, so that
//! backups from after a loss never push out the backups from before it.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::DAY;
use crate::history::losses;
use muster_model::{Retention, Snapshot, WallSeconds};

/// How long the backups from before a loss are counted separately.
const LOSS_SECONDS: u64 = 365 * DAY;

/// Returns the snapshots of a cluster that are no longer kept. `all` is oldest first.
pub fn expired<'s>(
    all: &'s [Snapshot],
    cluster: &str,
    keep: &Retention,
    now: WallSeconds,
) -> Vec<&'s Snapshot> {
    let own =
        || all.iter().filter(|snapshot| snapshot.cluster == cluster && *keep != Retention::NONE);
    let mut groups: BTreeMap<_, Vec<&Snapshot>> = BTreeMap::new();
    for snapshot in own() {
        groups
            .entry((&snapshot.host, &snapshot.volume, &snapshot.apps))
            .or_default()
            .push(snapshot);
    }
    let mut kept = Vec::new();
    for series in groups.values() {
        let starts = losses(series).into_iter().map(|(index, _)| index);
        let starts =
            starts.filter(|index| now.0.saturating_sub(series[*index].at.0) < LOSS_SECONDS);
        let mut start = 0;
        for end in starts.chain([series.len()]) {
            kept.extend(select(&series[start..end], keep));
            start = end;
        }
    }
    // A backup of an app is only useful with all its parts.
    let parts =
        |snapshot: &'s Snapshot| snapshot.apps.iter().filter_map(|app| Some((snapshot.run?, app)));
    let runs: BTreeSet<_> = kept.iter().copied().flat_map(parts).collect();
    let ids: BTreeSet<&String> = kept.iter().map(|snapshot| &snapshot.id).collect();
    own()
        .filter(|one| !ids.contains(&one.id) && !parts(one).any(|part| runs.contains(&part)))
        .collect()
}

/// Keeps the newest snapshot of each period, and the oldest of all while a count is not used up.
fn select<'s>(series: &[&'s Snapshot], keep: &Retention) -> Vec<&'s Snapshot> {
    let Retention { last, hourly, daily, weekly, monthly, yearly } = *keep;
    let mut rules = [last, hourly, daily, weekly, monthly, yearly].map(|count| (count, None));
    let mut kept = Vec::new();
    for (index, snapshot) in series.iter().enumerate().rev() {
        let mut is_kept = false;
        for ((count, previous), period) in rules.iter_mut().zip(periods(index, snapshot.at)) {
            if *count > 0 && (*previous != Some(period) || index == 0) {
                (*count, *previous, is_kept) = (*count - 1, Some(period), true);
            }
        }
        kept.extend(is_kept.then_some(*snapshot));
    }
    kept
}

/// Numbers the periods that a snapshot is in, in the order of the fields of [`Retention`]. All are in UTC.
fn periods(index: usize, at: WallSeconds) -> [u64; 6] {
    let time = i64::try_from(at.0).ok().and_then(|at| Timestamp::from_second(at).ok());
    let date = TimeZone::UTC.to_datetime(time.unwrap_or_default());
    let (year, month) =
        (u64::from(date.year().unsigned_abs()), u64::from(date.month().unsigned_abs()));
    // 1970 began on a Thursday, and weeks begin on Monday.
    [index as u64, at.0 / 3600, at.0 / DAY, (at.0 / DAY + 3) / 7, year * 12 + month, year]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{nightly, series};

    /// Adds one night after the other, and cleans up after each. Returns the ids that are left.
    fn left(mut nights: Vec<Snapshot>, keep: Retention) -> Vec<String> {
        nights.sort_by_key(|snapshot| snapshot.at);
        let mut all = Vec::new();
        for night in nights.chunk_by(|a, b| a.at == b.at) {
            all.extend_from_slice(night);
            let gone: Vec<Snapshot> =
                expired(&all, "old", &keep, night[0].at).into_iter().cloned().collect();
            all.retain(|snapshot| !gone.contains(snapshot));
        }
        all.into_iter().map(|snapshot| snapshot.id).collect()
    }

    const LAST: Retention = Retention { last: 1, ..Retention::NONE };

    #[test]
    fn the_newest_of_each_period_is_kept() {
        let keep = Retention { daily: 2, weekly: 2, monthly: 3, ..Retention::NONE };
        // Day 66 is a Sunday, and days 30 and 58 end January and February.
        assert_eq!(left(series(&[20; 70]), keep), ["db@30", "db@58", "db@66", "db@69", "db@70"]);
    }

    #[test]
    fn backups_after_a_loss_push_out_no_part_of_the_last_good_one() {
        let mut nights = series(&[100, 100, 2, 2, 2]);
        nights.extend((1..=5).map(|day| nightly("shop/definition", day, 1)));
        assert_eq!(left(nights, LAST), ["db@2", "shop/definition@2", "db@5", "shop/definition@5"]);
    }

    #[test]
    fn data_that_starts_over_pushes_nothing_out_for_a_year() {
        let fresh = |day| Snapshot { origin: Some("b".to_owned()), ..nightly("db", day, 100) };
        let nights = vec![nightly("db", 1, 100), fresh(2), fresh(3), fresh(300)];
        assert_eq!(left(nights, LAST), ["db@1", "db@300"]);
        let all = [nightly("db", 1, 100), fresh(2), fresh(400)];
        assert_eq!(expired(&all, "old", &LAST, all[2].at).len(), 2);
    }

    #[test]
    fn backups_of_other_clusters_are_left_alone() {
        assert_eq!(
            expired(&series(&[5, 5, 5]), "new", &LAST, WallSeconds(9 * DAY)),
            Vec::<&Snapshot>::new()
        );
    }
}
