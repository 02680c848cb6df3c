//! Which paths in `/dev` decide where a service with `devices` runs. Hosts report only these.

use crate::relative_to;

/// Names in `/dev` that every host has, or that come and go all the time. A number may follow.
const UNREPORTED: [&str; 26] = [
    "block",
    "char",
    "console",
    "core",
    "cpu",
    "fd",
    "full",
    "hugepages",
    "log",
    "loop",
    "mqueue",
    "null",
    "ptmx",
    "pts",
    "ram",
    "random",
    "shm",
    "stderr",
    "stdin",
    "stdout",
    "tty",
    "urandom",
    "vcs",
    "vcsa",
    "vcsu",
    "zero",
];

/// Returns true for a device that hosts report. `path` must be normalized.
pub fn is_reported_device(path: &str) -> bool {
    let name =
        relative_to(path, "/dev").and_then(|rest| rest.split('/').next()).unwrap_or_default();
    !name.is_empty() && !UNREPORTED.contains(&name.trim_end_matches(|c: char| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_host_specific_devices_are_reported() {
        for path in ["/dev/ttyUSB0", "/dev/dri", "/dev/serial/by-id/usb-stick", "/dev/net/tun"] {
            assert!(is_reported_device(path), "{path}");
        }
        for path in ["/dev", "/dev/null", "/dev/tty12", "/dev/pts/3", "/device", "/srv/node"] {
            assert!(!is_reported_device(path), "{path}");
        }
    }
}
