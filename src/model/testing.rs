//! Hosts, deployments and revisions for tests.

#![allow(clippy::unwrap_used, reason = "these are test fixtures")]

use std::collections::{BTreeMap, BTreeSet};

use crate::*;

/// Returns the id of host `n`.
pub fn host(n: usize) -> HostId {
    HostId::new(format!("h{n}"))
}

/// Returns the properties of host `n`: four CPUs, 8 GiB, and no replicas.
pub fn facts(n: usize) -> HostFacts {
    let address = format!("10.0.0.{n}:7400").parse().unwrap();
    let subnet = format!("10.{}.{}.0/20", 208 + n / 16, n % 16 * 16).parse().unwrap();
    HostFacts {
        capacity: Capacity { cpu_millis: 4000, memory: 8 << 30 },
        platform: "linux/amd64".to_owned(),
        engine_version: "20.10.24".to_owned(),
        // These hosts have no images. Tests of pulls enable `pulls_first`.
        pulls_first: false,
        ..HostFacts::new(format!("name{n}"), address, subnet)
    }
}

/// Name of the app in all clusters.
pub fn app() -> AppName {
    AppName::from("shop")
}

/// Returns a deployment with this many replicas on the default network.
pub fn deployment(image: &str, replicas: u32) -> Deployment {
    Deployment {
        replicas: Replicas::Count(replicas),
        container: ContainerSpec { image: image.to_owned(), ..ContainerSpec::default() },
        depends_on: BTreeMap::new(),
        restart: RestartPolicy::Always,
        placement: Placement::default(),
        update: UpdatePolicy::default(),
        ports: Vec::new(),
        networks: BTreeMap::from([(NetworkName::from("default"), Attachment::default())]),
        endpoint_mode: EndpointMode::Vip,
        name_servers: Vec::new(),
        affinity: Affinity::None,
        rollback: None,
        attempt: 0,
        checks: Checks::default(),
        order: None,
        joins: None,
        autoscale: None,
        vertical: None,
        life: Default::default(),
        gang: None,
        reload: None,
        backup: Default::default(),
        auto_update: Default::default(),
        held: None,
        request: None,
        container_name: None,
        routes: Vec::new(),
        middlewares: Default::default(),
    }
}

/// Creates a running container for a replica.
pub fn running(assignment: &Assignment) -> Container {
    let Assignment { replica, generation, spec_hash, .. } = assignment;
    Container {
        id: format!("{replica}"),
        name: replica.unique_name(*generation),
        replica: replica.clone(),
        generation: *generation,
        spec_hash: spec_hash.clone(),
        files: None,
        state: ContainerState::Running,
        health: Health::None,
        check: None,
        addresses: BTreeMap::new(),
        image: String::new(),
        started: 0,
        created: 0,
        ended: 0,
        was_stopped: false,
        joins: None,
        devices: BTreeSet::new(),
        step: None,
        farewell: None,
        limits: Limits::default(),
        exposes: None,
        lan: None,
        ipv6: BTreeMap::new(),
    }
}

/// Returns the mount of a named volume.
pub fn volume(name: &str) -> Mount {
    let source = MountSource::Volume { name: name.to_owned(), nocopy: false, subpath: None };
    Mount { target: format!("/{name}"), read_only: false, source }
}

/// Returns a bind mount.
pub fn bind(path: &str) -> Mount {
    let source = MountSource::Bind {
        path: path.to_owned(),
        create: false,
        propagation: None,
        recursive: None,
        selinux: None,
    };
    Mount { target: path.to_owned(), read_only: false, source }
}

/// Returns a revision with these deployments from host 1. Declares all volumes that they mount.
pub fn revision(sequence: u64, deployments: &[(&str, Deployment)]) -> Revision {
    let keys = deployments.iter().flat_map(|(_, deployment)| deployment.volumes());
    let volumes = keys.map(|key| {
        (key.to_owned(), VolumeSpec { name: format!("shop_{key}"), ..VolumeSpec::default() })
    });
    let networks = deployments.iter().flat_map(|(_, deployment)| deployment.networks.keys());
    let networks = networks.map(|network| {
        let name = format!("shop_{network}");
        (network.clone(), NetworkSpec { name, ..NetworkSpec::default() })
    });
    Revision {
        app: app(),
        sequence,
        parents: Vec::new(),
        intent: Intent::Run,
        volumes: volumes.collect(),
        networks: networks.collect(),
        jobs: BTreeMap::new(),
        deployments: deployments
            .iter()
            .map(|(name, deployment)| (ServiceName::from(*name), deployment.clone()))
            .collect(),
        data: Default::default(),
        origin: Origin {
            host: host(1),
            command: "up".to_owned(),
            at: WallSeconds(0),
            by: None,
            asked: None,
            snapshot: None,
        },
    }
}
