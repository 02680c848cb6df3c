//! Turns what hosts list into the rows of `muster volume ls`. Pure.
//!
//! The API describes copies only in [`VolumeView::about`], whose released texts do not change. A volume whose text is
//! not recognized is still listed, with that text.

use std::collections::{BTreeMap, BTreeSet};

use crate::commands::backup::size;
use crate::commands::volume::names::{DataNames, is_copy, is_helper};
use crate::ui::show;
use muster_api::{ClusterBackups, ClusterVolumes, DatabaseSync, VolumeView};
use muster_logic::volumes::aside::{self, Reason};
use muster_logic::volumes::moves::destination;
use muster_logic::volumes::standby::SUFFIX;
use muster_model::{
    AppName, BACKUP_APP, LocalVolume, REHEARSAL_SUFFIX, Snapshot, WallSeconds, is_path_name,
};

/// The cell for a protection that cannot be checked right now.
const UNKNOWN: &str = "unknown";

/// The reasons of local copies that read differently in the table than in the API.
const REASONS: [(Reason, &str); 6] = [
    (Reason::Superseded, "left by a failover"),
    (Reason::Moved, "left by a move"),
    (Reason::Replaced, "replaced by another copy"),
    (Reason::Restored, "replaced by a restore"),
    (Reason::Snapshot, "before an update"),
    (Reason::PartialSnapshot, "before an update, incomplete"),
];

/// A volume or path that a service writes to, and that its host does not list.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UnlistedData {
    pub(super) name: String,
    pub(super) host: String,
}

/// What the cluster has answered.
pub(super) struct Sources<'s> {
    pub(super) all: &'s ClusterVolumes,
    pub(super) names: &'s DataNames,
    /// With their sizes, where known.
    pub(super) unlisted: BTreeMap<UnlistedData, Option<u64>>,
    /// `None` if this person cannot see them.
    pub(super) backups: Option<&'s ClusterBackups>,
    /// What the repository has. Only asked for if no host remembers the last backup of some data.
    pub(super) snapshots: Option<&'s [Snapshot]>,
    pub(super) now: WallSeconds,
}

/// The cells of each table.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// App, name, host, size, standby copies and last backup.
    pub(super) data: Vec<Vec<String>>,
    /// Sentences about missing data, and about databases whose state no row shows.
    pub(super) notes: Vec<String>,
    /// Name, host, size, and the reason with the expiry.
    pub(super) local_copies: Vec<Vec<String>>,
    /// Name, host, size and state.
    pub(super) others: Vec<Vec<String>>,
    /// Whether only the repository can tell if some data has a backup.
    pub(super) needs_snapshots: bool,
}

/// A volume or path on a host.
struct HostVolume {
    host: String,
    view: VolumeView,
}

/// A standby copy, or the part of one that holds a path.
struct StandbyCopy<'v> {
    host: &'v str,
    view: &'v VolumeView,
    from: &'v str,
    /// The host that has the data now: `from`, unless the data has moved or failed over since.
    owner: &'v str,
    age: &'v str,
    /// The Docker names and paths of the data in it.
    data: Vec<String>,
}

