//! Webhooks of Git servers. An authentic request only makes the cluster poll the repository: its content is never
//! parsed, so neither a replay nor a stolen secret can choose what is deployed.
//!
//! This file has what the cluster stores. [`listener`] receives the requests, and `signature` authenticates them.

pub mod listener;
mod signature;

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use crate::records::{self, read_object};
use muster_api::WebhookView;
use muster_logic::state::State;
use muster_model::{StoredKind, StoredName, WallSeconds, sha256_hex};

/// Start of a secret. GitLab requires this form of a signing token, and the others accept any text.
const SECRET_PREFIX: &str = "whsec_";
/// End of the names of stored webhooks. Names with a dot are not apps, even for older hosts.
const SUFFIX: &str = ".hook";

/// The webhook of a repository. Every host receives it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    /// URL of the repository.
    pub url: String,
    /// The TCP port.
    pub port: u16,
    /// The secret that the Git server has.
    pub secret: String,
}

impl fmt::Debug for Webhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep the secret out of logs.
        f.debug_struct("Webhook").field("url", &self.url).finish_non_exhaustive()
    }
}

/// The last authentic request for a repository. The polling hosts notice when it changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Push {
    /// Differs for each request, whichever hosts receive them.
    pub nonce: u64,
    /// When it arrived.
    pub at: WallSeconds,
}

impl Push {
    /// Creates the record of a request.
    pub fn new(at: WallSeconds) -> Self {
        Self { nonce: rand::random(), at }
    }

    /// Returns the name under which it is stored.
    pub fn stored_name(url: &str) -> StoredName {
        StoredName::new(StoredKind::Git, &format!("{}.push", id(url)))
    }

    /// Returns the last one for a repository.
    pub fn last(state: &State, url: &str) -> Option<Self> {
        read_object(state, &Self::stored_name(url))
    }
}

fn id(url: &str) -> String {
    sha256_hex(url.as_bytes())[..16].to_owned()
}

impl Webhook {
    /// Creates a webhook with a random secret.
    pub fn new(url: String, port: u16) -> Self {
        Self {
            url,
            port,
            secret: format!("{SECRET_PREFIX}{}", BASE64.encode(&rand::random::<[u8; 32]>())),
        }
    }

    /// Returns the name under which the webhook of a repository is stored.
    pub fn stored_name(url: &str) -> StoredName {
        StoredName::new(StoredKind::Git, &format!("{}{SUFFIX}", id(url)))
    }

    /// Returns all webhooks.
    pub fn all(state: &State) -> Vec<Self> {
        let names = state.stored().map(|(name, _)| name);
        let names =
            names.filter(|name| name.kind == StoredKind::Git && name.name.ends_with(SUFFIX));
        names.filter_map(|name| read_object(state, name)).collect()
    }

    /// Returns the webhooks of repositories that are followed. Only their ports are open.
    pub fn active(state: &State) -> Vec<Self> {
        let mut all = Self::all(state);
        if !all.is_empty() {
            let polled = records::polled(state);
            all.retain(|hook| polled.iter().any(|one| one.tracked.source.settings.url == hook.url));
        }
        all
    }

    fn path(&self) -> String {
        format!("/hooks/{}", id(&self.url))
    }

    /// Returns the view for a host with this address.
    pub fn view(&self, state: &State, address: IpAddr) -> WebhookView {
        WebhookView {
            url: self.url.clone(),
            endpoint: format!("http://{}{}", SocketAddr::new(address, self.port), self.path()),
            received: Push::last(state, &self.url).map(|push| push.at.0),
        }
    }
}
