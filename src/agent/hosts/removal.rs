//! Permanently removes a host from the cluster: shows the effects, checks whether it is allowed, and removes the host.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::errors::not_found;
use crate::rpc::calls;
use crate::rpc::client::{RPC_TIMEOUT, live_members};
use crate::rpc::peer_call::PeerCall;
use crate::volumes::shares;
use crate::volumes::standby::failovers_from;
use muster_api::{Action, ApiError, Change, Liveness, Removal, RemoveRequest, VolumePromoted};
use muster_logic::core::{Core, Event};
use muster_logic::view::ClusterView;
use muster_logic::volumes::handover::moved_to;
use muster_logic::volumes::lost::newest_local_copy;
use muster_logic::volumes::standby::leaders;
use muster_logic::volumes::uses::{current_on, needs_up_without};
use muster_logic::volumes::{last_run, may_mount};
use muster_model::{AppName, HostId, Intent, Plan, WallSeconds, is_path_name};
use muster_views::hosts::unknown_host_hint;
use muster_views::standbys::activation_hint;
use muster_views::{format_age, preview};

/// Interval between attempts to notify removed hosts.
const NOTIFY_INTERVAL: Duration = Duration::from_secs(15);
/// Maximum wait until a host that does not respond counts as dead.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(20);
/// Polling interval during that wait.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(250);

impl Cluster {
    /// Removes a host, or only returns the effects. Without `force`, rejects hosts that are alive or have the only copy
    /// of data. With `force`, a failed host's data first fails over wherever it can.
    pub(crate) async fn remove_from(&self, request: RemoveRequest) -> Result<Removal, ApiError> {
        let RemoveRequest { host, force, dry_run } = request;
        if force {
            self.await_liveness(&host).await?;
        }
        let now = self.core.now().wall;
        let planned = self.core.on_snapshot(move |core| plan_removal(core, &host, now)).await?;
        let RemovalPlan { mut removal, volumes, failovers } = planned?;
        if !force {
            check_removable(&removal, &volumes)?;
            let id = removal.id.clone();
            self.core.query(move |core| shares::check_removal(&core.view(), &id)).await??;
        }
        if dry_run {
            return Ok(removal);
        }
        let id = removal.id.clone();
        self.core.query(move |core| shares::check_forced_removal(&core.view(), &id)).await??;
        self.fail_over_all(failovers).await?;
        let id = removal.id.clone();
        (removal.stored, removal.alive) = self.revoke_key(id.clone()).await?;
        removal.removed = true;
        tracing::warn!(host = %id, name = removal.name, "removed a host from the cluster");
        Ok(removal)
    }

    /// Waits until a host with standby copies either responds or is declared dead, because only a dead host's
    /// data fails over.
    async fn await_liveness(&self, wanted: &str) -> Result<(), ApiError> {
        let deadline = Instant::now() + LIVENESS_TIMEOUT;
        loop {
            let wanted = wanted.to_owned();
            let undecided = self.core.query(move |core| {
                let (id, name) = find(core, &wanted)?;
                let mut copies =
                    core.state().standbys().flat_map(|(_, it)| it.copies_and_fallbacks());
                let is_undecided = core.membership().liveness(&id) != Liveness::Dead
                    && copies.any(|(_, copy)| copy.from == id);
                Ok::<_, ApiError>(is_undecided.then_some((id, name)))
            });
            let Some((id, name)) = undecided.await?? else { return Ok(()) };
            if self.call(&id, &calls::Clock, RPC_TIMEOUT).await.is_ok() {
                return Ok(());
            }
            if Instant::now() > deadline {
                let message = format!("host `{name}` does not respond, but is not dead yet");
                return Err(ApiError::cluster(message)
                    .hint("switch it off and try again, so that its data can fail over"));
            }
            tokio::time::sleep(LIVENESS_INTERVAL).await;
        }
    }

    /// Permanently rejects the key of a host or operator on all hosts. Returns the number of hosts that have stored
    /// this, and of live hosts.
    pub(crate) async fn revoke_key(&self, id: HostId) -> Result<(u32, u32), ApiError> {
        let removal = self.changes.apply(Event::Removed(id)).await?;
        self.replicate(removal).await
    }
}

struct RemovalPlan {
    removal: Removal,
    /// The volumes that apps use on the host, including those that can fail over.
    volumes: Vec<LostVolume>,
    failovers: Vec<VolumePromoted>,
}

