//! What `volume protect` does, what a move takes along, and notes about data that is left out. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::errors::settings_error;
use muster_api::{
    Advice, ApiError, DiskDemand, Finding, MovePlan, Protect, ProtectSync, ProtectedData,
    ProtectedSet, ProtectionPlan,
};
use muster_logic::view::ClusterView;
use muster_logic::volumes::handover::moved_to;
use muster_logic::volumes::protection::change::SettingsChange;
use muster_logic::volumes::protection::movable::{MovableSet, MoveObstacle, movable_set};
use muster_logic::volumes::protection::{self, DataSet, Proposal, Survey, is_host_path};
use muster_logic::volumes::standby::{groups, keepers};
use muster_logic::volumes::uses::host_of_data;
use muster_model::{
    HostId, Intent, Protection, SealedRevision, StandbyRules, WallSeconds, is_path_name, is_within,
};

/// What a host has under the name of a volume or path.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Measurement {
    /// Whether the data exists.
    pub exists: bool,
    /// Size in bytes, if it was requested.
    pub size: Option<u64>,
    /// Whether measuring timed out.
    pub partial: bool,
    /// Why the host cannot send the data, or receive it if it is elsewhere, such as `already exists`.
    pub obstacle: Option<String>,
    /// Mount point of the file system for a copy.
    pub mount: String,
    /// Free bytes on that file system.
    pub free: u64,
}

/// By the names of the host and of the data.
pub type Measurements = BTreeMap<String, BTreeMap<String, Measurement>>;

/// Returns the settings after a request.
///
/// # Errors
///
/// If the request is invalid, or a host could not apply the settings.
pub fn updated(view: &ClusterView<'_>, asked: &ProtectSync) -> Result<Protection, ApiError> {
    let Protect { copies, every, auto, ref choices, dry_run, sizes: _ } = asked.change;
    let (sync, assumed_witness) = (asked.sync, asked.witness.filter(|_| dry_run));
    SettingsChange { copies, every, auto, sync, choices, assumed_witness }
        .apply(view)
        .map_err(settings_error)
}

/// Returns everything to measure, with the hosts that use it.
pub fn to_measure(survey: &Survey) -> BTreeMap<String, BTreeSet<HostId>> {
    let mut all = BTreeMap::<String, BTreeSet<HostId>>::new();
    for set in &survey.sets {
        for name in listed(set).into_keys() {
            all.entry(name.clone()).or_default().extend(set.host.clone());
        }
    }
    all
}

/// Returns the data of a set, and whether each is included.
fn listed(set: &DataSet) -> BTreeMap<&String, Option<bool>> {
    let excluded = set
        .per_host()
        .into_iter()
        .filter(|path| !is_host_path(path))
        .map(|path| (path, Some(false)));
    let included = set.data.keys().map(|name| (name, Some(true)));
    excluded.chain(included).chain(set.undecided.iter().map(|name| (name, None))).collect()
}

/// Describes the effects of settings.
pub fn plan(
    view: &ClusterView<'_>,
    (settings, survey): (&Protection, &Survey),
    measured: &Measurements,
    now: WallSeconds,
) -> ProtectionPlan {
    let StandbyRules { copies, every, auto, sync } =
        settings.standby.unwrap_or(StandbyRules { copies: 0, ..StandbyRules::default() });
    let before = protection::settings(view.state);
    let mut plan = ProtectionPlan {
        copies,
        every,
        auto,
        sync,
        choices: settings.choices.clone(),
        changed: *settings != before,
        ..ProtectionPlan::default()
    };
    for set in survey.sets.iter().filter(|set| !listed(set).is_empty()) {
        let host = set.host.as_ref().map(|host| view.host_name(host)).unwrap_or_default();
        let data = listed(set).into_iter().map(|(name, included)| {
            let Measurement { size, partial, .. } =
                measured.get(&host).and_then(|all| all.get(name)).cloned().unwrap_or_default();
            ProtectedData { name: name.clone(), included, size, partial }
        });
        let mut shown = ProtectedSet {
            apps: set.apps().into_iter().chain(&set.down).cloned().collect(),
            data: data.collect(),
            left_out: set
                .blocker
                .as_ref()
                .map(|blocker| advise(blocker.to_string(), blocker.remedy())),
            done: set.apps().iter().all(|app| survey.is_applied(view, app)),
            host,
            ..ProtectedSet::default()
        };
        let problem = match measured.get(&shown.host) {
            None if set.is_active || !shown.done => Some(advise(
                "its host is not responding".to_owned(),
                "run `muster host ls`; the settings apply once it is back",
            )),
            Some(_) if set.is_active && set.rules.is_some() => {
                add_copies((view, survey, set), measured, now, &mut shown, &mut plan.disks).err()
            }
            _ => None,
        };
        plan.sets.push(ProtectedSet { done: shown.done && problem.is_none(), problem, ..shown });
    }
    plan.sets.sort_by(|a, b| a.apps.cmp(&b.apps));
    crate::sync::protection::add_databases(view, survey, &mut plan);
    let mounted = to_measure(survey);
    for (name, is_included) in
        settings.choices.iter().filter(|(name, now)| before.choices.get(*name) != Some(now))
    {
        let mut folders = survey.sets.iter().flat_map(|set| set.data.keys());
        if let Some(folder) =
            folders.find(|folder| !is_included && is_path_name(folder) && is_within(name, folder))
        {
            plan.notes.push(advise(
                format!("`{name}` is still copied, as part of `{folder}`"),
                "exclude that folder, and check the files for `x-standby`",
            ));
        } else if !mounted.keys().any(|path| is_within(path, name)) {
            plan.notes.push(advise(
                format!("no running service mounts `{name}`"),
                "check its spelling; the choice also applies to later apps",
            ));
        }
    }
    plan
}

