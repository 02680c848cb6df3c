//! GPUs and generic resources of a host, with their reservations. Pure.

use muster_api::{DeviceView, InventoryView, Reserved};
use muster_logic::placement::schedule::Load;
use muster_logic::view::{ClusterView, HostView};
use muster_model::{HostDevice, HostId};

/// Returns the devices and resources of a host, and the replicas that reserve them.
pub(super) fn inventory(
    view: &ClusterView<'_>,
    load: &Load,
    id: &HostId,
    host: &HostView<'_>,
) -> InventoryView {
    let occupant = |device: &HostDevice| {
        let all = view.plans.values().flat_map(|plan| &plan.assignments);
        let mut on_host = all.filter(|a| a.host == *id);
        let occupant = on_host.find(|a| a.devices.iter().flatten().any(|held| *held == device.id));
        occupant.map(|assignment| assignment.replica.clone())
    };
    let devices = host.facts.inventory.devices.iter().map(|device| DeviceView {
        id: device.id.clone(),
        driver: device.driver.clone(),
        class: device.class.clone(),
        model: device.model.clone(),
        held_by: occupant(device),
    });
    let resources = host.resources().into_iter();
    let resources = resources.map(|(kind, all)| {
        (kind.to_owned(), Reserved { reserved: load.reserved_of(id, kind), all })
    });
    InventoryView { devices: devices.collect(), resources: resources.collect() }
}
