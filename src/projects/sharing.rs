//! What the cluster remembers about a project that members have deployed. The record outlasts the members' roles and
//! the app's history, which members can push out.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::roles::stored;
use muster_logic::ingress::member_apps;
use muster_logic::state::State;
use muster_model::{AppName, StoredKind, StoredName, sha256_hex};

/// The stored record of one project. Older agents read it as the size of the project's volumes, under a name that they
/// never look up, instead of warning about it with each request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sharing {
    volumes: Record,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    app: AppName,
    /// The volumes that locked services have used.
    locked: BTreeSet<String>,
    /// Always 0.
    bytes: u64,
}

impl Sharing {
    /// Returns the name under which the record of a project is stored.
    pub fn stored_name(app: &AppName) -> StoredName {
        let hash = sha256_hex(app.as_str().as_bytes());
        StoredName::new(StoredKind::Project, &format!("sharing.{}", &hash[..32]))
    }

    pub(crate) fn read(state: &State, app: &AppName) -> Option<Self> {
        state.stored_json(&Self::stored_name(app))
    }

    pub(crate) fn new(app: AppName, locked: BTreeSet<String>) -> Self {
        Self { volumes: Record { app, locked, bytes: 0 } }
    }

    pub(crate) fn into_locked_volumes(self) -> BTreeSet<String> {
        self.volumes.locked
    }

    /// Returns true if the record can go once an operator has deployed a file, because no member is left.
    pub fn is_obsolete(state: &State, app: &AppName) -> bool {
        Self::read(state, app).is_some() && !member_apps(state).contains(app)
    }
}

/// Returns the apps that members can deploy, or that may still run what a member has deployed.
pub fn shared_apps(state: &State) -> BTreeSet<AppName> {
    let recorded = stored::<Sharing>(state).into_iter().map(|record| record.volumes.app);
    member_apps(state).into_iter().chain(recorded).collect()
}