/// A volume that an app uses on the host to be removed.
#[derive(Debug, PartialEq, Eq)]
struct LostVolume {
    name: String,
    /// The host whose copy is used from then on, if there is one.
    copy_on: Option<String>,
    /// The host with the newest standby copy, if there is one.
    standby_on: Option<String>,
    /// The newest copy that another host has set aside, if there is one.
    aside: Option<String>,
    /// Whether the volume's services wait for `muster up`.
    needs_up: bool,
    /// How to fail over instead, if the standby copy is on a drained host.
    activation_hint: Option<String>,
    /// How to continue from the volume's backup, if it has one.
    restore_hint: Option<String>,
}

impl LostVolume {
    /// Describes the effects of the volume's loss.
    fn change(&self, host: &str) -> Change {
        let kind = kind_of(&self.name);
        let data = match &self.copy_on {
            Some(host) => format!(
                "uses the {kind} of the same name on `{host}`, which has older or different data"
            ),
            None => format!("starts with an empty {kind}"),
        };
        let (when, then) = if self.needs_up { ("after `muster up`, ", "then ") } else { ("", "") };
        let standby = self.standby_on.as_ref();
        let standby = standby
            .map(|host| format!("; the standby copy on `{host}` {then}becomes a local copy"));
        // A standby copy is newer, and only gets its name when it is set aside.
        let aside =
            self.aside.as_ref().filter(|_| self.copy_on.is_none() && self.standby_on.is_none());
        let aside =
            aside.map(|name| format!("; `muster volume recover {name}` then puts older data back"));
        let hints = self.activation_hint.iter().chain(&self.restore_hint);
        let hints = String::from_iter(hints.map(|hint| format!("; {hint}")));
        Change {
            action: Action::Remove,
            subject: format!("{kind} {}", self.name),
            host: host.to_owned(),
            reason: format!(
                "its data stays on that host's disk; {when}the new replica {data}{}{}{hints}",
                standby.unwrap_or_default(),
                aside.unwrap_or_default(),
            ),
            reload: false,
        }
    }
}

fn restore_hint(core: &Core, app: &AppName) -> String {
    let is_up = core.state().winner(app).is_some_and(|winner| winner.intent == Intent::Run);
    let down = if is_up { format!("run `muster down -p {app}`, ") } else { String::new() };
    format!("to continue from its backup, {down}force the removal, and run `muster restore {app}`")
}

/// Returns the effects of removing a host.
fn plan_removal(core: &Core, wanted: &str, now: WallSeconds) -> Result<RemovalPlan, ApiError> {
    let (id, name) = find(core, wanted)?;
    let after = core.without(&id);
    let mut changes = Vec::new();
    let mut volumes = Vec::new();
    let (view, view_after) = (core.view(), after.view());
    for app in core.state().apps() {
        changes.extend(preview::moves(core, &after, app));
        let plan = core.state().plan(app).filter(|_| last_run(&view, app).is_some());
        volumes.extend(plan.into_iter().flat_map(|plan| lost_volumes(&view_after, plan, &id)));
    }
    // The simulated plans refer to the removed host by id, so substitute its name.
    for change in &mut changes {
        change.reason = change.reason.replace(id.as_str(), &name);
    }
    // The plan of an app that is down does not follow its data.
    volumes.retain(|volume| moved_to(&view, &volume.name, &id).is_none());
    let backups = core.state().backups().find(|(host, _)| **host == id).map(|(_, it)| &it.volumes);
    let sets = leaders::all(&view);
    for volume in &mut volumes {
        let set = sets.iter().find(|set| set.group.volumes.contains_key(&volume.name));
        volume.activation_hint = set.and_then(|set| activation_hint(&view, &set.group, &id));
        let backup = backups.and_then(|all| all.get(&volume.name)).filter(|it| it.last.is_some());
        volume.restore_hint = backup.and_then(|it| Some(restore_hint(core, it.apps.first()?)));
    }
    // If several apps mount a volume, report one that starts without waiting for `up`.
    volumes.sort_by(|a, b| (&a.name, a.needs_up).cmp(&(&b.name, b.needs_up)));
    volumes.dedup_by(|a, b| a.name == b.name);
    let failovers = failovers_from(core, &id, now);
    let lost =
        volumes.iter().filter(|it| !failovers.iter().any(|one| one.volumes.contains(&it.name)));
    changes.extend(lost.map(|volume| volume.change(&name)));
    failovers.iter().for_each(|failover| add_failover(&view, &id, failover, &mut changes));
    let removal = Removal {
        liveness: core.membership().liveness(&id),
        id,
        name,
        changes,
        removed: false,
        stored: 0,
        alive: live_members(core).len() as u32,
    };
    Ok(RemovalPlan { removal, volumes, failovers })
}