pub(super) fn of(sources: &Sources<'_>) -> Listing {
    let (mut listing, mut items, mut copies) = (Listing::default(), Vec::new(), Vec::new());
    for volumes in &sources.all.hosts {
        let host = &volumes.host;
        for view in volumes.volumes.iter().filter(|view| !is_lost_and_found(view)) {
            if let Some(copy) = StandbyCopy::of(host, view) {
                copies.push(copy);
            } else if let Some(reason) = local_copy(view) {
                let LocalVolume { name, size: bytes, .. } = &view.volume;
                // After a move, the name alone stands for the current data too.
                let has_own_name = aside::split(name).is_some() || view.used_on.is_none();
                let name = if has_own_name { name.clone() } else { format!("{host}:{name}") };
                let row = vec![name, host.clone(), size(*bytes), reason];
                listing.local_copies.push(row);
            } else {
                items.push(HostVolume { host: host.clone(), view: view.clone() });
            }
        }
    }
    add_unlisted(&mut items, &copies, sources);
    let is_copied =
        |item: &HostVolume| copies.iter().any(|it| it.owner == item.host && it.has(item));
    let (data, others): (Vec<_>, Vec<_>) =
        items.iter().partition(|item| item.is_in_use() || is_copied(item));
    let mut shown_in_sync = BTreeSet::new();
    for item in &data {
        let (name, apps) = (item.shown_name(sources), show::or_dash(&show::list(item.apps())));
        let standby = standby_cell(item, &copies, sources, &mut shown_in_sync);
        let is_per_host = data.iter().filter(|other| other.name() == item.name()).count() > 1;
        let backup = backup_cell(item, is_per_host, sources);
        listing.needs_snapshots |= backup.is_none();
        let backup = backup.unwrap_or_else(|| UNKNOWN.to_owned());
        let size = match &item.view.about {
            Some(reason) => {
                listing.notes.push(format!("{}: `{name}` {reason}", item.host));
                "missing".to_owned()
            }
            None => size(item.view.volume.size),
        };
        listing.data.push(vec![apps, name, show::or_dash(&item.host), size, standby, backup]);
    }
    let databases = sources.all.databases.iter().filter(|it| !shown_in_sync.contains(&it.name()));
    listing.notes.extend(databases.map(ToString::to_string));
    let is_stray =
        |copy: &&StandbyCopy<'_>| !copy.data.is_empty() && !data.iter().any(|item| copy.has(item));
    let strays = copies.iter().filter(is_stray).map(|copy| (copy.host, copy.view));
    for (host, view) in others.iter().map(|item| (item.host.as_str(), &item.view)).chain(strays) {
        let name = view.folder.as_ref().unwrap_or(&view.volume.name);
        listing.others.push(vec![
            name.clone(),
            host.to_owned(),
            size(view.volume.size),
            state(view),
        ]);
    }
    listing.data.sort();
    listing.local_copies.sort();
    listing
}

