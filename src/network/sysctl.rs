//! Kernel settings that muster needs. Writes them only if they differ, and leaves other programs' devices unchanged.

use std::path::PathBuf;
use std::{fs, io};

use super::{NetworkError, is_internal};
use crate::subprocess;

const ON: &str = "1";

/// Whether frames within one of our bridges pass the nftables rules, so that replies between two of its containers are
/// translated back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BridgeFiltering {
    /// They pass the rules.
    Filtered,
    /// They bypass the rules: the source must be masqueraded, so that the reply comes back through this host.
    Unfiltered,
}

pub(super) fn enable_forwarding() -> Result<(), NetworkError> {
    set("net.ipv4.ip_forward", ON)
}

/// Enables IPv6 forwarding. Also keeps `devices` accepting router advertisements; otherwise this host would lose its
/// default route.
pub(super) fn enable_ipv6_forwarding<'d>(
    devices: impl Iterator<Item = &'d str>,
) -> Result<(), NetworkError> {
    let setting = |device: &str| format!("net.ipv6.conf.{}.accept_ra", device.replace('.', "/"));
    // Containers must not be able to announce themselves as routers.
    for setting in devices.filter(|device| !is_internal(device)).map(setting) {
        if fs::read_to_string(file(&setting)).is_ok_and(|value| value.trim() == ON) {
            set(&setting, "2")?;
        }
    }
    set("net.ipv6.conf.all.forwarding", ON)
}

/// Enables IPv6 on one of our devices.
pub(super) fn enable_ipv6(device: &str) -> Result<(), NetworkError> {
    set(&format!("net.ipv6.conf.{device}.disable_ipv6"), "0")
}

/// Returns true if the kernel has a setting.
pub(super) fn exists(setting: &str) -> bool {
    file(setting).exists()
}

/// Whether frames of all bridges pass the rules. The setting only exists once the kernel module is loaded.
const BRIDGE_FILTER: &str = "net.bridge.bridge-nf-call-iptables";
/// The same settings for other protocols.
const OTHER_BRIDGE_FILTERS: [&str; 2] =
    ["net.bridge.bridge-nf-call-ip6tables", "net.bridge.bridge-nf-call-arptables"];

/// Returns true if bridged frames can pass the rules. Our own bridges enable it individually (see
/// [`device`](super::device)).
pub(super) fn has_bridge_filter() -> BridgeFiltering {
    match exists(BRIDGE_FILTER) {
        true => BridgeFiltering::Filtered,
        false => BridgeFiltering::Unfiltered,
    }
}

/// Loads the kernel module that [`has_bridge_filter`] requires.
pub(super) async fn load_bridge_filter() {
    if let Err(error) = subprocess::run("modprobe", &["br_netfilter"], None).await {
        tracing::debug!(error = error.describe(), "frames on bridges cannot pass the rules");
        return;
    }
    // By default, the module enables filtering on every bridge. Virtual machines on other bridges would lose their
    // network, as Docker drops unknown packets.
    for setting in [BRIDGE_FILTER].iter().chain(&OTHER_BRIDGE_FILTERS) {
        if let Err(error) = set(setting, "0") {
            tracing::warn!(error = error.describe(), "other bridges may lose packets");
        }
    }
}

/// Accepts packets from `device` even if the route back uses another device. A container on several networks sends all
/// packets through one bridge, but is reachable through each of them. Some distributions, such as Red Hat's, drop such
/// packets by default.
pub(super) fn loosen_rp_filter(device: &str) -> Result<(), NetworkError> {
    const STRICT: u8 = 1;
    const LOOSE: &str = "2";
    let read = |interface: &str| {
        let text = fs::read_to_string(file(&format!("net.ipv4.conf.{interface}.rp_filter")));
        text.ok().and_then(|text| text.trim().parse::<u8>().ok())
    };
    let device = device.replace('.', "/");
    // The higher value takes effect.
    match read("all").max(read(&device)) {
        Some(STRICT) => set(&format!("net.ipv4.conf.{device}.rp_filter"), LOOSE),
        Some(_) | None => Ok(()),
    }
}

/// Makes the kernel consider a packet's mark when it checks the route back for `device`.
pub(super) fn enable_src_valid_mark(device: &str) -> Result<(), NetworkError> {
    set(&format!("net.ipv4.conf.{}.src_valid_mark", device.replace('.', "/")), ON)
}

/// Allows packets that this host sends to 127.0.0.1 to leave through `device` after their destination was translated.
/// The table's `guard` chain prevents others from sending to 127.0.0.0/8.
pub(super) fn enable_route_localnet(device: &str) -> Result<(), NetworkError> {
    // The bridge may be deleted in the meantime; then there is nothing to set.
    match set(&format!("net.ipv4.conf.{}.route_localnet", device.replace('.', "/")), ON) {
        Err(NetworkError::Setting { cause, .. }) if cause.kind() == io::ErrorKind::NotFound => {
            Ok(())
        }
        result => result,
    }
}

/// Reverts [`enable_route_localnet`].
pub(super) fn disable_route_localnet(device: &str) -> Result<(), NetworkError> {
    set(&format!("net.ipv4.conf.{}.route_localnet", device.replace('.', "/")), "0")
}

/// Converts a name as sysctl(8) does: dots become slashes, and slashes dots.
fn file(setting: &str) -> PathBuf {
    let swap = |letter| match letter {
        '.' => '/',
        '/' => '.',
        other => other,
    };
    PathBuf::from("/proc/sys").join(setting.chars().map(swap).collect::<String>())
}

fn set(setting: &str, value: &'static str) -> Result<(), NetworkError> {
    let failed = |cause| NetworkError::Setting { setting: setting.to_owned(), value, cause };
    let path = file(setting);
    if fs::read_to_string(&path).map_err(failed)?.trim() == value {
        return Ok(());
    }
    fs::write(&path, value).map_err(failed)
}
