//! Reads a container's counters from the files that Docker reads, for cgroups v1 and v2.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::api::containers::cgroup;
use muster_model::Usage;
use muster_runtime::procfs::{Process, field, read};

#[derive(Debug)]
pub(super) struct Counters {
    cpu_nanos: u64,
    /// Without inactive file cache.
    memory: u64,
    /// As the kernel prints it. Only used to detect changes.
    memory_limit: String,
    pids: u64,
    /// Bytes received and sent, by interface.
    traffic: BTreeMap<String, (u64, u64)>,
}

/// Paths of a container's counter files.
#[derive(Debug)]
pub(super) struct CounterFiles {
    process: Process,
    /// Path and key. cgroup v2 reports microseconds under a key; v1 reports nanoseconds without one.
    cpu: (PathBuf, Option<&'static str>),
    memory: PathBuf,
    /// Path and key of the inactive file cache counter.
    inactive: (PathBuf, &'static str),
    memory_limit: PathBuf,
    pids: PathBuf,
}

impl CounterFiles {
    /// Returns `None` if the process is not in the container.
    pub(super) fn find(process: &Path, cgroup_root: &Path, container: &str) -> Option<Self> {
        let process = Process::open(process).ok()?;
        let groups = process.read("cgroup").ok()?;
        let group =
            |controller| Some(cgroup_root.join(cgroup::find(&groups, controller, container)?));
        let cpu = match cgroup::is_v1(&groups, "cpuacct") {
            true => (group("cpuacct")?.join("cpuacct.usage"), None),
            false => (group("cpu")?.join("cpu.stat"), Some("usage_usec ")),
        };
        let (current, limit, inactive) = match cgroup::is_v1(&groups, "memory") {
            true => ("memory.usage_in_bytes", "memory.limit_in_bytes", "total_inactive_file "),
            false => ("memory.current", "memory.max", "inactive_file "),
        };
        let memory = group("memory")?;
        Some(Self {
            process,
            cpu,
            memory: memory.join(current),
            inactive: (memory.join("memory.stat"), inactive),
            memory_limit: memory.join(limit),
            pids: group("pids")?.join("pids.current"),
        })
    }

    /// Returns `None` if the process has exited, or a controller is disabled.
    pub(super) fn read(&self) -> Option<Counters> {
        let number = |path: &Path, key| field(&read(path).ok()?, key, 0);
        let cpu_nanos = match &self.cpu {
            (path, Some(key)) => number(path, *key)?.checked_mul(1000)?,
            (path, None) => number(path, "")?,
        };
        let inactive = number(&self.inactive.0, self.inactive.1)?;
        Some(Counters {
            cpu_nanos,
            memory: number(&self.memory, "")?.saturating_sub(inactive),
            memory_limit: read(&self.memory_limit).ok()?,
            pids: number(&self.pids, "")?,
            traffic: self
                .process
                .read("net/dev")
                .ok()?
                .lines()
                .filter_map(parse_interface)
                .collect(),
        })
    }
}

impl Counters {
    pub(super) fn has_same_settings(&self, other: &Self) -> bool {
        self.memory_limit == other.memory_limit && self.traffic.keys().eq(other.traffic.keys())
    }

    /// Returns `None` if an interface is missing.
    pub(super) fn usage(&self, interfaces: &[String], memory_limit: u64) -> Option<Usage> {
        let Self { cpu_nanos, memory, pids, .. } = *self;
        let mut usage = Usage { cpu_nanos, memory, memory_limit, pids, received: 0, sent: 0 };
        for name in interfaces {
            let (received, sent) = self.traffic.get(name)?;
            usage.received += received;
            usage.sent += sent;
        }
        Some(usage)
    }
}

/// Parses a line of `/proc/net/dev`, which has eight columns per direction.
fn parse_interface(line: &str) -> Option<(String, (u64, u64))> {
    let (name, columns) = line.split_once(':')?;
    let mut bytes = columns.split_ascii_whitespace().step_by(8).map(str::parse);
    Some((name.trim().to_owned(), (bytes.next()?.ok()?, bytes.next()?.ok()?)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const NET_DEV: &str = "Inter-| Receive | Transmit\n    lo: 99 1 0 0 0 0 0 0 99 1 0 0 0 0 0 0\n  \
                           eth0: 10 1 0 0 0 0 0 0 20 1 0 0 0 0 0 0\n";
    const V1: [(&str, &str); 7] = [
        ("cgroup", "3:pids:/docker/abc\n2:memory:/docker/abc\n1:cpu,cpuacct:/docker/abc\n0::/\n"),
        ("cpuacct/docker/abc/cpuacct.usage", "7000\n"),
        ("memory/docker/abc/memory.usage_in_bytes", "500\n"),
        ("memory/docker/abc/memory.limit_in_bytes", "9223372036854771712\n"),
        ("memory/docker/abc/memory.stat", "inactive_file 1\ntotal_inactive_file 200\n"),
        ("pids/docker/abc/pids.current", "3\n"),
        ("net/dev", NET_DEV),
    ];
    const V2: [(&str, &str); 7] = [
        ("cgroup", "0::/docker-abc.scope/init.scope\n"),
        ("docker-abc.scope/cpu.stat", "usage_usec 7\nuser_usec 4\n"),
        ("docker-abc.scope/memory.current", "500\n"),
        ("docker-abc.scope/memory.max", "max\n"),
        ("docker-abc.scope/memory.stat", "inactive_anon 1\ninactive_file 200\n"),
        ("docker-abc.scope/pids.current", "3\n"),
        ("net/dev", NET_DEV),
    ];

    fn counters(files: &[(&str, &str)], container: &str) -> Option<Counters> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        CounterFiles::find(root.path(), root.path(), container)?.read()
    }

    #[test]
    fn both_cgroup_versions_give_the_same_usage() {
        let expected = Usage {
            cpu_nanos: 7000,
            memory: 300,
            memory_limit: 900,
            received: 10,
            sent: 20,
            pids: 3,
        };
        for files in [V1, V2] {
            assert_eq!(
                counters(&files, "abc").unwrap().usage(&["eth0".to_owned()], 900),
                Some(expected)
            );
        }
    }

    #[test]
    fn reused_pid_or_missing_file_gives_no_counters() {
        for files in [V1, V2] {
            assert!(counters(&files, "def").is_none());
            for (missing, _) in files {
                let rest: Vec<_> = files.into_iter().filter(|(name, _)| *name != missing).collect();
                assert!(counters(&rest, "abc").is_none(), "{missing}");
            }
        }
    }

    #[test]
    fn limit_and_interface_changes_are_detected() {
        let before = counters(&V2, "abc").unwrap();
        for (file, is_same) in [
            (("docker-abc.scope/memory.current", "600\n"), true),
            (("docker-abc.scope/memory.max", "600\n"), false),
            (("net/dev", &*format!("{NET_DEV}eth1: 0 0 0 0 0 0 0 0 0\n")), false),
        ] {
            let after = counters(&[&V2[..], &[file]].concat(), "abc").unwrap();
            assert_eq!(after.has_same_settings(&before), is_same, "{file:?}");
        }
    }
}
