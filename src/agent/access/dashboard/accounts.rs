//! The provider for single sign-on and its accounts, as the cluster stores them, and who may sign in as whom. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use muster_api::{AccountView, ApiError, forbidden};
use muster_dashboard::secret;
use muster_logic::state::State;
use muster_model::{Role, StoredKind, StoredName};
use muster_oidc::Identity;

/// Stored name of the provider, and the prefix of the stored names of accounts.
const NAME: &str = "oidc";
/// Number of digits of a hash in a name.
const KEY_DIGITS: usize = 32;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Provider {
    pub(super) issuer: String,
    pub(super) client_id: String,
    pub(super) client_secret: Option<String>,
    pub(super) groups: BTreeMap<String, Role>,
    /// Random text that changes with these settings, which ends all sessions from single sign-on.
    pub(super) epoch: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Account {
    pub(super) issuer: String,
    #[serde(flatten)]
    pub(super) shown: AccountView,
    /// Random text that changes with the account, which ends its sessions.
    pub(super) epoch: String,
}

/// Older agents pass on objects of this kind, and only read them by name.
fn stored_name(name: &str) -> StoredName {
    StoredName::new(StoredKind::Backup, name)
}

impl Provider {
    pub(super) fn name() -> StoredName {
        stored_name(NAME)
    }

    pub(super) fn of(state: &State) -> Option<Self> {
        state.stored_json(&Self::name())
    }

    pub(super) fn account(&self, state: &State, subject: &str) -> Option<Account> {
        state.stored_json(&account_name(&self.issuer, subject))
    }

    /// Returns the role with which an account signs in. `known` is what is stored about it.
    pub(super) fn role(
        &self,
        identity: &Identity,
        known: Option<&Account>,
    ) -> Result<Role, ApiError> {
        let refuse = |problem: &str| not_allowed(identity, problem);
        if known.is_some_and(|account| account.shown.blocked) {
            return Err(refuse("was revoked"));
        }
        let of_groups = identity.groups.iter().filter_map(|group| self.groups.get(group)).max();
        let role = known.and_then(|account| account.shown.role).or(of_groups.copied());
        role.ok_or_else(|| refuse("may not sign in"))
    }
}

impl Account {
    pub(super) fn new(issuer: &str, shown: AccountView) -> Self {
        Self { issuer: issuer.to_owned(), shown, epoch: secret::create() }
    }

    /// Returns a blocked account of no provider, if a member of a group could otherwise take the name of a person who
    /// has been removed.
    pub(super) fn placeholder(state: &State, name: &str) -> Option<Self> {
        Provider::of(state).filter(|provider| !provider.groups.is_empty())?;
        let (name, subject, added_by) = (name.to_owned(), name.to_owned(), String::new());
        let is_free = Self::all(state).iter().all(|account| account.shown.name != name);
        let shown = AccountView { name, subject, role: None, added_by, blocked: true };
        is_free.then(|| Self::new("", shown))
    }

    pub(super) fn name(&self) -> StoredName {
        account_name(&self.issuer, &self.shown.subject)
    }

    /// Returns the accounts of all providers that the cluster has had.
    pub(super) fn all(state: &State) -> Vec<Self> {
        let is_account = |name: &&StoredName| {
            name.kind == StoredKind::Backup
                && name.name.split_once('.').is_some_and(|it| it.0 == NAME)
        };
        let names = state.stored().map(|(name, _)| name).filter(is_account);
        names.filter_map(|name| state.stored_json(name)).collect()
    }

    /// Returns what a session of this account remembers.
    pub(super) fn stamp(&self, provider: &Provider) -> String {
        format!("{} {} {}", self.name().name, self.epoch, provider.epoch)
    }
}

fn account_name(issuer: &str, subject: &str) -> StoredName {
    let hash = secret::hash(&format!("{issuer}\n{subject}"));
    stored_name(&format!("{NAME}.{}", &hash[..KEY_DIGITS]))
}

/// Returns true if a person may sign in through a provider.
pub(crate) fn has_account(state: &State, name: &str) -> bool {
    Account::all(state).iter().any(|it| it.shown.name == name && !it.shown.blocked)
}

/// Returns true unless the account or the provider has changed since a session began.
pub(super) fn is_current(state: &State, stamp: &str) -> bool {
    let name = stored_name(stamp.split(' ').next().unwrap_or_default());
    let found = state.stored_json::<Account>(&name).zip(Provider::of(state));
    found.is_some_and(|(account, provider)| account.stamp(&provider) == stamp)
}

/// Returns the error for an account that the provider has confirmed.
pub(super) fn not_allowed(identity: &Identity, problem: &str) -> ApiError {
    let subject = identity.subject.escape_debug();
    forbidden(format!("the account with the subject `{subject}` {problem}")).hint(format!(
        "ask an operator to allow it under People, or with `muster dashboard allow NAME {subject}`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_role_comes_before_the_highest_of_the_groups() {
        let groups = [("ops".to_owned(), Role::Operator), ("all".to_owned(), Role::Viewer)].into();
        let (issuer, client_id, epoch) = Default::default();
        let provider = Provider { issuer, client_id, client_secret: None, groups, epoch };
        let account = |role, blocked| {
            let (name, subject, added_by) = Default::default();
            Some(Account::new("", AccountView { name, subject, role, added_by, blocked }))
        };
        for (groups, known, expected) in [
            (&[][..], None, None),
            (&["other"], None, None),
            (&["all", "ops"], None, Some(Role::Operator)),
            (&["all"], account(None, false), Some(Role::Viewer)),
            (&[], account(None, false), None),
            (&["ops"], account(Some(Role::Member), false), Some(Role::Member)),
            (&["ops"], account(None, true), None),
            (&["ops"], account(Some(Role::Member), true), None),
        ] {
            let groups = groups.iter().map(|group| (*group).to_owned()).collect();
            let identity = Identity { subject: "1".to_owned(), username: None, groups };
            assert_eq!(
                provider.role(&identity, known.as_ref()).ok(),
                expected,
                "{identity:?} {known:?}"
            );
        }
    }
}
