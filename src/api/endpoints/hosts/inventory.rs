//! API types for devices and generic resources of hosts.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use muster_model::ReplicaId;

/// Devices and generic resources of a host with their reservations.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "NodeInventory")]
pub struct InventoryView {
    /// Devices that are assigned exclusively.
    pub devices: Vec<DeviceView>,
    /// Generic resources by kind.
    pub resources: BTreeMap<String, Reserved>,
}

impl InventoryView {
    /// Returns true if there are none.
    pub fn is_empty(&self) -> bool {
        self.devices.is_empty() && self.resources.is_empty()
    }
}

/// A device that is assigned to one replica at a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "NodeDevice")]
pub struct DeviceView {
    /// Its id for `device_ids` in Compose files.
    pub id: String,
    /// Vendor such as `nvidia`, `amd` or `intel`.
    pub driver: String,
    /// Type such as `gpu`.
    pub class: String,
    /// Model name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// The replica to which it is assigned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_by: Option<ReplicaId>,
}

/// Reservations of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct Reserved {
    /// Reserved amount.
    pub reserved: u64,
    /// Total amount.
    pub all: u64,
}
