//! Types for webhooks, which make the cluster poll a repository at once: `muster git webhook`.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::StoredChanged;

/// `muster git webhook create`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookRequest {
    /// URL of the repository, as in the settings.
    pub url: String,
    /// TCP port on which every host receives the webhook.
    pub port: u16,
}

/// A webhook, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookView {
    /// URL of the repository.
    pub url: String,
    /// Where to send the webhook: a floating address, or else the responding host. All hosts use the same port and
    /// path.
    pub endpoint: String,
    /// Time of the last authentic request in seconds since 1970.
    pub received: Option<u64>,
}

/// Response to a [`WebhookRequest`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewWebhook {
    /// The webhook.
    #[serde(flatten)]
    pub webhook: WebhookView,
    /// The secret for the Git server.
    pub secret: String,
    /// Where the webhook is stored.
    #[serde(flatten)]
    pub stored: StoredChanged,
}

impl fmt::Debug for NewWebhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep the secret out of logs.
        f.debug_struct("NewWebhook").field("webhook", &self.webhook).finish_non_exhaustive()
    }
}
