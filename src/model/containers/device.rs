//! Devices and generic resources of hosts, and requests for them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{LanNetwork, Protocol};

/// Prefix of host labels that declare a generic resource: `muster.resource.zigbee=1`.
pub const RESOURCE_LABEL: &str = "muster.resource.";

/// Capabilities that every GPU has besides `gpu`, as known to Docker's drivers.
const GPU_CAPABILITIES: [&str; 7] =
    ["compute", "compat32", "display", "graphics", "ngx", "utility", "video"];

/// Resources of a host besides CPU and memory.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    /// Devices that are assigned to one replica at a time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<HostDevice>,
    /// Generic resources configured in its engine (`node-generic-resources`), by kind.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub resources: BTreeMap<String, u64>,
    /// Labels of its engine, for `engine.labels.X`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub engine_labels: BTreeMap<String, String>,
    /// Whether its kernel cannot limit the number of processes of a container.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub no_pids_limit: bool,
    /// Recent CPU or memory load, whichever is higher, in quarters from 0 to 4.
    #[serde(skip_serializing_if = "is_idle")]
    pub busy: u8,
    /// Ports of the ingress, and host ports needed by replicas, that are used by programs outside of muster.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub taken_ports: BTreeSet<(u16, Protocol)>,
    /// The provider's program, if it is installed and may be used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provider: Option<String>,
    /// Its [paths in `/dev`](crate::is_reported_device); `None` if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device_paths: Option<BTreeSet<String>>,
    /// Network interfaces that can be the parent of a `macvlan` or `ipvlan` network.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub interfaces: BTreeSet<String>,
    /// Such networks that a user has created, by Docker name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub lans: BTreeMap<String, LanNetwork>,
}

impl Inventory {
    /// Returns true if there are none.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

fn is_idle(busy: &u8) -> bool {
    *busy == 0
}

/// A device of a host, such as a GPU.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostDevice {
    /// Its stable id: `GPU-<uuid>`, `renderD128` or `vendor.com/class=name`.
    pub id: String,
    /// Alternative names for `device_ids`: its index, PCI address or CDI name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// `nvidia`, `amd` or `intel`, or else the vendor in its name.
    pub driver: String,
    /// `gpu`, or else the class in its name.
    pub class: String,
    /// Model name, for users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// How a container gets access to it.
    pub by: DeviceAccess,
}

/// How a container gets access to a device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeviceAccess {
    /// Through Docker's device driver with this name, by id.
    Driver(String),
    /// Through the Container Device Interface, by this name.
    Cdi(String),
    /// Through device nodes in `/dev`.
    Nodes {
        /// Their paths.
        paths: Vec<String>,
        /// Groups with permission to open them.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        groups: BTreeSet<u32>,
    },
}

/// A device request of a container (`gpus`, `deploy.resources.reservations.devices`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceRequest {
    /// The number of devices, or specific ones.
    pub share: DeviceShare,
    /// Required capabilities of each device.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub capabilities: BTreeSet<String>,
    /// `nvidia`, `amd`, `intel` or `cdi`; `None` means any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub driver: Option<String>,
    /// Options for Docker's device driver.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
}

/// The number of devices, or specific ones.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeviceShare {
    /// Devices with these ids or names.
    These(Vec<String>),
    /// This many devices.
    Count(u32),
    /// All devices of the host, and at least one.
    All,
}

impl DeviceRequest {
    /// Returns true if a device matches the request, whether it is free or not.
    pub fn fits(&self, device: &HostDevice) -> bool {
        let driver = self.driver.as_deref();
        let is_driver = driver.is_none_or(|driver| match driver {
            "cdi" => device.cdi_name().is_some(),
            driver => device.driver == driver,
        });
        is_driver && self.capabilities.iter().all(|capability| device.has_capability(capability))
    }
}

impl HostDevice {
    /// Returns true if an entry of `device_ids` refers to the device.
    pub fn is_called(&self, word: &str) -> bool {
        self.id == word || self.names.iter().any(|name| name == word)
    }

    fn cdi_name(&self) -> Option<&str> {
        match &self.by {
            DeviceAccess::Cdi(name) => Some(name),
            DeviceAccess::Driver(_) | DeviceAccess::Nodes { .. } => None,
        }
    }

    fn has_capability(&self, capability: &str) -> bool {
        let is_gpu = self.class == "gpu";
        self.class == capability
            || self.driver == capability
            || is_gpu && GPU_CAPABILITIES.contains(&capability)
    }
}

/// Returns the resource and amount that a host label declares, or `None` for an ordinary label.
///
/// # Errors
///
/// An error message if the declaration is invalid.
pub fn declared_resource<'l>(key: &'l str, value: &str) -> Result<Option<(&'l str, u64)>, String> {
    let Some(kind) = key.strip_prefix(RESOURCE_LABEL) else { return Ok(None) };
    if kind.is_empty() {
        return Err(format!(
            "`{key}` does not name a resource; use a label such as `{RESOURCE_LABEL}zigbee=1`"
        ));
    }
    let amount = value.parse().map_err(|_| {
        format!("`{value}` is not a valid amount of `{kind}`; use a label such as `{key}=1`")
    })?;
    Ok(Some((kind, amount)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_label_parses_or_fails_with_the_reason() {
        assert_eq!(declared_resource("disk", "ssd"), Ok(None));
        assert_eq!(declared_resource("muster.resource.zigbee", "2"), Ok(Some(("zigbee", 2))));
        for (key, value) in [("muster.resource.", "1"), ("muster.resource.zigbee", "lots")] {
            assert!(declared_resource(key, value).is_err(), "{key}={value}");
        }
    }

    #[test]
    fn facts_from_older_agents_have_no_inventory() {
        let old: Inventory = serde_json::from_str("{}").unwrap();
        assert!(old.is_empty());
        assert_eq!(serde_json::to_string(&old).unwrap(), "{}");
    }
}
