//! The settings of a cluster as a backup has them. They include the keys of sites, but nothing that admits a host or a
//! person.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::definition::git_owner;
use muster_logic::state::State;
use muster_logic::volumes::{protection, witness};
use muster_model::{
    AppName, BackupSettings, DefaultMiddleware, Middleware, Retention, Schedule, StoredChange,
    StoredInfo, StoredKind, StoredName,
};
use muster_updates::store::policy_name;

/// A config, a secret or a setting that the cluster stores.
#[derive(Clone, Serialize, Deserialize)]
pub struct SavedObject {
    /// The object's kind and name.
    pub name: StoredName,
    info: StoredInfo,
    /// The content in base64.
    content: String,
}

impl fmt::Debug for SavedObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep secrets out of logs.
        f.debug_struct("SavedObject").field("name", &self.name).finish_non_exhaustive()
    }
}

impl SavedObject {
    pub(crate) fn all(
        state: &State,
        is_wanted: impl Fn(&StoredName) -> bool,
    ) -> Result<Vec<Self>, String> {
        let one = |(name, info): (&StoredName, &StoredInfo)| {
            let content = state.stored_text(name);
            let content =
                content.ok_or_else(|| format!("part of {name} has not reached this host yet"))?;
            Ok(Self { name: name.clone(), info: info.clone(), content })
        };
        state.stored().filter(|(name, _)| is_wanted(name)).map(one).collect()
    }

    /// Returns the change that restores the object, unless the cluster has an object of that name.
    pub fn change(&self, state: &State) -> Option<StoredChange> {
        let file = Some((self.info.clone(), self.content.clone()));
        state
            .stored_info(&self.name)
            .is_none()
            .then(|| StoredChange { name: self.name.clone(), file })
    }

    /// Returns true if the cluster has other content under the object's name.
    pub fn conflicts(&self, state: &State) -> bool {
        state.stored_text(&self.name).is_some_and(|own| own != self.content)
    }

    /// Returns true if the object makes the cluster deploy from Git, which has to wait until the data is back.
    pub fn deploys(&self) -> bool {
        self.name.kind == StoredKind::Git
    }

    /// Describes the object for users.
    pub fn describe(&self) -> String {
        let name = &self.name;
        match Middleware::name_of(name) {
            Some(middleware) => format!("middleware `{middleware}`"),
            None if *name == DefaultMiddleware::stored_name() => "default middleware".to_owned(),
            None if *name == protection::stored_name() => "rules for standby copies".to_owned(),
            None if *name == policy_name() => "policy for image updates".to_owned(),
            None if self.deploys() => "Git repositories and webhooks".to_owned(),
            None => name.to_string(),
        }
    }
}

/// When backups are made, kept and tested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    schedule: Option<Schedule>,
    keep: Retention,
    test_days: Option<u32>,
}

impl Policy {
    /// Returns the policy in these settings.
    pub fn of(settings: &BackupSettings) -> Self {
        Self {
            schedule: settings.schedule.clone(),
            keep: settings.keep,
            test_days: settings.test_days,
        }
    }

    /// Returns the settings with this policy.
    pub fn apply(self, settings: BackupSettings) -> BackupSettings {
        BackupSettings {
            schedule: self.schedule,
            keep: self.keep,
            test_days: self.test_days,
            ..settings
        }
    }
}

/// The settings of a cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ClusterSettings {
    /// The apps that ran, or waited for a restore.
    pub apps: BTreeSet<AppName>,
    /// The backup policy. The repository's credentials are not saved.
    pub policy: Policy,
    /// What is restored.
    pub objects: Vec<SavedObject>,
    /// What users have to set up again, because it depends on the hosts or their network.
    pub manual: Vec<String>,
}

impl ClusterSettings {
    /// Returns the current settings.
    ///
    /// # Errors
    ///
    /// If this host does not have all of them yet.
    pub fn of(
        state: &State,
        backups: &BackupSettings,
        apps: BTreeSet<AppName>,
    ) -> Result<Self, String> {
        let is_saved = |name: &StoredName| match name.kind {
            StoredKind::Config
            | StoredKind::Secret
            | StoredKind::Variable
            | StoredKind::Login
            | StoredKind::Ingress
            | StoredKind::Certificate
            | StoredKind::Channel
            | StoredKind::Sink => true,
            StoredKind::Backup => *name == protection::stored_name(),
            StoredKind::Image => *name == policy_name(),
            StoredKind::Git => state.winner(&git_owner(name)).is_none(),
            StoredKind::Token
            | StoredKind::Alert
            | StoredKind::Project
            | StoredKind::Dashboard
            | StoredKind::Address
            | StoredKind::Source => false,
        };
        let manual = state.stored().filter_map(|(name, _)| match name.kind {
            StoredKind::Address => {
                Some(format!("add the {name} again with `{}`", name.kind.command()))
            }
            StoredKind::Dashboard => {
                Some("enable the dashboard again with `muster dashboard enable`".to_owned())
            }
            StoredKind::Token => {
                Some("create new deploy tokens with `muster access token`".to_owned())
            }
            _ => (*name == witness::settings_name()).then(|| "set the witness up again".to_owned()),
        });
        let manual = Vec::from_iter(BTreeSet::from_iter(manual));
        Ok(Self {
            apps,
            policy: Policy::of(backups),
            objects: SavedObject::all(state, is_saved)?,
            manual,
        })
    }
}

/// The progress of `restore --all`, stored in the new cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// Id of the cluster whose backups are restored.
    pub predecessor: String,
    /// The apps that have not come back yet.
    pub pending: BTreeSet<AppName>,
}

impl Recovery {
    /// Returns the name under which the recovery is stored.
    pub fn stored_name() -> StoredName {
        StoredName::new(StoredKind::Backup, "recovery")
    }

    /// Returns the recovery state, if the cluster was restored from another cluster.
    pub fn read(state: &State) -> Option<Self> {
        state.stored_json(&Self::stored_name())
    }
}
