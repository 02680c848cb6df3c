//! Lets users continue with the standby copy of a volume whose host has failed, and says what they would lose.

use std::time::Duration;

use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::rpc::calls;
use crate::rpc::client::RPC_TIMEOUT;
use muster_api::{Advice, ApiError, PromoteVolume, VolumePromoted, did_you_mean};
use muster_logic::core::{Core, Event};
use muster_logic::view::ClusterView;
use muster_logic::volumes::handover::awaits_takeover;
use muster_logic::volumes::last_run;
use muster_logic::volumes::missing::lacks;
use muster_logic::volumes::shares::is_only_cut_off;
use muster_logic::volumes::standby::{Group, MEMBERS_MIN, groups, keepers, successor};
use muster_logic::volumes::uses::other_user;
use muster_logic::volumes::witness::{ID_LABEL, label};
use muster_model::{
    AppName, HostId, Intent, Liveness, Plan, SealedRevision, StandbyCopy, WallSeconds,
};
use muster_views::format_age;
use muster_views::hosts::unknown_host_hint;
use muster_views::sync::outcomes::promised;

/// Maximum time until the coordinator has planned the change.
const PLAN_TIMEOUT: Duration = Duration::from_secs(10);
/// Polling interval while waiting for the plan.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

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
        let call = calls::Promote { app, volume, host };
        self.call(&coordinator, &call, PLAN_TIMEOUT + RPC_TIMEOUT).await?;
        Ok(found)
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
        let deadline = Instant::now() + PLAN_TIMEOUT;
        loop {
            let (app, volume, host) = (app.clone(), volume.clone(), host.clone());
            let query = move |core: &Core| {
                // The record of an earlier takeover stays in the plan after the volume has moved on.
                let plan = core.state().plan(&app).filter(|it| it.pins.get(&volume) == Some(&host));
                let takeover = plan.and_then(|plan| plan.takeovers.get(&volume));
                takeover.is_some_and(|takeover| takeover.host == host && !takeover.moved)
            };
            if self.core.query(query).await? {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(ApiError::cluster("the app's coordinator did not plan the change")
                    .hint(
                        "run `muster host ls` to see which hosts are responding, and try again",
                    ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Finds the copy from which a volume would continue, and its host.
fn prepare(
    view: &ClusterView<'_>,
    request: &PromoteVolume,
    now: WallSeconds,
) -> Result<(VolumePromoted, HostId), ApiError> {
    let name = &request.volume;
    let all = standby_volumes(view);
    let Some((revision, plan, group)) =
        all.iter().find(|(_, _, group)| group.volumes.contains_key(name))
    else {
        let mut apps = view.state.apps().filter_map(|app| last_run(view, app));
        if let Some(down) =
            apps.find(|last| groups(last).iter().any(|one| one.volumes.contains_key(name)))
        {
            let pinned = view.plans.get(&down.app).and_then(|plan| plan.pins.get(name));
            let hint = match pinned.is_some_and(|host| !view.state.is_removed(host)) {
                true => "start it with `muster up -d` or `muster rollback -d`, and then fail over",
                false => {
                    "its host was removed, so `muster up` starts without its data, and turns the standby copy into \
                     local copies; put those back with `muster volume recover`"
                }
            };
            return Err(
                ApiError::user(format!("app `{}` uses `{name}`, but is down", down.app)).hint(hint)
            );
        }
        let known = all.iter().flat_map(|(_, _, group)| group.volumes.keys()).map(String::as_str);
        let otherwise = "name a volume, an app or a host with standby copies; `muster volume protect` makes them";
        return Err(ApiError::user(format!("no other host keeps copies of volume `{name}`"))
            .hint(did_you_mean(name, known, otherwise)));
    };
    let from = &group.source(view, &plan.pins).ok_or_else(|| {
        ApiError::cluster(format!("the host of volume `{name}` is not known yet"))
            .hint("try again in a moment")
    })?;
    let previous_host = view.host_name(from);
    if view.liveness(from) != Liveness::Dead && !lacks(view, from, group) {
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
    let found = successor(view, (revision, group), (from, number), on);
    let (host, copy @ StandbyCopy { at, size, .. }) = found.ok_or_else(|| {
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
        other_apps: group.followers(view).map(|other| other.app.clone()).collect(),
        damaged: copy.is_damaged(),
    };
    Ok((promoted, host.clone()))
}

/// Previews the failovers from a failed host. Skips damaged copies, and targets where Docker is down.
pub(crate) fn failovers_from(core: &Core, host: &HostId, now: WallSeconds) -> Vec<VolumePromoted> {
    let view = &core.view();
    let all = standby_volumes(view).into_iter();
    let own = all.filter(|(_, plan, group)| group.source(view, &plan.pins).as_ref() == Some(host));
    let previews = own.filter_map(|(_, _, group)| {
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

/// Returns all volumes with copies.
fn standby_volumes<'a>(view: &ClusterView<'a>) -> Vec<(&'a SealedRevision, &'a Plan, Group)> {
    let plans = view.plans.iter().filter(|(_, plan)| !plan.pins.is_empty());
    let running = plans.filter_map(|(app, plan)| {
        let winner = view.state.winner(app).filter(|winner| winner.intent == Intent::Run)?;
        Some((winner, *plan))
    });
    let all = running.flat_map(|(revision, plan)| {
        groups(revision)
            .into_iter()
            .filter(|group| group.plans_takeover(view))
            .map(move |group| (revision, plan, group))
    });
    all.collect()
}

/// Returns what users should know about the copies of a revision when they submit it.
pub(crate) fn advice(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    now: WallSeconds,
) -> Vec<Advice> {
    let pins = view.plans.get(&revision.app).map(|plan| &plan.pins);
    let mut all = Vec::new();
    for group in groups(revision) {
        let name = group.name();
        let from = pins.and_then(|pins| group.host(pins));
        let (keeping, members) = match from {
            Some(from) => (keepers(view, (revision, &group), from, now).len(), view.hosts.len()),
            // Any host may get the volume.
            None => (view.hosts.len().saturating_sub(1), view.hosts.len()),
        };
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
        let number = view.plans.get(&revision.app).map(|plan| group.number(&plan.takeovers));
        let copy = from.filter(is_lost).and_then(|from| {
            let source = (from, number.unwrap_or_default());
            successor(view, (revision, &group), source, None)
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

/// Returns a warning if the services will start without a standby copy whose source was removed.
fn orphaned_copy_warning(
    view: &ClusterView<'_>,
    group: &Group,
    now: WallSeconds,
) -> Option<Advice> {
    let copies = view.hosts.keys().filter_map(|host| Some((*host, group.copy_on(view, host)?)));
    let number = group.last_takeover(view);
    let orphaned =
        copies.filter(|(_, copy)| view.state.is_removed(&copy.from) && copy.number >= number);
    let (host, copy) = orphaned.max_by_key(|(_, copy)| copy.at)?;
    let copy = describe(view, group.name(), host, copy, now);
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
