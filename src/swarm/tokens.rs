//! The issuer's list of tokens: hashed secrets, purpose, expiry and uses. The purpose is only stored here, so that the
//! client cannot choose it. A token is marked as used on disk before anybody is admitted with it.

mod issued;

use std::cell::LazyCell;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::issued::{DASHBOARD_ID, Dependencies, IssuedToken};
use super::audit::{Actor, Audit, Mutation};
use super::identity::Identity;
use super::random::random_bytes;
use super::store::{Durability, Store, StoreError, TOKENS, json};
use super::token::{Secret, Token, id_of};
use muster_model::{HostId, Role, WallSeconds};

/// How long used and expired tokens are kept, to explain why they are rejected.
const RETENTION_PERIOD: Duration = Duration::from_secs(7 * 24 * 3600);

/// Why a token is rejected.
#[derive(Debug, thiserror::Error)]
pub enum RedeemError {
    /// This host never issued it, or has deleted it.
    #[error("this token was not issued by the host it names")]
    Unknown,
    /// It was already used.
    #[error("this token was already used")]
    Used,
    /// It is for another purpose, and stays valid for that.
    #[error("this token is for {0}")]
    OtherPurpose(&'static str),
    /// It has expired.
    #[error("this token has expired")]
    Expired,
    /// An operator has revoked it.
    #[error("this token was revoked")]
    Revoked,
    /// It could not be marked as used, and stays valid.
    #[error("cannot mark the token as used")]
    Store(#[from] StoreError),
}

/// Lifetime of a token, and number of uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TokenLimits {
    /// Start of the `lifetime`.
    pub now: WallSeconds,
    /// Time until it expires.
    pub lifetime: Duration,
    /// Number of hosts that may join with it.
    pub uses: u32,
}

/// Purpose of a token.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// Lets hosts join.
    #[default]
    Host,
    /// Admits an operator.
    Operator(Invitation),
}

impl Purpose {
    /// Returns the text for messages.
    pub(super) fn describe(&self) -> &'static str {
        match self {
            Self::Host => "a host",
            Self::Operator(_) => "a person",
        }
    }
}

/// What a client requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TokenClaim {
    /// To join as a host.
    Host,
    /// To become an operator.
    Operator,
}

/// The operator that a token admits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// The operator's name.
    pub name: String,
    /// The operator's role.
    pub role: Role,
    /// Who created the invitation, as in the audit log.
    pub invited_by: String,
}

/// A stored token.
#[derive(Serialize, Deserialize)]
struct Entry {
    expires: WallSeconds,
    /// The host that used it, in the format before `users`.
    #[serde(default)]
    used_by: Option<HostId>,
    /// Number of hosts that may join with it; 0 once it is revoked, so that older versions reject it too.
    #[serde(default = "one")]
    uses: u32,
    /// Hosts that have joined with it.
    #[serde(default)]
    users: Vec<HostId>,
    /// Its purpose.
    #[serde(default)]
    purpose: Purpose,
    /// `None` if an older version stored it.
    #[serde(default)]
    creation: Option<Creation>,
}

/// How a token was created.
#[derive(Serialize, Deserialize)]
struct Creation {
    /// Who created it, as in the audit log.
    by: String,
    dependencies: Dependencies,
    /// The token's pin. It stops working when the CA is rotated.
    pin: [u8; 32],
    /// See [`Tokens::run`].
    run: u64,
}

fn one() -> u32 {
    1
}

impl Entry {
    fn uses_left(&self) -> u32 {
        let used = self.users.len() + usize::from(self.used_by.is_some());
        self.uses.saturating_sub(u32::try_from(used).unwrap_or(u32::MAX))
    }
}

/// The tokens of this host. Every call blocks on disk I/O.
#[derive(Debug, Clone)]
pub struct Tokens {
    store: Store,
    audit: Audit,
    /// Random number that differs after each start of the agent.
    run: u64,
    /// What new tokens end with.
    dependencies: Dependencies,
}

impl Tokens {
    /// Uses the tokens in `store`, and writes their use to `audit`.
    pub fn new(store: Store, audit: Audit) -> Self {
        let run = u64::from_ne_bytes(random_bytes());
        Self { store, audit, run, dependencies: Dependencies::default() }
    }

    /// Returns a handle whose new tokens have these dependencies.
    #[must_use]
    pub fn with_dependencies(&self, dependencies: Dependencies) -> Self {
        Self { dependencies, ..self.clone() }
    }