/// Adds the hosts that keep the copies of a set, and the space that they need. Fails if there can be no copy.
fn add_copies(
    (view, survey, set): (&ClusterView<'_>, &Survey, &DataSet),
    measured: &Measurements,
    now: WallSeconds,
    shown: &mut ProtectedSet,
    disks: &mut Vec<DiskDemand>,
) -> Result<(), Advice> {
    let on = |host: &str| {
        measured.get(host).into_iter().flatten().filter(|(name, _)| set.data.contains_key(*name))
    };
    // A host that has just returned is about to set its old folders aside.
    let is_old = |host: &str, name: &str| {
        view.hosts.iter().any(|(id, one)| {
            one.facts.name == host
                && one.facts.has_volume(name)
                && moved_to(view, name, id).is_some()
        })
    };
    let obstacle = |host: &str| {
        on(host).filter(|(name, _)| !is_old(host, name)).find_map(|(name, found)| {
            Some(format!("`{name}` {} on `{host}`", found.obstacle.as_ref()?))
        })
    };
    if let Some(message) = obstacle(&shown.host) {
        return Err(advise(
            message,
            "mount a regular folder or volume instead, or leave it out with `muster volume exclude`",
        ));
    }
    if let Some((name, _)) = on(&shown.host).find(|(_, found)| !found.exists) {
        return Err(advise(
            format!("`{name}` does not exist on `{}` yet", shown.host),
            "start the service or job that mounts it",
        ));
    }
    let unplanned = || advise("its app has not been placed yet".to_owned(), "run `muster ps`");
    let (winner, from) =
        view.state.winner(&set.leader).zip(set.host.as_ref()).ok_or_else(unplanned)?;
    let revision = SealedRevision::new(survey.annotated(winner));
    let mut group = groups(&revision)
        .into_iter()
        .find(|group| set.data.contains_key(group.name()))
        .ok_or_else(unplanned)?;
    // Hosts only report their obstacles once the settings apply.
    let n_copies = std::mem::replace(&mut group.rules.copies, u32::MAX) as usize;
    let hosts = keepers(view, (&revision, &group), from, now)
        .into_iter()
        .map(|host| (host, view.host_name(host)));
    for (id, host) in hosts.filter(|(_, name)| obstacle(name).is_none()).take(n_copies) {
        let is_copied = group
            .copy_on(view, id)
            .is_some_and(|copy| copy.from == *from && copy.number == group.last_takeover(view));
        shown.done &= is_copied;
        for ((_, target), (_, source)) in on(&host).zip(on(&shown.host)).filter(|_| !is_copied) {
            let needed =
                source.size.unwrap_or_default().saturating_sub(target.size.unwrap_or_default());
            match disks.iter_mut().find(|disk| disk.host == host && disk.mount == target.mount) {
                Some(disk) => disk.needed += needed,
                None => disks.push(DiskDemand {
                    host: host.clone(),
                    mount: target.mount.clone(),
                    needed,
                    free: target.free,
                }),
            }
        }
        shown.copies_on.push(host);
    }
    if !shown.copies_on.is_empty() {
        return Ok(());
    }
    if measured.keys().any(|host| on(host).any(|(name, _)| is_old(host, name))) {
        shown.done = false;
        return Ok(());
    }
    Err(match measured.keys().find_map(|host| obstacle(host)) {
        Some(message) => {
            advise(message, "free that path: muster never overwrites one that it did not create")
        }
        None => advise(
            "no other host can run its services".to_owned(),
            "add a host, or relax their constraints",
        ),
    })
}

/// Returns what moves with a volume or path, or `None` if the `volumes` of one app say all of it.
pub fn move_plan(view: &ClusterView<'_>, name: &str) -> Option<MovePlan> {
    let MovableSet { revision, apps, from, obstacle } = movable_set(view, name)?;
    let refusal = obstacle.map(|obstacle| match obstacle {
        MoveObstacle::Blocked(blocker) => advise(blocker.to_string(), blocker.remedy()),
        MoveObstacle::Updating(app) => advise(
            format!("app `{app}` also uses it, and is being updated"),
            "try again in a moment",
        ),
    });
    let (apps, from) = (apps.into_iter().collect(), view.host_name(&from));
    Some(MovePlan { revision: revision.into(), apps, from, refusal })
}

/// Reports unfinished and cancelled moves, and services whose data is on two hosts.
pub fn move_findings(view: &ClusterView<'_>) -> Vec<Finding> {
    let moving = crate::arrivals::moving(view);
    let unfinished = if moving.is_empty() { split_data_findings(view) } else { moving };
    [unfinished, crate::arrivals::cancelled(view)].concat()
}

fn split_data_findings(view: &ClusterView<'_>) -> Vec<Finding> {
    let mut found = BTreeMap::new();
    for revision in protection::running(view) {
        let app = &revision.app;
        if view.plans.get(app).is_none_or(|plan| plan.waiting.is_empty()) {
            continue;
        }
        for (service, deployment) in revision.all_deployments() {
            let data = revision.local_data(deployment).into_iter();
            let mut places =
                data.filter_map(|data| Some((host_of_data(view, app, &data.name)?, data.name)));
            let Some((host, one)) = places.next() else { continue };
            let Some((elsewhere, other)) = places.find(|(at, _)| *at != host) else { continue };
            let (host, elsewhere) = (view.host_name(&host), view.host_name(&elsewhere));
            let problem = format!(
                "`{app}/{service}` needs `{one}`, which is on `{host}`, and `{other}`, which is on `{elsewhere}`"
            );
            let remedy = format!("run `muster volume mv --replace {other} {host}`");
            found.entry(app).or_insert(Finding::problem("volumes", problem, remedy));
        }
    }
    found.into_values().collect()
}

/// Returns notes for a submit: data that gets no copies, and folders of this host that have moved.
pub fn advice(view: &ClusterView<'_>, revision: &SealedRevision) -> Vec<Advice> {
    let moved = revision
        .data
        .folders()
        .filter_map(|path| Some((path, view.host_name(moved_to(view, path, view.me)?))));
    let here = view.host_name(view.me);
    let is_running = protection::running(view).any(|winner| winner.app == revision.app);
    let mut notes: Vec<_> = moved
        .map(|(path, host)| {
            let when = if is_running { "" } else { " once the app is up" };
            advise(
                format!("the current `{path}` is on host `{host}`"),
                format!("edit it there, or run `muster volume mv {path} {here}`{when}"),
            )
        })
        .collect();
    let settings = protection::settings(view.state);
    if revision.intent != Intent::Run
        || settings.standby.is_none() && revision.data.choices.is_empty()
    {
        return notes;
    }
    let survey = Survey::of(view, Proposal { revision: Some(revision), ..Proposal::default() });
    for set in
        survey.of_app(&revision.app).filter(|set| set.rules.is_some() && !listed(set).is_empty())
    {
        let outdated = protection::outdated_host(view).filter(|_| !revision.manages_data());
        let outdated = outdated
            .map(|host| (format!("host `{host}` has an older version"), "upgrade it".to_owned()));
        let cause = set
            .blocker
            .as_ref()
            .map(|blocker| (blocker.to_string(), blocker.remedy()))
            .or(outdated);
        notes.extend(cause.map(|(reason, hint)| {
            advise(format!("some data gets no standby copy: {reason}"), hint)
        }));
    }
    notes.dedup();
    notes
}

fn advise(message: String, hint: impl Into<String>) -> Advice {
    Advice { message, hint: Some(hint.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::{Cluster, host, mounting, revision, volume};
    use muster_model::{Plan, Waiting};

    #[test]
    fn split_data_is_reported_with_a_move_as_the_remedy() {
        let db = mounting(&[volume("data"), volume("wal")]);
        let mut cluster = Cluster::running(2, revision(1, &[("db", db)]));
        assert_eq!(cluster.look(move_findings), []);
        cluster.add_volume(1, "shop_data");
        cluster.add_volume(2, "shop_wal");
        let plan = Plan {
            pins: [("shop_data".to_owned(), host(1)), ("shop_wal".to_owned(), host(2))].into(),
            waiting: [("shop/db/1".to_owned(), Waiting::RollingUpdate)].into(),
            assignments: Vec::new(),
            ..cluster.current()
        };
        cluster.planned_by(1, plan);
        let problem =
            "`shop/db` needs `shop_data`, which is on `name1`, and `shop_wal`, which is on `name2`";
        let remedy = "run `muster volume mv --replace shop_wal name1`";
        assert_eq!(cluster.look(move_findings), [Finding::problem("volumes", problem, remedy)]);
    }
}
