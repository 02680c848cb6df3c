//! Lets users continue with the standby copy of a volume whose host has failed, and says what they would lose.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::rpc::calls;
use crate::rpc::client::RPC_TIMEOUT;
use muster_api::{Advice, ApiError, PromoteVolume, VolumePromoted, did_you_mean};
use muster_logic::core::{Core, Event};
use muster_logic::view::ClusterView;
use muster_logic::volumes::handover::awaits_takeover;
use muster_logic::volumes::last_run;
use muster_logic::volumes::shares::is_only_cut_off;
use muster_logic::volumes::snapshots::sources::mounts;
use muster_logic::volumes::standby::health::TooFewHosts;
use muster_logic::volumes::standby::leaders::{self, AppGroup};
use muster_logic::volumes::standby::work::is_superseded;
use muster_logic::volumes::standby::{Group, MEMBERS_MIN, groups, keepers, manual_successor};
use muster_logic::volumes::uses::other_user;
use muster_logic::volumes::witness::{ID_LABEL, label};
use muster_model::{AppName, HostId, Intent, Liveness, SealedRevision, StandbyCopy, WallSeconds};
use muster_views::format_age;
use muster_views::hosts::unknown_host_hint;
use muster_views::standbys::{activation_hint, apps_using, failing_over};
use muster_views::sync::outcomes::promised;

/// Maximum time until the coordinator has planned the change.
const PLAN_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum wait until copies have been verified and installed. Clients give up after two minutes.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(60);

impl Cluster {
    /// Lets a volume continue from its copy, or only returns what would be lost.
    pub(crate) async fn handle_promote(
        &self,
        request: PromoteVolume,
    ) -> Result<VolumePromoted, ApiError> {
        let (now, dry_run) = (self.core.now().wall, request.dry_run);
        let query = move |core: &Core| {
            let (found, host) = prepare(&core.view(), &request, now)?;
            let coordinator = core.coordinator(&found.app).clone();
            Ok::<_, ApiError>((found, host, coordinator))
        };
        let (found, host, coordinator) = self.core.query(query).await??;
        if dry_run {
            return Ok(found);
        }
        let (app, volume) = (found.app.clone(), found.volume.clone());
        if coordinator == self.host {
            self.plan_promotion(&app, volume, host).await?;
            return Ok(found);
        }
        let call = calls::Promote { app: app.clone(), volume: volume.clone(), host: host.clone() };
        self.call(&coordinator, &call, PLAN_TIMEOUT + RPC_TIMEOUT).await?;
        // The next request to this agent has to see the takeover.
        self.await_takeover_plan(&app, &volume, &host).await?;
        Ok(found)
    }

    /// Runs previewed failovers, and waits until their copies are installed.
    pub(crate) async fn fail_over_all(&self, all: Vec<VolumePromoted>) -> Result<(), ApiError> {
        for VolumePromoted { volume, host, .. } in all.iter().cloned() {
            self.handle_promote(PromoteVolume { volume, host: Some(host), dry_run: false }).await?;
        }
        let check = move |core: &Core| {
            let pending = failing_over(&core.view());
            let is_pending =
                |one: &&VolumePromoted| one.volumes.iter().any(|it| pending.contains(it));
            let Some(VolumePromoted { volume, host, .. }) = all.iter().find(is_pending) else {
                return Ok(());
            };
            Err(ApiError::cluster(format!("`{volume}` is still failing over to host `{host}`"))
                .hint("try again once `muster doctor` no longer lists that failover"))
        };
        self.core.poll(INSTALL_TIMEOUT, check).await
    }

    /// Plans at the app's coordinator that a volume continues from a copy. Returns once this is on disk.
    #[tracing::instrument(name = "volume", skip_all, fields(id = %volume))]
    pub(crate) async fn plan_promotion(
        &self,
        app: &AppName,
        volume: String,
        host: HostId,
    ) -> Result<(), ApiError> {
        tracing::info!(%host, "promoting a standby copy");
        self.core.commit(Event::Promoted(volume.clone(), host.clone())).await?;
        self.await_takeover_plan(app, &volume, &host).await
    }

