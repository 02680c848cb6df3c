//! Requests to Docker, for the tests of this crate and others.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde_json::Value;

use super::containers::convert::create_body;
use super::session::ApiVersion;
use crate::CreateContainer;
use muster_model::{
    ContainerSpec, DeviceAccess, DeviceRequest, Generation, HostDevice, MountSource, ReplicaId,
};

/// API version of a recent daemon.
pub(super) const RECENT_API: ApiVersion = ApiVersion::minor(53);

/// Returns the spec of a container with the image `web:1`.
pub(super) fn spec() -> ContainerSpec {
    ContainerSpec { image: "web:1".to_owned(), ..ContainerSpec::default() }
}

/// Returns a request for replica 2 of `web`.
pub(super) fn replica_request(spec: ContainerSpec) -> CreateContainer {
    CreateContainer {
        name: "shop-web-2".to_owned(),
        replica: ReplicaId { app: "shop".into(), service: "web".into(), index: 2 },
        generation: Generation(7),
        revision: "rev".to_owned(),
        spec_hash: "hash".to_owned(),
        cluster: "c1".to_owned(),
        spec,
        volumes: BTreeMap::from([("data".to_owned(), "shop_data".to_owned())]),
        networks: vec!["shop_front".to_owned(), "shop_back".to_owned()],
        resolver: Some(Ipv4Addr::new(10, 210, 1, 1)),
        ..crate::fake::web()
    }
}

/// Returns the body sent to Docker.
pub(super) fn body(container: &CreateContainer, api: ApiVersion) -> Value {
    serde_json::to_value(create_body(container, api).expect("it can be mapped"))
        .expect("it is JSON")
}

/// Returns the device options sent to Docker.
pub fn devices_of(devices: Vec<(DeviceRequest, Vec<HostDevice>)>) -> Value {
    let mut body = body(&CreateContainer { devices, ..replica_request(spec()) }, RECENT_API);
    body["HostConfig"].take()
}

/// Returns the body of the create call for a spec with a recent daemon.
pub fn body_of(spec: ContainerSpec) -> Value {
    let volumes = spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Volume { name, .. } => Some((name.clone(), format!("shop_{name}"))),
        MountSource::Bind { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => None,
    });
    let volumes = volumes.collect();
    let gpu = HostDevice {
        id: "GPU-1".to_owned(),
        names: Vec::new(),
        driver: "nvidia".to_owned(),
        class: "gpu".to_owned(),
        model: None,
        by: DeviceAccess::Driver("nvidia".to_owned()),
    };
    let requests = spec.device_requests.iter();
    let devices = requests.map(|request| (request.clone(), vec![gpu.clone()])).collect();
    body(
        &CreateContainer { networks: Vec::new(), volumes, devices, ..replica_request(spec) },
        RECENT_API,
    )
}
