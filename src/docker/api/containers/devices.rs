//! Converts a container's assigned devices into Docker's format. Pure.

use bollard::models::{DeviceMapping, DeviceRequest as DockerRequest, HostConfig};

use super::convert::hash_map;
use muster_model::{DeviceAccess, DeviceRequest, HostDevice};

/// Docker's driver for the Container Device Interface.
const CDI: &str = "cdi";

/// Adds the assigned devices to `config`, by the request that they fulfil.
pub(in crate::api) fn add_devices(
    config: &mut HostConfig,
    devices: &[(DeviceRequest, Vec<HostDevice>)],
) {
    for (request, devices) in devices {
        let mut wanted: Vec<DockerRequest> = Vec::new();
        for device in devices {
            match &device.by {
                DeviceAccess::Driver(driver) => {
                    request_device(&mut wanted, driver, &device.id, request)
                }
                DeviceAccess::Cdi(name) => request_device(&mut wanted, CDI, name, request),
                DeviceAccess::Nodes { paths, groups } => {
                    let node = |path: &String| DeviceMapping {
                        path_on_host: Some(path.clone()),
                        path_in_container: Some(path.clone()),
                        cgroup_permissions: Some("rwm".to_owned()),
                    };
                    let all = config.devices.get_or_insert_default();
                    // Several GPUs can share a device node.
                    let new = paths.iter().map(node).filter(|mapping| !all.contains(mapping));
                    let new: Vec<DeviceMapping> = new.collect();
                    all.extend(new);
                    let known = config.group_add.get_or_insert_default();
                    let groups = groups.iter().map(u32::to_string);
                    let new: Vec<String> = groups.filter(|one| !known.contains(one)).collect();
                    known.extend(new);
                }
            }
        }
        if !wanted.is_empty() {
            config.device_requests.get_or_insert_default().extend(wanted);
        }
    }
    // Docker distinguishes between an empty list and a missing one.
    config.group_add = config.group_add.take().filter(|groups| !groups.is_empty());
}

/// Adds a device to the request for a driver.
fn request_device(
    wanted: &mut Vec<DockerRequest>,
    driver: &str,
    id: &str,
    request: &DeviceRequest,
) {
    let known = wanted.iter_mut().find(|request| request.driver.as_deref() == Some(driver));
    if let Some(ids) = known.and_then(|request| request.device_ids.as_mut()) {
        ids.push(id.to_owned());
        return;
    }
    let is_cdi = driver == CDI;
    wanted.push(DockerRequest {
        driver: Some(driver.to_owned()),
        count: None,
        device_ids: Some(vec![id.to_owned()]),
        // Docker expects a list of alternatives, each of which is a list of capabilities.
        capabilities: (!is_cdi).then(|| vec![request.capabilities.iter().cloned().collect()]),
        options: (!is_cdi && !request.options.is_empty()).then(|| hash_map(&request.options)),
    });
}
