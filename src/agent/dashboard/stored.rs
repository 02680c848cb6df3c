//! The dashboard's settings and sessions, as the cluster stores them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::agent::stored::managed::decode;
use crate::api::DashboardSettings;
use crate::dashboard::secret;
use crate::logic::state::State;
use crate::model::{HostId, Role, StoredKind, StoredName, WallSeconds};

/// Name of the settings. All other objects of their kind are sessions.
const SETTINGS: &str = "settings";

/// The settings, which exist while the dashboard is enabled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settings {
    #[serde(flatten)]
    pub(super) served: DashboardSettings,
    /// Random text that changes when the dashboard is enabled again, so that earlier sessions stay invalid.
    pub(super) epoch: String,
}

/// A link, and the session that it becomes. It is stored in a slot, which its code and token start with. Slots are
/// reused, because every name leaves a record in the cluster's state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Session {
    pub(super) name: String,
    pub(super) role: Role,
    pub(super) invited_by: String,
    /// Operators whose removal ends it: its creator, and the person if they have a certificate.
    pub(super) operators: Vec<HostId>,
    /// See [`Settings::epoch`].
    pub(super) epoch: String,
    /// The only host that accepts the code. Two hosts could both accept it before they hear of each other.
    pub(super) host: HostId,
    /// Hash of the code, and later of the token.
    pub(super) hash: String,
    /// Address from which the code was used; `None` until then.
    pub(super) from: Option<String>,
    /// When the link expires, and later the session.
    pub(super) expires: WallSeconds,
    /// Lifetime of the session.
    pub(super) session_seconds: u64,
}

/// Returns the stored name of a slot.
pub(super) fn name(slot: &str) -> StoredName {
    StoredName::new(StoredKind::Dashboard, slot)
}

/// Returns a new code or token for a slot.
pub(super) fn new_secret(slot: &str) -> String {
    format!("{slot}.{}", secret::create())
}

/// Returns the slot of a code or token.
pub(super) fn slot_of(secret: &str) -> &str {
    secret.split_once('.').map_or("", |(slot, _)| slot)
}

impl Settings {
    pub(super) fn name() -> StoredName {
        name(SETTINGS)
    }

    pub(super) fn of(state: &State) -> Option<Self> {
        decode(&state.stored_text(&Self::name())?)
    }
}

impl Session {
    /// Returns the valid link or session in a slot.
    pub(super) fn at(state: &State, slot: &str, now: WallSeconds) -> Option<Self> {
        if slot == SETTINGS {
            return None;
        }
        let session: Self = decode(&state.stored_text(&name(slot))?)?;
        let operators = state.operators();
        let is_valid = now.0 < session.expires.0
            && Settings::of(state)?.epoch == session.epoch
            && session.operators.iter().all(|id| operators.contains_key(id));
        is_valid.then_some(session)
    }

    /// Returns the valid link of a code, or the valid session of a token.
    pub(super) fn find(state: &State, secret: &str, now: WallSeconds) -> Option<Self> {
        Self::at(state, slot_of(secret), now).filter(|found| found.hash == secret::hash(secret))
    }

    /// Returns all valid links and sessions by slot.
    pub(super) fn all(state: &State, now: WallSeconds) -> BTreeMap<String, Self> {
        let slots = state.stored().filter(|(name, _)| name.kind == StoredKind::Dashboard);
        let valid = |slot: &String| Some((slot.clone(), Self::at(state, slot, now)?));
        slots.filter_map(|(name, _)| valid(&name.name)).collect()
    }
}
