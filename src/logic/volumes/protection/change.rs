//! Applies a request of `volume protect` to the cluster's settings.

use std::collections::BTreeMap;

use super::{is_host_path, outdated_host, settings};
use crate::view::ClusterView;
use crate::volumes::standby::{MEMBERS_MAX, MEMBERS_MIN};
use crate::volumes::witness::{ID_LABEL, label};
use muster_model::limits::STANDBY_COPIES;
use muster_model::{Protection, StandbyRules, clean_path};

/// A change of the settings. `None` keeps a value.
#[derive(Debug, Clone, Copy)]
pub struct SettingsChange<'a> {
    /// Number of standby copies.
    pub copies: Option<u32>,
    /// Seconds between their updates.
    pub every: Option<u64>,
    /// Whether failover is automatic.
    pub auto: Option<bool>,
    /// Whether databases get synchronous copies.
    pub sync: Option<bool>,
    /// Paths to include or exclude.
    pub choices: &'a BTreeMap<String, bool>,
    /// Whether a dry run assumes a witness, regardless of the current one.
    pub assumed_witness: Option<bool>,
}

/// Why a change of the settings is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SettingsError {
    /// This host could not apply the settings.
    OutdatedHost(String),
    /// Synchronous copies need automatic failover.
    SyncWithManualFailover,
    /// Synchronous copies need a standby copy.
    SyncWithoutCopy,
    /// A cluster with this number of hosts cannot fail over.
    SyncWithoutFailover(usize),
    /// This number of copies is too high.
    Copies(u32),
    /// This interval in seconds is out of range.
    Interval(u64),
    /// This path belongs to the host.
    HostPath(String),
}

impl SettingsChange<'_> {
    /// Returns the settings after the change.
    ///
    /// # Errors
    ///
    /// If the result is invalid, or a host could not apply it.
    pub fn apply(&self, view: &ClusterView<'_>) -> Result<Protection, SettingsError> {
        if let Some(host) = outdated_host(view) {
            return Err(SettingsError::OutdatedHost(host.to_owned()));
        }
        let mut settings = settings(view.state);
        let StandbyRules { copies, every, auto, sync } = settings.standby.unwrap_or_default();
        let rules = StandbyRules {
            copies: self.copies.unwrap_or(copies),
            every: self.every.unwrap_or(every),
            auto: self.auto.unwrap_or(auto || self.sync == Some(true)),
            sync: self.sync.unwrap_or(sync),
        };
        self.check_sync(view, rules)?;
        if u64::from(rules.copies) > *STANDBY_COPIES.end() {
            return Err(SettingsError::Copies(rules.copies));
        }
        if !(10..=24 * 3600).contains(&rules.every) {
            return Err(SettingsError::Interval(rules.every));
        }
        settings.standby = (rules.copies > 0).then_some(rules);
        for (name, is_included) in self.choices {
            let name = clean_path(name);
            if *is_included && is_host_path(&name) {
                return Err(SettingsError::HostPath(name));
            }
            settings.choices.insert(name, *is_included);
        }
        Ok(settings)
    }

    fn check_sync(&self, view: &ClusterView<'_>, rules: StandbyRules) -> Result<(), SettingsError> {
        if rules.sync && !rules.auto && rules.copies > 0 {
            return Err(SettingsError::SyncWithManualFailover);
        }
        if self.sync != Some(true) {
            return Ok(());
        }
        if rules.copies == 0 {
            return Err(SettingsError::SyncWithoutCopy);
        }
        if let Some(host) = host_without_sync(view) {
            return Err(SettingsError::OutdatedHost(host.to_owned()));
        }
        let has_witness =
            self.assumed_witness.unwrap_or_else(|| label(view.state, ID_LABEL).is_some());
        match view.hosts.len() {
            2 if has_witness => Ok(()),
            MEMBERS_MIN..=MEMBERS_MAX => Ok(()),
            n_hosts => Err(SettingsError::SyncWithoutFailover(n_hosts)),
        }
    }
}

/// Returns the name of a host whose version has no synchronous copies.
pub fn host_without_sync<'a>(view: &ClusterView<'a>) -> Option<&'a str> {
    view.hosts.values().find(|host| !host.facts.syncs).map(|host| host.facts.name.as_str())
}
