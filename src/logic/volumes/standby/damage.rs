//! Damage to standby copies. A plan avoids a damaged copy if it can. Otherwise, the damage blocks the takeover until a
//! user remedies it.

use std::collections::BTreeMap;

use super::work::is_superseded;
use crate::host::operation::Failure;
use crate::view::ClusterView;
use crate::volumes::aside::{Reason, SetAsideVolume};
use crate::volumes::handover::awaits_takeover;
use crate::volumes::missing::{forget_command, lacks_original};
use muster_model::{AppName, HostId, Intent, Liveness, StandbyCopy, Takeover, is_within};

/// What is wrong with the copy of a volume.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The copy or its disk is gone.
    #[error("its standby copy is missing")]
    Missing,
    /// The copy has this many fewer files than it should.
    #[error("its standby copy has lost {0} of its files")]
    Lost(u64),
    /// Somebody has edited, renamed or added files.
    #[error("files in its standby copy have changed in name, size or time")]
    Changed,
    /// The disk has an earlier state of the copy than the one that the plan has chosen.
    #[error("its standby copy has been rolled back")]
    RolledBack,
    /// The log of a database that was in sync is incomplete.
    #[error("commits of `{database}` are missing ({reason})")]
    Log {
        /// The [database](muster_model::database_name).
        database: String,
        /// What is wrong with the log.
        reason: String,
    },
}

impl Damage {
    /// Classifies a checksum mismatch by the expected and actual file counts.
    pub fn from_file_counts(n_expected: u64, n_found: u64) -> Self {
        match n_expected.saturating_sub(n_found) {
            0 => Self::Changed,
            n_lost => Self::Lost(n_lost),
        }
    }
}

/// Returns the copies that this host should keep verifying: a running app waits for their source, and no plan has chosen
/// a successor yet. One result is not enough, since a manual failover may come days later.
pub fn copies_to_verify(view: &ClusterView<'_>) -> Vec<String> {
    let is_used = |volume: &String| {
        view.plans.values().any(|plan| plan.intent == Intent::Run && plan.pins.contains_key(volume))
    };
    let is_chosen = |volume: &String| awaits_takeover(view, volume, view.me).is_some();
    let is_candidate = |copy: &StandbyCopy| {
        (view.liveness(&copy.from) != Liveness::Alive || lacks_original(view, copy))
            && copy.volumes.iter().any(is_used)
            && !copy.volumes.iter().any(is_chosen)
            && !is_superseded(view, copy)
    };
    let own = view.state.standbys_of(view.me).into_iter().flat_map(|own| &own.copies);
    own.filter(|(_, copy)| is_candidate(copy)).map(|(name, _)| name.clone()).collect()
}

/// Returns why the services of a takeover wait, given the damage to each volume.
pub fn failure(view: &ClusterView<'_>, all: &BTreeMap<String, Vec<Damage>>) -> Failure {
    let causes = all.iter().map(|(volume, all)| format!("`{volume}` {}", describe(all)));
    let set = all.keys().next().and_then(|volume| PendingSet::of(view, volume));
    let original = set.as_ref().and_then(|set| {
        let copies = Option::<Vec<_>>::from_iter(all.keys().map(|name| set.originals.get(name)))?;
        Some((view.host_name(&set.from), *copies.first()?))
    });
    let remedy = match original {
        Some((host, name)) => {
            format!("`{host}` is back with the original, so run `muster volume recover {name}`")
        }
        None => format!(
            "bring back the files or the old host, or continue with what is left: `{}`",
            forget_command(all.keys().map(String::as_str))
        ),
    };
    Failure::waiting(Vec::from_iter(causes.chain([remedy])).join("; "))
}

/// Describes the damage to one volume, to follow its name.
pub fn describe(all: &[Damage]) -> String {
    format!(
        "cannot fail over: {}",
        Vec::from_iter(all.iter().map(Damage::to_string)).join(", and ")
    )
}

/// Volumes whose takeover is not complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingSet {
    /// The app that has planned the takeover.
    pub app: AppName,
    /// The old host.
    pub from: HostId,
    /// The new host, which does not list the volumes yet.
    pub to: HostId,
    /// The local copy of each volume on the old host, once that host is back and has set all of them aside.
    pub originals: BTreeMap<String, String>,
}

impl PendingSet {
    /// Returns the set that a volume belongs to.
    pub fn of(view: &ClusterView<'_>, volume: &str) -> Option<Self> {
        let mut hosts = view.hosts.keys().copied();
        let (to, app) =
            hosts.find_map(|host| Some((host, awaits_takeover(view, volume, host)?)))?;
        let takeovers = &view.plans.get(app)?.takeovers;
        let Takeover { from, at, .. } = takeovers.get(volume)?;
        let set = takeovers.iter().filter(|(name, other)| {
            (&other.from, other.at) == (from, *at) && awaits_takeover(view, name, to).is_some()
        });
        let mut originals = BTreeMap::new();
        for (name, _) in set.filter(|_| view.liveness(from) == Liveness::Alive) {
            let copy =
                SetAsideVolume { original: name.clone(), reason: Reason::Superseded, at: *at };
            let mut missing =
                view.hosts.get(from).into_iter().flat_map(|it| it.facts.missing_data.keys());
            if view.has_volume(from, &copy.name()) {
                originals.insert(name.clone(), copy.name());
            } else if view.has_volume(from, name) && !missing.any(|data| is_within(data, name)) {
                originals.clear();
                break;
            }
        }
        Some(Self { app: app.clone(), from: from.clone(), to: to.clone(), originals })
    }
}

/// Returns true if a user has accepted the damage to a volume's copy or a database's log for this takeover.
pub fn is_waived(view: &ClusterView<'_>, name: &str, takeover: &Takeover) -> bool {
    let waived = view.state.standbys_of(&takeover.host).and_then(|it| it.waived.get(name));
    waived == Some(&(takeover.number, takeover.at))
}

/// Returns true if a takeover used the volume recovered from the old host instead of the standby copy.
pub fn is_recovered(view: &ClusterView<'_>, name: &str, takeover: &Takeover) -> bool {
    let recovered = view.state.standbys_of(&takeover.host).and_then(|it| it.recovered.get(name));
    recovered == Some(&(takeover.number, takeover.at))
}
