//! Finds the points in the backups of a volume at which its data was lost, and so which backups are doubtful.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use crate::{DAY, problem};
use muster_api::{Refusal, RestoredVolume};
use muster_logic::volumes::backups::coverage::describe;
use muster_model::{Snapshot, WallSeconds};

/// How long after a loss the backups of a volume are doubtful. By then, its users have accepted the new data.
const DOUBT_SECONDS: u64 = 30 * DAY;
/// Number of earlier candidates in a plan.
const EARLIER_MAX: usize = 3;
/// Smaller volumes halve their files, or shrink to a tenth, in ordinary use.
const FILES_MIN: u64 = 10;
const BYTES_MIN: u64 = 1_000_000;

/// What has happened to data between two backups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// The volume was created again, empty.
    StartedOver,
    /// Most of the data is gone, and has not come back.
    Shrunk,
}

impl Loss {
    /// Completes a sentence that begins with the data.
    pub fn describe(self) -> &'static str {
        match self {
            Self::StartedOver => "started over empty",
            Self::Shrunk => "lost most of its data",
        }
    }
}

/// Returns the last good backup of each volume whose newest one is doubtful, with the loss. `all` is oldest first.
pub fn recent_losses(all: &[Snapshot], now: WallSeconds) -> Vec<(&Snapshot, Loss)> {
    // Data keeps its history when it changes hosts, unless each host has its own.
    let mut hosts = BTreeMap::new();
    let shared = all
        .iter()
        .filter(|one| *hosts.entry((&one.volume, one.run)).or_insert(&one.host) != &one.host);
    let per_host: BTreeSet<&String> = shared.map(|snapshot| &snapshot.volume).collect();
    let mut series: BTreeMap<_, Vec<&Snapshot>> = BTreeMap::new();
    for snapshot in all {
        let host = per_host.contains(&snapshot.volume).then_some(&snapshot.host);
        series.entry((&snapshot.volume, host)).or_default().push(snapshot);
    }
    series.retain(|_, all| {
        all.last().is_some_and(|last| now.0.saturating_sub(last.at.0) < DOUBT_SECONDS)
    });
    series.values().filter_map(|series| recent_loss(series)).collect()
}

/// Returns the losses in the backups of a volume, each with the index of the first backup after it. Both are oldest
/// first.
pub fn losses(series: &[&Snapshot]) -> Vec<(usize, Loss)> {
    let loss = |index: usize| {
        let (before, after) = series.split_at(index);
        let origin = &after[0].origin;
        if origin.is_some() && before.iter().all(|earlier| earlier.origin != *origin) {
            return Some((index, Loss::StartedOver));
        }
        let is_lasting = after.iter().all(|later| has_shrunk(before[index - 1], later));
        is_lasting.then_some((index, Loss::Shrunk))
    };
    (1..series.len()).filter_map(loss).collect()
}

fn has_shrunk(before: &Snapshot, after: &Snapshot) -> bool {
    let (files, bytes) = (before.files.zip(after.files), before.size.zip(after.size));
    files.is_some_and(|(then, now)| now * 2 < then && (then >= FILES_MIN || now == 0))
        || bytes.is_some_and(|(then, now)| now * 10 < then && (then >= BYTES_MIN || now == 0))
}

/// Returns the last good backup and the loss after it, if the newest one of a series is doubtful.
fn recent_loss<'s>(series: &[&'s Snapshot]) -> Option<(&'s Snapshot, Loss)> {
    let newest = series.last()?;
    losses(series).into_iter().find_map(|(index, loss)| {
        let good = series[index - 1];
        let is_recent = newest.at.0.saturating_sub(series[index].at.0) < DOUBT_SECONDS;
        // Restored data has not started out empty.
        let is_restored =
            series[index..].iter().any(|later| later.origin.is_none() && !has_shrunk(good, later));
        (is_recent && !is_restored).then_some((good, loss))
    })
}

/// Formats a time as `--at` takes it.
pub fn timestamp(at: WallSeconds) -> String {
    let at = i64::try_from(at.0).ok().and_then(|at| Timestamp::from_second(at).ok());
    at.unwrap_or_default().to_string()
}

/// Returns the time at which all parts of a snapshot's apps had been saved in the same backup.
pub fn end_of_run(snapshot: &Snapshot, all: &[Snapshot]) -> WallSeconds {
    let parts = all.iter().filter(|other| {
        other.run.is_some() && other.run == snapshot.run && !other.apps.is_disjoint(&snapshot.apps)
    });
    parts.map(|other| other.at).fold(snapshot.at, WallSeconds::max)
}

/// The doubts about the backups that were chosen for one app.
#[derive(Debug)]
pub struct Doubts<'s> {
    all: &'s [Snapshot],
    /// The newest chosen backup of data.
    newest: Option<&'s Snapshot>,
    /// Each doubt, with the last time before it.
    found: Vec<(String, WallSeconds)>,
}

impl<'s> Doubts<'s> {
    /// `all` is the content of the repository.
    pub fn new(all: &'s [Snapshot], chosen: impl Iterator<Item = &'s Snapshot>) -> Self {
        Self { all, newest: chosen.max_by_key(|snapshot| snapshot.at), found: Vec::new() }
    }

