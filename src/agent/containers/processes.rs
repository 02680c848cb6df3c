//! Detects running containers through their processes, the only information available while Docker does not respond.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use muster_logic::host::operation::Observation;
use muster_model::ContainerState;

/// Length of a container id in hexadecimal digits.
const ID_DIGITS: usize = 64;

/// The processes of this machine.
#[derive(Debug, Default)]
pub(crate) struct Processes {
    /// Whether processes of containers are visible. They are not if the agent itself runs in a container.
    are_visible: bool,
}

impl Processes {
    /// Determines whether processes of containers are visible, while Docker reports running ones.
    pub(crate) async fn detect_visibility(&mut self, seen: &Observation) {
        let mut running = seen.containers.iter().filter(|c| c.state == ContainerState::Running);
        if !self.are_visible && running.next().is_some() {
            let alive = containers_alive().await;
            self.are_visible =
                seen.containers.iter().any(|container| alive.contains(&container.id));
        }
    }

    /// Marks containers without a process as exited. Returns whether there are new ones.
    pub(crate) async fn mark_exited(&self, seen: &mut Observation) -> bool {
        let mut all = seen.containers.iter().chain(&seen.steps);
        let any_runs = all.any(|container| container.state == ContainerState::Running);
        self.are_visible && any_runs && seen.note_lost(&containers_alive().await)
    }
}

/// Returns the ids of all containers that have a process.
async fn containers_alive() -> BTreeSet<String> {
    by_container().await.into_keys().collect()
}

/// Returns the folder in `/proc` of the first process of each container, by container id.
pub(crate) async fn by_container() -> BTreeMap<String, PathBuf> {
    // There may be thousands of processes.
    let read = || {
        let mut first = BTreeMap::new();
        for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
            for id in ids(&fs::read_to_string(process.path().join("cgroup")).unwrap_or_default()) {
                first.entry(id).or_insert_with(|| process.path());
            }
        }
        first
    };
    tokio::task::spawn_blocking(read).await.unwrap_or_default()
}

/// Returns the container ids in the control groups of a process: `0::/docker/ID` or `0::/system.slice/docker-ID.scope`.
fn ids(groups: &str) -> Vec<String> {
    let words = groups.split(|c: char| !c.is_ascii_hexdigit());
    words.filter(|word| word.len() == ID_DIGITS).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_id_is_parsed_from_cgroups() {
        let id = "0123456789abcdef".repeat(4);
        let cases = [
            (format!("0::/docker/{id}\n"), 1),
            (format!("0::/system.slice/docker-{id}.scope/init.scope\n"), 1),
            (format!("12:pids:/lab/{id}\n11:cpu,cpuacct:/lab/{id}\n"), 2),
            ("0::/user.slice/user-0.slice/session-1.scope\n".to_owned(), 0),
            (format!("0::/{id}00\n"), 0),
            (String::new(), 0),
        ];
        for (text, n) in cases {
            assert_eq!(ids(&text), vec![id.clone(); n], "{text}");
        }
    }
}