    /// Waits until this host has a plan in which a volume fails over to `host`.
    async fn await_takeover_plan(
        &self,
        app: &AppName,
        volume: &str,
        host: &HostId,
    ) -> Result<(), ApiError> {
        let (app, volume, host) = (app.clone(), volume.to_owned(), host.clone());
        let check = move |core: &Core| {
            // The record of an earlier takeover stays in the plan after the volume has moved on.
            let plan = core.state().plan(&app).filter(|it| it.pins.get(&volume) == Some(&host));
            let takeover = plan.and_then(|plan| plan.takeovers.get(&volume));
            if takeover.is_some_and(|takeover| takeover.host == host && !takeover.moved) {
                return Ok(());
            }
            Err(ApiError::cluster("the app's coordinator did not plan the change")
                .hint("run `muster host ls` to see which hosts are responding, and try again"))
        };
        self.core.poll(PLAN_TIMEOUT, check).await
    }
}

/// Finds the copy from which a volume would continue, and its host.
fn prepare(
    view: &ClusterView<'_>,
    request: &PromoteVolume,
    now: WallSeconds,
) -> Result<(VolumePromoted, HostId), ApiError> {
    let name = &request.volume;
    let all = leaders::all(view);
    let Some(led @ AppGroup { revision, plan, group }) =
        all.iter().find(|one| one.group.volumes.contains_key(name))
    else {
        let known = all.iter().flat_map(|one| one.group.volumes.keys()).map(String::as_str);
        return Err(no_failover_error(view, name, known));
    };
    let from = &led.source(view).ok_or_else(|| {
        ApiError::cluster(format!("the host of volume `{name}` is not known yet"))
            .hint("try again in a moment")
    })?;
    if view.state.is_removed(from) {
        return Err(ApiError::user(format!("the host of volume `{name}` was removed")).hint(
            "`muster up` starts without its data, and turns any standby copy into local copies; put those back \
             with `muster volume recover`",
        ));
    }
    let previous_host = view.host_name(from);
    if !group.has_failed_on(view, from) {
        if let Some(app) = awaits_takeover(view, name, from) {
            let message = format!("volume `{name}` is still failing over to `{previous_host}`");
            return Err(ApiError::user(message).hint(format!("`muster ps -p {app}` says why")));
        }
        let message = format!("host `{previous_host}` has volume `{name}` and is still responding");
        return Err(ApiError::user(message)
            .hint(format!("move the volume with `muster volume mv {name} HOST`")));
    }
    if is_only_cut_off(view, from) {
        let message =
            format!("host `{previous_host}` has volume `{name}` and still reaches the witness");
        return Err(ApiError::user(message)
            .hint("repair the network between the hosts, or power that one off"));
    }
    if let Some(app) = other_user(view, &group.app, &group.volumes.keys().cloned().collect()) {
        let message = format!("app `{app}` also uses volume `{name}`, and would keep the old data");
        return Err(ApiError::user(message).hint(format!(
            "run `muster down -p {app} --detach` first, and `muster up` afterwards"
        )));
    }
    let named = |host: &&HostId| request.host.as_ref() == Some(&view.host_name(host));
    let on = view.hosts.keys().copied().find(named);
    if let Some(host) = request.host.as_ref().filter(|_| on.is_none()) {
        return Err(ApiError::user(format!("there is no host `{host}`"))
            .hint(unknown_host_hint(view, host)));
    }
    let number = group.last_takeover(view);
    let found = manual_successor(view, (revision, group), (from, number), on);
    let (host, copy @ StandbyCopy { at, size, .. }) = found.ok_or_else(|| {
        if let Some(hint) = activation_hint(view, group, from) {
            return ApiError::user(format!("no active host has a copy of volume `{name}`")).hint(hint);
        }
        let subject = request
            .host
            .as_ref()
            .map_or("no live host has".to_owned(), |host| format!("host `{host}` does not have"));
        let mut copies = view.state.standbys().flat_map(|(_, report)| report.copies.values());
        let is_part = |copy: &StandbyCopy| {
            copy.from == *from
                && copy.volumes.len() < group.volumes.len()
                && copy.volumes.iter().all(|volume| group.volumes.contains_key(volume))
        };
        let hint = match copies.any(is_part) {
            true => "run `muster up -d`, so that services with a copy of their own can use it, and try again",
            false => "run `muster volume ls` to see all copies",
        };
        ApiError::user(format!("{subject} a complete copy of volume `{name}`")).hint(hint)
    })?;
    // A down app has no replica that could report why its takeover is blocked.
    if copy.is_damaged() && plan.intent != Intent::Run {
        let (app, host) = (&group.app, view.host_name(host));
        return Err(ApiError::user(format!("the copy of `{name}` on host `{host}` is damaged"))
            .hint(format!("start app `{app}` with `muster up -d`, and try again")));
    }
    let promoted = VolumePromoted {
        app: group.app.clone(),
        volume: name.clone(),
        volumes: group.volumes.keys().cloned().collect(),
        host: view.host_name(host),
        from: previous_host,
        copied: at.0,
        age_seconds: now.0.saturating_sub(at.0),
        size: *size,
        in_sync: promised(view, group, (host, copy)),
        other_apps: match plan.intent {
            Intent::Run => group.followers(view).map(|other| other.app.clone()).collect(),
            _ => apps_using(view, group).filter(|app| **app != group.app).cloned().collect(),
        },
        damaged: copy.is_damaged(),
    };
    Ok((promoted, host.clone()))
}

