//! Device files and LAN networks of this host, and the routes of containers on the LAN.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use crate::event_loop::core_handle::CoreHandle;
use muster_docker::dynamic::Engine;
use muster_model::{Container, Inventory, is_reported_device};
use muster_network::lan;

/// Maximum number of paths to gossip. A host with more is assumed to have every device.
const PATHS_MAX: usize = 2048;

/// Returns an inventory with only the device files, interfaces and LAN networks.
pub(super) async fn inventory(engine: Option<&dyn Engine>) -> Inventory {
    let Some(engine) = engine else { return Inventory::default() };
    let scan = || (device_paths(), lan::parent_interfaces());
    let (device_paths, interfaces) = tokio::task::spawn_blocking(scan).await.unwrap_or_default();
    let lans = engine.lan_networks().await.unwrap_or_default();
    Inventory { device_paths, interfaces, lans, ..Inventory::default() }
}

fn device_paths() -> Option<BTreeSet<String>> {
    let (mut paths, mut folders) = (BTreeSet::new(), vec![PathBuf::from("/dev")]);
    while let Some(folder) = folders.pop().filter(|_| paths.len() <= PATHS_MAX) {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let path = entry.path().to_string_lossy().into_owned();
            if is_reported_device(&path) {
                folders.extend(
                    entry.file_type().is_ok_and(|kind| kind.is_dir()).then(|| entry.path()),
                );
                paths.insert(path);
            }
        }
    }
    (paths.len() <= PATHS_MAX).then_some(paths)
}

/// Sets the routes of each container on the LAN once per start, before it counts as running.
#[derive(Debug, Default)]
pub(super) struct LanRouter {
    /// The containers whose routes are set.
    routed: Vec<Container>,
}

impl LanRouter {
    pub(super) async fn update(&mut self, containers: &[Container], core: &CoreHandle) {
        self.routed.retain(|routed| containers.contains(routed));
        for container in containers {
            let Some(routes) = container.lan.clone().filter(|_| !self.routed.contains(container))
            else {
                continue;
            };
            let Ok(pool) = core.query(|core| core.view().pool).await else { return };
            match tokio::task::spawn_blocking(move || lan::set_routes(&routes, pool)).await {
                Ok(Ok(())) => self.routed.push(container.clone()),
                result => tracing::warn!(container.name, ?result, "cannot set its routes"),
            }
        }
    }
}
