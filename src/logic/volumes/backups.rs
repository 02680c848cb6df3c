//! Decides which volumes of this host are backed up, which of them together, and whether services stop for it.
//! [`rounds`] follows the schedule, [`restore`] chooses snapshots, [`together`] coordinates hosts, and [`images`]
//! selects the built images to include. Copies nothing.

pub mod images;
mod per_replica;
mod places;
pub mod restore;
pub mod rounds;
pub mod together;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use self::per_replica::replica_volumes;
use super::folders::{self, DISAPPEARED, ON_FILE_SERVER, SPECIAL_FILE};
use super::handover::is_in_transit;
use super::protection::is_host_path;
use crate::plan::targets::spec_of;
use crate::view::ClusterView;
use muster_model::{
    AppName, Assignment, Deployment, Generation, Hook, Intent, MountSource, NotBackedUp, Phase,
    Plan, Reach, ReplicaId, Replicas, SealedRevision, ServiceName, VolumeRules, VolumeSpec,
    is_within, placeholders,
};

/// The volumes to back up, and data of the same apps that is left out.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Work {
    /// Volumes, grouped by the services that write to them.
    pub groups: Vec<Group>,
    /// What is not backed up, with the reason.
    pub left_out: BTreeSet<NotBackedUp>,
    /// Data that should be backed up and cannot be, with the reason. It counts as a failure.
    pub refused: Vec<(Source, String)>,
}

/// Volumes that are backed up together, because a service that is stopped or runs commands uses all of them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Group {
    /// The volumes.
    pub volumes: Vec<Source>,
    /// Replicas that run commands before and after the backup.
    pub callers: Vec<Caller>,
    /// A program that writes to one of the volumes and runs to its end. The backup waits for it.
    pub busy: Option<ReplicaId>,
    /// Replicas with volumes of their own that stop for the backup, at the same time as those on other hosts.
    pub members: BTreeSet<ReplicaId>,
}

/// A volume to back up.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Source {
    /// Name in Docker.
    pub name: String,
    /// Apps that use it.
    pub apps: BTreeSet<AppName>,
    /// Patterns of files to leave out.
    pub exclude: BTreeSet<String>,
    /// Whether the services that write to it are stopped while it is copied.
    pub stops: bool,
    /// Names of containers that only read it, and continue to run.
    pub readers: BTreeSet<String>,
    /// Whether its current data is on the way to or from this host, so that its backup has to fail.
    pub in_transit: bool,
}

/// A replica that runs commands for the backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    /// The replica.
    pub replica: ReplicaId,
    /// Its generation.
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
        if let Some(revision) = revision {
            finder.visit_app(view, plan, revision);
        }
    }
    finder.tie_apps(view);
    let mut work = finder.finish(apps);
    for source in work.groups.iter_mut().flat_map(|group| &mut group.volumes) {
        source.in_transit = is_in_transit(view, &source.name);
    }
    work
}

/// Returns why a volume cannot be backed up.
pub(crate) fn skip_reason(spec: &VolumeSpec) -> Option<&'static str> {
    let is_plain = spec.driver.as_deref().is_none_or(|driver| driver == "local")
        && spec.driver_opts.is_empty();
    match spec.reach() {
        Reach::Everywhere => Some("it is on a file server"),
        Reach::Memory => Some("it is in memory"),
        Reach::Host if !is_plain => Some("it has a driver or driver options"),
        Reach::Host => None,
    }
}

/// A volume with everything that is known about its use on this host.
#[derive(Default)]
struct VolumeUse {
    apps: BTreeSet<AppName>,
    rules: VolumeRules,
    /// Whether a service writes to it that can be stopped.
    is_written: bool,
    /// Whether one of these is to be stopped, unless the rules of the volume say otherwise.
    stops: bool,
    readers: BTreeSet<String>,
    busy: Option<ReplicaId>,
    members: BTreeSet<ReplicaId>,
}

impl VolumeUse {
    fn needs_stop(&self) -> bool {
        self.is_written && self.rules.stop.unwrap_or(self.stops)
    }
}

#[derive(Default)]
struct Finder {
    volumes: BTreeMap<String, VolumeUse>,
    /// Volumes that belong together.
    groups: Vec<BTreeSet<String>>,
    /// Volumes of single replicas by service. They belong together, too.
    per_replica: BTreeMap<(AppName, ServiceName), BTreeSet<String>>,
    /// With the volumes that each uses.
    callers: Vec<(Caller, BTreeSet<String>)>,
    excluded: BTreeSet<NotBackedUp>,
    /// Managed paths that this host cannot use, with the reasons.
    blocked: BTreeMap<String, String>,
}