/// Explains why no app would plan a takeover of a volume. `known` are the volumes that can fail over.
fn no_failover_error<'n>(
    view: &ClusterView<'_>,
    name: &str,
    known: impl Iterator<Item = &'n str>,
) -> ApiError {
    let mut apps = view.state.apps().filter_map(|app| last_run(view, app));
    let has_copies =
        |last: &&SealedRevision| groups(last).iter().any(|one| one.volumes.contains_key(name));
    if let Some(down) = apps.find(has_copies) {
        let message = format!("app `{}` uses `{name}`, but is down", down.app);
        return ApiError::user(message)
            .hint("start it with `muster up -d` or `muster rollback -d`, and then fail over");
    }
    let otherwise =
        "name a volume, an app or a host with standby copies; `muster volume protect` makes them";
    ApiError::user(format!("no other host keeps copies of volume `{name}`"))
        .hint(did_you_mean(name, known, otherwise))
}

/// Previews the failovers from a failed host. Skips damaged copies, and targets where Docker is down.
pub(crate) fn failovers_from(core: &Core, host: &HostId, now: WallSeconds) -> Vec<VolumePromoted> {
    let view = &core.view();
    let own = leaders::all(view).into_iter().filter(|one| one.source(view).as_ref() == Some(host));
    let previews = own.filter_map(|AppGroup { group, .. }| {
        let request = PromoteVolume { volume: group.name().to_owned(), host: None, dry_run: true };
        prepare(view, &request, now).ok()
    });
    // This host's own record is stale until the agent has connected to Docker.
    let has_docker = |host: &HostId| {
        view.hosts.get(host).is_some_and(|it| !it.facts.engine_version.is_empty())
            && (host != view.me || core.has_observed())
    };
    previews
        .filter(|(found, to)| !found.damaged && has_docker(to))
        .map(|(found, _)| found)
        .collect()
}

