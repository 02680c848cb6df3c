//! What this host has to do for standby copies: copy volumes of other hosts, remove copies that are no longer needed,
//! turn copies into volumes, and put aside volumes from which a copy has taken over.

mod promotions;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

pub use self::promotions::{awaited_by, continues, incoming_takeover};
use self::promotions::{describing_revision, pending_promotions};
use super::{Group, SUFFIX, groups, keepers, sync};
use crate::host::operation::StandbyPromotion;
use crate::view::ClusterView;
use crate::volumes::aside::Reason;
use crate::volumes::folders::anonymous_volumes;
use crate::volumes::handover::{awaits_takeover, handover, has_acted_on, has_lost, is_arriving};
use crate::volumes::missing::{lacks, lacks_original};
use crate::volumes::snapshots::is_on_trial;
use crate::volumes::{last_run, moves};
use muster_model::{
    AppName, CopyLog, HostId, Intent, Liveness, SealedRevision, StandbyCopy, Takeover, VolumeSpec,
    WallSeconds, is_path_name,
};

/// Time between updates while a host shuts down. The host waits for an update that has its last writes.
const SHUTDOWN_INTERVAL: Duration = Duration::from_secs(3);

/// Volumes of another host to copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    /// The app.
    pub app: AppName,
    /// Name of the copy.
    pub name: String,
    /// The volumes, by Docker name.
    pub volumes: BTreeSet<String>,
    /// Parts of the existing copy to set aside first. Their app is down, and they may be all that is left of its data.
    pub leftovers: BTreeSet<String>,
    /// Images of the services that use these volumes. Only includes images available on a live host.
    pub images: BTreeSet<String>,
    /// The host that has the volumes.
    pub from: HostId,
    /// Address of that host's agent.
    pub address: SocketAddr,
    /// Time between updates.
    pub every: Duration,
    /// Time after which updates that keep failing count as stalled.
    pub tolerance: Duration,
    /// Number of takeovers before.
    pub number: u64,
    /// The logs that continue a copy which begins now, by database.
    pub logs: BTreeMap<String, CopyLog>,
}

impl Order {
    /// Returns the state of a copy taken at `at`, by the source's clock.
    pub fn copy_at(&self, at: WallSeconds) -> StandbyCopy {
        let Self { volumes, from, number, logs, .. } = self.clone();
        StandbyCopy { logs, ..StandbyCopy::new(volumes, from, at, number) }
    }
}

/// A volume of this host that continues elsewhere.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Former {
    /// The volume.
    pub spec: VolumeSpec,
    /// Number of the takeover.
    pub number: u64,
    /// Time of the takeover.
    pub at: WallSeconds,
}

/// What this host has to do.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Work {
    /// Copies to update regularly.
    pub orders: Vec<Order>,
    /// Names of copies to remove.
    pub unneeded: BTreeSet<String>,
    /// Names of copies to set aside instead of updating or removing them, because the original may be lost.
    pub orphaned: BTreeSet<String>,
    /// Volumes to put aside.
    pub former: Vec<Former>,
    /// Copies to turn into the volumes of an app.
    pub takeovers: Vec<(AppName, StandbyPromotion)>,
}