impl Finder {
    fn visit_app(&mut self, view: &ClusterView<'_>, plan: &Plan, revision: &SealedRevision) {
        // Volumes of jobs and of services without replicas.
        let is_local = |spec: &&VolumeSpec| plan.pins.get(&spec.name) == Some(view.me);
        let is_folder = |spec: &&VolumeSpec| {
            spec.bound_path().is_some_and(|path| revision.data.folder_of(&path).is_some())
        };
        let volumes = revision.volumes.values().filter(|spec| is_local(spec) && !is_folder(spec));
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
        // A user may have stopped or paused it.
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
        let mounted = self.mounted(current, revision, deployment).into_iter();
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
                found.is_written = true;
                found.stops |= rules.volumes.stop.unwrap_or(rules.before.is_empty());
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
                (None, Some(path), _) if !mount.read_only && !is_host_path(&path) => {
                    let reason = if deployment.placement.shared.contains_key(&path) {
                        "it is on a file server"
                    } else {
                        "it is not included; see `muster volume protect --help`"
                    };
                    self.exclude(&current.app, format!("`{path}`"), reason);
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
        let has_no_local_data = |reason: &&String| {
            [DISAPPEARED, ON_FILE_SERVER, SPECIAL_FILE].contains(&reason.as_str())
        };
        if let Some(reason) = self.blocked.get(&spec.name).filter(has_no_local_data) {
            self.exclude(app, format!("`{}`", spec.name), &format!("it {reason}"));
            return None;
        }
        if let Some(reason) = skip_reason(spec) {
            self.exclude(app, format!("volume `{}`", spec.name), reason);
            return None;
        }
        let found = self.volumes.entry(spec.name.clone()).or_default();
        found.apps.insert(app.clone());
        found.rules.skip |= spec.backup.skip;
        found.rules.exclude.extend(spec.backup.exclude.iter().cloned());
        found.rules.stop = spec.backup.stop.or(found.rules.stop);
        Some(found)
    }

    fn exclude(&mut self, app: &AppName, data: String, reason: &str) {
        let reason = reason.to_owned();
        self.excluded.insert(NotBackedUp { app: app.clone(), data, reason });
    }

    /// Groups each app's volumes that need a stop, so that their backups are consistent. Skips missing and moving volumes,
    /// which would fail the group, and per-replica volumes, which are coordinated across hosts.
    fn tie_apps(&mut self, view: &ClusterView<'_>) {
        let missing = view.hosts.get(view.me).map(|host| &host.facts.missing_data);
        let missing = Vec::from_iter(missing.into_iter().flat_map(BTreeMap::keys));
        let mut by_app: BTreeMap<&AppName, BTreeSet<String>> = BTreeMap::new();
        for (name, found) in &self.volumes {
            let fails =
                missing.iter().any(|path| is_within(path, name)) || is_in_transit(view, name);
            if found.needs_stop() && found.members.is_empty() && !fails {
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
        self.excluded.retain(|up| is_asked(&up.app));
        self.volumes.retain(|_, found| !found.rules.skip && found.apps.iter().any(is_asked));
        let refused = self.blocked.iter().filter_map(|(name, reason)| {
            let apps = self.volumes.remove(name)?.apps;
            let remedy =
                "mount a plain folder, or leave it out with `muster volume protect --exclude`";
            Some((
                Source { name: name.clone(), apps, ..Source::default() },
                format!("it {reason}; {remedy}"),
            ))
        });
        let refused = refused.collect();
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
                let stops = found.needs_stop();
                group.members.extend(found.members.iter().filter(|_| stops).cloned());
                group.volumes.push(Source {
                    apps: found.apps.clone(),
                    exclude: found.rules.exclude.iter().cloned().collect(),
                    stops,
                    readers: found.readers.clone(),
                    in_transit: false,
                    name,
                });
            }
            group
        });
        let mut groups: Vec<Group> = groups.collect();
        // Hosts wait for each other, so these come first, in the same order everywhere.
        groups.sort_by_key(|group| {
            let first = group.members.first().map(|id| (id.app.clone(), id.service.clone()));
            (first.is_none(), first)
        });
        Work { groups, left_out: self.excluded, refused }
    }
}

/// Groups names that are tied to each other, directly or through others.
fn connected_groups<'n>(
    names: impl Iterator<Item = &'n String>,
    ties: &[BTreeSet<String>],
) -> Vec<BTreeSet<String>> {
    let mut groups: Vec<BTreeSet<String>> = names.map(|name| [name.clone()].into()).collect();
    for tie in ties {
        let (tied, others): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|group| !group.is_disjoint(tie));
        groups = others;
        let tied: BTreeSet<String> = tied.into_iter().flatten().collect();
        groups.extend((!tied.is_empty()).then_some(tied));
    }
    groups.sort();
    groups
}

#[cfg(test)]
mod tests;
