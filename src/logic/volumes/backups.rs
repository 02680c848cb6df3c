//! Decides which volumes of this host are backed up, which of them together, and whether services pause or stop for the
//! backup. [`coverage`] says what is left out, [`rounds`] follows the schedule, [`restore`] chooses snapshots,
//! [`together`] coordinates hosts, and [`images`] selects the built images to include. Copies nothing.

mod connected;
pub mod coverage;
pub mod images;
mod locations;
mod per_replica;
mod places;
mod quiesce;
pub mod restore;
pub mod rounds;
pub mod together;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use self::connected::connected_groups;
use self::coverage::{Gap, describe, has_no_local_data};
use self::per_replica::replica_volumes;
use self::quiesce::Quiesce;
use super::handover::is_in_transit;
use super::{down_apps, folders};
use crate::plan::targets::spec_of;
use crate::view::ClusterView;
use muster_model::{
    AppName, Assignment, Deployment, Generation, Hook, Intent, MountSource, NotBackedUp, Phase,
    Plan, ReplicaId, Replicas, SealedRevision, ServiceName, VolumeRules, VolumeSpec, is_within,
    placeholders,
};

const BLOCKED_HINT: &str = "mount a plain folder, or leave it out with `muster volume exclude`";

/// The volumes to back up, and data of the same apps that is left out.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Work {
    /// Volumes, grouped by the services that write to them.
    pub groups: Vec<Group>,
    /// What is not backed up, with the reason.
    pub left_out: BTreeSet<NotBackedUp>,
    /// Data that should be backed up and cannot be, with the reason. Each entry counts as a failure.
    pub refused: Vec<(Source, String)>,
}

/// Volumes that are backed up together, because they belong to one app, or one service uses all of them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Group {
    /// The volumes.
    pub volumes: Vec<Source>,
    /// Replicas that run commands before and after the backup.
    pub callers: Vec<Caller>,
    /// A program that writes to one of the volumes and runs to its end. The backup waits for it.
    pub busy: Option<ReplicaId>,
    /// Replicas with their own volumes that pause or stop for the backup, together with replicas on other hosts.
    pub members: BTreeSet<ReplicaId>,
}

/// A volume to back up.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Source {
    /// Name in Docker.
    pub name: String,
    /// Apps that use the volume.
    pub apps: BTreeSet<AppName>,
    /// Patterns of files to leave out.
    pub exclude: BTreeSet<String>,
    /// Whether the services that write to the volume are stopped while it is copied.
    pub stops: bool,
    /// Whether the services that write to the volume are paused instead of stopped.
    pub pauses: bool,
    /// Names of containers that only read the volume, and continue to run.
    pub readers: BTreeSet<String>,
    /// Whether the volume's current data is on the way to or from this host, so that the backup has to fail.
    pub in_transit: bool,
}

impl Source {
    /// Returns true if the volume is copied at one moment, instead of being uploaded while it is in use.
    pub fn is_captured(&self) -> bool {
        self.stops || self.pauses
    }
}

/// A replica that runs commands for the backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    /// The replica.
    pub replica: ReplicaId,
    /// The replica's generation.
    pub generation: Generation,
    /// Commands before the backup.
    pub before: Vec<Hook>,
    /// Commands after the backup.
    pub after: Vec<Hook>,
}

/// Returns what this host has to back up for some apps, or for all if `apps` is empty.
pub fn work(view: &ClusterView<'_>, apps: &BTreeSet<AppName>) -> Work {
    let blocked = view.hosts.get(view.me).map(|host| host.facts.blocked_paths.clone());
    let mut finder = Finder { blocked: blocked.unwrap_or_default(), ..Finder::default() };
    for (app, plan) in &view.plans {
        let revision = view.state.winner(app).filter(|revision| revision.intent == Intent::Run);
        if let Some(revision) = revision.filter(|revision| revision.unfinished_restore().is_none())
        {
            finder.visit_app(view, plan, revision);
        }
    }
    for last in down_apps(view) {
        let own = view.hosts.get(view.me).into_iter().flat_map(|host| &host.facts.volumes);
        for name in own.filter(|name| last.data_spec(name).is_some()) {
            if !finder.volumes.contains_key(name) {
                finder.exclude(
                    &last.app,
                    describe(name),
                    "the app is down; its earlier backups are kept",
                );
            }
        }
    }
    finder.tie_apps(view);
    let mut work = finder.finish(apps);
    for source in work.groups.iter_mut().flat_map(|group| &mut group.volumes) {
        source.in_transit = is_in_transit(view, &source.name);
    }
    work
}

