//! Says which host saves the definitions of apps, which hosts capture an app together, and when a backup is tested.

use std::collections::{BTreeMap, BTreeSet};

use crate::DAY;
use crate::definition::{Definition, encode};
use crate::settings::{ClusterSettings, Recovery};
use muster_logic::view::ClusterView;
use muster_logic::volumes::backups::{Group, Source, work};
use muster_logic::volumes::{folders, running};
use muster_model::{
    AppName, BackupSettings, DataCopies, HostBackups, HostId, Liveness, NotBackedUp, RestoreTest,
    SETTINGS_SNAPSHOT, SealedRevision, TEST_DAYS, WallSeconds, definition_name, weight,
};

fn capable<'v>(view: &'v ClusterView<'_>) -> impl Iterator<Item = &'v HostId> {
    let hosts = view.hosts.iter();
    hosts
        .filter(|(_, host)| host.liveness == Liveness::Alive && host.facts.saves_apps)
        .map(|(id, _)| *id)
}

fn saves_definitions(view: &ClusterView<'_>) -> bool {
    capable(view).max_by_key(|host| weight(SETTINGS_SNAPSHOT, host)) == Some(view.me)
}

/// Returns the running apps among `apps`, or all of them if that is empty.
fn selected<'v>(
    view: &'v ClusterView<'_>,
    apps: &'v BTreeSet<AppName>,
) -> impl Iterator<Item = &'v SealedRevision> {
    running(view).filter(|it| !it.is_rehearsal() && (apps.is_empty() || apps.contains(&it.app)))
}

/// Returns the folders to look for on all hosts before [`definitions`].
pub fn folders_to_find(view: &ClusterView<'_>, apps: &BTreeSet<AppName>) -> BTreeSet<String> {
    let all = selected(view, apps).filter(|_| saves_definitions(view));
    all.flat_map(|revision| folders::mounted(revision)).cloned().collect()
}

/// Lists the apps that have nothing to back up, because their restore is not finished.
pub fn unfinished_restores(view: &ClusterView<'_>, apps: &BTreeSet<AppName>) -> Vec<NotBackedUp> {
    let all = selected(view, apps).filter_map(|revision| {
        let reason = format!("it is waiting for `muster {}`", revision.unfinished_restore()?);
        Some(NotBackedUp { app: revision.app.clone(), data: "all data".to_owned(), reason })
    });
    all.collect()
}

/// Returns the definitions and settings that this host has to save for some apps, or for all if `apps` is empty, each
/// with its JSON.
pub fn definitions(
    view: &ClusterView<'_>,
    backups: &BackupSettings,
    apps: &BTreeSet<AppName>,
    found: &BTreeMap<HostId, DataCopies>,
) -> Vec<(Source, Result<String, String>)> {
    if !saves_definitions(view) {
        return Vec::new();
    }
    let complete = selected(view, apps).filter(|it| it.unfinished_restore().is_none());
    let all = complete.map(|revision| {
        let (name, apps) = (definition_name(&revision.app), [revision.app.clone()].into());
        let json = Definition::of(view, revision, found).and_then(|definition| encode(&definition));
        (Source { name, apps, ..Source::default() }, json)
    });
    let mut all: Vec<_> = all.collect();
    // A cluster without apps may be about to restore another cluster's apps.
    if !all.is_empty() {
        let pending = Recovery::read(view.state).into_iter().flat_map(|recovery| recovery.pending);
        let pending = pending.filter(|app| view.state.winner(app).is_none());
        let apps =
            selected(view, &BTreeSet::new()).map(|it| it.app.clone()).chain(pending).collect();
        let json =
            ClusterSettings::of(view.state, backups, apps).and_then(|settings| encode(&settings));
        all.push((Source { name: SETTINGS_SNAPSHOT.to_owned(), ..Source::default() }, json));
    }
    all
}

/// Returns the apps that a group captures as a whole. Replicas with volumes of their own meet by service instead.
pub fn captured_apps(group: &Group) -> BTreeSet<&AppName> {
    let captured =
        group.volumes.iter().filter(|source| source.is_captured() && group.members.is_empty());
    captured.flat_map(|source| &source.apps).collect()
}

/// Returns the apps whose data is captured on several hosts, with those hosts.
pub fn spread_apps(
    view: &ClusterView<'_>,
    apps: &BTreeSet<AppName>,
) -> BTreeMap<AppName, BTreeSet<HostId>> {
    let mut all: BTreeMap<AppName, BTreeSet<HostId>> = BTreeMap::new();
    for host in capable(view) {
        let mut theirs = view.clone();
        theirs.me = host;
        for app in work(&theirs, apps).groups.iter().flat_map(captured_apps) {
            all.entry(app.clone()).or_default().insert(host.clone());
        }
    }
    all.retain(|_, hosts| hosts.len() > 1);
    all
}

/// Returns the volumes and definitions of a host whose last backup has to be tested.
pub fn due_tests(
    settings: &BackupSettings,
    report: &HostBackups,
    now: WallSeconds,
    after_backup: bool,
) -> Vec<String> {
    let interval = u64::from(settings.test_days.unwrap_or(TEST_DAYS)) * DAY;
    // With a schedule, tests run at its quiet time of day.
    if interval == 0 || settings.schedule.is_some() && !after_backup {
        return Vec::new();
    }
    let age = |at: WallSeconds| now.0.saturating_sub(at.0);
    let due = report.volumes.iter().chain(&report.definitions).filter(|(name, backup)| {
        backup.last.is_some_and(|saved| match report.tests.get(*name) {
            Some(RestoreTest { failure: Some((at, _)), .. }) => after_backup || age(*at) >= DAY,
            // An hour less, so that the test does not slip by a night each time.
            Some(RestoreTest { passed: Some(at), .. }) => age(*at) + 3600 >= interval,
            Some(_) | None => after_backup || age(saved) >= DAY,
        })
    });
    due.map(|(name, _)| name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::VolumeBackup;

    #[test]
    fn a_backup_is_tested_after_its_first_night_then_monthly_and_again_after_a_failure() {
        let day = |day: u64| WallSeconds(day * DAY);
        let mut settings = BackupSettings::default();
        let backup = VolumeBackup { last: Some(day(1)), ..VolumeBackup::default() };
        let mut report =
            HostBackups { volumes: [("db".to_owned(), backup)].into(), ..HostBackups::default() };
        assert!(due_tests(&settings, &report, day(1), false).is_empty());
        assert_eq!(due_tests(&settings, &report, day(1), true), ["db"]);
        report.tests.insert("db".to_owned(), RestoreTest { passed: Some(day(1)), failure: None });
        assert!(due_tests(&settings, &report, day(30), true).is_empty());
        assert_eq!(due_tests(&settings, &report, day(31), false), ["db"]);
        let failure = Some((day(2), "damaged".to_owned()));
        report.tests.insert("db".to_owned(), RestoreTest { passed: Some(day(1)), failure });
        assert_eq!(due_tests(&settings, &report, day(3), true), ["db"]);
        settings.test_days = Some(0);
        assert!(due_tests(&settings, &report, day(99), true).is_empty());
    }
}
