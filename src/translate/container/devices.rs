//! Devices and generic resources that are reserved for a replica.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::scope::Scope;
use muster_compose::project::{DeployResource, DeviceRequest as Asked, Service};
use muster_model::{DeviceRequest, DeviceShare};

/// Key of generic resources.
const GENERIC_RESOURCES_KEY: &str = "deploy.resources.reservations.generic_resources";
/// Capability that `gpus` implies.
const GPU: &str = "gpu";

fn reserved(service: &Service) -> Option<&DeployResource> {
    service.deploy.as_ref().and_then(|deploy| deploy.resources.reservations.as_ref())
}

/// Returns the devices requested by `gpus` and by reservations.
pub(crate) fn requests(service: &Service) -> Vec<DeviceRequest> {
    let gpus = service.other.get("gpus").and_then(Value::as_array).into_iter().flatten();
    // The loader has validated the requests.
    let gpus = gpus.filter_map(|device| serde_json::from_value::<Asked>(device.clone()).ok());
    let gpus = gpus.map(|device| {
        let mut request = request(&device);
        request.capabilities.insert(GPU.to_owned());
        request
    });
    let reserved = reserved(service).into_iter().flat_map(|reserved| &reserved.devices);
    gpus.chain(reserved.map(request)).collect()
}

fn request(device: &Asked) -> DeviceRequest {
    DeviceRequest {
        share: share(device),
        capabilities: device.capabilities.iter().cloned().collect::<BTreeSet<_>>(),
        driver: device.driver.clone().filter(|driver| !driver.is_empty()),
        options: device.options.clone(),
    }
}

/// The loader sets the count to -1 if the file has none.
fn share(device: &Asked) -> DeviceShare {
    let is_all = |id: &String| id == "all" || id.ends_with("=all");
    match device.count {
        _ if device.device_ids.iter().any(is_all) => DeviceShare::All,
        _ if !device.device_ids.is_empty() => DeviceShare::These(device.device_ids.clone()),
        // A number that no host has is reported by the plan.
        Some(count @ 0..) => DeviceShare::Count(u32::try_from(count).unwrap_or(u32::MAX)),
        Some(_) | None => DeviceShare::All,
    }
}

/// Returns the reserved generic resources by kind.
pub(crate) fn resources(scope: &mut Scope<'_>) -> BTreeMap<String, u64> {
    let mut all: BTreeMap<String, u64> = BTreeMap::new();
    let service = scope.service;
    for value in reserved(service).into_iter().flat_map(|reserved| &reserved.generic_resources) {
        let spec = &value["discrete_resource_spec"];
        let amount = spec["value"].as_u64().or_else(|| spec["value"].as_str()?.parse().ok());
        match (spec["kind"].as_str().filter(|kind| !kind.is_empty()), amount) {
            (Some(kind), Some(amount)) => {
                let sum = all.entry(kind.to_owned()).or_default();
                *sum = sum.saturating_add(amount);
            }
            _ => {
                let reason = format!("`{value}` has no valid `kind` and `value`");
                let remedy =
                    "use something like `discrete_resource_spec: {kind: zigbee, value: 1}`";
                scope.refused(GENERIC_RESOURCES_KEY, reason, remedy);
            }
        }
    }
    all
}
