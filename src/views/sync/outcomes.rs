//! What a takeover has meant for the commits of databases, for alerts, events and `ps`.

use std::collections::{BTreeMap, BTreeSet};

use crate::format_age;
use muster_logic::view::ClusterView;
use muster_logic::volumes::handover::awaits_takeover;
use muster_logic::volumes::shares::time_until_stopped;
use muster_logic::volumes::standby::damage::{is_recovered, is_waived};
use muster_logic::volumes::standby::sync::{
    Recovery, SyncState, in_sync, is_replayed, is_verified, recoveries, states,
};
use muster_logic::volumes::standby::sync_gaps::was_stopped;
use muster_logic::volumes::standby::{Group, groups};
use muster_model::{AppName, HostId, StandbyCopy, Takeover, database_name};

const UNSURE: &str = "its log was replayed, but the last commits may not have waited for it";
const UNVERIFIED: &str =
    "its whole log was replayed, but the standby was down too and cannot verify its end";
const NOT_CHECKED: &str = "its log has not been checked yet";

/// The results of takeovers.
#[derive(Debug, Default)]
pub struct Outcomes {
    databases: BTreeMap<String, Recovery>,
    /// The volumes that started on a copy from which files were missing.
    incomplete: BTreeSet<String>,
    /// Whether every volume was recovered from the old host.
    pub(crate) is_recovered: bool,
    is_pending: bool,
}

impl Outcomes {
    /// Returns the results of the takeovers of an app's volumes.
    pub fn of<'t>(
        view: &ClusterView<'_>,
        app: &AppName,
        takeovers: impl IntoIterator<Item = (&'t String, &'t Takeover)>,
    ) -> Self {
        let (originals, copies): (Vec<_>, Vec<_>) =
            takeovers.into_iter().partition(|(volume, it)| is_recovered(view, volume, it));
        let is_recovered = !originals.is_empty() && copies.is_empty();
        let mut all = Self { is_recovered, ..Self::default() };
        for (volume, takeover) in copies {
            let mut known = recoveries(view, volume, takeover);
            for (name, recovery) in &mut known {
                if *recovery == Recovery::Complete && !is_verified(view, takeover, name) {
                    *recovery = Recovery::Incomplete(UNVERIFIED.to_owned());
                }
            }
            all.databases.extend(lagging(view, app, (volume, takeover)).into_iter().chain(known));
            all.is_pending |= awaits_takeover(view, volume, &takeover.host).is_some();
            all.incomplete.extend(is_waived(view, volume, takeover).then(|| volume.clone()));
        }
        all
    }

    /// Drops the databases of other apps, which this app's members must not see.
    #[must_use]
    pub fn only(mut self, app: &AppName) -> Self {
        self.databases
            .retain(|name, _| name.split_once('/').is_some_and(|(own, _)| own == app.as_str()));
        self
    }

    /// Returns true until the new hosts have completed the takeovers. Alerts and events are only sent once, so they
    /// wait for the result.
    pub fn is_pending(&self) -> bool {
        self.is_pending
    }

    /// Describes the losses if there are databases or missing files. The copy was `age` seconds old.
    pub fn describe(&self, age: u64) -> Option<String> {
        if self.is_recovered {
            return Some("the original data was recovered".to_owned());
        }
        let age = format_age(age);
        // The text may be cut off, so losses come first.
        let mut parts = Vec::from_iter(self.missing_files());
        parts.extend(self.databases.iter().filter_map(|(name, recovery)| {
            let reason = problem(recovery)?;
            Some(match self.incomplete.is_empty() {
                true => format!("`{name}` may have lost the commits of the last {age} ({reason})"),
                false => format!("`{name}` may have lost data of any age"),
            })
        }));
        let kept = self.databases.iter().filter(|(_, recovery)| **recovery == Recovery::Complete);
        let kept = Vec::from_iter(kept.map(|(name, _)| format!("`{name}`")));
        if kept.is_empty() {
            parts.extend((!parts.is_empty()).then(|| format!("any other data is up to {age} old")));
        } else {
            let names = kept.join(", ");
            parts.push(format!(
                "{names} kept every commit, but any other data is up to {age} older"
            ));
        }
        (!parts.is_empty()).then(|| parts.join("; "))
    }

    /// Describes the loss of one service, to follow "failed over from `h1`".
    pub(crate) fn describe_one(&self, name: &str, age: u64) -> String {
        let age = format_age(age);
        match (self.databases.get(name).map(problem), self.missing_files()) {
            _ if self.is_recovered => " with its original data".to_owned(),
            (Some(None), _) => " with every commit".to_owned(),
            (_, Some(missing)) => format!(", and may have lost data of any age: {missing}"),
            (None, None) => format!(", losing the last {age} at most"),
            (Some(Some(reason)), None) => format!(", and may have lost the last {age}: {reason}"),
        }
    }

    fn missing_files(&self) -> Option<String> {
        let names = Vec::from_iter(self.incomplete.iter().map(String::as_str)).join("`, `");
        (!names.is_empty()).then(|| format!("files were missing from the copy of `{names}`"))
    }
}

/// Returns the databases that would lose no commit if a user promoted a copy now. Unless a database's host is known to
/// have stopped it, that host may be on the larger side of a partition, and commit without its standby.
pub fn promised(
    view: &ClusterView<'_>,
    group: &Group,
    (host, copy): (&HostId, &StandbyCopy),
) -> BTreeSet<String> {
    let has_stopped =
        time_until_stopped(view, group, &copy.from).is_some_and(|left| left.is_zero());
    let is_current = copy.number == group.last_takeover(view);
    if has_stopped && is_current { in_sync(view, host, copy) } else { BTreeSet::new() }
}

/// Returns why commits may be lost.
fn problem(recovery: &Recovery) -> Option<&str> {
    match recovery {
        Recovery::Complete => None,
        Recovery::Pending => Some(NOT_CHECKED),
        Recovery::Incomplete(reason) => Some(reason),
    }
}

/// Returns the databases that only had ordinary copies, by the last report of the failed host.
fn lagging(
    view: &ClusterView<'_>,
    app: &AppName,
    (volume, takeover): (&str, &Takeover),
) -> Vec<(String, Recovery)> {
    let Some(revision) = view.state.winner(app) else { return Vec::new() };
    let group = groups(revision).into_iter().find(|group| group.volumes.contains_key(volume));
    let all = group.iter().flat_map(|group| states(view, (revision, group), &takeover.from));
    let reasons = all.filter_map(|(service, state)| {
        let name = database_name(app, &service);
        let reason = match state {
            _ if was_stopped(view, (&takeover.from, &name), takeover.copied) => return None,
            SyncState::Unknown if is_replayed(view, takeover, &name) => UNSURE.to_owned(),
            SyncState::Unknown | SyncState::NotPostgres => return None,
            SyncState::InSync(host) | SyncState::CatchingUp(host) if host != takeover.host => {
                format!("its log went to `{}`", view.host_name(&host))
            }
            SyncState::InSync(_) => {
                format!("`{}` was not known to be off", view.host_name(&takeover.from))
            }
            SyncState::CatchingUp(_) => "its copy was catching up".to_owned(),
            SyncState::Behind(reason) => format!("its copy was behind: {reason}"),
            SyncState::Declined(reason) => format!("`sync` was declined: {reason}"),
        };
        Some((name, Recovery::Incomplete(reason)))
    });
    reasons.collect()
}
