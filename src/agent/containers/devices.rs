//! Finds devices that can be assigned exclusively: NVIDIA, AMD and Intel GPUs, and devices in files of the Container
//! Device Interface (CDI). Read-only. Paths are relative to a root folder, which is `/` except in tests.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde_json::Value;

use muster_compose::print::yaml_documents;
use muster_docker::Offers;
use muster_model::{DeviceAccess, HostDevice};

/// Folder of NVIDIA's driver, with a subfolder per GPU named by PCI address.
const NVIDIA_FOLDER: &str = "proc/driver/nvidia/gpus";
/// Programs that Docker's NVIDIA driver uses if no runtime of that name is configured.
const NVIDIA_HOOKS: [&str; 2] =
    ["usr/bin/nvidia-container-runtime-hook", "usr/local/bin/nvidia-container-runtime-hook"];
/// Default folders of CDI files.
const CDI_FOLDERS: [&str; 2] = ["/etc/cdi", "/var/run/cdi"];
/// Maximum size of a CDI file. Real ones are a few KiB.
const CDI_BYTES_MAX: u64 = 1 << 20;
/// Vendors by PCI id, and the additional device node for compute workloads.
const VENDORS: [(&str, &str, Option<&str>); 2] =
    [("0x1002", "amd", Some("/dev/kfd")), ("0x8086", "intel", None)];

/// Returns the devices that this host's engine can assign, GPUs first.
pub(crate) fn find(root: &Path, offers: &Offers) -> Vec<HostDevice> {
    let mut cdi = cdi_names(root, offers);
    let mut devices = nvidia_gpus(root, offers, &mut cdi);
    devices.extend(drm_gpus(root));
    // `all` stands for the other devices, and GPUs of these vendors are already found through their nodes.
    let known: BTreeSet<String> =
        devices.iter().map(|device| format!("{}.com/gpu", device.driver)).collect();
    let others = cdi.into_iter().filter_map(|name| {
        let (kind, device) = name.split_once('=')?;
        let (vendor, class) = kind.split_once('/')?;
        (device != "all" && !known.contains(kind)).then(|| HostDevice {
            names: vec![device.to_owned()],
            driver: vendor.trim_end_matches(".com").to_owned(),
            class: class.to_owned(),
            model: None,
            by: DeviceAccess::Cdi(name.clone()),
            id: name.clone(),
        })
    });
    devices.extend(others);
    devices
}

/// Returns the NVIDIA GPUs that Docker can assign, through its own driver or CDI. Removes their names from `cdi`.
fn nvidia_gpus(root: &Path, offers: &Offers, cdi: &mut BTreeSet<String>) -> Vec<HostDevice> {
    let has_driver = offers.runtimes.contains("nvidia")
        || NVIDIA_HOOKS.iter().any(|hook| root.join(hook).exists());
    let mut found = Vec::new();
    // NVIDIA's tools number GPUs in PCI address order, which can differ from minor number order.
    for (index, folder) in entries(&root.join(NVIDIA_FOLDER)).into_iter().enumerate() {
        let Ok(text) = fs::read_to_string(folder.join("information")) else { continue };
        let lines = text.lines().filter_map(|line| line.split_once(':'));
        let fields: BTreeMap<&str, &str> =
            lines.map(|(key, value)| (key.trim(), value.trim())).collect();
        let minor = fields.get("Device Minor").and_then(|minor| minor.parse::<u32>().ok());
        let Some(minor) = minor else { continue };
        if !root.join(format!("dev/nvidia{minor}")).exists() {
            continue;
        }
        let bus = folder.file_name().map(|name| name.to_string_lossy().into_owned());
        let uuid = fields.get("GPU UUID").filter(|uuid| uuid.starts_with("GPU-"));
        let number = index.to_string();
        let id = uuid.map_or_else(|| number.clone(), |uuid| (*uuid).to_owned());
        let in_cdi = [&id, &number].map(|name| format!("nvidia.com/gpu={name}")).into_iter();
        let in_cdi: Vec<String> = in_cdi.filter(|name| cdi.remove(name)).collect();
        let by = match in_cdi.first() {
            _ if has_driver => DeviceAccess::Driver("nvidia".to_owned()),
            Some(name) => DeviceAccess::Cdi(name.clone()),
            None => {
                tracing::debug!(
                    gpu = id,
                    "Docker cannot assign it: there is neither an NVIDIA runtime nor a CDI file"
                );
                continue;
            }
        };
        let names = [number].into_iter().chain(bus).chain(in_cdi).filter(|name| *name != id);
        found.push(HostDevice {
            names: names.collect(),
            driver: "nvidia".to_owned(),
            class: "gpu".to_owned(),
            model: fields.get("Model").map(|model| (*model).to_owned()),
            by,
            id,
        });
    }
    found
}