    /// Creates a token with which hosts can join at one of `addresses` of this host.
    ///
    /// # Errors
    ///
    /// If it cannot be written; then the token does not exist.
    pub fn issue(
        &self,
        identity: &Identity,
        addresses: Vec<SocketAddr>,
        terms: TokenLimits,
        by: &Actor,
    ) -> Result<Token, StoreError> {
        let what = format!("token create, for {}", terms.uses);
        self.create(identity, addresses, terms, Purpose::Host, what, by)
    }

    /// Creates a token that admits one operator. Ignores the uses in `terms`.
    ///
    /// # Errors
    ///
    /// If it cannot be written; then the token does not exist.
    pub fn invite(
        &self,
        identity: &Identity,
        addresses: Vec<SocketAddr>,
        terms: TokenLimits,
        invitation: Invitation,
        by: &Actor,
    ) -> Result<Token, StoreError> {
        let what = format!("operator create {}, {}", invitation.name, invitation.role);
        let terms = TokenLimits { uses: 1, ..terms };
        self.create(identity, addresses, terms, Purpose::Operator(invitation), what, by)
    }

    fn create(
        &self,
        identity: &Identity,
        addresses: Vec<SocketAddr>,
        terms: TokenLimits,
        purpose: Purpose,
        what: String,
        by: &Actor,
    ) -> Result<Token, StoreError> {
        let TokenLimits { now, lifetime, uses } = terms;
        let secret = Secret::random();
        let expires = WallSeconds(now.0.saturating_add(lifetime.as_secs()));
        let (dependencies, pin) = (self.dependencies.clone(), identity.pin());
        let creation = Some(Creation { by: by.who.clone(), dependencies, pin, run: self.run });
        let entry = Entry { expires, used_by: None, uses, users: Vec::new(), purpose, creation };
        self.store.transact(Durability::Synced, |change| {
            for (key, value) in change.scan(TOKENS)? {
                let until =
                    |entry: Entry| entry.expires.0.saturating_add(RETENTION_PERIOD.as_secs());
                // Keep fields written by a newer version.
                let kept: Result<Entry, _> = serde_json::from_slice(&value);
                if kept.is_ok_and(|kept| until(kept) <= now.0) {
                    change.batch.forget(TOKENS, &key);
                }
            }
            change.batch.put(TOKENS, secret.hash().as_str(), json(&entry));
            Ok(())
        })?;
        self.audit.record(
            now,
            Mutation {
                who: by.who.clone(),
                from: by.from.clone(),
                what: format!("{what}, valid for {} s", terms.lifetime.as_secs()),
                old: String::new(),
                new: id_of(&secret.hash()),
                result: "done".to_owned(),
            },
        );
        Ok(Token { addresses, pin, secret })
    }

    /// Returns the tokens that have uses left, have not expired, and belong to the CA with this pin.
    ///
    /// # Errors
    ///
    /// If they cannot be read.
    pub fn usable(&self, pin: [u8; 32], now: WallSeconds) -> Result<Vec<IssuedToken>, StoreError> {
        let is_usable = |entry: &Entry| {
            let is_current = entry.creation.as_ref().is_none_or(|creation| creation.pin == pin);
            is_current && entry.uses_left() > 0 && entry.expires > now
        };
        Ok(self.describe(self.find(is_usable)?))
    }

    /// Returns the tokens that a key has presented.
    ///
    /// # Errors
    ///
    /// If they cannot be read.
    pub fn used_by(&self, key: &HostId) -> Result<Vec<IssuedToken>, StoreError> {
        Ok(self.describe(self.find(|entry| entry.users.contains(key))?))
    }

    /// Revokes the token with this id and returns it, if this host has issued it.
    ///
    /// # Errors
    ///
    /// If it cannot be written; then the token stays valid.
    pub fn revoke(&self, id: &str) -> Result<Vec<IssuedToken>, StoreError> {
        let revoked = self.store.transact(Durability::Synced, |change| {
            let mut found = parse(change.scan(TOKENS)?);
            found.retain(|(hash, _)| id_of(hash) == id);
            for (hash, entry) in &mut found {
                entry.uses = 0;
                change.batch.put(TOKENS, hash, json(entry));
            }
            Ok(found)
        });
        Ok(self.describe(revoked?))
    }

    fn find(&self, is_wanted: impl Fn(&Entry) -> bool) -> Result<Vec<(String, Entry)>, StoreError> {
        let mut all = parse(self.store.transact(Durability::Synced, |change| change.scan(TOKENS))?);
        all.retain(|(_, entry)| is_wanted(entry));
        Ok(all)
    }