/// Adds unlisted data, and the data on silent hosts that is known from its standby copies.
fn add_unlisted(items: &mut Vec<HostVolume>, copies: &[StandbyCopy<'_>], sources: &Sources<'_>) {
    let item = |name: &String, host: &str, size| {
        let apps = sources.names.mounts_of(name).map(|data| data.app.clone()).collect();
        let volume = LocalVolume { name: name.clone(), size, ..LocalVolume::default() };
        HostVolume {
            host: host.to_owned(),
            view: VolumeView { volume, apps, ..VolumeView::default() },
        }
    };
    for copy in copies.iter().filter(|it| sources.all.hosts.iter().all(|one| one.host != it.owner))
    {
        for name in &copy.data {
            let is_current = |item: &HostVolume| item.is_in_use() || item.host == copy.owner;
            if !items.iter().any(|item| item.name() == name && is_current(item)) {
                items.push(item(name, copy.owner, None));
            }
        }
    }
    let known = BTreeSet::from_iter(items.iter().map(|item| item.name().clone()));
    let unlisted = sources.unlisted.iter().filter(|(it, _)| !known.contains(&it.name));
    items.extend(unlisted.map(|(it, size)| item(&it.name, &it.host, *size)));
}

/// Docker lists this folder as a volume if its volumes have a file system of their own.
fn is_lost_and_found(view: &VolumeView) -> bool {
    view.volume.name == "lost+found" && view.volume.containers.is_empty()
}

/// Returns why there is a local copy, and when it is deleted, if ever.
fn local_copy(view: &VolumeView) -> Option<String> {
    let owner = view.volume.app.as_ref().map_or("", AppName::as_str);
    if owner == aside::APP {
        let about = view.about.as_deref().unwrap_or_default();
        let (reason, expiry) = about.split_at(about.find("; deleted ").unwrap_or(about.len()));
        let known = REASONS.iter().find(|(known, _)| known.describe() == reason);
        return Some(known.map_or(reason, |(_, shown)| shown).to_owned() + expiry);
    }
    if owner.ends_with(REHEARSAL_SUFFIX) {
        return Some("for a rehearsal; deleted at its end".to_owned());
    }
    let is_idle = view.about.is_none() && view.volume.containers.is_empty();
    let host = view.used_on.as_ref().filter(|_| is_idle)?;
    Some(match view.diverged {
        true => format!("may differ from the current data on `{host}`"),
        false => format!("data moved to `{host}`"),
    })
}

/// Describes a volume that is neither the data of an app nor a complete copy of that.
fn state(view: &VolumeView) -> String {
    let LocalVolume { name, app, containers, .. } = &view.volume;
    match (&view.about, app, containers.first()) {
        (Some(about), ..) => about.clone(),
        _ if name.ends_with(SUFFIX) && app.is_some() => "incomplete standby copy".to_owned(),
        _ if destination(name).is_some() && app.is_some() => "incomplete move".to_owned(),
        (None, Some(app), _) if app.as_str() == BACKUP_APP => "used by backups".to_owned(),
        (None, _, Some(container)) => format!("used by container `{container}`"),
        _ if view.spare => "kept for a replica that was removed".to_owned(),
        (None, Some(app), None) if !is_helper(app) => format!("data of app `{app}`, not in use"),
        (None, _, None) => "unused".to_owned(),
    }
}

fn standby_cell(
    item: &HostVolume,
    copies: &[StandbyCopy<'_>],
    sources: &Sources<'_>,
    shown_in_sync: &mut BTreeSet<String>,
) -> String {
    let database = item.database_in_sync(sources);
    let by_host =
        BTreeMap::from_iter(copies.iter().filter(|it| it.has(item)).map(|it| (it.host, it)));
    let describe = |copy: &StandbyCopy<'_>| match database {
        _ if copy.from != item.host => format!("{}, outdated", copy.host),
        _ if copy.view.damaged => format!("{}, damaged", copy.host),
        Some(database) if database.standby.as_deref() == Some(copy.host) => {
            shown_in_sync.insert(database.name());
            format!("{}, in sync", copy.host)
        }
        Some(_) | None => format!("{}, {} old", copy.host, copy.age),
    };
    let all = Vec::from_iter(by_host.into_values().map(describe));
    if !all.is_empty() {
        return all.join("; ");
    }
    let is_wanted = sources.names.mounts_of(item.name()).any(|data| data.standby.is_some());
    match (is_wanted, sources.all.silent.is_empty()) {
        (false, _) => "none",
        (true, true) => "none yet",
        (true, false) => UNKNOWN,
    }
    .to_owned()
}

/// Returns `None` if only the repository can tell whether the data has a backup.
fn backup_cell(item: &HostVolume, is_per_host: bool, sources: &Sources<'_>) -> Option<String> {
    let Some(backups) = sources.backups else { return Some("-".to_owned()) };
    let on = |is_wanted: &dyn Fn(&str) -> bool| {
        let hosts = backups.hosts.iter().filter(|host| is_wanted(&host.host));
        Vec::from_iter(hosts.flat_map(|host| &host.volumes).filter(|it| it.volume == *item.name()))
    };
    // After a move, a failover or a restore, the last backup may be from another host, which forgets it.
    let is_source = |host: &str| !is_per_host || host == item.host;
    let stored = sources.snapshots.unwrap_or_default().iter();
    let stored = stored.filter(|it| it.volume == *item.name() && is_source(&it.host));
    let remembered = on(&is_source).into_iter().filter_map(|it| it.last);
    let last = remembered.chain(stored.map(|it| it.at.0)).max();
    let last = last.map(|at| format!("{} ago", show::age(sources.now.0.saturating_sub(at))));
    let has_failed = on(&|host| host == item.host).iter().any(|it| it.failure.is_some());
    Some(match (last, has_failed) {
        (Some(last), true) => format!("failed; last {last}"),
        (None, true) => "failed".to_owned(),
        (Some(last), false) => last,
        (None, false) if backups.settings.is_some() && sources.snapshots.is_none() => return None,
        (None, false) => "none".to_owned(),
    })
}

impl HostVolume {
    fn name(&self) -> &String {
        &self.view.volume.name
    }

    fn apps(&self) -> BTreeSet<&AppName> {
        let VolumeView { apps, volume, .. } = &self.view;
        apps.iter().chain(volume.app.iter().filter(|_| apps.is_empty())).collect()
    }

    /// Returns true for the data of an app. No file names the anonymous volumes of its containers.
    fn is_in_use(&self) -> bool {
        let VolumeView { apps, volume, used_on, about, .. } = &self.view;
        // Data that has failed over is still missing on its old host.
        if used_on.is_some() && about.is_some() {
            return false;
        }
        let is_of_app = volume.app.as_ref().is_some_and(|app| app.as_str() != BACKUP_APP);
        !is_copy(&volume.name) && (!apps.is_empty() || is_of_app && !volume.containers.is_empty())
    }

    /// Returns the name in the file, unless commands would take that for another volume.
    fn shown_name(&self, sources: &Sources<'_>) -> String {
        let in_file = self.view.folder.as_deref();
        let in_file = in_file.unwrap_or_else(|| sources.names.in_file(self.name()));
        let mut listed = sources.all.hosts.iter().flat_map(|host| &host.volumes);
        let is_taken = listed.any(|view| view.volume.name == in_file);
        if is_taken { self.name() } else { in_file }.to_owned()
    }

    fn database_in_sync<'s>(&self, sources: &Sources<'s>) -> Option<&'s DatabaseSync> {
        sources.all.databases.iter().filter(|database| database.is_in_sync()).find(|database| {
            let mut mounts = sources.names.mounts_of(self.name());
            mounts.any(|it| {
                it.has_database && it.app == database.app && it.service == database.service
            })
        })
    }
}