/// Returns what this host has to do.
pub fn work(view: &ClusterView<'_>, now: WallSeconds) -> Work {
    let mut work = Work::default();
    let own = view.state.standbys_of(view.me).cloned().unwrap_or_default();
    let mut kept = BTreeSet::new();
    let (mut running, mut relieved) = (BTreeSet::new(), BTreeSet::new());
    let moving = moves::in_progress(view);
    for (app, plan) in &view.plans {
        // Most apps have no volumes, and their revisions are packed.
        let winner = view.state.winner(app).filter(|_| !plan.pins.is_empty());
        let Some(revision) = winner else { continue };
        if revision.intent != Intent::Run {
            // Other apps may be waiting for the data.
            if let Some(last) = describing_revision(view, plan) {
                work.takeovers.extend(pending_promotions(view, (app, last), plan.takeovers.keys()));
            }
            continue;
        }
        running.extend(revision.volumes.values().map(|spec| spec.name.clone()));
        running.extend(anonymous_volumes(view, revision).into_keys().cloned());
        running.extend(revision.data.managed.keys().cloned());
        let mounts = revision.all_deployments().flat_map(|(_, deployment)| deployment.mounts());
        running.extend(mounts.filter_map(|mount| revision.mounted_path(&mount.source)));
        for group in groups(revision) {
            if group.host(&plan.pins) == Some(view.me) {
                work.takeovers.extend(pending_promotions(
                    view,
                    (app, revision),
                    group.volumes.keys(),
                ));
            }
            let older = own
                .copies
                .iter()
                .filter(|(_, copy)| group.volumes.keys().any(|name| copy.volumes.contains(name)));
            let older = older.map(|(name, _)| name.clone());
            let is_moving = moving.iter().any(|one| group.volumes.contains_key(&one.spec.name));
            let Some(from) = group.host(&plan.pins).filter(|_| !is_moving) else {
                // The source of the move may yet fail. Or its host was removed, and its services wait for `up`.
                kept.extend(older);
                continue;
            };
            if from == view.me {
                continue;
            }
            let hosts = keepers(view, (revision, &group), from, now);
            let is_copied = |host: &&&HostId| group.copy_on(view, host).is_some();
            let is_mine = hosts.contains(&view.me);
            // Until the other hosts have a copy, an older copy may be the only one. While the source has failed, a plan
            // may choose any copy.
            let has_failed = view.liveness(from) != Liveness::Alive || lacks(view, from, &group);
            if has_failed || hosts.iter().filter(is_copied).count() < hosts.len().max(1) {
                kept.extend(older);
            } else if !is_mine && group.stall_on(view, view.me).is_some() {
                relieved.insert(group.copy_name());
            }
            kept.extend(is_mine.then(|| group.copy_name()));
            // This host's own old folders have to be set aside first.
            let has_old = group
                .volumes
                .keys()
                .any(|name| is_path_name(name) && view.has_volume(view.me, name));
            let is_mine = is_mine
                && !has_old
                && !lacks(view, from, &group)
                && !is_on_trial(view, group.volumes.keys())
                && revision.unfinished_restore().is_none()
                && group.leader.is_none();
            // Until its takeover is complete, the source may have stale data under the same name.
            let is_mine = is_mine && awaits_takeover(view, group.name(), from).is_none();
            let found = view.hosts.get(from).filter(|found| found.liveness == Liveness::Alive);
            if let Some(found) = found.filter(|found| is_mine && found.facts.standbys) {
                let number = group.last_takeover(view);
                work.orders.push(order(
                    view,
                    (revision, &group),
                    (from, found.facts.address),
                    number,
                ));
            }
        }
        let is_new = |(volume, it): &(&String, &Takeover)| !has_acted_on(view, volume, view.me, it);
        for (volume, takeover) in plan.takeovers.iter().filter(is_new) {
            if takeover.host == *view.me {
                // The service starts with the copy in a moment.
                let copies = own.copies.iter().filter(|(_, copy)| copy.volumes.contains(volume));
                kept.extend(copies.map(|(name, _)| name.clone()));
            }
            // If the new copy has been removed, the old copy counts again.
            let is_former = has_lost(view, volume, view.me, takeover)
                && plan.pins.get(volume) != Some(view.me)
                && handover(view, volume, view.me).is_some();
            // Folders are set aside even if their app is down.
            if let Some((_, spec)) =
                revision.data_spec(volume).filter(|_| is_former && !is_path_name(volume))
            {
                let (number, at) = (takeover.number, takeover.at);
                work.former.push(Former { spec: spec.clone(), number, at });
            }
        }
    }
    // A copy may be all that is left until a takeover or a move to this host is complete, even after `down -v`.
    let is_awaited = |copy: &StandbyCopy| {
        copy.volumes.iter().any(|volume| {
            awaits_takeover(view, volume, view.me).is_some() || is_arriving(view, volume)
        })
    };
    kept.extend(
        own.copies.iter().filter(|(_, copy)| is_awaited(copy)).map(|(name, _)| name.clone()),
    );
    // The volumes of an app that does not run are kept, and so are their copies.
    let is_down = |volume: &String| {
        let mut all = view.state.apps().filter_map(|app| last_run(view, app));
        !running.contains(volume) && all.any(|last| last.data_spec(volume).is_some())
    };
    for order in &mut work.orders {
        let before = own.copies.get(&order.name).into_iter().flat_map(|copy| &copy.volumes);
        order.leftovers = before.filter(|volume| is_down(volume)).cloned().collect();
    }
    let is_unneeded = |name: &&String| {
        let StandbyCopy { volumes, from, .. } = &own.copies[*name];
        // `down -v` has left the copy for another app, which has since been removed with its volumes too.
        let is_abandoned = own.spared.contains_key(&format!("{name}{SUFFIX}"))
            && view.liveness(from) == Liveness::Alive;
        !kept.contains(*name)
            && (is_abandoned || !volumes.is_disjoint(&running))
            && !volumes.iter().any(is_down)
    };
    work.unneeded = own.copies.keys().filter(is_unneeded).cloned().collect();
    work.unneeded.extend(relieved.into_iter().filter(|name| !own.copies.contains_key(name)));
    for (name, copy) in &own.copies {
        let is_at_risk =
            work.unneeded.contains(name) || work.orders.iter().any(|order| order.name == *name);
        if is_at_risk && (is_orphaned(view, copy) || may_outlive_original(view, copy, &running)) {
            work.unneeded.remove(name);
            work.orders.retain(|order| order.name != *name);
            work.orphaned.insert(name.clone());
        }
    }
    work
}

