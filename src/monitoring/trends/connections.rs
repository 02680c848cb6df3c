//! Counts the open TCP connections of containers. The kernel keeps that number for each network namespace, so neither
//! the engine nor a list of sockets is needed.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use muster_runtime::procfs::Process;

/// A container's id and the time of its last start.
pub type ContainerStart = (String, i64);

/// Remembers a process of each container.
#[derive(Debug, Default)]
pub struct Connections {
    /// `None` if the container uses the host network or has no visible process.
    processes: BTreeMap<ContainerStart, Option<Process>>,
}

impl Connections {
    /// Returns the number of established connections by container id. Skips containers that use the host network or
    /// have no process in `proc`. Blocks on file I/O.
    pub fn count(&mut self, proc: &Path, running: &[ContainerStart]) -> BTreeMap<String, u64> {
        self.processes.retain(|container, _| running.contains(container));
        let counts = self.read();
        if self.processes.len() == running.len() {
            return counts;
        }
        self.find(proc, running);
        self.read()
    }

    /// Reads connection counts from the cached processes, evicting any that have exited.
    fn read(&mut self) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        self.processes.retain(|(id, _), process| {
            let Some(process) = process else { return true };
            let count = process.read("net/snmp").ok().and_then(|snmp| established(&snmp));
            counts.extend(count.map(|count| (id.clone(), count)));
            count.is_some()
        });
        counts
    }

    /// Scans `proc` for a process of each container that has none in the cache.
    fn find(&mut self, proc: &Path, running: &[ContainerStart]) {
        let mut new: Vec<&ContainerStart> =
            running.iter().filter(|one| !self.processes.contains_key(*one)).collect();
        let mut entries = fs::read_dir(proc).into_iter().flatten().flatten();
        while !new.is_empty()
            && let Some(entry) = entries.next()
        {
            let Ok(process) = Process::open(&entry.path()) else { continue };
            // Cgroup paths contain the container id.
            let groups = process.read("cgroup").unwrap_or_default();
            if let Some(n) = new.iter().position(|(id, _)| groups.contains(id)) {
                let process = has_own_network(proc, &entry.path()).then_some(process);
                self.processes.insert(new.swap_remove(n).clone(), process);
            }
        }
        self.processes.extend(new.into_iter().map(|container| (container.clone(), None)));
    }
}

fn has_own_network(proc: &Path, process: &Path) -> bool {
    let network = |process: &Path| fs::read_link(process.join("ns/net")).ok();
    network(process).is_some_and(|own| Some(own) != network(&proc.join("self")))
}

/// Reads `CurrEstab` from `/proc/PID/net/snmp`, which has a line of names and a line of values for each protocol.
fn established(snmp: &str) -> Option<u64> {
    let mut lines = snmp.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_whitespace);
    let (names, values) = (lines.next()?, lines.next()?);
    names.zip(values).find(|(name, _)| *name == "CurrEstab")?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(proc: &Path, pid: &str, container: &str, network: &str, n_open: u64) {
        let folder = proc.join(pid);
        // It exists if the process id is reused.
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(folder.join("ns")).unwrap();
        fs::create_dir_all(folder.join("net")).unwrap();
        fs::write(folder.join("cgroup"), format!("0::/docker/{container}\n")).unwrap();
        std::os::unix::fs::symlink(network, folder.join("ns/net")).unwrap();
        let snmp = format!("Ip: A\nIp: 1\nTcp: MaxConn CurrEstab InSegs\nTcp: -1 {n_open} 99\n");
        fs::write(folder.join("net/snmp"), snmp).unwrap();
    }

    #[test]
    fn only_containers_with_their_own_network_are_counted() {
        let folder = tempfile::tempdir().unwrap();
        let proc = folder.path();
        process(proc, "self", "", "net:[1]", 50);
        process(proc, "10", "web", "net:[2]", 7);
        process(proc, "11", "on-host", "net:[1]", 50);
        let running = ["web", "on-host", "hidden"].map(|id| (id.to_owned(), 1));
        let mut connections = Connections::default();
        assert_eq!(connections.count(proc, &running), [("web".to_owned(), 7)].into());
        // Another container now has the process id.
        process(proc, "10", "other", "net:[3]", 1);
        process(proc, "12", "web", "net:[2]", 8);
        assert_eq!(connections.count(proc, &running), [("web".to_owned(), 8)].into());
    }
}
