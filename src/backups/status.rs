//! Sums up what the hosts report about the backups of each app.

use muster_api::AppBackupsView;
use muster_logic::view::ClusterView;
use muster_logic::volumes::backups::coverage::describe;
use muster_logic::volumes::running;
use muster_model::{
    AppName, HostBackups, Intent, Liveness, SETTINGS_SNAPSHOT, VolumeBackup, definition_name,
};

/// Returns the state of the backups of each running app.
pub fn apps(view: &ClusterView<'_>) -> Vec<AppBackupsView> {
    let live = || view.state.backups().filter(|(host, _)| view.liveness(host) != Liveness::Dead);
    let all = running(view).filter(|revision| !revision.is_rehearsal()).map(|revision| {
        let (app, name) = (&revision.app, definition_name(&revision.app));
        let saved = last_attempt(view, &name);
        let volumes = live().flat_map(|(_, report)| {
            let own = report.volumes.iter().filter(|(_, backup)| backup.apps.contains(app));
            own.map(|(name, _)| (describe(name), report.tests.get(name)))
        });
        let definition =
            ("its definition".to_owned(), saved.and_then(|(report, _)| report.tests.get(&name)));
        let tests: Vec<_> = volumes.chain([definition]).collect();
        let failed =
            tests.iter().find_map(|(part, test)| Some((part, &(*test)?.failure.as_ref()?.1)));
        AppBackupsView {
            app: app.clone(),
            saved: saved.and_then(|(_, backup)| Some(backup.last?.0)),
            failure: saved.and_then(|(_, backup)| Some(backup.failure.clone()?.1)),
            tested: tests.iter().map(|(_, test)| Some((*test)?.passed?.0)).min().flatten(),
            test_failure: failed.map(|(part, reason)| format!("{part}: {reason}")),
            unfinished_restore: revision
                .unfinished_restore()
                .map(|command| format!("muster {command}")),
        }
    });
    all.collect()
}

/// Returns why the cluster's settings could not be saved or restored, if the last attempt failed.
pub fn settings_failure(view: &ClusterView<'_>) -> Option<String> {
    let (report, backup) = last_attempt(view, SETTINGS_SNAPSHOT)?;
    let test = || report.tests.get(SETTINGS_SNAPSHOT)?.failure.clone();
    Some(backup.failure.clone().or_else(test)?.1)
}

/// Drops the results for apps that were removed with their volumes, so that a failure does not outlive its data.
/// Returns true if there were any.
pub fn forget_deleted(view: &ClusterView<'_>, report: &mut HostBackups) -> bool {
    let is_deleted = |app: &AppName| {
        view.state.winner(app).is_some_and(|it| it.intent == Intent::RemoveWithVolumes)
    };
    let HostBackups { volumes, definitions, tests, .. } = report;
    let mut names = Vec::new();
    for results in [volumes, definitions] {
        results.retain(|name, backup| {
            let is_gone = !backup.apps.is_empty() && backup.apps.iter().all(is_deleted);
            names.extend(is_gone.then(|| name.clone()));
            !is_gone
        });
    }
    tests.retain(|name, _| !names.contains(name));
    !names.is_empty()
}

/// Returns the last attempt to save `name` on any host, since another host may have saved it before.
fn last_attempt<'v>(
    view: &ClusterView<'v>,
    name: &str,
) -> Option<(&'v HostBackups, &'v VolumeBackup)> {
    let all = view
        .state
        .backups()
        .filter_map(|(_, report)| Some((report, report.definitions.get(name)?)));
    all.max_by_key(|(_, backup)| backup.last.max(backup.failure.as_ref().map(|(at, _)| *at)))
}