/// Returns AMD and Intel GPUs: render nodes with the other nodes of the same device.
fn drm_gpus(root: &Path) -> Vec<HostDevice> {
    let mut found = Vec::new();
    for node in entries(&root.join("dev/dri")) {
        let Some(name) = node.file_name().and_then(|name| name.to_str()) else { continue };
        if !name.starts_with("renderD") {
            continue;
        }
        let device = root.join("sys/class/drm").join(name).join("device");
        let vendor = fs::read_to_string(device.join("vendor")).unwrap_or_default();
        let vendor = VENDORS.iter().find(|(number, ..)| *number == vendor.trim());
        let Some((_, driver, compute)) = vendor else { continue };
        let cards = entries(&device.join("drm")).into_iter();
        let cards = cards.filter_map(|card| Some(card.file_name()?.to_str()?.to_owned()));
        let cards = cards.filter(|card| card.starts_with("card") && !card.contains('-'));
        let compute = compute.map(str::to_owned);
        let paths = [format!("/dev/dri/{name}")].into_iter();
        let paths = paths.chain(cards.map(|card| format!("/dev/dri/{card}"))).chain(compute);
        let below = |path: &str| root.join(path.trim_start_matches('/'));
        let paths: Vec<String> = paths.filter(|path| below(path).exists()).collect();
        let groups = paths.iter().filter_map(|path| Some(fs::metadata(below(path)).ok()?.gid()));
        // The last component of the link's target is the PCI address.
        let bus = fs::canonicalize(&device).ok();
        let bus = bus.and_then(|bus| Some(bus.file_name()?.to_string_lossy().into_owned()));
        let product = fs::read_to_string(device.join("product_name")).ok();
        found.push(HostDevice {
            id: name.to_owned(),
            names: [format!("/dev/dri/{name}")].into_iter().chain(bus).collect(),
            driver: (*driver).to_owned(),
            class: "gpu".to_owned(),
            model: product.map(|text| text.trim().to_owned()).filter(|text| !text.is_empty()),
            // Root can open them without additional groups.
            by: DeviceAccess::Nodes { groups: groups.filter(|group| *group != 0).collect(), paths },
        });
    }
    found
}

/// Returns every device name in CDI files, or none if the engine does not support CDI.
fn cdi_names(root: &Path, offers: &Offers) -> BTreeSet<String> {
    if !offers.cdi_devices.is_empty() {
        return offers.cdi_devices.clone();
    }
    if offers.cdi_folders.is_empty() {
        return BTreeSet::new();
    }
    let usual = CDI_FOLDERS.iter().map(PathBuf::from);
    let folders: BTreeSet<PathBuf> = offers.cdi_folders.iter().cloned().chain(usual).collect();
    let mut names = BTreeSet::new();
    for folder in folders {
        for file in entries(&root.join(folder.strip_prefix("/").unwrap_or(&folder))) {
            let extension = file.extension().and_then(|extension| extension.to_str());
            let is_spec = matches!(extension, Some("json" | "yaml" | "yml"));
            let is_small =
                fs::metadata(&file).is_ok_and(|metadata| metadata.len() <= CDI_BYTES_MAX);
            if !is_spec || !is_small {
                continue;
            }
            // JSON is valid YAML.
            let text = fs::read_to_string(&file).unwrap_or_default();
            match yaml_documents(&text) {
                Ok(documents) => names.extend(documents.iter().flat_map(names_in)),
                Err(error) => tracing::debug!(file = %file.display(), error, "no CDI file"),
            }
        }
    }
    names
}

fn names_in(spec: &Value) -> Vec<String> {
    let Some(kind) = spec["kind"].as_str() else { return Vec::new() };
    let devices = spec["devices"].as_array().into_iter().flatten();
    let name = |device: &Value| {
        let name = device["name"].as_str().map(str::to_owned);
        // YAML parses an unquoted number as an integer.
        name.or_else(|| device["name"].as_u64().map(|number| number.to_string()))
    };
    devices.filter_map(name).map(|name| format!("{kind}={name}")).collect()
}

/// Returns the sorted entries of a folder, or none if it cannot be read.
fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut entries: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    entries.sort();
    entries
}

#[cfg(test)]
mod tests;