    /// Returns the entry of a plan for a chosen backup. `earlier` has the other candidates, oldest first.
    pub fn review(
        &mut self,
        volume: &str,
        chosen: &Snapshot,
        earlier: &[Snapshot],
    ) -> RestoredVolume {
        let mut series: Vec<&Snapshot> = earlier.iter().chain([chosen]).collect();
        series.sort_by_key(|snapshot| snapshot.at);
        let mut shown: Vec<&Snapshot> =
            series.iter().rev().skip(1).take(EARLIER_MAX).copied().collect();
        let lost = recent_loss(&series).map(|(good, loss)| {
            if !shown.contains(&good) {
                shown.pop();
                shown.push(good);
            }
            let at = end_of_run(good, self.all);
            (format!("it {} after {}", loss.describe(), timestamp(at)), at)
        });
        let doubt = lost.or_else(|| self.other_moment(chosen));
        self.found.extend(doubt.iter().map(|(doubt, at)| {
            (format!("the newest backup of {} is doubtful: {doubt}", describe(volume)), *at)
        }));
        RestoredVolume {
            earlier: shown.into_iter().cloned().collect(),
            doubt: doubt.map(|(doubt, _)| doubt),
            ..entry(volume, chosen)
        }
    }

    /// A database must not come back with files from another day.
    fn other_moment(&self, chosen: &Snapshot) -> Option<(String, WallSeconds)> {
        let newest =
            self.newest.filter(|newest| newest.run.zip(chosen.run).is_some_and(|(a, b)| a != b))?;
        let doubt =
            format!("it is from an earlier moment than that of {}", describe(&newest.volume));
        Some((doubt, end_of_run(chosen, self.all)))
    }

    /// Returns one problem for each doubt. All of them name the last time that was good for the whole app.
    pub fn problems(self) -> Vec<Refusal> {
        let at = timestamp(self.found.iter().map(|(_, at)| *at).min().unwrap_or_default());
        let hint =
            format!("restore the state before that with `--at {at}`, or this one with `--force`");
        self.found.into_iter().map(|(message, _)| problem(message, &hint)).collect()
    }
}

/// Returns the entry of a plan for a snapshot that has no host yet.
pub fn entry(volume: &str, snapshot: &Snapshot) -> RestoredVolume {
    RestoredVolume {
        volume: volume.to_owned(),
        host: String::new(),
        snapshot: snapshot.clone(),
        replaces: false,
        sets_aside: false,
        earlier: Vec::new(),
        doubt: None,
        failure: None,
    }
}

/// Returns the problem of data that should have a backup.
pub fn lacking(name: &str) -> Refusal {
    problem(
        format!("{} has no matching backup", describe(name)),
        "restore the app without it with `--force`",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{nightly, series};

    fn review(all: &[Snapshot]) -> RestoredVolume {
        let (chosen, earlier) = all.split_last().expect("a series is not empty");
        Doubts::new(all, [chosen].into_iter()).review("db", chosen, earlier)
    }

    #[test]
    fn ordinary_changes_raise_no_doubt() {
        for files in [&[100, 60, 120][..], &[4, 1], &[0, 0], &[100, 3, 90], &[7]] {
            assert_eq!(review(&series(files)).doubt, None, "{files:?}");
        }
    }

    #[test]
    fn the_last_backup_before_a_loss_is_among_the_candidates() {
        let found = review(&series(&[100, 100, 3, 4, 5, 6, 7]));
        assert_eq!(
            found.doubt.as_deref(),
            Some("it lost most of its data after 1970-01-03T00:00:00Z")
        );
        let ids: Vec<&str> = found.earlier.iter().map(|one| one.id.as_str()).collect();
        assert_eq!(ids, ["db@6", "db@5", "db@2"]);
        assert!(review(&series(&[1, 0])).doubt.is_some());
    }

    #[test]
    fn data_that_starts_over_is_doubtful_until_it_is_restored_or_a_month_has_passed() {
        let fresh = |day| Snapshot { origin: Some("b".to_owned()), ..nightly("db", day, 100) };
        let mut all = vec![nightly("db", 1, 100), fresh(2), fresh(3)];
        assert!(review(&all).doubt.is_some_and(|doubt| doubt.contains("started over")));
        all.push(nightly("db", 4, 100));
        assert_eq!(review(&all).doubt, None);
        all[3] = fresh(40);
        assert_eq!(review(&all).doubt, None);
    }

    #[test]
    fn a_loss_that_a_restore_has_undone_is_not_taken_for_the_current_one() {
        let on = |host: &str, day, origin: Option<&str>| Snapshot {
            host: host.to_owned(),
            origin: origin.map(str::to_owned),
            ..nightly("db", day, 100)
        };
        let all =
            [on("a", 1, None), on("a", 2, Some("x")), on("b", 3, None), on("c", 4, Some("y"))];
        assert_eq!(recent_losses(&all, all[3].at), [(&all[2], Loss::StartedOver)]);
    }

    #[test]
    fn volumes_from_different_backups_are_doubtful() {
        let all = [nightly("db", 1, 5), nightly("files", 2, 5)];
        let mut doubts = Doubts::new(&all, all.iter());
        assert_eq!(doubts.review("files", &all[1], &[]).doubt, None);
        assert!(doubts.review("db", &all[0], &[]).doubt.is_some());
        assert_eq!(doubts.problems().len(), 1);
    }
}