/// Returns what users should know about the copies of a revision when they submit it.
pub(crate) fn advice(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    now: WallSeconds,
) -> Vec<Advice> {
    let pins = view.plans.get(&revision.app).map(|plan| &plan.pins);
    let mut all = Vec::from_iter(old_files_warning(view, revision));
    for group in groups(revision) {
        let name = group.name();
        let from = pins.and_then(|pins| group.host(pins));
        let (keeping, members) = match from {
            Some(from) => (keepers(view, (revision, &group), from, now).len(), view.hosts.len()),
            // Any host may get the volume.
            None => (view.hosts.len().saturating_sub(1), view.hosts.len()),
        };
        if let Some(found) = TooFewHosts::of(view, &group, from, keeping) {
            all.push(Advice { message: found.to_string(), hint: Some(found.remedy) });
        }
        if keeping == 0 {
            let message = format!("no other host can keep a copy of volume `{name}`");
            let hint = Some("add a host that can run its services".to_owned());
            all.push(Advice { message, hint });
        } else if group.rules.auto && members < MEMBERS_MIN && label(view.state, ID_LABEL).is_none()
        {
            let message = format!(
                "with {members} hosts, the copy of volume `{name}` cannot fail over by itself, \
                 since no majority is left after a failure"
            );
            let hint = format!(
                "if a host fails permanently, run `muster volume failover {name}`, or add a third \
                 host or a witness (`muster volume witness`)"
            );
            all.push(Advice { message, hint: Some(hint) });
        }
        let is_lost =
            |from: &&HostId| view.liveness(from) == Liveness::Dead && !view.state.is_removed(from);
        let copy = from.filter(is_lost).and_then(|from| {
            // Another app may have failed the data over while this one was down.
            manual_successor(view, (revision, &group), (from, group.last_takeover(view)), None)
        });
        if let Some((host, copy)) = copy {
            let message = describe(view, name, host, copy, now);
            let hint = format!("to fail over to it, run `muster volume failover {name}`");
            all.push(Advice { message, hint: Some(hint) });
        }
        all.extend(orphaned_copy_warning(view, &group, now));
    }
    all
}

/// Returns a warning if data was last used on a removed host, and another host has files of the same name.
fn old_files_warning(view: &ClusterView<'_>, revision: &SealedRevision) -> Option<Advice> {
    let pins = &view.plans.get(&revision.app)?.pins;
    let is_in_use = |name: &String| {
        let mut hosts = view.plans.values().filter_map(|plan| plan.pins.get(name));
        hosts.any(|host| !view.state.is_removed(host))
    };
    let lost = pins.keys().filter(|name| mounts(revision, name) && !is_in_use(name));
    let found = lost.filter_map(|name| {
        Some(format!("`{name}` on `{}`", view.host_name(view.volume_host(name)?)))
    });
    let names = Some(Vec::from_iter(found).join(", ")).filter(|names| !names.is_empty())?;
    Some(Advice {
        message: format!("the current data was on a removed host, so {names} may be out of date"),
        hint: Some(format!("if you have a newer backup, run `muster restore {}`", revision.app)),
    })
}

/// Returns a warning if the services will start without a standby copy whose source was removed.
fn orphaned_copy_warning(
    view: &ClusterView<'_>,
    group: &Group,
    now: WallSeconds,
) -> Option<Advice> {
    let copies =
        view.state.standbys().flat_map(|(host, own)| own.copies.values().map(move |it| (host, it)));
    let orphaned = copies
        .filter(|(_, copy)| view.state.is_removed(&copy.from) && !is_superseded(view, copy))
        .filter_map(|(host, copy)| {
            Some((host, copy, group.volumes.keys().find(|name| copy.volumes.contains(*name))?))
        });
    let (host, copy, name) = orphaned.max_by_key(|(_, copy, _)| copy.at)?;
    let copy = describe(view, name, host, copy, now);
    let hint = "it becomes a local copy for 7 days; find it with `muster volume ls`, and put it back with \
                `muster volume recover`";
    Some(Advice {
        message: format!("{copy}, from a removed host; the services start without that data"),
        hint: Some(hint.to_owned()),
    })
}

/// Describes a copy: `` `h2` has a copy of `shop_data` that is 4 min old ``.
fn describe(
    view: &ClusterView<'_>,
    name: &str,
    host: &HostId,
    copy: &StandbyCopy,
    now: WallSeconds,
) -> String {
    let age = format_age(now.0.saturating_sub(copy.at.0));
    format!("`{}` has a copy of `{name}` that is {age} old", view.host_name(host))
}
