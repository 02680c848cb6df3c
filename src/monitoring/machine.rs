//! Measures the load of the whole machine, not only of muster's containers.

mod disks;

use std::collections::VecDeque;
use std::time::Duration;

use muster_api::{MachineUsage, UsedBytes};
use muster_runtime::procfs::{self, field};

/// Time between two calls of [`UsageSampler::measure`].
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(15);
/// Number of intervals over which CPU usage is averaged.
const N_INTERVALS: usize = 2;

/// Measures CPU, memory and disks for people and alerts.
#[derive(Debug, Default)]
pub struct UsageSampler {
    /// Total and idle CPU time of the last calls, oldest first.
    ticks: VecDeque<(u64, u64)>,
    disks: disks::DiskSampler,
}

impl UsageSampler {
    /// Returns `None` on the first call, and if the kernel does not report usage. Blocks.
    pub fn measure(&mut self) -> Option<MachineUsage> {
        let read = |path| procfs::read(path).unwrap_or_default();
        let (before, now) = (self.ticks.front().copied(), cpu_time(&read("/proc/stat"))?);
        self.ticks.push_back(now);
        if self.ticks.len() > N_INTERVALS {
            self.ticks.pop_front();
        }
        let cpu_percent = (1000.0 * busy_fraction(before?, now)?).round() / 10.0;
        let mut memory = memory_in_use(&read("/proc/meminfo"))?;
        let cache = zfs_cache(&read("/proc/spl/kstat/zfs/arcstats"));
        memory.used = memory.used.saturating_sub(cache.unwrap_or(0));
        Some(MachineUsage { cpu_percent, memory, disks: self.disks.measure() })
    }
}

/// Measures the load for placement.
#[derive(Debug, Default)]
pub struct LoadSampler {
    /// Total and idle CPU time in ticks.
    previous: Option<(u64, u64)>,
}

impl LoadSampler {
    /// Returns the used fraction of the CPU since the last call or of the memory, whichever is higher. Returns `None`
    /// if the kernel does not report them.
    pub fn utilization(&mut self) -> Option<f64> {
        let stat = procfs::read("/proc/stat").ok()?;
        let memory = procfs::read("/proc/meminfo").ok()?;
        self.update(&stat, &memory)
    }

    fn update(&mut self, stat: &str, memory: &str) -> Option<f64> {
        let memory = memory_in_use(memory)?.percent() / 100.0;
        let now = cpu_time(stat)?;
        let cpu = self.previous.replace(now).and_then(|before| busy_fraction(before, now));
        Some(cpu.unwrap_or(0.0).max(memory))
    }
}

/// Compares two results of [`cpu_time`]. Returns `None` if no time has passed.
fn busy_fraction(before: (u64, u64), now: (u64, u64)) -> Option<f64> {
    let (all, idle) = (now.0.saturating_sub(before.0), now.1.saturating_sub(before.1));
    (all > 0).then(|| 1.0 - idle.min(all) as f64 / all as f64)
}

/// Returns total and idle ticks of all CPUs. The fourth and fifth fields are idle and I/O wait. Guest time, the ninth
/// and tenth field, is already included in user time.
fn cpu_time(stat: &str) -> Option<(u64, u64)> {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let ticks: Option<Vec<u64>> =
        line.split_whitespace().take(8).map(|number| number.parse().ok()).collect();
    let ticks = ticks.filter(|ticks| ticks.len() >= 5)?;
    Some((ticks.iter().sum(), ticks[3] + ticks[4]))
}

fn memory_in_use(meminfo: &str) -> Option<UsedBytes> {
    let bytes = |key| field(meminfo, key, 0)?.checked_mul(1024);
    let (total, available) = (bytes("MemTotal:")?, bytes("MemAvailable:")?);
    (total > 0).then_some(UsedBytes { used: total.saturating_sub(available), total })
}

/// Returns the bytes that ZFS would give back. The kernel counts them as used, and they can be most of the memory.
fn zfs_cache(arcstats: &str) -> Option<u64> {
    field(arcstats, "size ", 1)?.checked_sub(field(arcstats, "c_min ", 1)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_is_the_higher_of_cpu_and_memory() {
        let memory =
            |free| format!("MemTotal:  1000 kB\nMemFree: 1 kB\nMemAvailable:  {free} kB\n");
        let mut gauge = LoadSampler::default();
        let first = gauge.update("cpu  100 0 100 700 100 0 0 0 50 0\ncpu0 1 1\n", &memory(900));
        assert!((first.unwrap() - 0.1).abs() < 1e-9, "no time has passed: {first:?}");
        let busy = gauge.update("cpu  170 0 110 715 105 0 0 0 60 0\n", &memory(900));
        assert!((busy.unwrap() - 0.8).abs() < 1e-9, "{busy:?}");
        let full = gauge.update("cpu  170 0 110 815 105 0 0 0 60 0\n", &memory(50));
        assert!((full.unwrap() - 0.95).abs() < 1e-9, "{full:?}");
    }

    #[test]
    fn zfs_cache_above_its_minimum_is_free_memory() {
        assert_eq!(zfs_cache("c_min   4    100\nhdr_size  4  7\nsize    4    900\n"), Some(800));
        assert_eq!(zfs_cache(""), None);
    }

    #[test]
    fn reads_real_counters_and_tolerates_malformed_ones() {
        assert!(LoadSampler::default().utilization().is_some());
        for (stat, memory) in [("", ""), ("cpu  a b\n", "MemTotal: 1 kB"), ("cpu  1 2\n", "x")] {
            assert_eq!(LoadSampler::default().update(stat, memory), None);
        }
    }
}