/// A volume with everything that is known about its use on this host.
#[derive(Default)]
struct VolumeUse {
    apps: BTreeSet<AppName>,
    rules: VolumeRules,
    /// What the most demanding writer of the volume needs; `None` if no service writes to it.
    writers: Option<Quiesce>,
    readers: BTreeSet<String>,
    busy: Option<ReplicaId>,
    members: BTreeSet<ReplicaId>,
    /// Why the volume cannot be backed up, with the remedy.
    refusal: Option<String>,
}

impl VolumeUse {
    fn quiesce(&self) -> Quiesce {
        self.writers.map_or(Quiesce::Nothing, |writers| Quiesce::of(self.rules.stop, writers))
    }
}

#[derive(Default)]
struct Finder {
    volumes: BTreeMap<String, VolumeUse>,
    /// Volumes that belong together.
    groups: Vec<BTreeSet<String>>,
    /// Volumes of single replicas by service. They belong together, too.
    per_replica: BTreeMap<(AppName, ServiceName), BTreeSet<String>>,
    /// The callers, each with the volumes that it uses.
    callers: Vec<(Caller, BTreeSet<String>)>,
    excluded: BTreeSet<NotBackedUp>,
    /// Managed paths that this host cannot use, with the reasons.
    blocked: BTreeMap<String, String>,
}

impl Finder {
    fn visit_app(&mut self, view: &ClusterView<'_>, plan: &Plan, revision: &SealedRevision) {
        // Volumes of jobs and of services without replicas.
        let is_local = |spec: &&VolumeSpec| plan.pins.get(&spec.name) == Some(view.me);
        let volumes =
            revision.volumes.values().filter(|spec| is_local(spec) && spec.bound_path().is_none());
        let paths = folders::mounted(revision)
            .into_iter()
            .filter(|path| folders::host_of(revision, plan, path) == view.me);
        for spec in volumes.chain(paths.map(|path| &revision.data.managed[path].spec)) {
            self.volume(&plan.app, spec);
        }
        // Volumes of replicas that are not needed at the moment.
        let own =
            revision.volumes.keys().flat_map(|key| replica_volumes(view, (revision, plan), key));
        for (spec, _) in own.filter(|(_, host)| host == view.me) {
            self.volume(&plan.app, &spec);
        }
        for assignment in plan.assignments.iter().filter(|assignment| assignment.host == *view.me) {
            let revision = view.state.revision(&plan.app, &assignment.revision);
            let deployment = spec_of(view.state, plan, assignment);
            if let (Some(revision), Some(deployment)) = (revision, deployment) {
                self.visit_replica(view, plan, (revision, &*deployment), assignment);
            }
        }
    }

