//! Plans the return of an app that the cluster does not run: its revision, its snapshots, and what stands in the way.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::catalog::Catalog;
use crate::definition::{Definition, Part, lost_data};
use crate::history::{Doubts, entry, lacking};
use crate::settings::SavedObject;
use crate::{adapt, copy, problem, targets};
use muster_api::{Refusal, RestoreApps, RestoreState, RestoredApp};
use muster_logic::ingress::middlewares::default_middleware;
use muster_logic::view::ClusterView;
use muster_logic::volumes::backups::coverage::describe;
use muster_logic::volumes::backups::images;
use muster_logic::volumes::backups::restore::locations;
use muster_logic::volumes::running;
use muster_model::{
    AppName, AppSource, DataCopies, DefaultMiddleware, HostId, Intent, RESTORE_COMMAND, Revision,
    Snapshot, StoredKind, is_path_name,
};

/// How an app comes back.
#[derive(Debug, Clone)]
pub struct AppRecovery {
    /// The plan for users.
    pub report: RestoredApp,
    /// What runs in the end.
    pub revision: Revision,
    /// The files that the app was deployed from.
    pub source: Option<AppSource>,
    /// The stored objects that the app needs.
    pub objects: Vec<SavedObject>,
    /// The folders that muster has to manage.
    pub folders: BTreeSet<String>,
    /// The app's data, under the keys of `revision`.
    pub parts: Vec<(Part, Snapshot)>,
    /// The images that no host has, and the snapshot with them.
    pub images: Option<(BTreeSet<String>, Snapshot)>,
    /// Whether the user has accepted the app's problems.
    pub is_forced: bool,
}

/// Returns the command that repeats a request, without the name of the program.
pub fn command(request: &RestoreApps) -> String {
    let apps: Vec<&str> = request.apps.iter().map(AppName::as_str).collect();
    let mut words = vec![if apps.is_empty() { "--all".to_owned() } else { apps.join(" ") }];
    words.extend(request.name.iter().map(|name| format!("--as {name}")));
    words.extend(request.at.iter().map(|at| format!("--at {at}")));
    words.extend(request.force.then(|| "--force".to_owned()));
    format!("{RESTORE_COMMAND}{}", words.join(" "))
}

/// Returns true if the cluster runs an app, other than to wait for its data.
pub fn is_present(view: &ClusterView<'_>, app: &AppName) -> bool {
    view.state
        .winner(app)
        .is_some_and(|it| it.intent == Intent::Run && it.unfinished_restore().is_none())
}

/// Returns the report of an app for which nothing is restored: it is present, or has this problem.
pub fn skipped(app: &AppName, problem: Option<Refusal>) -> RestoredApp {
    RestoredApp {
        app: app.clone(),
        state: if problem.is_some() { RestoreState::Failed } else { RestoreState::Present },
        saved: None,
        volumes: Vec::new(),
        notes: Vec::new(),
        problems: Vec::from_iter(problem),
    }
}

/// Returns the report of an app that is already running. Reports a problem if the app lacks the data of its backups,
/// unless `is_accepted`: this cluster made the backups, an earlier run restored the app, or the user insists.
pub fn present(
    view: &ClusterView<'_>,
    catalog: &Catalog,
    app: &AppName,
    is_accepted: bool,
) -> RestoredApp {
    let has_data = catalog.snapshots.iter().any(|one| one.is_data() && one.apps.contains(app));
    let was_restored = view.state.revisions(app).any(|(_, it)| it.origin.kind().is_restore());
    let message = match view.state.winner(app).and_then(|winner| lost_data(view, winner)) {
        Some(data) => Some(format!("it is deployed, but the host of {} is gone", describe(&data))),
        None if has_data && !was_restored && !is_accepted => {
            Some("it was deployed again, without the data of its backups".to_owned())
        }
        None => None,
    };
    let hint = format!(
        "run `muster down -p {app}`, remove hosts that are lost, and run this command again"
    );
    skipped(app, message.map(|message| problem(message, hint)))
}

