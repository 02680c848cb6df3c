//! Groups the data that services use together, and finds out whether other hosts can get it.

use std::collections::{BTreeMap, BTreeSet};

use super::units::{Kind, Transfers, Unit, overlap};
use crate::view::ClusterView;
use crate::volumes::copyable::skip_reason;
use crate::volumes::folders::awaits_replica;
use crate::volumes::standby::strictest;
use muster_model::{
    AppName, DataChoice, HostId, Protection, ServiceName, StandbyRules, VolumeSpec,
};

/// The app in the labels of a copy of an external volume, so that neither `down -v` nor `prune` deletes it.
pub const EXTERNAL_OWNER: &str = "muster.external";

/// Volumes and folders that are copied, moved and taken over together.
#[derive(Debug, Clone)]
pub struct DataSet {
    /// By Docker name or path.
    pub data: BTreeMap<String, Item>,
    /// Paths and external volumes that users have yet to include or exclude.
    pub undecided: BTreeSet<String>,
    /// The pods and jobs of running apps that use them.
    pub members: Vec<AppShare>,
    /// The apps that are down, and whose data is part of it.
    pub down: BTreeSet<AppName>,
    /// The app that plans moves and takeovers.
    pub leader: AppName,
    /// `None` if none of its apps has run yet.
    pub host: Option<HostId>,
    /// How other hosts should keep copies.
    pub rules: Option<StandbyRules>,
    /// Why other hosts cannot get the data.
    pub blocker: Option<Blocker>,
    /// Whether the set is copied or moved, so that revisions have to list all of it.
    pub is_active: bool,
    pub(super) is_moving: bool,
    pub(super) has_moved: bool,
    /// Whether the set has services that share no data.
    pub(super) is_merged: bool,
    /// The volume or path after which its copy has been named.
    pub(super) anchor: Option<String>,
}

/// A set that may yet be merged with others.
pub(super) struct Draft<'u> {
    pub(super) set: DataSet,
    pub(super) units: Vec<&'u Unit<'u>>,
}

/// A volume or folder, as another host creates it.
#[derive(Debug, Clone)]
pub struct Item {
    pub(super) owner: String,
    pub(super) key: String,
    pub(super) spec: VolumeSpec,
}

/// A pod or job.
#[derive(Debug, Clone)]
pub struct AppShare {
    /// Its app.
    pub app: AppName,
    /// The member's services.
    pub services: BTreeSet<ServiceName>,
    pub(super) host: Option<HostId>,
    pub(super) mounted: BTreeSet<String>,
    pub(super) anonymous: BTreeSet<String>,
    pub(super) per_host: BTreeSet<String>,
}

/// Why other hosts cannot get the data of a set.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Blocker {
    /// A path outside of the project folder.
    #[error("`{0}` is neither included nor excluded")]
    Undecided(String),
    /// An external volume that no running app declares.
    #[error("the external volume `{0}` is not included")]
    External(String),
    /// A volume with a driver or options.
    #[error("volume `{0}` has a driver or driver options")]
    Driver(String),
    /// A global service.
    #[error("service `{0}` has its own data on each host")]
    Global(ServiceName),
    /// A service whose mounts have templates.
    #[error("each replica of `{0}` has its own data")]
    PerReplica(ServiceName),
    /// Copies are identified by their names.
    #[error("apps use `{0}` on different hosts")]
    Ambiguous(String),
}

impl Blocker {
    /// Returns how to remove the blocker.
    pub fn remedy(&self) -> String {
        match self {
            Self::Undecided(path) => format!(
                "run `muster volume include {path}`, or `exclude` it if the services can run without its content"
            ),
            Self::External(name) => format!("run `muster volume include {name}`"),
            Self::Driver(_) => "use a regular volume, a folder or a file server".to_owned(),
            Self::Global(_) | Self::PerReplica(_) => {
                "rely on backups, or on the service's own replication".to_owned()
            }
            Self::Ambiguous(_) => "give each app its own volume or path".to_owned(),
        }
    }
}

impl DataSet {
    /// Returns the apps that use the set.
    pub fn apps(&self) -> BTreeSet<&AppName> {
        self.members.iter().map(|share| &share.app).collect()
    }

    /// Returns true if a service uses the set.
    pub fn has_member(&self, app: &AppName, service: &ServiceName) -> bool {
        self.members.iter().any(|share| share.app == *app && share.services.contains(service))
    }

    /// Returns the paths of the set's services that stay behind.
    pub fn per_host(&self) -> BTreeSet<&String> {
        self.members.iter().flat_map(|share| &share.per_host).collect()
    }