    fn visit_replica(
        &mut self,
        view: &ClusterView<'_>,
        plan: &Plan,
        (revision, deployment): (&SealedRevision, &Deployment),
        assignment: &Assignment,
    ) {
        let replica = &assignment.replica;
        let status = view.status(assignment);
        let exits = plan.run(replica).is_some() || deployment.is_one_shot();
        let runs = status.is_some_and(|status| {
            matches!(status.phase, Phase::Starting | Phase::Running | Phase::Stopping)
        });
        // A user may have stopped or paused the service.
        let is_active =
            !exits && !assignment.is_over() && !plan.held.contains_key(&replica.service);
        let current = view.state.winner(&plan.app).unwrap_or(revision);
        let anonymous = folders::anonymous_volumes(view, current)
            .into_iter()
            .filter(|(_, (volume, host))| volume.service == replica.service && *host == view.me);
        let anonymous: Vec<_> = anonymous
            .map(|(name, _)| VolumeSpec { name: name.clone(), ..VolumeSpec::default() })
            .collect();
        if anonymous.is_empty() && status.is_some_and(|status| status.own_data) {
            let data = format!("anonymous volumes of service `{}`", replica.service);
            self.exclude(&replica.app, data, "give them a name in the Compose file");
        }
        let rules = &deployment.backup;
        let local_host = view.hosts.get(view.me).map(|host| (view.me, host.facts));
        let values = revision.volume_values(replica, deployment, local_host);
        let (mut used, mut written) = (BTreeSet::new(), BTreeSet::new());
        let mut own = BTreeSet::new();
        let mounted = self.mounted(view, current, revision, deployment).into_iter();
        for (spec, writes) in mounted.chain(anonymous.iter().map(|spec| (spec, true))) {
            let is_own =
                deployment.replicas != Replicas::Global && !placeholders(&spec.name).is_empty();
            let spec = match &values {
                Some(values) => Cow::Owned(values.fill_volume(spec)),
                None => Cow::Borrowed(spec),
            };
            let Some(found) = self.volume(&replica.app, &spec) else { continue };
            found.rules.skip |= rules.volumes.skip;
            found.rules.exclude.extend(rules.volumes.exclude.iter().cloned());
            used.insert(spec.name.clone());
            if !writes {
                found.readers.extend(status.and_then(|status| status.container.clone()));
            } else if is_active {
                written.insert(spec.name.clone());
                let usual = if rules.before.is_empty() { Quiesce::Pause } else { Quiesce::Nothing };
                found.writers = found.writers.max(Some(Quiesce::of(rules.volumes.stop, usual)));
                if is_own {
                    found.members.insert(replica.clone());
                    own.insert(spec.name.clone());
                }
            } else if exits && runs {
                found.busy = Some(replica.clone());
            }
        }
        self.groups.push(written);
        let service = (replica.app.clone(), replica.service.clone());
        self.per_replica.entry(service).or_default().extend(own);
        let has_commands = !rules.before.is_empty() || !rules.after.is_empty();
        // One of the replicas that share the same volumes is enough.
        let is_same = |(one, volumes): &(Caller, BTreeSet<String>)| {
            let ReplicaId { app, service, .. } = &one.replica;
            *app == replica.app && *service == replica.service && *volumes == used
        };
        if has_commands && is_active && runs && !self.callers.iter().any(is_same) {
            let caller = Caller {
                replica: replica.clone(),
                generation: assignment.generation,
                before: rules.before.clone(),
                after: rules.after.clone(),
            };
            self.groups.push(used.clone());
            self.callers.push((caller, used));
        }
    }