/// Returns true if the host with the original of a copy is lost, and no other copy has taken over all of it.
fn is_orphaned(view: &ClusterView<'_>, copy: &StandbyCopy) -> bool {
    let is_lost = view.state.is_removed(&copy.from) || view.liveness(&copy.from) != Liveness::Alive;
    is_lost && !is_superseded(view, copy)
}

/// Returns true if all volumes of a copy have been taken over since it was made, by a host that is still a member.
pub fn is_superseded(view: &ClusterView<'_>, copy: &StandbyCopy) -> bool {
    let has_continued = |volume| {
        view.plans
            .values()
            .filter_map(|plan| plan.takeovers.get(volume))
            .any(|it| it.number > copy.number && !view.state.is_removed(&it.host))
    };
    copy.volumes.iter().all(has_continued)
}

/// Returns true if a live host lacks the original of a copy, or no longer looks for it because its apps are gone.
fn may_outlive_original(
    view: &ClusterView<'_>,
    copy: &StandbyCopy,
    running: &BTreeSet<String>,
) -> bool {
    lacks_original(view, copy)
        || copy.volumes.is_disjoint(running) && copy.volumes.iter().any(|name| is_path_name(name))
}

/// Returns why a copy in [`Work::orphaned`] is set aside.
pub fn orphan_reason(view: &ClusterView<'_>, name: &str) -> Reason {
    let copy = view.state.standbys_of(view.me).and_then(|own| own.copies.get(name));
    match copy.filter(|copy| !is_orphaned(view, copy)) {
        Some(copy)
            if view.hosts.get(&copy.from).is_some_and(|it| !it.facts.missing_data.is_empty()) =>
        {
            Reason::Emptied
        }
        Some(_) => Reason::AppDown,
        None => Reason::HostLost,
    }
}

fn order(
    view: &ClusterView<'_>,
    (revision, group): (&SealedRevision, &Group),
    (from, address): (&HostId, SocketAddr),
    number: u64,
) -> Order {
    let users = revision.all_deployments().filter(|(name, _)| group.services.contains(*name));
    let is_leaving =
        group.rules.auto && view.hosts.get(from).is_some_and(|host| host.facts.boot.shutting_down);
    let platform = view.hosts.get(view.me).map_or("", |host| &host.facts.platform);
    let following = group.followers(view).flat_map(|other| other.all_deployments());
    let images =
        users.chain(following).map(|(_, deployment)| deployment.container.exact_image(platform));
    Order {
        app: group.app.clone(),
        name: group.copy_name(),
        volumes: group.volumes.keys().cloned().collect(),
        leftovers: BTreeSet::new(),
        images: images.filter(|image| !view.image_sources(image).is_empty()).collect(),
        from: from.clone(),
        address,
        every: if is_leaving { SHUTDOWN_INTERVAL } else { Duration::from_secs(group.rules.every) },
        tolerance: Duration::from_secs(group.rules.tolerance()),
        number,
        logs: sync::logs(view, group, from),
    }
}