/// Adds a failover from `host` to the changes. Its replicas follow their data instead of starting anywhere.
fn add_failover(
    view: &ClusterView<'_>,
    host: &HostId,
    failover: &VolumePromoted,
    changes: &mut Vec<Change>,
) {
    let VolumePromoted { app, other_apps, volumes, age_seconds, .. } = failover;
    let change = |subject: String, reason: &str| Change {
        action: Action::Move,
        subject,
        host: failover.host.clone(),
        reason: reason.to_owned(),
        reload: false,
    };
    let plans = [app].into_iter().chain(other_apps).filter_map(|app| view.plans.get(app));
    for assignment in plans.flat_map(|plan| &plan.assignments).filter(|it| it.host == *host) {
        if volumes.iter().any(|volume| may_mount(view, assignment, volume)) {
            let subject = assignment.replica.to_string();
            changes.retain(|change| change.subject != subject);
            changes.push(change(subject, "it follows its data"));
        }
    }
    let reason =
        format!("fails over to its standby copy, which is {} old", format_age(*age_seconds));
    changes.extend(volumes.iter().map(|name| change(format!("{} {name}", kind_of(name)), &reason)));
}

fn kind_of(data: &str) -> &'static str {
    if is_path_name(data) { "folder" } else { "volume" }
}

/// Returns the volumes that an app uses on a host. `after` is the cluster without it.
fn lost_volumes(after: &ClusterView<'_>, plan: &Plan, host: &HostId) -> Vec<LostVolume> {
    let volumes = current_on(after, plan, host).into_iter().map(|name| {
        let other = after.volume_host(&name).filter(|other| *other != host);
        // Of several old copies, the last one counts again.
        let other = other.map(|other| moved_to(after, &name, other).unwrap_or(other));
        let copies = after.state.standbys().flat_map(|(keeper, report)| {
            let copies = report.copies.values();
            let copies = copies.filter(|copy| copy.from == *host && copy.volumes.contains(&name));
            copies.map(move |copy| (copy.at, keeper))
        });
        let standby_on = copies.max().map(|(_, keeper)| after.host_name(keeper));
        let needs_up =
            plan.intent != Intent::Run || needs_up_without(after, &plan.app, &name, host);
        let aside = newest_local_copy(after, &name).cloned();
        LostVolume {
            name,
            copy_on: other.map(|host| after.host_name(host)),
            standby_on,
            aside,
            needs_up,
            activation_hint: None,
            restore_hint: None,
        }
    });
    volumes.collect()
}

/// Returns a host by name, or by id if the name is ambiguous or unknown.
fn find(core: &Core, wanted: &str) -> Result<(HostId, String), ApiError> {
    let view = core.view();
    let id = HostId::from(wanted);
    if core.state().is_removed(&id) {
        return Err(ApiError::user(format!("host `{wanted}` was already removed")));
    }
    let named: Vec<&HostId> = view
        .hosts
        .iter()
        .filter(|(id, host)| host.facts.name == wanted || id.as_str() == wanted)
        .map(|(id, _)| *id)
        .collect();
    let found = match named.as_slice() {
        [found] => (*found).clone(),
        [] if core.membership().members().contains_key(&id) => id,
        [] => {
            let hint = unknown_host_hint(&view, wanted);
            return Err(not_found(format!("no host `{wanted}` in this cluster"), hint));
        }
        several => {
            let ids: Vec<&str> = several.iter().map(|id| id.as_str()).collect();
            return Err(ApiError::user(format!("multiple hosts are named `{wanted}`"))
                .hint(format!("use the id of one of them: {}", ids.join(", "))));
        }
    };
    if found == *core.me() {
        return Err(ApiError::user("a host cannot remove itself from the cluster")
            .hint("stop muster on this host, then run `muster host forget` on another one"));
    }
    let name = view.host_name(&found);
    Ok((found, name))
}