impl AppRecovery {
    /// Plans an app. `settings` are restored before the app.
    ///
    /// # Errors
    ///
    /// If no option allows the app to be restored.
    pub fn plan(
        view: &ClusterView<'_>,
        (catalog, settings): (&Catalog, &[SavedObject]),
        request: &RestoreApps,
        definition: Definition,
    ) -> Result<Self, Refusal> {
        let Definition { revision: saved, source, parts, excluded, uncovered, objects } =
            definition;
        let folders = parts
            .iter()
            .filter(|part| is_path_name(&part.key))
            .map(|part| copy::key_of(part, request.name.as_ref()))
            .collect();
        let mut revision =
            saved.open().map_err(|error| problem(error.to_string(), "upgrade muster"))?;
        let mut report = RestoredApp { state: RestoreState::Planned, ..skipped(&saved.app, None) };
        report.saved = catalog.definition(&saved.app).map(|snapshot| snapshot.at.0);
        adapt::detach(&mut revision);
        let (notes, problems) = adapt::relax_constraints(view, &mut revision);
        report.notes = notes;
        report
            .notes
            .extend(excluded.iter().map(|data| format!("{data} is not part of its backups")));
        let (is_forced, images) = (request.force, None);
        let mut recovery = Self {
            report,
            revision,
            source,
            objects,
            folders,
            parts: Vec::new(),
            images,
            is_forced,
        };
        recovery.add_problems(problems.into_iter().chain(uncovered.iter().map(|it| lacking(it))));
        if let Some(name) = &request.name {
            let notes = copy::rename(&mut recovery.revision, name, &parts);
            let hint = "restore it in another cluster, or single files with `--volume`";
            recovery.report.notes.extend(notes.map_err(|message| problem(message, hint))?);
            (recovery.report.app, recovery.source, recovery.objects) =
                (name.clone(), None, Vec::new());
        }
        recovery.choose_data(view, catalog, request, parts);
        recovery.choose_images(view, catalog, &saved);
        recovery.add_problems(adapt::surplus_parts(view, &recovery.revision, &recovery.parts));
        recovery.check_objects(view, settings)?;
        Ok(recovery)
    }

    /// Adds problems to the report. With `--force`, they become notes.
    fn add_problems(&mut self, problems: impl IntoIterator<Item = Refusal>) {
        match self.is_forced {
            true => self.report.notes.extend(problems.into_iter().map(|it| it.message)),
            false => self.report.problems.extend(problems),
        }
    }

    /// Returns the volumes and paths to look for on all hosts before [`AppRecovery::locate`].
    pub fn names(&self) -> BTreeSet<String> {
        let above = self.folders.iter().flat_map(|folder| Path::new(folder).ancestors());
        let paths = above.filter_map(Path::to_str).filter(|path| *path != "/").map(str::to_owned);
        paths
            .chain(
                self.report
                    .volumes
                    .iter()
                    .map(|it| it.volume.clone())
                    .filter(|name| !name.contains('/')),
            )
            .collect()
    }

    /// Chooses the host for the app's folders, and finds the data that would be replaced.
    pub fn locate(&mut self, view: &ClusterView<'_>, found: &BTreeMap<HostId, DataCopies>) {
        let host = adapt::folder_host(view, (&self.revision, &self.parts), found);
        let (name, disks) =
            (view.host_name(&host), adapt::unmounted_disks(&self.parts, found.get(&host)));
        self.add_problems(disks.into_iter().map(|(disk, folder)| {
            problem(
                format!(
                    "`{folder}` was on the disk `{disk}`, which is not mounted on host `{name}`"
                ),
                "mount a disk there, or restore without one with `--force`",
            )
        }));
        self.revision.origin.host = host;
        for volume in &mut self.report.volumes {
            volume.replaces = found
                .values()
                .any(|all| all.get(&volume.volume).is_some_and(|it| !it.empty && !it.missing));
        }
        if !self.folders.is_empty() {
            self.report.notes.push(format!("its folders go to host `{name}`, at their old paths"));
        }
    }

