//! Locates a container's cgroup.

use std::path::{Path, PathBuf};

/// Where cgroups are mounted.
pub(super) const ROOT: &str = "/sys/fs/cgroup";

/// Returns true if `/proc/PID/cgroup` lists a v1 hierarchy with this controller.
pub(super) fn is_v1(groups: &str, controller: &str) -> bool {
    groups.split([':', ',']).any(|name| name == controller)
}

/// Returns the container's group for a controller, relative to [`ROOT`], given `/proc/PID/cgroup`. The process may be
/// in a child group. Returns `None` if it is not in the container.
pub(super) fn find(groups: &str, controller: &str, container: &str) -> Option<PathBuf> {
    // With both versions mounted, an exiting process is only listed in its v2 group, which is not at the root.
    let hierarchy = if is_v1(groups, controller) { controller } else { "" };
    let mut lines = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, path) = lines.find(|(names, _)| names.split(',').any(|name| name == hierarchy))?;
    let start = path.find(container)?;
    let end = path[start..].find('/').map_or(path.len(), |length| start + length);
    Some(Path::new(hierarchy).join(path[..end].trim_start_matches('/')))
}