/// Returns why a host cannot be removed without force.
fn check_removable(removal: &Removal, volumes: &[LostVolume]) -> Result<(), ApiError> {
    let name = &removal.name;
    if removal.liveness != Liveness::Dead {
        return Err(match volumes.first() {
            Some(LostVolume { name: volume, .. }) => {
                ApiError::user(format!("host `{name}` is alive, and holds the data for `{volume}`"))
                    .hint(format!("move its data first: `muster host drain --with-volumes {name}`"))
            }
            None => ApiError::user(format!("host `{name}` is alive")).hint(
                "stop muster on it first, or use `--force`, which also removes its containers",
            ),
        });
    }
    let standby =
        volumes.iter().find_map(|volume| Some((&volume.name, volume.standby_on.as_ref()?)));
    if let Some((volume, host)) = standby {
        let message =
            format!("host `{name}` holds the data for `{volume}`, and `{host}` has a standby copy");
        return Err(ApiError::user(message)
            .hint(format!("fail over to its copies first: `muster volume failover {name}`")));
    }
    // Without any copy, a service would start with an empty volume, so name that one first.
    let volume = volumes.iter().min_by_key(|volume| volume.copy_on.is_some());
    match volume {
        None => Ok(()),
        Some(LostVolume { name: volume, copy_on: None, restore_hint, .. }) => {
            let backup = restore_hint.as_ref().map(|hint| format!("; {hint}"));
            Err(ApiError::user(format!("host `{name}` has the only copy of `{volume}`")).hint(
                format!(
                    "bring the host back to save the data, or use `--force` to start without it{}",
                    backup.unwrap_or_default()
                ),
            ))
        }
        Some(LostVolume { name: volume, copy_on: Some(host), .. }) => {
            let message = format!(
                "host `{name}` has the data of `{volume}`; the volume of that name on `{host}` is \
                 a different one and may be out of date"
            );
            Err(ApiError::user(message).hint(format!(
                "bring the host back to save the data, or use `--force` to continue with the \
                 volume on `{host}`"
            )))
        }
    }
}

/// Notifies hosts from before a restore that they were removed, once they are back. Otherwise they would continue as a
/// separate cluster, because all members that they know are gone.
pub(crate) async fn notify_removed(cluster: Arc<Cluster>) {
    let mut notified = BTreeSet::new();
    loop {
        // Fails if the agent is stopping.
        let removed = cluster.core.query(|core| core.state().removed().clone());
        let Ok(removed) = removed.await else { return };
        let hosts = cluster.settings.members.iter();
        for (host, address) in hosts.filter(|(host, _)| removed.contains(host)) {
            if notified.contains(host) {
                continue;
            }
            match notify(&cluster, host, *address).await {
                Ok(()) => {
                    tracing::info!(
                        %host,
                        "notified a host from before the restore that it was removed"
                    );
                    notified.insert(host.clone());
                }
                Err(error) => tracing::debug!(%host, %error, "cannot notify a removed host"),
            }
        }
        tokio::time::sleep(NOTIFY_INTERVAL).await;
    }
}

async fn notify(cluster: &Cluster, host: &HostId, address: SocketAddr) -> Result<(), ApiError> {
    let removal = cluster.changes.apply(Event::Removed(host.clone())).await?;
    let request = calls::Store(Box::new(removal));
    let identity = cluster.transport.identity();
    let answer = muster_swarm::ask_removed(&identity, host, address, request.encode()).await;
    let answer = answer.map_err(|error| ApiError::cluster(error.to_string()))?;
    calls::Store::decode_response(&answer).map_err(|error| ApiError::cluster(error.to_string()))?
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::{Cluster, deployment, host, revision, volume};

    #[test]
    fn same_named_volume_elsewhere_is_not_reported_empty() {
        let mut cluster = Cluster::new(2);
        let mut db = deployment("db", 1);
        db.container.mounts = vec![volume("data")];
        cluster.submit(revision(1, &[("db", db)]));
        let plan = cluster.settle();
        let (name, on) = plan.pins.first_key_value().expect("it has a volume");
        let other = if *on == host(1) { 2 } else { 1 };
        let found = |cluster: &Cluster| cluster.look(|view| lost_volumes(view, &plan, on));
        let lost = |copy_on| {
            [LostVolume {
                name: name.clone(),
                copy_on,
                standby_on: None,
                aside: None,
                needs_up: false,
                activation_hint: None,
                restore_hint: None,
            }]
        };
        assert_eq!(found(&cluster), lost(None));
        cluster.change(other, |facts| _ = facts.volumes.insert(name.clone()));
        let copy_on = Some(cluster.look(|view| view.host_name(&host(other))));
        assert_eq!(found(&cluster), lost(copy_on));
    }

    #[test]
    fn older_copy_is_only_suggested_without_a_standby_copy() {
        for (standby_on, is_suggested) in [(None, true), (Some("h1".to_owned()), false)] {
            let (name, aside) = ("data".to_owned(), Some("data.old-20260621-143000".to_owned()));
            let lost = LostVolume {
                name,
                copy_on: None,
                standby_on,
                aside,
                needs_up: false,
                activation_hint: None,
                restore_hint: None,
            };
            assert_eq!(lost.change("h2").reason.contains("recover data.old-"), is_suggested);
        }
    }
}