    fn choose_data(
        &mut self,
        view: &ClusterView<'_>,
        catalog: &Catalog,
        request: &RestoreApps,
        parts: Vec<Part>,
    ) {
        let in_use = used_by_others(view, &self.revision.app);
        let mut chosen = Vec::new();
        for part in parts {
            let candidates = catalog.snapshots.iter().filter(|snapshot| {
                snapshot.volume == part.name
                    && part.host.as_ref().is_none_or(|host| snapshot.host == *host)
            });
            let mut earlier: Vec<Snapshot> = candidates.cloned().collect();
            let part = Part { key: copy::key_of(&part, request.name.as_ref()), ..part };
            let name = targets::name_of(&self.revision, &part);
            match earlier.pop() {
                _ if in_use.contains(&name) => {
                    self.report.notes.push(format!(
                        "{} is left as it is, because another app uses it",
                        describe(&name)
                    ));
                }
                Some(snapshot) => chosen.push((part, name, snapshot, earlier)),
                None => self.add_problems(part.is_expected.then(|| lacking(&part.name))),
            }
        }
        let mut doubts =
            Doubts::new(&catalog.snapshots, chosen.iter().map(|(_, _, snapshot, _)| snapshot));
        for (part, name, snapshot, earlier) in &chosen {
            let mut volume = doubts.review(name, snapshot, earlier);
            volume.sets_aside = true;
            self.report.volumes.push(volume);
            self.parts.push((part.clone(), snapshot.clone()));
        }
        if request.at.is_none() {
            self.add_problems(doubts.problems());
        }
    }

    fn choose_images(&mut self, view: &ClusterView<'_>, catalog: &Catalog, saved: &Revision) {
        let (lost, name) = (images::lost(view, saved), images::snapshot_name(view, &saved.app));
        let snapshot = catalog.snapshots.iter().rfind(|snapshot| snapshot.volume == name);
        if let Some(snapshot) = snapshot.filter(|_| !lost.is_empty()) {
            self.report.volumes.push(entry(&name, snapshot));
            self.images = Some((lost, snapshot.clone()));
        }
    }

    /// A site must not come back without the login that it had.
    fn check_objects(
        &mut self,
        view: &ClusterView<'_>,
        settings: &[SavedObject],
    ) -> Result<(), Refusal> {
        let differing = self
            .objects
            .iter()
            .filter(|it| it.conflicts(view.state) && it.name.kind != StoredKind::Git);
        let notes = differing
            .map(|it| format!("the cluster keeps its own {}, which differs", it.describe()));
        self.report.notes.extend(notes);
        let mut routes =
            self.revision.deployments.values().flat_map(|deployment| &deployment.routes);
        let has_default = match default_middleware(view.state) {
            Some(default) => default.name.is_some(),
            None => settings.iter().any(|object| object.name == DefaultMiddleware::stored_name()),
        };
        if routes.any(|route| route.filters.has_default) && !has_default {
            let message = "its sites were behind the default middleware, and this cluster has none"
                .to_owned();
            return Err(problem(
                message,
                "set one with `muster ingress middleware default`, or restore it with `muster restore --all`",
            ));
        }
        Ok(())
    }
}

/// Returns the volumes and folders of the other apps that run.
pub fn used_by_others(view: &ClusterView<'_>, app: &AppName) -> BTreeSet<String> {
    let others =
        running(view).filter(|other| other.app != *app && other.unfinished_restore().is_none());
    let planned = others.filter_map(|other| Some((other, *view.plans.get(&other.app)?)));
    let all = planned.flat_map(|other| locations(view, other));
    all.filter(|location| location.host.is_some()).map(|location| location.name).collect()
}
