//! The dashboard's settings and sessions, as the cluster stores them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use super::accounts::{self, Account};
use crate::apps::stored::managed::decode;
use crate::cluster::Cluster;
use muster_api::{AccountView, ApiError, DashboardSettings, StoredChanged};
use muster_dashboard::secret;
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_model::{HostId, Role, StoredKind, StoredName, WallSeconds};
use muster_swarm::{Actor, Caller, DASHBOARD_ID};

/// Name of the settings. All other objects of their kind are sessions.
const SETTINGS: &str = "settings";
/// Maximum number of links and sessions that one host creates.
const SLOTS_MAX: usize = 200;
/// Maximum number of links and sessions of one person.
pub(super) const SESSIONS_PER_USER_MAX: usize = 20;

/// The settings, which exist while the dashboard is enabled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settings {
    #[serde(flatten)]
    pub(crate) served: DashboardSettings,
    /// Random text that changes when the dashboard is enabled again, so that earlier sessions stay invalid.
    pub(super) epoch: String,
}

/// A link, and the session that it becomes. Each is stored in a slot, whose name is the prefix of the code and the
/// token. Slots are reused, because every name leaves a record in the cluster's state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Session {
    pub(super) name: String,
    pub(super) role: Role,
    pub(super) invited_by: String,
    /// Operators whose removal ends the session: its creator, and the person if they have a certificate.
    pub(crate) operators: Vec<HostId>,
    /// For single sign-on, the state of the account and the provider. The session ends when that state changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) account: Option<String>,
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

/// Returns a slot of the host that creates a link.
pub(super) fn slot(host: &HostId, number: usize) -> String {
    format!("{host}-{number}")
}

/// Returns a slot of a host that is not among those in use.
pub(super) fn free_slot(
    host: &HostId,
    used: &BTreeMap<String, Session>,
) -> Result<String, ApiError> {
    (0..SLOTS_MAX).map(|n| slot(host, n)).find(|slot| !used.contains_key(slot)).ok_or_else(|| {
        ApiError::user(format!("this host has created {SLOTS_MAX} sessions and links"))
            .hint("end some with `muster dashboard revoke NAME`")
    })
}

/// Returns the host that has created the link in a slot.
fn host_of(slot: &str) -> HostId {
    slot.rsplit_once('-').map_or(slot, |(host, _)| host).into()
}

/// Ends the sessions and links of a person, and blocks their accounts at the provider. Returns `None` if there are none.
pub(crate) async fn end_sessions(
    cluster: &Cluster,
    user: &str,
) -> Result<Option<StoredChanged>, ApiError> {
    let now = cluster.core.now().wall;
    let person = user.to_owned();
    let read = move |core: &Core| {
        let (state, sessions) = (core.state(), Session::all(core.state(), now));
        let exists = sessions.values().any(|session| session.name == person)
            || state.operators().values().any(|(_, operator)| operator.name == person);
        (sessions, Account::all(state), Account::placeholder(state, &person).filter(|_| exists))
    };
    let (sessions, accounts, placeholder) = cluster.core.query(read).await?;
    let mut last = None;
    if let Some(account) = placeholder {
        last = Some(cluster.write_stored(account.name(), Some(&account), |_| true).await?);
    }
    for old in accounts.into_iter().filter(|it| it.shown.name == user && !it.shown.blocked) {
        let account = Account::new(&old.issuer, AccountView { blocked: true, ..old.shown });
        last = Some(cluster.write_stored(account.name(), Some(&account), |_| true).await?);
    }
    for (slot, _) in sessions.iter().filter(|(_, session)| session.name == user) {
        last = Some(cluster.write_stored(name(slot), None::<&()>, |_| true).await?);
    }
    Ok(last)
}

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

    pub(crate) fn of(state: &State) -> Option<Self> {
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
        // A link from a host's socket was created by whoever controls that host.
        let is_orphaned =
            session.invited_by == Actor::local().who && state.is_removed(&host_of(slot));
        let is_valid = now.0 < session.expires.0
            && !is_orphaned
            && Settings::of(state)?.epoch == session.epoch
            && session.account.as_ref().is_none_or(|stamp| accounts::is_current(state, stamp))
            && session.operators.iter().all(|id| operators.contains_key(id));
        is_valid.then_some(session)
    }

    /// Returns the valid link of a code, or the valid session of a token.
    pub(super) fn find(state: &State, secret: &str, now: WallSeconds) -> Option<Self> {
        Self::at(state, slot_of(secret), now).filter(|found| found.hash == secret::hash(secret))
    }

    /// Returns the valid session whose token has this hash.
    pub(crate) fn with_hash(state: &State, hash: &str, now: WallSeconds) -> Option<Self> {
        Self::all(state, now).into_values().find(|session| session.hash == hash)
    }

    /// Returns the session's person as a client of the API. The hash of the token takes the place of a key; the
    /// dashboard's server refuses the requests that need a real key.
    pub(super) fn caller(&self, address: SocketAddr) -> Caller {
        let hash = HEXLOWER.decode(self.hash.as_bytes()).ok();
        let public_key = hash.and_then(|hash| hash.try_into().ok()).unwrap_or_default();
        Caller {
            id: DASHBOARD_ID.into(),
            public_key,
            name: self.name.clone(),
            role: self.role,
            address,
        }
    }

    /// Returns the hash of a client's session, or `None` if it has a certificate.
    pub(crate) fn hash_of(caller: &Caller) -> Option<String> {
        (caller.id.as_str() == DASHBOARD_ID).then(|| HEXLOWER.encode(&caller.public_key))
    }

    /// Returns all valid links and sessions by slot.
    pub(super) fn all(state: &State, now: WallSeconds) -> BTreeMap<String, Self> {
        let slots = state.stored().filter(|(name, _)| name.kind == StoredKind::Dashboard);
        let valid = |slot: &String| Some((slot.clone(), Self::at(state, slot, now)?));
        slots.filter_map(|(name, _)| valid(&name.name)).collect()
    }
}