impl<'v> StandbyCopy<'v> {
    /// Reads a text such as ``standby copy from `h1`, 40 s old, with `a`, `b` ``.
    fn of(host: &'v str, view: &'v VolumeView) -> Option<Self> {
        let about = view.about.as_ref()?.strip_prefix("standby copy from `")?;
        let (from, rest) = about.split_once("`, ")?;
        let (age, rest) = rest.split_once(" old")?;
        let list =
            rest.strip_prefix(", with `").map(|list| list.split("`; ").next().unwrap_or(list));
        let data = match list {
            Some(list) => list.trim_end_matches('`').split("`, `").map(str::to_owned).collect(),
            None => Vec::from_iter(original_of(&view.volume.name)),
        };
        let owner = rest.split_once("until it is updated from `");
        let owner = owner.map_or(from, |(_, owner)| owner.trim_end_matches('`'));
        Some(Self { host, view, from, owner, age, data })
    }

    fn has(&self, item: &HostVolume) -> bool {
        self.data.contains(item.name())
    }
}

/// Returns the data in a copy that has only one volume or path. The copy of `/srv/a` is `/srv/.a.standby-HASH`, and has
/// its journal in a volume `folder-a-HASH.standby`, for which this returns `None`.
fn original_of(copy: &str) -> Option<String> {
    if is_path_name(copy) {
        let (parent, name) = copy.rsplit_once("/.")?;
        return Some(format!("{parent}/{}", name.rsplit_once(SUFFIX)?.0));
    }
    let name = copy.strip_suffix(SUFFIX)?;
    let hash = name.strip_prefix("folder-").and_then(|rest| rest.rsplit_once('-'));
    let is_journal = hash.is_some_and(|(_, hash)| u64::from_str_radix(hash, 16).is_ok());
    (!is_journal).then(|| name.to_owned())
}