    /// Determines whether the set is copied or moved.
    pub(super) fn activate(
        &mut self,
        view: &ClusterView<'_>,
        moving: &BTreeSet<&str>,
        moved: &BTreeSet<&String>,
    ) {
        self.is_moving = self.data.keys().any(|name| moving.contains(name.as_str()));
        self.has_moved = self.data.keys().any(|name| moved.contains(name));
        self.is_active = self.blocker.is_none()
            && !self.data.is_empty()
            && (self.rules.is_some()
                || self.is_moving
                || self.data.keys().any(|name| awaits_replica(view, name)));
    }
}

/// Groups units by the data that they share.
pub(super) fn draft<'u>(
    view: &ClusterView<'_>,
    settings: &Protection,
    transfers: &Transfers,
    units: &'u [Unit<'u>],
) -> Vec<Draft<'u>> {
    let mut groups: Vec<Vec<&Unit<'_>>> = Vec::new();
    for unit in units {
        let is_tied =
            |other: &&Unit<'_>| transfers.are_neighbors(unit, other) && share_data(unit, other);
        let tied = groups.extract_if(.., |group| group.iter().any(is_tied));
        let group = tied.flatten().chain([unit]).collect();
        groups.push(group);
    }
    let drafts = groups.into_iter();
    let mut drafts: Vec<Draft<'_>> = drafts
        .filter_map(|units| Some(Draft { set: describe(view, settings, &units)?, units }))
        .collect();
    let names: Vec<String> = drafts.iter().flat_map(|it| it.set.data.keys().cloned()).collect();
    for Draft { set, .. } in &mut drafts {
        let twice = set
            .data
            .keys()
            .find(|name| names.iter().filter(|other| overlap(name, other)).count() > 1);
        set.blocker = set.blocker.take().or(twice.cloned().map(Blocker::Ambiguous));
    }
    drafts
}

/// Merges sets until `belong_together` holds for no two of them.
pub(super) fn merge<'u>(
    view: &ClusterView<'_>,
    settings: &Protection,
    drafts: Vec<Draft<'u>>,
    belong_together: impl Fn(&Draft<'u>, &Draft<'u>) -> bool,
) -> Vec<Draft<'u>> {
    let mut merged: Vec<Draft<'u>> = Vec::new();
    for mut draft in drafts {
        while let Some(index) = merged.iter().position(|other| belong_together(other, &draft)) {
            let other = merged.remove(index);
            let units = [other.units, draft.units].concat();
            let set = describe(view, settings, &units).expect("both sets have a running unit");
            // The file of one service may have rules, while another service gets the cluster's rules.
            let rules = other.set.rules.into_iter().chain(draft.set.rules).reduce(strictest);
            let host = set.host.or(other.set.host).or(draft.set.host);
            draft = Draft { set: DataSet { rules, host, is_merged: true, ..set }, units };
        }
        merged.push(draft);
    }
    merged
}

/// Paths that stay behind only tie the services of one app, which may talk through a socket there.
fn share_data(one: &Unit<'_>, other: &Unit<'_>) -> bool {
    let counts = |(_, kind): &(&String, &Kind)| {
        one.revision.app == other.revision.app || **kind != Kind::PerHost
    };
    one.data
        .iter()
        .filter(counts)
        .any(|(name, _)| other.data.iter().filter(counts).any(|(theirs, _)| overlap(name, theirs)))
}