    fn describe(&self, entries: Vec<(String, Entry)>) -> Vec<IssuedToken> {
        // Older versions did not store who created a token for hosts, but they logged it.
        let log = LazyCell::new(|| self.audit.check(usize::MAX).map(|checked| checked.entries));
        let logged_creator = |id: &str| {
            let mut mutations = log.iter().flatten().map(|line| &line.mutation);
            mutations
                .find(|mutation| mutation.new == id)
                .map(|mutation| mutation.who.clone())
                .unwrap_or_default()
        };
        let describe = |(hash, entry): (String, Entry)| {
            let (id, uses_left) = (id_of(&hash), entry.uses_left());
            let Entry { expires, purpose, creation, .. } = entry;
            let is_since_start = creation.as_ref().map(|creation| creation.run == self.run);
            let inferred = |creator: String| (Dependencies::from_creator(&creator), creator);
            let (dependencies, created_by) = match (creation, &purpose) {
                (Some(Creation { by, dependencies, .. }), _) => (dependencies, by),
                (None, Purpose::Operator(invitation)) => inferred(invitation.invited_by.clone()),
                (None, Purpose::Host) => inferred(logged_creator(&id)),
            };
            IssuedToken {
                id,
                purpose,
                expires,
                uses_left,
                created_by,
                dependencies,
                is_since_start,
            }
        };
        entries.into_iter().map(describe).collect()
    }

    /// Uses a token for `host`, which connects from `from` and requests `claim`. Returns the token's purpose.
    ///
    /// # Errors
    ///
    /// If the token is rejected.
    pub(super) fn redeem(
        &self,
        secret: &Secret,
        claim: TokenClaim,
        host: &HostId,
        from: SocketAddr,
        now: WallSeconds,
    ) -> Result<Purpose, RedeemError> {
        let redeemed = self.consume(secret, claim, host, now);
        let result = match &redeemed {
            Ok(_) => "done".to_owned(),
            Err(error) => format!("refused: {error}"),
        };
        let mutation = Mutation {
            who: host.to_string(),
            from: from.to_string(),
            what: "token redeem".to_owned(),
            old: id_of(&secret.hash()),
            new: String::new(),
            result,
        };
        self.audit.record(now, mutation);
        redeemed
    }

    fn consume(
        &self,
        secret: &Secret,
        claim: TokenClaim,
        host: &HostId,
        now: WallSeconds,
    ) -> Result<Purpose, RedeemError> {
        let hash = secret.hash();
        self.store.transact(Durability::Synced, |change| {
            let kept = change.get(TOKENS, hash.as_str())?;
            let Some(mut entry) = kept.and_then(|v| serde_json::from_slice::<Entry>(&v).ok())
            else {
                return Ok(Err(RedeemError::Unknown));
            };
            match (claim, &entry.purpose) {
                (TokenClaim::Host, Purpose::Host)
                | (TokenClaim::Operator, Purpose::Operator(_)) => {}
                (TokenClaim::Host, Purpose::Operator(_))
                | (TokenClaim::Operator, Purpose::Host) => {
                    return Ok(Err(RedeemError::OtherPurpose(entry.purpose.describe())));
                }
            }
            if entry.uses == 0 {
                return Ok(Err(RedeemError::Revoked));
            }
            if entry.uses_left() == 0 {
                return Ok(Err(RedeemError::Used));
            }
            if entry.expires <= now {
                return Ok(Err(RedeemError::Expired));
            }
            entry.users.push(host.clone());
            change.batch.put(TOKENS, hash.as_str(), json(&entry));
            Ok(Ok(entry.purpose))
        })?
    }

    /// Reverts a use of a token for a host that was not admitted after all.
    ///
    /// # Errors
    ///
    /// If it cannot be written; then the token stays used.
    pub(super) fn refund(&self, secret: &Secret, host: &HostId) -> Result<(), StoreError> {
        let hash = secret.hash();
        self.store.transact(Durability::Synced, |change| {
            let kept = change.get(TOKENS, hash.as_str())?;
            let entry = kept.and_then(|v| serde_json::from_slice::<Entry>(&v).ok());
            if let Some(mut entry) = entry {
                entry.users.retain(|user| user != host);
                change.batch.put(TOKENS, hash.as_str(), json(&entry));
            }
            Ok(())
        })
    }
}

/// Returns the entries that this version can read, by the hash of their secret.
fn parse(rows: Vec<(String, Vec<u8>)>) -> Vec<(String, Entry)> {
    let parse = |(hash, value): (_, Vec<u8>)| Some((hash, serde_json::from_slice(&value).ok()?));
    rows.into_iter().filter_map(parse).collect()
}

#[cfg(test)]
mod tests;