    /// Returns the volumes and managed folders that a deployment mounts, and whether it can write to them.
    fn mounted<'r>(
        &mut self,
        view: &ClusterView<'_>,
        current: &'r SealedRevision,
        revision: &'r SealedRevision,
        deployment: &Deployment,
    ) -> Vec<(&'r VolumeSpec, bool)> {
        let mut volumes = BTreeMap::new();
        for mount in deployment.mounts() {
            let path = revision.mounted_path(&mount.source);
            let folder = path.as_ref().and_then(|path| current.data.folder_of(path));
            let spec = match (folder, path, &mount.source) {
                (Some(folder), ..) => Some(&current.data.managed[folder].spec),
                (None, Some(path), _) if !mount.read_only => {
                    if let Some(gap) = coverage::of_path(view, current, deployment, &path) {
                        self.leave_out(&current.app, &path, &gap);
                    }
                    None
                }
                (None, None, MountSource::Volume { name, .. }) => revision.volumes.get(name),
                (None, ..) => None,
            };
            if let Some(spec) = spec {
                volumes.entry(&spec.name).or_insert((spec, false)).1 |= !mount.read_only;
            }
        }
        volumes.into_values().collect()
    }

    /// Returns the entry of a volume, or `None` if it cannot be backed up.
    fn volume(&mut self, app: &AppName, spec: &VolumeSpec) -> Option<&mut VolumeUse> {
        if let Some(reason) = self.blocked.get(&spec.name).filter(|it| has_no_local_data(it)) {
            self.exclude(app, describe(&spec.name), &format!("it {reason}"));
            return None;
        }
        if let Some(gap) = coverage::of_volume(spec) {
            self.leave_out(app, &spec.name, &gap);
            gap.remedy.as_ref()?;
        }
        let found = self.volumes.entry(spec.name.clone()).or_default();
        found.apps.insert(app.clone());
        found.rules.skip |= spec.backup.skip;
        found.rules.exclude.extend(spec.backup.exclude.iter().cloned());
        found.rules.stop = spec.backup.stop.or(found.rules.stop);
        Some(found)
    }

    /// Lists data that is not backed up. It counts as a failure until a user has decided about it.
    fn leave_out(&mut self, app: &AppName, name: &str, Gap { reason, remedy }: &Gap) {
        self.exclude(app, describe(name), reason);
        if let Some(remedy) = remedy {
            let found = self.volumes.entry(name.to_owned()).or_default();
            found.apps.insert(app.clone());
            found.refusal = Some(format!("{reason}; {remedy}"));
        }
    }

    /// Lists what `x-backup` leaves out.
    fn list_exclusions(&mut self) {
        for (name, VolumeUse { apps, rules, refusal, .. }) in &self.volumes {
            let patterns = rules.exclude.iter().map(|one| format!("`{one}` in {}", describe(name)));
            let all = if rules.skip { vec![describe(name)] } else { patterns.collect() };
            for app in apps.iter().filter(|_| refusal.is_none()) {
                self.excluded.extend(all.iter().map(|data| NotBackedUp {
                    app: app.clone(),
                    data: data.clone(),
                    reason: coverage::EXCLUDED.to_owned(),
                }));
            }
        }
    }

    fn exclude(&mut self, app: &AppName, data: String, reason: &str) {
        let reason = reason.to_owned();
        self.excluded.insert(NotBackedUp { app: app.clone(), data, reason });
    }

    /// Groups each app's volumes that are captured, so that their backups are consistent. Skips missing and moving volumes,
    /// which would fail the group, and per-replica volumes, which are coordinated across hosts.
    fn tie_apps(&mut self, view: &ClusterView<'_>) {
        let missing = view.hosts.get(view.me).map(|host| &host.facts.missing_data);
        let missing = Vec::from_iter(missing.into_iter().flat_map(BTreeMap::keys));
        let mut by_app: BTreeMap<&AppName, BTreeSet<String>> = BTreeMap::new();
        for (name, found) in &self.volumes {
            let fails =
                missing.iter().any(|path| is_within(path, name)) || is_in_transit(view, name);
            if found.quiesce() != Quiesce::Nothing && found.members.is_empty() && !fails {
                found
                    .apps
                    .iter()
                    .for_each(|app| _ = by_app.entry(app).or_default().insert(name.clone()));
            }
        }
        self.groups.extend(by_app.into_values());
    }

    fn finish(mut self, apps: &BTreeSet<AppName>) -> Work {
        let is_asked = |app: &AppName| apps.is_empty() || apps.contains(app);
        self.list_exclusions();
        self.excluded.retain(|up| is_asked(&up.app));
        self.volumes.retain(|_, found| !found.rules.skip && found.apps.iter().any(is_asked));
        let mut refused = Vec::new();
        self.volumes.retain(|name, found| {
            let blocked =
                self.blocked.get(name).map(|reason| format!("it {reason}; {BLOCKED_HINT}"));
            let Some(reason) = found.refusal.take().or(blocked) else { return true };
            let source =
                Source { name: name.clone(), apps: found.apps.clone(), ..Source::default() };
            refused.push((source, reason));
            false
        });
        self.groups.extend(std::mem::take(&mut self.per_replica).into_values());
        let groups = connected_groups(self.volumes.keys(), &self.groups).into_iter();
        let groups = groups.map(|names| {
            let callers = self.callers.iter().filter(|(_, used)| !used.is_disjoint(&names));
            let callers = callers.map(|(caller, _)| caller.clone()).collect();
            let mut group = Group { callers, ..Group::default() };
            for name in names {
                let Some(found) = self.volumes.get(&name) else { continue };
                let may_stop = found.rules.stop != Some(false);
                group.busy = group.busy.or_else(|| found.busy.clone().filter(|_| may_stop));
                let quiesce = found.quiesce();
                let members = found.members.iter().filter(|_| quiesce != Quiesce::Nothing);
                group.members.extend(members.cloned());
                group.volumes.push(Source {
                    apps: found.apps.clone(),
                    exclude: found.rules.exclude.iter().cloned().collect(),
                    stops: quiesce == Quiesce::Stop,
                    pauses: quiesce == Quiesce::Pause,
                    readers: found.readers.clone(),
                    in_transit: false,
                    name,
                });
            }
            group
        });
        let mut groups: Vec<Group> = groups.collect();
        // Hosts wait for each other, so groups that span hosts come first, in the same order everywhere.
        groups.sort_by_key(|group| {
            let first = group.members.first().map(|id| (id.app.clone(), id.service.clone()));
            (first.is_none(), first)
        });
        Work { groups, left_out: self.excluded, refused }
    }
}

#[cfg(test)]
mod tests;