fn describe(view: &ClusterView<'_>, settings: &Protection, units: &[&Unit<'_>]) -> Option<DataSet> {
    let (mut data, mut undecided) = (BTreeMap::<String, Item>::new(), BTreeSet::new());
    for (unit, (name, kind)) in
        units.iter().flat_map(|unit| unit.data.iter().map(move |entry| (unit, entry)))
    {
        undecided.extend((*kind == Kind::Undecided).then(|| name.clone()));
        if data.get(name).is_none_or(|known| known.owner == EXTERNAL_OWNER) {
            data.extend(item(unit, name, kind).map(|item| (name.clone(), item)));
        }
    }
    let external = data.iter().filter(|(name, item)| {
        item.owner == EXTERNAL_OWNER
            && item.spec.standby.is_none()
            && !settings.choices.contains_key(*name)
            && view.volume_host(name).is_none()
    });
    let external: BTreeSet<String> = external.map(|(name, _)| name.clone()).collect();
    let blockers = [
        units.iter().find(|unit| unit.is_global).map(|unit| Blocker::Global(unit.name.clone())),
        units
            .iter()
            .find(|unit| unit.has_replica_data)
            .map(|unit| Blocker::PerReplica(unit.name.clone())),
        data.iter()
            .find(|(_, item)| skip_reason(&item.spec).is_some())
            .map(|(name, _)| Blocker::Driver(name.clone())),
        undecided.first().cloned().map(Blocker::Undecided),
        external.first().cloned().map(Blocker::External),
    ];
    let leads = |unit: &Unit<'_>| {
        view.state.winner(&unit.revision.app).is_some_and(|winner| {
            data.keys().any(|name| {
                let follows =
                    winner.data.managed.get(name).is_some_and(|data| data.leader.is_some());
                !follows && winner.data_spec(name).is_some_and(|(_, spec)| spec.standby.is_some())
            })
        })
    };
    let declares = |unit: &Unit<'_>| {
        unit.data.keys().any(|name| {
            unit.revision.volumes.values().any(|spec| spec.name == *name && !spec.external)
        })
    };
    let (down, running): (Vec<&Unit<'_>>, Vec<_>) = units.iter().partition(|unit| unit.is_down);
    let leader = running.iter().min_by_key(|unit| {
        (!leads(unit), unit.host.is_none(), !declares(unit), &unit.revision.app)
    })?;
    Some(DataSet {
        leader: leader.revision.app.clone(),
        host: leader.host.clone(),
        members: running.iter().map(|unit| app_share(unit)).collect(),
        down: down.iter().map(|unit| unit.revision.app.clone()).collect(),
        rules: rules(settings, units),
        blocker: blockers.into_iter().flatten().next(),
        undecided: &undecided | &external,
        data,
        is_active: false,
        is_moving: false,
        has_moved: false,
        is_merged: false,
        anchor: None,
    })
}

fn item(unit: &Unit<'_>, name: &str, kind: &Kind) -> Option<Item> {
    let (owner, mut volumes) = (unit.revision.app.to_string(), unit.revision.volumes.iter());
    let spec = VolumeSpec { name: name.to_owned(), ..VolumeSpec::default() };
    match kind {
        Kind::Volume => {
            let (key, spec) = volumes.find(|(_, spec)| spec.name == name)?;
            let owner = if spec.external { EXTERNAL_OWNER.to_owned() } else { owner };
            Some(Item {
                owner,
                key: key.clone(),
                spec: VolumeSpec { external: false, ..spec.clone() },
            })
        }
        Kind::Anonymous(key) => Some(Item { owner, key: key.clone(), spec }),
        Kind::Folder => {
            let bound = volumes.find(|(_, spec)| spec.bound_path().as_deref() == Some(name));
            let backup = bound.map(|(_, spec)| spec.backup.clone()).unwrap_or_default();
            Some(Item { owner, key: name.to_owned(), spec: VolumeSpec { backup, ..spec } })
        }
        Kind::PerHost | Kind::Undecided => None,
    }
}

fn app_share(unit: &Unit<'_>) -> AppShare {
    let names = |is_it: fn(&Kind) -> bool| {
        unit.data.iter().filter(|(_, kind)| is_it(kind)).map(|(name, _)| name.clone()).collect()
    };
    AppShare {
        app: unit.revision.app.clone(),
        services: unit.services.clone(),
        host: unit.host.clone(),
        mounted: names(|kind| matches!(kind, Kind::Volume | Kind::Folder)),
        anonymous: names(|kind| matches!(kind, Kind::Anonymous(_))),
        per_host: names(|kind| *kind == Kind::PerHost),
    }
}

/// Rules in files override those of the cluster. A volume that is excluded turns copies off for its whole set.
fn rules(settings: &Protection, units: &[&Unit<'_>]) -> Option<StandbyRules> {
    let (mut explicit, mut default) = (Vec::new(), settings.standby);
    let mut is_excluded = false;
    for unit in units {
        let is_used = |name: &str| {
            unit.data.iter().any(|(used, kind)| *kind != Kind::PerHost && overlap(used, name))
        };
        let volumes = unit
            .revision
            .volumes
            .values()
            .filter(|spec| is_used(spec.bound_path().as_ref().unwrap_or(&spec.name)));
        explicit.extend(volumes.filter_map(|spec| spec.standby));
        for (name, choice) in unit.revision.data.choices.iter().filter(|(name, _)| is_used(name)) {
            match choice {
                DataChoice::Rules(rules) => explicit.push(*rules),
                DataChoice::Include => _ = default.get_or_insert_default(),
                DataChoice::Exclude if unit.data.get(name) == Some(&Kind::Volume) => return None,
                DataChoice::Exclude => {}
            }
        }
        is_excluded |= unit.data.iter().any(|(name, kind)| {
            matches!(kind, Kind::Volume | Kind::Anonymous(_))
                && settings.choices.get(name) == Some(&false)
        });
    }
    explicit.into_iter().reduce(strictest).or(default.filter(|_| !is_excluded))
}
