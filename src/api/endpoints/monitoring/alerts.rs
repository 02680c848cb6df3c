//! API for alerts, used by `muster alert`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::CLUSTER_TIMEOUT;
use crate::{NameRequest, Principal, StoredChanged};
use muster_model::{Channel, HostResource, OpenAlert, Threshold};

endpoints! {
    /// Channels for alerts.
    pub trait Alerts {
        /// Returns the channels, and the alerts that are not resolved.
        fn alerts() -> AlertsView {
            GET "/v1/alerts", Look, timeout: CLUSTER_TIMEOUT;
        }
        /// Adds or replaces a channel. Stores it durably on min(2, live) hosts. A command requires the socket.
        fn add_channel(principal: &Principal, request: AddChannel) -> StoredChanged, unsupported: "send alerts" {
            POST "/v1/alerts/channels/add", Change, timeout: CLUSTER_TIMEOUT;
        }
        /// Removes a channel.
        fn remove_channel(principal: &Principal, name: &str) -> StoredChanged, unsupported: "send alerts" {
            POST "/v1/alerts/channels/remove", Change, timeout: CLUSTER_TIMEOUT, body: NameRequest;
        }
        /// Sends a test message from the host that sends alerts.
        fn test_channel(name: &str) -> ChannelTested, unsupported: "send alerts" {
            POST "/v1/alerts/channels/test", Change, timeout: CLUSTER_TIMEOUT, body: NameRequest;
        }
    }
}

/// Response to `muster alert ls`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct AlertsView {
    /// The channels by name.
    pub channels: Vec<ChannelView>,
    /// Alerts that were sent and are not resolved, oldest first.
    pub open: Vec<OpenAlert>,
    /// The thresholds of channels that set none. Empty if the agent is too old to have any.
    #[serde(default)]
    pub default_thresholds: BTreeMap<HostResource, Threshold>,
}

/// A channel, without credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChannelView {
    /// The channel's name.
    pub name: String,
    /// `webhook`, `ntfy`, `email`, `command` or `heartbeat`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The server, the recipients or the program.
    pub target: String,
    /// Delay before a problem is reported, in seconds.
    pub after_seconds: u64,
    /// The thresholds for the usage of hosts, including defaults.
    #[serde(default)]
    pub thresholds: BTreeMap<HostResource, Threshold>,
    /// Why the last attempt to send failed.
    pub failures: Vec<DeliveryFailure>,
}

/// Why a host cannot deliver alerts or logs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeliveryFailure {
    /// Name of the host.
    pub host: String,
    /// The reason.
    pub reason: String,
}

/// `muster alert add`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AddChannel {
    /// The channel's name.
    pub name: String,
    /// The channel's settings. Commands are only accepted from the host itself.
    #[serde(flatten)]
    pub channel: Channel,
    /// Only add the channel if a test message can be sent.
    #[serde(default)]
    pub test: bool,
}

/// Response to `muster alert test`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChannelTested {
    /// Name of the host that has sent the message.
    pub host: String,
}
