//! API for alerts, used by `muster notify`.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::access::Principal;
use super::{ApiError, StoredChanged};
use muster_model::{Channel, OpenAlert};

/// Channels for alerts.
#[async_trait]
pub trait Alerts: Send + Sync + 'static {
    /// Returns the channels, and the alerts that are not resolved.
    async fn alerts(&self) -> Result<AlertsView, ApiError>;
    /// Adds or replaces a channel. Stores it durably on min(2, live) hosts.
    async fn add_channel(
        &self,
        asker: &Principal,
        request: AddChannel,
    ) -> Result<StoredChanged, ApiError>;
    /// Removes a channel.
    async fn remove_channel(
        &self,
        asker: &Principal,
        name: &str,
    ) -> Result<StoredChanged, ApiError>;
    /// Sends a test message from the host that sends alerts.
    async fn test_channel(&self, name: &str) -> Result<ChannelTested, ApiError>;
}

/// Response to `muster notify ls`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AlertsView {
    /// The channels by name.
    pub channels: Vec<ChannelView>,
    /// Alerts that were sent and are not resolved, oldest first.
    pub open: Vec<OpenAlert>,
}

/// A channel, without credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelView {
    /// Its name.
    pub name: String,
    /// `webhook`, `ntfy`, `email` or `command`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The server, the recipients or the program.
    pub target: String,
    /// Delay before a problem is reported, in seconds.
    pub after_seconds: u64,
    /// Why the last attempt to send failed.
    pub failures: Vec<DeliveryFailure>,
}

/// Why a host cannot deliver alerts or logs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryFailure {
    /// Name of the host.
    pub host: String,
    /// The reason.
    pub reason: String,
}

/// `muster notify add`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddChannel {
    /// Its name.
    pub name: String,
    /// Its settings. Commands are only accepted from the host itself.
    #[serde(flatten)]
    pub channel: Channel,
    /// Only add it if a test message can be sent.
    #[serde(default)]
    pub test: bool,
}

/// Response to `muster notify test`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelTested {
    /// Name of the host that has sent the message.
    pub host: String,
}

/// A request about a channel or a log sink.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameRequest {
    /// Its name.
    pub name: String,
}
