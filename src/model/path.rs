//! Paths on hosts and in containers.

use serde::{Deserialize, Serialize};

/// Paths that exist on every host and contain no user data, so a container finds what it expects on any host. `/run`
/// also stands for `/var/run`.
const SYSTEM_PATHS: [&str; 24] = [
    "/dev",
    "/dev/full",
    "/dev/fuse",
    "/dev/log",
    "/dev/net/tun",
    "/dev/null",
    "/dev/random",
    "/dev/urandom",
    "/dev/zero",
    "/etc/hostname",
    "/etc/localtime",
    "/etc/machine-id",
    "/etc/os-release",
    "/etc/resolv.conf",
    "/etc/timezone",
    "/run",
    "/run/containerd/containerd.sock",
    "/run/dbus",
    "/run/dbus/system_bus_socket",
    "/run/docker.sock",
    "/run/podman/podman.sock",
    "/run/udev",
    "/var/lib/docker",
    "/var/lib/docker/containers",
];

/// The same for whole folders.
const SYSTEM_TREES: [&str; 8] = [
    "/etc/ssl/certs",
    "/lib/modules",
    "/proc",
    "/sys",
    "/usr/lib/modules",
    "/usr/share/ca-certificates",
    "/usr/share/zoneinfo",
    "/usr/src",
];

/// Folders that belong to each host, including everything below them, in addition to [`SYSTEM_TREES`].
const OS_TREES: &[&str] =
    &["/boot", "/etc/pki", "/etc/ssl", "/usr/bin", "/usr/lib", "/usr/sbin", "/var/log"];
/// Folders that belong to each host, excluding everything below them.
const OS_DIRS: &[&str] = &[
    "/",
    "/bin",
    "/etc",
    "/etc/group",
    "/etc/hosts",
    "/etc/passwd",
    "/lib",
    "/lib64",
    "/sbin",
    "/usr",
    "/var",
    "/var/lib",
];

/// Information about a path. Does not follow a symbolic link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathStat {
    /// The file type.
    pub kind: PathKind,
    /// Size of a file in bytes.
    pub size: u64,
    /// Permissions, including set-user-id, set-group-id and sticky bit.
    pub mode: u32,
    /// For a symbolic link: its final target in the container, whether it exists or not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
}

/// Type of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PathKind {
    /// A folder.
    Folder,
    /// A file.
    File,
    /// A symbolic link.
    Link,
    /// A device, pipe or socket.
    Other,
}

/// Returns true if a clean path is `folder` or below it.
pub fn is_within(path: &str, folder: &str) -> bool {
    relative_to(path, folder).is_some()
}

/// Returns a clean path relative to `folder`: empty for the folder itself, and `None` if it is outside.
pub fn relative_to<'p>(path: &'p str, folder: &str) -> Option<&'p str> {
    let rest = path.strip_prefix(folder.trim_end_matches('/'))?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}

/// Removes `.`, `..`, and duplicate and trailing slashes from a path. Does not resolve links. Relative paths stay
/// relative, and the root is its own parent.
#[must_use]
pub fn clean_path(path: &str) -> String {
    muster_os::path::clean(path)
}

/// Returns true if a host path is equivalent on every host.
pub fn is_system_path(path: &str) -> bool {
    let path = clean_path(path);
    let path = match path.strip_prefix("/var/run") {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!("/run{rest}"),
        Some(_) | None => path,
    };
    SYSTEM_PATHS.contains(&path.as_str()) || SYSTEM_TREES.iter().any(|tree| is_within(&path, tree))
}

/// Returns true if a host path belongs to the operating system rather than to a service. Its content may differ between
/// hosts.
pub fn is_os_path(path: &str) -> bool {
    let path = clean_path(path);
    let is_own =
        OS_DIRS.contains(&path.as_str()) || OS_TREES.iter().any(|tree| is_within(&path, tree));
    is_own || is_system_path(&path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned() {
        for (path, expected) in [
            ("/a/./b//c/../d/", "/a/b/d"),
            ("/..", "/"),
            ("", "."),
            ("../../a", "../../a"),
            ("a/..", "."),
        ] {
            assert_eq!(clean_path(path), expected, "{path}");
        }
    }
}
